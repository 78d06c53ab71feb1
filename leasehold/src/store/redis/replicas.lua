-- Makes a write that the server replicates but that leaves the data as it is. Idempotent.
-- KEYS     the keys of the request that is to be replicated; only one of them is written
-- reply    1, or the last error if no key can be written
local probe = 'leasehold:probe'
local reply
local function try(...)
    reply = redis.pcall(...)
    return type(reply) ~= 'table' or not reply['err']
end
for _, key in ipairs(KEYS) do
    if try('pttl', key) and reply > 0 and try('pexpire', key, string.format('%.0f', reply)) then
        return 1
    end
end
-- A server at maxmemory checks only a script's first write, and never rejects HDEL or ZREM.
for _, key in ipairs(KEYS) do
    if try('hdel', key, probe) and try('hset', key, probe, '0') and try('hdel', key, probe) then
        return 1
    end
    if try('zrem', key, probe) and try('zadd', key, '0', probe) and try('zrem', key, probe) then
        return 1
    end
    if try('get', key) and reply and try('set', key, reply, 'KEEPTTL') then
        return 1
    end
end
return reply
