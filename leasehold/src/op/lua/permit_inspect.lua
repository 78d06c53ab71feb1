-- Count the permits of a semaphore, and look at some of them.
-- KEYS[1]  how many permits are available
-- KEYS[2]  the permits that are out, each with the end of its lease in ms since the epoch
-- ARGV     the ids of permits, of 16 bytes each
-- reply    a list: how many are available, how many are held, how many there are in all; ms until
--          the first of those looked at ends, -1 if none does, -2 if not all are held
local probe = redis.pcall('zrem', KEYS[2], 'leasehold:probe')
if type(probe) == 'table' then
    return blame(KEYS[2], probe)
end
local have = redis.pcall('get', KEYS[1])
local time = redis.pcall('time')
if type(have) == 'table' or time['err'] then
    return time['err'] and time or have
end
local available = permit_count(have)
if not available then
    return damaged(KEYS[1], 'permits')
end
local now = tonumber(time[1]) * 1000 + math.floor(tonumber(time[2]) / 1000)
local out = redis.call('zcard', KEYS[2])
local over = redis.call('zcount', KEYS[2], '-inf', now)
local first = #ARGV > 0 and 922337203685477 or 0
for _, id in ipairs(ARGV) do
    first = math.min(first, tonumber(redis.call('zscore', KEYS[2], id) or '0'))
end
local left = first > now and math.ceil(first - now) or -2
-- The end that stands for none.
if first >= 922337203685477 then
    left = -1
end
if not have then
    return {0, out - over, 0, left}
end
return {available + over, out - over, available + out, left}
