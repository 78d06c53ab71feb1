-- Look at a lock of any kind.
-- Only a node that takes writes may answer, so the first call is a write.
-- KEYS[1]  the lock
-- KEYS[2]  the line of those who wait for a fair lock
-- KEYS[3]  the permits of a semaphore that are out, each with the moment of its end
-- ARGV[1]  how many fields, waiters and permits to tell of each
-- reply    a list: TTL in ms (-2 no such key, -1 no TTL);
--          the text there, or nil; how many permits are over, but not taken back yet; how many
--          are out; a list of those that end first, each with what is left of it in ms;
--          what the field `mode` says, or nil; how many fields; a list of fields and values;
--          how many wait; a list of the first; the lock's key, for error messages
local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')
local text, over, out, permits = false, 0, 0, {}
local mode, size, fields = false, 0, {}
if type(probe) == 'table' then
    if not string.match(probe['err'], 'WRONGTYPE') then
        return probe
    end
    -- No longer than a hold or a number can be, whatever there is.
    text = redis.pcall('getrange', KEYS[1], 0, 1024)
    if type(text) == 'table' then
        return text
    end
    if redis.call('exists', KEYS[3]) == 1 then
        local time = redis.call('time')
        local now = time[1] * 1000 + math.floor(time[2] / 1000)
        over = redis.pcall('zcount', KEYS[3], '-inf', string.format('%.0f', now))
        if type(over) == 'table' then
            return blame(KEYS[3], over)
        end
        out = redis.call('zcard', KEYS[3]) - over
        local after = string.format('(%.0f', now)
        local span = {'withscores', 'limit', 0, ARGV[1]}
        permits = redis.call('zrangebyscore', KEYS[3], after, '+inf', unpack(span))
        for i = 2, #permits, 2 do
            permits[i] = math.min(permits[i] - now, 922337203685477)
        end
    end
else
    mode = redis.call('hget', KEYS[1], 'mode')
    size = redis.call('hlen', KEYS[1])
    if size <= tonumber(ARGV[1]) then
        fields = redis.call('hgetall', KEYS[1])
    else
        fields = redis.call('hscan', KEYS[1], 0, 'count', ARGV[1])[2]
    end
end
local waiting, line = redis.pcall('llen', KEYS[2]), {}
if type(waiting) == 'table' then
    return blame(KEYS[2], waiting)
end
if waiting > 0 then
    line = redis.call('lrange', KEYS[2], 0, ARGV[1] - 1)
end
local left = redis.call('pttl', KEYS[1])
return {left, text, over, out, permits, mode, size, fields, waiting, line, KEYS[1]}
