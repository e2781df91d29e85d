"""The keyspace, compared with a simple model, and each of its guarantees."""

import random

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from pyredis.data.datatypes.registry import type_of
from pyredis.data.keyspace.database import Database
from pyredis.data.keyspace.indexes import expiring_keys
from pyredis.data.keyspace.keyspace import Keyspace
from pyredis.data.structures.lists import List
from pyredis.data.structures.streams import Stream
from pyredis.protocol.resp import Error

keys = st.integers(0, 12).map(lambda n: b"k%d" % n)
numbers = st.integers(0, 1)
ways = st.sampled_from(["put", "replace"])


class KeyspaceMachine(RuleBasedStateMachine):
    """A Hypothesis state machine that compares the keyspace with a simple model.

    The model is one dict per database, from key to (value, expiry time or None).
    """

    def __init__(self) -> None:
        super().__init__()
        self.ks = Keyspace(2, random.Random(1))
        self.now_ms = 1_700_000_000_000
        self.ks.set_time(self.now_ms, 0)
        self.model: list[dict[bytes, tuple[bytes, int | None]]] = [{}, {}]
        self.count = 0

    def alive(self, number: int) -> dict[bytes, bytes]:
        return {
            key: value
            for key, (value, when_ms) in self.model[number].items()
            if when_ms is None or when_ms >= self.now_ms
        }

    @rule(number=numbers, key=keys, how=ways)
    def put(self, number: int, key: bytes, how: str) -> None:
        self.count += 1
        value = b"%d" % self.count
        db = self.ks.dbs[number]
        when_ms = self.model[number][key][1] if key in self.alive(number) and how == "put" else None
        getattr(db, how)(key, value)
        self.model[number][key] = value, when_ms

    @rule(observed=st.booleans())
    def watch(self, observed: bool) -> None:
        self.ks.observed = observed

    @rule(number=numbers, key=keys)
    def remove(self, number: int, key: bytes) -> None:
        db = self.ks.dbs[number]
        if db.peek(key) is not None:
            assert db.remove(key) == self.alive(number)[key]
        self.model[number].pop(key, None)

    @rule(number=numbers, key=keys, ttl_ms=st.integers(1, 50))
    def expire(self, number: int, key: bytes, ttl_ms: int) -> None:
        if self.ks.dbs[number].write(key) is not None:
            self.ks.dbs[number].set_expiry(key, self.now_ms + ttl_ms)
            self.model[number][key] = self.model[number][key][0], self.now_ms + ttl_ms

    @rule(number=numbers, key=keys)
    def persist(self, number: int, key: bytes) -> None:
        db = self.ks.dbs[number]
        if db.write(key) is not None:
            value, when_ms = self.model[number][key]
            assert db.persist(key) == (when_ms is not None)
            self.model[number][key] = value, None

    @rule(passed_ms=st.integers(1, 30))
    def wait(self, passed_ms: int) -> None:
        self.now_ms += passed_ms
        self.ks.set_time(self.now_ms, self.ks.monotonic_ms + passed_ms)

    @rule(number=numbers, key=keys)
    def read(self, number: int, key: bytes) -> None:
        db, expected = self.ks.dbs[number], self.alive(number).get(key)
        hits, misses = self.ks.hits, self.ks.misses
        assert db.read(key) == db.read_no_touch(key) == db.write(key) == db.peek(key) == expected
        found = 2 * (expected is not None)
        assert (self.ks.hits, self.ks.misses) == (hits + found, misses + 2 - found)
        if expected is not None:
            assert db.expiry(key) == self.model[number][key][1]

    @rule(number=numbers, count=st.integers(1, 5))
    def scan(self, number: int, count: int) -> None:
        db, cursor = self.ks.dbs[number], 0
        seen: set[bytes] = set()
        while True:
            cursor, page = db.scan(cursor, count)
            seen.update(key for key in page if db.peek(key) is not None)
            if not cursor:
                break
        assert seen == set(self.alive(number))

    @rule(number=numbers)
    def random_key(self, number: int) -> None:
        key = self.ks.dbs[number].random_key(self.ks.rng)
        assert key in self.alive(number) if self.alive(number) else key is None

    @rule(number=numbers)
    def sample_expiring(self, number: int) -> None:
        db = self.ks.dbs[number]
        key = expiring_keys(db).sample(self.ks.rng)
        assert key in db.expires if db.expires else key is None

    @rule(number=numbers)
    def clear(self, number: int) -> None:
        data, expires = self.ks.dbs[number].clear()
        assert data.keys() >= self.alive(number).keys()
        assert expires.keys() <= data.keys()
        self.model[number].clear()

    @rule()
    def exchange(self) -> None:
        self.ks.dbs[0].exchange(self.ks.dbs[1])
        self.model.reverse()

    @precondition(lambda self: self.ks.may_expire)
    @rule(number=numbers)
    def expire_all(self, number: int) -> None:
        db = self.ks.dbs[number]
        for key in [key for key in db.expires if db.is_expired(key)]:
            db.delete_expired(key)
        assert set(db.data) == set(self.alive(number))

    @rule(may_expire=st.booleans())
    def change_role(self, may_expire: bool) -> None:
        self.ks.may_expire = may_expire

    @invariant()
    def agrees(self) -> None:
        self.ks._check()
        for number, db in enumerate(self.ks.dbs):
            assert set(db.live_keys()) == set(self.alive(number))


