-- Reach a hold count on the read side of a read-write lock. May be sent twice.
-- The first write is one that a full server refuses.
-- KEYS[1]  the lock
-- KEYS[2]  the first key of the hold, which lives as long as the hold does
-- KEYS[3]  the key of this count; for the first the same
-- ARGV[1]  hold field
-- ARGV[2]  count to reach, from the count before it or from itself; 1 also from none
-- ARGV[3]  TTL in ms; a longer one that is there already is kept
-- ARGV[4]  the field of a write hold that lets this one in, or an empty text
-- ARGV[5]  the prefix of the lease keys
-- reply    nil: held | -3: the step's base is gone
--          | else the lock's TTL in ms, -1 without one
local mode = redis.pcall('hget', KEYS[1], 'mode')
local wrong = type(mode) == 'table'
local left = redis.pcall('pttl', KEYS[1])
if type(left) == 'table' then
    return left
end
local valid = left == -2 or mode == 'read' or mode == 'write'
local lease = redis.call('pttl', KEYS[2])
local want = tonumber(ARGV[2])
local ttl = tonumber(ARGV[3])
-- A hold whose key has run out is over, whatever stands in the lock.
local have = valid and hold_count(lease ~= -2 and redis.call('hget', KEYS[1], ARGV[1]))
local writer = hold_count(mode == 'write' and redis.call('hget', KEYS[1], ARGV[4]))
local counted = not wrong and have and writer
local open = counted and want == 1 and have == 0 and (mode ~= 'write' or writer > 0)
if open or (counted and have > 0 and (have == want or have == want - 1)) then
    if left ~= -2 then
        record_clients(KEYS[1], ARGV[5], ttl)
    end
    local before = redis.call('pttl', KEYS[3])
    local failed = nil
    if before < ttl then
        local set = redis.pcall('set', KEYS[3], '1', 'px', ARGV[3])
        failed = set['err'] and set
    end
    if not failed and left < ttl then
        -- Before the hold is written: without this right a lock without an end would be left.
        local timed = redis.pcall('pexpire', KEYS[1], ARGV[3])
        failed = type(timed) == 'table' and timed
    end
    if not failed then
        local set = left ~= -2 and redis.pcall('hset', KEYS[1], ARGV[1], ARGV[2])
            or redis.pcall('hset', KEYS[1], 'mode', 'read', ARGV[1], ARGV[2])
        failed = type(set) == 'table' and set
    end
    if failed then
        if before == -2 then
            redis.pcall('del', KEYS[3])
        end
        return failed
    end
    if left == -2 then
        redis.call('pexpire', KEYS[1], ARGV[3])
    end
    if want > 1 and lease < ttl then
        redis.call('pexpire', KEYS[2], ARGV[3])
    end
    return nil
end
local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')
if type(probe) == 'table' then
    return probe
end
if wrong then
    return mode
end
if not counted then
    return damaged(KEYS[1], valid and 'count' or 'rwlock')
end
if have > 0 or want > 1 then
    return -3
end
return left
