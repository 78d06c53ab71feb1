-- Reads a client record.
-- KEYS[1]  the record
-- reply    an array of host, process ID, program, label and start time; missing fields are empty
local record = KEYS[1]

local failure = probe_hash(record)
if failure then
    return failure
end
local reply = {}
for i, field in ipairs({'host', 'pid', 'program', 'label', 'since'}) do
    reply[i] = string.sub(redis.call('hget', record, field) or '', 1, 1024)
end
return reply
