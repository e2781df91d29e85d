-- The functions that can catch errors: pcall, xpcall and the coroutine library.
--
-- They hide Python objects and the positions of internal code from the script, and do not let it
-- catch the error that ends it.

local box = ...
local globals, outside, shown = box.globals, box.outside, box.shown
local stop_if_ended = box.stop_if_ended
local error, select, type, rawget = error, select, type, rawget
local pcall, xpcall, unpack = pcall, xpcall, unpack
local gsub, match, sub = string.gsub, string.match, string.sub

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

-- pcall and xpcall

-- pcall returns an error reply as a string, for scripts written before errors were tables.
local function settle(ok, ...)
  if ok then return true, ... end
  local e = shown((...))
  stop_if_ended()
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

-- Drop the arguments that a pcall has left behind by overflowing the stack.
function box.clear_pcall()
  waiting, waiting_1, waiting_2, waiting_3 = nil, nil, nil, nil
end

-- Run xpcall's handler after the stack is unwound. Lua would run it earlier, and for an error
-- raised by the hook still inside the hook, where nothing could interrupt it.
local function handled(theirs, ok, ...)
  if ok then return true, ... end
  stop_if_ended()
  local done, value
  if type(theirs) == "function" then done, value = pcall(theirs, ...) end
  if not done then
    shown(value)
    value = "error in error handling"
  end
  stop_if_ended()
  return false, value
end

globals.pcall = protected_call
globals.xpcall = function(...)
  local f, theirs = ...
  if select("#", ...) < 2 then error("bad argument #2 to 'xpcall' (value expected)", 2) end
  return handled(theirs, xpcall(f, handler))
end

-- Coroutines

local create, resume = coroutine.create, coroutine.resume

local function created(name, f)
  if type(f) ~= "function" then
    error("bad argument #1 to '" .. name .. "' (Lua function expected)", 3)
  end
  local co = create(f)
  box.watch(co)
  return co
end

-- Process the result of a resume. The stack of a failed coroutine can still be inspected.
local function resumed(co, ok, ...)
  if ok then return true, ... end
  local e = placed((...), 0, co)
  stop_if_ended()
  return false, e
end

local function unwrapped(co, ok, ...)
  if ok then return ... end
  stop_if_ended()
  local e = placed((...), 0, co)
  error(e, (type(e) == "string" or type(e) == "number") and 3 or 0)
end

globals.coroutine = box.protect{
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
