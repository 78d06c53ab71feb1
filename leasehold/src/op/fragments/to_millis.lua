-- Converts a reply of TIME to Unix time in ms.
local function to_millis(time)
    return tonumber(time[1]) * 1000 + math.floor(tonumber(time[2]) / 1000)
end
