-- Releases a plain lock, but keeps its key for the rest of the minimum hold time. Idempotent.
-- KEYS[1]  the lock
-- ARGV[1]  hold ID
-- ARGV[2]  the ID that replaces it, so that a late renewal does not find the hold
-- ARGV[3]  TTL in ms; a shorter TTL is kept
-- ARGV[4]  channel
-- ARGV[5]  PUBLISH or SPUBLISH
-- reply    2 + subscribers: released | 1: released, but the ACL denied the publish
--          | -3: no such hold
local lock = KEYS[1]
local hold, released, ttl, channel, publish_command = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5]

-- GETEX without options changes nothing, but a replica rejects it.
local holder = redis.pcall('getex', lock)
if holder ~= hold then
    return is_error(holder) and holder or -3
end
local lock_ttl = redis.call('pttl', lock)
if lock_ttl < 0 or lock_ttl > tonumber(ttl) then
    redis.call('set', lock, released, 'PX', ttl)
else
    redis.call('set', lock, released, 'PX', math.max(lock_ttl, 1))
end
-- The waiters retry, and learn the new TTL.
return publish(publish_command, channel, '0')
