-- Look at a read-write lock.
-- Only a node that takes writes may answer, so the first call is a write.
-- KEYS[1]  the lock
-- ARGV[1]  what the keys of all read holds begin with
-- reply    a list: TTL in ms (-2 no such key, -1 no TTL), then for each field: the field, its
--          value, and the longest lease of that read hold in ms (-2 expired, -3 unknown)
local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')
if type(probe) == 'table' then
    return probe
end
local fields, damage = rw_fields(KEYS[1])
if damage then
    return damage
end
local reply = {redis.call('pttl', KEYS[1])}
for i = 1, #fields, 2 do
    local longest, failure = EXPIRED, nil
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
