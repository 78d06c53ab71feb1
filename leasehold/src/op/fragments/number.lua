-- Returns the number at `key` as a string, false if it is missing, or an error.
-- GETEX without options changes nothing, but a replica rejects it.
local function read_number(key, integer)
    local value = redis.pcall('getex', key)
    if type(value) == 'string' and not (integer and is_integer or is_float)(value) then
        return damaged(key, integer and 'integer' or 'float')
    end
    return value
end
