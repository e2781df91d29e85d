"""The Set type compared with a Python set, and the set commands compared with redis-server."""

import random
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from pyredis.data.structures.sets import (
    HASHTABLE,
    INTSET,
    LISTPACK,
    Set,
    difference,
    filter_members,
    intersection,
    is_integer,
    union,
)
from tests.support import DifferentialClient, EngineClient, Listener, new_client
from tests.support.steps import at_most_lines, lines_of


@dataclass
class Limits:
    set_max_intset_entries: int = 8
    set_max_listpack_entries: int = 5
    set_max_listpack_value: int = 4


LIMITS = Limits()
integers = st.integers(-20, 20).map(lambda number: b"%d" % number)
strings = st.sampled_from([b"", b"a", b"b", b"-0", b"01", b"long", b"longer"])
members = st.lists(integers | strings, min_size=1, max_size=12)
seeds = st.integers(0, 99)


class SetModel(RuleBasedStateMachine):
    """A Hypothesis state machine that compares ``Set`` with a Python set, also during a scan."""

    def __init__(self) -> None:
        super().__init__()
        self.set = Set()
        self.model: set[bytes] = set()
        self.encoding_id = INTSET
        self.cursor = 0
        self.unscanned: set[bytes] = set()

    @rule(added=st.lists(integers, min_size=1, max_size=6) | members)
    def add(self, added: list[bytes]) -> None:
        assert self.set.add(added, LIMITS) == len(set(added) - self.model)
        self.model.update(added)

    @rule(member=integers | strings)
    def remove(self, member: bytes) -> None:
        assert self.set.remove(member) == (member in self.model)
        self.forget({member})

    @precondition(lambda self: self.model)
    @rule(seed=seeds, count=st.integers(0, 9))
    def pop(self, seed: int, count: int) -> None:
        popped = self.set.pop_many(random.Random(seed), count)
        assert len(set(popped)) == len(popped) == min(count, len(self.model))
        assert set(popped) <= self.model
        self.forget(set(popped))

    @precondition(lambda self: self.model)
    @rule(seed=seeds, count=st.integers(0, 12))
    def sample(self, seed: int, count: int) -> None:
        rng = random.Random(seed)
        assert self.set.sample(rng) in self.model
        picked = self.set.sample_many(rng, count)
        assert len(picked) == count
        assert set(picked) <= self.model
        picked = self.set.sample_distinct(rng, count)
        assert len(set(picked)) == len(picked) == min(count, len(self.model))
        assert set(picked) <= self.model

    @rule(count=st.integers(1, 4))
    def scan(self, count: int) -> None:
        if self.cursor == 0:
            self.unscanned = set(self.model)
        self.cursor, page = self.set.scan(self.cursor, count)
        assert set(page) <= self.model
        self.unscanned -= set(page)
        assert self.cursor or not self.unscanned, (
            "the scan missed a member that was present throughout"
        )

    @rule()
    def copy(self) -> None:
        self.set, old = self.set.copy(), self.set
        old.add([b"another"], LIMITS)
        self.cursor = 0

    def forget(self, gone: set[bytes]) -> None:
        self.model -= gone
        self.unscanned -= gone

    @invariant()
    def holds(self) -> None:
        self.set._check()
        assert sorted(self.set.listing()) == sorted(self.model)
        assert len(self.set) == len(self.model)
        assert self.set.encoding_id >= self.encoding_id, "the encoding only grows"
        self.encoding_id = self.set.encoding_id
        if self.encoding_id == INTSET:
            assert self.set.listing() == sorted(self.model, key=int)
            assert len(self.model) <= 8
        elif self.encoding_id == LISTPACK:
            assert len(self.model) <= 5
            assert max(map(len, self.model), default=0) <= 4


SetModel.TestCase.settings = settings(
    max_examples=80, stateful_step_count=30, deadline=None, derandomize=True
)
TestSetModel = SetModel.TestCase


def made(*added: object) -> Set:
    return Set.of([str(member).encode() for member in added], LIMITS)


