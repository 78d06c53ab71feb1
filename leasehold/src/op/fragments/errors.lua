-- Whether a result of `redis.pcall` is an error.
local function is_error(reply)
    return type(reply) == 'table' and reply['err'] ~= nil
end

-- Whether a result is an error that the type of the key does not explain, such as READONLY.
local function is_rejection(reply)
    return is_error(reply) and not string.match(reply['err'], 'WRONGTYPE')
end
