-- Break a read-write lock, whoever holds either side, and announce that. Refuses all else.
-- KEYS[1]  the lock
-- ARGV[1]  what the keys of all read holds begin with
-- ARGV[2]  channel
-- ARGV[3]  PUBLISH or SPUBLISH
-- reply    2: broken, but the announcement was refused | 1: broken | 0: it was free
--          | -4: no read-write lock
local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')
if type(probe) == 'table' then
    return probe
end
local fields = redis.call('hgetall', KEYS[1])
if #fields == 0 then
    return 0
end
local keys = {clients_key(ARGV[1])}
local mode = false
for i = 1, #fields, 2 do
    local field, value = fields[i], fields[i + 1]
    if field == 'mode' then
        mode = value == 'read' or value == 'write'
    else
        local hold = string.gsub(field, ':write$', '')
        local client = string.match(hold, '^(%x+%-%x+%-%x+%-%x+%-%x+):%-?%d+$')
        if not client or #client ~= 36 or not hold_count(value) then
            return -4
        end
        -- Lease keys beyond the limit expire by themselves.
        for j = 1, hold == field and math.min(tonumber(value), 4 * MAX_LEASES - #keys) or 0 do
            table.insert(keys, lease_key(ARGV[1], field, j))
        end
    end
end
if not mode then
    return -4
end
redis.call('del', KEYS[1])
for _, key in ipairs(keys) do
    redis.pcall('del', key)
end
if type(redis.pcall(ARGV[3], ARGV[2], '1')) == 'table' then
    return 2
end
return 1
