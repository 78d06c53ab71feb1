-- Deletes a client record. Idempotent.
-- KEYS[1]  the record
-- reply    1: deleted | 0: it did not exist
local record = KEYS[1]

return probe_hash(record) or redis.call('del', record)
