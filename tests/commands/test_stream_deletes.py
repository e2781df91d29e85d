"""XDELEX and XACKDEL, and the options KEEPREF, DELREF and ACKED when trimming a stream.

The expectations follow the documentation and the tests of Redis 8.2.
"""

import pytest

from pyredis.data.structures.streams import Stream
from tests.support import EngineClient
from tests.support.observe import Observer

INVALID_ID = b"ERR Invalid stream ID specified as stream command argument"


@pytest.fixture
def two_groups(client: EngineClient) -> EngineClient:
    """A client of a server where 1-0 and 2-0 are pending in both groups of the stream `s`."""
    for number in (1, 2):
        client("XADD", "s", f"{number}-0", "f", "v")
    for group in ("g", "h"):
        client("XGROUP", "CREATE", "s", group, 0)
        client("XREADGROUP", "GROUP", group, "c", "STREAMS", "s", ">")
    return client


def state(client: EngineClient) -> tuple[int, int, int]:
    """Return the number of entries, and the number pending in each group."""
    groups = client.engine.ks.dbs[0].data[b"s"].groups.values()
    for group in groups:
        group._check()
    return client("XLEN", "s"), client("XPENDING", "s", "g")[0], client("XPENDING", "s", "h")[0]


@pytest.mark.parametrize("name", ["XDELEX s", "XACKDEL s g"])
def test_invalid_arguments_are_rejected(two_groups: EngineClient, name: str) -> None:
    client = two_groups
    arity = f"ERR wrong number of arguments for '{name.split()[0].lower()}' command".encode()
    numids = b"ERR Number of IDs must be a positive integer"
    for args, error in {
        "DELREF": arity,
        "IDS 1": arity,
        "IDS abc 1-1": numids,
        "IDS 0 1-1": numids,
        "IDS -5 1-1": numids,
        "IDS 3 1-1 2-2": b"ERR The `numids` parameter must match the number of arguments",
        "IDS 1 1-1 2-2": b"ERR syntax error",
        "KEEPREF DELREF IDS 1 1-1": b"ERR syntax error",
        "ACKED ACKED IDS 1 1-1": b"ERR syntax error",
        "WHAT IDS 1 1-1": b"ERR syntax error",
        "IDS 1 x": INVALID_ID,
        "IDS 2 1-0 -": INVALID_ID,
    }.items():
        assert client(*name.split(), *args.split()) == error, args
    assert state(client) == (2, 2, 2)
    client("SET", "str", 1)
    request = name.replace(" s", " str").split()
    assert client(*request, "IDS", 1, "1-0").startswith(b"WRONGTYPE")


@pytest.mark.parametrize("name", ["XDELEX s", "XACKDEL s g"])
def test_key_is_checked_first_and_ids_last(client: EngineClient, name: str) -> None:
    assert client(*name.split(), "IDS", 2, "x", "1-0") == [-1, -1]
    assert (b"keyspace_misses:1\r" in client("INFO", "stats")) == name.startswith("XACKDEL")
    client("SET", "s", 1)
    assert client(*name.split(), "WHAT", "IDS", 1, "1-0").startswith(b"WRONGTYPE")


def test_missing_keys_groups_and_entries_are_reported(client: EngineClient) -> None:
    assert client("XDELEX", "s", "IDS", 2, "1-1", "2-2") == [-1, -1]
    assert client("XACKDEL", "s", "g", "IDS", 2, "1-1", "2-2") == [-1, -1]
    client("XADD", "s", "1-0", "f", "v")
    assert client("XACKDEL", "s", "g", "IDS", 1, "1-0") == [-1], "no such group"
    client("XGROUP", "CREATE", "s", "g", 0)
    assert client("XACKDEL", "s", "g", "IDS", 1, "1-0") == [-1], "not pending"
    assert client("XLEN", "s") == 1


@pytest.mark.parametrize(
    ("policy", "replies", "left"),
    [("", [1, 1, -1], (0, 2, 2)), ("keepref", [1, 1, -1], (0, 2, 2)),
     ("DELREF", [1, 1, -1], (0, 0, 0)), ("ACKED", [2, 2, 2], (2, 2, 2))],
)  # fmt: skip
def test_xdelex_applies_its_policy(
    two_groups: EngineClient, policy: str, replies: list[int], left: tuple[int, int, int]
) -> None:
    client = two_groups
    assert client("XDELEX", "s", *policy.split(), "IDS", 3, "1-0", "2-0", "3-0") == replies
    assert state(client) == left


