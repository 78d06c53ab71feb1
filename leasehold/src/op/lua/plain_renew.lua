-- Renews or checks many plain locks. A damaged key does not affect the others. Idempotent.
-- KEYS     the locks
-- ARGV     for each lock: the hold ID, then the TTL in ms, or 0 to only check
-- reply    an array with, for each lock, 1: held | 0: not held, or wrong type
local reply = {}
for i, lock in ipairs(KEYS) do
    local hold, ttl = ARGV[2 * i - 1], ARGV[2 * i]
    -- GETEX without options changes nothing, but a replica rejects it.
    local holder = redis.pcall('getex', lock)
    if is_rejection(holder) then
        return holder
    end
    reply[i] = holder == hold and 1 or 0
    if holder == hold and tonumber(ttl) > 0 and redis.call('pttl', lock) < tonumber(ttl) then
        redis.call('pexpire', lock, ttl)
    end
end
return reply
