-- Replaces or deletes a counter if its value is within an inclusive range.
-- Not idempotent. The caller infers from the previous value whether it was replaced.
-- KEYS[1]  the counter; a missing key counts as 0
-- ARGV[1]  the new value, or empty to delete the key
-- ARGV[2]  minimum
-- ARGV[3]  maximum
-- ARGV[4]  1: integers | 0: floats
-- reply    a string: the previous value | nil: the key was missing
local counter = KEYS[1]
local value, min, max, integer = ARGV[1], ARGV[2], ARGV[3], ARGV[4] == '1'

local function at_most(left, right)
    local a, b = tonumber(left), tonumber(right)
    if not integer or a ~= b then
        return a <= b
    end
    -- Different large integers can round to the same double, so compare their digits.
    if a < 0 then
        return #left > #right or #left == #right and left >= right
    end
    return #left < #right or #left == #right and left <= right
end

local previous = read_number(counter, integer)
if is_error(previous) then
    return previous
end
local current = previous or '0'
if at_most(min, current) and at_most(current, max) then
    local written = value == '' and redis.pcall('del', counter)
        or redis.pcall('set', counter, value)
    if is_error(written) then
        return written
    end
end
return previous
