-- Returns the value of a lock, false if there is none, or an error. The reply is limited to one
-- byte more than a client accepts.
local function read_value(key)
    local value = redis.pcall('hget', key, 'value')
    return is_error(value) and blame(key, value) or value and string.sub(value, 1, 1048577)
end