KeyspaceMachine.TestCase.settings = settings(max_examples=60, stateful_step_count=60, deadline=None)
TestKeyspaceMachine = KeyspaceMachine.TestCase


@pytest.fixture
def db() -> Database:
    """A database whose clock stands still."""
    ks = Keyspace(1, random.Random(1))
    ks.set_time(1_700_000_000_000, 0)
    return ks.dbs[0]


def _pass(db: Database, duration_ms: int) -> None:
    db.ks.set_time(db.ks.now_ms + duration_ms, db.ks.monotonic_ms + duration_ms)


def test_typed_lookup_rejects_other_types(db: Database) -> None:
    for value in (b"", bytearray(), 7):
        db.put(b"a", value)
        assert type_of(value).name == b"string"
        with pytest.raises(Error):
            db.read_as(b"a", List)
        with pytest.raises(Error):
            db.write_or_create(b"a", List)
    assert db.read_string(b"a") == b"7"
    assert db.write_or_create(b"l", List) is db.read_as(b"l", List)
    with pytest.raises(Error):
        db.read_string(b"l")


def test_idle_time_survives_growth(db: Database) -> None:
    db.put(b"old", b"")
    _pass(db, 100_000)
    for n in range(40_000):
        db.put(b"%d" % n, b"")
    assert db.access.idle_seconds(b"old") == 100
    _pass(db, 50_000)
    idle = [db.access.idle_seconds(b"%d" % n) for n in range(40_000)]
    assert set(idle) == {50}
    db.read(b"7")
    assert db.access.idle_seconds(b"7") == 0
    db.access.set_idle_seconds(b"7", 33)
    assert db.access.idle_seconds(b"7") == 33
    db.read_no_touch(b"7")
    assert db.access.idle_seconds(b"7") == 33


def test_lfu_counter_grows_and_saturates(db: Database) -> None:
    ks = db.ks
    ks.access_policy = "lfu"
    db.put(b"a", b"")
    assert db.access.frequency(b"a") == 5
    db.put(b"a", b"")
    assert db.access.frequency(b"a") == 5  # the lookup before a write counts, not the write itself
    db.replace(b"a", b"")
    assert db.access.frequency(b"a") == 6
    for _ in range(3000):
        db.read(b"a")
    grown = db.access.frequency(b"a")
    assert 15 < grown < 60
    _pass(db, 2 * 60_000)
    assert db.access.frequency(b"a") == grown - 2
    ks.lfu_decay_time = 0
    assert db.access.frequency(b"a") == grown
    db.access.set_frequency(b"a", 255)
    db.read(b"a")
    assert db.access.frequency(b"a") == 255


def test_lookup_can_leave_access_data_unchanged(db: Database) -> None:
    db.put(b"a", b"")
    _pass(db, 10_000)
    db.ks.no_touch = True
    for look_up in (db.read, db.write, db.peek):
        look_up(b"a")
    db.put(b"a", b"")
    db.replace(b"a", b"")
    assert db.access.idle_seconds(b"a") == 10
    db.put(b"b", b"")
    assert db.access.idle_seconds(b"b") == 0  # a new key starts with no idle time


def test_changes_are_recorded_only_for_observers(db: Database) -> None:
    ks = db.ks
    db.put(b"a", b"")
    db.changed(b"a", "set", 2)
    assert (ks.dirty, ks.work_pending, ks.unit.changes) == (2, False, [])
    ks.observed = ks.has_feeds = True
    db.put(b"b", b"")
    db.changed(b"b", "set")
    db.set_expiry(b"a", ks.now_ms + 1)
    _pass(db, 2)
    db.read(b"a")
    assert [event for _, _, event, _ in ks.unit.changes] == [*("new", "set", "expired", "keymiss")]
    assert ks.unit.commands == [(0, (b"DEL", b"a"))]
    assert (ks.dirty, ks.expired, ks.work_pending) == (3, 1, True)


def test_writing_a_key_signals_blocked_clients(db: Database) -> None:
    db.waiting[b"a"] = {}
    ready = db.ks.ready

    def told() -> bool:
        found = (db, b"a") in ready
        ready.clear()
        return found

    db.put(b"b", b"")
    assert not told()
    db.put(b"a", b"")
    assert told()
    db.put(b"a", b"")
    assert not told()
    db.replace(b"a", 7)
    assert told()
    db.put(b"a", Stream())
    db.replace(b"a", b"b")
    assert told()
    db.remove(b"a")
    assert told()
    db.put(b"a", b"")
    told()
    db.clear()
    assert told()


def test_a_replica_hides_expired_keys(db: Database) -> None:
    db.ks.may_expire = False
    db.put(b"a", b"old")
    db.set_expiry(b"a", db.ks.now_ms - 1)
    assert db.read(b"a") is None
    assert b"a" in db.data
    db.ks.ignore_expiry = True
    assert db.read(b"a") == b"old"
    db.ks.ignore_expiry = False
    db.put(b"a", b"new")
    assert (db.read(b"a"), db.expiry(b"a")) == (b"new", None)
