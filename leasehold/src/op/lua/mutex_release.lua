-- Lowers the hold count of a mutex. At 0, releases it and notifies the waiters. Idempotent.
-- The probe and the publish are inlined, because every call would pay for defining a helper.
-- KEYS[1]  the lock
-- ARGV[1]  hold ID
-- ARGV[2]  target hold count; unless it is 0, the stored count must equal it or be one more
-- ARGV[3]  TTL in ms if the lock stays held; a longer TTL is kept
-- ARGV[4]  channel
-- ARGV[5]  PUBLISH or SPUBLISH
-- reply    2 + subscribers: released | 1: released, but the ACL denied the publish
--          | 0: still held | -3: no such hold
local lock = KEYS[1]
local hold, target, ttl, channel, publish_command = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5]

local probe = redis.pcall('hdel', lock, 'leasehold:probe')
if type(probe) == 'table' then
    return probe
end
local wanted = target == '0' and 0 or tonumber(target)
local stored = redis.call('hget', lock, hold)
local count = hold_count(stored)
if not count then
    return damaged(lock, 'count')
end
if count < 1 or (wanted > 0 and count ~= wanted and count ~= wanted + 1) then
    return -3
end
if wanted > 0 then
    -- Fail before the write if the ACL denies PTTL.
    local lock_ttl = redis.pcall('pttl', lock)
    if type(lock_ttl) == 'table' then
        return lock_ttl
    end
    local written = redis.pcall('hset', lock, hold, target)
    if type(written) == 'table' then
        return written
    end
    local extended = lock_ttl < tonumber(ttl) and redis.pcall('pexpire', lock, ttl)
    if type(extended) == 'table' then
        redis.call('hset', lock, hold, stored)
        return extended
    end
    return 0
end
redis.call('hdel', lock, hold)
local subscribers = publish_command == 'SPUBLISH' and redis.pcall('spublish', channel, '0')
    or redis.pcall('publish', channel, '0')
return type(subscribers) == 'table' and 1 or 2 + subscribers
