"""The commands of Redis 8.10 and 8.12 with the server's other features.

No Redis of these releases is installed, so their replies are compared with a recording.
"""

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import pytest

from compat.specs import declared
from pyredis import local
from pyredis.local.waiting import wait_until
from pyredis.protocol.client.blocking import ClientError
from tests.support import EngineClient, ReplyError, new_client
from tests.support.group import Group


class Case(NamedTuple):
    """A request on the keys {k}1 and {k}2, and the data that it needs."""

    setup: str
    line: str
    is_write: bool

    @property
    def keys(self) -> list[str]:
        return [word for word in self.line.split() if word.startswith("{k}")]


LISTS = "RPUSH {k}1 a b c; RPUSH {k}2 d"
ZSETS = "ZADD {k}1 1 a 2 b 3 c; ZADD {k}2 9 a"
SETS = "SADD {k}1 a b 1; SADD {k}2 b c; SEXPIRE {k}1 900 MEMBERS 1 a"
STREAMS = "XADD {k}1 1 a 1; XADD {k}1 2 a 1; XADD {k}2 1 a 1; XGROUP CREATE {k}1 g 0"
SERIES = "TS.ADD {k}1 1 1; TS.ADD {k}2 2 2"
WRITES = {
    "LMOVEM {k}1 {k}2 LEFT LEFT COUNT 2 OBO": LISTS,
    "BLMOVEM {k}1 {k}2 RIGHT LEFT 1 COUNT 9 BULK": LISTS,
    "ZMOVE {k}1 {k}2 BYSCORE 1 2": ZSETS,
    "BZMOVE {k}1 {k}2 MAX 1 COUNT 2": ZSETS,
    "ZMOVEMEMBER {k}1 {k}2 MEMBERS 2 a c": ZSETS,
    "HIMPORT SET {k}1 f 1 2": "HSET {k}1 old 1; HIMPORT PREPARE f b a",
    "SADDEX {k}1 EX 500 MEMBERS 2 a x": SETS,
    "SEXPIRE {k}1 500 MEMBERS 1 b": SETS,
    "SPEXPIRE {k}1 500000 MEMBERS 1 b": SETS,
    "SEXPIREAT {k}1 4000000000 MEMBERS 1 b": SETS,
    "SPEXPIREAT {k}1 1 MEMBERS 1 b": SETS,
    "SPERSIST {k}1 MEMBERS 2 a b": SETS,
    "XREADGROUP GROUP g c MAXSIZE 1 STREAMS {k}1 >": STREAMS,
}
READS = {
    "SUNIONCARD 2 {k}1 {k}2": SETS,
    "SDIFFCARD 2 {k}1 {k}2": SETS,
    **{
        f"{name} {{k}}1 MEMBERS 1 b": SETS for name in "STTL SPTTL SEXPIRETIME SPEXPIRETIME".split()
    },
    "BITRANGEINTARRAY {k}1 0 -1": "SET {k}1 a",
    "XREAD MAXCOUNT 1 STREAMS {k}1 {k}2 0 0": STREAMS,
    "TS.NRANGE 2 {k}1 {k}2 - +": SERIES,
    "TS.NREVRANGE 2 {k}1 {k}2 - +": SERIES,
    "TS.READ {k}1 - BLOCK 1 1": SERIES,
}
CASES = [Case(setup, line, line in WRITES) for line, setup in (WRITES | READS).items()]


def cases(chosen: list[Case]) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("case", chosen, ids=[case.line.split()[0] for case in chosen])


every_case = cases(CASES)
every_write = cases([case for case in CASES if case.is_write])


def run(call: Callable[..., Any], script: str) -> Any:
    """Run requests that are separated by semicolons and must succeed; return the last reply."""
    for line in script.split(";"):
        reply = call(*line.split())
        assert not isinstance(reply, ReplyError), (line, reply)
    return reply


def state(call: Callable[..., Any]) -> list[Any]:
    """Return the digest of the data, and what it omits: times of members, and pending entries."""
    kind = call("TYPE", "{k}1")
    if kind in (b"stream", "stream"):
        return [call("DEBUG", "DIGEST"), call("XPENDING", "{k}1", "g")]
    if kind in (b"set", "set"):
        return [call("DEBUG", "DIGEST"), call("SPEXPIRETIME", "{k}1", "MEMBERS", 3, *"abx")]
    return [call("DEBUG", "DIGEST")]


def test_every_command_has_a_case() -> None:
    specs = [spec for spec in declared() if not spec.is_valkey_only]
    recent = {spec.name.split()[0] for spec in specs if spec.since.startswith(("8.10.", "8.12."))}
    untested = recent - {case.line.split()[0] for case in CASES}
    assert not untested, f"Add a request for each to WRITES or READS in {__file__}."


@every_write
def test_a_write_reaches_the_replica_and_the_aof(case: Case) -> None:
    group = Group()
    primary, replica = group.pair(appendonly="yes", aof_use_rdb_preamble="no")
    run(primary, case.setup)
    before = state(primary)
    run(primary, case.line)
    expected = state(primary)
    assert expected != before
    group.wait(1100)
    assert state(replica) == expected
    for _ in ("as appended", "as rewritten"):
        primary.kill()
        primary.boot()
        assert state(primary) == expected
        run(primary, "BGREWRITEAOF")
        group.wait(1100)


