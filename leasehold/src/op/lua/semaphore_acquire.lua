-- Acquires all the requested permits of a semaphore, or none. Deduplicated.
-- The first write of a successful acquire is one that a server at maxmemory rejects.
-- KEYS[1]  the semaphore's available count
-- KEYS[2]  the idempotency key
-- ARGV[1]  the number of permits
-- ARGV[2]  TTL of the idempotency key in ms
-- reply    nil: acquired | -3: the request was undone | a string: the available count, if too low,
--          or empty if there is none
local semaphore, request_key = KEYS[1], KEYS[2]
local permits, request_ttl = ARGV[1], ARGV[2]

local value = redis.pcall('get', semaphore)
local stored = redis.pcall('get', request_key)
local available = type(value) == 'string' and is_integer(value) and tonumber(value)
if not stored and available and available >= tonumber(permits) then
    local subtracted = redis.pcall('incrby', semaphore, table.concat({'-', permits}))
    if is_error(subtracted) then
        return subtracted
    end
    local saved = redis.pcall('set', request_key, permits, 'PX', request_ttl)
    if is_error(saved) then
        redis.call('incrby', semaphore, permits)
        return saved
    end
    return nil
end

-- GETEX without options changes nothing, but a replica rejects it.
local probe = redis.pcall('getex', semaphore)
if is_error(probe) then
    return probe
elseif value and not available then
    return is_error(value) and value or damaged(semaphore, 'integer')
elseif not stored then
    return value or ''
elseif is_error(stored) then
    return blame(request_key, stored)
elseif not is_acquire_result(stored) then
    return damaged(request_key, 'result')
end
return stored == '0' and -3 or nil
