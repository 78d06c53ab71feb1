-- Lists every key except client records, with a digest of its value and TTL.
-- A TTL is rounded up to 10 minutes, so it changes only when a script sets it.
local reply = {}
for _, key in ipairs(redis.call('keys', '*')) do
    if not string.match(key, '^leasehold:client:') then
        local value = redis.call('dump', key)
        if redis.call('type', key)['ok'] == 'hash' then
            -- Reading a hash can reorder its dump.
            local items = redis.call('hgetall', key)
            table.sort(items)
            value = table.concat(items, ' ')
        end
        local ttl = math.min(math.ceil(redis.call('pttl', key) / 600000), 100)
        table.insert(reply, key)
        table.insert(reply, redis.sha1hex(value .. ttl))
    end
end
return reply
