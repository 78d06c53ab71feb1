-- Renew, or only look at, many read holds. A bad key does not stop the others. May be sent twice.
-- KEYS     for each hold: the lock, then the first key of the hold, of which the others differ by
--          their number
-- ARGV     for each hold: its field, then TTL in ms, or 0 to only look
-- reply    a list with, for each hold, 1: held | 0: not held, or damaged
local reply, recorded = {}, {}
for i = 1, #KEYS, 2 do
    local probe = redis.pcall('hdel', KEYS[i], 'leasehold:probe')
    if type(probe) == 'table' and not string.match(probe['err'], 'WRONGTYPE') then
        return probe
    end
    local count = type(probe) ~= 'table' and redis.call('hget', KEYS[i], ARGV[i])
    local ttl = tonumber(ARGV[i + 1])
    local prefix = string.sub(KEYS[i + 1], 1, -1 - #lease_key('', ARGV[i], 1))
    count = hold_count(count) or 0
    if count > 0 and ttl > (recorded[KEYS[i]] or -1) then
        record_clients(KEYS[i], prefix, ttl)
        recorded[KEYS[i]] = ttl
    end
    local longest = -2
    for j = 1, math.min(count, MAX_LEASES) do
        local key = lease_key(prefix, ARGV[i], j)
        -- Only the first key is declared. The others may be on another node.
        local left = j == 1 and redis.call('pttl', key) or tonumber(redis.pcall('pttl', key)) or -2
        if ttl > 0 and left ~= -2 and left < ttl then
            redis.call('pexpire', key, ttl)
            left = ttl
        end
        longest = math.max(longest, left)
    end
    -- Others may have let the lock end before this hold. One without an end stays so.
    local left = longest ~= -2 and redis.call('pttl', KEYS[i])
    if left and left < longest and (ttl > 0 or left ~= -1) then
        redis.call('pexpire', KEYS[i], string.format('%.0f', longest))
    end
    table.insert(reply, left and 1 or 0)
end
return reply
