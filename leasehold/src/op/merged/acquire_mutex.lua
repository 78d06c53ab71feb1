-- Acquires the mutexes of several callers, in order. Skips a lock that is neither free nor busy.
-- KEYS     one lock per entry
-- ARGV     for each entry, the hold ID and the TTL in ms
-- reply    -1: all acquired
--          | an array, for each entry: -1: acquired | 0: skipped | else the holder's TTL in ms
local try, results = redis.pcall, {}
local locks, args = KEYS, ARGV
-- With the PTTL, an ACL that denies it fails these entries as it fails a lone acquire.
local were_all_free = try('pttl', locks[1]) == -2 and try('exists', unpack(locks)) == 0
-- Two entries can name the same lock, which is then no longer free for the second.
local seen = {}
local acquired, busy_lock = 0, nil
for i = 1, #locks do
    local lock, hold, result = locks[i], args[2 * i - 1], 0
    local ttl = were_all_free and not seen[lock] and -2 or try('pttl', lock)
    seen[lock] = true
    -- Kvrocks keeps reporting the TTL of a hash after its last field has been deleted.
    local size = ttl == -2 and 0 or (type(ttl) == 'number' and try('hlen', lock))
    if size == 0 and try('hset', lock, hold, '1') == 1 then
        if try('pexpire', lock, args[2 * i]) == 1 then
            result, acquired = -1, acquired + 1
        -- The ACL denied PEXPIRE. Roll back with whichever command it allows.
        elseif try('hdel', lock, hold) ~= 1 then
            try('del', lock)
        end
    elseif size == 1 and ttl > 0 then
        local fields = try('hgetall', lock)
        if fields[1] ~= hold and is_hold(fields[1], fields[2]) then
            result, busy_lock = ttl, lock
        end
    end
    results[i] = result
end
if acquired == #locks then
    return -1
end
-- The probe comes last, because a server at maxmemory accepts every write after a script's first.
if busy_lock and probe_hash(busy_lock) then
    for i = 1, #results do
        results[i] = math.min(results[i], 0)
    end
end
return results
