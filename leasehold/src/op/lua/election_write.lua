-- Writes the leader record if the caller holds the lock, and notifies the observers. Idempotent.
-- KEYS[1]  the lock
-- KEYS[2]  the leader record
-- ARGV[1]  hold ID
-- ARGV[2]  term
-- ARGV[3]  version of the value; a higher version of the same hold is kept
-- ARGV[4]  value
-- ARGV[5]  TTL of the record in ms
-- ARGV[6]  channel
-- ARGV[7]  PUBLISH or SPUBLISH
-- reply    1: the caller holds the lock | 0: it does not, and nothing was written
local lock, record = KEYS[1], KEYS[2]
local hold, term, version, value, ttl = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5]
local channel, publish_command = ARGV[6], ARGV[7]

local failure = probe_hash(lock)
if failure then
    return failure
end
local count = hold_count(redis.call('hget', lock, hold))
if not count then
    return damaged(lock, 'count')
elseif count == 0 then
    return 0
elseif not record_size(record) then
    return damaged(record, 'type')
end
local stored_hold = redis.pcall('hget', record, 'hold')
if is_error(stored_hold) then
    return blame(record, stored_hold)
end
local is_own = stored_hold == hold
local stored_version = is_own and redis.call('hget', record, 'version')
if stored_version and is_integer(stored_version) then
    if tonumber(stored_version) > tonumber(version) then
        return 1
    end
end
local is_unchanged = is_own and redis.call('hget', record, 'term') == term
    and redis.call('hget', record, 'value') == value
redis.call('hset', record, 'hold', hold, 'term', term, 'version', version, 'value', value)
redis.call('pexpire', record, ttl)
if not is_unchanged then
    -- If the ACL denies this, observers find the change by polling.
    publish(publish_command, channel, '0')
end
return 1
