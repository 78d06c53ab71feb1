-- Writes the value of a lock for its exclusive holder, and optionally releases it. Idempotent.
-- The first write of a value is one that a server at maxmemory rejects.
-- KEYS[1]  the lock
-- KEYS[2]  the value
-- KEYS[3]  the holder record for a commit, or else the idempotency key
-- ARGV[1]  hold ID
-- ARGV[2]  request ID; a store keeps the value of a later request with the same UUID
-- ARGV[3]  TTL of the value's key in ms, or 0 for none
-- ARGV[4]  store | retry: a store of which an earlier attempt may still arrive | commit
-- ARGV[5]  channel
-- ARGV[6]  PUBLISH or SPUBLISH
-- ARGV[7]  the value, unless it is to be removed
-- reply    0: stored | 2 + subscribers: committed | 1: committed, but the ACL denied the publish
--          | -3: not the exclusive holder, and nothing was written
local lock, value_key, is_commit = KEYS[1], KEYS[2], ARGV[4] == 'commit'
local hold, request, ttl, value = ARGV[1], ARGV[2], ARGV[3], ARGV[7]
local channel, publish_command = ARGV[5], ARGV[6]

local mode = redis.pcall('hget', lock, 'mode')
local last = redis.pcall('hget', value_key, 'request')
if is_error(mode) or is_error(last) then
    return probe_hash(lock) or is_error(mode) and mode or blame(value_key, last)
end
-- In a read-write lock, a field without this suffix is a reader's.
local field = mode and table.concat({hold, ':write'}) or hold
local count = hold_count(redis.call('hget', lock, field))
if not count then
    return probe_hash(lock) or damaged(lock, 'count')
elseif count == 0 then
    return probe_hash(lock) or last == request and (is_commit and 2 or 0) or -3
elseif not record_size(value_key) then
    return probe_hash(lock) or damaged(value_key, 'type')
end

if not is_commit then
    local client, serial = string.match(request, '^(.*):(%d+)$')
    local last_client, last_serial = string.match(last or '', '^([^:]*):(%d+)$')
    local is_obsolete = redis.call('exists', KEYS[3]) == 1
        or last_serial and last_client == client and tonumber(last_serial) >= tonumber(serial)
    -- The probe counts as a first write, so that a server at maxmemory accepts a removal.
    local marked = ARGV[4] == 'retry'
        and (not value and probe_hash(lock) or redis.pcall('set', KEYS[3], '', 'px', '60000'))
    if is_error(marked) then
        return marked
    elseif is_obsolete then
        return probe_hash(lock) or 0
    end
end
local had_ttl = redis.call('pttl', value_key) >= 0
if not value then
    redis.call('del', value_key)
end
local written = redis.pcall('hset', value_key, 'request', request)
if is_error(written) then
    return written
elseif ttl ~= '0' then
    -- Only checks the permission. A short TTL can delete the key at once, so it is set last.
    redis.call('pexpire', value_key, '60000')
elseif had_ttl then
    -- The documented ACL does not allow PERSIST.
    redis.call('del', value_key)
end
if is_commit then
    redis.call('hdel', lock, field)
    if record_size(KEYS[3]) then
        redis.call('del', KEYS[3])
    end
end
-- No command that the ACL may deny follows, so an error leaves the value unchanged.
local is_new = value and redis.call('hset', value_key, 'request', request, 'value', value) > 0
if ttl ~= '0' then
    redis.call('pexpire', value_key, ttl)
end
-- Callers may be waiting for a value instead of the lock.
local reply = (is_commit or is_new) and publish(publish_command, channel, '0')
return is_commit and reply or 0
