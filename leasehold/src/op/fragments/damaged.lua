-- Builds the error for a damaged key: its position in KEYS, and what it should have stored.
local function damaged(key, expected)
    for index, name in ipairs(KEYS) do
        if name == key then
            return {['err'] = table.concat({'DAMAGED', index, expected}, ' ')}
        end
    end
end
