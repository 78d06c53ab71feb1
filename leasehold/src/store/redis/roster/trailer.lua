-- Follows the acquires of a batch on a server that evicts keys. Read-only.
-- KEYS[1]  the roster
-- reply    {the open era or nil, the number of keys that the server has evicted}
local evicted = string.match(redis.call('info', 'stats'), '\nevicted_keys:(%d+)')
return {redis.call('hget', KEYS[1], 'open'), tonumber(evicted or 0)}
