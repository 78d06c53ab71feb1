-- Reads the server's clock, and the claim and the run record of a job.
-- KEYS[1]  the job's last claim
-- KEYS[2]  the run record
-- KEYS[3]  the lock
-- reply    an array: Unix time in ms; the claim, '0' if there is none; 1 if the last run has the
--          lock, else 0; the fields last, previous and success, empty if missing
local claim, record, lock = KEYS[1], KEYS[2], KEYS[3]

local claimed_until = read_number(claim, true)
if is_error(claimed_until) then
    return claimed_until
end
local time = read_time()
if time['err'] then
    return time
end
local reply = {to_millis(time), claimed_until or '0', 0}
for _, field in ipairs({'last', 'previous', 'success'}) do
    local value = redis.pcall('hget', record, field)
    if is_error(value) then
        return blame(record, value)
    end
    reply[#reply + 1] = string.sub(value or '', 1, 4096)
end
local stored = redis.pcall('hget', lock, id_of(reply[4]))
if is_error(stored) then
    return blame(lock, stored)
end
local count = hold_count(stored)
if not count then
    return damaged(lock, 'count')
end
reply[3] = math.min(count, 1)
return reply
