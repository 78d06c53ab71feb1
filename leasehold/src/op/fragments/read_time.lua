-- Calls TIME. Some services refuse that in a script, with an error that names no command.
local function read_time()
    local time = redis.pcall('time')
    if time['err'] then
        time['err'] = string.format('%s (this feature needs TIME in scripts)', time['err'])
    end
    return time
end
