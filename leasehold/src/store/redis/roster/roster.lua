-- Records a client in the roster of this master, and starts or opens an era.
-- Idempotent, except that a repeated note is stored twice, and that an `ends` of ? can end a further era.
-- Its first write is a deletion, which a replica rejects. A server at maxmemory accepts it, and
-- every later write of the same script.
-- KEYS[1]  the roster
-- ARGV[1]  the action: 'read', 'leave', 'note', or 'peek', which writes nothing
-- ARGV[2]  the client's ID, or for 'note', checksums of holds with a space between them
-- ARGV[3]  1 if the script may call INFO, or else 0
-- ARGV     for 'read' and 'leave', from the fourth: the arguments of `read`, below
-- reply    an array of names and values | nil for 'note'
--          | the run ID or nil for 'peek' without a roster, or after its open era has ended
local roster, action, client, has_info = KEYS[1], ARGV[1], ARGV[2], ARGV[3] == '1'

-- All times are in ms. `model/roster` explains the first six.
local FLOOR, USUAL_PAUSE, LAPSE, MAX_LEASE = 2000, 3000, 5000, 120000
local REACH, MAX_FAILOVER_TIME = 10000, 70000
local MAX_BLOCK = REACH + MAX_LEASE
-- After this time, a client that has evidence for the master accepts that a replica is gone.
local MAX_DOUBT = 120000
local SWEEP_INTERVAL, SWEEP_INTERVAL_IN_PAUSE = 1000, 100
local IDLE_TTL = 86400000
-- An LRU cache evicts no lock while it has this many keys, and evicts a lower share per second.
local LRU_KEYS, LRU_SHARE = 1000, 0.1
-- For how long an evicted lock suspends that assumption.
local LRU_SUSPENSION = 600000
local NOTE_TTL, MAX_NOTE_BYTES = LAPSE + MAX_LEASE, 16384
local MAX_NAMED_CLIENTS = 5

local time = redis.call('time')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

local function text(value)
    return type(value) == 'number' and string.format('%.0f', value) or value
end

local function info(section)
    local reply = has_info and redis.pcall('info', section)
    has_info = type(reply) == 'string'
    return has_info and reply or ''
end

-- Returns nil for a missing field, and for zeros, which some servers report instead of an ID.
local function field(section, name)
    local value = string.match(section, '\n' .. name .. ':([%w-]*)')
    return value and not string.find(value, '^0*$') and value or nil
end

-- The state is a list of NAME=VALUE. The value is a string if the name ends in `_id`, and otherwise a number.
local function load_state()
    local state = {}
    for name, value in string.gmatch(redis.call('hget', roster, 'state') or '', '([%w_]+)=(%S+)') do
        state[name] = string.find(name, '_id$') and value or tonumber(string.match(value, '^%d+$') or 0)
    end
    return setmetatable(state, {__index = function(_, name)
        return not string.find(name, '_id$') and 0 or nil
    end})
end

local state = load_state()
local is_open = state.era_id and redis.call('hget', roster, 'open') == state.era_id

local function save_state()
    local items = {}
    for name, value in pairs(state) do
        table.insert(items, name .. '=' .. text(value))
    end
    table.sort(items)
    redis.call('hset', roster, 'open', is_open and state.era_id or '-', 'state', table.concat(items, ' '))
end

local function parse_entry(entry)
    local seen, lease, blocks_until = string.match(entry or '', '^(%d+) (%d+) (%d+)$')
    if seen then
        return tonumber(seen), math.min(lease, MAX_LEASE), math.min(blocks_until, now + MAX_BLOCK)
    end
end

local function put_entry(name, seen, lease, blocks_until)
    redis.call('hset', roster, name, text(seen) .. ' ' .. text(lease) .. ' ' .. text(blocks_until))
end

-- Returns the lines "TIME HOLD..." of the recent force-unlocks.
local function recent_notes()
    local notes = {}
    for line, at in string.gmatch(redis.call('hget', roster, 'unlocked') or '', '((%d+) [^\n]*)') do
        if math.abs(now - at) < NOTE_TTL then
            table.insert(notes, line)
        end
    end
    return table.concat(notes, '\n')
end

-- Returns why the server may have lost data since the last reading, or nil.
local function detect_loss(run_id, replication)
    if not state.era_id then
        return 'missing'
    elseif run_id and state.run_id and run_id ~= state.run_id then
        return 'restart'
    end
    -- The replication ID also changes when the first replica attaches, but only a promotion sets the second one.
    local id = field(replication, 'master_replid')
    local is_promoted = id and state.replication_id and id ~= state.replication_id
        and (field(replication, 'master_replid2') or not run_id)
    return is_promoted and 'restart' or nil
end

