-- Reads a client record.
-- KEYS[1]  the record
-- reply    an array of host, process ID, program, label and start time; missing fields are empty.
--          If the record has the ages of holds: also those, their TTLs, the time of the ages and
--          the current time
local record = KEYS[1]

local failure = probe_hash(record)
if failure then
    return failure
end
local reply = {}
for i, field in ipairs({'host', 'pid', 'program', 'label', 'since'}) do
    reply[i] = string.sub(redis.call('hget', record, field) or '', 1, 1024)
end
local ages = redis.call('hget', record, 'ages')
local now = ages and redis.pcall('time')
if now and not is_error(now) then
    reply[6] = string.sub(ages, 1, 8192)
    reply[7] = string.sub(redis.call('hget', record, 'ttls') or '', 1, 2048)
    reply[8] = string.sub(redis.call('hget', record, 'ages_at') or '', 1, 20)
    reply[9] = format_integer(to_millis(now))
end
return reply
