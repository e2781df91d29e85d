"""The Hash type compared with a dict, and the hash commands compared with redis-server."""

import random
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from pyredis.data.structures.hashes import Hash
from tests.support import DifferentialClient, EngineClient, Listener, new_client


@dataclass
class Limits:
    hash_max_listpack_entries: int = 6
    hash_max_listpack_value: int = 4


LIMITS = Limits()
fields = st.integers(0, 15).map(lambda number: b"f%d" % number)
values = st.sampled_from([b"", b"v", b"1234"])
seeds = st.integers(0, 99)


class HashModel(RuleBasedStateMachine):
    """A Hypothesis state machine that compares ``Hash`` with a dict, also during a scan."""

    def __init__(self) -> None:
        super().__init__()
        self.hash = Hash()
        self.model: dict[bytes, bytes] = {}
        self.deadlines: dict[bytes, int] = {}
        self.hashtable = False
        self.cursor = 0
        self.unscanned: set[bytes] = set()

    @rule(field=fields, value=values, keep=st.booleans())
    def set(self, field: bytes, value: bytes, keep: bool) -> None:
        new = self.hash.set(field, value, LIMITS, keep_deadline=keep)
        assert new == (field not in self.model)
        self.model[field] = value
        if not keep:
            self.deadlines.pop(field, None)

    @rule(field=fields, when_ms=st.integers(1, 9))
    def set_deadline(self, field: bytes, when_ms: int) -> None:
        if field in self.model:
            self.hash.set_deadline(field, when_ms)
            self.deadlines[field] = when_ms

    @rule(field=fields)
    def persist(self, field: bytes) -> None:
        assert self.hash.persist(field) == (self.deadlines.pop(field, None) is not None)

    @rule(pairs=st.lists(st.tuples(fields, values), min_size=1, max_size=5))
    def update(self, pairs: list[tuple[bytes, bytes]]) -> None:
        flat = [text for pair in pairs for text in pair]
        assert self.hash.update(flat, LIMITS) == len(dict(pairs).keys() - self.model.keys())
        self.model.update(pairs)
        for field, _ in pairs:
            self.deadlines.pop(field, None)

    @rule(field=fields)
    def remove(self, field: bytes) -> None:
        assert self.hash.remove(field) == (field in self.model)
        self.model.pop(field, None)
        self.deadlines.pop(field, None)
        self.unscanned.discard(field)

    @precondition(lambda self: self.model)
    @rule(seed=seeds, count=st.integers(0, 20))
    def sample(self, seed: int, count: int) -> None:
        rng = random.Random(seed)
        assert self.hash.sample(rng) in self.model
        picked = self.hash.sample_many(rng, count)
        assert len(picked) == count
        assert set(picked) <= self.model.keys()
        picked = self.hash.sample_distinct(rng, count)
        assert len(set(picked)) == len(picked) == min(count, len(self.model))

    @rule(count=st.integers(1, 4))
    def scan(self, count: int) -> None:
        if self.cursor == 0:
            self.unscanned = set(self.model)
        self.cursor, page = self.hash.scan(self.cursor, count)
        self.unscanned -= set(page)
        assert self.cursor or not self.unscanned, (
            "the scan missed a field that was present throughout"
        )

    @rule()
    def copy(self) -> None:
        self.hash, old = self.hash.copy(), self.hash
        old.set(b"another", b"value", LIMITS)
        old.set_deadline(b"another", 1)
        self.cursor = 0

    @invariant()
    def holds(self) -> None:
        self.hash._check()
        assert list(self.hash.fields.items()) == list(self.model.items()), "the order is kept"
        assert len(self.hash) == len(self.model)
        assert {
            field: when_ms for field in self.model if (when_ms := self.hash.deadline(field))
        } == self.deadlines
        assert self.hash.hashtable >= self.hashtable, "the encoding only grows"
        self.hashtable = self.hash.hashtable
        assert self.hashtable or len(self.model) <= 6


HashModel.TestCase.settings = settings(
    max_examples=60, stateful_step_count=30, deadline=None, derandomize=True
)
TestHashModel = HashModel.TestCase


def test_encoding_depends_on_the_content() -> None:
    six = {b"f%d" % number: b"1234" for number in range(6)}
    assert Hash.of(six, LIMITS).encoding(LIMITS) == b"listpack"
    for more in ({b"more": b""}, {b"f0": b"12345"}, {b"field": b""}):
        grown = Hash.of(six if b"more" in more else {}, LIMITS)
        assert grown.encoding(LIMITS) == b"listpack"
        for field, value in more.items():
            grown.set(field, value, LIMITS)
        assert grown.encoding(LIMITS) == b"hashtable"
        assert Hash.of(grown.fields, LIMITS).encoding(LIMITS) == b"hashtable"


