"""The list type compared with a Python list, and the list commands compared with redis-server."""

import random
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    rule,
    run_state_machine_as_test,
)

from pyredis.data.codec import listpack
from pyredis.data.keyspace.unit import UNWATCHED
from pyredis.data.structures import lists as module
from pyredis.data.structures.lists import List, entry_bytes
from tests.support import (
    DifferentialClient,
    EngineClient,
    Listener,
    NullArray,
    ReplyError,
    new_client,
)

values = st.sampled_from([b"", b"a", b"b", b"-1", b"127", b"x" * 70, b"y" * 900])
many = st.lists(values, max_size=30)
fills = st.sampled_from([-1, 3, 16, 1000])


class ListModel(RuleBasedStateMachine):
    """A Hypothesis state machine that compares ``List`` with a Python list as size limits
    change.
    """

    def __init__(self) -> None:
        super().__init__()
        self.list = List()
        self.model: list[bytes] = []

    @initialize(content=st.lists(values, max_size=80), fill=fills)
    def build(self, content: list[bytes], fill: int) -> None:
        self.list = List.of(content, fill).copy()
        self.model = list(content)

    @rule(more=many, fill=fills)
    def push_left(self, more: list[bytes], fill: int) -> None:
        self.list.push_left(more, fill)
        self.model[:0] = more[::-1]

    @rule(more=many, fill=fills)
    def push_right(self, more: list[bytes], fill: int) -> None:
        self.list.push_right(more, fill)
        self.model += more

    @rule(fill=fills)
    def pop(self, fill: int) -> None:
        if self.model:
            assert self.list.pop_left(fill) == self.model.pop(0)
        if self.model:
            assert self.list.pop_right(fill) == self.model.pop()

    @rule(count=st.integers(0, 40), fill=fills)
    def take(self, count: int, fill: int) -> None:
        assert self.list.take_left(count, fill) == self.model[:count]
        del self.model[:count]
        assert self.list.take_right(count, fill) == self.model[::-1][:count]
        del self.model[max(0, len(self.model) - count) :]

    @rule(data=st.data(), fill=fills)
    def trim(self, data: Any, fill: int) -> None:
        start, stop = self.interval(data)
        assert self.list.trim(start, stop, fill) == len(self.model) - (stop - start)
        self.model = self.model[start:stop]

    @rule(data=st.data(), value=values, fill=fills)
    def set_and_insert(self, data: Any, value: bytes, fill: int) -> None:
        if self.model:
            index = data.draw(st.integers(-len(self.model), len(self.model) - 1))
            self.list.set(index, value, fill)
            self.model[index] = value
        index = data.draw(st.integers(0, len(self.model)))
        self.list.insert(index, value, fill)
        self.model.insert(index, value)

    @rule(value=values, count=st.sampled_from([0, 1, 2, -1, -2, 20, -20]), fill=fills)
    def remove(self, value: bytes, count: int, fill: int) -> None:
        kept = self.model if count >= 0 else self.model[::-1]
        found = [index for index, item in enumerate(kept) if item == value]
        gone = set(found[: abs(count)] if count else found)
        assert self.list.remove(value, count, fill) == len(gone)
        kept = [item for index, item in enumerate(kept) if index not in gone]
        self.model = kept if count >= 0 else kept[::-1]

    @rule(data=st.data())
    def read(self, data: Any) -> None:
        start, stop = self.interval(data)
        assert self.list.range(start, stop) == self.model[start:stop]

    @rule(value=values, compared_max=st.integers(0, 30))
    def search(self, value: bytes, compared_max: int) -> None:
        places = [index for index, item in enumerate(self.model) if item == value]
        limit = compared_max or len(self.model)
        assert self.list.positions(value, 1, 0, compared_max) == [
            place for place in places if place < limit
        ]
        assert self.list.positions(value, -1, 0, compared_max) == [
            place for place in reversed(places) if place >= len(self.model) - limit
        ]

    def interval(self, data: Any) -> tuple[int, int]:
        start = data.draw(st.integers(0, len(self.model)))
        return start, data.draw(st.integers(start, len(self.model)))

    @invariant()
    def agrees(self) -> None:
        self.list._check()
        assert list(self.list) == self.model
        assert len(self.list) == len(self.model)


