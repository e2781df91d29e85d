-- The `table` library, in which `insert` and `foreach` treat a proxy as a read-only table.

local box = ...
local bad_argument, real_of, READONLY = box.bad_argument, box.real_of, box.READONLY
local error, select, tonumber, type = error, select, tonumber, type
local insert, foreach = table.insert, table.foreach
local LOWEST_PLACE = -1e6

box.globals.table = box.protect{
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
