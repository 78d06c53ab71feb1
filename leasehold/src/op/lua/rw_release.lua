-- Lowers the count of a read or write hold. At 0, releases the hold. Idempotent.
-- The lock expires with its longest remaining hold. The script only searches for that if the
-- released hold may have been the longest, so most readers never scan the others.
-- The TTL is kept if a lease is unknown, or if about 1000 readers do not complete the search.
-- A reduced TTL is published, because waiters sleep until the old one.
-- KEYS[1]  the lock
-- KEYS[2]  the first lease key, for a read hold
-- ARGV[1]  the hold's field
-- ARGV[2]  target hold count; unless it is 0, the stored count must equal it or be one more
-- ARGV[3]  the prefix of the lease keys
-- ARGV[4]  channel
-- ARGV[5]  PUBLISH or SPUBLISH
-- ARGV[6]  payload: 0 for a reader, 1 for a writer
-- reply    2 + subscribers: released | 1: released, but the ACL denied the publish
--          | 0: still held | -3: no such hold
local lock, first_key = KEYS[1], KEYS[2]
local field, target, prefix = ARGV[1], ARGV[2], ARGV[3]
local channel, publish_command, payload = ARGV[4], ARGV[5], ARGV[6]
local is_reader, wanted = first_key ~= nil, tonumber(target)
local MAX_PAGES = 32

local failure = probe_hash(lock)
if failure then
    return failure
end

-- Returns the TTL that the remaining readers need, or EXPIRED. Removes those that have expired.
local function required_ttl(lock_ttl, may_hint)
    local longest, expired, cursor, fields = EXPIRED, {}, '0', nil
    for _ = 1, MAX_PAGES do
        cursor, fields = read_page(lock, cursor)
        -- A small hash lists its newest fields last.
        for i = fields and #fields - 1 or 0, 1, -2 do
            if fields[i] ~= 'mode' then
                local lease = maintains_lease_keys(prefix, fields[i])
                    and stored_lease(lock, prefix, fields[i], fields[i + 1]) or UNKNOWN
                if lease == EXPIRED then
                    table.insert(expired, fields[i])
                elseif lease == UNKNOWN or lease == NO_TTL or lock_ttl - lease <= TOLERANCE then
                    local size = may_hint and redis.call('hlen', lock) or 0
                    write_hint(prefix, size, lease_key(prefix, fields[i], 1))
                    return lock_ttl
                end
                longest = math.max(longest, lease)
            end
        end
        if not fields or cursor == '0' then
            break
        end
    end
    for _, reader in ipairs(expired) do
        redis.call('hdel', lock, reader)
    end
    return cursor == '0' and longest or lock_ttl
end

local stored = redis.call('hget', lock, field)
local count = hold_count(stored)
if not count then
    return damaged(lock, 'count')
end
if count < 1 or (wanted > 0 and count ~= wanted and count ~= wanted + 1) then
    return -3
end
local own_lease = is_reader and stored_lease(lock, prefix, field, stored)
if wanted > 0 then
    if own_lease == EXPIRED then
        return -3
    end
    local written = redis.pcall('hset', lock, field, target)
    if is_error(written) then
        return written
    end
    if is_reader and count > wanted then
        redis.pcall('del', lease_key(prefix, field, count))
    end
    return 0
end
local mode = redis.call('hget', lock, 'mode')
if mode ~= 'read' and mode ~= 'write' then
    return damaged(lock, 'rwlock')
end
local lock_ttl = redis.call('pttl', lock)
local is_shared = redis.call('hlen', lock) > 2
local keeps_ttl = is_reader
    and (mode == 'write' or own_lease ~= UNKNOWN and lock_ttl - own_lease > TOLERANCE)
local may_hint = is_shared and not keeps_ttl and record_clients(lock, prefix, 0)
if is_reader then
    redis.call('del', first_key)
    for index = 2, math.min(count, MAX_LEASES) do
        redis.pcall('del', lease_key(prefix, field, index))
    end
end
local longest = EXPIRED
if is_shared then
    if not is_reader then
        -- Downgrade: the read holds acquired under this write hold keep the lock.
        local written = redis.pcall('hset', lock, 'mode', 'read')
        if is_error(written) then
            return written
        end
    end
    redis.call('hdel', lock, field)
    write_hint(prefix, 0, lease_key(prefix, field, 1))
    longest = keeps_ttl and lock_ttl or required_ttl(lock_ttl, may_hint)
    if is_reader and longest == lock_ttl then
        return own_lease == EXPIRED and -3 or 2
    end
end
if longest == EXPIRED then
    redis.call('del', lock)
    expire_clients(prefix, 0)
    delete_hint(prefix)
elseif longest ~= lock_ttl then
    -- Without this permission the lock only expires later.
    redis.pcall('pexpire', lock, longest)
    expire_clients(prefix, longest)
end
local reply = publish(publish_command, channel, payload)
return own_lease == EXPIRED and -3 or reply
