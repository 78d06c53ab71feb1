-- Acquires permits again that the server has lost. Idempotent.
-- If the semaphore is missing and has no size, it adds them all the same.
-- KEYS[1]  the available count
-- KEYS[2]  the acquired permits, scored by expiry in Unix ms
-- ARGV[1]  1 to add them even if too few are available, or else 0
-- ARGV[2]  TTL in ms
-- ARGV[5]  the size of the semaphore, or 0
-- ARGV     from the second: as for the script that acquires permits
-- reply    as for that script, except that the semaphore is never missing
local count_key, permit_set = KEYS[1], KEYS[2]
local may_overdraw, ttl, size, ids = ARGV[1] == '1', tonumber(ARGV[2]), tonumber(ARGV[5]), {unpack(ARGV, 8)}

local failure = probe_zset(permit_set)
if failure then
    return failure
end

-- If the server has evicted only the set, the count still excludes these permits.
local function are_counted()
    local stored, acquired = redis.pcall('get', count_key), redis.pcall('zcard', permit_set)
    local available = type(stored) == 'string' and not is_error(acquired) and permit_count(stored)
    return available and available + acquired + #ids <= size
        and not (acquired > 0 and belongs_to_alias(count_key, permit_set))
end

local overdraws = false
if may_overdraw or size == 0 or not are_counted() then
    local reply = acquire_permits(KEYS, {unpack(ARGV, 2)})
    overdraws = may_overdraw and type(reply) == 'number' and reply ~= -2
    if reply ~= -2 and not overdraws then
        return reply
    end
end
local time = read_time()
if is_error(time) then
    return time
end
local expiry = format_integer(to_millis(time) + ttl)
for _, id in ipairs(ids) do
    if overdraws and not redis.call('zscore', permit_set, id) then
        redis.call('decrby', count_key, 1)
    end
    redis.call('zadd', permit_set, 'GT', expiry, id)
end
return nil
