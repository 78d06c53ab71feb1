-- Inspects a lock of any kind. A side key of another type may be in use as a name, and is ignored.
-- KEYS[1]  the lock
-- KEYS[2]  its queue, if it is a fair lock
-- KEYS[3]  its acquired permits, scored by expiry time, if it is a permit semaphore
-- ARGV[1]  the maximum number of fields, waiters and permits to list
-- reply    an array: TTL in ms (-2 no key, -1 no TTL); the string value, or nil; the number of
--          expired permits still in the set; the number of held permits; those that expire first,
--          each with its remaining ms; the field `mode`, or nil; the number of fields; fields and
--          values, if the hash can be a lock; the queue length; the first waiters; the lock's key,
--          for error messages. Strings of the lock's key are truncated to 1025 bytes.
local lock, queue, permit_set = KEYS[1], KEYS[2], KEYS[3]
local limit = ARGV[1]

local failure = probe_hash(lock)
if is_rejection(failure) then
    return failure
end
local value, expired, held, permits = false, 0, 0, {}
local mode, size, fields = false, 0, {}
if not failure then
    mode = redis.call('hget', lock, 'mode')
    size = redis.call('hlen', lock)
    -- A listing inspects a thousand hashes at once, so an application's data is not returned.
    if size == 1 or mode == 'read' or mode == 'write' then
        if size <= tonumber(limit) then
            fields = redis.call('hgetall', lock)
        else
            fields = redis.call('hscan', lock, 0, 'count', limit)[2]
        end
    end
    mode = mode and string.sub(mode, 1, 1025)
    for i = 1, #fields do
        fields[i] = string.sub(fields[i], 1, 1025)
    end
else
    -- A longer string is neither a hold ID nor a number.
    value = redis.pcall('getrange', lock, 0, 1024)
    if is_error(value) then
        return value
    end
    local acquired = redis.call('exists', permit_set) == 1 and redis.pcall('zcard', permit_set)
    if is_rejection(acquired) then
        return acquired
    elseif type(acquired) == 'number' and not belongs_to_alias(lock, permit_set) then
        local time = read_time()
        if time['err'] then
            return time
        end
        local now = to_millis(time)
        expired = redis.call('zcount', permit_set, '-inf', format_integer(now))
        held = acquired - expired
        permits = redis.call('zrangebyscore', permit_set, string.format('(%.0f', now), '+inf',
            'withscores', 'limit', 0, limit)
        for i = 2, #permits, 2 do
            permits[i] = math.min(permits[i] - now, 922337203685477)
        end
    end
end
local waiting, waiters = redis.pcall('llen', queue), {}
if is_rejection(waiting) then
    return waiting
elseif is_error(waiting) then
    waiting = 0
elseif waiting > 0 then
    waiters = redis.call('lrange', queue, 0, limit - 1)
end
local lock_ttl = (value or size > 0) and redis.call('pttl', lock) or -2
return {lock_ttl, value, expired, held, permits, mode, size, fields, waiting, waiters, lock}
