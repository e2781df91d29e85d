"""FUNCTION and FCALL."""

import pytest

from tests.scripting.helpers import KILLED, commands, slow_pair, watched
from tests.support import DifferentialClient, EngineClient, RedisProcess

LIBRARY = """#!lua name=lib
local uses = 0
local function count() uses = uses + 1 return uses end
redis.register_function('count', count)
redis.register_function('echo', function(keys, args) return {keys, args} end)
redis.register_function{
  function_name = 'read', flags = {'no-writes'}, description = 'reads',
  callback = function(keys) return redis.call('GET', keys[1]) end,
}
redis.register_function{
  function_name = 'cheat', flags = {'no-writes'},
  callback = function() return redis.call('SET', 'a', 1) end,
}
redis.register_function('boo', function() error('boo') end)
redis.register_function('nope', function() return redis.call('nope') end)
redis.register_function('global', function() x = 1 end)
redis.register_function('keys', function() return KEYS end)
redis.register_function('late', function() redis.register_function('z', function() end) end)
redis.register_function('resp3', function() redis.setresp(3) return true end)
"""


def one(name: str, *functions: str) -> str:
    """Return the code of a library whose functions return 1."""
    rows = [f"redis.register_function('{each}', function() return 1 end)" for each in functions]
    return f"#!lua name={name}\n" + "\n".join(rows)


def test_function_names_ignore_case_but_library_names_do_not(both: DifferentialClient) -> None:
    both("FUNCTION", "FLUSH")
    both("FUNCTION", "LOAD", one("lib", "MyName"))
    both("FUNCTION", "LOAD", one("other", "mYnAME"))
    both("FUNCTION", "LOAD", one("LIB", "second"))
    both("FUNCTION", "LOAD", "REPLACE", one("LIB", "SECOND"))
    for name in ("MyName", "myname", "MYNAME", "Second"):
        both("FCALL", name, 0)
    both("FUNCTION", "DELETE", "Lib")
    both("FUNCTION", "DELETE", "lib")
    both("FCALL", "MyName", 0)


def test_one_library_may_have_names_that_differ_in_case(client: EngineClient) -> None:
    assert client("FUNCTION", "LOAD", one("lib", "f", "F")) == b"lib"
    assert client("FCALL", "f", 0) == 1
    assert client("FUNCTION", "DELETE", "lib") == b"OK"
    assert client("FCALL", "F", 0) == b"ERR Function not found"


def test_restore_can_move_a_function_to_another_library(client: EngineClient) -> None:
    client("FUNCTION", "LOAD", one("a", "moved"))
    client("FUNCTION", "LOAD", one("b", "new"))
    payload = client("FUNCTION", "DUMP")
    client("FUNCTION", "FLUSH")
    client("FUNCTION", "LOAD", one("b", "moved"))
    assert client("FUNCTION", "RESTORE", payload, "REPLACE") == b"OK"
    assert client("FCALL", "moved", 0) == 1


def test_fcall_matches_redis(both: DifferentialClient) -> None:
    both("FUNCTION", "FLUSH")
    both("FUNCTION", "LOAD", LIBRARY)
    both("SET", "k", "v")
    for args in (
        *(("count", 0), ("count", 0), ("COUNT", 0), ("echo", 1, "k", "a", "b"), ("read", 1, "k")),
        *(("cheat", 0), ("boo", 0), ("nope", 0), ("global", 0), ("keys", 0), ("late", 0)),
        *(("resp3", 0), ("none", 0), ("echo", "x"), ("echo", 3, "a"), ("echo", -1)),
    ):
        both("FCALL", *args)
        both("FCALL_RO", *args)


