"""Streams: adding, trimming, deleting and reading entries, compared with redis-server."""

import random
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule, run_state_machine_as_test

from pyredis.data.structures import streams
from pyredis.data.structures.streams import Stream
from tests.support import DifferentialClient, EngineClient, ReplyError, new_client
from tests.support.observe import Observer

UNUSUAL_IDS = [
    b"5", b"5-", b"-5", b"5-5-5", b"-", b"+", b"*", b"5-*", b"*-5", b"", b"(5", b"a", b"5-a",
    b" 5", b"+5", b"05", b"5-+7", b"5--7", b"5- 7", b"5\0x", b"5-7\0x", b"5 ", b"0x5",
    b"18446744073709551615", b"18446744073709551616", b"5-18446744073709551615", b"0-0",
    b"5-18446744073709551616", b"9" * 127, b"0" * 126 + b"5", b"0" * 127 + b"5", b"0-*",
    b"18446744073709551615-18446744073709551615",
]  # fmt: skip


# The type


class StreamModel(RuleBasedStateMachine):
    """A Hypothesis state machine that compares ``Stream`` with a dict from ID to content."""

    def __init__(self) -> None:
        super().__init__()
        self.stream = Stream()
        self.model: dict[int, tuple[bytes, ...]] = {}

    @rule(step=st.integers(1, 3), names=st.sampled_from([(b"a",), (b"b",), (b"a", b"b")]))
    def append(self, step: int, names: tuple[bytes, ...]) -> None:
        entry_id = self.stream.last_id + step
        content = tuple(part for name in names for part in (name, b"%d" % entry_id))
        self.stream.append(entry_id, content, 4, 0)
        self.model[entry_id] = content

    @rule(data=st.data())
    def delete(self, data: Any) -> None:
        entry_id = data.draw(st.integers(0, self.stream.last_id + 1))
        assert self.stream.get(entry_id) == self.model.get(entry_id)
        assert self.stream.delete(entry_id) == (self.model.pop(entry_id, None) is not None)

    @rule(length=st.integers(0, 30))
    def trim_to_length(self, length: int) -> None:
        gone = sorted(self.model)[: max(0, len(self.model) - length)]
        assert self.stream.trim_to_length(length) == len(gone)
        for entry_id in gone:
            del self.model[entry_id]

    @rule(data=st.data(), whole_nodes=st.booleans(), limit=st.sampled_from([0, 3, 9]))
    def trim_below(self, data: Any, whole_nodes: bool, limit: int) -> None:
        min_id = data.draw(st.integers(0, self.stream.last_id + 1))
        removed = self.stream.trim_below(min_id, whole_nodes=whole_nodes, limit=limit)
        gone = sorted(self.model)[:removed]
        assert all(entry_id < min_id for entry_id in gone)
        for entry_id in gone:
            del self.model[entry_id]
        assert whole_nodes or limit or not self.model or min(self.model) >= min_id

    @rule(data=st.data(), count=st.integers(0, 9), reverse=st.booleans())
    def read(self, data: Any, count: int, reverse: bool) -> None:
        start = data.draw(st.integers(0, self.stream.last_id + 1))
        end = data.draw(st.integers(start, self.stream.last_id + 2))
        found = [pair for pair in sorted(self.model.items()) if start <= pair[0] <= end]
        found = found[::-1] if reverse else found
        assert self.stream.range(start, end, count, reverse=reverse) == found[: count or None]

    @rule()
    def copy(self) -> None:
        self.stream = self.stream.copy()

    @invariant()
    def agrees(self) -> None:
        self.stream._check()
        assert list(self.stream) == sorted(self.model.items())
        assert len(self.stream) == len(self.model)
        assert self.stream.first_id == min(self.model, default=0)
        assert self.stream.top_id == max(self.model, default=0)


def test_the_type_behaves_like_a_dict() -> None:
    run_state_machine_as_test(StreamModel, settings=settings(max_examples=40))


# Commands


def fill(both: DifferentialClient, count: int, key: str = "s", size: int = 3) -> None:
    """Add entries with the IDs 1-0, 2-0 and so on to a stream."""
    for number in range(1, count + 1):
        both("XADD", key, f"{number}-0", "field", "x" * size)


def shape(both: DifferentialClient, key: str = "s") -> Any:
    """Compare all time-independent state of a stream."""
    return both("XINFO", "STREAM", key, "FULL", "COUNT", 0)


# Adding


