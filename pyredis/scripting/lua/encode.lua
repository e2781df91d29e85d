-- Encodes a script's result as RESP, so that Python does not have to traverse Lua tables.
--
-- Each encoder appends to `out`, which has `size` pieces, and returns the new size. `room` is the
-- nesting that is still allowed.

local box = ...
local host, take_buffer, join_buffer = box.host, box.take_buffer, box.join_buffer
local type, rawget, next, getmetatable, setmetatable = type, rawget, next, getmetatable, setmetatable
local format, gsub, sub = string.format, string.gsub, string.sub

local resp3, has_booleans  -- the client's protocol is RESP3; the script's is

-- Return a table of the lines for all numbers. As in Redis, those of small ones are shared.
local function lines(form)
  return setmetatable({}, {
    __index = function(known, number)
      local line = format(form, number)
      if number >= 0 and number < 256 and number % 1 == 0 then known[number] = line end
      return line
    end,
  })
end

local INTEGERS, BULK_HEADS, ARRAY_HEADS = lines(":%d\r\n"), lines("$%d\r\n"), lines("*%d\r\n")

local function bulk(text) return BULK_HEADS[#text] .. text .. "\r\n" end

local function one_line(text)
  return (gsub(text, "[\r\n]", " "))
end

local encode

-- Each aggregate writes its header last, once the number of elements is known.
local function encode_map(out, size, map, room)
  local head, count = size + 1, 0
  out[head], size = "", head
  for key, value in next, map do
    size = encode(out, encode(out, size, key, room), value, room)
    count = count + 1
  end
  out[head] = resp3 and format("%%%d\r\n", count) or ARRAY_HEADS[2 * count]
  return size
end

local function encode_set(out, size, set, room)
  local head, count = size + 1, 0
  out[head], size = "", head
  for key in next, set do
    size = encode(out, size, key, room)
    count = count + 1
  end
  out[head] = resp3 and format("~%d\r\n", count) or ARRAY_HEADS[count]
  return size
end

local function encode_array(out, size, array, room)
  local head, count = size + 1, 0
  out[head], size = "", head
  local item = array[1]
  while item ~= nil do
    size = encode(out, size, item, room)
    count = count + 1
    item = array[count + 1]
  end
  out[head] = ARRAY_HEADS[count]
  return size
end

local function single(out, size, wire)
  out[size + 1] = wire
  return size + 1
end

-- Metamethods must not run. Copying the rare table that has some is cheaper than rawget on all.
local function without_metatable(value)
  local copy = {}
  for key, item in next, value do copy[key] = item end
  return copy
end

-- A table with a special field encodes a reply of that type. Fields are tested in Redis' order.
local function encode_table(out, size, value, room)
  if getmetatable(value) ~= nil then value = without_metatable(value) end
  local field = value.err
  if field and type(field) == "string" then
    field = one_line(field)
    host.count_error(field, value.ignore_error_stats_update and true or false)
    return single(out, size, "-" .. field .. "\r\n")
  end
  field = value.ok
  if field and type(field) == "string" then
    return single(out, size, "+" .. one_line(field) .. "\r\n")
  end
  field = value.double
  if field and type(field) == "number" then
    local text = field == 0 and 1 / field < 0 and "-0" or host.double_text(field)
    return single(out, size, resp3 and "," .. text .. "\r\n" or bulk(text))
  end
  field = value.map
  if field and type(field) == "table" then return encode_map(out, size, field, room - 3) end
  field = value.set
  if field and type(field) == "table" then return encode_set(out, size, field, room - 3) end
  field = value.big_number
  if field and type(field) == "string" then
    field = one_line(field)
    return single(out, size, resp3 and "(" .. field .. "\r\n" or bulk(field))
  end
  field = value.verbatim_string
  if field and type(field) == "table" then
    local text, kind = rawget(field, "string"), rawget(field, "format")
    if type(text) == "string" and type(kind) == "string" then
      if not resp3 then return single(out, size, bulk(text)) end
      kind = sub(kind .. "   ", 1, 3)
      return single(out, size, format("=%d\r\n", #text + 4) .. kind .. ":" .. text .. "\r\n")
    end
  end
  return encode_array(out, size, value, room - 1)
end

function encode(out, size, value, room)
  local kind, wire = type(value), nil
  if kind == "string" then
    out[size + 1], out[size + 2] = BULK_HEADS[#value], value
    size, wire = size + 2, "\r\n"
  elseif kind == "number" then
    wire = value >= 2^63 and ":9223372036854775807\r\n" or INTEGERS[value]  -- C's cast would wrap
  elseif kind == "table" then
    if room > 0 then return encode_table(out, size, value, room) end
    host.count_error("ERR reached lua stack limit", false)
    wire = "-ERR reached lua stack limit\r\n"
  elseif kind == "boolean" and has_booleans and resp3 then
    wire = value and "#t\r\n" or "#f\r\n"
  elseif value == true or (value == false and has_booleans) then
    wire = value and ":1\r\n" or ":0\r\n"
  else
    wire = resp3 and "_\r\n" or "$-1\r\n"
  end
  out[size + 1] = wire
  return size + 1
end

-- The maximum nesting of a reply. Redis has Lua stack for this many arrays; a map uses three
-- times as much.
local ROOM = 7995

return function(value, is_client_resp3, is_script_resp3)
  resp3, has_booleans = is_client_resp3, is_script_resp3
  local out = take_buffer()
  return join_buffer(out, encode(out, 0, value, ROOM))
end
