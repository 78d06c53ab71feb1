-- Takes, extends or deletes the custody key of a hold, unless the other side has it. Idempotent.
-- It avoids GETEX, so that adoption and recovery work on Redis 6.0.
-- KEYS[1]  the custody key
-- ARGV[1]  the value of the caller's side
-- ARGV[2]  TTL in ms, or 0 to delete the key; a longer TTL is kept
-- reply    1: done | 0: the other side has it
local key = KEYS[1]
local side, ttl = ARGV[1], ARGV[2]
local deletes = ttl == '0'

local holder = redis.pcall('get', key)
if is_rejection(holder) then
    return holder
end
-- This changes nothing if the key exists, but a replica rejects it. So does a server at maxmemory,
-- which can still extend or delete the key.
local written = redis.pcall('set', key, side, 'NX', 'PX', deletes and '1' or ttl)
local refusal = is_error(written) and written['err'] or ''
-- A caller that may not write the key must still leave the hold to the side that has it.
if type(holder) == 'string' and holder ~= side and not string.match(refusal, 'READONLY') then
    return 0
elseif is_error(written) and not (holder and string.match(refusal, 'OOM')) then
    return written
elseif is_error(holder) then
    return holder
end
if deletes then
    redis.call('del', key)
elseif holder and redis.call('pttl', key) < tonumber(ttl) then
    redis.call('pexpire', key, ttl)
end
return 1
