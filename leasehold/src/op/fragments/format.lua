-- Formats an integer in full. Lua's own conversion would round it to 14 digits.
local function format_integer(number)
    return string.format('%.0f', number)
end
