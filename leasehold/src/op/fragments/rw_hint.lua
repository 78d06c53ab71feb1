-- The hint exists for a short time after a scan of a crowded lock. It has the number of the lock's
-- fields, and the first lease key of the newest reader. A scan that sees a foreign reader leaves no
-- hint, because another one could replace that reader without changing the number.
local HINT_KEY, HINT_TTL, CROWDED = '%sleasehold_newest', '100', 9

-- Returns both parts of the hint, unless a client has joined or left without updating it.
local function read_hint(lock, prefix)
    local hint = redis.pcall('get', string.format(HINT_KEY, prefix))
    local size, newest = string.match(type(hint) == 'string' and hint or '', '^(%d+) (.+)')
    if size and redis.pcall('hlen', lock) == tonumber(size) then
        return tonumber(size), newest
    end
end

-- Without a TTL, only updates an existing hint. A size of 0 invalidates it.
local function write_hint(prefix, size, newest, ttl)
    local key, hint = string.format(HINT_KEY, prefix), string.format('%d %s', size, newest)
    redis.pcall('set', key, hint, ttl and 'px' or 'xx', ttl or 'keepttl')
end
