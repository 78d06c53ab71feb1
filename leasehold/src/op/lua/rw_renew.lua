-- Renews or checks many read holds. A damaged key does not affect the others. Idempotent.
-- KEYS     for each hold: the lock, then the hold's first lease key
-- ARGV     for each hold: the hold ID, then the TTL in ms, or 0 to only check
-- reply    an array with, for each hold, 1: held | 0: not held, or damaged
local reply, recorded = {}, {}
for i = 1, #KEYS, 2 do
    local lock, first_key = KEYS[i], KEYS[i + 1]
    local hold, ttl = ARGV[i], tonumber(ARGV[i + 1])
    local failure = probe_hash(lock)
    if is_rejection(failure) then
        return failure
    end
    local count = hold_count(not failure and redis.call('hget', lock, hold)) or 0
    local prefix = string.sub(first_key, 1, -1 - #lease_key('', hold, 1))
    if count > 0 and ttl > (recorded[lock] or -1) then
        record_clients(lock, prefix, ttl)
        recorded[lock] = ttl
    end
    local longest = EXPIRED
    for index = 1, math.min(count, MAX_LEASES) do
        local key = lease_key(prefix, hold, index)
        -- Only the first key is declared. The others may be on another node.
        local lease = index == 1 and redis.call('pttl', key)
            or tonumber(redis.pcall('pttl', key)) or EXPIRED
        if ttl > 0 and lease ~= EXPIRED and lease < ttl then
            redis.call('pexpire', key, ttl)
            lease = ttl
        end
        longest = math.max(longest, lease)
    end
    -- Another client may have shortened the lock's TTL. A check does not add a TTL to a lock.
    local lock_ttl = longest ~= EXPIRED and redis.call('pttl', lock)
    if lock_ttl and lock_ttl < longest and (ttl > 0 or lock_ttl ~= NO_TTL) then
        redis.call('pexpire', lock, format_integer(longest))
    end
    table.insert(reply, lock_ttl and 1 or 0)
end
return reply
