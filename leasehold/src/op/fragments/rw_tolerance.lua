-- How much longer than its longest lease a read-write lock may live, in ms.
local TOLERANCE = 100