@pytest.mark.slow
def test_the_type_behaves_like_a_plain_list(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "LONG", 50)
    monkeypatch.setattr(module, "RECOUNT", 25)
    monkeypatch.setattr(module, "_HOPS_MAX", 3)
    run_state_machine_as_test(ListModel, settings=settings(max_examples=40))


def test_sizes_are_those_of_a_listpack(both: DifferentialClient) -> None:
    edges = [0, 1, 127, 128, 4095, 4096, 2**15, 2**23, 2**31, 2**63]
    numbers = [b"%d" % (sign * edge + off) for edge in edges for sign in (1, -1) for off in (0, -1)]
    texts = [b"x" * size for size in (0, 1, 63, 64, 125, 126, 127, 300)]
    odd = [b"00", b"-0", b"+1", b" 1", b"1_0", b"-", b"-1_0", b"9" * 20]
    for value in numbers + texts + odd:
        both.real("DEL", "l")
        both.real("RPUSH", "l", value, "x" * 9000)  # only a quicklist shows its size
        shown = both.real("DEBUG", "OBJECT", "l")
        size = 7 + entry_bytes(value) + 9000  # the long element is a node without a listpack
        assert b"ql_uncompressed_size:%d" % size in shown, value
    sizes = (4095, 4096, 16377, 16378, 2**21)
    assert [entry_bytes(b"x" * size) - size for size in sizes] == [4, 7, 7, 8, 9]


def test_integers_of_every_length_have_the_size_of_their_encoding() -> None:
    edges = [2**bits for bits in range(67)] + [10**digits for digits in range(22)]
    for edge in edges:
        for text in (b"%d" % number for number in (edge - 1, edge, -edge, -edge - 1)):
            assert entry_bytes(text) == len(listpack.encode_entry(text)), text


# Encoding


def encoding(client: EngineClient, key: bytes = b"l") -> bytes:
    value: List = client.engine.ks.dbs[0].data[key]
    value._check()
    return value.encoding(client.engine.config)


def test_quicklist_converts_back_at_half_the_limit(client: EngineClient) -> None:
    client("RPUSH", "l", *("x" * 97 for _ in range(81)))
    assert encoding(client) == b"listpack"  # 7 + 81 * 100 bytes
    client("RPUSH", "l", "x" * 84)
    assert encoding(client) == b"listpack"
    client("RPUSH", "l", "x")
    assert encoding(client) == b"quicklist"
    client("LPOP", "l", 41)
    assert encoding(client) == b"quicklist"
    client("RPOP", "l")
    assert encoding(client) == b"listpack"


def test_size_limit_can_be_a_number_of_entries() -> None:
    client = new_client(list_max_listpack_size=4)
    client("RPUSH", "l", 1, 2, 3, 4)
    assert encoding(client) == b"listpack"
    client("LINSERT", "l", "BEFORE", 3, 0)
    assert encoding(client) == b"quicklist"
    client("LREM", "l", 0, 0)
    client("LPOP", "l")
    assert encoding(client) == b"quicklist"
    client("LTRIM", "l", 0, 1)
    assert encoding(client) == b"listpack"


def test_lset_converts_both_ways(client: EngineClient) -> None:
    client("RPUSH", "l", "a", "b")
    client("LSET", "l", 0, "x" * 8192)
    assert encoding(client) == b"quicklist"
    client("LSET", "l", 0, "a")
    assert encoding(client) == b"listpack"


