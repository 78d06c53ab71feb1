-- Force-unlocks a fair lock and notifies the first waiter. Rejects a key that is not a mutex.
-- `force_unlock_mutex` runs the mutex script with the given KEYS and ARGV.
-- Not idempotent: a retry could remove the next holder's lock.
-- KEYS[1]  to KEYS[4]: the lock and its queue
-- ARGV[1]  the lock's channel
-- ARGV[2]  PUBLISH or SPUBLISH
-- reply    as for a mutex
local lock_channel, publish_command = ARGV[1], ARGV[2]

local failure = probe_hash(lock)
if failure then
    return failure
end
local head = prune_head()
return force_unlock_mutex({lock}, {channel_of(lock_channel, head), publish_command})
