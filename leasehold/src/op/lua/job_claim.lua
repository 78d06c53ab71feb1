-- Claims a period of a job, if the caller holds the job's lock. Idempotent.
-- KEYS[1]  the lock
-- KEYS[2]  the job's last claim
-- KEYS[3]  optional: the run record
-- ARGV[1]  hold ID
-- ARGV[2]  the end of the period in Unix ms; a later end is kept
-- ARGV[3]  with KEYS[3]: the value that becomes the last run
-- reply    1: claimed | 0: no such hold
local lock, claim, record = KEYS[1], KEYS[2], KEYS[3]
local hold, period_end, run = ARGV[1], ARGV[2], ARGV[3]

local failure = probe_hash(lock)
if failure then
    return failure
end
local count = hold_count(redis.call('hget', lock, hold))
if not count then
    return damaged(lock, 'count')
elseif count == 0 then
    return 0
end
local claimed_until = read_number(claim, true)
if is_error(claimed_until) then
    return blame(claim, claimed_until)
elseif record and not record_size(record) then
    return damaged(record, 'type')
end
local last = record and redis.pcall('hget', record, 'last')
if is_error(last) then
    return blame(record, last)
elseif record and id_of(last) ~= hold then
    local written = last and redis.pcall('hset', record, 'last', run, 'previous', last)
        or redis.pcall('hset', record, 'last', run)
    if is_error(written) then
        return written
    end
end
if tonumber(claimed_until or '0') < tonumber(period_end) then
    redis.call('set', claim, period_end)
end
return 1