def test_long_lists_are_counted_again_when_they_shrink(client: EngineClient) -> None:
    for _ in range(5):
        client("RPUSH", "l", *range(1000))
    assert encoding(client) == b"quicklist"
    for command in ("LPOP", "RPOP") * 1700:
        client(command, "l")
    assert client("LLEN", "l") == 1600
    assert encoding(client) == b"quicklist"
    client("LPOP", "l", 800)
    assert encoding(client) == b"listpack"


# Commands


def test_push_matches_redis(both: DifferentialClient) -> None:
    for command in ("LPUSH", "RPUSH", "LPUSHX", "RPUSHX"):
        both(command, "l")
        both(command, f"{command}x", "a")
        both(command, "l", "b", "c")
        both("LRANGE", "l", 0, -1)
        both("SET", "s", 1)
        both(command, "s", "a")


@pytest.mark.parametrize("command", ["LPOP", "RPOP"])
def test_pop_matches_redis(both: DifferentialClient, command: str) -> None:
    both("RPUSH", "l", *"abcdefgh")
    both("SET", "s", 1)
    for args in (
        ["l"], ["l", 0], ["l", 2], ["l", -1], ["l", "x"], ["no"], ["no", 1], ["no", 0],
        ["no", "x"], ["s"], ["s", 0], ["s", -1], ["l", 1, 2], [], ["l", 99], ["l"],
    ):  # fmt: skip
        both(command, *args)


def test_lindex_and_lset_match_redis(both: DifferentialClient) -> None:
    both("RPUSH", "l", *"abc")
    both("SET", "s", 1)
    for index in (0, 2, 3, -1, -3, -4, "x", 2**63, "1.0"):
        both("LINDEX", "l", index)
        both("LSET", "l", index, "new")
    for key in ("no", "s"):
        both("LLEN", key)
        both("LINDEX", key, "x")
        both("LSET", key, "x", "y")
    both("LRANGE", "l", 0, -1)
    both("LLEN", "l")


def test_lrange_and_ltrim_match_redis(both: DifferentialClient) -> None:
    bounds = (0, 1, 4, 5, 9, -1, -2, -5, -6, -99)
    for start in bounds:
        for stop in bounds:
            both("RPUSH", "l", *"abcde")
            both("LRANGE", "l", start, stop)
            both("LTRIM", "l", start, stop)
            both("LRANGE", "l", 0, -1)
            both("LTRIM", "l", 1, 0)
    both("SET", "s", 1)
    for key in ("l", "no", "s"):
        for args in (["x", 1], [1, "x"], [0, -1]):
            both("LRANGE", key, *args)
            both("LTRIM", key, *args)


def test_lrange_of_a_long_list_matches_redis(both: DifferentialClient) -> None:
    for _ in range(6):
        both("RPUSH", "l", *range(1000))
    for start, stop in ((0, 9), (5990, -1), (3000, 3009), (2500, 3500), (2990, 5990)):
        both("LRANGE", "l", start, stop)


def test_linsert_matches_redis(both: DifferentialClient) -> None:
    both("RPUSH", "l", *"abcb")
    both("SET", "s", 1)
    for args in (
        ["l", "BEFORE", "b", 1], ["l", "after", "b", 2], ["l", "AFTER", "b", 3],
        ["l", "BEFORE", "no", 1], ["l", "MIDDLE", "b", 1], ["no", "MIDDLE", "b", 1],
        ["no", "AFTER", "b", 1], ["s", "AFTER", "b", 1], ["s", "x", "b", 1],
    ):  # fmt: skip
        both("LINSERT", *args)
    both("LRANGE", "l", 0, -1)


@pytest.mark.parametrize("count", [0, 1, -1, 2, -2, 10, -10, 99, "x"])
def test_lrem_matches_redis(both: DifferentialClient, count: Any) -> None:
    both("RPUSH", "l", *"abacabadab" * 4)
    both("LREM", "l", count, "a")
    both("LRANGE", "l", 0, -1)
    both("LREM", "l", count, "no")
    both("RPUSH", "m", "a", "a")
    both("LREM", "m", count, "a")
    both("LLEN", "m")
    both("LREM", "no", count, "a")
    both("SET", "s", 1)
    both("LREM", "s", count, "a")


