-- Adds permits to a semaphore and publishes its available count. Deduplicated.
-- KEYS[1]  the semaphore's available count
-- KEYS[2]  the idempotency key
-- ARGV[1]  the number of permits; a negative number may make the count negative
-- ARGV[2]  1: only if the semaphore exists | 0: create it if necessary
-- ARGV[3]  TTL of the idempotency key in ms
-- ARGV[4]  channel
-- ARGV[5]  PUBLISH or SPUBLISH
-- reply    2 + subscribers: added | 1: added, but the ACL denied the publish
--          | -3: the semaphore does not exist
local semaphore, request_key = KEYS[1], KEYS[2]
local permits, creates, request_ttl = ARGV[1], ARGV[2] == '0', ARGV[3]
local channel, publish_command = ARGV[4], ARGV[5]

local stored = stored_result(request_key)
if is_error(stored) then
    return stored
end
if stored then
    return stored == '1' and 2 or stored == '0' and -3 or damaged(request_key, 'result')
end
local adds = creates or redis.call('exists', semaphore) == 1
local saved = redis.pcall('set', request_key, adds and '1' or '0', 'PX', request_ttl)
if is_error(saved) then
    return saved
end
if not adds then
    return -3
end
local sum = redis.pcall('incrby', semaphore, permits)
if is_error(sum) then
    discard_result(request_key)
    return blame(semaphore, sum)
end
-- Read the count back as a string, because a Lua number could lose digits.
return publish(publish_command, channel, redis.call('get', semaphore))
