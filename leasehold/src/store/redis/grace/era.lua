-- Returns the age of this master's era, and starts the era if the marker lacks it. Idempotent.
-- KEYS[1]  the marker, unless this is a cluster node without a slot for it
-- ARGV[1]  the scope: 'direct', or 'sentinel:SERVICE:EPOCH'
-- ARGV[2]  1 if the caller may start the era, or else 0
-- ARGV[3]  the epoch, which the reply repeats
-- reply    {epoch, replication ID, start in ms, age in ms, cause} | {epoch, replication ID}: no era has started
local marker, scope, may_start, epoch = KEYS[1], ARGV[1], ARGV[2] == '1', tonumber(ARGV[3])

local info = redis.call('info', 'replication')
-- A replica reports the replication ID of its master.
if string.find(info, 'role:slave', 1, true) then
    return redis.error_reply('READONLY the server is a replica')
end
local id_at = string.find(info, 'master_replid:', 1, true)
local id = id_at and string.match(info, ':(%w*)', id_at)
-- An ID of zeros is a placeholder, which a restart does not change.
if not id or string.find(id, '^0*$') then
    return redis.error_reply('ERR INFO reports no replication ID')
elseif not marker then
    return {epoch, id}
end
local time = redis.call('time')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

local stored_id = redis.call('hget', marker, 'replid')
local stored = stored_id == id and redis.call('hget', marker, scope)
local start, cause = string.match(stored or '', '^(%d+) (%a+)$')
start = start and tonumber(start)
if start and start <= now then
    return {epoch, id, start, now - start, cause}
elseif not may_start then
    return {epoch, id}
end

-- A server at maxmemory accepts a deletion, and every later write of the same script.
if stored_id == id then
    cause = start and 'clock' or 'scope'
    redis.call('hdel', marker, scope)
elseif stored_id or redis.call('hlen', marker) == 0 then
    cause = stored_id and 'replid' or 'missing'
    redis.call('del', marker)
else
    return redis.error_reply('DAMAGED the key is a hash without the field replid')
end
redis.call('hset', marker, 'replid', id, scope, string.format('%.0f %s', now, cause))
return {epoch, id, now, 0, cause}
