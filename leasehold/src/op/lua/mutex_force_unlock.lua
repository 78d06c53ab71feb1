-- Break a mutex, whoever holds it, and announce that. Refuses a key that is no mutex.
-- KEYS[1]  the lock
-- ARGV[1]  channel
-- ARGV[2]  PUBLISH or SPUBLISH
-- reply    2: broken, but the announcement was refused | 1: broken | 0: it was free
local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')
if type(probe) == 'table' then
    return probe
end
local fields = redis.call('hlen', KEYS[1])
if fields == 0 then
    return 0
end
local found = fields == 1 and redis.call('hgetall', KEYS[1]) or {}
if not is_hold(found[1], found[2]) then
    return damaged(KEYS[1], 'mutex')
end
redis.call('del', KEYS[1])
if type(redis.pcall(ARGV[2], ARGV[1], '0')) == 'table' then
    return 2
end
return 1
