-- Force-unlocks a read-write lock and notifies the waiters. Rejects any other key.
-- Not idempotent: a retry could remove the next holder's lock.
-- KEYS[1]  the lock
-- ARGV[1]  the prefix of the lease keys
-- ARGV[2]  channel
-- ARGV[3]  PUBLISH or SPUBLISH
-- reply    2 + subscribers: unlocked | 1: unlocked, but the ACL denied the publish
--          | 0: the lock was free
local lock = KEYS[1]
local prefix, channel, publish_command = ARGV[1], ARGV[2], ARGV[3]

local failure = probe_hash(lock)
if failure then
    return failure
end
local fields, damage = rw_fields(lock)
if damage then
    return damage
end
if #fields == 0 then
    return 0
end
local keys = {}
for i = 1, #fields, 2 do
    local field, value = fields[i], fields[i + 1]
    if is_reader_field(field) then
        -- Lease keys beyond the limit expire by themselves.
        for j = 1, math.min(tonumber(value), MAX_LEASES, 4 * MAX_LEASES - #keys) do
            table.insert(keys, lease_key(prefix, field, j))
        end
    end
end
redis.call('del', lock)
expire_clients(prefix, 0)
delete_hint(prefix)
for _, key in ipairs(keys) do
    redis.pcall('del', key)
end
return publish(publish_command, channel, '1')
