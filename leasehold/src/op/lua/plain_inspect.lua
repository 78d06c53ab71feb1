-- Inspects a plain lock.
-- KEYS[1]  the lock
-- reply    an array: TTL in ms (-2 no key, -1 no TTL), then the holder's value, if held
local lock = KEYS[1]

-- GETEX without options changes nothing, but a replica rejects it.
local holder = redis.pcall('getex', lock)
if is_error(holder) then
    return holder
elseif not holder then
    return {-2}
elseif #holder > 1024 then
    return damaged(lock, 'mutex')
end
return {redis.call('pttl', lock), holder}