@pytest.mark.parametrize(
    "code",
    [
        "return 1",
        "#!lua\nreturn 1",
        "#!lua name=\nreturn 1",
        "#!lua name=a-b\nreturn 1",
        "#!lua name=a name=b\nreturn 1",
        "#!lua name=a foo=b\nreturn 1",
        "#!lua foo\nreturn 1",
        "#!js name=a\nreturn 1",
        "#!\nreturn 1",
        "#!lua name=a",
        "#!lua name=a\nreturn 1",
        "#!lua name=a\nx =",
        "#!LUA name='a'\nredis.register_function('a', function() end)",
        *(
            f"#!lua name=a\n{body}"
            for body in (
                "x = 1",
                "error('x')",
                "local x = _G",
                "local x = tostring",
                "redis.call('PING')",
                "redis.setresp(3)",
                "redis.x = 1",
                "return redis.foo",
                "return KEYS",
                "local x = redis.REPL_ALL",
                "redis.log(1)",
                "redis.log(redis.LOG_DEBUG, redis.REDIS_VERSION_NUM)",
                "redis.register_function()",
                "redis.register_function('a')",
                "redis.register_function(1, function() end)",
                "redis.register_function('a-b', function() end)",
                "redis.register_function('', function() end)",
                "redis.register_function({}, function() end)",
                "redis.register_function('a', 1)",
                "redis.register_function('a', function() end, {'no-writes'})",
                "redis.register_function{}",
                "redis.register_function{function_name = 'a'}",
                "redis.register_function{callback = function() end}",
                "redis.register_function{function_name = {}, callback = function() end}",
                "redis.register_function{function_name = 'a', callback = 1}",
                *(
                    "redis.register_function{function_name = 'a', callback = function() end, "
                    + more
                    + "}"
                    for more in (
                        *("flags = 1", "flags = {'x'}", "flags = {1}", "foo = 1", "[1] = 'a'"),
                        *("[{}] = 1", "description = {}", "description = 1", "FLAGS = {}"),
                    )
                ),
            )
        ),
    ],
)
def test_function_load_matches_redis(both: DifferentialClient, code: str) -> None:
    both("FUNCTION", "FLUSH")
    both("FUNCTION", "LOAD", code)
    both("FUNCTION", "LIST", "WITHCODE")


def test_function_names_are_unique(both: DifferentialClient) -> None:
    both("FUNCTION", "FLUSH")
    both("FUNCTION", "LOAD", one("a", "f"))
    both("FUNCTION", "LOAD", one("a", "g"))
    both("FUNCTION", "LOAD", one("b", "f"))
    both("FUNCTION", "LOAD", "REPLACE", one("b", "f"))
    both("FUNCTION", "LOAD", "replace", one("a", "g"))
    both("FCALL", "f", 0)
    both("FCALL", "g", 0)
    both("FUNCTION", "LOAD", "REPLACE", one("a", "f") + "\nboom()")
    both("FCALL", "g", 0)
    both("FUNCTION", "LOAD", "FOO", one("c", "f"))
    both("FUNCTION", "LOAD", "REPLACE")
    both("FUNCTION", "DELETE", "none")
    both("FUNCTION", "DELETE", "a")
    both("FCALL", "g", 0)


@pytest.mark.parametrize("protocol", [2, 3])
def test_function_list_and_stats_match_redis(both: DifferentialClient, protocol: int) -> None:
    both.real("HELLO", protocol)
    both.ours("HELLO", protocol)
    both("FUNCTION", "FLUSH")
    flags = "flags = {'allow-oom', 'no-writes'}, description = 'd'"
    both(
        "FUNCTION",
        "LOAD",
        "#!lua name=Lib\nredis.register_function{function_name = 'f', callback = function() end, "
        + flags
        + "}",
    )
    for args in (
        *((), ("WITHCODE",), ("LIBRARYNAME", "l*"), ("LIBRARYNAME", "x*", "withcode")),
        *(("LIBRARYNAME",), ("FOO",), ("WITHCODE", "WITHCODE")),
        ("LIBRARYNAME", "a", "LIBRARYNAME", "b"),
    ):
        both("FUNCTION", "LIST", *args)
    both("FUNCTION", "STATS")


def test_flush_kill_and_argument_errors_match_redis(both: DifferentialClient) -> None:
    for args in (
        *(("FLUSH", "X"), ("FLUSH", "SYNC", "x"), ("FLUSH", "ASYNC"), ("KILL",), ("FOO",), ()),
        *(("RESTORE", "foo"), ("RESTORE", "foo", "BAR"), ("restore", "foo", "FLUSH", "x")),
    ):
        both("FUNCTION", *args)
    assert both.ours("FUNCTION", "HELP")[0].startswith(b"FUNCTION <subcommand>")


