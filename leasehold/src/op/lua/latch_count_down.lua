-- Count a latch down by one; at zero it goes, and that is announced.
-- May be sent twice under one request.
-- KEYS[1]  the latch
-- KEYS[2]  what came of this request
-- ARGV[1]  for how long the request is remembered, in ms
-- ARGV[2]  channel
-- ARGV[3]  PUBLISH or SPUBLISH
-- reply    a text: the count before, empty for none
local before = redis.pcall('getex', KEYS[2])
if type(before) == 'table' then
    return blame(KEYS[2], before)
end
if before then
    return (before == '' or is_integer(before)) and before or damaged(KEYS[2], 'result')
end
local have = redis.pcall('get', KEYS[1])
if type(have) == 'table' then
    return have
end
if have and not is_integer(have) then
    return damaged(KEYS[1], 'integer')
end
local kept = redis.pcall('set', KEYS[2], have or '', 'PX', ARGV[1])
if kept['err'] then
    return kept
end
if have then
    local count = tonumber(have)
    local done
    if count > 1 then
        done = redis.pcall('incrby', KEYS[1], '-1')
    else
        done = redis.pcall('del', KEYS[1])
    end
    if type(done) == 'table' then
        -- Forgets the request: nothing came of it.
        redis.call('getex', KEYS[2], 'PXAT', '1')
        return done
    end
    if count == 1 then
        redis.pcall(ARGV[3], ARGV[2], '0')
    end
end
return have or ''
