-- Runs a no-op write on a hash, which a replica rejects. Returns the error, or false.
local function probe_hash(key)
    local reply = redis.pcall('hdel', key, 'leasehold:probe')
    return type(reply) == 'table' and reply
end
