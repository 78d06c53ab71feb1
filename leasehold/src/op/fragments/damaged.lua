-- Builds the error for a damaged key: its position in KEYS, and what it should have stored.
local function damaged(key, expected)
    for index, name in ipairs(KEYS) do
        if name == key then
            return {['err'] = string.format('DAMAGED %d %s', index, expected)}
        end
    end
end
