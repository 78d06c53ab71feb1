-- Leave a hold count on a fair lock, or a place in its queue, and tell who is first there now.
-- May be sent twice.
-- KEYS[1]  to KEYS[4] are those of its queue
-- ARGV[1]  hold field
-- ARGV[2]  count to leave, as for a mutex; 0 gives up a place as well
-- ARGV[3]  TTL in ms, as for a mutex
-- ARGV[4]  channel of the lock; that of a waiter has its hold field behind
-- ARGV[5]  PUBLISH or SPUBLISH
-- reply    as for a mutex
local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')
if type(probe) == 'table' then
    return probe
end
local hold = ARGV[1]
if ARGV[2] ~= '0' then
    return leave(KEYS, ARGV)
end
if is_ours(hold) or score_in(KEYS[3], hold) then
    -- In pieces: who gives up has often waited for long, and stands in front.
    local at, before, stands = 0, nil, false
    repeat
        local piece = redis.call('lrange', KEYS[2], at, at + 99)
        for _, waiter in ipairs(piece) do
            stands = waiter == hold
            if stands then
                break
            end
            at, before = at + 1, waiter
        end
    until stands or #piece < 100 or at >= scan_limit
    if stands then
        leave_place(hold, at, before)
    else
        if at >= scan_limit then
            redis.call('lrem', KEYS[2], -1, hold)
        end
        forget(hold)
    end
end
local head = first()
local channel = head and string.format('%s:%s', ARGV[4], head) or ARGV[4]
local reply = leave(KEYS, {hold, ARGV[2], ARGV[3], channel, ARGV[5]})
if reply == -3 and head and redis.call('exists', KEYS[1]) == 0 then
    -- Whose turn it is may not know: the one who left may have been told.
    redis.pcall(ARGV[5], channel, '0')
end
return reply
