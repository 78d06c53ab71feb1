-- Read a number.
-- The look is a GETEX: without an option it changes nothing, and a read-only node refuses it.
-- KEYS[1]  the number
-- ARGV[1]  1: an integer | 0: a float
-- reply    a text: the number | nil: there is none
local have = redis.pcall('getex', KEYS[1])
if type(have) == 'table' then
    return have
end
if have and not (ARGV[1] == '1' and is_integer or is_float)(have) then
    return damaged(KEYS[1], ARGV[1] == '1' and 'integer' or 'float')
end
return have
