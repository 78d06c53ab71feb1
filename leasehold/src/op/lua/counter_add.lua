-- Add to a whole number; none counts as 0. One that would be too large is left as it is.
-- KEYS[1]  the number
-- ARGV[1]  what is added
-- reply    a text: the number before | nil: there was none
local have = redis.pcall('getex', KEYS[1])
if type(have) == 'table' then
    return have
end
local sum = redis.pcall('incrby', KEYS[1], ARGV[1])
if type(sum) == 'table' then
    return blame(KEYS[1], sum)
end
return have
