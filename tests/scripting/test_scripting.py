"""EVAL and SCRIPT: results, errors, effects, and scripts that do not terminate."""

import sys
import weakref
from hashlib import sha1
from itertools import product
from typing import Any

import pytest

from pyredis.base.starting import importing
from pyredis.protocol.client.info import parse_info
from tests.scripting.helpers import BUSY, KILLED, commands, corpus, slow_pair, watched
from tests.support import DifferentialClient, EngineClient, Listener, PyredisProcess


@pytest.mark.parametrize("protocol", [2, 3])
def test_script_results_match_redis(both: DifferentialClient, protocol: int) -> None:
    both.real("HELLO", protocol)
    both.ours("HELLO", protocol)
    for script in corpus("results"):
        both("EVAL", script, 0)


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_call_matches_redis(both: DifferentialClient, protocol: int) -> None:
    both.real("HELLO", protocol)
    both.ours("HELLO", protocol)
    for script in corpus("calls"):
        both("EVAL", script, 0)


def test_errors_and_their_locations_match_redis(both: DifferentialClient) -> None:
    both("HSET", "h", "a", 1)
    for script in corpus("errors"):
        both("EVAL", script, 0)
        both("EVAL", "\n\n" + script, 0)


def test_numeric_arguments_use_the_shortest_digits(client: EngineClient) -> None:
    """A Lua number becomes a command argument with the fewest digits, as in Redis 7.2 (7.0: 17)."""
    for number, text in ((0.1, b"0.1"), (3.14, b"3.14"), (1e17, b"100000000000000000")):
        client("EVAL", f"redis.call('SET', 'k', {number!r})", 0)
        assert client("GET", "k") == text


def test_cjson_encodes_a_table_with_a_huge_index_as_an_object(client: EngineClient) -> None:
    script = "return cjson.encode({[tonumber(ARGV[1])] = true})"
    for index in (2**31, 1_700_000_000_000):
        assert client("EVAL", script, 0, index) == b'{"%d":true}' % index
    assert "excessively sparse" in str(client("EVAL", script, 0, 2**31 - 1))


def test_reply_nesting_is_limited_by_the_stack(client: EngineClient) -> None:
    client.send("EVAL", "local t = {} t[1] = t return t", 0)
    assert client.take() == b"*1\r\n" * 7995 + b"-ERR reached lua stack limit\r\n"


def test_keys_and_arguments_match_redis(both: DifferentialClient) -> None:
    script = "return {KEYS, ARGV}"
    both("EVAL", script, 0)
    both("EVAL", script, 1, "a", "b", "c")
    both("EVAL", script, 2, "a", "b")
    both("EVAL", script, 40, *range(100))
    both("EVAL", "KEYS[1] = 'x' return KEYS", 1, "a")
    for count in ("x", -1, 3, "1.5"):
        both("EVAL", script, count, "a")
    both("EVAL", script)
    both("EVALSHA", "a" * 40, "x")


def test_script_cache_matches_redis(both: DifferentialClient) -> None:
    sha = both("SCRIPT", "LOAD", "return 1")
    both("SCRIPT", "EXISTS", sha, sha.upper(), "b" * 40, "x")
    for name in (sha, sha.upper(), "b" * 40, "x"):
        both("EVALSHA", name, 0)
        both("EVALSHA_RO", name, 0)
    for args in (
        ("LOAD", "return ="),
        ("FLUSH", "X"),
        ("FLUSH", "SYNC", "x"),
        ("nope",),
        ("KILL",),
    ):
        both("SCRIPT", *args)
    for mode in ((), ("SYNC",), ("async",)):
        both("SCRIPT", "FLUSH", *mode)
        both("EVALSHA", sha, 0)
    both("EVAL", "return 1", 0)
    both("EVALSHA", sha, 0)


NO_DEBUGGER = b"ERR this server has no debugger for scripts, so the script was not run."


@pytest.mark.parametrize("mode", ["YES", "sync", "yes lua", "SYNC LUA"])
def test_script_debug_refuses_the_scripts_of_its_connection(
    client: EngineClient, mode: str
) -> None:
    script = "return redis.call('INCR', 'runs')"
    sha = client("SCRIPT", "LOAD", script)
    assert client("EVAL", script, 0) == 1  # The next requests can take the hot path.
    assert client("EVALSHA", sha, 0) == 2
    assert client("SCRIPT", "DEBUG", *mode.split()) == b"OK"
    for request in ("EVAL", script), ("EVAL_RO", script), ("EVALSHA", sha), ("EVALSHA_RO", sha):
        assert client(*request, 0).startswith(NO_DEBUGGER)
    client("MULTI")
    client("EVAL", script, 0)
    assert client("EXEC")[0].startswith(NO_DEBUGGER)
    assert client.another()("EVAL", script, 0) == 3
    assert client("SCRIPT", "DEBUG", "NO") == b"OK"
    assert client("EVAL", script, 0) == 4