# Commands


def feed(client: EngineClient) -> list[tuple[bytes, ...]]:
    """Return a list that collects the commands propagated to replicas from now on."""
    argvs: list[tuple[bytes, ...]] = []
    client.engine.feeds.append(Listener(lambda unit: argvs.extend(argv for _, argv in unit)))
    client.engine.update_observers()
    return argvs


def both_versions(both: DifferentialClient) -> Iterator[int]:
    """Run the test twice, with both servers in RESP2 and then in RESP3."""
    yield 2
    both.real("HELLO", 3)
    both.ours.session.resp3 = True
    yield 3


def test_hset_and_hget_match_redis(both: DifferentialClient) -> None:
    both("HSET", "h", "a", 1)
    both("HSET", "h", "a", 2, "b", 3, "c", "")
    both("HMSET", "h", "b", 4, "d", 5)
    both("HSETNX", "h", "a", 9)
    both("HSETNX", "h", "e", 9)
    both("HSETNX", "new", "e", 9)
    both("HGET", "h", "a")
    both("HGET", "h", "z")
    both("HMGET", "h", "a", "z", "c")
    both("HSTRLEN", "h", "a")
    both("HSTRLEN", "h", "z")
    both("HEXISTS", "h", "a")
    both("HEXISTS", "h", "z")
    both("HLEN", "h")
    for _ in both_versions(both):
        for name in ("HGETALL", "HKEYS", "HVALS"):
            both(name, "h")
            both(name, "missing")
        both("HSCAN", "h", 0, "COUNT", 1)
        both("HSCAN", "h", 0, "MATCH", "[a-c]")
        both("HSCAN", "missing", 0)
    both("HDEL", "h", "a", "a", "z")
    both("HDEL", "h", "b", "c", "d", "e", "f")
    assert both.ours.session.db.peek(b"h") is None


def test_missing_keys_match_redis(both: DifferentialClient) -> None:
    for name in ("HGET", "HMGET", "HSTRLEN", "HEXISTS", "HDEL"):
        both(name, "missing", "a")
    both("HLEN", "missing")


def test_hrandfield_matches_redis(both: DifferentialClient) -> None:
    for _ in both_versions(both):
        for count in (0, 2, -2):
            both("HRANDFIELD", "missing", count)
            both("HRANDFIELD", "missing", count, "WITHVALUES")
        both("HRANDFIELD", "missing")
        both("HSET", "h", "a", 1)
        both("HRANDFIELD", "h")
        for count in (0, 1, 5, -3):
            both("HRANDFIELD", "h", count)
            both("HRANDFIELD", "h", count, "withvalues")
        both("HSET", "more", "a", 1, "b", 2, "c", 3)
        both("HRANDFIELD", "more", 3, "WITHVALUES")


