-- The functions of Lua's base library that need a wrapper, except those in `catching.lua`.

local box = ...
local globals, env, real_of, READONLY = box.globals, box.env, box.real_of, box.READONLY
local bad_argument, compile, no_bytecode = box.bad_argument, box.compile, box.no_bytecode
local error, select, tostring, tonumber, type = error, select, tostring, tonumber, type
local rawget, rawset, next, pcall, unpack = rawget, rawset, next, pcall, unpack
local getmetatable, setmetatable, collectgarbage = getmetatable, setmetatable, collectgarbage
local byte, concat = string.byte, table.concat

-- Loading of text

local function load_text(...)
  local text, name = ...
  if type(text) == "number" then text = tostring(text) end
  if type(text) ~= "string" then
    bad_argument(1, "loadstring", "string", select("#", ...), text)
  end
  if name ~= nil and type(name) ~= "string" then
    bad_argument(2, "loadstring", "string", 2, name)
  end
  return compile(text, name or text)
end

local function load_pieces(f, name)
  if type(f) ~= "function" then bad_argument(1, "load", "function", 1, f) end
  local pieces = {}
  while true do
    local piece = f()
    if piece == nil or piece == "" then break end
    if type(piece) ~= "string" then return nil, "reader function must return a string" end
    if #pieces == 0 and byte(piece, 1) == 27 then return nil, no_bytecode(name or "=(load)") end
    pieces[#pieces + 1] = piece
  end
  return compile(concat(pieces), name or "=(load)")
end

-- Wrappers for the functions that would bypass a proxy

local function safe_next(t, key)
  if type(t) ~= "table" then bad_argument(1, "next", "table", 1, t) end
  return next(real_of[t] or t, key)
end

local function safe_pairs(t)
  if type(t) ~= "table" then bad_argument(1, "pairs", "table", 1, t) end
  return real_of[t] and safe_next or next, t, nil
end

local function safe_setmetatable(t, mt)
  if real_of[t] then error(READONLY, 0) end
  if type(t) ~= "table" then bad_argument(1, "setmetatable", "table", 1, t) end
  if mt ~= nil and type(mt) ~= "table" then
    error("bad argument #2 to 'setmetatable' (nil or table expected)", 2)
  end
  if getmetatable(t) ~= nil and not pcall(setmetatable, t, mt) then
    error("cannot change a protected metatable", 2)
  end
  return setmetatable(t, mt)
end

local metatable_of_env = box.protect{__index = getmetatable(globals).__index}

local function safe_getmetatable(...)
  if select("#", ...) == 0 then
    error("bad argument #1 to 'getmetatable' (value expected)", 2)
  end
  local value = ...
  if value == env then return metatable_of_env end
  if type(value) == "table" and real_of[value] then return nil end
  return getmetatable(value)
end

-- Stopping or detuning the collector would outlast the script, so these options do nothing.
local tuning = {stop = 0, restart = 0, setpause = 200, setstepmul = 200}

local function safe_collectgarbage(option, argument)
  if option == nil then option = "collect" end
  if option == "count" or option == "collect" or option == "step" then
    return collectgarbage(option, tonumber(argument) or 0)
  end
  if tuning[option] then return tuning[option] end
  error("bad argument #1 to 'collectgarbage' (invalid option '" .. tostring(option) .. "')", 2)
end

-- The globals

local STACK_MAX = 8000  -- the maximum number of stack values of a C function
local INT_MIN, INT_MAX = -2 ^ 31, 2 ^ 31 - 1

globals.collectgarbage = safe_collectgarbage
globals.getmetatable = safe_getmetatable
globals.load = load_pieces
globals.loadstring = load_text
globals.next = safe_next
globals.pairs = safe_pairs
globals.setmetatable = safe_setmetatable
globals.rawget = function(t, key)
  if type(t) ~= "table" then bad_argument(1, "rawget", "table", 1, t) end
  return rawget(real_of[t] or t, key)
end
globals.rawset = function(t, key, value)
  if type(t) ~= "table" then bad_argument(1, "rawset", "table", 1, t) end
  if real_of[t] then error(READONLY, 0) end
  return rawset(t, key, value)
end
globals.unpack = function(...)
  local t, first, last = ...
  if first ~= nil or last ~= nil then
    -- The built-in truncates both bounds to 32 bits and computes the number of results in 32
    -- bits, without checking for overflow.
    first, last = tonumber(first) or 1, tonumber(last) or type(t) == "table" and #t or 0
    if not (first >= INT_MIN and first <= INT_MAX and last >= INT_MIN and last <= INT_MAX
      and last - first < STACK_MAX) then
      error("too many results to unpack", 2)
    end
  end
  return unpack(...)
end