def test_as_in_redis_script_debug_outlasts_reset_and_spares_functions(client: EngineClient) -> None:
    client(
        "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() return 7 end)"
    )
    client("SCRIPT", "DEBUG", "YES")
    client("RESET")
    assert client("EVAL", "return 1", 0).startswith(NO_DEBUGGER)
    assert client("FCALL", "f", 0) == 7


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ("x", b"ERR Use SCRIPT DEBUG YES/SYNC/NO"),
        ("NO js", b"ERR No scripting engine found with name 'js' to enable debug"),
        ("NO lua x", b"ERR wrong number of arguments for 'script|debug' command"),
    ],
)
def test_an_invalid_script_debug_keeps_the_mode(
    client: EngineClient, arguments: str, error: bytes
) -> None:
    client("SCRIPT", "DEBUG", "YES")
    assert client("SCRIPT", "DEBUG", *arguments.split()) == error
    assert client("EVAL", "return 1", 0).startswith(NO_DEBUGGER)


def test_script_help(client: EngineClient) -> None:
    assert client("SCRIPT", "HELP")[0].startswith(b"SCRIPT <subcommand>")


def test_scripts_cached_by_eval_are_evicted(client: EngineClient) -> None:
    kept = client("SCRIPT", "LOAD", "return 'kept'")
    first = sha1(b"return 0").hexdigest()
    for number in range(500):
        client("EVAL", f"return {number}", 0)
        client("EVALSHA", first, 0)
    client("EVAL", "return 'one more'", 0)
    second = sha1(b"return 1").hexdigest()
    assert client("SCRIPT", "EXISTS", kept, first, second) == [1, 1, 0]
    assert client.node.scripting.evicted_scripts == 1
    client("CONFIG", "RESETSTAT")
    assert client.node.scripting.evicted_scripts == 0


@pytest.mark.parametrize(
    "line",
    [
        *("#!lua", "#!js", "#!", "#! lua", "#!lua flags=", "#!lua flags=foo", "#!lua name=x"),
        *("#!lua x", "#!lua flags='no-writes'", "#!lua flags=no-writes flags=allow-oom"),
        "#!lua flags=no-writes,allow-oom,allow-stale,no-cluster,allow-cross-slot-keys",
    ],
)
def test_shebang_flags_match_redis(both: DifferentialClient, line: str) -> None:
    for command in ("EVAL", "EVAL_RO"):
        both(command, line, 0)
        both(command, line + "\nreturn 1", 0)
        both(command, line + "\n\nerror('x')", 0)
        both(command, line + "\nreturn redis.call('SET', 'a', 'b')", 0)


def test_read_only_scripts_match_redis(both: DifferentialClient) -> None:
    both("EVAL_RO", "return redis.call('GET', 'x')", 0)
    both("EVAL_RO", "return redis.call('SET', 'a', 'b')", 0)
    both("EVAL_RO", "return redis.pcall('SET', 'a', 'b')", 0)
    both("EVAL_RO", "return redis.call('PUBLISH', 'a', 'b')", 0)


def test_blocking_commands_do_not_wait(client: EngineClient) -> None:
    assert client("EVAL", "return redis.call('BLPOP', 'l', 0)", 0) is None
    client("RPUSH", "l", "x")
    assert client("EVAL", "return redis.call('BLPOP', 'l', 0)", 0) == [b"l", b"x"]


def test_database_and_protocol_are_local_to_a_script(client: EngineClient) -> None:
    client("EVAL", "redis.call('SELECT', 3) redis.setresp(3) redis.call('SET', 'k', 'v')", 0)
    assert client("GET", "k") is None
    assert client("EVAL", "return redis.call('HGETALL', 'h')", 0) == []
    client("SELECT", 3)
    assert client("GET", "k") == b"v"


def test_the_members_of_a_set_can_be_tables(both: DifferentialClient) -> None:
    script = """
        redis.setresp(3)
        local flags = {}
        for flag in pairs(redis.call('COMMAND', 'INFO', 'GET')[1][3].set) do
            table.insert(flags, flag.ok)
        end
        table.sort(flags)
        return flags
    """
    assert both("EVAL", script, 0) == [b"fast", b"readonly"]


