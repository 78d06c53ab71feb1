-- Adds several new readers to one lock. Once `own_script`, which is rw_read, has admitted a reader
-- and extended the lock, the next ones with the same TTL only add their field and lease key.
-- KEYS     for each entry, the four keys of rw_read
-- ARGV     for each entry, the five arguments of rw_read, with a count of 1 and no write hold
-- reply    an array, for each entry: -1: acquired | 0: skipped | else the blocking TTL in ms
local try, lock, intents, prefix = redis.pcall, KEYS[1], KEYS[4], ARGV[5]
local count, results = #KEYS / 4, {}

local function join(i, ttl)
    local lease_key = KEYS[4 * i - 2]
    local created = ARGV[5 * i - 2] == ttl and try('set', lease_key, '1', 'nx', 'px', ttl)
    if created and created['ok'] then
        if type(try('hset', lock, ARGV[5 * i - 4], '1')) == 'number' then
            return true
        end
        try('del', lease_key)
    end
end

while #results < count do
    local i = #results + 1
    local has_returned, reply =
        pcall(own_script, {unpack(KEYS, 4 * i - 3, 4 * i)}, {unpack(ARGV, 5 * i - 4, 5 * i)})
    if not has_returned or reply and (type(reply) ~= 'number' or reply <= 0) then
        -- After the rollback of this entry, a server at maxmemory would accept the others.
        break
    end
    results[i] = reply or -1
    -- A delayed duplicate can succeed while a writer holds the lock or waits for it.
    if not reply and try('hget', lock, 'mode') == 'read' and try('pttl', intents) == -2 then
        local size, newest = read_hint(lock, prefix)
        while #results < count and join(#results + 1, ARGV[5 * i - 2]) do
            results[#results + 1] = -1
        end
        if newest then
            update_hint(prefix, size and size + #results - i or 0, KEYS[4 * #results - 2])
        end
    end
end
for i = #results + 1, count do
    results[i] = 0
end
return results
