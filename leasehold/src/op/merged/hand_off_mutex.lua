-- Releases a mutex in the hash format, and acquires it for another hold without a token. Notifies the
-- waiters only if the new hold was not stored, or expires earlier than the old one.
-- KEYS     the lock, twice
-- ARGV     the old hold ID, the channel, PUBLISH or SPUBLISH, the new hold ID, its TTL in ms
-- reply    -4: handed off silently | an array as that of hand_off
local try, lock, hold, ttl = redis.pcall, KEYS[1], ARGV[4], ARGV[5]

local old_ttl = try('pttl', lock)
if type(old_ttl) ~= 'number' or old_ttl < 0 or try('hdel', lock, ARGV[1]) ~= 1 then
    return {0, 0}
end
local grant = 0
-- A damaged hash can have further fields, and Kvrocks keeps reporting the TTL of an empty one.
local is_free = try('pttl', lock) == -2 or try('hlen', lock) == 0
if is_free and try('hset', lock, hold, '1') == 1 then
    if try('pexpire', lock, ttl) == 1 then
        if tonumber(ttl) >= old_ttl then
            return -4
        end
        grant = -1
    -- The ACL denied PEXPIRE.
    else
        try('hdel', lock, hold)
    end
end
local subscribers = try(ARGV[3], ARGV[2], '0')
return {type(subscribers) == 'table' and 1 or 2 + subscribers, grant}
