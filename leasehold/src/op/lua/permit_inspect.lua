-- Counts the permits of a semaphore and checks the given ones.
-- KEYS[1]  the available count
-- KEYS[2]  the acquired permits, scored by expiry in Unix ms
-- ARGV[1]  the size, which limits the available permits and is the total of a missing semaphore, or 0
-- ARGV     from the second: permit IDs, 16 bytes each
-- reply    an array: the available, held and total numbers of permits; the ms until the first of
--          the given permits expires, -1 if none will, or -2 if not all are held; the ms until
--          the next held permit expires, or -1 if none will
local count_key, permit_set = KEYS[1], KEYS[2]
local size, ids = tonumber(ARGV[1]), {unpack(ARGV, 2)}

local failure = probe_zset(permit_set)
if failure then
    return failure
end
local stored = redis.pcall('get', count_key)
local time = read_time()
if is_error(time) then
    return time
elseif is_error(stored) then
    return stored
end
local available = permit_count(stored)
if not available then
    return damaged(count_key, 'permits')
elseif belongs_to_alias(count_key, permit_set) then
    return damaged(count_key, 'alias')
end
local now = to_millis(time)
local acquired = redis.call('zcard', permit_set)
local expired = redis.call('zcount', permit_set, '-inf', now)
local earliest = #ids > 0 and NEVER or 0
for _, id in ipairs(ids) do
    earliest = math.min(earliest, tonumber(redis.call('zscore', permit_set, id) or '0'))
end
local remaining = earliest >= NEVER and -1 or earliest > now and math.ceil(earliest - now) or -2
local next_expiry = until_next_expiry(permit_set, now)
local held = acquired - expired
if not stored then
    return {size > 0 and size - held or 0, held, size, remaining, next_expiry}
end
local usable = size > 0 and math.min(available + expired, size - held) or available + expired
return {usable, held, available + acquired, remaining, next_expiry}
