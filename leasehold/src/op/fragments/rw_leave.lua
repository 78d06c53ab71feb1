-- The start of rw_release: removes a reader from a crowded lock whose newest reader still needs
-- the lock's TTL. It precedes the helpers, because Lua defines them anew on each call. In any other
-- case it changes nothing, and the script continues.
local newest = KEYS[2] and ARGV[2] == '0'
    and redis.pcall('get', string.format('%sleasehold_newest', ARGV[3]))
if type(newest) == 'string' and newest ~= KEYS[2] then
    local lock, field, lease = KEYS[1], ARGV[1], redis.pcall('pttl', newest)
    if type(lease) == 'number' and lease >= 0 and redis.call('pttl', lock) - lease <= TOLERANCE
        and redis.pcall('hget', lock, field) == '1' and redis.call('hlen', lock) > 2
        and redis.pcall('hdel', lock, field) == 1 then
        return redis.call('del', KEYS[2]) == 1 and 2 or -3
    end
end
