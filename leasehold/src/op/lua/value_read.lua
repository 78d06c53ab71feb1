-- Reads the value of a lock, without acquiring it.
-- KEYS[1]  the lock
-- KEYS[2]  the value
-- reply    an array: the value or nil, and the lock's TTL in ms, -1 if it has none, or -2 if free
local failure = probe_hash(KEYS[1])
if failure then
    return failure
end
local value = read_value(KEYS[2])
if is_error(value) then
    return value
end
-- Kvrocks keeps reporting the TTL of a hash after its last field has been deleted.
return {value, redis.call('hlen', KEYS[1]) > 0 and redis.call('pttl', KEYS[1]) or -2}