def test_function_dump_and_restore_match_redis(
    both: DifferentialClient, real_redis: RedisProcess
) -> None:
    both("FUNCTION", "FLUSH")
    assert len(both.ours("FUNCTION", "DUMP")) == len(both.real("FUNCTION", "DUMP"))
    both("FUNCTION", "LOAD", LIBRARY + "-- " + "x" * 500)
    theirs, ours = both.real("FUNCTION", "DUMP"), both.ours("FUNCTION", "DUMP")
    for payload in (theirs, ours):
        both("FUNCTION", "RESTORE", payload)
        both("FUNCTION", "RESTORE", payload, "REPLACE")
        both("FUNCTION", "RESTORE", payload, "FLUSH")
        both("FUNCTION", "FLUSH")
        both("FUNCTION", "RESTORE", payload, "append")
        both("FCALL", "count", 0)
    both("FUNCTION", "FLUSH")
    both("FUNCTION", "LOAD", one("other", "count"))
    both("FUNCTION", "RESTORE", theirs)
    both("FUNCTION", "RESTORE", theirs, "REPLACE")
    both("FUNCTION", "RESTORE", theirs[:-1] + b"x")
    both("FUNCTION", "LIST")


def test_libraries_are_propagated() -> None:
    client, units = watched()
    client("FUNCTION", "LOAD", one("a", "f"))
    client("FUNCTION", "DELETE", "a")
    client("FUNCTION", "FLUSH")
    words = [row.split()[:2] for unit in units for row in commands(unit)]
    assert words == [[b"FUNCTION", b"LOAD"], [b"FUNCTION", b"DELETE"], [b"FUNCTION", b"FLUSH"]]
    units.clear()
    client("FUNCTION", "LOAD", LIBRARY)
    client("FUNCTION", "LOAD", LIBRARY)
    assert len(units) == 1


@pytest.mark.parametrize("name", ["FCALL", "fcall", "fCall"])
def test_busy_function_can_be_killed(name: str) -> None:
    """FUNCTION KILL stops a busy function, which FUNCTION STATS shows as it was called."""
    caller, _, requests, replies = slow_pair()
    code = "#!lua name=l\nredis.register_function('loop', function() while true do end end)"
    caller("FUNCTION", "LOAD", code)
    requests += [("FUNCTION", "STATS"), ("SCRIPT", "KILL"), ("GET", "x"), ("FUNCTION", "KILL")]
    assert caller(name, "loop", 1, "k", "a").startswith(KILLED)
    stats, kill, get, done = replies
    running = stats[1]
    request = [name.encode(), b"loop", b"1", b"k", b"a"]
    assert running[:4] == [b"name", b"loop", b"command", request]
    assert running[4] == b"duration_ms"
    assert running[5] > 20
    busy = (
        b"BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE."
    )
    assert kill == get == busy
    assert done == b"OK"


def test_library_that_does_not_finish_loading_times_out() -> None:
    caller, _, _, _ = slow_pair()
    reply = caller("FUNCTION", "LOAD", "#!lua name=l\nwhile true do end")
    assert reply == b"ERR Error registering functions: ERR FUNCTION LOAD timeout"
    assert caller("FUNCTION", "LOAD", one("l", "f")) == b"l"
    assert caller("FCALL", "f", 0) == 1


def test_scripts_and_functions_share_nothing(client: EngineClient) -> None:
    client("FUNCTION", "LOAD", LIBRARY)
    client("EVAL", "cjson.encode_max_depth(3)", 0)
    client("SCRIPT", "FLUSH")
    assert client("FCALL", "count", 0) == 1
    client("FUNCTION", "FLUSH")
    assert client("FCALL", "count", 0) == b"ERR Function not found"
    assert client("EVAL", "return redis.register_function", 0) is None


def test_function_names_are_reserved_while_their_library_exists(client: EngineClient) -> None:
    def library(name: str, *functions: str) -> str:
        lines = [
            f"redis.register_function('{each}', function() return 1 end)" for each in functions
        ]
        return "\n".join((f"#!lua name={name}", *lines))

    taken = b"ERR Function f already exists"
    client("FUNCTION", "LOAD", library("one", "f", "g"))
    assert client("FUNCTION", "LOAD", library("two", "f")) == taken
    assert client("FUNCTION", "LOAD", "REPLACE", library("two", "h", "f")) == taken
    payload = client("FUNCTION", "DUMP")
    assert client("FUNCTION", "LOAD", "REPLACE", library("one", "f")) == b"one"
    assert client("FUNCTION", "LOAD", library("two", "g")) == b"two"
    assert client("FUNCTION", "RESTORE", payload, "REPLACE") == b"ERR Function g already exists"
    assert client("FUNCTION", "RESTORE", payload, "FLUSH") == b"OK"
    assert client("FCALL", "f", 0) == client("FCALL", "g", 0) == 1
