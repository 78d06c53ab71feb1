-- Raises the TTL of an existing key to `ttl` ms. A longer TTL is kept.
-- A server without this function of Redis 7 would count an error for each attempt to use GT.
local may_have_gt = redis.acl_check_cmd ~= nil
local function extend(key, ttl)
    local reply = may_have_gt and redis.pcall('pexpire', key, ttl, 'gt')
    if reply ~= 1 then
        may_have_gt = reply == 0
        -- GT also refuses a key that has no TTL.
        if redis.call('pttl', key) < tonumber(ttl) then
            redis.call('pexpire', key, ttl)
        end
    end
end
