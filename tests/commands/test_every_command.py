"""Every command is sent to pyredis and Redis, with its minimum arity and one argument fewer."""

import re
from collections.abc import Iterator

import pytest

from compat.differential import differences, undefined
from compat.replies import Incomplete, parse
from pyredis.commands.table import command_table
from pyredis.protocol.resp import encode_command
from pyredis.protocol.specs.registry import Entry
from tests.support import ROOT, EngineClient, RedisProcess, new_client

ENTRIES = list(command_table().all())
ELSEWHERE = {
    "SHUTDOWN": "node/test_shutdown.py",
    "DEBUG SEGFAULT": "commands/test_debug.py",
    "DEBUG PANIC": "commands/test_debug.py",
    "DEBUG RESTART": "commands/test_debug.py",
    "DEBUG CRASH-AND-RECOVER": "commands/test_debug.py",
    "SYNC": "persistence/test_loading_process.py",
    "PSYNC": "replication/test_primary.py",
    "MONITOR": "commands/test_clients.py",
    "REPLICAOF": "replication/test_role.py",
    "SLAVEOF": "replication/test_standalone.py",
    "CLIENT PAUSE": "commands/test_clients.py",
    "QUIT": "commands/test_connection.py",
}
"""Commands that stop the server or start a stream, and the files that test them."""
OWN = frozenset(
    """
    ACL GENPASS|CLUSTER MYID|COMMAND|COMMAND COUNT|COMMAND DOCS|COMMAND INFO|COMMAND LIST|DEBUG
    |FUNCTION STATS|HELLO|INFO|LASTSAVE|LATENCY DOCTOR|LATENCY HISTOGRAM|LOLWUT|MEMORY DOCTOR
    |MEMORY STATS|MEMORY MALLOC-STATS|SAVE|BGSAVE|BGREWRITEAOF|TIME|CLIENT LIST|CLIENT INFO
    |CLIENT ID|MODULE LIST
    """.replace("\n    ", "")
    .strip()
    .split("|")
)
"""Commands whose replies describe the server itself."""


@pytest.fixture(scope="module")
def reference(reference_server: str) -> Iterator[RedisProcess]:
    """A separate redis-server, because some commands have lasting effects."""
    server = RedisProcess(program=reference_server)
    yield server
    server.close()


def request(entry: Entry, arguments: int) -> bytes:
    words = entry.spec.name.encode().split(b" ")
    return encode_command([*words, *[b"1"] * (arguments - len(words))])


def ours(client: EngineClient, wire: bytes) -> bytes:
    """Send an encoded request to pyredis; return the raw reply, or b"" if the client blocks."""
    client.engine.begin_batch()
    client.engine.feed(client.session, wire)
    return client.take()


def test_excluded_commands_are_tested_elsewhere() -> None:
    for name, path in ELSEWHERE.items():
        text = (ROOT / "tests" / path).read_text()
        assert re.search(rf'["; |]{name.split()[-1]}\b', text), name


@pytest.mark.parametrize(
    "entry",
    [entry for entry in ENTRIES if entry.spec.name not in ELSEWHERE],
    ids=lambda entry: entry.spec.name,
)
def test_reply_matches_redis(entry: Entry, reference: RedisProcess) -> None:
    name = entry.spec.name
    client = new_client()
    client.engine.config.enable_debug_command = "yes"
    real = reference.client()
    real("FLUSHALL")
    real("SLOWLOG", "RESET")  # on a busy machine, any command can be slow
    real("ACL", "DELUSER", "1")
    words = name.encode().split(b" ")
    for arguments in (entry.arity_min, entry.arity_min - 1):
        if arguments < len(words):
            continue
        wire = request(entry, arguments)
        answer = ours(client, wire)
        assert b"internal error" not in answer
        assert b"unknown command" not in answer
        if not answer:
            assert client.session.blocked is not None or client.session.closing or name in SILENT
            break
        got = parse(answer)[0]
        if real("COMMAND", "INFO", name.lower().replace(" ", "|"))[0] is None or name in OWN:
            continue  # newer than the reference, or about the server itself
        real.socket.sendall(wire)
        buffer = b""
        while True:
            buffer += real.socket.recv(1 << 16)
            try:
                expected = parse(buffer)[0]
                break
            except Incomplete:
                continue
        argv = [*words, *[b"1"] * (arguments - len(words))]
        assert undefined.same(argv, expected, got) or differences.explain(argv, expected, got)
    real.close()


SILENT = ("CLIENT REPLY", "REPLCONF", "RESET", "QUIT")
