-- Add to a number with a fraction; none counts as 0.
-- It is written without an exponent, in as many digits as it needs, since others read it, too.
-- KEYS[1]  the number
-- ARGV[1]  what is added
-- reply    a text: the number before | nil: there was none
local have = redis.pcall('getex', KEYS[1])
if type(have) == 'table' then
    return have
end
local number = have or '0'
if not is_float(number) then
    return damaged(KEYS[1], 'float')
end
local sum = tonumber(number) + tonumber(ARGV[1])
if sum ~= sum or sum == math.huge or sum == -math.huge then
    return damaged(KEYS[1], 'range')
end
local digits, text = 0, nil
repeat
    digits = digits + 1
    text = string.format(string.format('%%.%df', digits), sum)
until tonumber(text) == sum or digits == 99
local set = redis.pcall('set', KEYS[1], text, 'KEEPTTL')
if set['err'] then
    return set
end
return have
