-- Leave a hold count on one side of a read-write lock; 0 gives that side back. May be sent twice.
-- The lock lives as long as the longest hold that stays. That is looked for only when this one may
-- have been the longest, so that most readers go without a look at the others.
-- KEYS[1]  the lock
-- KEYS[2]  the first key of the hold; none for a write hold
-- ARGV[1]  hold field
-- ARGV[2]  count to leave, from the count after it or from itself; 0 from any
-- ARGV[3]  what the keys of all read holds begin with
-- ARGV[4]  channel
-- ARGV[5]  PUBLISH or SPUBLISH
-- ARGV[6]  what the waiters are told: 0 by a reader, 1 by a writer
-- reply    2: given back, but the announcement was refused | 1: given back | 0: still held
--          | -3: no such hold
local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')
if type(probe) == 'table' then
    return probe
end
local lock, field, prefix, is_reader = KEYS[1], ARGV[1], ARGV[3], KEYS[2] ~= nil
local MAX_PAGES = 8

-- Returns the TTL that the remaining readers need, or EXPIRED. Removes those that have expired.
local function required_ttl(lock_ttl)
    local longest, expired, cursor, fields = EXPIRED, {}, '0', nil
    for _ = 1, MAX_PAGES do
        cursor, fields = read_page(lock, cursor)
        for i = 1, fields and #fields or 0, 2 do
            if fields[i] ~= 'mode' then
                local lease = maintains_lease_keys(prefix, fields[i])
                    and stored_lease(lock, prefix, fields[i], fields[i + 1]) or UNKNOWN
                if lease == EXPIRED then
                    table.insert(expired, fields[i])
                elseif lease == UNKNOWN or lease == NO_TTL or lock_ttl - lease <= TOLERANCE then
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

local leave = tonumber(ARGV[2])
local value = redis.call('hget', lock, field)
local have = hold_count(value)
if not have then
    return damaged(lock, 'count')
end
if have < 1 or (leave > 0 and have ~= leave and have ~= leave + 1) then
    return -3
end
local own = is_reader and stored_lease(lock, prefix, field, value)
if leave > 0 then
    if own == EXPIRED then
        return -3
    end
    local set = redis.pcall('hset', lock, field, ARGV[2])
    if type(set) == 'table' then
        return set
    end
    if is_reader and have > leave then
        redis.pcall('del', lease_key(prefix, field, have))
    end
    return 0
end
local reply = own == EXPIRED and -3 or 1
local mode = redis.call('hget', lock, 'mode')
if mode ~= 'read' and mode ~= 'write' then
    return damaged(lock, 'rwlock')
end
local left = redis.call('pttl', lock)
local shared = redis.call('hlen', lock) > 2
local keeps_ttl = is_reader and (mode == 'write' or own ~= UNKNOWN and left - own > TOLERANCE)
if shared and not keeps_ttl then
    record_clients(lock, prefix, 0)
end
if is_reader then
    redis.call('del', KEYS[2])
    for index = 2, math.min(have, MAX_LEASES) do
        redis.pcall('del', lease_key(prefix, field, index))
    end
end
local longest = EXPIRED
if shared then
    if not is_reader then
        -- The readers under this write hold keep the lock.
        local set = redis.pcall('hset', lock, 'mode', 'read')
        if type(set) == 'table' then
            return set
        end
    end
    redis.call('hdel', lock, field)
    longest = keeps_ttl and left or required_ttl(left)
    if is_reader and longest == left then
        return reply
    end
end
if longest == EXPIRED then
    redis.call('del', lock)
    redis.pcall('del', clients_key(prefix))
elseif longest ~= left then
    -- Without this permission the lock only expires later.
    redis.pcall('pexpire', lock, longest)
    redis.pcall('pexpire', clients_key(prefix), longest)
end
if type(redis.pcall(ARGV[5], ARGV[4], ARGV[6])) == 'table' and reply == 1 then
    return 2
end
return reply
