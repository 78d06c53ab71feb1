-- Calls TIME. Some services refuse that in a script, with an error that names no command.
local function read_time()
    local time = redis.pcall('time')
    if time['err'] then
        time['err'] = table.concat({time['err'], ' (this feature needs TIME in scripts)'})
    end
    return time
end
