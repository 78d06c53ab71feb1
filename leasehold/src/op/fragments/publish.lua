-- Notifies the waiters of a release. Returns the script's reply: 1, or 2 if the ACL denied it.
local function publish(command, channel, payload)
    return is_error(redis.pcall(command, channel, payload)) and 2 or 1
end
