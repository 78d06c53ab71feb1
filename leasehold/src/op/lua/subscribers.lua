-- Counts the subscribers of channels on this server.
-- KEYS[1]  a lock of any kind in the slot of the channels
-- ARGV[1]  PUBLISH or SPUBLISH
-- ARGV[i]  a channel, from i = 2
-- reply    an array: one count per channel, or none if the server refuses to count
local lock = KEYS[1]
local subcommand = ARGV[1] == 'SPUBLISH' and 'shardnumsub' or 'numsub'

local failure = probe_hash(lock)
if is_rejection(failure) then
    return failure
end
local reply = redis.pcall('pubsub', subcommand, unpack(ARGV, 2))
local counts = {}
if not is_error(reply) then
    for i = 2, #reply, 2 do
        counts[i / 2] = reply[i]
    end
end
return counts
