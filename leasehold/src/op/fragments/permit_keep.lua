-- Sets the count of a semaphore without a TTL, and keeps its permits from expiring with an earlier one.
-- The documented ACL does not allow PERSIST.
local function set_forever(count_key, permit_set, count)
    local written = redis.pcall('set', count_key, format_integer(count))
    if not is_error(written) and redis.call('pttl', permit_set) >= 0 then
        redis.pcall('pexpire', permit_set, '3155760000000')
    end
    return written
end
