-- Acquires the free mutexes of several callers, in order. Skips an entry in every other case.
-- KEYS     one lock per entry
-- ARGV     for each entry, the first three arguments of mutex_acquire: hold ID, 1, TTL in ms
-- reply    an array, for each entry: -1: acquired | 0: skipped
local try, results = redis.pcall, {}
for i, lock in ipairs(KEYS) do
    local hold, result = ARGV[3 * i - 2], 0
    local ttl = try('pttl', lock)
    -- Kvrocks keeps reporting the TTL of a hash after its last field has been deleted.
    local is_free = ttl == -2 or (type(ttl) == 'number' and try('hlen', lock) == 0)
    if is_free and type(try('hset', lock, hold, '1')) == 'number' then
        if try('pexpire', lock, ARGV[3 * i]) == 1 then
            result = -1
        -- The ACL denied PEXPIRE. Roll back with whichever command it allows.
        elseif try('hdel', lock, hold) ~= 1 then
            try('del', lock)
        end
    end
    results[i] = result
end
return results
