"""Scripts that try to crash the process, stall it, or tamper with other scripts.

Scripts that could crash or hang the process run in a child process.
"""

import subprocess
import sys
from pathlib import Path

import pytest

from pyredis.scripting.bytecode import NAMED_MAX
from tests.scripting.helpers import BUSY, KILLED, slow_pair
from tests.support import ROOT, DifferentialClient, EngineClient, new_client

CHILD = """
import ast, sys
from pyredis.scripting import sandbox
from tests.support import new_client
sandbox.MEMORY_MAX_BYTES, sandbox.RESERVE_BYTES = int(sys.argv[1]) << 20, 4 << 20
client = new_client()
for script in ast.literal_eval(sys.stdin.read()):
    print(repr(client("EVAL", script, 0)), flush=True)
"""


def run_in_child(scripts: list[str], memory_mb: int = 256) -> list[str]:
    """Run scripts in sequence in one child process, and return their replies."""
    done = subprocess.run(
        [sys.executable, "-c", CHILD, str(memory_mb)],
        input=repr(scripts),
        capture_output=True,
        text=True,
        cwd=ROOT,
        timeout=100,
    )
    replies = done.stdout.splitlines()
    assert len(replies) == len(scripts), (
        f"{scripts[len(replies)]!r} ended the process: {done.stderr}"
    )
    return replies


# Out-of-bounds writes and stack exhaustion

DEADLY = {
    "return unpack({1}, 0, 2147483647)": "too many results to unpack",
    "return unpack({1}, -2147483648, 2147483647)": "too many results to unpack",
    "return unpack({1}, -2147483648)": "too many results to unpack",
    "return unpack({1}, '1', '2e9')": "too many results to unpack",
    "return unpack({1}, 0/0, 2147483647)": "too many results to unpack",
    "return unpack({1}, 2^32, 2147483647)": "too many results to unpack",
    "return unpack({1}, -1, 2^32 - 2)": "too many results to unpack",
    "return unpack({1}, -1/0, 5)": "too many results to unpack",
    "return ('b'):rep(4e5):find(('a*'):rep(4e5))": "pattern too complex",
    "return ('b'):rep(4e5):match(('a-'):rep(4e5))": "pattern too complex",
    "return #('a'):rep(4e5):gsub(('a?'):rep(4e5), '')": "pattern too complex",
    "for _ in ('a'):rep(4e5):gmatch(('.?'):rep(4e5)) do end": "pattern too complex",
    "for _ in ('a'):rep(4e5):gfind(('.?'):rep(4e5)) do end": "pattern too complex",
    "local f f = function() return pcall(f) end error(select(-1, f()))": "stack overflow",
    "local f f = function() return coroutine.wrap(f)() end f()": "stack overflow",
    "local f f = function() return ('x'):gsub('x', f) end f()": "stack overflow",
    "local f f = function() table.sort({1, 2}, f) end f()": "stack overflow",
    "local f f = function() return f() end f()": "stack overflow",
    "local t = setmetatable({}, {__tostring = function(t) return tostring(t) end}) tostring(t)": (
        "stack overflow"
    ),
    "return loadstring('return ' .. ('('):rep(1e5))()": "attempt to call a nil value",
    "return loadstring(('return function() '):rep(1e4))()": "attempt to call a nil value",
    "return cmsgpack.unpack(('\\145'):rep(1e6))": "stack overflow",
    "cjson.decode_max_depth(1e9) return cjson.decode(('['):rep(1e6))": "nested data structures",
    "cjson.encode_max_depth(1e9) local t = {} for i = 1, 1e5 do t = {t} end cjson.encode(t)": (
        "excessive nesting"
    ),
    "table.sort({3, 1, 2, 5, 4, 7, 6, 9, 8}, function() return true end)": "invalid order function",
    "table.insert({}, -2^31, 1)": "position out of bounds",
    "return table.concat({}, 'x', 1, 2^31 - 1)": "invalid value (nil) at index 1",
    "return string.format('%' .. ('0'):rep(100) .. 'd', 1)": "invalid format",
    "return loadstring(string.dump(function() end))()": "attempt to call a nil value",
}


@pytest.mark.slow
def test_process_survives_every_script() -> None:
    for (script, expected), reply in zip(DEADLY.items(), run_in_child(list(DEADLY)), strict=True):
        assert expected in reply, script


def stack_writer(named: int) -> str:
    """Return a script that calls a vararg function with many parameters at every stack depth."""
    names = ", ".join(f"p{at}" for at in range(1, named + 1))
    return f"""
    local t = setmetatable({{}}, {{__newindex = function() end}})
    local function f({names}, ...) t.x = 1 return p1, p{named}, select('#', ...), ... end
    for filled = 1, 100 do
      local text = 'local f = ... return function() local ' .. ('x, '):rep(filled) .. 'x f() end'
      coroutine.wrap(loadstring(text)(f))()
    end
    return {{f({", ".join(map(str, range(1, named + 3)))})}}
    """


