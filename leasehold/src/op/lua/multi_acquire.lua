-- Acquires several mutexes, or none of them. Idempotent.
-- If a retry finds that one of the locks has been lost, the caller must release them all.
-- KEYS     the locks; the caller waits for KEYS[1]
-- ARGV     one hold ID per lock, then the TTL in ms; a longer TTL is kept
-- reply    nil: acquired | -3: the caller holds only some of the locks
--          | an array: the zero-based index of the first busy lock, and its TTL in ms or -1
local locks, first_lock = KEYS, KEYS[1]
local holds, ttl = ARGV, ARGV[#KEYS + 1]

local failure = probe_hash(first_lock)
if is_rejection(failure) then
    return failure
end
-- Fail before the first write if the ACL denies PTTL. Otherwise a lock would be left without a TTL.
local first_ttl = redis.pcall('pttl', first_lock)
if is_error(first_ttl) then
    return first_ttl
end
local held, busy = 0, nil
for i, lock in ipairs(locks) do
    local stored = redis.pcall('hget', lock, holds[i])
    if is_error(stored) then
        return blame(lock, stored)
    elseif not hold_count(stored) then
        return damaged(lock, 'count')
    elseif stored then
        held = held + 1
    elseif not busy and redis.call('exists', lock) == 1 then
        busy = i
    end
end
if held > 0 and held < #locks then
    return -3
end
if busy then
    local lock = locks[busy]
    -- No client will ever release a hash of application data, so the caller must not wait for it.
    local fields = redis.call('hlen', lock) == 1 and redis.call('hgetall', lock) or {}
    if not is_hold(fields[1], fields[2]) then
        return damaged(lock, 'mutex')
    end
    return {busy - 1, redis.call('pttl', lock)}
end
for i, lock in ipairs(locks) do
    -- If the ACL and maxmemory allow these writes for the first lock, they allow them for all.
    local written = redis.pcall('hset', lock, holds[i], '1')
    if is_error(written) then
        return written
    end
    if redis.call('pttl', lock) < tonumber(ttl) then
        local extended = redis.pcall('pexpire', lock, ttl)
        if is_error(extended) then
            redis.call('hdel', lock, holds[i])
            return extended
        end
    end
end
return nil
