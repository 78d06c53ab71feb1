-- Claims a period of a job, if the caller holds the job's lock. Idempotent.
-- KEYS[1]  the lock
-- KEYS[2]  the job's last claim
-- ARGV[1]  hold ID
-- ARGV[2]  the end of the period in Unix ms; a later end is kept
-- reply    1: claimed | 0: no such hold
local lock, claim = KEYS[1], KEYS[2]
local hold, period_end = ARGV[1], ARGV[2]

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
end
if tonumber(claimed_until or '0') < tonumber(period_end) then
    redis.call('set', claim, period_end)
end
return 1
