-- Releases a mutex, and deletes its holder record unless the lock is abandoned. Idempotent.
-- KEYS[1]  the lock
-- KEYS[2]  the holder record
-- KEYS[3]  the value, to tell the waiters that its computation has failed
-- ARGV[1]  hold ID
-- ARGV[2]  1 if a lock that was abandoned before this hold stays so
-- ARGV[3]  channel
-- ARGV[4]  PUBLISH or SPUBLISH
-- ARGV[5]  with KEYS[3]: its TTL in ms, if it has nothing else
-- reply    2 + subscribers: released | 1: released, but the ACL denied the publish
--          | -3: no such hold
local lock, holder_key = KEYS[1], KEYS[2]
local hold, is_undo, channel, publish_command = ARGV[1], ARGV[2] == '1', ARGV[3], ARGV[4]

local failure = probe_hash(lock)
if failure then
    return failure
end
local count = hold_count(redis.call('hget', lock, hold))
local recorded = redis.pcall('hget', holder_key, 'hold')
if not count then
    return damaged(lock, 'count')
elseif is_error(recorded) then
    return blame(holder_key, recorded)
end
if count == 0 then
    return -3
end
if recorded == hold and not (is_undo and redis.call('hget', holder_key, 'abandoned') == '1') then
    redis.call('del', holder_key)
end
redis.call('hdel', lock, hold)
-- If the failure cannot be recorded, a waiter computes.
if KEYS[3] and record_size(KEYS[3]) and not is_error(redis.pcall('hset', KEYS[3], 'failed', hold))
    and record_size(KEYS[3]) == 1 then
    redis.pcall('pexpire', KEYS[3], ARGV[5])
end
return publish(publish_command, channel, '0')
