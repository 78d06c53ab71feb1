-- Rolls back the requests of a writer that has stopped waiting. Idempotent.
-- It releases the write hold that a request without a reply may have acquired, or else removes the
-- intent. `release_rw` runs the release script with the given KEYS and ARGV.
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

local reply = release_rw({lock}, {field, '0', prefix, channel, publish_command, '1'})
if reply ~= -3 then
    -- A grant removes the intents.
    return reply
end
local removed = redis.pcall('zrem', intents, intent)
if is_error(removed) then
    return blame(intents, removed)
end
-- A user who may not read the time has recorded no intent.
local time = removed > 0 and read_time()
-- The key's TTL belongs to its latest intent, so it would keep the intents of dead writers too.
local was_last = time and not is_error(time)
    and redis.call('zcount', intents, format_integer(to_millis(time) + 1), '+inf') == 0
if was_last then
    redis.call('del', intents)
    publish(publish_command, channel, '1')
end
return -3