def test_named_parameters_before_varargs_are_safe() -> None:
    *replies, refused = run_in_child([stack_writer(named) for named in range(1, NAMED_MAX + 2)])
    expected = [repr([1, named, 2, named + 1, named + 2]) for named in range(1, NAMED_MAX + 1)]
    assert replies == expected
    assert "can have no more than 7 named parameters" in refused
    old_style = "return (function(" + "a, " * 50 + "b, ...) return {b, arg.n, arg[1]} end)(%s)"
    assert new_client()("EVAL", old_style % ", ".join(map(str, range(52))), 0) == [50, 1, 51]


def test_errors_name_the_right_variables_in_vararg_functions(both: DifferentialClient) -> None:
    for parameters in ("a, ...", "a, b, c, d, e, ..."):
        both("EVAL", f"local f = function({parameters}) local x, y = ...\n y.z = 1 end f()", 0)
        both("EVAL", f"local f = function({parameters}) return a.x, ... end\n f()", 0)


def test_long_table_constructors_work(client: EngineClient) -> None:
    """Rewriting a script's bytecode does not break very long table constructors.

    Beyond 25,550 elements, the bytecode contains operands that look like instructions.
    """
    numbers = ",".join(map(str, range(1, 60_001)))
    script = (
        f"local t = {{{numbers}}} for at = 1, #t do assert(t[at] == at) end return tostring(#t)"
    )
    assert client("EVAL", script, 0) == b"60000"


def test_long_literal_patterns_work(client: EngineClient) -> None:
    script = "return {('x%s'):find(ARGV[1] %s)}"
    text = "?" * 20_000
    assert client("EVAL", script % ("' .. ARGV[1] .. '", ", 1, true"), 0, text) == [2, 20_001]
    assert client("EVAL", script % ("' .. ARGV[1] .. '", ""), 0, "y" * 20_000) == [2, 20_001]


# Lua runs out of memory

FILL = (
    "local kept, size = {}, 1e6 while size > 4 do if not pcall(function() %s end) then %s end end "
)
FILLED = FILL % ("while true do kept[#kept + 1] = ('x'):rep(size) .. #kept end", "size = size / 2")
FULL = [
    "return redis.sha1hex('x')",
    "return bit.tohex(1)",
    "return struct.pack('d', 1)",
    "return struct.unpack('d', '12345678')",
    "return cmsgpack.pack(1.5)",
    "return redis.call('PING')",
    "return redis.call('ECHO', ('x'):rep(5e6))",
    "return redis.acl_check_cmd('PING')",
    "return redis.log(redis.LOG_DEBUG, 'x')",
    "return loadstring('return 1')",
    "redis.setresp(3) return 1",
    "redis.set_repl(redis.REPL_ALL) return 1",
    "return {1.5, {double = 1.5}, {err = 'x'}, 'x'}",
    "return math.random()",
    "while true do kept = {kept} end",
]


@pytest.mark.slow
def test_out_of_memory_is_an_error_not_a_hang() -> None:
    alive = "return 'alive'"
    scripts = [each for last in FULL for each in (FILLED + last, alive)]
    replies = run_in_child(scripts, memory_mb=12)
    assert set(replies[1::2]) == {"b'alive'"}
    errors = [reply for reply in replies[::2] if "not enough memory" in reply]
    assert len(errors) >= len(FULL) - 3, replies[::2]


def test_scripts_cannot_exhaust_memory_permanently(monkeypatch: pytest.MonkeyPatch) -> None:
    from pyredis.scripting import sandbox

    monkeypatch.setattr(sandbox, "MEMORY_MAX_BYTES", 16 << 20)
    monkeypatch.setattr(sandbox, "RESERVE_BYTES", 4 << 20)
    client = new_client()
    text = "local t = {" + "{}, " * 60_000 + "}"
    for number in range(60):
        assert client("EVAL", f"return {number}" if number % 2 else f"{text} -- {number}", 0) in (
            None,
            number,
        )
    assert client.node.scripting.evicted_scripts > 0


# Scripts that resist being killed

STUBBORN = [
    "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
    "loadstring('while true do end', '=(redis)')()",
    "while true do xpcall(function() while true do end end, function() while true do end end) end",
    "local t = {} for i = 1, 14 do t = {t, t, t, t} end cjson.encode(t)",
    "local t = {} for i = 1, 14 do t = {t, t, t, t} end cmsgpack.pack(t)",
    "local t = {} for i = 1, 14 do t = {t, t, t, t} end return t",
    "while true do pcall(cjson.decode, '[' .. ('1,'):rep(1000)) end",
    "while true do pcall(cjson.decode, '1' .. ('.1'):rep(10000)) end",
    "local f = ('b'):rep(1000) while true do pcall(struct.pack, f) end",
    "while true do pcall(redis.call, 'GET') end",
    "local text = ('f=function()end '):rep(2e4) while true do loadstring(text) end",
]


