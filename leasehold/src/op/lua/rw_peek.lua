-- Reads the mode of a read-write lock, but none of its holds.
-- KEYS[1]  the lock
-- reply    nil: the lock is free | an array: 'read' or 'write', and the TTL in ms or -1
local lock = KEYS[1]

local failure = probe_hash(lock)
if failure then
    return failure
end
local mode = redis.call('hget', lock, 'mode')
if mode == 'read' or mode == 'write' then
    return {mode, redis.call('pttl', lock)}
elseif redis.call('hlen', lock) > 0 then
    return damaged(lock, 'rwlock')
end
return nil
