"""pyredis compared with Redis 8.8.0 and Valkey 9.1.0, which micromamba installs on first use."""

from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from compat import omissions
from compat.specs import declared
from compat.wire import WireClient
from pyredis import local
from pyredis.protocol.specs.releases import RELEASES, numbers
from pyredis.tools import backup
from tests.support import ServerProcess, new_client

pytestmark = pytest.mark.needs("micromamba")

BEFORE = """
    XADD s 1 a 1|XADD s 2 a 2|XADD s 3 a 3|XGROUP CREATE s g 0|XREADGROUP GROUP g c STREAMS s >
    |XCFGSET s IDMP-DURATION 500|XADD s IDMP p first * a 4|XNACK s g FATAL IDS 1 3
    |XNACK s g SILENT IDS 1 1|XADD plain IDMP p i * a 1|HSETEX h EX 500 FIELDS 1 a 1
    |XADD s IDMPAUTO p * early 1 b 2
"""
AFTER = """
    XADD s IDMPAUTO p * a 5|XADD s IDMPAUTO p * a 5|XADD s IDMP p first * a 4|XIDMPRECORD s q i 2
    |XREADGROUP GROUP g d COUNT 1 CLAIM 60000 STREAMS s >|XNACK s g FAIL IDS 1 2 RETRYCOUNT 7
    |XDEL s 2|XAUTOCLAIM s g d 60000 2|XREADGROUP GROUP g idle STREAMS s 0|XCFGSET plain
    IDMP-MAXSIZE 3|XACKDEL s g ACKED IDS 1 3|INCREX n BYFLOAT 1.5 EX 500|SET n 2 IFEQ 1.5|DELEX n
    |MSETEX 1 m 1 NX EX 500|HSETEX h FIELDS 1 b 2 FNX PX 500000|HEXPIRE h 900 FIELDS 1 a GT
    |ZADD z 5 a|ZUNIONSTORE u 2 z z AGGREGATE COUNT|ARSET array 5 x
"""


@pytest.fixture
def servers() -> Iterator[dict[str, WireClient]]:
    redis, valkey = omissions.references()
    with ExitStack() as stack:
        clients = {}
        programs = {"pyredis": local.PYREDIS, "redis": (redis,), "valkey": (valkey,)}
        for name, program in programs.items():
            server = ServerProcess(program, "--repl-diskless-sync-delay", "0")
            stack.callback(server.close)
            server.server.wait_until_ready()
            clients[name] = stack.enter_context(closing(server.client()))
        yield clients


def run(client: WireClient, script: str) -> None:
    for request in script.split("|"):
        reply = client(*request.split())
        assert not (isinstance(reply, bytes) and reply.startswith(b"ERR")), request


def state(client: WireClient) -> list[Any]:
    """Return the digest of the data, and what it omits: groups and limits of producers."""
    flat = client("XINFO", "STREAM", "s")
    pending = [
        [id_, owner, count] for id_, owner, _, count in client(*"XPENDING s g - + 9".split())
    ]
    limits = flat[flat.index(b"idmp-duration") :][:4]
    return [str(client("DEBUG", "DIGEST")), client("XINFO", "GROUPS", "s"), pending, limits]


def test_everything_that_is_missing_has_a_reason() -> None:
    assert omissions.all_missing() == omissions.LISTED


def test_the_commands_declare_the_releases_of_valkey(servers: dict[str, WireClient]) -> None:
    for spec in declared():
        if spec.name == "CLUSTER SYNCSLOTS":
            continue  # Valkey uses this name for its own protocol, which pyredis lacks.
        hint = f"Correct valkey= in the declaration of {spec.name}."
        reply = servers["valkey"]("COMMAND", "DOCS", spec.wire_name)
        assert spec.is_in(RELEASES["valkey-9.1"]) == bool(reply), hint
        if reply and spec.valkey:
            docs = dict(zip(reply[1][::2], reply[1][1::2], strict=True))
            assert numbers(spec.valkey) == numbers(docs[b"since"].decode()), hint


def test_the_command_lists_what_is_not_decided(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    redis, _ = omissions.references()
    assert omissions.main([redis]) == 0
    capsys.readouterr()
    monkeypatch.setattr(omissions, "LISTED", omissions.LISTED - {"lookahead"})
    assert omissions.main([redis]) == 1
    assert capsys.readouterr().out == "lookahead\n"


@pytest.mark.parametrize("roles", [("redis", "pyredis"), ("pyredis", "redis")])
def test_replication_carries_the_commands_of_8_8(
    servers: dict[str, WireClient], roles: tuple[str, str]
) -> None:
    primary, replica = (servers[name] for name in roles)
    run(primary, BEFORE)
    replica("REPLICAOF", "127.0.0.1", primary.socket.getpeername()[1])
    assert primary("WAIT", 1, 15_000) == 1
    assert state(replica) == state(primary), "from the snapshot"
    run(primary, AFTER)
    assert primary("WAIT", 1, 15_000) == 1
    assert state(replica) == state(primary), "from the stream"
    assert b"unexpected_error_replies:0" in replica("INFO", "stats")
    replica("REPLICAOF", "NO", "ONE")
    length = replica("XLEN", "s")
    for retry in ("IDMP p first * a 4", "IDMPAUTO p * a 5", "IDMPAUTO p * b 2 early 1"):
        assert replica("XADD", "s", *retry.split()) == primary("XADD", "s", *retry.split())
    assert replica("XLEN", "s") == length


def test_the_modules_of_redis_are_listed_as_there(servers: dict[str, WireClient]) -> None:
    theirs, ours = (servers[name]("MODULE", "LIST") for name in ("redis", "pyredis"))
    assert theirs
    assert [module for module in theirs if module not in ours] == []


def test_polygons_contain_what_they_do_in_valkey(servers: dict[str, WireClient]) -> None:
    places = [(x * 7.3, y * 6.1, f"{x},{y}") for x in range(-24, 25) for y in range(-13, 14)]
    polygons = ["12 30 26 33 13 49", "-20 -20 30 -25 0 0 35 30 -25 20", "100 5 160 8 130 60"]
    found = []
    for client in (servers["valkey"], new_client()):
        client("GEOADD", "g", *[part for place in places for part in place])
        requests = [f"GEOSEARCH g BYPOLYGON {len(each.split()) // 2} {each}" for each in polygons]
        found.append([sorted(client(*request.split(), "WITHDIST")) for request in requests])
    assert found[0] == found[1]
    assert all(found[0])


def test_a_backup_of_valkey_has_the_ttls_of_fields(tmp_path: Path) -> None:
    valkey = omissions.references()[1]
    with local.LocalServer("--repl-diskless-sync-delay", "0", program=(valkey,)) as server:
        server.call("HSETEX", "h", "EXAT", 4_000_000_000, "FIELDS", 1, "a", 1)
        backup.back_up(server.target, "", str(tmp_path / "backup"))
    with local.LocalServer(program=(valkey,), folder=tmp_path / "backup") as restored:
        assert restored.call("HEXPIRETIME", "h", "FIELDS", 1, "a") == [4_000_000_000]