@pytest.mark.parametrize("script", STUBBORN)
def test_killed_script_stops_immediately(script: str) -> None:
    """A killed script stops at once, even in a library function, and later scripts still work."""
    caller, _, requests, replies = slow_pair()
    clock = caller.clock
    requests += [("PING",), ("SCRIPT", "KILL")]
    killed_ns: list[int] = []
    poll = caller.engine.poll_clients

    def watched_poll() -> None:
        poll()
        if not requests and not killed_ns:
            killed_ns.append(clock.monotonic_ns())

    caller.engine.poll_clients = watched_poll
    assert caller("EVAL", script, 0).startswith(KILLED)
    assert replies == [BUSY, b"OK"]
    assert clock.monotonic_ns() - killed_ns[0] < 20_000_000, (
        "the script kept running"
    )  # 20 clock reads
    for _ in range(3):
        assert caller("EVAL", "for i = 1, 1e5 do end return 1", 0) == 1


def test_script_can_busy_wait_on_the_clock() -> None:
    """A script that polls TIME ends: the clock is frozen only until the script's time limit."""
    wait = "local t = redis.call('TIME')[1] + 3 while redis.call('TIME')[1] + 0 < t do end return 1"
    for limit_ms in (20, 0):
        caller, _, _, _ = slow_pair()
        caller("CONFIG", "SET", "busy-reply-threshold", limit_ms)
        caller.engine.poll_clients = lambda caller=caller: None
        clock = caller.clock
        monotonic_ns = clock.monotonic_ns

        def passing_ns(clock: object = clock, monotonic_ns: object = monotonic_ns) -> int:
            clock.advance(1)  # type: ignore[attr-defined]
            return monotonic_ns()  # type: ignore[operator,no-any-return]

        caller.engine.clock_ns = passing_ns
        assert caller("EVAL", wait, 0) == 1
        still = "return redis.call('TIME')[2] == redis.call('TIME')[2]"
        assert caller("EVAL", still, 0) == 1


# Tables that all scripts share

PLANT = """
local seen, reached = {}, 0
local function visit(value)
  if type(value) ~= 'table' or seen[value] then return end
  seen[value] = true
  reached = reached + 1
  for _, key in ipairs{'planted', '__index', '__newindex', '__gc', '__call', 1} do
    pcall(function() value[key] = ARGV[1] end)
    pcall(rawset, value, key, ARGV[1])
  end
  pcall(table.insert, value, ARGV[1])
  visit(getmetatable(value))
  for key, inner in pairs(value) do visit(key) visit(inner) end
  pcall(setmetatable, value, {__index = function() return ARGV[1] end})
end
cjson.decode_array_with_array_mt(true)
visit(getmetatable('')) visit(getmetatable(_G)) visit(_G) visit(cjson.decode('[[]]'))
visit(redis.call('COMMAND', 'INFO', 'get')) visit(redis.pcall('nope')) visit(cjson.new())
return reached
"""
FIND = """
local seen, found = {}, {}
local function visit(value, path)
  if value == 'evil' then found[#found + 1] = path end
  if type(value) ~= 'table' or seen[value] then return end
  seen[value] = true
  visit(value.planted, path .. '.planted')
  visit(getmetatable(value), path .. '<mt>')
  for key, inner in pairs(value) do visit(inner, path .. '.' .. tostring(key)) end
end
local root = setmetatable({}, {__index = function() end})
for name, value in pairs(_G) do
  if type(value) == 'table' and value ~= _G then
    for key, inner in pairs(value) do visit(inner, name .. '.' .. tostring(key)) end
    visit(getmetatable(value), name .. '<mt>')
  end
end
visit(getmetatable('').__index.planted, 'text') visit(rawget(_G, 'planted'), '_G')
local array = cjson.decode('[[]]')
for _, key in ipairs{'planted', 2} do visit(array[key], 'array') visit(array[1][key], 'array') end
return found
"""


def test_script_cannot_tamper_with_other_scripts(client: EngineClient) -> None:
    assert client("EVAL", PLANT, 0, "evil") > 15
    assert client("EVAL", FIND, 0) == []


def test_array_marker_can_be_passed_on(client: EngineClient) -> None:
    script = """
    cjson.decode_array_with_array_mt(true)
    return cjson.encode({setmetatable({}, getmetatable(cjson.decode('[]')))})
    """
    assert client("EVAL", script, 0) == b"[[]]"


def test_error_messages_contain_no_local_paths(client: EngineClient) -> None:
    reply = client("EVAL", "return {pcall(cjson.decode, '{'), pcall(string.rep)}", 0)
    assert str(Path(ROOT)) not in repr(reply)
