-- Rolls back the requests of a writer that has stopped waiting. Idempotent.
-- It removes the intent, and the write hold that a request without a reply may have acquired.
-- KEYS[1]  the lock
-- KEYS[2]  the intents of the waiting writers
-- ARGV[1]  the hold's field
-- ARGV[2]  the writer's member in the intents
-- ARGV[3]  channel
-- ARGV[4]  PUBLISH or SPUBLISH
-- reply    2 + subscribers: readers may acquire | 1: the same, but the ACL denied the publish
--          | -3: nothing has changed for readers
local lock, intents = KEYS[1], KEYS[2]
local field, intent, channel, publish_command = ARGV[1], ARGV[2], ARGV[3], ARGV[4]

local failure = probe_hash(lock)
if failure then
    return failure
end
local count = hold_count(redis.call('hget', lock, field))
if not count then
    return damaged(lock, 'count')
end
local time = read_time()
if time['err'] then
    return time
end
local now = to_millis(time)
local removed = redis.pcall('zrem', intents, intent)
if is_error(removed) then
    return blame(intents, removed)
end
-- The key's TTL belongs to its latest intent, so it would keep the intents of dead writers too.
local was_last = removed > 0
    and redis.call('zcount', intents, format_integer(now + 1), '+inf') == 0
if was_last then
    redis.call('del', intents)
end
if count > 0 then
    -- The caller never learned of this hold, so it has acquired no read hold under it.
    redis.call('del', lock)
elseif not was_last then
    return -3
end
return publish(publish_command, channel, '1')
