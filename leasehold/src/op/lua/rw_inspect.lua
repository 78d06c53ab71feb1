-- Look at a read-write lock.
-- Only a node that takes writes may answer, so the first call is a write.
-- KEYS[1]  the lock
-- ARGV[1]  what the keys of all read holds begin with
-- reply    a list: TTL in ms (-2 no such key, -1 no TTL), then for each field: the field, its
--          value, and the longest lease of that read hold in ms (-2 expired, -3 unknown);
--          the list {-4} for a hash that is no read-write lock
local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')
if type(probe) == 'table' then
    return probe
end
local left = redis.call('pttl', KEYS[1])
local mode = redis.call('hget', KEYS[1], 'mode')
if left ~= -2 and mode ~= 'read' and mode ~= 'write' then
    return {-4}
end
local reply = {left}
local fields = redis.call('hgetall', KEYS[1])
for i = 1, #fields, 2 do
    local longest, failure = EXPIRED, nil
    if fields[i] ~= 'mode' and not hold_count(fields[i + 1]) then
        return {-4}
    end
    if fields[i] ~= 'mode' and string.sub(fields[i], -6) ~= ':write' then
        longest, failure = stored_lease(KEYS[1], ARGV[1], fields[i], fields[i + 1])
    end
    if failure then
        return failure
    end
    if longest == EXPIRED and not maintains_lease_keys(ARGV[1], fields[i]) then
        longest = UNKNOWN
    end
    table.insert(reply, fields[i])
    table.insert(reply, fields[i + 1])
    table.insert(reply, longest)
end
return reply
