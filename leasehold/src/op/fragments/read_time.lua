-- Calls TIME. Some services refuse that in a script, with an error that names no command.
local function read_time()
    local time = redis.pcall('time')
    if time['err'] then
        time['err'] = time['err'] .. ' (this feature needs the TIME command in scripts)'
    end
    return time
end
