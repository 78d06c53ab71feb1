-- Break a read-write lock, whoever holds either side, and announce that. Refuses all else.
-- KEYS[1]  the lock
-- ARGV[1]  what the keys of all read holds begin with
-- ARGV[2]  channel
-- ARGV[3]  PUBLISH or SPUBLISH
-- reply    2: broken, but the announcement was refused | 1: broken | 0: it was free
local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')
if type(probe) == 'table' then
    return probe
end
local fields, damage = rw_fields(KEYS[1])
if damage then
    return damage
end
if #fields == 0 then
    return 0
end
local keys = {clients_key(ARGV[1])}
for i = 1, #fields, 2 do
    local field, value = fields[i], fields[i + 1]
    if field ~= 'mode' and string.sub(field, -6) ~= ':write' then
        -- Lease keys beyond the limit expire by themselves.
        for j = 1, math.min(tonumber(value), MAX_LEASES, 4 * MAX_LEASES - #keys) do
            table.insert(keys, lease_key(ARGV[1], field, j))
        end
    end
end
redis.call('del', KEYS[1])
for _, key in ipairs(keys) do
    redis.pcall('del', key)
end
if type(redis.pcall(ARGV[3], ARGV[2], '1')) == 'table' then
    return 2
end
return 1