@every_case
def test_each_key_needs_its_permission(client: EngineClient, case: Case) -> None:
    run(client, case.setup)
    for key in case.keys:
        others = " ".join(f"~{each}" for each in case.keys if each != key)
        # XREADGROUP is a write for which Redis demands only the permission to read.
        wrong = "R" if case.is_write and "XREADGROUP" not in case.line else "W"
        run(client, f"ACL SETUSER default resetkeys {others} %{wrong}~{key}")
        assert client(*case.line.split()).startswith(b"NOPERM")
    run(client, "ACL SETUSER default resetkeys " + " ".join(f"~{key}" for key in case.keys))
    run(client, case.line)


@every_case
def test_each_key_is_tracked_or_invalidated(case: Case) -> None:
    for key in case.keys:
        reader = new_client()
        writer = reader.another()
        run(writer, case.setup)
        run(reader, "HELLO 3; CLIENT TRACKING ON")
        run(reader, f"TYPE {key}" if case.is_write else case.line)
        run(writer, case.line if case.is_write else f"DEL {key}")
        assert b"invalidate\r\n*1\r\n$4\r\n" + key.encode() in reader.take()


@pytest.fixture(scope="module")
def cluster() -> Iterator[local.LocalCluster]:
    with local.LocalCluster([[local.PYREDIS]] * 3) as group:
        yield group


@pytest.mark.slow
@every_case
def test_a_cluster_routes_by_all_keys(cluster: local.LocalCluster, case: Case) -> None:
    home, other, _ = cluster.shards
    setup, line = (text.replace("{k}", f"{{{home.key}}}") for text in (case.setup, case.line))
    run(home.primary.call, f"FLUSHALL; {setup}; {line}")
    with pytest.raises(ClientError, match="MOVED"):
        run(other.primary.call, line)
    if len(case.keys) > 1:
        with pytest.raises(ClientError, match="CROSSSLOT"):
            run(home.primary.call, line.replace(f"{{{home.key}}}2", other.key))


@pytest.fixture(scope="module")
def raft() -> Iterator[local.LocalRaftGroup]:
    with local.LocalRaftGroup(directives=["enable-debug-command yes"]) as group:
        yield group


@pytest.mark.slow
@every_case
def test_the_members_of_a_raft_group_agree(raft: local.LocalRaftGroup, case: Case) -> None:
    leader = raft.primary()
    run(leader.call, f"FLUSHALL; {case.setup}; {case.line}")
    expected = state(leader.call)
    for member in raft.members:
        member.call("READONLY")
    wait_until(
        lambda: all(state(each.call) == expected for each in raft.members), what="equal data"
    )


# What a recording of one connection's replies does not show


@pytest.mark.parametrize(
    "line",
    [
        *("LPUSH l x", "RPUSH l x", "LPUSHX l x", "RPUSHX l x", "LINSERT l AFTER a x"),
        *("LMOVE other l LEFT LEFT", "LMOVEM other l LEFT LEFT", "RENAME other l"),
        "SORT other ALPHA STORE l",
    ],
)
def test_a_list_that_grows_serves_a_client_that_needs_more(client: EngineClient, line: str) -> None:
    run(client, "RPUSH l a; RPUSH other x y")
    greedy, modest = client.another(), client.another()
    greedy.send(*"BLMOVEM l d LEFT RIGHT 0 EXACTLY 3 BULK".split())
    modest.send(*"BLMOVEM l d LEFT RIGHT 0 EXACTLY 2 BULK".split())
    run(client, line)
    assert (greedy.replies(), len(modest.replies()[0]), client("LLEN", "d")) == ([], 2, 2)


def test_a_fieldset_belongs_to_its_connection_or_script(client: EngineClient) -> None:
    memory = client.session.memory_bytes()
    client("HIMPORT", "PREPARE", "f", "x" * 5000)
    assert client.session.memory_bytes() > memory + 5000
    assert client.another()("HIMPORT", "SET", "k", "f", 1) == b"ERR no such fieldset"
    client("EVAL", "redis.call('HIMPORT', 'PREPARE', 'f', 'a')", 0)
    assert client("EVAL", "return redis.call('HIMPORT', 'DISCARDALL')", 0) == 0
    client("RESET")
    assert client("HIMPORT", "SET", "k", "f", 1) == b"ERR no such fieldset"
    assert client.session.names_bytes == 0


def test_the_positions_of_bits_are_limited(
    client: EngineClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyredis.commands.data.bitmaps.PICKS_MAX", 5000)
    client("SETBIT", "k", 5001, 1)
    assert client(*"BITRANGEINTARRAY k 0 4999 BIT ZEROS".split()) == list(range(5000))
    assert b"read it with LIMIT" in client(*"BITRANGEINTARRAY k 0 5000 BIT ZEROS".split())
    assert client(*"BITRANGEINTARRAY k 0 -1 ZEROS LIMIT 4999".split()) == list(range(5000))


@pytest.mark.parametrize("size", [0, 1, 7, 300, 9000])
def test_an_approximate_union_counts_like_a_hyperloglog(client: EngineClient, size: int) -> None:
    client("PFADD", "counter", *range(size))
    client("SADD", "a", *range(size))
    client("SADD", "b", *range(size // 2))
    assert client("SUNIONCARD", 2, "a", "b", "APPROX") == client("PFCOUNT", "counter")
