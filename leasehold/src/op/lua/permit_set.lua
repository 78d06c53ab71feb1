-- Set how many permits a semaphore has in all, and announce that.
-- KEYS[1]  how many permits are available
-- KEYS[2]  the permits that are out
-- ARGV[1]  new: only where there is no semaphore | all: whatever it had | more: add to what it had
-- ARGV[2]  how many
-- ARGV[3]  channel
-- ARGV[4]  PUBLISH or SPUBLISH
-- reply    1: done | 0: there is a semaphore
local have = redis.pcall('get', KEYS[1])
local out = redis.pcall('zcard', KEYS[2])
local failed = type(have) == 'table' and have or type(out) == 'table' and out
local before, number = not failed and permit_count(have), tonumber(ARGV[2])
-- What is out belongs to the permits in all.
local after = before and (ARGV[1] == 'more' and before + number or number - out)
if not before or math.abs(after) >= 9007199254740992 or ARGV[1] == 'new' and have then
    local probe = redis.pcall('zrem', KEYS[2], 'leasehold:probe')
    if type(probe) == 'table' then
        return blame(KEYS[2], probe)
    end
    if not before then
        return failed or damaged(KEYS[1], 'permits')
    end
    return have and ARGV[1] == 'new' and 0 or damaged(KEYS[1], 'range')
end
-- The first write is one that a full server refuses. It keeps a TTL.
local set = redis.pcall('set', KEYS[1], string.format('%.0f', after), 'keepttl')
if set['err'] then
    return set
end
if (not have or after ~= before) and (ARGV[1] ~= 'more' or number > 0) then
    redis.pcall(ARGV[4], ARGV[3], ARGV[2])
end
return 1
