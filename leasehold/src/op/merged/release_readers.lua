-- Releases several readers of one lock. Only the one with the longest lease can change the lock's
-- TTL or free it, so the others leave first, without `own_script`, which is rw_release.
-- KEYS     for each entry, the two keys of rw_release
-- ARGV     for each entry, the six arguments of rw_release, with a count of 0
-- reply    an array, for each entry: the reply of rw_release | 0: skipped
local try, lock, prefix = redis.pcall, KEYS[1], ARGV[3]
local count, results = #KEYS / 2, {}

if try('hget', lock, 'mode') == 'read' then
    local live, last_field, longest = {}, nil, 0
    for i = 1, count do
        local field, lease = ARGV[6 * i - 5], try('pttl', KEYS[2 * i])
        if type(lease) == 'number' and lease > 0 and try('hget', lock, field) == '1' then
            live[#live + 1] = i
            if lease >= longest then
                last_field, longest = field, lease
            end
        end
    end
    local size, newest = read_hint(lock, prefix)
    for _, i in ipairs(live) do
        local field = ARGV[6 * i - 5]
        if field ~= last_field and try('hdel', lock, field) == 1 then
            try('del', KEYS[2 * i])
            results[i], size = 2, size and size - 1
        end
    end
    if newest then
        update_hint(prefix, size or 0, newest)
    end
end
for i = 1, count do
    if not results[i] then
        local _, reply = pcall(own_script, {lock, KEYS[2 * i]}, {unpack(ARGV, 6 * i - 5, 6 * i)})
        results[i] = type(reply) == 'number' and reply or 0
    end
end
return results
