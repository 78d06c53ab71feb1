-- Writes a client record, which identifies the client to operators. Idempotent.
-- KEYS[1]  the record
-- ARGV[1]  the client's start time in Unix ms, or 0 for the stored one or else the current time
-- ARGV[2]  TTL in ms; a longer TTL is kept
-- ARGV[3]  host
-- ARGV[4]  process ID
-- ARGV[5]  program
-- ARGV[6]  label, or empty
-- ARGV[7]  optional: the ages of holds, which are stored with the current time
-- ARGV[8]  with the ages: the TTLs of the same holds
-- reply    a string: the start time, empty if the ACL denies TIME
local record = KEYS[1]
local since, ttl, host, pid, program, label = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5], ARGV[6]
local ages, ttls = ARGV[7], ARGV[8]

local failure = probe_hash(record)
if failure then
    return failure
end
if since == '0' then
    since = redis.call('hget', record, 'since')
end
if not since or #since > 19 or not string.match(since, '^%d+$') then
    local time = redis.pcall('time')
    since = is_error(time) and '' or format_integer(to_millis(time))
end
local written = redis.pcall('hset', record, 'host', host, 'pid', pid, 'program', program,
    'label', label, 'since', since)
if is_error(written) then
    return written
end
local extended = redis.call('pttl', record) < tonumber(ttl) and redis.pcall('pexpire', record, ttl)
if is_error(extended) then
    -- Do not leave a record that never expires.
    redis.call('hdel', record, 'host', 'pid', 'program', 'label', 'since')
    return extended
end
local now = ages and redis.pcall('time')
if now and not is_error(now) then
    redis.pcall('hset', record, 'ages', ages, 'ttls', ttls,
        'ages_at', format_integer(to_millis(now)))
end
return since
