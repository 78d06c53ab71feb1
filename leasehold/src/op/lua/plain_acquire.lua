-- Acquires a plain lock: a string that contains the hold ID. Idempotent.
-- The first write of a new hold is one that a server at maxmemory rejects.
-- KEYS[1]  the lock
-- KEYS[2]  the fencing token counter, if fenced
-- ARGV[1]  hold ID
-- ARGV[2]  TTL in ms; a longer TTL is kept
-- ARGV[3]  the counter's TTL in ms or `idle`, if it expires
-- reply    nil: acquired | a string: acquired, with this token | else the holder's TTL in ms, or -1
local lock, token_key = KEYS[1], KEYS[2]
local hold, ttl = ARGV[1], ARGV[2]

local holder = redis.pcall('get', lock)
if holder then
    -- GETEX without options changes nothing, but a replica rejects it.
    local probe = redis.pcall('getex', lock)
    if type(probe) == 'table' then
        return probe
    elseif type(holder) == 'table' then
        return holder
    elseif holder ~= hold then
        return redis.call('pttl', lock)
    end
end
-- Get the token first, so that a failure leaves no hold behind.
local token = token_key and fencing_token(token_key, holder == hold, ARGV[3])
if token and type(token) == 'table' then
    return token
end
if not holder then
    local written = redis.pcall('set', lock, hold, 'NX', 'PX', ttl)
    return written['err'] and written or token
end
if redis.call('pttl', lock) < tonumber(ttl) then
    redis.call('pexpire', lock, ttl)
end
return token
