-- The `struct` library: packs numbers and strings into bytes, and back, according to a format.
--
-- A format is a sequence of options. `<` and `>` select the byte order, and `!n` the alignment
-- (fields then start at multiples of their size, at most n). The other options are fields:
--
--     b B  h H  l L  T     integers of 1, 2, 8 and 8 bytes, signed or not; T is size_t
--     in In                an integer of n bytes (4 without n)
--     f d                  floats
--     s                    a string up to and with its NUL
--     cn                   n bytes; c0 packs a whole string, and unpacks as many bytes as the
--                          number before it says
--     x                    a byte of padding
--
-- In an integer longer than eight bytes, the extra bytes are written as zero and not read.
--
-- Source: Roberto Ierusalimschy's struct library for Lua 5.1, and the behaviour of Redis' copy.
-- Floats are packed and unpacked by Python.

local box = ...
local host, fail, bad_argument = box.host, box.fail, box.bad_argument
local select, tonumber, tostring, type, unpack = select, tonumber, tostring, type, unpack
local byte, char, find, match = string.byte, string.char, string.find, string.match
local rep, reverse, sub = string.rep, string.reverse, string.sub
local ceil, concat, floor, huge, min = math.ceil, table.concat, math.floor, math.huge, math.min

local SIZES = {b = 1, B = 1, h = 2, H = 2, l = 8, L = 8, T = 8, f = 4, d = 8, x = 1}
local INTEGER_BYTES_MAX = 32
local REUSED_BYTES_MAX = 100
local INT_MAX = 2147483647
local TWO32 = 4294967296

local function complain(at, name, problem)
  fail("bad argument #" .. at .. " to '" .. name .. "' (" .. problem .. ")")
end

-- Convert a string or number argument to a string.
local function text_of(value)
  local kind = type(value)
  return kind == "string" and value or kind == "number" and tostring(value) or nil
end

-- Formats

local function number_or(format, default)
  local digits, after = match(format.form, "^(%d+)()", format.at)
  if not digits then return default end
  format.at = after
  local number = tonumber(digits)
  if number > INT_MAX then fail("integral size overflow") end
  return number
end

local function control(format, option)
  if option == "<" then
    format.big = false
  elseif option == ">" then
    format.big = true
  elseif option == "!" then
    local alignment = number_or(format, 8)
    local power = 1
    while power < alignment do power = power * 2 end
    if power ~= alignment then fail("alignment " .. alignment .. " is not a power of 2") end
    format.alignment = alignment
  elseif option ~= " " and format.name ~= "size" then  -- struct.size ignores unknown options
    complain(1, format.name, "invalid format option '" .. option .. "'")
  end
end

-- Return the option and size of the next field, or nil at the end of the format.
local function read_field(format)
  while true do
    local option = sub(format.form, format.at, format.at)
    if option == "" then return nil end
    format.at = format.at + 1
    if option == "i" or option == "I" then
      local size = number_or(format, 4)
      if size > INTEGER_BYTES_MAX then
        fail("integral size " .. size .. " is larger than limit of " .. INTEGER_BYTES_MAX)
      end
      return option, size
    elseif option == "c" then
      return option, number_or(format, 1)
    elseif option == "s" or SIZES[option] then
      return option, SIZES[option] or 0
    end
    control(format, option)
  end
end

-- A *field* has its option, its size, and the state of the format after it. The fields of a short
-- format form a linked list, which is reused until the garbage collector takes it.
local starts = {}
for _, name in ipairs{"pack", "unpack", "size"} do
  starts[name] = setmetatable({}, {__mode = "v"})
end

local function start_of(name, form)
  local start = starts[name][form]
  if not start then
    start = {name = name, form = match(form, "^%Z*"), at = 1, big = false, alignment = 1}
    starts[name][form] = start
  end
  return start
end

-- Return the next field, which has no option at the end. It begins at a multiple of its `step`.
local function field_after(last)
  local field = {
    name = last.name, form = last.form, at = last.at, big = last.big, alignment = last.alignment,
  }
  local option, size = read_field(field)
  field.option, field.size, field.step = option, size, 1
  if option and option ~= "c" and size > 1 then field.step = min(size, field.alignment) end
  field.is_signed = option and find(option, "%l")
  if #field.form <= REUSED_BYTES_MAX then last.next = field end
  return field
end

-- Numbers

local CHARS = {}
for code = 0, 255 do CHARS[code] = char(code) end

local function packed_integer(number, size, big)
  if number ~= number or number == huge or number == -huge then number = -2 ^ 63 end
  number = number < 0 and number + -number % 1 or number - number % 1
  local text = ""
  for at = 1, size do
    local low = at <= 8 and number % 256 or 0
    text = big and CHARS[low] .. text or text .. CHARS[low]
    number = (number - low) / 256
  end
  return text
