-- The semaphores x and {x} have one set of permits, so only one of them may have permits in it.
-- Returns true if the permit `id`, or else the first one in the set, belongs to the other name.
local function belongs_to_alias(count_key, permit_set, id)
    local alias, alias_mark = string.sub(permit_set, 1, -1 - #':timeout'), 2
    if alias == count_key then
        alias, alias_mark = string.match(count_key, '^{([^{}]+)}$'), 1
    end
    if not alias then
        return false
    end
    local permit = id or redis.pcall('zrangebyscore', permit_set, '-inf', '+inf', 'limit', 0, 1)[1]
    if not permit or math.floor((string.byte(permit, 12) or 0) / 64) ~= alias_mark then
        return false
    end
    -- Another library's random ID can have any mark, so the alias must also exist. Its key is not
    -- declared, because an ACL may deny it. A denied command would be logged as a violation.
    local may_read = redis.acl_check_cmd == nil or redis.acl_check_cmd('get', alias)
    local count = may_read and redis.pcall('get', alias)
    return type(count) == 'string' and permit_count(count) ~= false
end