def test_integers_of_an_intset_are_in_shortest_form_and_fit_64_bits() -> None:
    for number in (0, 7, -1, 2**63 - 1, -(2**63)):
        assert is_integer(b"%d" % number)
    for text in (b"", b"-0", b"+1", b"01", b"1 ", b" 1", b"1\n", b"1.0", b"x"):
        assert not is_integer(text)
    assert not is_integer(b"%d" % 2**63)
    assert not is_integer(b"%d" % (-(2**63) - 1))


@pytest.mark.parametrize(
    ("added", "encoding_id"),
    [
        (range(8), INTSET),
        (range(9), HASHTABLE),
        ("abcde", LISTPACK),
        ("abcdef", HASHTABLE),
        (["a", *range(4)], LISTPACK),
        (["a", *range(5)], HASHTABLE),
        (["longer"], HASHTABLE),
    ],
)
def test_encoding_depends_on_the_content(added: Any, encoding_id: int) -> None:
    assert made(*added).encoding_id == encoding_id
    one_by_one = Set()
    for member in added:
        one_by_one.add([str(member).encode()], LIMITS)
    assert one_by_one.encoding_id == encoding_id
    if encoding_id < HASHTABLE:
        assert one_by_one.listing() == made(*added).listing()


def test_argument_count_selects_the_encoding_even_with_duplicates() -> None:
    repeats = Set()
    repeats.add([b"1"] * 9, LIMITS)
    assert repeats.encoding_id == HASHTABLE
    held = made(1, 2)
    held.add([b"1"] * 9, LIMITS)
    assert held.encoding_id == HASHTABLE
    no_intsets = Set()
    no_intsets.add([b"1"], Limits(set_max_intset_entries=0))
    assert no_intsets.encoding_id == LISTPACK


def test_an_intset_that_becomes_a_listpack_keeps_numeric_order_in_front() -> None:
    mixed = made(30, 4, 100)
    mixed.add([b"x", b"-5"], LIMITS)
    assert (mixed.encoding_id, mixed.listing()) == (LISTPACK, [b"4", b"30", b"100", b"x", b"-5"])
    long_number = made(12345)
    long_number.add([b"x"], LIMITS)
    assert long_number.encoding_id == HASHTABLE


@pytest.mark.parametrize("size", [3, 40])
@pytest.mark.parametrize("way", ["pop", "sample", "sample_many", "sample_distinct"])
def test_random_selection_is_uniform(size: int, way: str) -> None:
    rng = random.Random(5)
    numbers = made(*range(size))
    counts: Counter[bytes] = Counter()
    draws = 400 * size if way != "sample_distinct" else 200 * size
    for _ in range(draws):
        if way == "pop":
            popped = numbers.pop(rng)
            numbers.add([popped], LIMITS)
            counts[popped] += 1
        elif way == "sample":
            counts[numbers.sample(rng)] += 1
        else:
            counts.update(getattr(numbers, way)(rng, 1 if way == "sample_many" else 2))
    chi_square = sum((counts[member] - 400) ** 2 / 400 for member in numbers.members)
    assert chi_square < {3: 13.8, 40: 72.1}[size], "beyond the 99.9% quantile"


def test_set_algebra_matches_python_sets() -> None:
    rng = random.Random(11)
    for _ in range(200):
        sets = [made(*rng.sample(range(30), rng.randrange(20))) for _ in range(rng.randint(1, 5))]
        first, *others = plain = [set(each.members) for each in sets]
        assert sorted(intersection(sets)) == sorted(first.intersection(*others))
        assert sorted(union(sets)) == sorted(set().union(*plain))
        assert sorted(difference(sets[0], sets[1:])) == sorted(first.difference(*others))


# Commands


def encoding(client: EngineClient, key: str) -> bytes:
    value = client.session.db.peek(key.encode())
    return value.encoding(client.engine.config)


def feed(client: EngineClient) -> list[tuple[bytes, ...]]:
    """Return a list that collects the commands propagated from now on."""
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