def test_lpos_matches_redis(both: DifferentialClient) -> None:
    both("RPUSH", "l", *"abcabcabcx")
    both("SET", "s", 1)
    both("LPOS", "l", "b")
    for rank in (1, 2, 3, 4, -1, -2, -4, 2**63 - 1, -(2**63) + 1):
        for count in (0, 1, 2, 9):
            for compared_max in (0, 1, 5, 8, 99):
                both("LPOS", "l", "b", "RANK", rank, "COUNT", count, "MAXLEN", compared_max)
        both("LPOS", "l", "b", "rank", rank)
    for key in ("l", "no", "s"):
        for args in (
            ["COUNT", 0], ["COUNT", -1], ["COUNT", "x"], ["RANK", 0], ["RANK", "x"],
            ["MAXLEN", -1], ["MAXLEN", "x"], ["MAXLEN"], ["FOO", 1], [], ["COUNT", 1, "RANK"],
            ["COUNT", 2, "COUNT", 1],
        ):  # fmt: skip
            both("LPOS", key, "b", *args)


def test_minimum_integer_is_rejected_as_rank_and_count(client: EngineClient) -> None:
    """The smallest 64-bit integer is rejected as a rank or count, as in Redis since 7.2."""
    bounds = (
        b"ERR value is out of range, value must between -9223372036854775807 "
        b"and 9223372036854775807"
    )
    client("RPUSH", "l", "a")
    assert client("LPOS", "l", "a", "RANK", -(2**63)) == bounds
    assert client("LREM", "l", -(2**63), "a") == bounds


def test_lmove_matches_redis(both: DifferentialClient) -> None:
    sides = ("LEFT", "RIGHT", "left", "MID")
    both("SET", "s", 1)
    for source in sides:
        for target in sides:
            both("RPUSH", "l", *"abc")
            both("LMOVE", "l", "m", source, target)
            both("LMOVE", "l", "l", source, target)
            both("LMOVE", "no", "l", source, target)
            both("LMOVE", "no", "s", source, target)
            both("LMOVE", "l", "s", source, target)
            both("LMOVE", "s", "l", source, target)
            both("LRANGE", "l", 0, -1)
    both("LRANGE", "m", 0, -1)
    for source, target in (("l", "m"), ("l", "l"), ("no", "s"), ("l", "s"), ("s", "l")):
        both("RPOPLPUSH", source, target)
    both("RPUSH", "one", "a")
    both("RPOPLPUSH", "one", "one")
    both("RPOPLPUSH", "one", "new")
    both("LLEN", "one")


def test_lmpop_matches_redis(both: DifferentialClient) -> None:
    both("RPUSH", "l", *"abcdef")
    both("RPUSH", "m", *"abcdef")
    both("SET", "s", 1)
    for args in (
        [1, "l", "LEFT"], [2, "no", "l", "right"], [3, "no", "l", "m", "LEFT", "COUNT", 3],
        [1, "no", "LEFT"], [2, "l", "m", "LEFT", "count", 99], [0, "l", "LEFT"],
        ["x", "l", "LEFT"], [-1, "l", "LEFT"], [3, "l", "LEFT"], [2, "l", "LEFT"],
        [1, "l", "MID"], [1, "m", "LEFT", "COUNT"], [1, "m", "LEFT", "COUNT", 0],
        [1, "m", "LEFT", "COUNT", "x"], [1, "m", "LEFT", "COUNT", 1, "COUNT", 1],
        [1, "m", "LEFT", "FOO", 1], [2, "no", "s", "LEFT"], [2, "s", "m", "LEFT"],
        [2**63 - 1, "m", "LEFT"], [1, "m"],
    ):  # fmt: skip
        if type(both("LMPOP", *args)) is ReplyError:
            both("BLMPOP", 0, *args)


