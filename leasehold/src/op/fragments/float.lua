-- Whether a string is a finite decimal number.
local function is_float(text)
    local number = #text <= 1024 and string.match(text, '^%-?%d[%d.eE+-]*$') and tonumber(text)
    return number and math.abs(number) < math.huge
end
