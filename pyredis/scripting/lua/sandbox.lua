-- The sandbox of a Lua state that runs client scripts.
--
-- Lua 5.1 cannot make a table read-only, so whatever scripts may read but not modify (the
-- libraries and the globals) is exposed through *proxies*: empty tables whose metatable looks
-- keys up in the real table and rejects assignments. The functions that bypass metatables
-- (rawset, table.insert, next ...) are wrapped to treat proxies as read-only tables. The real
-- tables are upvalues of this chunk, which are unreachable without the debug library.
--
-- Every client chunk gets `env`, the proxy of the real globals, as its environment. Lua's own
-- globals table is emptied. It must remain a plain table, because the bridge to Python looks
-- names up in it outside any protected call.
--
-- Crafted bytecode can escape any Lua 5.1 sandbox, so clients may load only source text. Compiled
-- chunks pass through `adapt`, in which Python rewrites a few instructions of the chunk's dump;
-- see `bytecode.py`.
--
-- Some functions of Lua 5.1.5 can be made to write out of bounds or overflow the C stack. These
-- are wrapped to validate their arguments first: unpack, the pattern matching functions,
-- string.rep and table.insert.
--
-- Memory. When it runs out, Lua raises an error that aborts whatever is running. It must not
-- abort a Python function midway, so Python is called only while a reserve is free (`room`).
--
-- Time. A count hook periodically asks the server whether the script may continue. If not, the
-- hook raises an error, which every function that can catch errors re-raises. The script thus
-- ends immediately, even inside our libraries.

local host, hook_interval, memory_limit_kb, deprecated_api = ...

local error, select, tostring, tonumber, type = error, select, tostring, tonumber, type
local rawget, rawset, next = rawget, rawset, next
local getmetatable, setmetatable, newproxy = getmetatable, setmetatable, newproxy
local pcall, xpcall, loadstring, unpack = pcall, xpcall, loadstring, unpack
local getfenv, setfenv, collectgarbage = getfenv, setfenv, collectgarbage
local byte, gsub, match, sub = string.byte, string.gsub, string.match, string.sub
local dump, concat = string.dump, table.concat
local getinfo, sethook = debug.getinfo, debug.sethook
local floor, max, min = math.floor, math.max, math.min

local INTERNAL = "=(redis)"  -- the source name of all internal chunks

local box = {host = host, memory_limit_kb = memory_limit_kb}

-- Proxies

local READONLY = "Attempt to modify a readonly table"

local real_of = {}

local function refuse() error(READONLY, 2) end

local function protect(real)
  local proxy = setmetatable({}, {__index = real, __newindex = refuse})
  real_of[proxy] = real
  return proxy
end

box.protect = protect

-- Errors

-- Real Redis has a light userdata here, which no Lua code can make.
local null = newproxy(true)
getmetatable(null).__tostring = function() return "userdata: (nil)" end
getmetatable(null).__metatable = false
box.null = null

local ended = false  -- the running script must stop; it cannot catch errors any more

-- Sanitize an error for a script, which must never see a Python object. A Python interrupt, such
-- as Ctrl-C, ends the script, and the server re-raises it afterwards.
local function shown(e)
  if type(e) ~= "userdata" or e == null then return e end
  if host.is_interrupt(e) then ended = true end
  return "internal error, see the server's log"
end

box.shown = shown

function box.bad_argument(at, name, expected, count, value)
  local got = count < at and "no value" or type(value)
  error("bad argument #" .. at .. " to '" .. name .. "' (" .. expected .. " expected, got "
    .. got .. ")", 3)
end

local bad_argument = box.bad_argument

-- Return the first non-internal frame at or above `level`, its level, and the last internal frame
-- before it. `thread`, if given, is a failed coroutine to inspect instead of the running one.
local function outside(level, thread)
  local function frame(at)
    if thread then return getinfo(thread, at, "Sln") end
    return getinfo(at + 2, "Sln")
  end
  local info, ours = frame(level), nil
  while info and (info.source == INTERNAL or info.what == "tail") do
    level, ours = level + 1, info
    info = frame(level)
  end
  return info, level, ours
end

-- Raise an error from any depth inside a library, attributed to the library's caller. Pass
-- `frames`, the number of library frames to skip, if it is known: inspecting a frame takes time
-- proportional to its depth.
function box.fail(message, frames)
  local _, level = outside(2 + (frames or 0))
  error(message, level)
end

-- For a message handler: return the innermost position in the client's own code.
function box.place()
  local info, level = outside(3)
  while info and info.currentline <= 0 do info, level = outside(level + 1) end
  return info
end

