-- Lowers the hold count of a fair lock or leaves its queue, and notifies the first waiter.
-- Idempotent.
-- `release_mutex` runs the mutex script with the given KEYS and ARGV.
-- KEYS[1]  to KEYS[4]: the lock and its queue
-- ARGV[1]  hold ID
-- ARGV[2]  target hold count, as for a mutex; 0 also leaves the queue
-- ARGV[3]  TTL in ms, as for a mutex
-- ARGV[4]  the lock's channel
-- ARGV[5]  PUBLISH or SPUBLISH
-- reply    as for a mutex
local hold, target, ttl, lock_channel, publish_command = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5]

local failure = probe_hash(lock)
if failure then
    return failure
end
if target ~= '0' then
    return release_mutex({lock}, {hold, target, ttl})
end
local is_waiter = heartbeat_of(hold) or score_of(hold)
if is_waiter and foreign_waiters() == 0 then
    redis.call('lrem', queue, 1, hold)
    remove_scores(hold)
elseif is_waiter then
    -- Adjusting the scores of Redisson waiters requires the caller's position. Search in pages from
    -- the head, because a waiter that times out has usually waited longest.
    local index, predecessor, is_queued = 0, nil, false
    repeat
        local page = redis.call('lrange', queue, index, index + 99)
        for _, waiter in ipairs(page) do
            is_queued = waiter == hold
            if is_queued then
                break
            end
            index, predecessor = index + 1, waiter
        end
    until is_queued or #page < 100 or index >= MAX_SCAN
    if is_queued then
        dequeue(hold, index, predecessor)
    else
        if index >= MAX_SCAN then
            redis.call('lrem', queue, -1, hold)
        end
        remove_scores(hold)
    end
end
if is_waiter then
    first = redis.call('lindex', queue, '0')
end
local head = prune_head()
local channel = channel_of(lock_channel, head)
local reply = release_mutex({lock}, {hold, target, ttl, channel, publish_command})
if reply == -3 and head and redis.call('exists', lock) == 0 then
    -- The last notification may have gone to the waiter that just left, so pass it on.
    publish(publish_command, channel, '0')
end
return reply
