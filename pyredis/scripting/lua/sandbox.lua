-- The sandbox of a Lua state that runs client scripts.
--
-- Lua 5.1 cannot make a table read-only, so whatever scripts may read but not modify (the
-- libraries and the globals) is exposed through *proxies*: empty tables whose metatable looks
-- keys up in the real table and rejects assignments. The functions that bypass metatables
-- (rawset, table.insert, next ...) are wrapped in `base.lua` and `table.lua` to treat proxies as
-- read-only tables. The real tables are upvalues, which are unreachable without the debug library.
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

local host_function, hook_interval, memory_limit_kb = ...

local error, select, tostring, tonumber, type = error, select, tostring, tonumber, type
local getmetatable, setmetatable = getmetatable, setmetatable
local pcall, loadstring, setfenv, collectgarbage = pcall, loadstring, setfenv, collectgarbage
local byte, gsub, match, dump = string.byte, string.gsub, string.match, string.dump
local getinfo, sethook = debug.getinfo, debug.sethook
local max, min, concat, used_kb = math.max, math.min, table.concat, gcinfo

local INTERNAL = "=(redis)"  -- the source name of all internal chunks

-- The server's functions. These three must work when memory is short; see "Memory" for the others.
local host = {
  call_table = host_function("call_table"),
  is_interrupt = host_function("is_interrupt"),
  tick = host_function("tick"),
}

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

box.protect, box.real_of, box.READONLY = protect, real_of, READONLY

-- Errors

-- Real Redis has a light userdata here, which no Lua code can make.
local null = newproxy(true)
getmetatable(null).__tostring = function() return "userdata: <opaque>" end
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

box.outside = outside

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

-- Install the hook in the main thread, or in the coroutine `thread`.
function box.watch(thread)
  if thread then return sethook(thread, hook, "", hook_interval) end
  sethook(hook, "", hook_interval)
end

function box.begin() ended = false end

-- End the running script.
function box.stop()
  ended = true
  error(ENDED, 0)
end

-- Whatever catches an error calls this, so that a script cannot catch its own end.
function box.stop_if_ended()
  if ended then error(ENDED, 0) end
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
  if used_kb() + wanted_kb <= memory_limit_kb then return true end
  collect()
  return used_kb() + wanted_kb <= memory_limit_kb * 7 / 8
end

box.room = room

function box.need(wanted_kb)
  if not room(wanted_kb) then error("not enough memory", 0) end
end

local need = box.need

local function with_reserve(work)
  return function(...)
    if used_kb() > memory_limit_kb then need(0) end
    return work(...)
  end
end

local reserved_host_function = with_reserve(host_function)

-- Each of the server's other functions is fetched at its first use.
setmetatable(host, {
  __index = function(_, name)
    local work = reserved_host_function(name)
    -- A function that returns a number needs no memory.
    local is_numeric = name == "clock" or name == "random31" or name == "huge_word"
    if not is_numeric then work = with_reserve(work) end
    host[name] = work
    return work
  end,
})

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

-- Growing a table costs more than encoding a short text, so the encoders reuse their buffer of
-- pieces. That of a long text, or of one that failed, is left to the collector.
local SPARE_MAX_BYTES = 1024
local spare_buffer

function box.take_buffer()
  local buffer = spare_buffer or {}
  spare_buffer = nil
  return buffer
end

-- Return the first `size` pieces of a buffer as one string, and give the buffer back.
function box.join_buffer(buffer, size)
  local text = concat(buffer, "", 1, size)
  if #text <= SPARE_MAX_BYTES then spare_buffer = buffer end
  return text
end

-- Clean up after a script, so that the next one has free memory and need not collect first.
local untidy_kb = memory_limit_kb / 4

function box.tidy()
  if box.clear_pcall then box.clear_pcall() end
  if used_kb() <= untidy_kb then return end
  shown((select(2, pcall(collect))))
  local kept_kb = used_kb()  -- retained by cached scripts and functions
  untidy_kb = min(max(memory_limit_kb / 4, 1.5 * kept_kb), memory_limit_kb)
end

-- Loading of text

local globals = {}
local env = protect(globals)

-- Return the syntax error that a Lua without a bytecode loader reports for a binary chunk.
local function no_bytecode(name)
  local _, message = loadstring("\1", name)
  return (gsub(message, "char%(1%)", "char(27)"))
end

box.no_bytecode = no_bytecode

function box.compile(text, name)
  if byte(text, 1) == 27 then return nil, no_bytecode(name) end
  local chunk, message = loadstring(text, name)
  if not chunk then return nil, message end
  box.load_globals(text)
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

-- The globals that need no wrapper. `boot.lua` lists the chunks that add the others.

globals._G = env
globals._VERSION = _VERSION
globals.assert = assert
globals.error = error
globals.gcinfo = gcinfo
globals.ipairs = ipairs
globals.rawequal = rawequal
globals.select = select
globals.tonumber = tonumber
globals.type = type

-- An address would help to attack the process, and would differ between the runs of a simulation.
function globals.tostring(...)
  if select("#", ...) == 0 then error("bad argument #1 to 'tostring' (value expected)", 2) end
  local text, kind = tostring(...), type((...))
  if kind == "string" or kind == "number" or type(text) ~= "string" then return text end
  return (gsub(text, "^" .. kind .. ": %x[%xx]+$", kind .. ": <opaque>"))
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

safe_string.gfind = safe_string.gmatch  -- its name in Lua 5.0

function safe_string.gsub(...)
  local _, pattern = ...
  if type(pattern) == "string" and #pattern > PATTERN_BYTES_FREE then check_pattern(pattern) end
  return gsub(...)
end

globals.string = protect(safe_string)
debug.getmetatable("").__index = safe_string
debug.getmetatable("").__metatable = protect{__index = globals.string}

setmetatable(globals, {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
})

-- Replace the visible globals while a library is being loaded.
function box.show_globals(others)
  box.loading = others ~= nil
  getmetatable(env).__index = others or globals
  real_of[env] = others or globals
end

box.globals, box.env = globals, env
return box
