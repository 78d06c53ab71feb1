-- Returns the ms until the next held permit expires, or -1 if none will.
local function until_next_expiry(permit_set, now)
    local expiry = tonumber(redis.call('zrangebyscore', permit_set, string.format('(%.0f', now),
        '+inf', 'withscores', 'limit', 0, 1)[2])
    if not expiry or expiry >= NEVER then
        return -1
    end
    return math.ceil(expiry - now)
end
