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
    return string.match(type(hint) == 'string' and hint or '', '^(%d+) (.+:rwlock_timeout:1)$')
end

-- Returns both parts of the hint, or nil without one. The size is false if a client has joined or
-- left without updating the hint.
local function read_hint(lock, prefix)
    local size, newest = stored_hint(hint_key(prefix))
    return size and redis.pcall('hlen', lock) == tonumber(size) and tonumber(size), newest
end

-- Changes a hint that this script has read. A size of 0 invalidates it.
local function update_hint(prefix, size, newest)
    redis.pcall('set', hint_key(prefix), table.concat({size, newest}, ' '), 'xx', 'keepttl')
end
