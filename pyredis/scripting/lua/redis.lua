-- The `redis` table, and the code that runs a script.
--
-- A call is passed to Python unchanged. The result is either one plain value (a string, an
-- integer, false for null, or a table that Python built for a nested reply), or a tag followed by
-- data: the text of a status or error, which becomes a table here, or the elements of a short
-- list. A large reply is held in Python until Lua has memory for it.
--
-- A script's result that is not a plain value is encoded as RESP by `encode.lua`.

local box = ...
local host, shown, globals = box.host, box.shown, box.globals
local memory_limit_kb = box.memory_limit_kb
local error, select, tostring, tonumber, type = error, select, tostring, tonumber, type
local rawget, pcall, xpcall, unpack, used_kb = rawget, pcall, xpcall, unpack, gcinfo
local gsub, find, concat = string.gsub, string.find, table.concat
local ceil, floor = math.ceil, math.floor
local call_table = host.call_table
local begin, tidy = box.begin, box.tidy

-- Calls

local STATUS, ERROR, LIST, WAITING = 1, 2, 3, 4  -- a fifth tag terminates the script
local NO_MEMORY = "ERR not enough memory"

-- Fetch a reply held in Python, given its size in kB and, for a long flat list, its length.
local function fetched(wanted_kb, items)
  if not box.room(wanted_kb) then return nil end
  if items == 0 then return host.take() end
  return box.gather(items)
end

local function deliver(a, b, ...)
  if b == nil then return a end
  if a == STATUS then return {ok = b} end
  if a == LIST then return {...} end
  if a == WAITING then
    local value = fetched(b, ...)
    if value ~= nil then return value end
    a, b = ERROR, NO_MEMORY
  end
  if a == ERROR then error({err = b, ignore_error_stats_update = true}, 0) end
  box.stop()
end

local function deliver_tame(a, b, ...)
  if b == nil then return a end
  if a == STATUS then return {ok = b} end
  if a == LIST then return {...} end
  if a == WAITING then
    local value = fetched(b, ...)
    if value ~= nil then return value end
    a, b = ERROR, NO_MEMORY
  end
  if a == ERROR then return {err = b, ignore_error_stats_update = true} end
  box.stop()
end

local redis = {}

-- The server's function for each command, by the name as a script spells it. Scripts can vary the
-- case of a name, so the number of spellings is limited.
local SPELLINGS_MAX = 2000
local spellings = 0

local commands = setmetatable({}, {
  __index = function(known, name)
    local command = type(name) == "string" and spellings < SPELLINGS_MAX and host.command(name)
    if command then known[name], spellings = command, spellings + 1 end
    return command
  end,
})

-- A call into Python is quadratic in its number of arguments, so many are passed as a table.
local MANY = 50

function redis.call(...)
  if used_kb() > memory_limit_kb then box.need(0) end
  local command, words = commands[(...)], select("#", ...)
  if command and words <= MANY then return deliver(command(select(2, ...))) end
  return deliver(call_table({...}, words))
end

function redis.pcall(...)
  if used_kb() > memory_limit_kb then box.need(0) end
  local command, words = commands[(...)], select("#", ...)
  if command and words <= MANY then return deliver_tame(command(select(2, ...))) end
  return deliver_tame(call_table({...}, words))
end

-- The other functions

-- Raise an error of the API itself: a table, without a source position.
local function complain(text) error({err = text}, 0) end

