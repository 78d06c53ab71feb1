-- Delete a semaphore with all its permits, also those that are out.
-- KEYS[1]  how many permits are available
-- KEYS[2]  the permits that are out
-- reply    1: deleted | 0: there was none
local probe = redis.pcall('zrem', KEYS[2], 'leasehold:probe')
if type(probe) == 'table' then
    return blame(KEYS[2], probe)
end
local have = redis.pcall('get', KEYS[1])
if type(have) == 'table' then
    return have
end
if not permit_count(have) then
    return damaged(KEYS[1], 'permits')
end
return redis.call('del', KEYS[1], KEYS[2]) > 0 and 1 or 0
