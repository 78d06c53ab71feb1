-- Like update_hint, but reads the hint first. With a TTL, it also creates one.
local function write_hint(prefix, size, newest, ttl)
    local key, hint = hint_key(prefix), table.concat({size, newest}, ' ')
    if stored_hint(key) then
        redis.pcall('set', key, hint, ttl and 'px' or 'xx', ttl or 'keepttl')
    elseif ttl then
        redis.pcall('set', key, hint, 'nx', 'px', ttl)
    end
end

-- A writer's ACL need not allow GET, and a denied command would be logged.
local function delete_hint(prefix)
    local key = hint_key(prefix)
    if redis.pcall('exists', key) == 1 and stored_hint(key) then
        redis.pcall('del', key)
    end
end
