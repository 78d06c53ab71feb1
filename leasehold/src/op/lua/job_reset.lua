-- Deletes the claim and the run record of a job.
-- Not idempotent: a retry could delete the claim of a run that the first request allowed.
-- KEYS[1]  the job's last claim
-- KEYS[2]  the run record
-- reply    the number of deleted keys
local claim, record = KEYS[1], KEYS[2]

local claimed_until = read_number(claim, true)
if is_error(claimed_until) then
    return claimed_until
end
local failure = probe_hash(record)
if failure then
    return blame(record, failure)
elseif not record_size(record) then
    return damaged(record, 'type')
end
return redis.call('del', claim, record)