@pytest.mark.parametrize(
    ("policy", "replies", "left"),
    [("KEEPREF", [1, 1, -1], (0, 0, 2)), ("DELREF", [1, 1, -1], (0, 0, 0)),
     ("ACKED", [2, 2, -1], (2, 0, 2))],
)  # fmt: skip
def test_xackdel_applies_its_policy(
    two_groups: EngineClient, policy: str, replies: list[int], left: tuple[int, int, int]
) -> None:
    client = two_groups
    assert client("XACKDEL", "s", "g", policy, "IDS", 3, "1-0", "2-0", "3-0") == replies
    assert state(client) == left
    again = client("XACKDEL", "s", "h", policy, "IDS", 2, "1-0", "2-0")
    assert again == ([-1, -1] if policy == "DELREF" else [1, 1])
    assert state(client) == (0, 0, 0)


def test_acked_waits_for_groups_that_have_not_read(two_groups: EngineClient) -> None:
    client = two_groups
    client("XGROUP", "CREATE", "s", "late", 0)
    for group in ("g", "h"):
        client("XACK", "s", group, "1-0", "2-0")
    assert client("XDELEX", "s", "ACKED", "IDS", 2, "1-0", "2-0") == [2, 2]
    client("XREADGROUP", "GROUP", "late", "c", "COUNT", 1, "STREAMS", "s", ">")
    client("XACK", "s", "late", "1-0")
    assert client("XDELEX", "s", "ACKED", "IDS", 2, "1-0", "2-0") == [1, 2]


def test_acked_deletes_if_there_are_no_groups(client: EngineClient) -> None:
    """ACKED deletes an entry of a stream without groups, as redis-py's tests for Redis
    8.2 expect.
    """
    client("XADD", "s", "1-0", "f", "v")
    assert client("XDELEX", "s", "ACKED", "IDS", 1, "1-0") == [1]


def test_delref_removes_references_to_deleted_entries(two_groups: EngineClient) -> None:
    """DELREF removes an already deleted entry from the pending lists.

    As in Redis 8.8, XACKDEL does so only if the entry is pending in the group that it names.
    """
    client = two_groups
    client("XDEL", "s", "1-0", "2-0")
    assert client("XDELEX", "s", "DELREF", "IDS", 1, "1-0") == [-1]
    assert state(client) == (0, 1, 1)
    client("XACK", "s", "g", "2-0")
    assert client("XACKDEL", "s", "g", "DELREF", "IDS", 1, "2-0") == [-1]
    assert state(client) == (0, 0, 1)
    assert client("XACKDEL", "s", "h", "DELREF", "IDS", 1, "2-0") == [1]
    assert state(client) == (0, 0, 0)


def test_deletions_emit_events_and_are_propagated(two_groups: EngineClient) -> None:
    client = two_groups
    observe = Observer(client).after
    for nothing in ("XDELEX s ACKED IDS 1 1-0", "XDELEX s IDS 1 9-0", "XACKDEL s g IDS 1 9-0"):
        assert observe(*nothing.split()) == ([], [])
    for request, event in (
        ("XACKDEL s g ACKED IDS 1 1-0", ""),
        ("XACKDEL s g IDS 1 2-0", "0:s xdel"),
        ("XDELEX s DELREF IDS 2 1-0 2-0", "0:s xdel"),
    ):
        assert observe(*request.split()) == ([event] * bool(event), [f"0:{request}"])


# Trimming


def fill(client: EngineClient, count: int, node: int = 100) -> None:
    """Create a stream `s` with the given length and node size, all pending in the group `g`."""
    client.engine.config.set([("stream-node-max-entries", str(node))])
    for number in range(1, count + 1):
        client("XADD", "s", f"{number}-0", "f", "v")
    client("XGROUP", "CREATE", "s", "g", 0)
    client("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")


def ids(client: EngineClient) -> list[int]:
    return [int(entry[0].partition(b"-")[0]) for entry in client("XRANGE", "s", "-", "+")]


