"""The dataset as commands: in bounded batches, none of them empty."""

from typing import Any

import pytest

from pyredis.data.datatypes.registry import type_of
from pyredis.persistence.aof.commands import write
from pyredis.persistence.aof.syntax import AofReader
from tests.support import DifferentialClient, EngineClient, ReplyError, new_client


def requests(client: EngineClient, key: str) -> list[list[bytes]]:
    db = client.engine.ks.dbs[0]
    value = db.data[key.encode()]
    wire = b"".join(type_of(value).commands(key.encode(), value))
    return [argv for item in AofReader().feed(wire) for argv in item.commands]


def test_collections_are_written_in_batches(client: EngineClient) -> None:
    client("RPUSH", "list", *range(130))
    client("HSET", "hash", *range(130))
    assert [len(argv) for argv in requests(client, "list")] == [66, 66, 4]
    assert [len(argv) for argv in requests(client, "hash")] == [130, 4]


def test_numbers_and_scores_are_written_as_text(client: EngineClient) -> None:
    client("SET", "n", 5)
    client("INCR", "n")
    client("ZADD", "z", 1.5, "a", "inf", "b", 3, "c")
    assert requests(client, "n") == [[b"SET", b"n", b"6"]]
    assert requests(client, "z") == [[b"ZADD", b"z", b"1.5", b"a", b"3", b"c", b"inf", b"b"]]


def test_stream_is_written_with_its_group(client: EngineClient) -> None:
    client("XADD", "x", "1-1", "f", "v")
    client("XADD", "x", "2-1", "f", "v")
    client("XDEL", "x", "2-1")
    client("XGROUP", "CREATE", "x", "g", 0)
    client("XREADGROUP", "GROUP", "g", "alice", "STREAMS", "x", ">")
    now = b"%d" % client.clock.time_ms
    claim = [b"XCLAIM", b"x", b"g", b"alice", b"0", b"1-1", b"TIME", now, b"RETRYCOUNT", b"1"]
    assert requests(client, "x") == [
        [b"XADD", b"x", b"1-1", b"f", b"v"],
        [b"XGROUP", b"CREATE", b"x", b"g", b"1-1", b"ENTRIESREAD", b"-1"],
        [*claim, b"JUSTID", b"FORCE"],
        [b"XSETID", b"x", b"2-1", b"ENTRIESADDED", b"2", b"MAXDELETEDID", b"2-1"],
    ]


MOST = (1 << 63) - 1
FIVE = [f"XADD x {number}-1 f v" for number in range(1, 6)]
READ = ["XGROUP CREATE x g 0", "XREADGROUP GROUP g ann COUNT 4 STREAMS x >"]
STREAMS = {
    "pending entries deleted": [*FIVE, *READ, "XDEL x 2-1 4-1"],
    "pending entries trimmed": [*FIVE, *READ, "XTRIM x MAXLEN 2"],
    "all deleted": [*FIVE, *READ, "XDEL x 1-1 2-1 3-1 4-1 5-1"],
    "empty": ["XGROUP CREATE x g 0 MKSTREAM", "XGROUP CREATECONSUMER x g ann"],
    "emptied": [*FIVE, "XTRIM x MAXLEN 0"],
    "two groups": [*FIVE, *READ, "XGROUP CREATE x h 2-1", "XREADGROUP GROUP h bob STREAMS x >",
                   "XDEL x 3-1 5-1", "XACK x g 3-1"],
    "most read": [*FIVE, f"XGROUP CREATE x g 1-1 ENTRIESREAD {MOST}",
                  "XREADGROUP GROUP g ann STREAMS x >"],
    "most added": ["XADD x 1-1 f v", f"XSETID x 3-3 ENTRIESADDED {MOST}", "XADD x 4-1 f v"],
    "most delivered": [*FIVE, *READ, f"XCLAIM x g ann 0 1-1 2-1 RETRYCOUNT {MOST}",
                       "XCLAIM x g bob 0 1-1", "XREADGROUP GROUP g ann STREAMS x 0",
                       "XAUTOCLAIM x g bob 0 0"],
}  # fmt: skip


@pytest.mark.parametrize("commands", STREAMS.values(), ids=STREAMS.keys())
def test_stream_round_trips(both: DifferentialClient, commands: list[str]) -> None:
    """A stream rewritten as commands is restored exactly, by pyredis and by Redis.

    This holds for any deletions and counter values.
    """
    client = new_client(announced_version="7.2")  # later releases limit ENTRIESREAD
    for command in commands:
        client(*command.split())

    before, again = client("XINFO", "STREAM", "x", "FULL"), requests(client, "x")
    client("DEL", "x")
    client.session.must_obey = True  # as the session that loads an AOF
    for argv in again:
        assert not isinstance(client(*argv), ReplyError), argv
        assert not isinstance(both.real(*argv), ReplyError), argv
    expected = remembered(before)
    assert remembered(client("XINFO", "STREAM", "x", "FULL")) == expected
    assert remembered(both.real("XINFO", "STREAM", "x", "FULL")) == expected


def remembered(reply: list[Any]) -> Any:
    """Return a stream's description without timestamps and Redis' internal layout."""
    stream = dict(zip(reply[::2], reply[1::2], strict=True))
    groups = []
    for fields in stream.pop(b"groups"):
        group = dict(zip(fields[::2], fields[1::2], strict=True))
        pending = [(entry_id, who, count) for entry_id, who, _, count in group[b"pending"]]
        consumers = [consumer[1] for consumer in group[b"consumers"]]
        groups.append((group[b"name"], group[b"entries-read"], pending, consumers))
    return [value for name, value in stream.items() if b"radix" not in name], groups


def test_databases_functions_and_expiries_are_written(client: EngineClient) -> None:
    client("SET", "a", 1, "PXAT", 4_000_000_000_000)
    client("SELECT", 2)
    client("SET", "b", 1)
    reported: list[int] = []
    wire = b"".join(write(client.engine.ks.dbs, [b"#!lua name=x"], 17, reported.append))
    assert wire.startswith(b"#TS:17\r\n")
    assert [argv for item in AofReader().feed(wire) for argv in item.commands] == [
        [b"FUNCTION", b"LOAD", b"#!lua name=x"],
        [b"SELECT", b"0"],
        [b"SET", b"a", b"1"],
        [b"PEXPIREAT", b"a", b"4000000000000"],
        [b"SELECT", b"2"],
        [b"SET", b"b", b"1"],
    ]
    assert sum(reported) == 2
