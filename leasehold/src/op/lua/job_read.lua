-- Reads the server's clock and the end of a job's last claimed period.
-- KEYS[1]  the job's last claim
-- reply    an array: Unix time in ms, then the end of that period as a string, '0' if there is none
local claimed_until = read_number(KEYS[1], true)
if is_error(claimed_until) then
    return claimed_until
end
local time = read_time()
if time['err'] then
    return time
end
return {to_millis(time), claimed_until or '0'}
