-- Renews or checks many holds. A damaged key does not affect the others. Idempotent.
-- KEYS     the locks; only KEYS[1] is probed for a replica
-- ARGV     for each lock: the hold ID, then the TTL in ms, or 0 to only check
-- reply    an array with, for each lock, 1: held | 0: not held, or damaged
local failure = probe_hash(KEYS[1])
if is_rejection(failure) then
    return failure
end
local reply = {}
for i = 1, #KEYS do
    local lock, ttl = KEYS[i], ARGV[2 * i]
    local stored = redis.pcall('hget', lock, ARGV[2 * i - 1])
    if stored == '1' or type(stored) == 'string' and hold_count(stored) then
        reply[i] = 1
        if ttl ~= '0' then
            extend(lock, ttl)
        end
    elseif is_rejection(stored) then
        return stored
    else
        reply[i] = 0
    end
end
return reply
