-- Add free permits to a semaphore, and announce how many it has.
-- May be sent twice under one request.
-- KEYS[1]  the semaphore
-- KEYS[2]  what came of this request
-- ARGV[1]  permits; fewer than none take some away, free or not
-- ARGV[2]  1: only if there is such a semaphore | 0: also if there is none
-- ARGV[3]  for how long the request is remembered, in ms
-- ARGV[4]  channel
-- ARGV[5]  PUBLISH or SPUBLISH
-- reply    a text, 1: added | 0: there is no such semaphore
local before = redis.pcall('getex', KEYS[2])
if type(before) == 'table' then
    return blame(KEYS[2], before)
end
if before then
    return (before == '0' or before == '1') and before or damaged(KEYS[2], 'result')
end
local adds = ARGV[2] == '0' or redis.call('exists', KEYS[1]) == 1
local reply = adds and '1' or '0'
local kept = redis.pcall('set', KEYS[2], reply, 'PX', ARGV[3])
if kept['err'] then
    return kept
end
if adds then
    local sum = redis.pcall('incrby', KEYS[1], ARGV[1])
    if type(sum) == 'table' then
        -- Forgets the request: nothing came of it.
        redis.call('getex', KEYS[2], 'PXAT', '1')
        return blame(KEYS[1], sum)
    end
    -- Read back as a text, since a number would lose digits.
    redis.pcall(ARGV[5], ARGV[4], redis.call('get', KEYS[1]))
end
return reply