-- Returns true if a migration has brought the roster from another shard of the cluster.
local function is_foreign(node, replication)
    local id, stored = field(replication, 'master_replid'), state.replication_id
    return node ~= '' and node ~= (state.node_id or node)
        and id and stored and stored ~= id and stored ~= field(replication, 'master_replid2')
end

local function start_era(cause)
    -- A new process has every write up to the last reading that it has kept.
    state.previous_id, state.kept_at = cause == 'restart' and state.era_id or nil, state.read_at
    -- An era that has not opened passes on what the reports have shown.
    if is_open then
        state.known_at, state.expected, state.expected_until, state.promoted = state.read_at, 0, 0, 0
    end
    if cause == 'restart' and state.replicas > 0 then
        state.promoted = 1
    end
    state.era_id, state.cause_id = time[1] .. '.' .. time[2], cause
    state.start, state.floor, state.returned, state.swept_at = now, now + FLOOR, 0, 0
    is_open = false
    -- The key is a roster from its first write on, even if a later command is denied.
    redis.call('hset', roster, 'open', '-')
end

-- Returns until when a client that was last `seen` at that time may start a lease that this master lacks.
local function last_use(seen, has_grace)
    if state.promoted > 0 and not is_open and not has_grace then
        return math.min(now + REACH, seen + MAX_FAILOVER_TIME)
    end
    return math.min(now, seen + LAPSE)
end

-- Replaces a lapsed entry with a trace, which tells `status` that the client is silent until its leases have ended.
local function keep_trace(name, value)
    local seen, lease, rest = string.match(value, '^(%d+) (%d+)([ %d]*)$')
    if seen and math.abs(now - seen) > LAPSE + math.min(lease, MAX_LEASE) then
        redis.call('hdel', roster, name)
    elseif seen and rest ~= '' then
        redis.call('hset', roster, name, seen .. ' ' .. lease)
    end
end