def test_script_statistics_match_redis(both: DifferentialClient) -> None:
    both("SET", "a", "b")
    both("CONFIG", "RESETSTAT")
    for script in (
        "redis.call('GET', 'a') redis.pcall('INCR', 'a') redis.pcall('nope') redis.pcall('GET')",
        "redis.call('INCR', 'a')",
        "error('x')",
        "return {err = 'FOO bar'}",
        "return {{err = 'FOO bar'}, redis.pcall('INCR', 'a')}",
    ):
        both("EVAL", script, 0)
    assert _numbers(both.ours) == _numbers(both.real)


def _numbers(client: Any) -> list[bytes]:
    rows = client("INFO", "errorstats").split(b"\r\n")
    rows += client("INFO", "commandstats").split(b"\r\n")
    kept = [row for row in rows if b"config" not in row and b"info" not in row]
    return sorted(
        b",".join(f for f in row.split(b",") if not f.startswith(b"usec")) for row in kept
    )


def test_slowlog_and_monitor_see_commands_called_by_scripts(client: EngineClient) -> None:
    client("CONFIG", "SET", "slowlog-log-slower-than", 0)
    client("SLOWLOG", "RESET")
    client("EVAL", "redis.call('SET', 'a', 'b')", 0)
    calls = [(each[3][0], each[4]) for each in client("SLOWLOG", "GET")]
    assert calls[:2] == [(b"EVAL", b"127.0.0.1:50000"), (b"SET", b"?:0")]
    monitor = client.another()
    monitor("MONITOR")
    client("EVAL", "redis.call('SET', 'a', 'b') redis.call('GET', 'a')", 0)
    assert [line.split(b" ", 1)[1] for line in monitor.replies()] == [
        b"[0 127.0.0.1:50000] \"EVAL\" \"redis.call('SET', 'a', 'b') "
        b"redis.call('GET', 'a')\" \"0\"",
        b'[0 lua] "SET" "a" "b"',
        b'[0 lua] "GET" "a"',
    ]


def test_info_reports_scripts(client: EngineClient) -> None:
    client("EVAL", "return 1", 0)
    rows = parse_info(client("INFO", "memory"))
    assert rows["number_of_cached_scripts"] == "1"
    assert int(rows["used_memory_vm_eval"]) > 10_000


# Effects


def test_a_command_is_propagated_as_spelled_however_many_spellings_there_are() -> None:
    client, units = watched()
    spellings = ["".join(name) for name in product(*zip("hincrby", "HINCRBY", strict=True))]
    padding = ["".join(name) for name in product(*zip("pexpiretime", "PEXPIRETIME", strict=True))]
    script = "for _, name in ipairs(ARGV) do redis.call(name, unpack(KEYS)) end"
    client("EVAL", script, 3, "h", "f", 1, *spellings[:64])
    client("EVAL", script, 1, "h", *padding)  # more than Lua keeps functions for
    client("EVAL", script, 3, "h", "f", 1, *spellings[64:])
    effects = [argv[0].decode() for unit in units for _, argv in unit[1:-1]]
    assert effects == spellings


def test_effects_are_propagated_as_one_unit() -> None:
    client, units = watched()
    client("EVAL", "redis.call('SET', 'a', ARGV[1]) redis.call('INCR', 'n')", 0, "x")
    assert [commands(unit) for unit in units] == [[b"MULTI", b"SET a x", b"INCR n", b"EXEC"]]
    units.clear()
    client("EVAL", "return redis.call('GET', 'a')", 0)
    client("EVAL", "redis.call('SET', 'a', 1, 'EX', 10) error('late')", 0)
    assert [commands(unit) for unit in units] == [[b"SET a 1 PXAT 1700000010000"]]


def test_set_repl_selects_the_propagation_targets() -> None:
    client, everything = watched()
    aof: list[Any] = []
    replicas: list[Any] = []
    client.engine.feeds += [Listener(aof.append, "aof"), Listener(replicas.append)]
    client(
        "EVAL",
        "redis.set_repl(redis.REPL_NONE) redis.call('SET', 'none', 1)"
        "redis.set_repl(redis.REPL_AOF) redis.call('SET', 'aof', 1)"
        "redis.set_repl(redis.REPL_REPLICA) redis.call('SET', 'replica', 1)"
        "redis.set_repl(redis.REPL_ALL) redis.call('SET', 'all', 1)",
        0,
    )
    assert commands(aof[0]) == [b"MULTI", b"SET aof 1", b"SET all 1", b"EXEC"]
    assert commands(replicas[0]) == [b"MULTI", b"SET replica 1", b"SET all 1", b"EXEC"]
    assert client("EXISTS", "none", "aof", "replica", "all") == 4
    assert len(everything) == 1


