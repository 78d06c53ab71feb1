-- Raises a fencing token counter to a token that another server issued. Idempotent.
-- KEYS[1]  the fencing token counter
-- ARGV[1]  the token
-- ARGV[2]  the counter's TTL in ms or `idle`, if it expires
-- reply    1: raised | 0: it was at least that high
local counter = KEYS[1]
local token, ttl = ARGV[1], token_ttl(counter, ARGV[2])

-- GETEX without options changes nothing, but a replica rejects it.
local stored = redis.pcall('getex', counter)
if is_error(stored) then
    return blame(counter, stored, 'token')
elseif stored and not is_integer(stored) then
    return damaged(counter, 'token')
end
-- Compare the digits, because different large integers can round to the same double.
if stored and tonumber(stored) >= 0 and (#stored > #token or #stored == #token and stored >= token)
then
    return 0
end
local time = ttl and read_time()
if is_error(time) then
    return time
end
local written = ttl and redis.pcall('set', counter, token, 'keepttl')
    or redis.pcall('set', counter, token)
if is_error(written) then
    return written
end
local floor = ttl and tonumber(time[1]) * 1048576 + tonumber(time[2])
return ttl and expire_token(counter, token, floor, ttl) or 1