def test_resp3_nulls_and_reply_types_are_correct(client: EngineClient) -> None:
    client.session.resp3 = True
    for args in (
        ["LPOP", "no"], ["LPOP", "no", 1], ["LINDEX", "no", 1], ["LPOS", "no", 1],
        ["LMPOP", 1, "no", "LEFT"], ["LMOVE", "no", "x", "LEFT", "LEFT"],
    ):  # fmt: skip
        client.send(*args)
        assert client.take() == b"_\r\n"


def test_random_list_commands_match_redis(both: DifferentialClient) -> None:
    rng = random.Random(7)
    keys = ("k1", "k2")
    for _ in range(600):
        key, other = rng.choice(keys), rng.choice(keys)
        value, index = rng.choice("abcd"), rng.randint(-12, 12)
        both(*rng.choice((
            ["LPUSH", key, value, value], ["RPUSH", key, value, "z"], ["LPOP", key],
            ["RPOP", key, abs(index)], ["LREM", key, index, value], ["LSET", key, index, value],
            ["LINSERT", key, "AFTER", value, "i"], ["LTRIM", key, index, index + 9],
            ["LMOVE", key, other, "LEFT", "RIGHT"], ["LPOS", key, value, "RANK", index or 1],
            ["LRANGE", key, 0, -1], ["LMPOP", 2, key, other, "LEFT", "COUNT", abs(index) + 1],
        )))  # fmt: skip
    both.ours.engine.ks._check()


# Events and propagation


def observed(client: EngineClient) -> tuple[list[Any], list[Any]]:
    """Start recording a server's keyspace events and propagated commands."""
    events: list[Any] = []
    commands: list[Any] = []
    engine = client.engine
    engine.feeds.append(Listener(commands.extend))
    announce = engine.notify_changes

    def note() -> None:
        changes = engine.ks.unit.changes
        events.extend((key, event) for _, key, event, _ in changes if event not in UNWATCHED)
        announce()

    engine.notify_changes = note  # type: ignore[method-assign]
    engine.update_observers()
    engine.ks.observed, engine.ks.ignored = True, frozenset()
    return events, commands


def test_list_commands_emit_events_and_count_changes(client: EngineClient) -> None:
    events, _ = observed(client)
    for args, expected, dirty in (
        (["RPUSH", "l", "a", "b", "c"], ["l:rpush"], 3),
        (["LPUSHX", "l", "z"], ["l:lpush"], 1),
        (["LPUSHX", "no", "z"], [], 0),
        (["LSET", "l", 0, "y"], ["l:lset"], 1),
        (["LINSERT", "l", "AFTER", "a", "x"], ["l:linsert"], 1),
        (["LINSERT", "l", "AFTER", "no", "x"], [], 0),
        (["LREM", "l", 0, "x"], ["l:lrem"], 1),
        (["LREM", "l", 0, "x"], [], 0),
        (["LTRIM", "l", 0, -1], ["l:ltrim"], 0),
        (["LTRIM", "l", 1, -1], ["l:ltrim"], 1),
        (["LMOVE", "l", "m", "LEFT", "RIGHT"], ["m:rpush", "l:lpop"], 1),
        (["LPOP", "l", 0], [], 0),
        (["RPOP", "l", 2], ["l:rpop", "l:del"], 2),
        (["RPOPLPUSH", "m", "l"], ["l:lpush", "m:rpop", "m:del"], 1),
        (["RPOPLPUSH", "l", "l"], ["l:lpush", "l:rpop"], 1),
        (["LTRIM", "l", 1, 0], ["l:ltrim", "l:del"], 1),
    ):
        events.clear()
        before = client.engine.ks.dirty
        client(*args)
        assert [f"{key.decode()}:{event}" for key, event in events] == expected, args
        assert client.engine.ks.dirty - before == dirty, args


