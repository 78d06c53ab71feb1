-- Attributes a command's error to `key` if the stored value caused it.
local function blame(key, reply, expected)
    local cause = string.match(reply['err'], 'WRONGTYPE') and 'type'
        or string.match(reply['err'], 'not an integer') and 'integer'
        or string.match(reply['err'], 'would overflow') and 'range'
    return cause and damaged(key, expected or cause) or reply
end
