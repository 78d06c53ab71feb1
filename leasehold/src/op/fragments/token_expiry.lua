-- Makes the counter at `key` last until `ttl` ms after the clock, which reads `floor`, has passed
-- `token`. The clock advances by at least 1000 tokens per ms. Returns an error, or false.
local function expire_token(key, token, floor, ttl)
    local wanted = tonumber(ttl) + math.ceil(math.max(tonumber(token) - floor, 0) / 1000)
    local reply = redis.pcall('pttl', key)
    if type(reply) == 'number' and reply < wanted then
        reply = redis.pcall('pexpire', key, string.format('%.0f', wanted))
    end
    -- The default TTL is a number. An ACL may deny it, but not one that the caller has set.
    return type(reply) == 'table' and type(ttl) == 'string' and reply
end