@pytest.mark.parametrize("size", [3, 100, 700])
def test_hrandfield_samples_larger_hashes(client: EngineClient, size: int) -> None:
    content = {b"f%d" % number: b"v%d" % number for number in range(size)}
    client("HSET", "h", *[text for pair in content.items() for text in pair])
    for count in (1, size // 2, size - 1, -2 * size):
        flat = client("HRANDFIELD", "h", count, "WITHVALUES")
        picked = dict(zip(flat[::2], flat[1::2], strict=True))
        assert picked.items() <= content.items()
        assert len(flat) == 2 * abs(count)
        assert count < 0 or len(picked) == count


WRONG = [
    ("HSET", "k", "a", 1),
    ("HSET", "k", "a", 1, "b"),
    ("HMSET", "k", "a", 1),
    ("HMSET", "k", "a", 1, "b"),
    ("HSETNX", "k", "a", 1),
    ("HGET", "k", "a"),
    ("HMGET", "k", "a"),
    ("HGETALL", "k"),
    ("HDEL", "k", "a"),
    ("HLEN", "k"),
    ("HSTRLEN", "k", "a"),
    ("HEXISTS", "k", "a"),
    ("HKEYS", "k"),
    ("HVALS", "k"),
    ("HINCRBY", "k", "a", 1),
    ("HINCRBY", "k", "a", "x"),
    ("HINCRBYFLOAT", "k", "a", 1),
    ("HINCRBYFLOAT", "k", "a", "x"),
    ("HINCRBYFLOAT", "k", "a", "inf"),
    ("HRANDFIELD", "k"),
    ("HRANDFIELD", "k", 0),
    ("HRANDFIELD", "k", "x", "FOO"),
    ("HRANDFIELD", "k", 1, "FOO"),
    ("HRANDFIELD", "k", 1, "WITHVALUES", "FOO"),
    ("HRANDFIELD", "k", -(2**63)),
    ("HRANDFIELD", "k", 1 - 2**63, "WITHVALUES"),
    ("HRANDFIELD", "k", 2**62, "WITHVALUES"),
    ("HSCAN", "k", 0),
    ("HSCAN", "k", 0, "COUNT", 0),
    ("HSCAN", "k", "x"),
]


@pytest.mark.parametrize("request_", WRONG, ids=lambda argv: " ".join(map(str, argv)))
def test_type_and_argument_errors_match_redis(
    both: DifferentialClient, request_: tuple[Any, ...]
) -> None:
    both(*request_)
    both("SET", "k", "text")
    both(*request_)


def test_hincrby_matches_redis(both: DifferentialClient) -> None:
    for field, by in [("n", 5), ("n", -7), ("n", 2**63 - 1), ("n", 10), ("x", "1.5"), ("x", "")]:
        both("HINCRBY", "h", field, by)
    both("HSET", "h", "text", "abc", "blank", " 1", "zeros", "007", "large", 2**63)
    for field in ("text", "blank", "zeros", "large", "n"):
        both("HINCRBY", "h", field, 1)
        both("HINCRBYFLOAT", "h", field, 1)
    both("HGETALL", "h")


@pytest.mark.parametrize(
    "by", ["0.1", "-3", "5.0e3", "1e17", "3.0e-5", "0x10", "1e400", "nan", "inf", "-inf", " 1"]
)
def test_hincrbyfloat_matches_redis(both: DifferentialClient, by: str) -> None:
    both("HSET", "h", "inf", "inf", "f", "10.5")
    for field in ("f", "new", "inf"):
        both("HINCRBYFLOAT", "h", field, by)
        both("HINCRBYFLOAT", "h", field, "0.2")
    both("HMGET", "h", "f", "new", "inf")


def encoding(client: EngineClient, key: str) -> bytes:
    value = client.session.db.peek(key.encode())
    return value.encoding(client.engine.config)


def test_encodings_follow_the_configuration() -> None:
    client = new_client(hash_max_listpack_entries=3, hash_max_listpack_value=5)
    client("HSET", "h", "a", 1, "b", 2, "c", 12345)
    assert encoding(client, "h") == b"listpack"
    client("HINCRBY", "h", "c", 10**6)
    assert encoding(client, "h") == b"hashtable"
    client("HDEL", "h", "a", "b")
    client("HSET", "h", "c", "")
    assert encoding(client, "h") == b"hashtable"
    client("HSET", "hinted", *["a", 1] * 4)
    assert encoding(client, "hinted") == b"hashtable"


def test_hscan_returns_all_fields_of_a_large_hash(client: EngineClient) -> None:
    content = {b"f%d" % number: b"v%d" % number for number in range(600)}
    client("HMSET", "h", *[text for pair in content.items() for text in pair])
    found: dict[bytes, bytes] = {}
    cursor, calls = b"0", 0
    while calls == 0 or cursor != b"0":
        cursor, flat = client("HSCAN", "h", cursor, "COUNT", 50, "MATCH", "f*")
        found.update(zip(flat[::2], flat[1::2], strict=True))
        calls += 1
    assert (found, calls) == (content, 12)


def test_replies_inside_a_transaction_do_not_change_afterwards(client: EngineClient) -> None:
    client("HSET", "h", "a", 1)
    entry = client.engine.table.find([b"HGETALL"])
    assert entry is not None
    reply = entry.handler(client.engine.ctx, b"h")
    client("HSET", "h", "b", 2)
    assert reply == {b"a": b"1"}


def test_hash_commands_are_propagated(client: EngineClient) -> None:
    argvs = feed(client)
    client("HSET", "h", "a", "1.5")
    client("HINCRBYFLOAT", "h", "a", "0.1")
    client("HINCRBYFLOAT", "h", "a", "x")
    client("HSETNX", "h", "a", 1)
    client("HINCRBY", "h", "n", 1)
    client("HDEL", "h", "z")
    client("HDEL", "h", "a")
    assert argvs == [
        (b"HSET", b"h", b"a", b"1.5"),
        (b"HSET", b"h", b"a", b"1.6"),
        (b"HINCRBY", b"h", b"n", b"1"),
        (b"HDEL", b"h", b"a"),
    ]


def test_dirty_counter_counts_changes(client: EngineClient) -> None:
    ks = client.engine.ks
    for request_, dirty in [
        ("HSET h a 1 b 2", 2),
        ("HSET h a 1 b 2", 2),
        ("HDEL h a b c", 2),
        ("HMSET h a 1", 1),
        ("HINCRBY h a 0", 1),
        ("HINCRBYFLOAT h a 1", 1),
        ("HSETNX h a 1", 0),
        ("HSETNX h q 1", 1),
    ]:
        before = ks.dirty
        client(*request_.split())
        assert ks.dirty - before == dirty, request_
