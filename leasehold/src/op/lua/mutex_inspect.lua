-- Look at a mutex. Only a node that takes writes may answer, so the first call is a write.
-- KEYS[1]  the lock
-- reply    a list: TTL in ms (-2 no such key, -1 no TTL), then the hold field and its count
local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')
if type(probe) == 'table' then
    return probe
end
local fields = redis.call('hlen', KEYS[1])
local reply = fields == 1 and redis.call('hgetall', KEYS[1]) or {}
if fields > 0 and not is_hold(reply[1], reply[2]) then
    return damaged(KEYS[1], 'mutex')
end
table.insert(reply, 1, redis.call('pttl', KEYS[1]))
return reply
