-- Undo an acquire of permits. If it comes later, it takes none. May be sent twice.
-- KEYS[1]  the semaphore
-- KEYS[2]  what came of the acquire
-- ARGV[1]  for how long the request is remembered, in ms
-- ARGV[2]  channel
-- ARGV[3]  PUBLISH or SPUBLISH
-- reply    2: given back, but the announcement was refused | 1: given back | -3: none were taken
local taken = redis.pcall('getex', KEYS[2])
if type(taken) == 'table' then
    return blame(KEYS[2], taken)
end
if taken and (not is_integer(taken) or tonumber(taken) < 0 or tonumber(taken) >= 2 ^ 32) then
    return damaged(KEYS[2], 'result')
end
-- A semaphore that was deleted meanwhile is not made anew.
local free = taken and taken ~= '0' and redis.pcall('get', KEYS[1])
if type(free) == 'table' then
    return free
end
local sum = free and redis.pcall('incrby', KEYS[1], taken)
if type(sum) == 'table' then
    return blame(KEYS[1], sum)
end
local marked = redis.pcall('set', KEYS[2], '0', 'PX', ARGV[1])
if marked['err'] then
    if sum then
        redis.call('incrby', KEYS[1], string.format('-%s', taken))
    end
    return marked
end
if not sum then
    return -3
end
-- Read back as a text, since a number would lose digits.
if type(redis.pcall(ARGV[3], ARGV[2], redis.call('get', KEYS[1]))) == 'table' then
    return 2
end
return 1
