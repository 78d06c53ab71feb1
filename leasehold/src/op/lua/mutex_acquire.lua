-- Raises the hold count of a mutex or write lock. Idempotent.
-- Follows the fragment `free_mutex`, which defines `lock` and `lock_ttl`.
-- The first write of a successful acquire is one that a server at maxmemory rejects.
-- KEYS[1]  the lock
-- KEYS[2]  the fencing token counter, if fenced
-- ARGV[1]  hold ID
-- ARGV[2]  target hold count; the stored count must equal it or be one less
-- ARGV[3]  TTL in ms; a longer TTL is kept
-- ARGV[4]  'write' for the write lock of a read-write lock
-- ARGV[5]  the counter's TTL in ms or `idle`, if it expires
-- reply    nil: acquired | a string: acquired, with this token | -3: the hold is lost
--          | else the holder's TTL in ms, or -1
local token_key = KEYS[2]
local hold, target, ttl, mode = ARGV[1], ARGV[2], ARGV[3], ARGV[4]

-- This fails before the first write if the ACL denies PTTL. Otherwise the lock would never expire.
if type(lock_ttl) == 'table' then
    return lock_ttl
end
-- Kvrocks keeps reporting the TTL of a hash after its last field has been deleted.
local size = lock_ttl ~= -2 and redis.pcall('hlen', lock)
local exists = size and size ~= 0
local stored = exists and redis.pcall('hget', lock, hold)
local unreadable = stored and type(stored) == 'table'
local wanted = target == '1' and 1 or tonumber(target)
local count = not unreadable and hold_count(stored)
local is_new = wanted == 1 and not exists
if is_new or (count and count > 0 and (count == wanted or count == wanted - 1)) then
    local token, key_failed = nil, nil
    if token_key then
        -- Get the token first, so that a failure leaves no hold behind.
        token, key_failed = fencing_token(token_key, count > 0, ARGV[5])
        if type(token) == 'table' then
            return key_failed and probe_hash(lock) or token
        end
    end
    local written = is_new and mode == 'write'
        and redis.pcall('hset', lock, 'mode', mode, hold, target)
        or redis.pcall('hset', lock, hold, target)
    if type(written) == 'table' then
        return written
    end
    local extended = (is_new or lock_ttl < tonumber(ttl)) and redis.pcall('pexpire', lock, ttl)
    if type(extended) ~= 'table' then
        return token
    end
    -- The ACL denied PEXPIRE. Roll back with whichever command it allows.
    if not is_new then
        redis.call('hset', lock, hold, stored)
    elseif type(redis.pcall('hdel', lock, hold, 'mode')) == 'table' then
        redis.call('del', lock)
    end
    return extended
end

local failure = probe_hash(lock)
if failure then
    return failure
elseif unreadable then
    return stored
elseif not count then
    return damaged(lock, 'count')
elseif count > 0 or wanted > 1 then
    return -3
end
-- No client will ever release a hash of application data, so the caller must not wait for it.
if mode == 'write' then
    local current = redis.call('hget', lock, 'mode')
    return (current == 'read' or current == 'write') and lock_ttl or damaged(lock, 'rwlock')
end
if type(size) == 'table' then
    return size
end
local fields = size == 1 and redis.call('hgetall', lock) or {}
return is_hold(fields[1], fields[2]) and lock_ttl or damaged(lock, 'mutex')
