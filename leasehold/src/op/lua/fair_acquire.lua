-- Raises the hold count of a fair lock, or joins its queue. Idempotent.
-- `acquire_mutex` runs the mutex script with the given KEYS and ARGV.
-- KEYS[1]  to KEYS[4]: the lock and its queue
-- KEYS[5]  the fencing token counter, if fenced
-- ARGV[1]  hold ID
-- ARGV[2]  target hold count, as for a mutex
-- ARGV[3]  TTL in ms, as for a mutex
-- ARGV[4]  waiter TTL in ms, or 0 to not join the queue
-- ARGV[5]  the counter's TTL in ms or `idle`, if it expires
-- reply    as for a mutex, or -6: another waiter is first
--          | an array with a hold ID: queued directly behind this waiter of the same client
local token_key = KEYS[5]
local hold, target, ttl, waiter_ttl = ARGV[1], ARGV[2], ARGV[3], tonumber(ARGV[4])
local NOT_FIRST = -6

local head, still_pruning = prune_head()
if is_error(head) then
    return head
end
local reply = NOT_FIRST
if not head or head == hold or target ~= '1' or redis.pcall('exists', lock) ~= 0 then
    reply = acquire_mutex({lock, token_key}, {hold, target, ttl, '', ARGV[5]})
    local acquired = not reply or type(reply) == 'string'
    if acquired and head == hold then
        -- If the ACL denies dequeuing, the caller gets an error and must not be left holding.
        local dequeued, failure = pcall(dequeue, hold, 0, nil)
        if not dequeued then
            redis.call('hdel', lock, hold)
            return type(failure) == 'table' and failure or redis.error_reply(failure)
        end
    end
    if type(reply) ~= 'number' or reply < -1 then
        return reply
    end
else
    -- After this write, a server at maxmemory also accepts the writes to the queue.
    local failure = probe_hash(lock)
    if failure then
        return failure
    end
    -- The lock is not busy if every remaining waiter is dead.
    if still_pruning then
        return redis.error_reply('TRYAGAIN the queue of the fair lock is still being pruned')
    end
end
if waiter_ttl == 0 then
    return reply
end
local expiry = now + waiter_ttl
local heartbeat, score = heartbeat_of(hold), score_of(hold)
local predecessor = nil
if score then
    -- Advance the score with the heartbeat, which keeps the margin.
    score = heartbeat and score - heartbeat + expiry or score
    redis.call('zadd', scores_key, format_integer(score), hold)
else
    local last = head and redis.call('lindex', queue, '-1')
    score = expiry + initial_margin(waiter_ttl, last)
    local is_queued = false
    if heartbeat then
        -- Either only the score is missing, or a Redisson client has evicted the waiter.
        for _, waiter in ipairs(redis.call('lrange', queue, 0, MAX_SCAN - 1)) do
            is_queued = is_queued or waiter == hold
        end
    end
    local pushed = is_queued or redis.pcall('rpush', queue, hold)
    if is_error(pushed) then
        return pushed
    end
    local scored = redis.pcall('zadd', scores_key, format_integer(score), hold)
    if is_error(scored) then
        redis.call('lrem', queue, -1, hold)
        return scored
    end
    predecessor = not is_queued and last
end
redis.call('zadd', heartbeats_key, format_integer(expiry), hold)
-- A hold ID starts with its client's UUID.
if predecessor and head ~= hold and string.sub(predecessor, 1, 36) == string.sub(hold, 1, 36) then
    return {predecessor}
end
return (not head or head == hold) and reply or NOT_FIRST
