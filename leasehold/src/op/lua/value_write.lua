-- Writes the value of a lock for its exclusive holder, and optionally releases it. Idempotent.
-- The first write of a value is one that a server at maxmemory rejects.
-- KEYS[1]  the lock
-- KEYS[2]  the value
-- KEYS[3]  the holder record, if the lock is to be released
-- ARGV[1]  hold ID
-- ARGV[2]  request ID; the value of a later request of the same client is kept
-- ARGV[3]  TTL of the value's key in ms, or 0 for none
-- ARGV[4]  channel
-- ARGV[5]  PUBLISH or SPUBLISH
-- ARGV[6]  the value, unless it is to be removed
-- reply    0: written | 2 + subscribers: written and released | 1: the same, but the ACL denied
--          the publish | -3: not the exclusive holder, and nothing was written
local lock, value_key, holder_key = KEYS[1], KEYS[2], KEYS[3]
local hold, request, ttl, value = ARGV[1], ARGV[2], ARGV[3], ARGV[6]
local channel, publish_command = ARGV[4], ARGV[5]

local mode = redis.pcall('hget', lock, 'mode')
local last = redis.pcall('hget', value_key, 'request')
if is_error(mode) or is_error(last) then
    return probe_hash(lock) or is_error(mode) and mode or blame(value_key, last)
end
-- In a read-write lock, a field without this suffix is a reader's.
local count = hold_count(redis.call('hget', lock, mode and string.format('%s:write', hold) or hold))
if not count then
    return probe_hash(lock) or damaged(lock, 'count')
elseif count == 0 then
    return probe_hash(lock) or last == request and (holder_key and 2 or 0) or -3
end

local client, serial = string.match(request, '^(.*):(%d+)$')
local last_client, last_serial = string.match(last or '', '^([^:]*):(%d+)$')
if last_serial and last_client == client and tonumber(last_serial) >= tonumber(serial)
    and not holder_key then
    return probe_hash(lock) or 0
end
local had_ttl = redis.call('pttl', value_key) >= 0
if not value then
    redis.call('del', value_key)
end
local written = redis.pcall('hset', value_key, 'request', request)
if is_error(written) then
    return written
elseif ttl ~= '0' then
    redis.call('pexpire', value_key, ttl)
elseif had_ttl then
    -- The documented ACL does not allow PERSIST.
    redis.call('del', value_key)
end
local is_new = value and redis.call('hset', value_key, 'request', request, 'value', value) > 0
if holder_key then
    redis.call('del', lock, holder_key)
end
-- Callers may be waiting for a value instead of the lock.
local reply = (holder_key or is_new) and publish(publish_command, channel, '0')
return holder_key and reply or 0