def test_sadd_and_srem_match_redis(both: DifferentialClient) -> None:
    both("SADD", "s", "a", "b", "a")
    both("SADD", "s", "b", "c")
    both("SCARD", "s")
    both("SISMEMBER", "s", "a")
    both("SISMEMBER", "s", "z")
    both("SMISMEMBER", "s", "a", "z", "c")
    both("SREM", "s", "a", "a", "z")
    both.unordered("SMEMBERS", "s")
    both("SREM", "s", "b", "c", "d")
    both("SMEMBERS", "s")
    both.ours("SCARD", "s")
    assert both.ours.session.db.peek(b"s") is None


def test_an_intset_is_listed_in_numeric_order(both: DifferentialClient) -> None:
    both("SADD", "numbers", 10, 9, -3, 2**63 - 1, -(2**63))
    both("SMEMBERS", "numbers")
    both("SSCAN", "numbers", 0)
    both("SSCAN", "numbers", 0, "MATCH", "*9*", "COUNT", 1)
    both("SRANDMEMBER", "numbers", 9)
    both("SUNION", "numbers", "missing")
    both("SDIFF", "numbers")
    both("SINTER", "numbers")
    both("SPOP", "numbers", 9)


def test_missing_keys_and_empty_replies_match_redis(both: DifferentialClient) -> None:
    for version in both_versions(both):
        for name in ("SMEMBERS", "SCARD", "SPOP", "SRANDMEMBER", "SINTER", "SUNION", "SDIFF"):
            both(name, "missing")
        for count in (0, 3, -3):
            both("SRANDMEMBER", "missing", count)
        both("SPOP", "missing", 0)
        both("SPOP", "missing", 3)
        both("SMISMEMBER", "missing", "a", "b")
        both("SREM", "missing", "a")
        both("SMOVE", "missing", "other", "a")
        both("SSCAN", "missing", 0)
        key = f"s{version}"
        both("SADD", key, "one")
        both("SPOP", key, 0)
        both("SRANDMEMBER", key, 0)
        both("SRANDMEMBER", key, -2)
        both("SRANDMEMBER", key, 5)
        both("SMEMBERS", key)
        both("SSCAN", key, 0, "MATCH", "o*")
        both("SPOP", key, 5)


ONE_KEY = [
    ("SADD", "k", "a"),
    ("SREM", "k", "a"),
    ("SMEMBERS", "k"),
    ("SISMEMBER", "k", "a"),
    ("SMISMEMBER", "k", "a"),
    ("SCARD", "k"),
    ("SPOP", "k"),
    ("SPOP", "k", 0),
    ("SPOP", "k", "x"),
    ("SRANDMEMBER", "k"),
    ("SRANDMEMBER", "k", 0),
    ("SSCAN", "k", 0),
    ("SSCAN", "k", 0, "FOO"),
    ("SINTER", "missing", "k"),
    ("SUNION", "missing", "k"),
    ("SDIFF", "missing", "k"),
    ("SINTERSTORE", "to", "missing", "k"),
    ("SUNIONSTORE", "to", "missing", "k"),
    ("SDIFFSTORE", "to", "missing", "k"),
    ("SINTERCARD", 2, "missing", "k"),
    ("SINTERCARD", 1, "k", "LIMIT", -2),
    ("SMOVE", "k", "s", "a"),
    ("SMOVE", "s", "k", "nothing"),
    ("SMOVE", "missing", "k", "a"),
]


@pytest.mark.parametrize("request_", ONE_KEY, ids=lambda argv: " ".join(map(str, argv)))
def test_wrong_type_errors_match_redis(both: DifferentialClient, request_: tuple[Any, ...]) -> None:
    both("SET", "k", "text")
    both("SADD", "s", "a")
    both(*request_)


