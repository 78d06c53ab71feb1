-- Records how a job's run ended. Idempotent.
-- It does not check the lock, which the run may have lost.
-- KEYS[1]  the run record
-- ARGV[1]  success or failure
-- ARGV[2]  the value that replaces the run with the same ID: that ID, a space and a payload
-- reply    1
local record, kind, value = KEYS[1], ARGV[1], ARGV[2]

local failure = probe_hash(record)
if failure then
    return blame(record, failure)
elseif not record_size(record) then
    return damaged(record, 'type')
end
local function id_in(field)
    return id_of(redis.call('hget', record, field))
end
local id, last = id_of(value), id_in('last')
local field = last == id and 'last' or id_in('previous') == id and 'previous'
if not field then
    return 1
end
-- The success of a later run is kept.
local written
if kind == 'success' and (field == 'last' or id_in('success') ~= last) then
    written = redis.pcall('hset', record, field, value, 'success', value)
else
    written = redis.pcall('hset', record, field, value)
end
return is_error(written) and written or 1