@pytest.mark.parametrize("entry_id", UNUSUAL_IDS)
def test_id_parsing_matches_redis(both: DifferentialClient, entry_id: bytes) -> None:

    if entry_id != b"*":
        both("XADD", "new", entry_id, "a", "1")
        both("XADD", "s", "4-4", "a", "1")
        both("XADD", "s", entry_id, "a", "2")
    fill(both, 9, "r")
    for args in (["XRANGE", "r", entry_id, "+"], ["XREVRANGE", "r", entry_id, "-"]):
        both(*args)
    for command in ("XDEL", "XSETID"):
        both(command, "r", entry_id)
    both("XTRIM", "r", "MINID", entry_id)
    shape(both, "r")


def test_explicit_ids_match_redis(both: DifferentialClient) -> None:
    for entry_id in ("0-*", "0-*", "5-*", "5-*", "5-7", "5-*", "4-*", "5", "6", "6", "6-0", "7-1"):
        both("XADD", "s", entry_id, "a", "1")
    both("XADD", "s", "8-18446744073709551615", "a", "1")
    both("XADD", "s", "9-*", "a", "1")
    both("XADD", "s", "18446744073709551615-*", "a", "1")
    both("XADD", "s", "18446744073709551615-18446744073709551615", "a", "1")
    for entry_id in ("*", "1-1", "18446744073709551615-*"):
        both("XADD", "s", entry_id, "a", "1")
    shape(both)


def test_automatic_ids_follow_the_clock_but_never_go_back(client: EngineClient) -> None:
    now_ms = client.clock.now_ms()
    assert client("XADD", "s", "*", "a", 1) == b"%d-0" % now_ms
    assert client("XADD", "s", "*", "a", 1) == b"%d-1" % now_ms
    client.clock.advance(1)
    assert client("XADD", "s", "*", "a", 1) == b"%d-0" % (now_ms + 1)
    client.clock.advance(-5)
    assert client("XADD", "s", "*", "a", 1) == b"%d-1" % (now_ms + 1)
    client("XADD", "s", f"{now_ms + 2}-18446744073709551615", "a", 1)
    assert client("XADD", "s", "*", "a", 1) == b"%d-0" % (now_ms + 3)


def test_xadd_argument_parsing_matches_redis(both: DifferentialClient) -> None:
    both("SET", "str", 1)
    for args in (
        ["s", "1-1"], ["s", "1-1", "a"], ["s", "1-1", "a", "1", "b"], ["s", "*"],
        ["s", "NOMKSTREAM"], ["no", "NOMKSTREAM", "1-1", "a", 1], ["s", "1-1", "a", "1"],
        ["s", "nomkstream", "2-1", "a", 1], ["str", "1-1", "a", 1],
        ["str", "NOMKSTREAM", "*", "a", 1], ["str", "0-0", "a", 1], ["s", "0-0", "a", 1],
        ["s", "0-0", "a"], ["no", "0", "a", 1], ["s", "3-1", "a", 1, "a", 2],
        ["s", "MAXLEN", "4-1", "a", 1], ["s", "MAXLEN", 2, "4-1", "a", 1],
        ["s", "MAXLEN", "=", 1, "NOMKSTREAM", "5-1", "a", 1],
        ["s", "MAXLEN", "~", 1, "6-1", "a", 1], ["s", "MAXLEN", -1, "7-1", "a", 1],
        ["s", "MAXLEN", "~"], ["s", "MAXLEN", "~", "a", 1], ["s", "MINID", "6", "8-1", "a", 1],
        ["s", "MINID", "=", "7", "8-2", "a", 1], ["s", "MINID", "-", "8-3", "a", 1],
        ["s", "MINID", "+", "8-4", "a", 1], ["s", "MINID", "x", "8-5", "a", 1],
        ["s", "MAXLEN", 1, "MINID", 1, "9-1", "a", 1],
        ["s", "MINID", 1, "MINID", 1, "9-1", "a", 1], ["s", "LIMIT", 1, "9-1", "a", 1],
        ["s", "LIMIT", 0, "9-2", "a", 1], ["s", "MAXLEN", 1, "LIMIT", 1, "9-3", "a", 1],
        ["s", "LIMIT", 0, "MAXLEN", 1, "9-3", "a", 1],
        ["s", "MAXLEN", "~", 1, "LIMIT", 0, "9-4", "a", 1],
        ["s", "LIMIT", 5, "MAXLEN", "~", 1, "9-5", "a", 1], ["s", "LIMIT", -1, "9-6", "a", 1],
        ["s", "LIMIT", "x", "9-6", "a", 1], ["s", "MAXLEN", "x", "9-6", "a", 1],
        ["s", "MAXLEN", "~", "=", 1], ["s", "FOO", "9-6", "a", 1],
        ["s", "MAXLEN", 0, "9-7", "a", 1], ["s", "9-8", "a", 1],
        ["s", "MAXLEN", 1, "LIMIT", 1, "10-1", "a"], ["s", "10-2", "MAXLEN", 0],
    ):  # fmt: skip
        both("XADD", *args)
    shape(both)


