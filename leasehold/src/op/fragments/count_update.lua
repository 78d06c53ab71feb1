-- Starts a deduplicated update of a count by storing the reply: the current count, or an empty
-- string if there is none. Returns that reply or an error, and true if the update must now run.
local function begin_update(key, request_key, request_ttl)
    local stored = stored_result(request_key)
    if is_error(stored) then
        return stored
    end
    if stored then
        return (stored == '' or is_integer(stored)) and stored or damaged(request_key, 'result')
    end
    local count = redis.pcall('get', key)
    if is_error(count) then
        return count
    end
    if count and not is_integer(count) then
        return damaged(key, 'integer')
    end
    local saved = redis.pcall('set', request_key, count or '', 'PX', request_ttl)
    if is_error(saved) then
        return saved
    end
    return count or '', true
end
