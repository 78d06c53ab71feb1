-- Whether a hash field and its value are a hold id and a hold count.
local function is_hold(field, count)
    local id = '^%x%x%x%x%x%x%x%x%-%x%x%x%x%-%x%x%x%x%-%x%x%x%x%-%x%x%x%x%x%x%x%x%x%x%x%x:%-?%d+$'
    return field and string.match(field, id) and hold_count(count)
end
