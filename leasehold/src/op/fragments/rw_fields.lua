local function is_reader_field(field)
    return field ~= 'mode' and string.sub(field, -6) ~= ':write'
end

-- Returns the fields and values of a read-write lock, or nil and an error.
local function rw_fields(lock)
    local size = redis.pcall('hlen', lock)
    if type(size) == 'number' and size > 100000 then
        return nil, damaged(lock, 'size')
    end
    local fields = redis.call('hgetall', lock)
    local valid = #fields == 0
    for i = 1, #fields, 2 do
        if fields[i] == 'mode' then
            valid = fields[i + 1] == 'read' or fields[i + 1] == 'write'
        elseif not is_hold(string.gsub(fields[i], ':write$', ''), fields[i + 1]) then
            valid = false
            break
        end
    end
    if not valid then
        return nil, damaged(lock, 'rwlock')
    end
    return fields
end
