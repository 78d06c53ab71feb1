-- The start of rw_release: removes a reader from a crowded lock whose newest reader still needs
-- the lock's TTL. It precedes the helpers, because Lua defines them anew on each call. In any other
-- case it changes nothing, and the script continues.
if KEYS[2] and ARGV[2] == '0' then
    local lock, first_key, field, prefix = KEYS[1], KEYS[2], ARGV[1], ARGV[3]
    local size, newest = read_hint(lock, prefix)
    local lease = size and size > 2 and newest ~= first_key and redis.pcall('pttl', newest)
    if type(lease) == 'number' and lease >= 0 and redis.call('pttl', lock) - lease <= TOLERANCE
        and redis.pcall('hget', lock, field) == '1' and redis.pcall('hdel', lock, field) == 1 then
        update_hint(prefix, size - 1, newest)
        return redis.call('del', first_key) == 1 and 2 or -3
    end
end
