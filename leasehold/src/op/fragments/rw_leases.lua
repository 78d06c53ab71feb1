-- Shared by the read-write lock scripts: finds out how long other readers may hold the lock.
-- Their lease keys are not declared, and a missing one is no proof that the lease has expired: it
-- may be on another cluster node, or the reader may be an old Redisson that does not maintain it.
local NO_TTL, EXPIRED, UNKNOWN = -1, -2, -3
-- Limits on the work of one script: lease keys per hold, fields of a lock that is read in one
-- page, and fields per page of a larger lock.
local MAX_LEASES, SMALL_LOCK, PAGE = 1024, 128, 32

local function lease_key(prefix, field, index)
    return table.concat({prefix, field, ':rwlock_timeout:', format_integer(index)})
end

-- Returns the client id of a hold, or nil for Leasehold's own ids, which end in ten zeros.
local function foreign_client(field)
    return not string.find(field, '0000000000:', 1, true) and string.match(field, '^([^:]*):')
        or nil
end

-- Returns an error if `key` may be on another node. While a slot migrates, a node rejects a
-- multi-key command unless it has all of its keys.
local function locality_error(lock, key)
    local exists = redis.pcall('exists', lock, key)
    return is_error(exists) and exists
end

-- Returns the next cursor and a list of fields and values, or nil without the permission.
local function read_page(lock, cursor)
    local size = redis.pcall('hlen', lock)
    local small = type(size) == 'number' and size <= SMALL_LOCK
    local page = small and {'0', redis.pcall('hgetall', lock)}
        or redis.pcall('hscan', lock, cursor, 'count', PAGE)
    if not is_error(page) and not is_error(page[2]) then
        return page[1], page[2]
    end
end

local spare_lookups = 4 * MAX_LEASES
-- Returns the longest TTL among the lease keys of a hold, EXPIRED if it has none, or UNKNOWN
-- together with the error, if any, that prevented the lookup.
local function stored_lease(lock, prefix, field, value)
    local count = is_hold(field, value) and hold_count(value)
    if count and not foreign_client(field) then
        -- Leasehold keeps the longest lease in the first key.
        count = 1
    end
    if not count or count > MAX_LEASES or count - 1 > spare_lookups then
        return UNKNOWN
    end
    spare_lookups = spare_lookups - (count - 1)
    local longest = EXPIRED
    for index = 1, count do
        local key = lease_key(prefix, field, index)
        local ttl = redis.pcall('pttl', key)
        local failure = is_error(ttl) and ttl or ttl == EXPIRED and locality_error(lock, key)
        if failure then
            return UNKNOWN, failure
        end
        longest = math.max(longest, ttl)
    end
    return longest
end

-- Whether the lease keys of a hold are known to say when it ends.
local function maintains_lease_keys(prefix, field)
    local client = foreign_client(field)
    return not client or redis.pcall('hget', clients_key(prefix), client) == '1'
end

-- Records which foreign readers maintain lease keys, before a script extends the lock to `ttl`.
-- A crashed reader's field outlives its key only through such an extension, and the record then
-- tells it from a live reader that never had a key. Returns true if it saw no foreign reader.
local function record_clients(lock, prefix, ttl)
    -- For a name with a hash tag, Redisson 3.3 writes the same lease keys and never renews them.
    if string.find(lock, '{', 1, true) then
        return true
    end
    local cursor, fields = read_page(lock, '0')
    local key, any_foreign = clients_key(prefix), false
    for i = 1, fields and #fields or 0, 2 do
        any_foreign = any_foreign or foreign_client(fields[i]) ~= nil
    end
    if not fields or (cursor == '0' and not any_foreign) then
        return true
    end
    -- Creating the key while another node has it would make the slot migration fail.
    if locality_error(lock, key) or not record_size(key) then
        return
    end
    local lock_ttl = redis.call('pttl', lock)
    local explained = cursor ~= '0' or redis.call('hget', lock, 'mode') ~= 'read'
    local clients = {}
    for i = 1, any_foreign and #fields or 0, 2 do
        if fields[i] ~= 'mode' then
            local lease = stored_lease(lock, prefix, fields[i], fields[i + 1])
            local client = foreign_client(fields[i])
            explained = explained or lease == UNKNOWN or lock_ttl - lease <= 2 * TOLERANCE
            if client and lease > EXPIRED then
                clients[client] = true
            end
        end
    end
    -- If the lock outlasts all lease keys, a client has renewed the lock but not its key.
    for client in pairs(clients) do
        if redis.pcall('hget', key, client) ~= '0' then
            redis.pcall('hset', key, client, explained and '1' or '0')
        end
    end
    redis.pcall('pexpire', key, format_integer(math.max(lock_ttl, ttl)))
    return not any_foreign
end