@pytest.mark.parametrize(
    "request_",
    [
        ("SPOP", "s", -1),
        ("SPOP", "s", "x"),
        ("SPOP", "s", 1, 2),
        ("SRANDMEMBER", "s", "x"),
        ("SRANDMEMBER", "s", 1, 2),
        ("SRANDMEMBER", "s", -(2**63)),
        ("SRANDMEMBER", "s", 2**63),
        ("SINTERCARD", 0, "s"),
        ("SINTERCARD", -1, "s"),
        ("SINTERCARD", "x", "s"),
        ("SINTERCARD", 2, "s"),
        ("SINTERCARD", 1, "s", "LIMIT"),
        ("SINTERCARD", 1, "s", "FOO", 1),
        ("SINTERCARD", 1, "s", "LIMIT", -1),
        ("SINTERCARD", 1, "s", "LIMIT", "x"),
        ("SINTERCARD", 1, "s", "s"),
        ("SADD", "s"),
        ("SMOVE", "s", "t"),
    ],
    ids=lambda argv: " ".join(map(str, argv)),
)
def test_argument_errors_match_redis(both: DifferentialClient, request_: tuple[Any, ...]) -> None:
    both("SADD", "s", "a", "b")
    both(*request_)


def test_smove_matches_redis(both: DifferentialClient) -> None:
    both("SADD", "from", "a", "b")
    both("SADD", "to", "b")
    for member in ("z", "a", "b", "a"):
        both("SMOVE", "from", "to", member)
    both.unordered("SMEMBERS", "to")
    assert both.ours.session.db.peek(b"from") is None
    both("SMOVE", "to", "to", "a")
    both("SMOVE", "to", "to", "z")
    both("SMOVE", "to", "new", "a")
    both("SMEMBERS", "new")


def test_set_algebra_matches_redis(both: DifferentialClient) -> None:
    both("SADD", "a", 1, 2, 3, 4, 5, 6)
    both("SADD", "b", 2, 4, 6, 8)
    both("SADD", "c", "x", 4, 6, "y")
    for _ in both_versions(both):
        for keys in (["a"], ["a", "b"], ["c", "a", "b"], ["a", "missing"], ["c", "c"]):
            for name in ("SINTER", "SUNION", "SDIFF"):
                both.unordered(name, *keys)
                both(name + "STORE", "to", *keys)
                both.unordered("SMEMBERS", "to")
            both("SINTERCARD", len(keys), *keys)
            for limit in (0, 1, 9):
                both("SINTERCARD", len(keys), *keys, "limit", limit)


def test_stored_result_has_the_smallest_encoding_and_replaces_the_key(
    client: EngineClient,
) -> None:
    client("SADD", "numbers", *range(3))
    client("SADD", "mixed", 1, 2, "x")
    client("SET", "to", "text")
    db = client.session.db
    db.set_expiry(b"to", client.clock.now_ms() + 1000)
    assert client("SINTERSTORE", "to", "mixed", "numbers") == 2
    assert (encoding(client, "to"), db.expiry(b"to")) == (b"intset", None)
    assert client("SUNIONSTORE", "to", "mixed", "numbers") == 4
    assert encoding(client, "to") == b"listpack"
    client("SADD", "many", *range(600))
    assert client("SUNIONSTORE", "to", "to", "many") == 601
    assert encoding(client, "to") == b"hashtable"
    assert client("SDIFFSTORE", "to", "to", "to") == 0
    assert db.peek(b"to") is None
    db._check()


def test_encodings_follow_the_configuration() -> None:
    client = new_client(set_max_intset_entries=3, set_max_listpack_entries=2)
    client("SADD", "s", 1, 2, 3)
    assert encoding(client, "s") == b"intset"
    client("SREM", "s", 2, 3)
    client("SADD", "s", "x")
    assert encoding(client, "s") == b"listpack"
    client("SADD", "s", "y")
    assert encoding(client, "s") == b"hashtable"
    client("SREM", "s", "x", "y")
    assert encoding(client, "s") == b"hashtable"
    client("SADD", "hinted", *["a"] * 3)
    assert encoding(client, "hinted") == b"hashtable"


