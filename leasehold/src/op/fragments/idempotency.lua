-- Returns the result of an earlier attempt of this request, false if there was none, or an error.
-- GETEX without options changes nothing, but a replica rejects it.
local function stored_result(request_key)
    local stored = redis.pcall('getex', request_key)
    return is_error(stored) and blame(request_key, stored) or stored
end

-- Deletes the result of a request that had no effect, without needing the permission for DEL.
local function discard_result(request_key)
    redis.call('getex', request_key, 'PXAT', '1')
end
