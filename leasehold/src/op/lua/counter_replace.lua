-- Put another number in the place of one that lies between two others, or delete it.
-- KEYS[1]  the number; none counts as 0
-- ARGV[1]  the new number; empty to delete the old one
-- ARGV[2]  the least that is replaced
-- ARGV[3]  the greatest that is replaced
-- ARGV[4]  1: whole numbers | 0: numbers with a fraction
-- reply    a text: the number before | nil: there was none
local have = redis.pcall('getex', KEYS[1])
if type(have) == 'table' then
    return have
end
if have and not (ARGV[4] == '1' and is_integer or is_float)(have) then
    return damaged(KEYS[1], ARGV[4] == '1' and 'integer' or 'float')
end
local function at_most(one, two)
    local a, b = tonumber(one), tonumber(two)
    if ARGV[4] == '0' or a ~= b then
        return a <= b
    end
    -- Large whole numbers are equal as numbers before they are equal as texts.
    if a < 0 then
        return #one > #two or #one == #two and one >= two
    end
    return #one < #two or #one == #two and one <= two
end
local now = have or '0'
if at_most(ARGV[2], now) and at_most(now, ARGV[3]) then
    local done
    if ARGV[1] == '' then
        done = redis.pcall('del', KEYS[1])
    else
        done = redis.pcall('set', KEYS[1], ARGV[1])
    end
    if type(done) == 'table' and done['err'] then
        return done
    end
end
return have