-- Removes the lapsed entries, and sums up the others. In a new era, each of them blocks.
local function sweep(is_new_era, has_grace)
    local fields, awaited = redis.call('hgetall', roster), {}
    state.swept_at, state.size, state.longest, state.blocked_until, state.absent_until = now, 0, 0, 0, 0
    for i = 1, #fields, 2 do
        -- A note can consist of digits too.
        local name, value = fields[i], fields[i] ~= 'unlocked' and fields[i + 1] or ''
        local seen, lease, blocks_until = parse_entry(value)
        if seen and name ~= client and (is_new_era or seen > now or blocks_until == now + MAX_BLOCK) then
            seen = math.min(seen, now - 1)
            blocks_until = math.max(blocks_until, last_use(seen, has_grace) + lease)
            put_entry(name, seen, lease, blocks_until)
        end
        local blocks = seen and not is_open and blocks_until > now
        if blocks or seen and now <= seen + LAPSE then
            state.size, state.longest = state.size + 1, math.max(state.longest, lease)
        else
            keep_trace(name, value)
        end
        state.blocked_until = math.max(state.blocked_until, blocks and blocks_until or 0)
        -- A client that is checking its holds ends its block long before that time.
        if blocks and (seen < state.start or now >= state.floor) then
            state.absent_until = math.max(state.absent_until, blocks_until)
            awaited[math.min(#awaited + 1, MAX_NAMED_CLIENTS)] = name
        end
    end
    state.awaited_id = awaited[1] and table.concat(awaited, ',')
    local memory = info('memory')
    local policy = field(memory, 'maxmemory') and field(memory, 'maxmemory_policy')
    if has_info then
        state.policy_id = policy ~= 'noeviction' and policy or nil
    end
end

local function missing_clients()
    return now < state.expected_until and math.max(state.expected - state.returned, 0) or 0
end

local function pause_end()
    return math.max(state.floor, state.absent_until, missing_clients() > 0 and state.expected_until or 0)
end

-- Records when the server has last evicted keys that may include a lock.
local function watch_evictions()
    local evicted = tonumber(field(info('stats'), 'evicted_keys') or 0)
    if state.counted_at == 0 then
        state.evicted, state.counted, state.counted_at = evicted, evicted, now
    end
    local keys, pattern = 0, state.policy_id == 'allkeys-lru' and ':keys=(%d+)' or 'expires=(%d+)'
    if string.find(state.policy_id, 'lru') and now > state.lock_evicted_at + LRU_SUSPENSION then
        for count in string.gmatch(info('keyspace'), pattern) do
            keys = keys + count
        end
    end
    state.harmless = keys >= LRU_KEYS and math.floor(keys * LRU_SHARE) or 0
    local per_second = math.abs(evicted - state.counted) / math.max((now - state.counted_at) / 1000, 1)
    if evicted ~= state.evicted and per_second >= state.harmless then
        state.evicted_at = now
    end
    state.evicted = evicted
    if now >= state.counted_at + 1000 then
        state.counted, state.counted_at = evicted, now
    end
end

-- What only the reply needs of this reading.
local last_seen, may_be_cut_off, predecessor = 0, false, ''

-- Returns true if at least half of the masters that have slots have not answered this cluster node since that time.
local function lacks_contact(since)
    local nodes, masters, answered = redis.pcall('cluster', 'nodes'), 0, 0
    local pattern = '(%S+) %S+ (%d+) (%d+) %d+ %a+ %d'
    for flags, ping_sent, pong_received in string.gmatch(type(nodes) == 'string' and nodes or '', pattern) do
        local has_answered = string.find(flags, 'myself') or ping_sent == '0' and tonumber(pong_received) > since
        masters, answered = masters + 1, answered + (has_answered and 1 or 0)
    end
    return masters > 0 and answered * 2 <= masters
end

-- Counts the fresh replicas, and records when the master has last lost one. A replica that is loading has no offset,
-- and a tool that reads the stream has no port.
local function watch_replicas(replication, is_confirmed)
    local fresh, silence = 0, math.huge
    for seconds in string.gmatch(replication, ',port=[1-9]%d*,state=online,offset=[1-9]%d*,lag=(%d+)') do
        local lag = seconds * 1000
        fresh = fresh + (lag < USUAL_PAUSE and 1 or 0)
        silence = lag < USUAL_PAUSE and silence or math.min(silence, lag)
    end
    if fresh < state.fresh or state.doubted_at == 0 then
        -- A replica acknowledges once per second, and its lag is in whole seconds. The loss is no later than this.
        state.doubted_at = now - (silence <= LAPSE and silence - 2000 or 0)
    end
    if fresh >= state.replicas or is_confirmed and now > state.doubted_at + MAX_DOUBT then
        state.replicas, state.doubted_at = fresh, 0
    end
    state.fresh, may_be_cut_off = fresh, state.node_id and fresh < state.replicas and lacks_contact(state.doubted_at)
end

local function describe(has_left)
    local is_contested = state.promoted > 0 and not is_open and (state.absent_until > now or missing_clients() > 0)
    local reply = {
        'era', state.era_id, 'cause', state.cause_id or '', 'now', now, 'age', now - state.start,
        'open_for', now - state.opened_at, 'previous', state.previous_id or '', 'kept_at', state.kept_at,
        'is_open', is_open and 1 or 0, 'remaining', is_open and 0 or math.max(pause_end() - now, 0),
        'floor', math.max(state.floor - now, 0), 'awaited', state.awaited_id or '',
        'missing', missing_clients(), 'size', state.size, 'longest', state.longest,
        'policy', state.policy_id or '', 'evicted', state.evicted, 'harmless', state.harmless,
        'quiet', now - state.evicted_at, 'unlocked', recent_notes(), 'has_info', has_info and 1 or 0,
        'sees_restarts', has_info and state.run_id and 1 or 0, 'last_seen', last_seen,
        'fresh', state.fresh, 'replicas', has_info and state.replicas or 0, 'may_be_cut_off', may_be_cut_off and 1 or 0,
        'doubt', now - state.doubted_at, 'is_contested', is_contested and 1 or 0,
        'replication', state.replication_id or '', 'predecessor', predecessor, 'has_left', has_left and 1 or 0,
    }
    for i = 2, #reply, 2 do
        reply[i] = text(reply[i])
    end
    return reply
end

-- A step of the clock must not prolong a pause, or postpone a sweep.
local function clamp_times()
    local names = 'start opened_at read_at known_at evicted_at lock_evicted_at counted_at doubted_at'
    for name in string.gmatch(names, '%S+') do
        state[name] = math.min(state[name], now)
    end
    state.swept_at = state.swept_at <= now and state.swept_at or 0
    state.floor = math.min(state.floor, now + FLOOR)
    state.expected_until = math.min(state.expected_until, now + LAPSE + MAX_LEASE)
end

-- Returns true if each client that a server lists as active has an entry.
local function have_entries(clients)
    for id in string.gmatch(clients, '%S+') do
        if not parse_entry(redis.call('hget', roster, id)) then
            return false
        end
    end
    return true
end

-- node         the server's ID in its cluster, or empty
-- lease        the client's longest lease
-- checked      the era in which it has checked its holds, or empty if it has had none
-- is_expected  1 if it was in the last open roster that it has read, and has not left since
-- owed         for how long its lost guards may still be in use
-- ends         an era that must end, because the client has found a key missing, or ? for any
-- was_evicted  1 if the server has evicted one of its locks
-- report_*     after a reconnect: the time and the size of the last open roster that it has read,
--              and for how long the leases in that roster may still last
-- listed_in    the era in which it has found the `listed` clients to be the only active ones
-- replicas     the number of replicas that its master has lately had
-- is_confirmed 1 if it has evidence that this master has not been replaced
-- has_grace    1 if a failover grace covers its leases on a replaced master
-- Returns true if the client should not leave yet. It may have to follow a failover. In a new era, it must check in first,
-- so that it counts once among those that have returned, and repeats its releases.
local function read(node, lease, checked, is_expected, owed, ends, was_evicted, report_at, report_size, report_left,
                    listed_in, listed, replicas, is_confirmed, has_grace)
    local run_id, replication = field(info('server'), 'run_id'), info('replication')
    if is_foreign(node, replication) then
        redis.call('del', roster)
        state, is_open = load_state(), false
    end
    local cause = detect_loss(run_id, replication) or is_open and (ends == state.era_id or ends == '?') and 'removed'
    if cause then
        start_era(cause)
    end
    state.run_id, state.node_id = run_id or state.run_id, node ~= '' and node or nil
    state.replication_id = field(replication, 'master_replid') or state.replication_id
    predecessor = field(replication, 'master_replid2') or ''
    if not is_open then
        state.replicas = math.max(state.replicas, tonumber(replicas))
    end
    if has_info then
        watch_replicas(replication, is_confirmed == '1')
    end
    if was_evicted == '1' then
        state.lock_evicted_at, state.evicted_at = now, now
    end

    local seen, _, blocked_until = parse_entry(redis.call('hget', roster, client))
    local returns = checked ~= '' and checked ~= state.era_id
    if returns and is_expected == '1' and (cause or not seen or seen < state.start) then
        state.returned = state.returned + 1
    end
    if not is_open and tonumber(report_at) > state.known_at then
        state.known_at, state.expected = tonumber(report_at), tonumber(report_size)
        state.expected_until = now + report_left
    end
    -- A leaving client has nothing to restore, and may exit before its check.
    local blocks_for = not is_open and tonumber(returns and action == 'read' and lease or owed) or 0
    put_entry(client, now, tonumber(lease), blocks_for > 0 and now + blocks_for or 0)
    if seen then
        last_seen = seen
    else
        state.size = state.size + 1
    end
    state.longest = math.max(state.longest, tonumber(lease))

    local is_complete = listed_in == state.era_id and state.cause_id == 'missing' and have_entries(listed)
    if is_complete then
        state.floor = math.min(state.floor, now)
    end
    -- Only a sweep opens the era, because the sums are out of date without one.
    local has_finished = blocks_for == 0 and (blocked_until or 0) > 0 and state.floor <= now
    local interval = is_open and SWEEP_INTERVAL or SWEEP_INTERVAL_IN_PAUSE
    if now >= state.swept_at + interval or not is_open and (is_complete or has_finished) then
        sweep(cause, has_grace == '1')
        if not is_open and math.max(pause_end(), state.blocked_until) <= now then
            is_open, state.opened_at = true, now
        end
    end
    if state.policy_id and has_info then
        watch_evictions()
    end
    state.read_at = now
    save_state()
    local may_be_replaced = is_open and now < state.doubted_at + USUAL_PAUSE
    return returns or may_be_replaced and has_grace ~= '1'
end

if action == 'peek' then
    clamp_times()
    local run_id = field(info('server'), 'run_id')
    local has_ended = is_open and detect_loss(run_id, info('replication'))
    return state.era_id and not has_ended and describe() or run_id
end
redis.call('hdel', roster, 'leasehold:probe')
if action == 'note' then
    if state.era_id then
        -- The limit can cut a line, so only what follows a line feed is kept.
        local notes = '\n' .. recent_notes() .. '\n' .. text(now) .. ' ' .. client
        redis.call('hset', roster, 'unlocked', string.match(string.sub(notes, -MAX_NOTE_BYTES), '\n+(.*)') or '')
    end
    return nil
end
if not state.era_id and redis.call('hlen', roster) > 0 and not redis.call('hget', roster, 'open') then
    return redis.error_reply('DAMAGED the key is a hash without the field open')
end
-- A policy that evicts only keys with a TTL must not take a roster that is in use.
local may_expire, ttl = not string.find(state.policy_id or '', '^volatile'), redis.call('pttl', roster)
if ttl >= 0 and not may_expire then
    -- The documented ACL does not allow PERSIST.
    local fields = redis.call('hgetall', roster)
    redis.call('del', roster)
    for i = 1, #fields, 2 do
        redis.call('hset', roster, fields[i], fields[i + 1])
    end
end
clamp_times()
-- A client that leaves reads too, because the others may expect it to return.
local stays = read(unpack(ARGV, 4)) or action == 'read'
if not stays then
    redis.call('hdel', roster, client)
    sweep(false)
    save_state()
end
if state.size == 0 or may_expire and ttl < IDLE_TTL / 2 then
    redis.call('pexpire', roster, IDLE_TTL)
end
return describe(not stays)
