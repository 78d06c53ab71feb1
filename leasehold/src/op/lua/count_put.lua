-- Creates, updates or deletes the count of a semaphore or latch. Deduplicated.
-- KEYS[1]  the count
-- KEYS[2]  the idempotency key
-- ARGV[1]  1: only if the count is missing | 0: only if it exists | 2: unless it is positive
-- ARGV[2]  the new count, or empty to delete it
-- ARGV[3]  its TTL in ms, or 0 to keep the current one
-- ARGV[4]  TTL of the idempotency key in ms
-- ARGV[5]  channel
-- ARGV[6]  the payload to publish after a change, or empty to not publish
-- ARGV[7]  PUBLISH or SPUBLISH
-- reply    a string: the previous count, empty if there was none
local key, request_key = KEYS[1], KEYS[2]
local condition, count, ttl, request_ttl = ARGV[1], ARGV[2], ARGV[3], ARGV[4]
local channel, payload, publish_command = ARGV[5], ARGV[6], ARGV[7]

local previous, must_run = begin_update(key, request_key, request_ttl)
if not must_run then
    return previous
end
local is_set = previous ~= '' and (condition ~= '2' or tonumber(previous) > 0)
if is_set ~= (condition == '0') then
    return previous
end
local written
if count == '' then
    written = redis.pcall('del', key)
elseif ttl == '0' then
    written = redis.pcall('set', key, count, 'KEEPTTL')
else
    written = redis.pcall('set', key, count, 'PX', ttl)
end
if is_error(written) then
    discard_result(request_key)
    return written
end
if payload ~= '' then
    publish(publish_command, channel, payload)
end
return previous
