-- Returns the key of the hash that says which foreign clients maintain lease keys.
local function clients_key(prefix)
    return table.concat({prefix, 'leasehold_clients'})
end

-- Sets the TTL of that hash in ms, if it exists. A TTL of 0 deletes it.
local function expire_clients(prefix, ttl)
    local key = clients_key(prefix)
    if (record_size(key) or 0) > 0 then
        redis.pcall('pexpire', key, ttl)
    end
end
