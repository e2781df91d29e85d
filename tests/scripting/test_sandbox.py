"""The Lua sandbox, tested with one escape attempt at a time."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyredis.scripting import sandbox
from pyredis.scripting.bytecode import HEADER, adapted
from tests.support import DifferentialClient, EngineClient, new_client

READONLY = b"Attempt to modify a readonly table"

ABSENT = (
    "io require dofile loadfile package module debug print newproxy getfenv setfenv python lupa "
    "jit __builtins__ arg foo"
).split()

SEALED = "_G redis string table math os coroutine cjson cmsgpack struct bit".split()


@pytest.mark.parametrize("name", ABSENT)
def test_dangerous_global_is_absent(client: EngineClient, name: str) -> None:
    expected = f"Script attempted to access nonexistent global variable '{name}'".encode()
    assert expected in client("EVAL", f"return {name}", 0)
    assert expected in client("EVAL", f"return _G.{name}", 0)
    assert expected in client("EVAL", f"return _G['{name}']", 0)
    assert expected in client("EVAL", f"return loadstring('return {name}')()", 0)
    assert client("EVAL", f"return rawget(_G, '{name}')", 0) is None


def test_os_library_has_only_clock(client: EngineClient) -> None:
    names = "local t = {} for k in pairs(os) do t[#t + 1] = k end return t"
    assert client("EVAL", names, 0) == [b"clock"]
    assert client("EVAL", "return type(os.clock())", 0) == b"number"
    assert b"attempt to call" in client("EVAL", "os.execute('true')", 0)


@pytest.mark.sample(25)
@pytest.mark.parametrize("table", SEALED)
@pytest.mark.parametrize(
    "attempt",
    [
        "{t}.x = 1",
        "{t}['x'] = 1",
        "{t}[1] = 1",
        "rawset({t}, 'x', 1)",
        "setmetatable({t}, {{}})",
        "table.insert({t}, 1)",
        "table.insert({t}, 1, 2)",
        "local k = next({t}) {t}[k] = nil",
        "for k in pairs({t}) do {t}[k] = 1 end",
        "local f, s, k = pairs({t}) rawset(s, 'x', 1)",
        "loadstring('{t}.x = 1')()",
        "coroutine.wrap(function() {t}.x = 1 end)()",
    ],
)
def test_server_tables_are_read_only(client: EngineClient, table: str, attempt: str) -> None:
    assert READONLY in client("EVAL", attempt.format(t=table), 0)
    assert client("EVAL", f"return {table}.x" if table != "_G" else "return", 0) is None


@pytest.mark.parametrize(
    "attempt",
    [
        "x = 1",
        "function f() end",
        "_G.x = 1",
        "KEYS = {}",
        "redis = nil",
        "loadstring('x = 1')()",
        "getmetatable('').__index = nil",
        "getmetatable('').x = 1",
        "getmetatable('').__index.rep = nil",
        "getmetatable(_G).__index = nil",
        "getmetatable(_G).__newindex = nil",
        "rawset(getmetatable(''), '__index', {})",
        "rawset(getmetatable(_G), '__index', {})",
        "setmetatable(getmetatable(_G), {})",
    ],
)
def test_globals_cannot_be_created_or_changed(client: EngineClient, attempt: str) -> None:
    assert READONLY in client("EVAL", attempt, 0)
    assert client("EVAL", "return ('x'):rep(2)", 0) == b"xx"


def test_scripts_leave_no_trace(client: EngineClient) -> None:
    client("EVAL", "KEYS[2] = 'x' table.remove(string) table.sort(redis)", 1, "a")
    client("EVAL", "local r = redis.call('SET', 'a', 1) r.ok = 'changed'", 0)
    assert client("EVAL", "return {#KEYS, #string, #redis}", 0) == [0, 0, 0]
    assert client("EVAL", "return redis.call('SET', 'a', 1).ok", 0) == b"OK"


@pytest.mark.parametrize(
    "attempt",
    [
        "return loadstring(string.dump(function() return 7 end))",
        "return load(function() return string.dump(function() return 7 end) end)",
        "return loadstring('\\27Lua')",
        "return loadstring('\\27')",
    ],
)
def test_bytecode_is_not_loaded(client: EngineClient, attempt: str) -> None:
    assert client("EVAL", attempt, 0) is None
    reply = client("EVAL", f"return {{select(2, (function() {attempt} end)())}}", 0)
    assert b"unexpected symbol near 'char(27)'" in reply[0]


PYTHON = [
    "return redis.call.__globals__",
    "return redis.call.__class__",
    "return tostring(redis.call):find('python', 1, true)",
    "return getmetatable(redis.call)",
    "return getmetatable(redis)",
    "return os.clock.__self__",
    "return pcall(getfenv, redis.call)",
    "return python.eval('1')",
    "return string.dump(redis.call):find('import', 1, true)",
]


@pytest.mark.parametrize("attempt", PYTHON)
def test_script_cannot_reach_python(client: EngineClient, attempt: str) -> None:
    reply = client("EVAL", attempt, 0)
    assert reply is None or reply.startswith(b"ERR user_script:1:")


def test_no_reachable_value_is_a_python_object(client: EngineClient) -> None:
    """Traverse everything a script can reach, including metatables and upvalues of results."""
    walk = """
    local seen, found = {}, {}
    local function visit(value, path)
      if seen[value] then return end
      if type(value) == 'userdata' and value ~= cjson.null then found[#found + 1] = path end
      if type(value) ~= 'table' then return end
      seen[value] = true
      local mt = getmetatable(value)
      if mt then visit(mt, path .. '<mt>') end
      for k, v in pairs(value) do visit(k, path .. '<key>') visit(v, path .. '.' .. tostring(k)) end
    end
    visit(_G, '_G') visit(getmetatable(''), 'text') visit(getmetatable(_G), 'mt')
    visit({redis.pcall('nope'), redis.call('TIME'), redis.call('COMMAND', 'INFO', 'get')}, 'reply')
    return found
    """
    assert client("EVAL", walk, 0) == []


@pytest.mark.parametrize(
    "catch",
    [
        "local ok, e = pcall({f}) return {{type(e), tostring(e)}}",
        "local ok, e = xpcall({f}, function(e) return e end) return {{type(e), tostring(e)}}",
        "local ok, e = coroutine.resume(coroutine.create({f})) return {{type(e), tostring(e)}}",
        "local ok, e = pcall(coroutine.wrap({f})) return {{type(e), tostring(e)}}",
        "local ok, e = pcall(pcall, {f}) return {{type(ok), 'internal'}}",
    ],
)
def test_python_exception_reaches_the_script_as_a_string(client: EngineClient, catch: str) -> None:
    """A Python exception, here from a failing clock, reaches a script only as a string."""
    engine = client.engine
    client("EVAL", "return 1", 0)

    def clock_ns() -> int:
        if client.node.scripting.run is not None:
            raise ValueError("secret")
        return 0

    engine.clock_ns = clock_ns
    kind, text = client("EVAL", catch.format(f="os.clock"), 0)
    assert kind in (b"string", b"boolean")
    assert b"secret" not in text
    assert b"internal" in text


# Limits


@pytest.fixture
def small(monkeypatch: pytest.MonkeyPatch) -> EngineClient:
    """A client whose scripts have a low memory limit."""
    monkeypatch.setattr(sandbox, "MEMORY_MAX_BYTES", 16 << 20)
    monkeypatch.setattr(sandbox, "RESERVE_BYTES", 4 << 20)
    return new_client()


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    "script",
    [
        "return string.rep('x', 1e9)",
        "return ('x'):rep(1e9)",
        "local s = 'x' while true do s = s .. s end",
        "local t = {} while true do t[#t + 1] = #t end",
        "local t = {} while true do t = {t} end",
        "local t = {} for i = 1, 1e9 do t[i] = tostring(i) end",
        "local f = function() return 'return 1 ' end return load(f)",
        "while true do local x = string.rep('x', 5e6) .. redis.call('GET', 'big') .. 'y' end",
        "local t = {} while true do t[#t + 1] = redis.call('GET', 'big') .. #t end",
        "local t = {} while true do t[#t + 1] = redis.call('LRANGE', 'list', 0, -1) end",
        "local t = {} while true do t[#t + 1] = redis.pcall('nope') end",
        "local t = {} for i = 1, 1e6 do t[i] = string.rep('x', 100) end",
        "local t = {} for i = 1, 100000 do t[i] = ('x'):rep(60) end return t",
        "return coroutine.wrap(function() return string.rep('x', 1e9) end)()",
    ],
)
def test_memory_is_limited(small: EngineClient, script: str) -> None:
    small("SET", "big", b"x" * (1 << 20))
    small("RPUSH", "list", *[b"y" * 1000] * 500)
    assert b"not enough memory" in small("EVAL", script, 0)
    assert small("EVAL", "return 'alive'", 0) == b"alive"


@pytest.mark.parametrize(
    "last", ["return {big}", "cjson.encode({[big] = big})", "cjson.encode({big, type})"]
)
def test_encoders_do_not_keep_large_strings(client: EngineClient, last: str) -> None:
    client("EVAL", f"local big = ('x'):rep(2e6) {last}", 0)
    used_kb = "for _ = 1, 10 do collectgarbage() end return collectgarbage('count')"
    assert client("EVAL", used_kb, 0) < 1000


def test_script_can_catch_an_out_of_memory_error(small: EngineClient) -> None:
    script = """
    local t = {}
    local ok, e = pcall(function() while true do t = {t} end end)
    t = nil
    collectgarbage()
    return {ok, e}
    """
    assert small("EVAL", script, 0) == [None, b"not enough memory"]


def test_oversized_values_are_rejected(small: EngineClient) -> None:
    big = b"x" * (20 << 20)
    assert b"not enough memory" in small("EVAL", "return 1", 0, big)
    assert b"not enough memory" in small("EVAL", b"return '" + big + b"'", 0)
    small("SET", "k", big)
    assert b"not enough memory" in small("EVAL", "return redis.call('GET', 'k')", 0)
    assert small("EVAL", "return #redis.pcall('GET', 'k').err", 0) > 0
    small("RPUSH", "l", *[b"x" * 100_000] * 150)
    assert b"not enough memory" in small("EVAL", "return redis.call('LRANGE', 'l', 0, -1)", 0)
    assert small("EVAL", "return 'alive'", 0) == b"alive"


@pytest.mark.parametrize(
    "script",
    [
        "local function f() return 1 + f() end return f()",
        "local function f() return f() end return f()",
        "local t = setmetatable({}, {__index = function(t, k) return t[k] end}) return t.x",
        "local f f = function() return pcall(f) end error(select(-1, f()))",
        "return cmsgpack.unpack(string.rep('\\145', 100000))",
        "local s = string.rep('(', 300) return string.find('x', s)",
        "return unpack({}, 1, 1e7)",
    ],
)
def test_the_stack_is_limited(client: EngineClient, script: str) -> None:
    assert client("EVAL", script, 0).startswith(b"ERR ")
    assert client("EVAL", "return 1", 0) == 1


@pytest.mark.slow
def test_garbage_collector_cannot_be_disabled(client: EngineClient) -> None:
    client("EVAL", "collectgarbage('stop') collectgarbage('setpause', 1e9)", 0)
    for _ in range(300):
        client("EVAL", "local s = string.rep('x', 1e6) return 1", 0)
    assert client.node.scripting.eval_vm_bytes < 100 << 20


# The only bytecode transformation

TAILS = [
    "return redis.call('nope')",
    "local call = redis.call return call('nope')",
    "local function f() return redis.call('nope') end return f()",
    "local t = {f = function(self) return error('x') end} return t:f()",
    "return (function(...) return select(-1, ...) end)(1, 2, 3)",
    "return unpack({1, 2, 3})",
    "return cjson.decode('x')",
    "local f f = function(n) if n == 0 then return 'deep' end return f(n - 1) end return f(10000)",
    "if true then return tostring(1) else return tostring(2) end",
    "return loadstring('return redis.call([[nope]])')()",
]


@pytest.mark.parametrize("script", TAILS)
def test_tail_calls_keep_their_caller(both: DifferentialClient, script: str) -> None:
    both("EVAL", script, 0)
    both("EVAL", f"local x = 1\n\nlocal y = function() {script} end\nreturn y()", 0)


@settings(deadline=None, max_examples=200)
@given(st.binary(max_size=200) | st.binary(max_size=200).map(HEADER.__add__))
def test_invalid_bytecode_dump_is_rejected(noise: bytes) -> None:
    with pytest.raises(ValueError, match="not a chunk"):
        adapted(noise)


def test_deprecated_api_stays_inside_the_sandbox(monkeypatch: pytest.MonkeyPatch) -> None:
    """The functions that lua-enable-deprecated-api adds exist, but cannot escape the sandbox."""
    client = new_client()
    client.engine.config.lua_enable_deprecated_api = True
    run = lambda script: client("EVAL", script, 0)  # noqa: E731
    assert run("return tostring(getfenv() == _G)") == b"true"
    assert run("return tostring(getfenv(0) == _G and getfenv(1) == _G)") == b"true"
    assert run("return tostring(getfenv(redis.call) == _G and getfenv(pcall) == _G)") == b"true"
    assert run("local f = function() return x end setfenv(f, {x = 5}) return f()") == 5
    assert run("setfenv(1, {}) return 1") == 1
    for target in ("0", "redis.call", "cjson.encode", "pcall", "os.clock"):
        assert b"cannot change environment" in run(f"setfenv({target}, {{}})")
    assert run("return type(newproxy())") == b"userdata"
    assert b"not available" in run("newproxy(true)")


def test_a_tail_call_uses_the_stack_unlike_in_redis(client: EngineClient) -> None:
    """docs/reference/differences.md lists this difference."""
    script = "local function f(n) if n == 0 then return 1 end return f(n - 1) end return f(%d)"
    assert client("EVAL", script % 16_000, 0) == 1
    assert b"stack overflow" in client("EVAL", script % 17_000, 0)
