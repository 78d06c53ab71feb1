-- The queue of a fair lock: what each of its scripts begins with.
-- KEYS[1]  the lock
-- KEYS[2]  the hold fields of all who wait, first come first
-- KEYS[3]  until when Java's clients count each of them as waiting, in ms since 1970
-- KEYS[4]  until when each of them that is ours is known to live; no others are in it
-- reply    an error, if one of them is of another type or a right is missing
local found = {
    redis.pcall('time'),
    redis.pcall('lindex', KEYS[2], 0),
    redis.pcall('zcard', KEYS[3]),
    redis.pcall('zcard', KEYS[4]),
}
for index, answer in ipairs(found) do
    if type(answer) == 'table' and answer['err'] then
        return blame(KEYS[index], answer)
    end
end
local now = tonumber(found[1][1]) * 1000 + math.floor(tonumber(found[1][2]) / 1000)
-- What a Java client adds, unless it was told how long to wait.
local allowance = 300000

-- The most queue entries that one loop visits.
local scan_limit = 5000

-- A score that no client can have written counts as expired. This also keeps all sums finite.
local function deadline(score)
    local number = tonumber(score)
    return number and (math.abs(number) < 1e30 and number or 0)
end

local function score_in(key, waiter)
    return deadline(redis.call('zscore', key, waiter))
end

local function is_ours(waiter)
    return score_in(KEYS[4], waiter)
end

local function forget(waiter)
    redis.call('zrem', KEYS[3], waiter)
    redis.call('zrem', KEYS[4], waiter)
end

local function lives(waiter)
    local ends = is_ours(waiter) or score_in(KEYS[3], waiter)
    return ends and ends > now
end

-- The first who lives. Whoever was in front of it is taken away.
-- If pruning stops at the scan limit, it returns the next entry, dead or alive, and true.
local function first()
    local head = redis.call('lindex', KEYS[2], 0)
    if head and lives(head) or not head and found[3] + found[4] == 0 then
        return head
    end
    local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')
    if type(probe) == 'table' and not string.match(probe['err'], 'WRONGTYPE') then
        return probe
    end
    local waiters, dead
    local pruned = 0
    repeat
        -- A hundred at once: thousands may have died with their client.
        waiters, dead = redis.call('lrange', KEYS[2], 0, 99), 0
        while waiters[dead + 1] and not lives(waiters[dead + 1]) do
            dead = dead + 1
        end
        if dead > 0 then
            redis.call('ltrim', KEYS[2], dead, -1)
            redis.call('zrem', KEYS[3], unpack(waiters, 1, dead))
            redis.call('zrem', KEYS[4], unpack(waiters, 1, dead))
        end
        head, pruned = waiters[dead + 1], pruned + dead
    until head or #waiters < 100 or pruned >= scan_limit
    head = head or redis.call('lindex', KEYS[2], 0)
    if not head then
        -- Scores of nobody.
        redis.call('del', KEYS[3], KEYS[4])
    end
    return head, pruned >= scan_limit
end

-- How many of ours live. Java's clients take away the dead, but not their signs of life.
local function living()
    return redis.call('zcount', KEYS[4], string.format('(%.0f', now), '(1e30')
end

-- When the lock's lease ends, or now.
local function lease_ends()
    return now + math.max(redis.call('pttl', KEYS[1]), 0)
end

-- Java's clocks may be fast by so much before its clients throw out who is known to live.
local function room(place)
    return math.min(5 * place, allowance)
end

-- By how much the score of one of ours is later than its sign of life. Whoever of another library
-- stands right behind has added to that.
local function beyond(waiter)
    local sign, score = is_ours(waiter), score_in(KEYS[3], waiter)
    return sign and score and score - sign or 0
end

-- What that is for who comes last, until its next sign of life.
local function beyond_all(place)
    local others = redis.call('zcard', KEYS[3]) - living()
    local most = room(place) + math.max(others, 0) * allowance
    local last = redis.call('lindex', KEYS[2], -1)
    local score = last and score_in(KEYS[3], last)
    if not score then
        return most
    end
    if is_ours(last) then
        return math.min(math.max(beyond(last), room(place)), most)
    end
    return math.min(math.max(score - now - place, room(place)) + allowance, most)
end

-- Takes one of ours away, from between `before` and the place `at`. Those of other libraries right
-- behind it have then as much in their scores as if they had come behind `before`.
local function leave_place(hold, at, before)
    local waiter = redis.call('lindex', KEYS[2], at + 1)
    local others = waiter and waiter ~= hold and not is_ours(waiter)
    local next_score = others and score_in(KEYS[3], waiter)
    local score = next_score and score_in(KEYS[3], hold)
    local less = score and beyond(hold) or 0
    redis.call('lrem', KEYS[2], 1, hold)
    forget(hold)
    if not score then
        return
    elseif not before then
        less = math.max(less - lease_ends() + now, 0)
    elseif is_ours(before) then
        less = less - beyond(before)
    else
        less = score - (score_in(KEYS[3], before) or score)
        if less > 0 then
            -- Only the next knows how much it has added; most add this.
            less = math.max(math.min(less, next_score - allowance - score + less), 0)
        end
    end
    local place = at
    while less ~= 0 and place < scan_limit and waiter and not is_ours(waiter) do
        next_score = score_in(KEYS[3], waiter)
        if next_score then
            redis.call('zadd', KEYS[3], string.format('%.0f', next_score - less), waiter)
        end
        place = place + 1
        waiter = redis.call('lindex', KEYS[2], place)
    end
end
