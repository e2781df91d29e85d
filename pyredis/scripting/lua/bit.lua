-- The `bit` library: 32-bit bitwise operations, compatible with Lua BitOp.
--
-- Lua 5.1 has no bitwise operators, and a call to Python costs more than this arithmetic. Each
-- argument is rounded half to even and wrapped to an unsigned *word*. Results are signed.

local box = ...
local host, bad_argument = box.host, box.bad_argument
local ipairs, select, tonumber = ipairs, select, tonumber
local byte, format, sub, upper = string.byte, string.format, string.sub, string.upper

local AND = host.and_table()  -- a & b for two bytes is at 256 * a + b + 1
local POWERS = {}
for exponent = 0, 31 do POWERS[exponent] = 2 ^ exponent end

local function word(number)
  if number < 2^51 and number > -2^51 then
    return (number + 1.5 * 2^52 - 1.5 * 2^52) % 2^32  -- the sum has no bits for a fraction
  end
  return host.huge_word(number)
end

local function band(a, b)
  local result, place = 0, 1
  while a > 0 and b > 0 do
    local low_a, low_b = a % 256, b % 256
    result = result + byte(AND, 256 * low_a + low_b + 1) * place
    a, b, place = (a - low_a) / 256, (b - low_b) / 256, place * 256
  end
  return result
end

local function rol(a, count)
  local shifted = a * POWERS[count % 32]
  local low = shifted % 2^32
  return low + (shifted - low) / 2^32
end

local function rshift(a, count)
  local shifted = a / POWERS[count % 32]
  return shifted - shifted % 1
end

local UNARY = {
  tobit = function(a) return a end,
  bnot = function(a) return 2^32 - 1 - a end,
  bswap = function(a) return band(rol(a, 8), 0x00ff00ff) + band(rol(a, 24), 0xff00ff00) end,
}
local SHIFTS = {
  lshift = function(a, count) return a * POWERS[count % 32] % 2^32 end,
  rshift = rshift,
  arshift = function(a, count) return rshift(a < 2^31 and a or a - 2^32, count) end,
  rol = rol,
  ror = function(a, count) return rol(a, -count) end,
}
-- The others follow from AND: a | b is a + b - (a & b), and a ^ b is a + b - 2 * (a & b).
local FACTORS = {band = {0, 1}, bor = {1, -1}, bxor = {1, -2}}

local bit = {}

for _, name in ipairs{"tobit", "bnot", "bswap"} do
  local work = UNARY[name]
  bit[name] = function(...)
    local a = ...
    a = work(word(tonumber(a) or bad_argument(1, name, "number", select("#", ...), a)))
    return a < 2^31 and a or a - 2^32
  end
end

for _, name in ipairs{"lshift", "rshift", "arshift", "rol", "ror"} do
  local work = SHIFTS[name]
  bit[name] = function(...)
    local a, b = ...
    a = word(tonumber(a) or bad_argument(1, name, "number", select("#", ...), a))
    a = work(a, word(tonumber(b) or bad_argument(2, name, "number", select("#", ...), b)))
    return a < 2^31 and a or a - 2^32
  end
end

-- The last digits of a number, in upper case if their count is negative.
function bit.tohex(...)
  local count, a, digits = select("#", ...), ...
  a = word(tonumber(a) or bad_argument(1, "tohex", "number", count, a))
  if count == 1 then digits = 8 end
  digits = word(tonumber(digits) or bad_argument(2, "tohex", "number", count, digits))
  local text = format("%04x%04x", rshift(a, 16), a % 2^16)
  if digits >= 2^31 then text, digits = upper(text), 2^32 - digits end
  return digits < 8 and sub(text, 9 - digits) or text
end

for _, name in ipairs{"band", "bor", "bxor"} do
  local of_sum, of_and = FACTORS[name][1], FACTORS[name][2]
  bit[name] = function(...)
    local count, a, b = select("#", ...), ...
    local all = count > 2 and {...}
    a = word(tonumber(a) or bad_argument(1, name, "number", count, a))
    for at = 2, count do
      if all then b = all[at] end
      b = word(tonumber(b) or bad_argument(at, name, "number", count, b))
      a = of_sum * (a + b) + of_and * band(a, b)
    end
    return a < 2^31 and a or a - 2^32
  end
end

box.globals.bit = box.protect(bit)