def test_waiters_are_served_after_the_script(client: EngineClient) -> None:
    other = client.another()
    other.send("BLPOP", "l", 0)
    assert client("EVAL", "redis.call('RPUSH', 'l', 1) return redis.call('LLEN', 'l')", 0) == 1
    assert other.replies() == [[b"l", b"1"]]


def test_scripts_with_watch_and_transactions_match_redis(both: DifferentialClient) -> None:
    both("WATCH", "k")
    both.another()("EVAL", "redis.call('SET', 'k', 1)", 0)
    both("MULTI")
    both("EVAL", "return 1", 0)
    both("EXEC")
    both("MULTI")
    both("EVAL", "return redis.call('INCR', 'k')", 0)
    both("EVAL", "error('x')", 0)
    both("EVAL", "return {1, {ok = 'x'}}", 0)
    both("EXEC")


def test_script_has_the_permissions_of_its_caller(client: EngineClient) -> None:
    client("ACL", "SETUSER", "ann", "on", "nopass", "~mine:*", "+@all", "-flushall")
    client("AUTH", "ann", "x")
    assert client("EVAL", "return redis.call('SET', 'mine:1', 'x')", 0) == b"OK"
    reply = client("EVAL", "return redis.call('SET', 'other', 'x')", 0)
    assert reply.startswith(b"ERR ACL failure in script: No permissions to access a key")
    assert client("EVAL", "return redis.acl_check_cmd('SET', 'other', 'x')", 0) is None
    assert client("EVAL", "return redis.acl_check_cmd('SET', 'mine:2', 'x')", 0) == 1
    assert client("EVAL", "return redis.acl_check_cmd('FLUSHALL')", 0) is None


# Scripts that do not terminate


ENDLESS = [
    "while true do end",
    "while true do redis.call('GET', 'x') end",
    "while true do redis.pcall('nope') end",
    "while true do pcall(function() while true do end end) end",
    "while true do pcall(redis.call, 'GET', 'x') end",
    "local function loop() while true do end end while true do xpcall(loop, loop) end",
    "while true do coroutine.wrap(function() while true do end end)() end",
    "local c = coroutine.create(function() while true do pcall(error) end end)"
    " while true do pcall(coroutine.resume, c) end",
    "local t = setmetatable({}, {__index = function() while true do end end}) return t.x",
    "table.sort({3, 2, 1}, function() while true do end end)",
    "string.gsub('abc', '.', function() while true do end end)",
]


@pytest.mark.parametrize("script", ENDLESS)
def test_every_endless_script_can_be_killed(script: str) -> None:
    caller, other, requests, replies = slow_pair()
    requests += [("PING",), ("SCRIPT", "KILL")]
    assert caller("EVAL", script, 0).startswith(KILLED)
    assert replies == [BUSY, b"OK"]
    assert caller("EVAL", "return 1", 0) == 1
    assert other("PING") == b"PONG"


def test_busy_server_allows_only_a_few_commands() -> None:
    caller, other, requests, replies = slow_pair()
    requests += [
        *(("FUNCTION", "KILL"), ("FUNCTION", "STATS"), ("SHUTDOWN",), ("MULTI",), ("GET", "x")),
        *(("EXEC",), ("EVAL", "return 1", 0), ("WATCH", "x"), ("UNWATCH",), ("SCRIPT", "KILL")),
    ]
    caller("EVAL", "while true do end", 0)
    discarded = b"EXECABORT Transaction discarded because of: " + BUSY
    expected = [BUSY, BUSY, BUSY, b"OK", BUSY, discarded, BUSY, b"OK", b"OK", b"OK"]
    assert replies == expected
    assert other("SCRIPT", "KILL") == b"NOTBUSY No scripts in execution right now."


def test_a_script_that_has_written_cannot_be_killed() -> None:
    caller, _, requests, replies = slow_pair()
    requests += [("SCRIPT", "KILL"), ("SHUTDOWN", "NOSAVE")]
    reply = caller("EVAL", "redis.call('SET', 'k', 1) while true do end", 0)
    assert reply.startswith(b"ERR The server is shutting down.")
    assert [reply.split(b" ")[0] for reply in replies] == [b"UNKILLABLE"]
    assert caller.engine.exit_status == 0


