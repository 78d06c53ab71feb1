-- Acquires the fenced mutexes of several callers, in order.
-- Follows the definition of `acquire_mutex` as the key format's acquire script.
-- KEYS     for each entry, the lock and its fencing token counter
-- ARGV     for each entry, the arguments of the acquire script; all have the same number
-- reply    an array, for each entry: a token | 0: skipped | else the holder's TTL in ms
local entries = #KEYS / 2
local length, results = #ARGV / entries, {}
local keys, args = {}, {}
for i = 1, entries do
    keys[1], keys[2] = KEYS[2 * i - 1], KEYS[2 * i]
    for j = 1, length do
        args[j] = ARGV[length * (i - 1) + j]
    end
    local has_returned, reply = pcall(acquire_mutex, keys, args)
    local kind = has_returned and type(reply)
    results[i] = (kind == 'string' or (kind == 'number' and reply > 0)) and reply or 0
end
return results
