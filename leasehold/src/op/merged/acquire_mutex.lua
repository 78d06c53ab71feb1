-- Acquires the mutexes of several callers, in order. Skips a lock that is neither free nor busy.
-- KEYS     one lock per entry
-- ARGV     for each entry, the first three arguments of mutex_acquire: hold ID, 1, TTL in ms
-- reply    an array, for each entry: -1: acquired | 0: skipped | else the holder's TTL in ms
local try, results = redis.pcall, {}
for i, lock in ipairs(KEYS) do
    local hold, result = ARGV[3 * i - 2], 0
    local ttl = try('pttl', lock)
    -- Kvrocks keeps reporting the TTL of a hash after its last field has been deleted.
    local size = ttl == -2 and 0 or (type(ttl) == 'number' and try('hlen', lock))
    if size == 0 and type(try('hset', lock, hold, '1')) == 'number' then
        if try('pexpire', lock, ARGV[3 * i]) == 1 then
            result = -1
        -- The ACL denied PEXPIRE. Roll back with whichever command it allows.
        elseif try('hdel', lock, hold) ~= 1 then
            try('del', lock)
        end
    elseif size == 1 and ttl > 0 and not probe_hash(lock) then
        local fields = try('hgetall', lock)
        if fields[1] ~= hold and is_hold(fields[1], fields[2]) then
            result = ttl
        end
    end
    results[i] = result
end
return results
