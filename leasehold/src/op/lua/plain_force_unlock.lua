-- Force-unlocks a plain lock and notifies the waiters. Rejects a value that is too long for a lock.
-- Not idempotent: a retry could remove the next holder's lock.
-- KEYS[1]  the lock
-- ARGV[1]  channel
-- ARGV[2]  PUBLISH or SPUBLISH
-- reply    2 + subscribers: unlocked | 1: unlocked, but the ACL denied the publish
--          | 0: the lock was free
local lock = KEYS[1]
local channel, publish_command = ARGV[1], ARGV[2]

-- GETEX without options changes nothing, but a replica rejects it.
local holder = redis.pcall('getex', lock)
if is_error(holder) then
    return holder
elseif not holder then
    return 0
elseif #holder > 1024 then
    return damaged(lock, 'mutex')
end
redis.call('del', lock)
return publish(publish_command, channel, '0')
