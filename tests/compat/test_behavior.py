"""What "Redis 8.8" means beyond commands: introspection, file syntax, Lua's globals and DEBUG.

Each test derives its expectation from the reference, so what a newer one adds fails here until it
is implemented, or listed in ``compat/omissions.py``. ``tests/protocol/specs/test_specs.py`` does
the same for the flags, ACL categories and key specs of every command.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from itertools import product
from pathlib import Path
from random import Random
from typing import Any

import pytest

from compat import omissions
from compat.differential.generate import Generator, Template
from compat.differential.sequences import Argv, Step
from compat.differential.tester import Difference, DifferentialTester
from compat.differential.values import ALL_KEYS
from compat.omissions import MISSING_DEBUG, MISSING_FIELDS, MISSING_GLOBALS, own_tokens
from compat.servers import Follower
from compat.wire import ReplyError, WireClient
from pyredis import local
from pyredis.base.interfaces.system import ManualClock
from pyredis.commands.table import command_table
from pyredis.config.config import Config
from pyredis.config.file import CommandLine, DiskFiles, FatalConfigError, resolve_dir
from pyredis.protocol.specs.synopsis import arguments
from pyredis.server.assembly import DataKind, Ports, StartError, build_node, load_config
from pyredis.server.inmemory.children import InlineChildren
from pyredis.server.inmemory.disk import SimDisk
from tests.support import DifferentialClient, ServerProcess, new_client

pytestmark = [pytest.mark.needs("micromamba"), pytest.mark.gate]

OWN_FIELDS = {"pyredis_version", "acl_access_denied_db"}


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as opened:
        yield opened


def start(stack: ExitStack, program: local.Program, *options: str) -> ServerProcess:
    server = ServerProcess(program, *options)
    stack.callback(server.close)
    server.server.wait_until_ready()
    return server


def connect(stack: ExitStack, program: local.Program, *options: str) -> WireClient:
    return stack.enter_context(closing(start(stack, program, *options).client()))


# Introspection

ACTIVITY = """
    CONFIG SET slowlog-log-slower-than 0 latency-monitor-threshold 1|SET k v EX 999|LPUSH k x
    |DEBUG SLEEP 0.01|ACL SETUSER u on >p ~k +get (+set ~x)|AUTH u wrong|HOTKEYS START METRICS 1 CPU
    |GET k|HOTKEYS STOP|HELLO 3|CLIENT TRACKING ON
"""
REPORTS = """
    CLIENT INFO|CLIENT TRACKINGINFO|MEMORY STATS|ACL GETUSER u|ACL LOG|SLOWLOG GET 1|LATENCY LATEST
    |LATENCY HISTORY command|FUNCTION STATS|FUNCTION LIST WITHCODE|HOTKEYS GET|ROLE|TIME
