-- Sets up a Lua state. Runs once, while the full Lua standard library is still accessible.
--
-- Returns the server's four entry points: compile source, run a script, run a library function,
-- and load a library.

local chunks, callables, hook_interval, memory_limit_kb, deprecated_api, for_functions = ...

local host = {}
for name, callable in pairs(callables) do host[name] = python.as_function(callable) end

local assert, loadstring, next, setfenv, find = assert, loadstring, next, setfenv, string.find

local function include(name, ...)
  return assert(loadstring(chunks[name]))(...)
end

local box = include("sandbox", host, hook_interval, memory_limit_kb, deprecated_api)
local api = include("redis", box)

-- Loading these libraries is half the cost of a new state, and most scripts use none of them. A
-- script can reach a global only by its name or through `_G`, so a library is loaded when the first
-- source that contains one of these words is compiled.
local unloaded = {}
for _, name in ipairs{"cjson", "cmsgpack", "struct", "bit"} do
  if deprecated_api then  -- getfenv is a third way, and would also reveal `standard`
    box.globals[name] = box.protect(include(name, box))
  else
    box.globals[name] = false  -- keeps the order of pairs(_G) independent of the order of loading
    unloaded[name] = true
  end
end

local standard = {}
for name, value in next, _G do standard[name] = value end

function box.load_libraries(source)
  for name in next, unloaded do
    if find(source, name, 1, true) or find(source, "_G", 1, true) then
      local chunk = setfenv(assert(loadstring(chunks[name])), standard)
      box.globals[name] = box.protect(chunk(box))
      unloaded[name] = nil
    end
  end
end

local load_library
if for_functions then
  load_library = include("functions", box, api)
else
  for name, value in pairs(api.only_eval) do api.redis[name] = value end
end
box.globals.redis = box.protect(api.redis)
box.watch()
local everything = _G
for name in pairs(everything) do everything[name] = nil end
return box.compile, api.run_script, api.run_function, load_library