end

local function packed_float(number, size, big)
  local text
  if number == 0 and 1 / number < 0 then
    text = "\128" .. rep("\0", size - 1)  -- Python would get an integer, which has no -0
  else
    text = host.pack_float(number, size)
  end
  return big and text or reverse(text)
end

local function unpacked_integer(text, first, size, big, signed)
  local high, low = 0, 0  -- 32 bits each, so that the sum is rounded only once
  local read = size < 8 and size or 8
  for at = read, 1, -1 do
    local b = byte(text, big and first + size - at or first + at - 1)
    if at > 4 then high = high * 256 + b else low = low * 256 + b end
    if at == read and signed and b >= 128 then
      if at > 4 then high = high - 256 else low = low - 256 end
    end
  end
  return high * TWO32 + low
end

local function unpacked_float(text, first, size, big)
  local raw = sub(text, first, first + size - 1)
  return host.unpack_double(big and raw or reverse(raw))
end

-- The functions

local function pack(...)
  local form = text_of((...)) or bad_argument(1, "pack", "string", select("#", ...), (...))
  local field, values, given = start_of("pack", form), {...}, 1
  local pieces, total = {}, 0
  while true do
    field = field.next or field_after(field)
    local option, size, start = field.option, field.size, total + -total % field.step
    if not option then return concat(pieces) end
    if start > total then pieces[#pieces + 1] = rep("\0", start - total) end
    local piece
    if option == "x" then
      piece = "\0"
    else
      given = given + 1
      local value = values[given]
      if option == "c" or option == "s" then
        piece = text_of(value)
        if not piece then complain(given, "pack", "string expected, got " .. type(value)) end
        if option == "s" then
          piece = piece .. "\0"
        elseif size > 0 then
          if #piece < size then complain(given + 1, "pack", "string too short") end
          piece = sub(piece, 1, size)
        end
      else
        local number = tonumber(value)
        if not number then complain(given, "pack", "number expected, got " .. type(value)) end
        local packed = (option == "f" or option == "d") and packed_float or packed_integer
        piece = packed(number, size, field.big)
      end
    end
    pieces[#pieces + 1] = piece
    total = start + #piece
  end
end

local function unpack_text(...)
  local form, text, place = ...
  local count = select("#", ...)
  form = text_of(form) or bad_argument(1, "unpack", "string", count, form)
  text = text_of(text) or bad_argument(2, "unpack", "string", count, text)
  if place == nil then place = 1 end
  place = tonumber(place) or bad_argument(3, "unpack", "number", count, place)
  local position = (place < 0 and ceil(place) or floor(place)) - 1
  if position == -1 then complain(3, "unpack", "offset must be 1 or greater") end
  local field, values, found = start_of("unpack", form), {}, 0
  while true do
    field = field.next or field_after(field)
    local option, size, start = field.option, field.size, position + -position % field.step
    if not option then break end
    if option == "c" and size == 0 then
      size = values[found]
      if type(size) ~= "number" then fail("format 'c0' needs a previous size") end
      found = found - 1
      if size < 0 then complain(2, "unpack", "data string too short") end
    end
    if not (start >= 0 and start + size <= #text) then
      complain(2, "unpack", "data string too short")
    end
    local value
    if option == "s" then
      local nul = find(text, "%z", start + 1)
      if not nul then fail("unfinished string in data") end
      value, size = sub(text, start + 1, nul - 1), nul - start
    elseif option == "c" then
      value = sub(text, start + 1, start + size)
    elseif option == "f" or option == "d" then
      value = unpacked_float(text, start + 1, size, field.big)
    elseif option ~= "x" then
      value = unpacked_integer(text, start + 1, size, field.big, field.is_signed)
    end
    if option ~= "x" then
      found = found + 1
      values[found] = value
    end
    position = start + size
  end
  values[found + 1] = position + 1
  return unpack(values, 1, found + 1)
end

local function size_of(...)
  local form = text_of((...)) or bad_argument(1, "size", "string", select("#", ...), (...))
  local field, total = start_of("size", form), 0
  while true do
    field = field.next or field_after(field)
    local option, size, start = field.option, field.size, total + -total % field.step
    if not option then return total end
    if option == "s" or option == "c" and size == 0 then
      complain(1, "size", "option '" .. (option == "s" and "s" or "c0") .. "' has no fixed size")
    end
    total = start + size
  end
end

box.globals.struct = box.protect{pack = pack, unpack = unpack_text, size = size_of}
