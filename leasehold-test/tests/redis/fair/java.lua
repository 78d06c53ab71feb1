-- Simulates a Redisson client of a fair lock, based on the description of its protocol.
-- KEYS[1]  the lock   KEYS[2]  its queue   KEYS[3]  its scores
-- ARGV[1]  acquire, try or leave
-- ARGV[2]  owner
-- ARGV[3]  wait timeout, in ms
-- ARGV[4]  clock skew, in ms
-- reply    -1000 if acquired, otherwise the time to wait in ms
local time = redis.call('time')
local now = time[1] * 1000 + math.floor(time[2] / 1000) + ARGV[4]
local wait = tonumber(ARGV[3])

local function less(first)
    for i, waiter in ipairs(redis.call('lrange', KEYS[2], 0, -1)) do
        if i >= first and redis.call('zscore', KEYS[3], waiter) then
            redis.call('zincrby', KEYS[3], -wait, waiter)
        end
    end
end

if ARGV[1] == 'leave' then
    for i, waiter in ipairs(redis.call('lrange', KEYS[2], 0, -1)) do
        if waiter == ARGV[2] then
            less(i + 1)
        end
    end
    redis.call('zrem', KEYS[3], ARGV[2])
    redis.call('lrem', KEYS[2], 0, ARGV[2])
    return 0
end
while true do
    local head = redis.call('lindex', KEYS[2], 0)
    local score = head and redis.call('zscore', KEYS[3], head)
    if not score or tonumber(score) > now then
        break
    end
    redis.call('zrem', KEYS[3], head)
    redis.call('lpop', KEYS[2])
end
local head = redis.call('lindex', KEYS[2], 0)
if redis.call('exists', KEYS[1]) == 0 and (not head or head == ARGV[2]) then
    redis.call('lpop', KEYS[2])
    redis.call('zrem', KEYS[3], ARGV[2])
    less(1)
    redis.call('hset', KEYS[1], ARGV[2], 1)
    redis.call('pexpire', KEYS[1], 30000)
    return -1000
end
if ARGV[1] == 'try' then
    return 0
end
if redis.call('zscore', KEYS[3], ARGV[2]) then
    return math.max(0, redis.call('pttl', KEYS[1]))
end
local last = redis.call('lindex', KEYS[2], -1)
local score = last and redis.call('zscore', KEYS[3], last)
local ttl = score and tonumber(score) - now or redis.call('pttl', KEYS[1])
if redis.call('zadd', KEYS[3], string.format('%.0f', ttl + wait + now), ARGV[2]) == 1 then
    redis.call('rpush', KEYS[2], ARGV[2])
end
return ttl
