-- Adds to an integer counter. A missing key counts as 0, and an overflow changes nothing.
-- Not idempotent.
-- KEYS[1]  the counter
-- ARGV[1]  the increment
-- reply    a string: the previous value | nil: the key was missing
local counter = KEYS[1]
local increment = ARGV[1]

local previous = redis.pcall('getex', counter)
if is_error(previous) then
    return previous
end
local sum = redis.pcall('incrby', counter, increment)
if is_error(sum) then
    return blame(counter, sum)
end
return previous
