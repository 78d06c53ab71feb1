-- Parses a hold count: 0 for a missing field, false for an invalid one.
local function hold_count(text)
    if not text or text == '1' then
        return text and 1 or 0
    end
    local count = #text <= 10 and string.match(text, '^[1-9]%d*$') and tonumber(text)
    return count and count < 2147483648 and count or false
end
