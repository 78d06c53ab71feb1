-- The start of `fencing_token(key, is_held, ttl)`. That returns the current token of an existing
-- hold, or mints one. On failure it returns an error, and true if accessing `key` was what failed.
local ttl = token_ttl(key, ttl)
-- With a `ttl`, a counter that has none was not written for this hold.
local token = is_held and (not ttl or redis.pcall('pttl', key) ~= -1) and redis.pcall('get', key)
local is_minted = not token
if is_minted then
    if not token_floor then
        local time = read_time()
        if time['err'] then
            return time
        end
        -- The clock keeps tokens increasing after the server has lost the counter.
        token_floor = time[1] * 1048576 + time[2]
        token_floor_text = string.format('%.0f', token_floor)
    end
    local minted = redis.pcall('incr', key)
    if type(minted) == 'number' and minted < token_floor then
        minted = ttl and redis.pcall('set', key, token_floor_text, 'keepttl')
            or redis.pcall('set', key, token_floor_text)
    end
    -- Read the token back as a string, because a Lua number could lose digits. Always doing so makes
    -- an ACL without GET fail at once, instead of at the first retry.
    local failed = type(minted) == 'table' and minted['err']
    token = failed and minted or redis.pcall('get', key)
    if token == token_floor_text and not ttl then
        return token
    end
end
