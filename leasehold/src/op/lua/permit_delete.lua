-- Deletes a semaphore, including its acquired permits but not those of its alias.
-- Not idempotent.
-- KEYS[1]  the available count
-- KEYS[2]  the acquired permits
-- reply    1: deleted | 0: it did not exist
local count_key, permit_set = KEYS[1], KEYS[2]

local failure = probe_zset(permit_set)
if failure then
    return failure
end
local stored = redis.pcall('get', count_key)
if is_error(stored) then
    return stored
end
if not permit_count(stored) then
    return damaged(count_key, 'permits')
elseif belongs_to_alias(count_key, permit_set) then
    return redis.call('del', count_key)
end
return redis.call('del', count_key, permit_set) > 0 and 1 or 0