def test_acked_trims_only_acknowledged_entries(client: EngineClient) -> None:
    fill(client, 5, node=2)
    client("XACK", "s", "g", "1-0", "2-0", "4-0")
    observe = Observer(client).after
    assert observe("XTRIM", "s", "MINID", "~", "6-0", "ACKED") == (
        ["0:s xtrim"],
        ["0:XTRIM s MAXLEN = 2 ACKED"],
    )
    assert ids(client) == [3, 5]
    assert client("XTRIM", "s", "ACKED", "MAXLEN", 0) == 0
    client("XACK", "s", "g", "3-0", "5-0")
    assert client("XTRIM", "s", "MAXLEN", 1, "ACKED") == 1
    assert ids(client) == [5]


def test_trim_stops_at_the_length(client: EngineClient) -> None:
    fill(client, 6)
    client("XACK", "s", "g", "2-0", "3-0", "5-0")
    assert client("XTRIM", "s", "MAXLEN", 4, "ACKED") == 2
    assert ids(client) == [1, 4, 5, 6]
    assert client("XTRIM", "s", "MINID", 5, "ACKED") == 0


def test_delref_trim_removes_pending_references(client: EngineClient) -> None:
    fill(client, 4, node=2)
    observe = Observer(client).after
    assert observe("XTRIM", "s", "MINID", "~", 4, "DELREF")[1] == ["0:XTRIM s MINID = 4-0 DELREF"]
    assert ids(client) == [4], "as in Redis, also a part of a node is removed"
    assert client("XPENDING", "s", "g")[0] == 1
    assert client("XTRIM", "s", "MAXLEN", 0, "KEEPREF") == 1
    assert client("XPENDING", "s", "g")[0] == 1


def test_acked_trims_everything_if_there_are_no_groups(client: EngineClient) -> None:
    client("XADD", "s", "1-0", "f", "v")
    assert client("XTRIM", "s", "MAXLEN", 0, "ACKED") == 1


def test_xadd_trims_with_a_policy(client: EngineClient) -> None:
    for number in range(1, 6):
        client("XADD", "s", f"{number}-0", "f", "v")
    client("XGROUP", "CREATE", "s", "g", 0)
    client("XADD", "s", "MAXLEN", "=", 1, "ACKED", "6-0", "f", "v")
    assert len(ids(client)) == 6, "all unread"
    client("XREADGROUP", "GROUP", "g", "c", "COUNT", 1, "STREAMS", "s", ">")
    client("XACK", "s", "g", "1-0")
    observe = Observer(client).after
    assert observe("XADD", "s", "MAXLEN", "=", 1, "ACKED", "7-0", "f", "v")[1] == [
        "0:XADD s MAXLEN = 1 ACKED 7-0 f v"
    ]
    assert len(ids(client)) == 6
    client("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")
    client("XADD", "s", "DELREF", "MAXLEN", 1, "8-0", "f", "v")
    assert ids(client) == [8]
    assert client("XPENDING", "s", "g")[0] == 0
    assert client("XADD", "s", "ACKED", "DELREF", "*", "f", "v").startswith(
        b"ERR Invalid stream ID"
    )


@pytest.mark.parametrize("node", [1, 3, 100])
def test_trim_some_matches_trim(node: int) -> None:
    """If every entry may be deleted, the result equals that of plain trimming."""
    for length in range(12):
        for limit in (0, 3, 7):
            pair = Stream(), Stream()
            for stream in pair:
                for number in range(1, 11):
                    stream.append(number, (b"f", b"v"), node, 0)
                stream.delete(4)
            removed = pair[0].trim_some(lambda _: True, length, 99, limit)
            assert len(removed) == pair[1].trim_to_length(length, whole_nodes=False, limit=limit)
            assert list(pair[0]) == list(pair[1])
            removed = pair[0].trim_some(lambda _: True, 0, length, limit)
            assert len(removed) == pair[1].trim_below(length, whole_nodes=False, limit=limit)
            assert list(pair[0]) == list(pair[1])
            assert pair[0].length == len(list(pair[0]))


@pytest.mark.parametrize("policy", ["KEEPREF", "DELREF", "ACKED"])
def test_xackdel_counts_a_change_for_each_acknowledgement(
    two_groups: EngineClient, policy: str
) -> None:
    two_groups("XDEL", "s", "1-0")
    before = two_groups.engine.ks.dirty
    two_groups("XACKDEL", "s", "g", policy, "IDS", 3, "1-0", "2-0", "3-0")
    assert two_groups.engine.ks.dirty - before == 2