-- Correct the position in the message of an error raised at `level`. If it arose in an internal
-- function that replaces a C function, the message must name the calling position, or none if the
-- caller is a C function too.
local function placed(e, level, thread)
  e = shown(e)
  if type(e) ~= "string" or sub(e, 1, 8) ~= "(redis):" then return e end
  local info, at, ours = outside(level, thread)
  if at == level then info, at, ours = outside(level + 1, thread) end  -- raised by a C function
  local message = match(e, "^%(redis%):%d+: (.*)")
  if ours and ours.namewhat == "method" then  -- self is not counted as an argument
    message = gsub(message, "^bad argument #(%d+)", function(count)
      return "bad argument #" .. count - 1
    end)
  end
  if not info or info.currentline < 0 then return message end
  return info.short_src .. ":" .. info.currentline .. ": " .. message
end

-- The message handler of pcall and xpcall.
local function handler(e)
  local found = placed(e, 3)
  return found
end

-- Time

local ENDED = {err = "the script has been ended"}  -- the server supplies the client's message
local tick = host.tick
local hook

-- Ask the server whether to go on. It may serve other clients before it answers.
function hook()
  local answer = tick()
  if not answer or ended then return end  -- raise only once: the error cannot be caught
  if answer > 0 then return sethook(hook, "", answer) end
  ended = true
  error(ENDED, 0)
end

function box.watch() sethook(hook, "", hook_interval) end

function box.begin() ended = false end

-- End the running script.
function box.stop()
  ended = true
  error(ENDED, 0)
end

-- Memory

local STEP_KB = 1000  -- one such step of the collector takes about a millisecond

local function collect()
  for _ = 1, 2 do  -- the first cycle may have begun before references were dropped
    while not collectgarbage("step", STEP_KB) do hook() end
  end
end

-- Return whether `wanted_kb` fit in addition to the reserve, collecting garbage if necessary. A
-- collection must free an eighth of the memory, or the script would spend all its time
-- collecting.
local function room(wanted_kb)
  if collectgarbage("count") + wanted_kb <= memory_limit_kb then return true end
  collect()
  return collectgarbage("count") + wanted_kb <= memory_limit_kb * 7 / 8
end

box.room = room

function box.need(wanted_kb)
  if not room(wanted_kb) then error("not enough memory", 0) end
end

local need = box.need


local function with_reserve(work)
  return function(...)
    if collectgarbage("count") > memory_limit_kb then need(0) end
    return work(...)
  end
end

-- Exempt from the reserve check: redis.call does its own, and numbers need no memory.
local without_reserve = {
  call = true, call_table = true, clock = true, is_interrupt = true, random31 = true, tick = true,
}

for name, work in next, host do
  if not without_reserve[name] and not match(name, "^bit_[^t]") then
    host[name] = with_reserve(work)
  end
end

-- Fetch a list held by Python in slices, so that the script can be interrupted in between.
-- (Interning a string is slow in Lua when many others have the same hash.)
local SLICE = 100

function box.gather(items)
  local list = {}
  for at = 0, items - 1, SLICE do
    local slice = {host.slice(min(SLICE, items - at))}
    for place = 1, #slice do list[at + place] = slice[place] end
  end
  return list
end

-- Catching errors

-- pcall returns an error reply as a string, for scripts written before errors were tables.
local function settle(ok, ...)
  if ok then return true, ... end
  local e = shown((...))
  if ended then error(ENDED, 0) end
  if type(e) == "table" then
    local text = rawget(e, "err")
    if type(text) == "string" then return false, text end
  end
  return false, e
end

-- xpcall cannot pass arguments to the function, so they are stored here.
local waiting, waiting_count, waiting_1, waiting_2, waiting_3

local function call_waiting()
  local f, count, a, b, c = waiting, waiting_count, waiting_1, waiting_2, waiting_3
  waiting, waiting_1, waiting_2, waiting_3 = nil, nil, nil, nil
  if count == 1 then return f(a) end
  if count == 2 then return f(a, b) end
  if count == 3 then return f(a, b, c) end
  return f(unpack(a, 1, count))
end

local function protected_call(...)
  local count = select("#", ...) - 1
  if type((...)) ~= "function" then return settle(pcall(...)) end
  if count == 0 then return settle(xpcall((...), handler)) end
  waiting_count = count
  if count > 3 then
    waiting, waiting_1 = (...), {select(2, ...)}
  else
    waiting, waiting_1, waiting_2, waiting_3 = ...
  end
  return settle(xpcall(call_waiting, handler))
end

-- Clean up after a script, so that the next one has free memory and need not collect first.
local untidy_kb = memory_limit_kb / 4

