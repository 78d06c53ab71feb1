-- Reads a counter, semaphore or latch.
-- KEYS[1]  the number
-- ARGV[1]  1: an integer | 0: a float
-- reply    a string: the number | nil: the key is missing
local key = KEYS[1]
local integer = ARGV[1] == '1'

return read_number(key, integer)