def test_list_commands_are_propagated(client: EngineClient) -> None:
    _, commands = observed(client)
    for args, expected in (
        ("RPUSH l a b c d e f g", "RPUSH l a b c d e f g"),
        ("LTRIM l 0 -1", None),
        ("LPOP l", "LPOP l"),
        ("LMPOP 2 no l LEFT COUNT 2", "LPOP l 2"),
        ("BLMPOP 1 1 l RIGHT", "RPOP l 1"),
        ("BLPOP no l 0", "LPOP l"),
        ("BRPOP l 0", "RPOP l"),
        ("BLMOVE l m left RIGHT 0", "LMOVE l m left RIGHT"),
        ("BRPOPLPUSH m l 0", "RPOPLPUSH m l"),
        ("LMPOP 1 l LEFT COUNT 10", "LPOP l 1"),
        ("LMPOP 1 l LEFT COUNT 10", None),
        ("LPOP l", None),
    ):
        commands.clear()
        client(*args.split())
        propagated = [b" ".join(argv).decode() for _, argv in commands]
        assert propagated == ([expected] if expected else []), args


def test_blocking_pops_return_available_elements_immediately(both: DifferentialClient) -> None:
    both("RPUSH", "l", *"abcdefghij")
    both("SET", "s", 1)
    for args in (
        ["BLPOP", "no", "l", 0], ["BRPOP", "l", 0], ["BLPOP", "s", 0], ["BLPOP", "l", "x"],
        ["BLPOP", "s", "x"], ["BLPOP", "l", -1], ["BLPOP", "l", "nan"], ["BLPOP", "l", "-0.0001"],
        ["BLPOP", "l", "0x1"], ["BLPOP", "l", "1 "], ["BLPOP", "l"], ["BRPOP", "no", "s", 0],
        ["BLMPOP", 0, 1, "l", "LEFT", "COUNT", 2], ["BLMPOP", 0, 1, "s", "LEFT"],
        ["BLMPOP", "x", 0, "l", "LEFT"], ["BLMPOP", -1, 1, "l", "LEFT"],
        ["BLMOVE", "l", "m", "LEFT", "RIGHT", 0], ["BLMOVE", "l", "s", "LEFT", "RIGHT", 0],
        ["BLMOVE", "s", "l", "LEFT", "RIGHT", 0], ["BLMOVE", "l", "l", "LEFT", "MID", "x"],
        ["BLMOVE", "l", "l", "LEFT", "LEFT", "x"], ["BRPOPLPUSH", "l", "m", 0],
        ["BRPOPLPUSH", "s", "l", "x"], ["BRPOPLPUSH", "s", "l", 0],
    ):  # fmt: skip
        both(*args)


def test_pop_returns_the_right_kind_of_null(client: EngineClient) -> None:
    assert client("LPOP", "no", 1) == NullArray()
    assert client("LMPOP", 1, "no", "LEFT") == NullArray()
    assert client("LPOP", "no") is None


def test_linsert_converts_the_encoding_before_searching_the_pivot(client: EngineClient) -> None:
    client("CONFIG", "SET", "list-max-listpack-size", "4")
    client("RPUSH", "l", "a", "b", "c", "d")
    assert client("OBJECT", "ENCODING", "l") == b"listpack"
    assert client("LINSERT", "l", "BEFORE", "none", "x") == -1
    assert client("OBJECT", "ENCODING", "l") == b"quicklist"


def test_ranges_deep_in_a_long_list_leave_it_unchanged() -> None:
    client = new_client()
    items = [b"%d" % number for number in range(5000)]
    client("RPUSH", "k", *items)
    for start, length in (1024, 100), (1025, 100), (2000, 24), (2000, 25), (3000, 975), (3900, 200):
        assert client("LRANGE", "k", start, start + length - 1) == items[start : start + length]
    assert client("LRANGE", "k", 0, -1) == items
