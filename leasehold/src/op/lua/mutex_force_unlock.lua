-- Force-unlocks a mutex and notifies the waiters. Rejects a key that is not a mutex.
-- Not idempotent: a retry could remove the next holder's lock.
-- KEYS[1]  the lock
-- ARGV[1]  channel
-- ARGV[2]  PUBLISH or SPUBLISH
-- reply    2 + subscribers: unlocked | 1: unlocked, but the ACL denied the publish
--          | 0: the lock was free
local lock = KEYS[1]
local channel, publish_command = ARGV[1], ARGV[2]

local failure = probe_hash(lock)
if failure then
    return failure
end
local size = redis.call('hlen', lock)
if size == 0 then
    return 0
end
local fields = size == 1 and redis.call('hgetall', lock) or {}
if not is_hold(fields[1], fields[2]) then
    return damaged(lock, 'mutex')
end
redis.call('del', lock)
return publish(publish_command, channel, '0')