function redis.log(...)
  local arguments = select("#", ...)
  if arguments < 2 then complain("ERR redis.log() requires two arguments or more.") end
  local level = tonumber((...))
  if not level then complain("ERR First argument must be a number (log level).") end
  level = floor(level)
  if not (level >= 0 and level <= 3) then complain("ERR Invalid log level.") end
  local pieces = {}
  for at = 2, arguments do
    local value = select(at, ...)
    if type(value) == "string" or type(value) == "number" then
      pieces[#pieces + 1] = value
    end
  end
  host.log(level, concat(pieces, " "))
end

function redis.sha1hex(...)
  if select("#", ...) ~= 1 then complain("ERR wrong number of arguments") end
  local text = ...
  if type(text) == "number" then text = tostring(text) end
  return host.sha1hex(type(text) == "string" and text or "")
end

function redis.error_reply(...)
  local text = ...
  if select("#", ...) ~= 1 or type(text) ~= "string" then
    return {err = "ERR wrong number or type of arguments"}
  end
  text = gsub(text, "^%-", "")
  -- A single word is a message without an error code.
  return {err = find(text, " ", 1, true) and text or "ERR " .. text}
end

function redis.status_reply(...)
  local text = ...
  if select("#", ...) ~= 1 or type(text) ~= "string" then
    return {err = "ERR wrong number or type of arguments"}
  end
  return {ok = text}
end

local has_booleans = false  -- they are a type of reply only after redis.setresp(3)

function redis.setresp(...)
  if select("#", ...) ~= 1 then complain("ERR redis.setresp() requires one argument.") end
  local version = tonumber((...))
  if version ~= 2 and version ~= 3 then complain("ERR RESP version must be 2 or 3.") end
  host.setresp(version == 3)
  has_booleans = version == 3
end

function redis.set_repl(...)
  if select("#", ...) ~= 1 then complain("ERR redis.set_repl() requires one argument.") end
  local flags = tonumber((...)) or 0
  if not (flags >= 0 and flags <= 3) then
    complain("ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
  end
  local problem = host.set_repl(floor(flags))
  if problem then complain(problem) end
end

function redis.acl_check_cmd(...)
  local allowed, problem = host.acl_check({...}, select("#", ...))
  if problem then complain(problem) end
  return allowed
end

redis.LOG_DEBUG, redis.LOG_VERBOSE, redis.LOG_NOTICE, redis.LOG_WARNING = 0, 1, 2, 3
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL = 0, 1, 2, 2, 3
redis.REDIS_VERSION, redis.REDIS_VERSION_NUM, redis.VALKEY_VERSION, redis.VALKEY_VERSION_NUM =
  host.version()
redis.SERVER_NAME = redis.VALKEY_VERSION and "valkey"

-- Available to EVAL but not to functions: remnants of older Redis versions and the debugger.
local only_eval = {
  breakpoint = function() return false end,
  debug = function() end,
  replicate_commands = function() return true end,
}

-- Running a script

local WIRE, REPLIED, FAILED = 1, 2, 3
local NO_TEXT = "ERR unknown error"

-- The message handler: records the error position before the stack is unwound. A position inside
-- our own code is replaced by the caller's.
local function on_error(e)
  local place = box.place()
  e = shown(e)
  local failure
  if type(e) == "table" then
    local text = rawget(e, "err")
    failure = {
      text = (type(text) == "string" or type(text) == "number") and tostring(text) or NO_TEXT,
      counted = rawget(e, "ignore_error_stats_update") and true or false,
    }
  else
    local text = tostring(e)
    if place then
      local here = place.short_src .. ":" .. place.currentline .. ":"
      text = gsub(text, "^%(redis%):%d+:", function() return here end)
    end
    failure = {text = "ERR " .. text, counted = false}
  end
  if place then
    failure.source, failure.line = place.source, place.currentline
  end
  return failure
end

-- Load the encoder at its first use, and replace this function with it.
local function encoded(...)
  encoded = box.include("encode")
  return encoded(...)
end

-- Build the result for the server: a plain value, or a tag followed by its data.
local function finish(resp3, ok, value)
  local kind = type(value)
  if not ok then
    if kind ~= "table" then return FAILED, "ERR " .. tostring(value), false, "", -1 end
    return FAILED, value.text, value.counted, value.source or "", value.line or -1
  end
  if kind == "string" then return value end
  if kind == "number" and value > -9e15 and value < 9e15 then
    return value < 0 and ceil(value) or floor(value)
  end
  if value == nil then return nil end
  if kind == "boolean" and not has_booleans then return value and 1 or nil end
  if kind == "table" then
    local text = rawget(value, "err")
    if type(text) == "string" then
      local counted = rawget(value, "ignore_error_stats_update") and true or false
      return REPLIED, text, counted
    end
  end
  local done, wire = pcall(encoded, value, resp3, has_booleans)
  if done then return WIRE, wire end
  return FAILED, "ERR " .. tostring(shown(wire)), false, "", -1
end

local function split(keys_count, ...)
  if keys_count == 0 then return {}, {...} end
  local keys = keys_count == 1 and {(...)} or {unpack({...}, 1, keys_count)}
  return keys, {select(keys_count + 1, ...)}
end

-- Large arguments must not outlive the run.
local function released(...)
  globals.KEYS, globals.ARGV = nil, nil
  tidy()
  return ...
end

-- Keys and arguments are passed individually or, if there are many, fetched from Python.
local function fetched_arguments(keys_count, args_count)
  local keys = box.gather(keys_count)
  return keys, box.gather(args_count)
end

local function run_script(chunk, resp3, wait, keys_count, ...)
  begin()
  has_booleans = false
  globals.KEYS, globals.ARGV = (wait and fetched_arguments or split)(keys_count, ...)
  return released(finish(resp3, xpcall(chunk, on_error)))
end

-- xpcall cannot pass arguments, and a new closure for each call costs four allocations.
local next_callback, next_keys, next_args

local function call_next()
  local callback, keys, args = next_callback, next_keys, next_args
  next_callback, next_keys, next_args = nil, nil, nil
  local value = callback(keys, args)
  return value
end

local function run_function(callback, resp3, wait, keys_count, ...)
  begin()
  has_booleans = false
  if box.loading then box.show_globals(nil) end  -- a library load was aborted before restoring them
  next_callback = callback
  next_keys, next_args = (wait and fetched_arguments or split)(keys_count, ...)
  return released(finish(resp3, xpcall(call_next, on_error)))
end

return {
  redis = redis, only_eval = only_eval, complain = complain, on_error = on_error,
  run_script = run_script, run_function = run_function,
}
