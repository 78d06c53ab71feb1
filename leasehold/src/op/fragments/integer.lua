-- Whether a string is a 64-bit integer as Redis writes it.
local function is_integer(text)
    local digits = #text <= 20 and string.match(text, '^%-?([1-9]%d*)$')
    local limit = digits == text and '9223372036854775807' or '9223372036854775808'
    return text == '0' or digits and (#digits < 19 or #digits == 19 and digits <= limit)
end
