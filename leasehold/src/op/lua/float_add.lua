-- Adds to a float counter. A missing key counts as 0.
-- Other libraries read the value, so it is written without an exponent, in the fewest digits.
-- Not idempotent.
-- KEYS[1]  the counter
-- ARGV[1]  the increment
-- reply    a string: the previous value | nil: the key was missing
local counter = KEYS[1]
local increment = tonumber(ARGV[1])

local previous = redis.pcall('getex', counter)
if is_error(previous) then
    return previous
end
local current = previous or '0'
if not is_float(current) then
    return damaged(counter, 'float')
end
local sum = tonumber(current) + increment
if sum ~= sum or sum == math.huge or sum == -math.huge then
    return damaged(counter, 'range')
end
local digits, value = 0, nil
repeat
    digits = digits + 1
    value = string.format(string.format('%%.%df', digits), sum)
until tonumber(value) == sum or digits == 99
local written = redis.pcall('set', counter, value, 'KEEPTTL')
if is_error(written) then
    return written
end
return previous
