-- Give permits of a semaphore back, and announce that. May be sent twice.
-- KEYS[1]  how many permits are available
-- KEYS[2]  the permits that are out, each with the end of its lease in ms since the epoch
-- ARGV[1]  channel
-- ARGV[2]  PUBLISH or SPUBLISH
-- ARGV     from the third: the ids of the permits, of 16 bytes each
-- reply    2: free, but the announcement was refused | 1: free
--          | -3: not all of them were held any more; those that were still out are free
local probe = redis.pcall('zrem', KEYS[2], 'leasehold:probe')
if type(probe) == 'table' then
    return blame(KEYS[2], probe)
end
local time = redis.pcall('time')
if time['err'] then
    return time
end
local now = tonumber(time[1]) * 1000 + math.floor(tonumber(time[2]) / 1000)
local mine, live = {}, 0
for i = 3, #ARGV do
    local ends = redis.call('zscore', KEYS[2], ARGV[i])
    if ends then
        table.insert(mine, ARGV[i])
        live = live + (tonumber(ends) > now and 1 or 0)
    end
end
if #mine == 0 then
    return -3
end
local have = redis.pcall('get', KEYS[1])
if type(have) == 'table' then
    return have
end
if not permit_count(have) then
    return damaged(KEYS[1], 'permits')
end
-- Nothing comes back to a semaphore that is gone.
local free = have and redis.pcall('incrby', KEYS[1], #mine)
if type(free) == 'table' then
    return free
end
local struck = redis.pcall('zrem', KEYS[2], unpack(mine))
if type(struck) == 'table' then
    if free then
        redis.call('decrby', KEYS[1], #mine)
    end
    return struck
end
local told = free and redis.pcall(ARGV[2], ARGV[1], free)
if live < #ARGV - 2 then
    return -3
end
return type(told) == 'table' and 2 or 1
