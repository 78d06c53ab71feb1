-- Releases permits of a semaphore and notifies the waiters. Idempotent.
-- KEYS[1]  the available count
-- KEYS[2]  the acquired permits, scored by expiry in Unix ms
-- ARGV[1]  channel
-- ARGV[2]  PUBLISH or SPUBLISH
-- ARGV     from the third: the permit IDs, 16 bytes each
-- reply    2 + subscribers: released | 1: released, but the ACL denied the publish
--          | -3: some were no longer held; all that were still in the set are released
local count_key, permit_set = KEYS[1], KEYS[2]
local channel, publish_command = ARGV[1], ARGV[2]
local ids = {unpack(ARGV, 3)}

local failure = probe_zset(permit_set)
if failure then
    return failure
end
local time = read_time()
if is_error(time) then
    return time
end
local now = to_millis(time)
local present, live = {}, 0
for _, id in ipairs(ids) do
    local expiry = redis.call('zscore', permit_set, id)
    if expiry then
        table.insert(present, id)
        live = live + (tonumber(expiry) > now and 1 or 0)
    end
end
if #present == 0 then
    return -3
end
local stored = redis.pcall('get', count_key)
if is_error(stored) then
    return stored
end
if not permit_count(stored) then
    return damaged(count_key, 'permits')
elseif belongs_to_alias(count_key, permit_set, present[1]) then
    return damaged(count_key, 'alias')
end
-- Do not recreate a semaphore that was deleted.
local new_count = stored and redis.pcall('incrby', count_key, #present)
if is_error(new_count) then
    return new_count
end
local removed = redis.pcall('zrem', permit_set, unpack(present))
if is_error(removed) then
    if new_count then
        redis.call('decrby', count_key, #present)
    end
    return removed
end
-- Publish even without a count, because a waiter that knows the total can restore it.
local reply = publish(publish_command, channel, new_count or #present)
return live < #ids and -3 or reply
