-- Take permits of a semaphore, all or none. May be sent twice.
-- A permit whose lease is over counts as free. It is also struck off here, but never more than a
-- hundred beyond those asked for, so that no call is slow, however many holders have died.
-- KEYS[1]  how many permits are available
-- KEYS[2]  the permits that are out, each with the end of its lease in ms since the epoch
-- ARGV[1]  TTL in ms; a longer one that a permit has already is kept
-- ARGV[2]  channel
-- ARGV[3]  PUBLISH or SPUBLISH
-- ARGV     from the fourth: the ids of the permits, of 16 bytes each
-- reply    nil: held
--          | else the ms until the next lease of others ends, -1 if none does by itself
local time = redis.pcall('time')
local have = redis.pcall('get', KEYS[1])
local left = redis.pcall('pttl', KEYS[1])
local out = redis.pcall('zcard', KEYS[2])
for _, asked in ipairs({time, have, left, out}) do
    if type(asked) == 'table' and asked['err'] then
        local probe = redis.pcall('zrem', KEYS[2], 'leasehold:probe')
        return type(probe) == 'table' and blame(KEYS[2], probe) or asked
    end
end
local now = tonumber(time[1]) * 1000 + math.floor(tonumber(time[2]) / 1000)
local available = permit_count(have)
-- Of the permits asked for: those that are out already, and those whose lease goes on.
local want, mine, live = #ARGV - 3, 0, 0
for i = 4, #ARGV do
    local ends = redis.call('zscore', KEYS[2], ARGV[i])
    mine = mine + (ends and 1 or 0)
    live = live + (ends and tonumber(ends) > now and 1 or 0)
end
local over = redis.call('zcount', KEYS[2], '-inf', now)
if have and available and (live == want or available + over + live >= want) then
    -- First what a full server refuses.
    local taken = redis.pcall('decrby', KEYS[1], want - mine)
    if type(taken) == 'table' then
        return taken
    end
    local ends = string.format('%.0f', now + tonumber(ARGV[1]))
    for i = 4, #ARGV do
        local added = redis.pcall('zadd', KEYS[2], 'GT', ends, ARGV[i])
        if type(added) == 'table' then
            redis.call('incrby', KEYS[1], want - mine)
            return added
        end
    end
    -- What has an end ends as a whole.
    if left > 0 and redis.call('pttl', KEYS[2]) < left then
        redis.pcall('pexpire', KEYS[2], string.format('%.0f', left))
    end
    -- Those that ended first are the first in order.
    over = math.min(over - mine + live, 100 + want)
    local free = over > 0 and redis.pcall('incrby', KEYS[1], over)
    if type(free) == 'number' then
        local struck = redis.pcall('zremrangebyrank', KEYS[2], 0, over - 1)
        if type(struck) == 'table' then
            redis.call('decrby', KEYS[1], over)
        elseif free > 0 then
            redis.pcall(ARGV[3], ARGV[2], free)
        end
    end
    return nil
end
local probe = redis.pcall('zrem', KEYS[2], 'leasehold:probe')
if type(probe) == 'table' then
    return probe
end
if not available then
    return damaged(KEYS[1], 'permits')
end
local next = redis.call('zrangebyscore', KEYS[2], string.format('(%.0f', now), '+inf',
    'withscores', 'limit', 0, 1)
-- The end that stands for none.
if not next[2] or tonumber(next[2]) >= 922337203685477 then
    return -1
end
return math.ceil(tonumber(next[2]) - now)
