-- Reach a hold count on a fair lock, or stand in its queue. May be sent twice.
-- KEYS[1]  to KEYS[4] are those of its queue
-- KEYS[5]  the key of its fencing tokens, if one is asked for
-- ARGV[1]  hold field
-- ARGV[2]  count to reach, as for a mutex
-- ARGV[3]  TTL in ms, as for a mutex
-- ARGV[4]  for how long in ms a place in the queue outlives this sign of life; 0 to take none
-- reply    as for a mutex, or -6: others come first
local hold = ARGV[1]
local head, unfinished = first()
if type(head) == 'table' then
    return head
end
local reply = -6
local free = redis.pcall('exists', KEYS[1]) == 0
if not free or not head or head == hold or ARGV[2] ~= '1' then
    reply = take({KEYS[1], KEYS[5]}, {hold, ARGV[2], ARGV[3]})
    local held = not reply or type(reply) == 'string'
    if held and head == hold then
        -- A right that is missing here must not leave a lock that nobody knows of.
        local done, failed = pcall(leave_place, hold, 0, nil)
        if not done then
            redis.call('hdel', KEYS[1], hold)
            return type(failed) == 'table' and failed or redis.error_reply(failed)
        end
    end
    if type(reply) ~= 'number' or reply < -1 then
        return reply
    end
end
if reply == -6 then
    -- Said only where a write is taken; and after one, a full server takes the others, too.
    local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')
    if type(probe) == 'table' then
        return probe
    end
    -- The lock is not busy if every remaining waiter is dead.
    if unfinished then
        return redis.error_reply('TRYAGAIN the queue of the fair lock is still being pruned')
    end
end
if ARGV[4] == '0' then
    return reply
end
local place = tonumber(ARGV[4])
local ends = now + place
local sign, score = is_ours(hold), score_in(KEYS[3], hold)
if score then
    -- Both go on by as much.
    score = sign and score - sign + ends or score
    redis.call('zadd', KEYS[3], string.format('%.0f', score), hold)
else
    score = ends + beyond_all(place)
    local stands = false
    if sign then
        -- Only the score is gone, or Java's clients took the place away.
        for _, waiter in ipairs(redis.call('lrange', KEYS[2], 0, scan_limit - 1)) do
            stands = stands or waiter == hold
        end
    end
    local placed = stands or redis.pcall('rpush', KEYS[2], hold)
    if type(placed) == 'table' then
        return placed
    end
    local scored = redis.pcall('zadd', KEYS[3], string.format('%.0f', score), hold)
    if type(scored) == 'table' then
        redis.call('lrem', KEYS[2], -1, hold)
        return scored
    end
end
redis.call('zadd', KEYS[4], string.format('%.0f', ends), hold)
return redis.call('lindex', KEYS[2], 0) == hold and reply or -6
