-- Runs a no-op write on a sorted set, which a replica rejects. Returns the error, or false.
local function probe_zset(key)
    local reply = redis.pcall('zrem', key, 'leasehold:probe')
    return is_error(reply) and blame(key, reply)
end
