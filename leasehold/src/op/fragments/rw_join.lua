-- The start of rw_read: adds a new reader to a crowded lock whose last scan is still valid.
-- It precedes the helpers, because Lua defines them anew on each call. In any other case, and
-- after an error, it leaves no hold and the script continues.
if KEYS[4] then
    local lock, first_key, ttl, prefix = KEYS[1], KEYS[2], ARGV[3], ARGV[5]
    local size = read_hint(lock, prefix)
    if size and redis.pcall('hget', lock, 'mode') == 'read'
        and redis.pcall('pttl', KEYS[4]) == -2 then
        local created = redis.pcall('set', first_key, '1', 'nx', 'px', ttl)
        if created and created['ok'] then
            local is_covered = redis.call('pttl', lock) >= tonumber(ttl)
            if not is_covered and redis.pcall('pexpire', lock, ttl) == 1 then
                is_covered = true
                expire_clients(prefix, ttl)
            end
            if is_covered and type(redis.pcall('hset', lock, ARGV[1], '1')) == 'number' then
                update_hint(prefix, size + 1, first_key)
                return nil
            end
            redis.pcall('del', first_key)
        end
    end
end
