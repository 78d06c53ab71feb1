-- Acquires the fenced mutexes of several callers. The entries of one lock keep their order.
-- Follows the definition of `acquire_mutex` as the key format's acquire script.
-- KEYS     for each entry, the lock and its fencing token counter
-- ARGV     for each entry, the arguments of the acquire script; all have the same number
-- reply    an array, for each entry: a token | 0: skipped | else the holder's TTL in ms
local entries = #KEYS / 2
local length, results = #ARGV / entries, {}
local keys, args = {}, {}

local function acquire(i)
    keys[1], keys[2] = KEYS[2 * i - 1], KEYS[2 * i]
    for j = 1, length do
        args[j] = ARGV[length * (i - 1) + j]
    end
    local has_returned, reply = pcall(acquire_mutex, keys, args)
    local kind = has_returned and type(reply)
    return (kind == 'string' or (kind == 'number' and reply > 0)) and reply or 0
end

-- A server at maxmemory accepts every write after a script's first, even after a probe. So a free
-- lock goes first, and if that fails, the others are skipped.
local may_continue = true
for i = 1, entries do
    if redis.pcall('exists', KEYS[2 * i - 1]) ~= 1 then
        results[i] = acquire(i)
        may_continue = type(results[i]) == 'string'
        break
    end
end
for i = 1, entries do
    results[i] = results[i] or (may_continue and acquire(i)) or 0
end
return results
