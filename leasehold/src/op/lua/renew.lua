-- Renews or checks many holds. A damaged key does not affect the others. Idempotent.
-- KEYS     the locks
-- ARGV     for each lock: the hold ID, then the TTL in ms, or 0 to only check
-- reply    an array with, for each lock, 1: held | 0: not held, or damaged
local reply = {}
for i, lock in ipairs(KEYS) do
    local hold, ttl = ARGV[2 * i - 1], ARGV[2 * i]
    local failure = probe_hash(lock)
    if failure and is_rejection(failure) then
        return failure
    end
    local is_held = not failure and (hold_count(redis.call('hget', lock, hold)) or 0) > 0
    reply[i] = is_held and 1 or 0
    if is_held and tonumber(ttl) > 0 and redis.call('pttl', lock) < tonumber(ttl) then
        redis.call('pexpire', lock, ttl)
    end
end
return reply
