-- The globals that `lua-enable-deprecated-api` adds.

local box = ...
local globals, env, bad_argument = box.globals, box.env, box.bad_argument
local error, type, getfenv, setfenv, newproxy = error, type, getfenv, setfenv, newproxy

-- Internal functions are recognised by their environment: Lua's own globals or that of our chunks.
local is_internal = {[getfenv(0)] = true, [getfenv(1)] = true}

function globals.getfenv(f)
  if type(f) == "number" and f > 0 then f = f + 1 end
  local found = getfenv(f or 2)
  return is_internal[found] and env or found
end

function globals.setfenv(f, new)
  if type(new) ~= "table" then bad_argument(2, "setfenv", "table", 2, new) end
  if type(f) == "number" and f > 0 then f = f + 1 end
  if f == 0 or is_internal[getfenv(f)] then
    error("'setfenv' cannot change environment of given object", 2)
  end
  return setfenv(f, new)
end

function globals.newproxy(of)
  -- A metatable could have a finalizer, which would run outside any script.
  if of then error("newproxy with a metatable is not available", 2) end
  return newproxy(false)
end