function box.tidy()
  if waiting then  -- left by a pcall that overflowed the stack
    waiting, waiting_1, waiting_2, waiting_3 = nil, nil, nil, nil
  end
  if collectgarbage("count") <= untidy_kb then return end
  shown((select(2, pcall(collect))))
  local kept_kb = collectgarbage("count")  -- retained by cached scripts and functions
  untidy_kb = min(max(memory_limit_kb / 4, 1.5 * kept_kb), memory_limit_kb)
end

-- Run xpcall's handler after the stack is unwound. Lua would run it earlier, and for an error
-- raised by the hook still inside the hook, where nothing could interrupt it.
local function handled(theirs, ok, ...)
  if ok then return true, ... end
  if ended then error(ENDED, 0) end
  local done, value
  if type(theirs) == "function" then done, value = pcall(theirs, ...) end
  if not done then
    shown(value)
    value = "error in error handling"
  end
  if ended then error(ENDED, 0) end
  return false, value
end

-- Coroutines

local create, resume = coroutine.create, coroutine.resume

local function created(name, f)
  if type(f) ~= "function" then
    error("bad argument #1 to '" .. name .. "' (Lua function expected)", 3)
  end
  local co = create(f)
  sethook(co, hook, "", hook_interval)
  return co
end

-- Process the result of a resume. The stack of a failed coroutine can still be inspected.
local function resumed(co, ok, ...)
  if ok then return true, ... end
  local e = placed((...), 0, co)
  if ended then error(ENDED, 0) end
  return false, e
end

local function unwrapped(co, ok, ...)
  if ok then return ... end
  if ended then error(ENDED, 0) end
  local e = placed((...), 0, co)
  error(e, (type(e) == "string" or type(e) == "number") and 3 or 0)
end

local safe_coroutine = {
  create = function(f)
    local co = created("create", f)
    return co
  end,
  resume = function(co, ...)
    if type(co) ~= "thread" then
      error("bad argument #1 to 'resume' (coroutine expected)", 2)
    end
    return resumed(co, resume(co, ...))
  end,
  running = coroutine.running,
  status = coroutine.status,
  wrap = function(f)
    local co = created("wrap", f)
    return function(...)
      return unwrapped(co, resume(co, ...))
    end
  end,
  yield = coroutine.yield,
}

-- Loading of text

local globals = {}
local env = protect(globals)

-- Return the syntax error that a Lua without a bytecode loader reports for a binary chunk.
local function no_bytecode(name)
  local _, message = loadstring("\1", name)
  return (gsub(message, "char%(1%)", "char(27)"))
end

