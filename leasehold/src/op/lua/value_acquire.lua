-- Acquires a mutex, records its holder, and reads its value. Idempotent.
-- KEYS[1]  the lock
-- KEYS[2]  the value
-- KEYS[3]  the holder record
-- KEYS[4]  the fencing token counter, if fenced
-- ARGV     those of a mutex, with the hold ID in ARGV[1]
-- reply    an array: acquired, with the token or nil, the value or nil, and 1 if the previous
--          holder abandoned the lock | else as for a mutex
local lock, value_key, holder_key, hold = KEYS[1], KEYS[2], KEYS[3], ARGV[1]

for index = 2, 3 do
    if not record_size(KEYS[index]) then
        return probe_hash(lock) or damaged(KEYS[index], 'type')
    end
end
local previous = redis.call('hget', holder_key, 'hold')
local token = acquire_mutex({lock, KEYS[4]}, ARGV)
if token and type(token) ~= 'string' then
    return token
end
if previous ~= hold then
    redis.call('hset', holder_key, 'hold', hold, 'abandoned', previous and '1' or '0')
end
local was_abandoned = redis.call('hget', holder_key, 'abandoned') == '1'
return {token or false, read_value(value_key), was_abandoned and 1 or 0}
