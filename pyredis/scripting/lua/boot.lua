-- Sets up a Lua state. Runs once, while the full Lua standard library is still accessible.
--
-- Returns the server's four entry points: compile source, run a script, run a library function,
-- and load a library.
--
-- A test suite may create a state for every test, and loading chunks is most of what that costs.
-- So only `sandbox.lua` and `redis.lua` are loaded here, and the others when they are needed.

local callable, sandbox, hook_interval, memory_limit_kb, deprecated_api, for_functions = ...

local assert, loadstring, next, setfenv, find = assert, loadstring, next, setfenv, string.find
local as_function = python.as_function

collectgarbage("stop")  -- almost everything allocated here stays in use

-- The environment of all internal chunks. Lua's own globals table is emptied below.
local standard = {}
for name, value in next, _G do standard[name] = value end

local function run(bytecode, ...)
  return setfenv(assert(loadstring(bytecode)), standard)(...)
end

local function host_function(name) return as_function(callable(name)) end

local box = run(sandbox, host_function, hook_interval, memory_limit_kb)

function box.include(name, ...)
  return run(box.host.chunk(name), box, ...)
end

if string.format("%d", 2^31) ~= "2147483648" then  -- a C long has 32 bits
  string.format, standard.tonumber = box.include("wide")
  box.real_of[box.globals.string].format, box.globals.tonumber = string.format, standard.tonumber
end

-- The globals that are not loaded yet, each with the chunk that defines it. Until then they are
-- false, which keeps the order of pairs(_G) independent of the order of loading.
local unloaded = {
  collectgarbage = "base", getmetatable = "base", load = "base", loadstring = "base",
  next = "base", pairs = "base", rawget = "base", rawset = "base", setmetatable = "base",
  unpack = "base",
  coroutine = "catching", pcall = "catching", xpcall = "catching",
  math = "math", os = "math", table = "table",
  bit = "bit", cjson = "cjson", cmsgpack = "cmsgpack", struct = "struct",
}
for name in next, unloaded do box.globals[name] = false end

-- Load the globals that `source` may use. A script can reach one only by its name or through `_G`.
function box.load_globals(source)
  local needs_all = find(source, "_G", 1, true)
  for name, chunk in next, unloaded do
    if needs_all or find(source, name, 1, true) then
      box.include(chunk)
      for other, its_chunk in next, unloaded do
        if its_chunk == chunk then unloaded[other] = nil end
      end
    end
  end
end

if deprecated_api then
  box.include("deprecated")
  box.load_globals("_G")  -- getfenv is a third way to reach a global
end

local api = box.include("redis")
local load_library
if for_functions then
  load_library = box.include("functions", api)
else
  for name, value in next, api.only_eval do api.redis[name] = value end
end
box.globals.redis = box.protect(api.redis)
if api.redis.SERVER_NAME then box.globals.server = box.globals.redis end  -- Valkey's name for it
box.watch()
collectgarbage("restart")
local everything = _G
for name in next, everything do everything[name] = nil end
return box.compile, api.run_script, api.run_function, load_library
