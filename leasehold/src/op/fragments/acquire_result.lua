-- Whether a string is the stored result of a semaphore acquire: a 32-bit number of permits.
local function is_acquire_result(text)
    return is_integer(text) and tonumber(text) >= 0 and tonumber(text) < 2 ^ 32
end
