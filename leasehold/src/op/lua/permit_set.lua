-- Sets or changes the total number of permits of a semaphore, and notifies the waiters.
-- Not idempotent, except in the mode `all`. The semaphore loses any TTL, because nobody could restore this total.
-- Only `more` without a size keeps it, because the user may have set that TTL.
-- KEYS[1]  the available count
-- KEYS[2]  the acquired permits
-- ARGV[1]  new: set it if the semaphore is missing | all: set it | more: add to it
-- ARGV[2]  the number of permits
-- ARGV[3]  channel
-- ARGV[4]  PUBLISH or SPUBLISH
-- ARGV[5]  optional, for `more`: the total to assume for a missing semaphore
-- reply    1: done | 0: the mode is `new` and the semaphore exists
local count_key, permit_set = KEYS[1], KEYS[2]
local mode, permits, channel, publish_command = ARGV[1], ARGV[2], ARGV[3], ARGV[4]
local size = ARGV[5]

local stored = redis.pcall('get', count_key)
local acquired = redis.pcall('zcard', permit_set)
local read_error = is_error(stored) and stored or is_error(acquired) and acquired
local old_count, number = not read_error and permit_count(stored), tonumber(permits)
if old_count and belongs_to_alias(count_key, permit_set) then
    return probe_zset(permit_set) or damaged(count_key, 'alias')
end
-- The total includes the acquired permits.
if old_count and size and not stored then
    old_count = tonumber(size) - acquired
end
local new_count = old_count and (mode == 'more' and old_count + number or number - acquired)
if not old_count or math.abs(new_count) >= 9007199254740992 or mode == 'new' and stored then
    local failure = probe_zset(permit_set)
    if failure then
        return failure
    elseif not old_count then
        return read_error or damaged(count_key, 'permits')
    end
    if not stored or mode ~= 'new' then
        return damaged(count_key, 'range')
    elseif redis.call('pttl', count_key) >= 0 then
        set_forever(count_key, permit_set, old_count)
    end
    return 0
end
-- The first write must be one that a server at maxmemory rejects.
local written = mode == 'more' and stored and not size
    and redis.pcall('set', count_key, format_integer(new_count), 'keepttl')
    or set_forever(count_key, permit_set, new_count)
if is_error(written) then
    return written
end
local has_changed = (not stored or new_count ~= old_count) and (mode ~= 'more' or number > 0)
if has_changed or size and not stored then
    publish(publish_command, channel, has_changed and permits or size)
end
return 1
