-- Releases a mutex and acquires it for another hold. Notifies the waiters only if the lock is free
-- afterwards, or expires earlier than before.
-- Follows the definitions of `is_plain`, and of `own_script` as the key format's acquire script.
-- KEYS     the lock, then the keys of the acquire script
-- ARGV     the old hold ID, the channel, PUBLISH or SPUBLISH, then the acquire script's arguments
-- reply    the release's: its script's positive reply | -4: handed off silently | 0: skipped,
--          then the acquire's: a token | -1: acquired without one | 0: skipped
local try, lock, hold = redis.pcall, KEYS[1], ARGV[1]
local channel, publish_command = ARGV[2], ARGV[3]
local new_ttl = ARGV[is_plain and 5 or 6]

local old_ttl = try('pttl', lock)
if type(old_ttl) ~= 'number' or old_ttl < 0 then
    return {0, 0}
end
local deleted
if is_plain then
    deleted = try('getex', lock) == hold and try('del', lock)
else
    deleted = try('hdel', lock, hold)
end
if deleted ~= 1 then
    return {0, 0}
end
local has_returned, token = pcall(own_script, {lock, KEYS[3]}, {unpack(ARGV, 4)})
local grant = has_returned and (not token or type(token) == 'string') and (token or -1)
if grant and tonumber(new_ttl) >= old_ttl then
    return {-4, grant}
end
local subscribers = try(publish_command, channel, '0')
return {type(subscribers) == 'table' and 1 or 2 + subscribers, grant or 0}
