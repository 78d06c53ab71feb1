-- The hint exists for a short time after a scan of a crowded lock. It has the number of the lock's
-- fields, and the first lease key of the newest reader. A scan that sees a foreign reader leaves no
-- hint, because another one could replace that reader without changing the number.
local HINT_TTL, CROWDED = '100', 9

local function hint_key(prefix)
    return table.concat({prefix, 'leasehold_newest'})
end

-- Returns both parts of the hint, unless a client has joined or left without updating it.
local function read_hint(lock, prefix)
    local hint = redis.pcall('get', hint_key(prefix))
    local size, newest = string.match(type(hint) == 'string' and hint or '', '^(%d+) (.+)')
    if size and redis.pcall('hlen', lock) == tonumber(size) then
        return tonumber(size), newest
    end
end

-- Without a TTL, only updates an existing hint. A size of 0 invalidates it.
local function write_hint(prefix, size, newest, ttl)
    local key, hint = hint_key(prefix), table.concat({size, newest}, ' ')
    redis.pcall('set', key, hint, ttl and 'px' or 'xx', ttl or 'keepttl')
end