"""
LIBRARY = "#!lua name=l\nredis.register_function('f', function() end)"
_VALUES = re.compile(r"(?<==)[^,]*")
_NUMBER = re.compile(r"-?\d+(\.\d+)?[%BKMG]?")


def info_fields(client: WireClient) -> list[str]:
    """Return the titles and fields of INFO, with the names in a value or its form as a number."""
    reply = client("INFO", "everything", "keysizes", "debug")
    found = []
    for line in (reply[1][4:] if isinstance(reply, tuple) else reply).decode().splitlines():
        name, _, value = line.partition(":")
        if name.startswith(("cmdstat_", "latency_percentiles")) and not name.endswith("_set"):
            continue
        if name and name != "module" and name not in MISSING_FIELDS | OWN_FIELDS:
            if "=" in value:
                parts = _VALUES.sub("", value).split(",")
                form = ",".join(part for part in parts if f"{name}:{part}" not in MISSING_FIELDS)
            elif name.endswith(("_human", "_sha1", "_id")) or "replid" in name:
                form = ""
            else:
                number = _NUMBER.fullmatch(value)
                form = f"{len(number[1] or '.') - 1} decimals" if number else "text"
            found.append(f"{name} {form}")
    return found


def shape(reply: Any) -> Any:
    """Return a RESP3 reply with types in place of values. Maps and CLIENT INFO keep their names."""
    if isinstance(reply, list):
        return [shape(each) for each in reply]
    if not isinstance(reply, tuple):
        return reply if isinstance(reply, ReplyError) else type(reply).__name__
    kind, content = reply
    if kind == "map":
        return [(name, shape(value)) for name, value in content]
    return re.sub(rb"=\S*", b"", content).split() if kind == "verbatim" else (kind, shape(content))


def introspect(stack: ExitStack, program: local.Program) -> dict[str, Any]:
    """Return the form of the reports of a primary with an AOF, and of its replica."""
    options = "--repl-diskless-sync-delay", "0"
    primary = connect(stack, program, *options, "--appendonly", "yes")
    replica = connect(stack, program, "--replicaof", "127.0.0.1", str(local.free_port()))
    found = {"replica without a link": info_fields(replica)}
    replica("REPLICAOF", *primary.socket.getpeername())
    primary("FUNCTION", "LOAD", LIBRARY)
    for request in ACTIVITY.split("|"):
        primary(*request.split())
    assert primary("WAIT", 1, 30_000) == 1
    local.wait_until(lambda: b"master_link_status:up" in replica("INFO"))
    found |= {"primary": info_fields(primary), "replica": info_fields(replica)}
    found["replica"] = [each for each in found["replica"] if not each.startswith(("cmd", "lat"))]
    primary("LATENCY", "RESET")
    primary("DEBUG", "SLEEP", 0.01)
    for request in REPORTS.split("|"):
        reply = shape(primary(*request.split()))
        found[request.strip()] = reply[:1] if "LATENCY" in request else reply
    return found


def test_reports_have_the_fields_of_redis(stack: ExitStack, reference_server: str) -> None:
    theirs, ours = (introspect(stack, each) for each in ((reference_server,), local.PYREDIS))
    for name in theirs:
        assert ours[name] == theirs[name], name


def valkey_info(stack: ExitStack, program: local.Program, *options: str) -> set[str]:
    """Return INFO of a paused primary and of its replica, without the values that vary."""
    options = "--repl-diskless-sync-delay", "0", "--appendonly", "yes", *options
    primary, replica = connect(stack, program, *options), connect(stack, program, *options)
    replica("REPLICAOF", *primary.socket.getpeername())
    primary("CONFIG", "SET", "slowlog-log-slower-than", 0)
    primary("HSETEX", "h", "EX", 999, "FIELDS", 1, "a", 1)
    assert primary("WAIT", 1, 30_000) == 1
    local.wait_until(lambda: b"master_link_status:up" in replica("INFO"))
    primary("CLIENT", "PAUSE", 99_000, "WRITE")
    found = set()
    for role, client in (("primary", primary), ("replica", replica)):
        for section in client("INFO", "everything", "debug").decode().split("\r\n\r\n"):
            title, *lines = section.splitlines()
            if title[2:] in omissions.MISSING_VALKEY_SECTIONS:
                continue
            found.add(title)
            for name, _, value in (line.partition(":") for line in lines):
                if name in OWN_FIELDS | omissions.MISSING_VALKEY_FIELDS | {"module"}:
                    continue
                if name in ("paused_reason", "paused_actions", "server_mode", "db0"):
                    found.add(f"{role} {title} {name}:{value}")
                elif not name.startswith(("cmdstat_", "latency_")) or name == "cmdstat_wait":
                    found.add(f"{role} {title} {name}:{re.findall(r'[a-z_]+=', value)}")
    return found


def test_info_has_the_fields_of_valkey(stack: ExitStack) -> None:
    theirs = valkey_info(stack, (omissions.references()[1],))
    assert valkey_info(stack, local.PYREDIS, "--announced-version", "valkey-9.1") == theirs


@pytest.mark.parametrize("release", ["8.8", "7.0", "valkey-9.1"])
def test_digest_and_keyspace_follow_the_release(stack: ExitStack, release: str) -> None:
    programs = dict(zip(("8.8", "valkey-9.1"), omissions.references(), strict=True))
    theirs = connect(stack, (programs.get(release, "redis-server"),))
    if release == "7.0" and b"redis_version:7.0." not in theirs("INFO"):
        pytest.skip("the system's Redis is not 7.0")
    ours = new_client(announced_version=release)
    ours.engine.config.enable_debug_command = "yes"
    both, rng = DifferentialClient(theirs, ours), Random(1)
    scores = [rng.random() * 10.0 ** rng.randint(-300, 300) for _ in range(5000)]
    scores += [sign * 2.0**bits for bits in range(-1074, 1024) for sign in (1, -1)]
    scores += [0.1, 1e8, 1e23, 0, float("inf")]
    both("ZADD", "z", *[word for at, score in enumerate(scores) for word in (repr(score), at)])
    both("HSET", "h", "a", 1, "b", 2)
    if release != "7.0":
        both("HEXPIRE", "h", 999, "FIELDS", 1, "a")
    both("INFO", "keyspace")
    both("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    both("SET", "expired", 1, "PX", 1)
    theirs("DEBUG", "SLEEP", 0.002)
    ours.tick(2)
    both("DEBUG", "DIGEST-VALUE", "z", "h", "expired")
    both("DEBUG", "DIGEST")


def test_the_counters_of_a_client_match(stack: ExitStack, reference_server: str) -> None:
    inputs = [
        b"EVAL \"redis.call('ping') return redis.call('get', 'k')\" 0\r\n",
        b"*1\r\n$5\r\nMULTI\r\n*1\r\n$4\r\nPING\r\n*1\r\n$4\r\nEXEC\r\n",
        b"*1\r\n$4\r\nNOPE\r\n*1\r\n$3\r\nGET\r\n",
        b"*3\r\n$5\r\nBLPOP\r\n$1\r\nk\r\n$4\r\n0.01\r\n*1\r\n$4\r\nPING\r\n",
    ]
    found = []
    for program in ((reference_server,), local.PYREDIS):
        client = connect(stack, program)
        for data, replies in zip(inputs, (1, 3, 2, 2), strict=True):
            client.socket.sendall(data)
            for _ in range(replies):
                client.read()
        found.append(client("CLIENT", "INFO").partition(b" io-thread")[2])
    assert b"tot-cmds=8" in found[0]
    assert found[1] == found[0]


@pytest.mark.parametrize(
    "options",
    ["", "--protected-mode no", "--requirepass secret"],
)
def test_the_warning_without_a_password(
    stack: ExitStack, reference_server: str, options: str
) -> None:
    found = []
    for program in ((reference_server,), local.PYREDIS):
        server = start(stack, program, *options.split()).server
        found.append(re.findall("WARNING: Redis does not.*", server.log_tail(99)))
    assert found[1] == found[0]
    assert len(found[0]) == ("requirepass" not in options)


# Files

ACL_FILES = (
    *("# comment", "  # c\nuser a on", "#user a on", "user a on # c", "; c", "\ufeffuser a"),
    *("user  a on", "user a  on", "user a\ton", "USER a on", "user a ON ~* +GET", 'user a "on"'),
    *("user a on\r\nuser b off\r\n", 'user "a b" on', "user a ( +get  ~a )", "user a\nuser a"),
    *("user", "user a +nope -nope bad bad", "user a %R~a %W~b %RW~c %~d", "user a +select|0"),
    *("user a on\x0b", "user a" + " ~key" * 700, "user a >" + "p" * 1100 + " on"),
)


def test_acl_files_are_read_alike(stack: ExitStack, reference_server: str, tmp_path: Path) -> None:
    path = tmp_path / "users.acl"
    path.touch()
    programs = (reference_server,), local.PYREDIS
    clients = [connect(stack, program, "--aclfile", str(path)) for program in programs]
    for text in ACL_FILES:
        path.write_bytes(text.encode())
        theirs, ours = ((each("ACL", "LOAD"), each("ACL", "LIST")) for each in clients)
        assert ours == theirs, text


CONFIG_FILES = r"""
    hz 5 # comment|HZ 5|"hz" '5'|hz +5|hz 05|hz 5\|maxmemory 1gB|maxmemory 1.5gb|maxmemory -1
    |appendfsync ALWAYS|appendonly 1|save|save "";save 1 2;save "3 4"|masterauth "a\x41\n"
    |masterauth 'a\'b'|masterauth "a"b|masterauth a b|module.setting 1|module.setting|include
    |include /nowhere|include /nowhere/*.conf|user a on "(+get ~a)"|user a +nope|user a (+get
    |user "a b"|user a;user a|aclfile /dev/null;user a|rename-command GET SET|slaveof no one
    |rename-command get x;rename-command x y|replicaof a 65536|list-max-ziplist-entries 1
    |lua-replicate-commands yes|oom-score-adj-values "1 2 3"|latency-tracking-info-percentiles
    |notify-keyspace-events ""|client-output-buffer-limit slave 1 2 3 pubsub 1mb 2 3|dbfilename a/b
    |maxmemory-clients 101%|shutdown-on-sigint save now|gopher-enabled no|  # indented comment
"""


@pytest.mark.parametrize("lines", [each.strip() for each in CONFIG_FILES.split("|")])
def test_configuration_files_are_read_alike(
    stack: ExitStack, reference_server: str, tmp_path: Path, lines: str
) -> None:
    """Both refuse to start, or both have the same value of the first directive."""
    path = tmp_path / "redis.conf"
    path.write_text(lines.replace(";", "\r\n"))
    name = lines.split()[0].strip('"').lower()
    try:
        server = ServerProcess((reference_server,), str(path))
        stack.callback(server.close)
        server.server.wait_until_ready()
        with closing(server.client()) as client:
            theirs = [each.decode() for each in client("CONFIG", "GET", name)[1:]]
    except local.StartError:
        theirs = None
    config, files = Config(str(tmp_path), resolve_dir), DiskFiles()
    try:
        load_config(DataKind, config, files, CommandLine(str(path)))
        ports = Ports(ManualClock(), Random(1), SimDisk(), InlineChildren(print), files)
        build_node(DataKind(), config, ports)
        ours = [value for _, value in config.get([name])]
    except (FatalConfigError, StartError):
        ours = None
    assert ours == theirs


# Lua

WALK = """
local function walk(scope, prefix, found)
  for name, value in pairs(scope) do
    local is_plain = type(value) == 'number' or type(value) == 'string'
    found[#found + 1] = prefix .. name .. ' ' .. (is_plain and value or type(value))
    if type(value) == 'table' and prefix == '' and name ~= '_G' then walk(value, name .. '.', found) end
  end
  return found
end
"""  # noqa: E501


def lua_globals(client: Any) -> set[tuple[str, str]]:
    """Return what a script, a function, and a library that is being loaded can see."""
    function = "redis.register_function('f', function() return walk(_G, '', {}) end)"
    client("FUNCTION", "LOAD", f"#!lua name=walker\n{WALK}{function}")
    found = {
        ("script", each.decode()) for each in client("EVAL", WALK + "return walk(_G,'',{})", 0)
    }
    found |= {("function", each.decode()) for each in client("FCALL", "f", 0)}
    for name in {each.split()[0] for _, each in found if re.match(r"redis\.|server\.|\w+ ", each)}:
        if b"nonexistent" not in client("FUNCTION", "LOAD", f"#!lua name=l\nlocal _ = {name}"):
            found.add(("library", name))
    return {each for each in found if each[1].split()[0] not in MISSING_GLOBALS}


@pytest.mark.parametrize(("which", "release"), [(0, "8.8"), (1, "valkey-9.1")])
def test_lua_has_the_same_globals(stack: ExitStack, which: int, release: str) -> None:
    theirs = lua_globals(connect(stack, (omissions.references()[which],)))
    ours = lua_globals(new_client(announced_version=release))
    assert theirs - ours == set()
    # The setting does not remove what Redis has added since Valkey was forked.
    newer = {"cjson.decode_array_with_array_mt function"} if which else set()
    assert {name for _, name in ours - theirs} == newer


def test_users_are_described_as_in_valkey(stack: ExitStack) -> None:
    valkey = connect(stack, (omissions.references()[1],))
    found = []
    for client in (valkey, new_client(announced_version="valkey-9.1")):
        client("ACL", "SETUSER", "u", "db=2,1", "(resetdbs)", "(+get)")
        found.append(client("ACL", "GETUSER", "u"))
    assert found[1] == found[0]


# DEBUG and options


@pytest.mark.parametrize(
    "way",
    [
        "DEBUG RELOAD",
        "DEBUG RELOAD NOSAVE",
        "DEBUG LOADAOF",
        "DEBUG POPULATE 3",
        "FLUSHALL",
        "SWAPDB 0 1",
        "full sync disabled",
        "full sync swapdb",
    ],
)
def test_clients_learn_that_the_data_was_replaced(
    stack: ExitStack, reference_server: str, way: str
) -> None:
    """``key:0`` exists before and after a load of other data, and ``key:1`` only before it."""
    keys, found = ["key:0", "key:1", "key:2"], []
    for program in ((reference_server,), local.PYREDIS):
        server = start(stack, program, "--appendonly", "yes")
        admin, *clients = (stack.enter_context(closing(server.client())) for _ in range(8))
        for request in ("SET key:0 a", "SAVE", "MSET key:0 b key:1 b", "BGREWRITEAOF"):
            admin(*request.split())
        local.wait_until(lambda c=admin: b"aof_rewrite_in_progress:0" in c("INFO"))
        for client, mode in zip(clients[:4], ("", "BCAST", "OPTIN", "OPTOUT"), strict=True):
            client("HELLO", 3)
            client("CLIENT", "TRACKING", "ON", *mode.split())
            client("MGET", *keys)
        for client, key in zip(clients[4:], keys, strict=True):
            client("WATCH", key)
        if way.startswith("full sync"):
            primary = connect(stack, program, "--repl-diskless-sync-delay", "0")
            primary("SET", "key:0", "c")
            admin("CONFIG", "SET", "repl-diskless-load", way.split()[-1])
            admin("REPLICAOF", *primary.socket.getpeername())
            local.wait_until(lambda c=admin: b"master_link_status:up" in c("INFO"))
        else:
            assert admin(*way.split()) == b"OK"
        messages = [client("PING") for client in clients[:4]]
        found.append([*messages, *[(each("MULTI"), each("EXEC")) for each in clients[4:]]])
    assert found[1] == found[0]


def test_missing_debug_subcommands_are_listed(both: DifferentialClient) -> None:
    both.ours.engine.config.enable_debug_command = "yes"
    theirs, ours = (
        {line.split()[0].decode() for line in each("DEBUG", "HELP")[1:] if line[:1] != b" "}
        for each in (both.real, both.ours)
    )
    assert theirs - ours == {name for names in MISSING_DEBUG.values() for name in names.split()}


VALUES = {
    "string": "SET k 10",
    "bitmap": "SET k 10",
    "list": "RPUSH k a b c",
    "set": "SADD k a b c",
    "hash": "HSET k a 1 b 2",
    "sorted-set": "ZADD k 1 a 2 b",
    "geo": "GEOADD k 1 1 a 2 2 b",
    "stream": "XADD k 1 a 1|XADD k 2 b 2|XGROUP CREATE k g 0|XREADGROUP GROUP g c STREAMS k >",
    "array": "ARSET k 0 a b c",
    "generic": "RPUSH k 3 1 2",
}
LIMITS = [
    b"%d" % (sign * 2**bits + off) for bits in (31, 63) for sign in (1, -1) for off in (-1, 0)
]


def with_options(template: Template, rng: Random) -> Iterator[Argv]:
    """Yield requests with each of the command's options, or an unknown word, at each position."""
    entry = command_table().find(template.words)
    assert entry is not None
    tokens = sorted(set(own_tokens(arguments(entry.spec))) - {"", "BYPOLYGON"})
    for word in [*tokens, "UNKNOWN"] if tokens else []:
        if (template.name, word) not in (("HSETEX", "NX"), ("HSETEX", "XX")):  # Valkey's
            argv = template.draw(rng)
            for at in range(len(template.words), len(argv) + 1):
                yield [*argv[:at], word.encode(), *argv[at:]]


def with_foreign_options(template: Template, rng: Random) -> Iterator[Argv]:
    """Yield requests with each option of a related command, alone and with a number."""
    scans = template.name.endswith("SCAN")
    tokens: set[str] = set()
    for entry in command_table().all(with_families=True):
        if entry.spec.group == template.group or (scans and entry.spec.name.endswith("SCAN")):
            tokens.update(own_tokens(arguments(entry.spec)))
    argv = min((template.draw(rng) for _ in range(3)), key=len)
    own = command_table().find(template.words)
    assert own is not None
    if own.spec.arity < 0 and not template.has_random_writes:
        places = {len(template.words), len(argv)}
        for word in sorted(tokens - {"", "*", *own_tokens(arguments(own.spec))}):
            for at, values in product(sorted(places), ([], [b"1"])):
                yield [*argv[:at], word.encode(), *values, *argv[at:]]


def with_limits(template: Template, rng: Random) -> Iterator[Argv]:
    """Yield requests in which an integer is at a limit of 32 or 64 bits."""
    if re.search("RAND|SETBIT|BITFIELD", template.name):  # the result would be huge
        return
    for argv in (template.draw(rng) for _ in range(3)):
        for at, word in enumerate(argv):
            if word.lstrip(b"-").isdigit():
                yield from ([*argv[:at], limit, *argv[at + 1 :]] for limit in LIMITS)


@pytest.mark.parametrize("vary", [with_options, with_foreign_options, with_limits])
def test_misplaced_options_and_extreme_numbers(
    stack: ExitStack, vary: Callable[[Template, Random], Iterator[Argv]]
) -> None:
    """An option must become data only where it does in Redis. Replies and data are compared."""
    generator = Generator(command_table().all(with_families=True))
    generator.near[:] = ALL_KEYS
    listed = [each for group in generator.templates.values() for _, each in group]
    tester = DifferentialTester(1, [stack.enter_context(closing(Follower.reference()))])
    differences, compared = [], 0
    for template in [*listed, *generator.blocking]:
        if not isinstance(template, Template) or template.group not in VALUES:
            continue
        steps = [Step(0, [each.encode().split()]) for each in VALUES[template.group].split("|")]
        for drawn in vary(template, Random(template.name)):
            argv = [b"k" if word in ALL_KEYS else word for word in drawn]
            steps.append(Step(0, [[b"MULTI"], argv, [b"EXEC"]] if template.blocks else [argv]))
            compared += 1
        try:
            tester.run(steps, small=False)
        except Difference as difference:
            differences.append(str(difference))
            tester.reconnect()
    assert not differences, "\n".join(differences)
    assert compared > 1500
