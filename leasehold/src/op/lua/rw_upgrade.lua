-- Acquires the write lock for the only reader, which keeps its read hold. Idempotent.
-- The first write of a successful upgrade is one that a server at maxmemory rejects.
-- If there are too many expired readers for one call, it only removes some of them.
-- KEYS[1]  the lock
-- KEYS[2]  the read hold's first lease key
-- KEYS[3]  the fencing token counter, if fenced
-- ARGV[1]  the write hold's field
-- ARGV[2]  the read hold's ID
-- ARGV[3]  TTL in ms; a longer TTL is kept
-- ARGV[4]  the prefix of the lease keys
-- ARGV[5]  TTL of the fencing token counter in ms or `idle`, if it expires
-- reply    nil: acquired | a string: acquired, with this token | -3: the read hold is lost
--          | 0: call again | else the lock's TTL in ms, or -1
local lock, first_key, token_key = KEYS[1], KEYS[2], KEYS[3]
local field, reader, ttl, prefix = ARGV[1], ARGV[2], ARGV[3], ARGV[4]

local mode = redis.pcall('hget', lock, 'mode')
if is_error(mode) then
    return probe_hash(lock) or mode
end

-- Limits on the work of one call. Pages can be empty after an earlier call has removed readers.
local MAX_EXPIRED, MAX_PAGES = 512, 512

-- Returns the fields of other readers that are known to have expired, and whether there are no
-- further readers. Returns false as soon as it finds one that may hold the lock.
local function expired_readers()
    local expired, cursor, fields = {}, '0', nil
    local is_small = redis.call('hlen', lock) <= SMALL_LOCK
    for _ = 1, MAX_PAGES do
        if is_small then
            fields = redis.call('hgetall', lock)
        else
            -- The permission for HSCAN is optional.
            cursor, fields = read_page(lock, cursor)
            if not fields then
                return false
            end
        end
        for i = 1, #fields, 2 do
            local other = fields[i]
            if other ~= 'mode' and other ~= reader then
                if not maintains_lease_keys(prefix, other)
                    or stored_lease(lock, prefix, other, fields[i + 1]) ~= EXPIRED then
                    return false
                end
                table.insert(expired, other)
            end
        end
        if cursor == '0' or #expired >= MAX_EXPIRED then
            break
        end
    end
    return expired, cursor == '0'
end

local function remove(fields)
    for _, other in ipairs(fields) do
        redis.call('hdel', lock, other)
    end
end

local lock_ttl = redis.call('pttl', lock)
if mode ~= 'read' and mode ~= 'write' and redis.call('hlen', lock) > 0 then
    return probe_hash(lock) or damaged(lock, 'rwlock')
end
local write_count = hold_count(redis.call('hget', lock, field))
local read_count = hold_count(redis.call('hget', lock, reader))
if not write_count or not read_count then
    return probe_hash(lock) or damaged(lock, 'count')
end
local is_new, expired = write_count == 0, {}
if is_new then
    if read_count == 0 or redis.call('pttl', first_key) == EXPIRED then
        return probe_hash(lock) or -3
    end
    local is_alone = false
    if mode == 'read' then
        expired, is_alone = expired_readers()
    end
    if not is_alone then
        local failure = probe_hash(lock)
        if failure or not expired or #expired == 0 then
            return failure or lock_ttl
        end
        remove(expired)
        return 0
    end
end
-- Get the token first, so that a failure leaves no hold behind.
local token = token_key and fencing_token(token_key, not is_new, ARGV[5])
if is_error(token) then
    return probe_hash(lock) or token
end
local written = redis.pcall('hset', lock, 'mode', 'write', field, math.max(write_count, 1))
if is_error(written) then
    return written
end
local extended = lock_ttl < tonumber(ttl) and redis.pcall('pexpire', lock, ttl)
if is_error(extended) then
    if is_new then
        redis.call('hdel', lock, field)
        redis.call('hset', lock, 'mode', 'read')
    end
    return extended
end
remove(expired)
return token
