-- Releases the plain locks of several callers, in order. Skips an entry in every other case.
-- KEYS     one lock per entry
-- ARGV     for each entry, the arguments of plain_release: hold ID, channel, PUBLISH or SPUBLISH
-- reply    an array, for each entry: the positive reply of plain_release | 0: skipped
local try, results = redis.pcall, {}
for i, lock in ipairs(KEYS) do
    local result = 0
    if try('getex', lock) == ARGV[3 * i - 2] and try('del', lock) == 1 then
        local subscribers = try(ARGV[3 * i], ARGV[3 * i - 1], '0')
        result = type(subscribers) == 'table' and 1 or 2 + subscribers
    end
    results[i] = result
end
return results
