-- Returns the TTL for the token counter at `key`. `idle` means a day, unless the counter exists without a TTL.
local function token_ttl(key, ttl)
    return ttl ~= 'idle' and ttl or ttl and redis.pcall('pttl', key) ~= -1 and 86400000
end
