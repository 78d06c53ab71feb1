-- Acquires the write lock for a writer that will wait. Idempotent.
-- While readers hold the lock, it records the writer's intent, which makes new readers wait.
-- The mutex script above gets its own KEYS and ARGV.
-- KEYS[1]  the lock
-- KEYS[2]  the intents of the waiting writers, scored by expiry in Unix ms
-- KEYS[3]  the fencing token counter, if fenced
-- ARGV[1]  the hold's field
-- ARGV[2]  TTL in ms
-- ARGV[3]  the writer's member in the intents
-- ARGV[4]  TTL of the intents in ms
-- ARGV[5]  TTL of the fencing token counter in ms or `idle`, if it expires
-- reply    as for the mutex script
local lock, intents, token_key = KEYS[1], KEYS[2], KEYS[3]
local field, ttl, intent, intent_ttl = ARGV[1], ARGV[2], ARGV[3], ARGV[4]

local waiting = redis.pcall('zcard', intents)
if is_error(waiting) then
    return probe_hash(lock) or blame(intents, waiting)
end
local reply = acquire_mutex({lock, token_key}, {field, '1', ttl, 'write', ARGV[5]})
if is_error(reply) or reply == -3 then
    return reply
end
if type(reply) ~= 'number' then
    -- Remove every intent, so that the waiting readers can compete after this writer's release.
    if waiting > 0 then
        redis.pcall('del', intents)
    end
elseif redis.call('hget', lock, 'mode') == 'read' then
    local time = read_time()
    if time['err'] then
        return time
    end
    local deadline = to_millis(time) + tonumber(intent_ttl)
    local written = redis.pcall('zadd', intents, format_integer(deadline), intent)
    if is_error(written) then
        return written
    end
    local extended = redis.pcall('pexpire', intents, intent_ttl)
    if is_error(extended) then
        redis.call('zrem', intents, intent)
        return extended
    end
end
return reply
