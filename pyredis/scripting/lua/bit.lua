-- The `bit` library: 32-bit bitwise operations, compatible with Lua BitOp.
--
-- Lua 5.1 has no bitwise operators, and emulating them with arithmetic is slower than calling
-- Python. The arguments are validated here, so Python receives only one or two numbers.

local box = ...
local host, bad_argument = box.host, box.bad_argument
local ipairs, select, tonumber = ipairs, select, tonumber

local bit = {}

for _, name in ipairs{"tobit", "bnot", "bswap"} do
  local work = host["bit_" .. name]
  bit[name] = function(...)
    local a = ...
    return work(tonumber(a) or bad_argument(1, name, "number", select("#", ...), a))
  end
end

for _, name in ipairs{"lshift", "rshift", "arshift", "rol", "ror", "tohex"} do
  local work = host["bit_" .. name]
  bit[name] = function(...)
    local count, a, b = select("#", ...), ...
    a = tonumber(a) or bad_argument(1, name, "number", count, a)
    if count == 1 and name == "tohex" then b = 8 end
    return work(a, tonumber(b) or bad_argument(2, name, "number", count, b))
  end
end

for _, name in ipairs{"band", "bor", "bxor"} do
  local work, tobit = host["bit_" .. name], host.bit_tobit
  bit[name] = function(...)
    local count, a, b = select("#", ...), ...
    a = tonumber(a) or bad_argument(1, name, "number", count, a)
    if count < 2 then return tobit(a) end
    a = work(a, tonumber(b) or bad_argument(2, name, "number", count, b))
    if count == 2 then return a end
    local more = {select(3, ...)}
    for at = 3, count do
      b = more[at - 2]
      a = work(a, tonumber(b) or bad_argument(at, name, "number", count, b))
    end
    return a
  end
end

box.globals.bit = box.protect(bit)