function box.compile(text, name)
  if byte(text, 1) == 27 then return nil, no_bytecode(name) end
  local chunk, message = loadstring(text, name)
  if not chunk then return nil, message end
  box.load_libraries(text)
  local code = dump(chunk)
  need(2 * #code / 1024)
  local adapted, line = host.adapt(code)
  if line == 0 then box.stop() end
  if not adapted then
    return nil, getinfo(chunk, "S").short_src .. ":" .. line
      .. ": a function with '...' can have no more than 7 named parameters"
  end
  return setfenv(loadstring(adapted), env)
end

local compile = box.compile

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

local metatable_of_env = protect{
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
}

local function safe_getmetatable(...)
  if select("#", ...) == 0 then
    error("bad argument #1 to 'getmetatable' (value expected)", 2)
  end
  local value = ...
  if value == env then return metatable_of_env end
  if type(value) == "table" and real_of[value] then return nil end
  return getmetatable(value)
end

local insert, foreach = table.insert, table.foreach
local LOWEST_PLACE = -1e6

local safe_table = {
  concat = table.concat,
  foreach = function(t, f) return foreach(real_of[t] or t, f) end,
  foreachi = table.foreachi,
  getn = table.getn,
  insert = function(t, ...)
    if type(t) ~= "table" then bad_argument(1, "insert", "table", 1, t) end
    if real_of[t] then error(READONLY, 0) end
    if select("#", ...) == 2 then
      -- The built-in shifts every index from this position on, even those without an element.
      local at = tonumber((...))
      if at and not (at > LOWEST_PLACE and at < 2 ^ 31) then
        error("bad argument #2 to 'insert' (position out of bounds)", 2)
      end
    end
    return insert(t, ...)
  end,
  maxn = table.maxn,
  remove = table.remove,
  setn = table.setn,
  sort = table.sort,
}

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

-- Math: random numbers come from the server, so that simulations are reproducible.

local safe_math = {}
for name, value in next, math do safe_math[name] = value end
local random31 = host.random31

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

-- The globals

local STACK_MAX = 8000  -- the maximum number of stack values of a C function
local INT_MIN, INT_MAX = -2 ^ 31, 2 ^ 31 - 1

globals._G = env
globals._VERSION = _VERSION
globals.assert = assert
globals.collectgarbage = safe_collectgarbage
globals.error = error
globals.gcinfo = gcinfo
globals.getmetatable = safe_getmetatable
globals.ipairs = ipairs
globals.load = load_pieces
globals.loadstring = load_text
globals.next = safe_next
globals.pairs = safe_pairs
globals.pcall = protected_call
globals.rawequal = rawequal
globals.rawget = function(t, key)
  if type(t) ~= "table" then bad_argument(1, "rawget", "table", 1, t) end
  return rawget(real_of[t] or t, key)
end
globals.rawset = function(t, key, value)
  if type(t) ~= "table" then bad_argument(1, "rawset", "table", 1, t) end
  if real_of[t] then error(READONLY, 0) end
  return rawset(t, key, value)
end
globals.select = select
globals.setmetatable = safe_setmetatable
globals.tonumber = tonumber
globals.tostring = tostring
globals.type = type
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
globals.xpcall = function(...)
  local f, theirs = ...
  if select("#", ...) < 2 then error("bad argument #2 to 'xpcall' (value expected)", 2) end
  return handled(theirs, xpcall(f, handler))
end

-- Strings

local safe_string = {}
for name, value in next, string do safe_string[name] = value end
local rep = string.rep

function safe_string.rep(...)
  -- The built-in loops once per copy before it fails, and the count hook cannot interrupt it.
  local text, count = ...
  if type(text) == "number" then text = tostring(text) end
  if type(text) == "string" and tonumber(count) then
    if text == "" then return "" end
    if #text * tonumber(count) > memory_limit_kb * 1024 then error("not enough memory", 2) end
  end
  return rep(...)
end

-- Lua matches patterns recursively, one level per repetition operator. The C stack holds about
-- 50,000 levels.
local PATTERN_BYTES_FREE, REPETITIONS_MAX = 10000, 5000

local function check_pattern(pattern)
  local _, repetitions = gsub(pattern, "[*+?-]", "")
  if repetitions > REPETITIONS_MAX then error("pattern too complex", 3) end
end

-- An error names a function by the variable that holds it, hence four functions and no loop.
local find, gmatch = string.find, string.gmatch

function safe_string.find(...)
  local _, pattern, _, plain = ...
  if type(pattern) == "string" and #pattern > PATTERN_BYTES_FREE and not plain then
    check_pattern(pattern)
  end
  return find(...)
end

function safe_string.match(...)
  local _, pattern = ...
  if type(pattern) == "string" and #pattern > PATTERN_BYTES_FREE then check_pattern(pattern) end
  return match(...)
end

function safe_string.gmatch(...)
  local _, pattern = ...
  if type(pattern) == "string" and #pattern > PATTERN_BYTES_FREE then check_pattern(pattern) end
  return gmatch(...)
end

function safe_string.gsub(...)
  local _, pattern = ...
  if type(pattern) == "string" and #pattern > PATTERN_BYTES_FREE then check_pattern(pattern) end
  return gsub(...)
end

globals.coroutine = protect(safe_coroutine)
globals.math = protect(safe_math)
local clock = host.clock
globals.os = protect{clock = function() return clock() end}
globals.string = protect(safe_string)
globals.table = protect(safe_table)
debug.getmetatable("").__index = safe_string
debug.getmetatable("").__metatable = protect{__index = globals.string}
setmetatable(globals, {__index = real_of[metatable_of_env].__index})

-- lua-enable-deprecated-api. Internal functions are recognised by their shared environment.
if deprecated_api then
  local internal_env = getfenv(1)

  function globals.getfenv(f)
    if type(f) == "number" and f > 0 then f = f + 1 end
    local found = getfenv(f or 2)
    return found == internal_env and env or found
  end

  function globals.setfenv(f, new)
    if type(new) ~= "table" then bad_argument(2, "setfenv", "table", 2, new) end
    if type(f) == "number" and f > 0 then f = f + 1 end
    if f == 0 or getfenv(f) == internal_env then
      error("'setfenv' cannot change environment of given object", 2)
    end
    return setfenv(f, new)
  end

  function globals.newproxy(of)
    -- A metatable could have a finalizer, which would run outside any script.
    if of then error("newproxy with a metatable is not available", 2) end
    return newproxy(false)
  end
end

-- Replace the visible globals while a library is being loaded.
function box.show_globals(others)
  box.loading = others ~= nil
  getmetatable(env).__index = others or globals
  real_of[env] = others or globals
end

box.globals = globals
return box
