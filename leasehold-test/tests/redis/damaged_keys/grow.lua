-- Adds entries to a collection.
-- KEYS[1]  the collection
-- ARGV     HSET, RPUSH or ZADD; the number of entries; a format string for an entry's name
for first = 1, tonumber(ARGV[2]), 100 do
    local args = {}
    for i = first, first + 99 do
        args[#args + 1] = ARGV[1] == 'ZADD' and '1' or nil
        args[#args + 1] = string.format(ARGV[3], i)
        args[#args + 1] = ARGV[1] == 'HSET' and '1' or nil
    end
    redis.call(ARGV[1], KEYS[1], unpack(args))
end
