-- Reads the leader record, if it belongs to the current holder of the lock.
-- KEYS[1]  the lock
-- KEYS[2]  the leader record
-- reply    an array: the lock's TTL in ms (-1 no TTL), hold ID, term and value; empty if no leader
local lock, record = KEYS[1], KEYS[2]

local failure = probe_hash(lock)
if failure then
    return failure
end
local size = redis.call('hlen', lock)
if size == 0 then
    return {}
end
local fields = size == 1 and redis.call('hgetall', lock) or {}
if not is_hold(fields[1], fields[2]) then
    return damaged(lock, 'mutex')
end
local hold = redis.pcall('hget', record, 'hold')
if is_error(hold) then
    return blame(record, hold)
elseif hold ~= fields[1] then
    return {}
end
local term = redis.call('hget', record, 'term')
if not term or not is_integer(term) or tonumber(term) < 0 then
    return {}
end
local value = string.sub(redis.call('hget', record, 'value') or '', 1, 4096)
return {redis.call('pttl', lock), hold, term, value}