@pytest.mark.parametrize("size", [3, 100, 700])
def test_srandmember_and_spop_return_members(client: EngineClient, size: int) -> None:
    names = {b"m%d" % number for number in range(size)}
    client("SADD", "s", *names)
    assert client("SRANDMEMBER", "s") in names
    for count in (1, size // 2, size - 1):
        picked = client("SRANDMEMBER", "s", count)
        assert len(set(picked)) == len(picked) == count
        assert set(picked) <= names
    assert set(client("SRANDMEMBER", "s", size + 1)) == names
    picked = client("SRANDMEMBER", "s", -4 * size)
    assert len(picked) == 4 * size
    assert len(set(picked)) < len(picked)
    assert client("SCARD", "s") == size
    popped = client("SPOP", "s", size - 1)
    last = client("SPOP", "s")
    assert {*popped, last} == names
    assert client("SCARD", "s") == 0
    client.session.db._check()


def test_sscan_returns_all_members_of_a_large_set(client: EngineClient) -> None:
    names = {b"m%d" % number for number in range(1000)}
    client("SADD", "s", *names)
    found: list[bytes] = []
    cursor, calls = b"0", 0
    while calls == 0 or cursor != b"0":
        cursor, page = client("SSCAN", "s", cursor, "COUNT", 30)
        assert len(page) <= 30
        found += page
        calls += 1
    assert sorted(found) == sorted(names)
    assert calls == 34
    assert client("SSCAN", "s", 0, "MATCH", "m12*", "COUNT", 5000)[0] == b"0"


def test_set_commands_are_propagated(client: EngineClient) -> None:
    argvs = feed(client)
    client("SADD", "s", *range(1500))
    argvs.clear()
    popped = client("SPOP", "s")
    assert argvs == [(b"SREM", b"s", popped)]
    argvs.clear()
    many = client("SPOP", "s", 1100)
    assert argvs == [
        (b"MULTI",),
        (b"SREM", b"s", *many[:1024]),
        (b"SREM", b"s", *many[1024:]),
        (b"EXEC",),
    ]
    argvs.clear()
    client("SPOP", "s", 5000)
    client("SPOP", "s", 5000)
    client("SREM", "s", "a")
    client("SADD", "one", "x")
    client("SADD", "one", "x")
    client("SPOP", "one")
    client("SINTERSTORE", "to", "one", "s")
    assert argvs == [(b"DEL", b"s"), (b"SADD", b"one", b"x"), (b"SREM", b"one", b"x")]


def test_dirty_counter_counts_changes(client: EngineClient) -> None:
    ks = client.engine.ks
    for request_, dirty in [
        ("SADD s a b c", 3),
        ("SPOP s 5", 3),
        ("SADD s a b c d e", 5),
        ("SPOP s 2", 2),
        ("SPOP s", 1),
        ("SREM s a b c d e", 2),
        ("SADD s a b c", 3),
        ("SMOVE s t a", 2),
        ("SADD s a", 1),
        ("SMOVE s t a", 1),
        ("SMOVE s s b", 0),
        ("SINTERSTORE d s", 1),
        ("SINTERSTORE d none", 1),
        ("SINTERSTORE d none", 0),
        ("SUNIONSTORE d s t", 1),
    ]:
        before = ks.dirty
        client(*request_.split())
        assert ks.dirty - before == dirty, request_


@pytest.mark.slow
def test_a_million_source_sets_do_not_crash_the_server() -> None:
    """A set operation on a million keys must not nest iterators, which would overflow the
    C stack.
    """
    members = [b"a", b"b"]
    assert list(filter_members(members, [{b"a", b"c"}] * 1_000_000)) == [b"a"]
    assert list(filter_members(members, [{b"a", b"c"}] * 1_000_000, wanted=False)) == [b"b"]


@pytest.mark.parametrize("name", ["SUNIONSTORE", "SDIFFSTORE"])
def test_too_many_integers_are_stored_as_a_hash_table(client: EngineClient, name: str) -> None:
    client("SADD", "s", 1, 2, 3)
    for limit, encoding in ((3, b"intset"), (2, b"hashtable")):
        client("CONFIG", "SET", "set-max-intset-entries", limit)
        client(name, "stored", "s")
        assert client("OBJECT", "ENCODING", "stored") == encoding


def test_a_missing_key_that_is_repeated_often_is_visited_once(client: EngineClient) -> None:
    client("SADD", "present", 1)
    usual_lines = lines_of(lambda: client("SINTER", *["present"] * 1000))
    with at_most_lines(1.2 * usual_lines):
        assert not client("SINTER", *["missing"] * 1000)
