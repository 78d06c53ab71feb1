-- Make a count where there is none, or change or delete one. May be sent twice under one request.
-- KEYS[1]  the count
-- KEYS[2]  what came of this request
-- ARGV[1]  1: only where there is none | 0: only where there is one
-- ARGV[2]  the new count; empty to delete it
-- ARGV[3]  its TTL in ms, 0 for the one that it has
-- ARGV[4]  for how long the request is remembered, in ms
-- ARGV[5]  channel
-- ARGV[6]  what is announced of a change; empty for nothing
-- ARGV[7]  PUBLISH or SPUBLISH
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
local kept = redis.pcall('set', KEYS[2], have or '', 'PX', ARGV[4])
if kept['err'] then
    return kept
end
if (ARGV[1] == '1') == (not have) then
    local done
    if ARGV[2] == '' then
        done = redis.pcall('del', KEYS[1])
    elseif ARGV[3] == '0' then
        done = redis.pcall('set', KEYS[1], ARGV[2], 'KEEPTTL')
    else
        done = redis.pcall('set', KEYS[1], ARGV[2], 'PX', ARGV[3])
    end
    if type(done) == 'table' and done['err'] then
        -- Forgets the request: nothing came of it.
        redis.call('getex', KEYS[2], 'PXAT', '1')
        return done
    end
    if ARGV[6] ~= '' then
        redis.pcall(ARGV[7], ARGV[5], ARGV[6])
    end
end
return have or ''
