-- Take several mutexes, or none of them. May be sent twice.
-- KEYS     the locks; KEYS[1] is the one that is waited for
-- ARGV     for each lock the hold field that it gets; behind those the TTL in ms: a longer one that
--          a lock has already is kept
-- reply    nil: all are held | -3: of these holds some are there, others not
--          | else a list: the number of the first that is busy, from 0, and its TTL in ms,
--          -1 without one
local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')
if type(probe) == 'table' and not string.match(probe['err'], 'WRONGTYPE') then
    return probe
end
-- Asked before anything is written: without this right, locks without an end would be left.
local left = redis.pcall('pttl', KEYS[1])
if type(left) == 'table' then
    return left
end
local mine, busy = 0, nil
for i, key in ipairs(KEYS) do
    local have = redis.pcall('hget', key, ARGV[i])
    if type(have) == 'table' then
        return blame(key, have)
    elseif not hold_count(have) then
        return damaged(key, 'count')
    elseif have then
        mine = mine + 1
    elseif not busy and redis.call('exists', key) == 1 then
        busy = i
    end
end
if mine > 0 and mine < #KEYS then
    return -3
end
if busy then
    local key = KEYS[busy]
    -- No release would ever end the wait for a hash of data.
    local found = redis.call('hlen', key) == 1 and redis.call('hgetall', key) or {}
    if not is_hold(found[1], found[2]) then
        return damaged(key, 'mutex')
    end
    return {busy - 1, redis.call('pttl', key)}
end
local ttl = ARGV[#KEYS + 1]
for i, key in ipairs(KEYS) do
    -- Who may do this to the first may do it to all, and so it is with a server that is full.
    local set = redis.pcall('hset', key, ARGV[i], '1')
    if type(set) == 'table' then
        return set
    end
    if redis.call('pttl', key) < tonumber(ttl) then
        local timed = redis.pcall('pexpire', key, ttl)
        if type(timed) == 'table' then
            redis.call('hdel', key, ARGV[i])
            return timed
        end
    end
end
return nil
