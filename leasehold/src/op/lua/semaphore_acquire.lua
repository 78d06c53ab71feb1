-- Take permits of a semaphore, all or none. May be sent twice under one request.
-- Nothing definite is said without a write that a read-only node refuses; the first write of who
-- takes permits is one that a full server refuses.
-- KEYS[1]  the semaphore: how many permits are free
-- KEYS[2]  what came of this request
-- ARGV[1]  permits
-- ARGV[2]  for how long the request is remembered, in ms
-- reply    nil: taken | -3: the request was undone | a text: how many are free, which is too few
local free = redis.pcall('get', KEYS[1])
local before = redis.pcall('get', KEYS[2])
local count = type(free) == 'string' and is_integer(free) and tonumber(free)
if not before and count and count >= tonumber(ARGV[1]) then
    local taken = redis.pcall('incrby', KEYS[1], string.format('-%s', ARGV[1]))
    if type(taken) == 'table' then
        return taken
    end
    local kept = redis.pcall('set', KEYS[2], ARGV[1], 'PX', ARGV[2])
    if kept['err'] then
        redis.call('incrby', KEYS[1], ARGV[1])
        return kept
    end
    return nil
end
local probe = redis.pcall('getex', KEYS[1])
if type(probe) == 'table' then
    return probe
end
if free and not count then
    return type(free) == 'table' and free or damaged(KEYS[1], 'integer')
end
if type(before) == 'table' then
    return blame(KEYS[2], before)
end
if before and (not is_integer(before) or tonumber(before) < 0 or tonumber(before) >= 2 ^ 32) then
    return damaged(KEYS[2], 'result')
end
if before == '0' then
    return -3
end
if before then
    return nil
end
return free or '0'
