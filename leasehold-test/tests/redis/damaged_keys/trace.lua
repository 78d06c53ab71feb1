-- Runs a script and reports what it did. The test substitutes the script for the placeholder.
-- ARGV     the script's arguments, then the damaged key and the damaged value
-- reply    commands run plus collection elements read; 1 if the script read the damage, else 0
local value = table.remove(ARGV)
local key = table.remove(ARGV)
local work, observed = 0, 0

local function traced(raises)
    return function(command, ...)
        -- Aborts a runaway script, which would otherwise block the server for good.
        assert(work < MAX_WORK)
        local reply = redis.pcall(command, ...)
        local items = type(reply) == 'table' and reply or {reply}
        items = command == 'hscan' and items[2] or items
        work = work + math.max(#items, 1)
        if ... == key then
            observed = items['err'] and 1 or observed
            for _, item in ipairs(items) do
                observed = item == value and 1 or observed
            end
        end
        assert(not (raises and items['err']))
        return reply
    end
end

pcall(function(redis)
SCRIPT
end, {call = traced(true), pcall = traced(false), error_reply = redis.error_reply})
return {work, observed}
