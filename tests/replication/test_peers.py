"""Unusual peers of a primary: legacy replicas, tools, and sessions that send invalid requests."""

import pytest

from pyredis.replication.downstream.acks import GETACK
from pyredis.replication.downstream.timers import PING
from tests.replication.helpers import DISK, fill
from tests.support import DifferentialClient
from tests.support.group import Group

ANSWERED = (
    *("PING", "GET a", "SET a 1", "REPLCONF listening-port 5", "NONSENSE", "INFO", "MULTI"),
    *("QUIT", "SUBSCRIBE x", "BLPOP x 0", "REPLICAOF no one", "RESET"),
)


def test_legacy_replica_can_use_sync() -> None:
    group = Group()
    primary = group.add("primary", **DISK)
    fill(primary)
    old = primary.connect()
    old.feed(b"SYNC\r\n")
    group.wait(300)
    data = old.raw().lstrip(b"\n")
    size, _, rest = data.partition(b"\r\n")
    assert size[:1] == b"$"
    assert rest.startswith(b"REDIS")
    assert rest[int(size[1:]) :] in (b"", PING)
    primary("SET", "a", "1")
    assert old.raw().endswith(b"$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n")


def test_rdb_only_client_receives_just_the_snapshot() -> None:
    group = Group()
    primary = group.add("primary")
    fill(primary)
    tool = primary.connect()
    assert tool("REPLCONF", "rdb-only", "1") == b"OK"
    tool("REPLCONF", "capa", "eof")
    tool.feed(b"SYNC\r\n")
    group.wait(300)
    head, _, rest = tool.raw().lstrip(b"\n").partition(b"\r\n")
    mark = head[len("$EOF:") :]
    assert rest.endswith(mark)
    primary("SET", "a", "1")
    group.wait(2000)
    assert tool.raw() == b""
    assert tool.closed


def test_psync_with_pending_replies_is_rejected() -> None:
    group = Group()
    primary = group.add("primary")
    found = primary.client.pipeline("PING", "PSYNC ? -1")
    assert found[1] == b"ERR SYNC and PSYNC are invalid with pending output"


def test_a_second_psync_is_ignored() -> None:
    group = Group()
    primary, replica = group.pair()
    wire = group.wire(replica, primary)
    wire.up.append(b"*3\r\n$5\r\nPSYNC\r\n$1\r\n?\r\n$2\r\n-1\r\nSYNC\r\n")
    group.settle()
    primary("SET", "a", "1")
    assert replica("GET", "a") == b"1"
    assert primary.info("stats")["sync_full"] == "1"


def test_getack_is_answered_at_once() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("SET", "a", "1")
    wire = group.wire(replica, primary)
    before = wire.sent_up
    primary("WAIT", 1, 0)
    assert wire.sent_up.removeprefix(before).startswith(b"*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK")
    assert wire.sent_down.endswith(GETACK)


def test_rdb_filter_sends_only_the_requested_data() -> None:
    group = Group()
    primary = group.add("primary", repl_diskless_sync="no")
    fill(primary)
    primary("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() end)")
    tool = primary.connect()
    assert tool("REPLCONF", "rdb-filter-only", "functions") == b"OK"
    assert tool("SYNC") == b"ERR Filtered replica requires EOF capability"
    tool("REPLCONF", "capa", "eof", "rdb-only", "1")
    replica = group.add("replica")
    tool.feed(b"SYNC\r\n")
    replica.follow(primary)
    group.wait_for_links()
    snapshot = tool.raw()
    assert b"register_function" in snapshot
    assert b"string:1" not in snapshot
    assert replica.digest() == primary.digest()
    assert len(primary.children.jobs) == 2, "snapshots with different filters cannot be shared"


def test_replies_and_the_stream_do_not_mix() -> None:
    for words in ANSWERED:
        group = Group()
        primary, replica = group.pair()
        group.refusing.add("primary")
        wire = group.wire(replica, primary)
        sent = wire.sent_down
        wire.up.append(words.encode() + b"\r\n")
        group.settle()
        assert wire not in group.wires, words
        assert wire.sent_down == sent, words
        assert primary("EXISTS", "a") == 0
    for words in ("PSYNC ? -1", "SYNC", "REPLCONF GETACK *", "REPLCONF ACK x", ""):
        group = Group()
        primary, replica = group.pair()
        wire = group.wire(replica, primary)
        wire.up.append(words.encode() + b"\r\n")
        group.settle()
        assert wire in group.wires, words


@pytest.mark.parametrize(
    "words",
    [
        "", "a", "listening-port", "listening-port x", "listening-port 99999999", "capa nonsense",
        "capa", "foo bar", "rdb-only 2", "rdb-only x", "rdb-filter-only data",
        "rdb-filter-only functions", "listening-port 1 foo bar",
    ],
)  # fmt: skip
def test_invalid_replconf_options_match_redis(both: DifferentialClient, words: str) -> None:
    both("REPLCONF", *words.split())


def test_invalid_replconf_values_match_redis(both: DifferentialClient) -> None:
    both("REPLCONF", "ip-address", "x" * 300)
    both("REPLCONF", "rdb-filter-only", "")
    both("REPLCONF", "rdb-filter-only", "functions foo")
    both("REPLCONF", "rdb-filter-only", "'functions")
    both = both.another()
    for args in (("x",), ("x", "y"), ("?", "x")):
        both("PSYNC", *args)
    both("MULTI")
    both("PSYNC", "?", "-1")
    both("EXEC")
