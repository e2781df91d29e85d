-- The `math` and `os` libraries. Random numbers and the clock come from the server, so that
-- simulations are reproducible.

local box = ...
local host, bad_argument = box.host, box.bad_argument
local error, select, tonumber, floor = error, select, tonumber, math.floor

local safe_math = {}
for name, value in next, math do safe_math[name] = value end
local random31, clock = host.random31, host.clock

function safe_math.random(...)
  local count = select("#", ...)
  local low, high = ...
  local r = (random31() % 2147483647) / 2147483647
  if count == 0 then return r end
  if count > 2 then error("wrong number of arguments", 2) end
  low = tonumber(low) or bad_argument(1, "random", "number", count, low)
  if count == 1 then
    low, high = 1, floor(low)
    if not (low <= high) then error("bad argument #1 to 'random' (interval is empty)", 2) end
  else
    high = tonumber(high) or bad_argument(2, "random", "number", count, high)
    low, high = floor(low), floor(high)
    if not (low <= high) then error("bad argument #2 to 'random' (interval is empty)", 2) end
  end
  return floor(r * (high - low + 1)) + low
end

function safe_math.randomseed(...)
  local seed = tonumber((...)) or bad_argument(1, "randomseed", "number", select("#", ...), (...))
  host.seed(seed)
end

box.globals.math = box.protect(safe_math)
box.globals.os = box.protect{clock = function() return clock() end}
