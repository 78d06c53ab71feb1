-- The hint exists for a short time after a scan of a crowded lock. It has the number of the lock's
-- fields, and the first lease key of the newest reader. A scan that sees a foreign reader leaves no
-- hint, because another one could replace that reader without changing the number.
local HINT_TTL, CROWDED = '100', 9

local function hint_key(prefix)
    return table.concat({prefix, 'leasehold_newest'})
end

-- Returns both parts of the hint at `key`, or nil if the key is missing or is in use as a name.
local function stored_hint(key)
    local hint = redis.pcall('get', key)
    return string.match(type(hint) == 'string' and hint or '', '^(%d+) (.+)')
end

-- Returns both parts of the hint, unless a client has joined or left without updating it.
local function read_hint(lock, prefix)
    local size, newest = stored_hint(hint_key(prefix))
    if size and redis.pcall('hlen', lock) == tonumber(size) then
        return tonumber(size), newest
    end
end

-- Without a TTL, only updates an existing hint. A size of 0 invalidates it.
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