def test_time_is_frozen_during_a_script() -> None:
    caller, _, requests, replies = slow_pair()
    requests.append(("PING",))
    caller("SET", "k", "v", "PX", 5)
    script = "local n = 0 while n < 1e6 do n = n + 1 end return redis.call('GET', 'k')"
    assert caller("EVAL", script, 0) == b"v"
    assert replies == [BUSY]


def test_time_limit_of_zero_disables_busy_replies() -> None:
    caller, _, requests, replies = slow_pair()
    caller("CONFIG", "SET", "busy-reply-threshold", 0)
    requests.append(("PING",))
    assert caller("EVAL", "for i = 1, 1e7 do end return 1", 0) == 1
    assert replies == []


def test_busy_script_is_handled_over_real_connections(node: PyredisProcess) -> None:
    """A loop of a million calls is interrupted by a client that connects meanwhile."""
    first, second = node.client(), node.client()
    first("CONFIG", "SET", "busy-reply-threshold", 20)
    first.send("EVAL", "for i = 1, 1e6 do redis.call('GET', 'x') end while true do end", 0)
    while not second("PING").startswith(b"BUSY"):
        pass
    third = node.client()
    assert third("GET", "x") == BUSY
    assert third("SCRIPT", "KILL") == b"OK"
    assert first.read().startswith(KILLED)
    assert second("PING") == first("PING") == b"PONG"
    first.send("EVAL", "redis.call('SET', 'x', 1) while true do end", 0)
    while not second("PING").startswith(b"BUSY"):
        pass
    second.send("SHUTDOWN", "NOSAVE")
    assert node.finish() == 0


def test_lua_is_loaded_only_when_it_is_needed() -> None:
    """This needs a fresh process, because the test process has already run scripts."""
    import subprocess

    code = (
        "import sys, pyredis.__main__; from pyredis.commands.table import command_table;"
        "command_table(); print('lupa' in sys.modules)"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, check=True)
    assert done.stdout.strip() == b"False"


@pytest.mark.parametrize("count", [7899, 7900, 7996, 7998])
def test_call_accepts_as_many_arguments_as_lua_can_unpack(client: EngineClient, count: int) -> None:
    script = "local a = {'RPUSH', 'l'} for i = 1, ARGV[1] do a[i + 2] = i end return redis.%s(%s)"
    for call in ("call", "pcall"):
        assert client("EVAL", script % (call, "unpack(a)"), 0, count - 1) == count - 1
        assert client("LINDEX", "l", -1) == b"%d" % (count - 1)
        client("DEL", "l")
    reply = client("EVAL", script % ("pcall", "'x', {}, unpack(a)"), 0, count - 2)
    assert reply == b"ERR Lua redis lib command arguments must be strings or integers"


def test_client_tracking_follows_the_keys_that_a_script_reads(client: EngineClient) -> None:
    writer = client.another()
    client("HELLO", 3)
    client("CLIENT", "TRACKING", "ON")
    client("EVAL", "redis.call('MGET', 'read', 7) redis.call('SET', 'written', 1)", 1, "declared")
    writer("MSET", "declared", 1, "written", 1, "read", 1, 7, 1)
    assert client.replies() == [[b"invalidate", [b"read"]], [b"invalidate", [b"7"]]]


@pytest.mark.parametrize("group", ["SCRIPT", "FUNCTION"])
def test_a_flush_frees_the_lua_state_without_the_garbage_collector(
    client: EngineClient, group: str
) -> None:
    """A server makes no full collections, so an old reference cycle would stay forever."""
    scripting = client.node.scripting
    if group == "SCRIPT":
        script = scripting.cache(b"return redis.call('PING')", keep=True)
        assert client("EVALSHA", script.name, 0) == b"PONG"
    else:
        code = "redis.register_function('f', function() return redis.call('PING') end)"
        client("FUNCTION", "LOAD", f"#!lua name=lib\n{code}")
        assert client("FCALL", "f", 0) == b"PONG"
        script = scripting.libraries.functions[b"f"]
    sandbox = weakref.ref(script.sandbox)
    del script
    with importing():  # pauses the garbage collector
        assert client(group, "FLUSH") == b"OK"
        assert sandbox() is None


def test_a_running_script_survives_a_flush_from_outside() -> None:
    """``pyredis.testing`` can flush the script cache at any time."""
    caller, *_ = slow_pair()
    scripting = caller.node.scripting
    scripting.on_slow_script = lambda run: scripting.flush()
    assert caller("EVAL", "for i = 1, 3e6 do end return 1", 0) == 1
    assert not scripting.scripts
