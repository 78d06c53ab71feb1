-- Renews or checks many plain locks. A damaged key does not affect the others. Idempotent.
-- KEYS     the locks
-- ARGV     for each lock: the hold ID, then the TTL in ms, or 0 to only check
-- reply    an array with, for each lock, 1: held | 0: not held, or wrong type
local reply = {}
for i = 1, #KEYS do
    local lock, ttl = KEYS[i], ARGV[2 * i]
    -- GETEX without options changes nothing, but a replica rejects it.
    local holder = redis.pcall('getex', lock)
    if holder == ARGV[2 * i - 1] then
        reply[i] = 1
        if ttl ~= '0' then
            extend(lock, ttl)
        end
    elseif is_rejection(holder) then
        return holder
    else
        reply[i] = 0
    end
end
return reply
