-- Say that waiters for a fair lock live, and put right what is wrong with its queue.
-- May be sent twice.
-- KEYS[1]  to KEYS[4] are those of its queue
-- ARGV[1]  for how long in ms their places outlive this sign of life
-- ARGV[2]  channel of the lock; that of a waiter has its hold field behind
-- ARGV[3]  by which command to announce
-- ARGV     from the fourth on: the hold fields of the waiters, up to 1000
-- reply    a list with, for each waiter, 1: it stands in the queue | 0: it does not
local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')
if type(probe) == 'table' then
    return probe
end
local head = first()
local free = redis.call('exists', KEYS[1]) == 0
local numbers, reply = {}, {}
for i = 4, #ARGV do
    numbers[ARGV[i]] = i - 3
    reply[i - 3] = 0
end
local waiters = redis.call('lrange', KEYS[2], 0, scan_limit - 1)
local truncated = #waiters == scan_limit

local function members(key)
    local all = {}
    if redis.call('zcard', key) > scan_limit then
        for _, waiter in ipairs(waiters) do
            all[waiter] = score_in(key, waiter)
        end
        return all
    end
    local found = redis.call('zrangebyscore', key, '-inf', '+inf', 'withscores')
    for i = 1, #found, 2 do
        all[found[i]] = deadline(found[i + 1])
    end
    return all
end

-- Most are alike.
local texts = {}
local function text(number)
    texts[number] = texts[number] or string.format('%.0f', number)
    return texts[number]
end

-- Where only ours wait, nobody has to be looked at but the first.
local scored = redis.call('zcard', KEYS[3])
local mixed = not truncated and scored ~= #waiters or living() ~= scored
local scores, signs = {}, {}
if mixed then
    scores, signs = members(KEYS[3]), members(KEYS[4])
elseif free and head then
    signs[head] = score_in(KEYS[4], head)
end

local place = tonumber(ARGV[1])
local alive, changed, slots = {}, {}, {}
-- Keeps one update per waiter, however often the queue lists it.
local function refresh(waiter, ends, score)
    local slot = slots[waiter] or #alive
    slots[waiter], reply[numbers[waiter]] = slot, 1
    alive[slot + 1], alive[slot + 2] = text(ends), waiter
    changed[slot + 1], changed[slot + 2] = text(score), waiter
end

-- By how much a score is to be later than the sign of life, so that it outlasts what those of other
-- libraries before it take off when they go.
local due = room(place)
-- The score of the waiter in front, and whether that is of another library.
local front, follows = math.max(lease_ends(), now + place + due), false
-- What those of other libraries right behind one of ours get or lose.
local more = 0
for _, waiter in ipairs(waiters) do
    local number, score, sign = numbers[waiter], scores[waiter], signs[waiter]
    if number then
        -- Whose turn it is has to come by itself.
        local ends = free and waiter == head and sign or now + place
        more = score and sign and math.min(due - score + sign, allowance) or 0
        refresh(waiter, ends, ends + due)
        front, follows = score, false
    elseif not mixed or sign then
        more, front, follows = 0, score, false
    else
        local adds = score and front and score - front or allowance
        if not follows then
            -- It may have stood there for long, and have added more than is seen.
            adds = adds > 1.1 * allowance and adds + allowance or allowance
        end
        due = due + math.max(adds, 0)
        if score and more ~= 0 then
            redis.call('zadd', KEYS[3], string.format('%.0f', score + more), waiter)
        end
        front, follows = score, score
    end
end
if truncated then
    -- A waiter beyond the scan limit counts as queued while it has both of its scores.
    for i = 4, #ARGV do
        local sign = reply[i - 3] == 0 and is_ours(ARGV[i])
        local score = sign and score_in(KEYS[3], ARGV[i])
        if score then
            refresh(ARGV[i], now + place, now + place + math.max(score - sign, due))
        end
    end
end
if #alive > 0 then
    redis.call('zadd', KEYS[3], unpack(changed))
    redis.call('zadd', KEYS[4], unpack(alive))
end
for i = 4, #ARGV do
    if reply[i - 3] == 0 then
        forget(ARGV[i])
    end
end
if free and head then
    redis.pcall(ARGV[3], string.format('%s:%s', ARGV[2], head), '0')
end
return reply
