-- The lowest token that the clock allows, and its text. All tokens of one script call share them.
local token_floor, token_floor_text
