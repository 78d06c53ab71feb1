-- Rolls back the requests of a writer that has stopped waiting. Idempotent.
-- It releases the write hold that a request without a reply may have acquired, and removes the
-- intent. The release script above gets its own KEYS and ARGV.
-- KEYS[1]  the lock
-- KEYS[2]  the intents of the waiting writers
-- ARGV[1]  the hold's field
-- ARGV[2]  the writer's member in the intents
-- ARGV[3]  the prefix of the lease keys
-- ARGV[4]  channel
-- ARGV[5]  PUBLISH or SPUBLISH
-- reply    as for the release script
local lock, intents = KEYS[1], KEYS[2]
local field, intent, prefix, channel, publish_command = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5]

local waiting = redis.pcall('zcard', intents)
if is_error(waiting) then
    return probe_hash(lock) or blame(intents, waiting)
end
local time = read_time()
if time['err'] then
    return time
end
local reply = release_rw({lock}, {field, '0', prefix, channel, publish_command, '1'})
if is_error(reply) or redis.call('zrem', intents, intent) == 0 then
    return reply
end
-- The key's TTL belongs to its latest intent, so it would keep the intents of dead writers too.
if redis.call('zcount', intents, format_integer(to_millis(time) + 1), '+inf') == 0 then
    redis.call('del', intents)
    if reply == -3 then
        publish(publish_command, channel, '1')
    end
end
return reply