# Nodes and trimming


def test_an_entry_larger_than_any_node_changes_nothing(
    client: EngineClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(streams, "NODE_MAX_BYTES", 100)
    assert client("XADD", "s", "1-1", "f", "v") == b"1-1"
    for key in ("s", "new"):
        assert "too large" in str(client("XADD", key, "2-1", "f", "v" * 100))
    assert client("EXISTS", "new") == 0
    assert client("XADD", "s", "2-1", "f", "v" * 99) == b"2-1"
    assert client("XLEN", "s") == 2


@pytest.mark.parametrize(
    ("limit", "value"),
    [("stream-node-max-entries", 7), ("stream-node-max-bytes", 300), ("stream-node-max-bytes", 1)],
)
def test_node_boundaries_match_redis(both: DifferentialClient, limit: str, value: int) -> None:
    default = both("CONFIG", "GET", limit)[1]
    both("CONFIG", "SET", limit, value)
    try:
        rng = random.Random(3)
        ms, seq = 1, 0
        for step in range(400):
            ms, seq = rng.choice(((ms, seq + 1), (ms + 1, 0), (ms + 300, 70_000), (ms + 1, seq)))
            fields: list[Any] = ["f", rng.choice(["", 5, -900, 70_000, "x" * 40, "y" * 70])]
            if rng.random() < 0.2:
                fields = rng.choice([["g", 1], [*fields, "second", 2**40], ["12", "f"]])
            both("XADD", "s", f"{ms}-{seq}", *fields)
            if rng.random() < 0.3:
                first = both("XRANGE", "s", f"{rng.randint(0, ms)}", "+", "COUNT", 1)
                if first:
                    both("XDEL", "s", first[0][0])
            if step % 40 == 0:
                both("XTRIM", "s", "MAXLEN", "~", rng.randint(50, 150))
                both("XTRIM", "s", "MINID", "~", rng.randint(0, ms))
            if step % 70 == 0:
                both("XTRIM", "s", "MAXLEN", rng.randint(100, 150))
                both("XTRIM", "s", "MINID", rng.randint(0, ms // 2))
            shape(both)
        both.ours.engine.ks.dbs[0].data[b"s"]._check()
    finally:
        both("CONFIG", "SET", limit, default)


def test_xtrim_matches_redis(both: DifferentialClient) -> None:
    fill(both, 250)
    both("SET", "str", 1)
    for args in (
        ["s"], ["s", "MAXLEN"], ["s", "MAXLEN", 240], ["s", "MAXLEN", 240],
        ["s", "MAXLEN", "=", 239], ["s", "MAXLEN", "~", 200], ["s", "MAXLEN", "~", 140],
        ["s", "MINID", "~", 101], ["s", "MINID", 105], ["s", "MINID", "=", "105-1"],
        ["s", "MINID", 100], ["s", "FOO", 1], ["s", "MAXLEN", 1, "FOO"],
        ["s", "NOMKSTREAM", "MAXLEN", 1], ["s", "LIMIT", 1], ["s", "MAXLEN", "~", 0, "LIMIT", 10],
        ["s", "MAXLEN", "~", 0, "LIMIT", 100], ["s", "MAXLEN", "*"],
        ["s", "MAXLEN", 1, "LIMIT", 0], ["no", "MAXLEN", 1], ["str", "MAXLEN", 1],
        ["no", "MAXLEN", -1], ["s", "MAXLEN", "~", 0, "LIMIT", 0], ["s", "MAXLEN", 2],
        ["s", "MINID", "+"],
    ):  # fmt: skip
        both("XTRIM", *args)
        shape(both)


def test_approximate_trimming_has_a_limit_by_default() -> None:
    client = new_client(stream_node_max_entries=2)
    for number in range(1, 1001):
        client("XADD", "s", f"{number}-0", "a", 1)
    assert client("XTRIM", "s", "MAXLEN", "~", 0) == 200
    assert client("XTRIM", "s", "MAXLEN", "~", 0, "LIMIT", 301) == 300


# Deleting and setting IDs


def test_xdel_matches_redis(both: DifferentialClient) -> None:
    fill(both, 6)
    both("SET", "str", 1)
    for args in (
        ["s", "3-0"], ["s", "3-0"], ["s", "1", "6-0", "9-9"], ["s", "2-0", "x"], ["no", "1-1"],
        ["str", "1-1"], ["s", "2", "2"], ["s", "4-0", "5-0"], ["no", "x"], ["str", "x"],
        ["s", "7-0"],
    ):  # fmt: skip
        both("XDEL", *args)
        shape(both)
    both("XADD", "s", "6-0", "a", 1)
    both("XADD", "s", "6-1", "a", 1)
    both("XLEN", "s")
    both("EXISTS", "s")


def test_xsetid_matches_redis(both: DifferentialClient) -> None:
    both("SET", "str", 1)
    both("XSETID", "no", "1-1")
    both("XSETID", "str", "1-1")
    fill(both, 5)
    both("XDEL", "s", "2-0")
    for args in (
        ["9-9"], ["4"], ["5-0"], ["3-0"], ["x"], ["-"], ["9-9", "ENTRIESADDED"], ["9-9", "FOO", 1],
        ["9-9", "ENTRIESADDED", 3], ["9-9", "ENTRIESADDED", -1], ["9-9", "ENTRIESADDED", "x"],
        ["9-9", "entriesadded", 100, "maxdeletedid", "7-7"], ["9-9", "MAXDELETEDID", "10-0"],
        ["9-9", "MAXDELETEDID", "0-0"], ["9-9", "MAXDELETEDID", "2-2"],
        ["8-8", "MAXDELETEDID", "x"], ["8-8", "ENTRIESADDED", 5, "ENTRIESADDED", 7],
    ):  # fmt: skip
        both("XSETID", "s", *args)
        shape(both)
    both("XTRIM", "s", "MAXLEN", 0)
    both("XSETID", "s", "3-3", "ENTRIESADDED", 1)
    shape(both)


def test_errors_follow_newer_redis_versions(client: EngineClient) -> None:
    client("XADD", "s", "8-18446744073709551615", "a", 1)
    small = b"ERR The ID specified in XADD is equal or smaller than the target stream top item"
    assert client("XADD", "s", "8-*", "a", 1) == small
    client("XDEL", "s", "8-18446744073709551615")
    deleted = b"ERR The ID specified in XSETID is smaller than current max_deleted_entry_id"
    assert client("XSETID", "s", "8-8") == deleted


# Reading


@pytest.mark.parametrize("protocol", [2, 3])
def test_xrange_matches_redis(both: DifferentialClient, protocol: int) -> None:
    both.real("HELLO", protocol)
    both.ours.session.resp3 = protocol == 3
    fill(both, 230)
    both("XADD", "s", "230-5", "a", 1, "b", "")
    both("XDEL", "s", "100-0", "101-0")
    bounds = "- + 0 1 100 101 (101 150-0 (150 230 (230 230-4 999"
    for start in bounds.split():
        for end in bounds.split():
            for count in ([], ["COUNT", 1], ["COUNT", 120]):
                both("XRANGE", "s", start, end, *count)
                both("XREVRANGE", "s", end, start, *count)
    both("XLEN", "s")


def test_xrange_argument_parsing_matches_redis(both: DifferentialClient) -> None:
    fill(both, 3)
    both("SET", "str", 1)
    top = "18446744073709551615-18446744073709551615"
    for key in ("s", "no", "str"):
        for args in (
            ["-", "+", "COUNT"], ["-", "+", "COUNT", 0], ["-", "+", "COUNT", -1],
            ["-", "+", "COUNT", "x"], ["-", "+", "COUNT", 1, "COUNT", 2],
            ["-", "+", "COUNT", 1, "COUNT"], ["-", "+", "FOO", 1], ["(", "+"], ["(-", "+"],
            ["-", "(+"], [f"({top}", "+"], ["-", "(0-0"], ["-", "(0"], ["x", "y"], ["(x", "+"],
            ["-", "(x"], [f"({top}", "x"], ["x", "(0-0"], ["2", "1"], ["-"],
        ):  # fmt: skip
            both("XRANGE", key, *args)
            both("XREVRANGE", key, *args)
        both("XLEN", key)
        both("TYPE", key)
        both("OBJECT", "ENCODING", key)


def test_copies_and_digests_match_redis(both: DifferentialClient) -> None:
    both.ours.engine.config.enable_debug_command = "yes"
    fill(both, 150)
    both("XDEL", "s", "10-0", "11-0")
    both("XGROUP", "CREATE", "s", "g", "3-0")
    both("XREADGROUP", "GROUP", "g", "c", "COUNT", 3, "STREAMS", "s", ">")
    both("COPY", "s", "t")
    both("XACK", "s", "g", "4-0")
    both("XADD", "s", "999-0", "a", 1)
    for key in ("s", "t"):
        both("DEBUG", "DIGEST-VALUE", key)
        both("XINFO", "STREAM", key)
        both("XINFO", "GROUPS", key)
        both("XPENDING", key, "g")
        both.ours.engine.ks.dbs[0].data[key.encode()]._check()
    both("RENAME", "t", "u")
    both("XLEN", "u")
    assert both.ours("MEMORY", "USAGE", "s") > 150 * 40
    both("DEL", "s", "u")


def test_replicated_trim_may_combine_limit_with_an_exact_threshold(
    client: EngineClient,
) -> None:
    command = ["XADD", "s", "MAXLEN", "=", 1, "LIMIT", 5, "1-1", "a", 1]
    assert type(client(*command)) is ReplyError
    client.engine.ks.ignore_expiry = True
    assert client(*command) == b"1-1"


# Events and propagation


def test_stream_commands_emit_events_and_are_propagated(client: EngineClient) -> None:
    observer = Observer(client)
    now_ms = client.clock.now_ms()
    for command, events, propagated in (
        ("XADD s 1-1 a 1", "new xadd", "XADD s 1-1 a 1"),
        ("XADD s 5-* a 1", "xadd", "XADD s 5-0 a 1"),
        ("XADD s MAXLEN ~ 1 6-1 a 1", "xadd", "XADD s MAXLEN = 3 6-1 a 1"),
        ("XADD s MAXLEN 2 7-1 a 1", "xadd xtrim", "XADD s MAXLEN 2 7-1 a 1"),
        ("XADD s NOMKSTREAM MINID ~ 7 LIMIT 9 8-1 a 1", "xadd",
         "XADD s NOMKSTREAM MINID = 6-1 LIMIT 9 8-1 a 1"),
        ("XADD s * a 1", "xadd", f"XADD s {now_ms}-0 a 1"),
        ("XADD no NOMKSTREAM * a 1", "", ""),
        ("XADD s 1-1 a 1", "", ""),
        ("XTRIM s MAXLEN ~ 1", "", ""),
        ("XTRIM s MAXLEN 3", "xtrim", "XTRIM s MAXLEN 3"),
        ("XDEL s 8-1 9-9", "xdel", "XDEL s 8-1 9-9"),
        ("XDEL s 8-1", "", ""),
        (f"XSETID s {now_ms}-5", "xsetid", f"XSETID s {now_ms}-5"),
        ("XTRIM s MAXLEN ~ 0", "xtrim", "XTRIM s MAXLEN = 0"),
        ("XADD s MAXLEN ~ 0 * a 1", "xadd xtrim", f"XADD s MAXLEN = 0 {now_ms}-6 a 1"),
    ):  # fmt: skip
        expected = [f"0:s {event}" for event in events.split()]
        assert observer.after(*command.split()) == (
            expected,
            [f"0:{propagated}"] if propagated else [],
        )


def test_watch_invalidation_matches_redis(both: DifferentialClient) -> None:
    other = both.another()
    both("XADD", "s", "1-1", "a", 1)
    for command in (
        "XADD s 2-1 a 1", "XADD s 3-1 a 1", "XDEL s 1-1", "XDEL s 1-1", "XTRIM s MAXLEN 1",
        "XTRIM s MAXLEN 1", "XSETID s 9-9", "XGROUP CREATE s g 0", "XGROUP SETID s g 0-1",
        "XREADGROUP GROUP g c COUNT 1 STREAMS s >", "XACK s g 3-1",
        "XCLAIM s g c 0 3-1 FORCE JUSTID", "XAUTOCLAIM s g d 0 - JUSTID",
        "XGROUP DELCONSUMER s g c", "XGROUP DESTROY s g", "DEL s", "XGROUP CREATE s g 0 MKSTREAM",
        "XREAD STREAMS s 0",
    ):  # fmt: skip
        both("WATCH", "s")
        other(*command.split())
        both("MULTI")
        both("PING")
        both("EXEC")


def test_a_star_that_belongs_to_an_option_is_not_the_id(client: EngineClient) -> None:
    request = "XADD s MAXLEN 5 IDMPAUTO * NOMKSTREAM * a 1".split()
    assert client(*request) is None
