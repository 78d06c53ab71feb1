-- Rolls back an acquire of permits. If the acquire arrives later, it has no effect. Idempotent.
-- KEYS[1]  the semaphore's available count
-- KEYS[2]  the idempotency key of the acquire
-- ARGV[1]  TTL of the idempotency key in ms
-- ARGV[2]  channel
-- ARGV[3]  PUBLISH or SPUBLISH
-- reply    2 + subscribers: released | 1: released, but the ACL denied the publish
--          | -3: nothing to release
local semaphore, request_key = KEYS[1], KEYS[2]
local request_ttl, channel, publish_command = ARGV[1], ARGV[2], ARGV[3]

local permits = stored_result(request_key)
if is_error(permits) then
    return permits
end
if permits and not is_acquire_result(permits) then
    return damaged(request_key, 'result')
end
-- Do not recreate a semaphore that was deleted.
local available = permits and permits ~= '0' and redis.pcall('get', semaphore)
if is_error(available) then
    return available
end
local sum = available and redis.pcall('incrby', semaphore, permits)
if is_error(sum) then
    return blame(semaphore, sum)
end
local saved = redis.pcall('set', request_key, '0', 'PX', request_ttl)
if is_error(saved) then
    if sum then
        redis.call('incrby', semaphore, table.concat({'-', permits}))
    end
    return saved
end
if not sum then
    return -3
end
-- Read the count back as a string, because a Lua number could lose digits.
return publish(publish_command, channel, redis.call('get', semaphore))
