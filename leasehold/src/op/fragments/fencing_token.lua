-- The body of `fencing_token(key, is_held, ttl)`. Returns the current token of an existing hold, or
-- mints one. On failure it returns an error, and true if accessing `key` was what failed.
-- With a `ttl`, a counter that has none was not written for this hold.
local token = is_held and (not ttl or redis.pcall('pttl', key) ~= -1) and redis.pcall('get', key)
if not token then
    local time = read_time()
    if time['err'] then
        return time
    end
    local minted = redis.pcall('incr', key)
    -- The clock keeps tokens increasing after the server has lost the counter.
    local floor = tonumber(time[1]) * 1048576 + tonumber(time[2])
    if type(minted) == 'number' and minted < floor then
        local text = string.format('%.0f', floor)
        minted = ttl and redis.pcall('set', key, text, 'keepttl') or redis.pcall('set', key, text)
    end
    -- Read the token back as a string, because a Lua number could lose digits.
    local failed = type(minted) == 'table' and minted['err']
    token = failed and minted or redis.pcall('get', key)
    if ttl and type(token) == 'string' then
        token = expire_token(key, token, floor, ttl) or token
    end
end
if type(token) == 'table' then
    return blame(key, token, 'token'), true
elseif not is_integer(token) or tonumber(token) < 0 then
    return damaged(key, 'token'), true
end
return token
