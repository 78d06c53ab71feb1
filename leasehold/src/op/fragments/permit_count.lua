-- The expiry time that Redisson gives a permit without a lease. Later times mean the same.
local NEVER = 922337203685477

-- Parses a permit count: 0 for a missing key, false for an invalid one.
local function permit_count(text)
    if not text or text == '0' then
        return 0
    end
    local count = #text <= 17 and string.match(text, '^%-?[1-9]%d*$') and tonumber(text)
    return count and math.abs(count) < 9007199254740992 and count or false
end
