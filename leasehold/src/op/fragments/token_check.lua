-- The end of `fencing_token`. `token` is a string or an error.
if ttl and is_minted and type(token) == 'string' then
    token = expire_token(key, token, token_floor, ttl) or token
end
if type(token) == 'table' then
    return blame(key, token, 'token'), true
elseif not is_integer(token) or tonumber(token) < 0 then
    return damaged(key, 'token'), true
end
return token
