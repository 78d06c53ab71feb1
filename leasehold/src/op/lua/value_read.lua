-- Reads the value of a lock, without acquiring it.
-- KEYS[1]  the value
-- KEYS[2]  the lock, if the caller needs its TTL
-- reply    an array: that of read_value, and the lock's TTL in ms, -1 if it has none, or else -2
local lock = KEYS[2]
local failure = probe_hash(KEYS[1])
if failure then
    return failure
end
-- Kvrocks keeps reporting the TTL of a hash after its last field has been deleted.
local size = lock and redis.pcall('hlen', lock) or 0
if is_error(size) then
    return blame(lock, size)
end
local value = read_value(KEYS[1])
return is_error(value) and value or {value, size > 0 and redis.call('pttl', lock) or -2}
