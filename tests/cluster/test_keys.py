"""The index of keys by slot stays correct as keys are added and removed."""

from itertools import count
from random import Random

import pytest

from pyredis.cluster.model.slots import slot_of
from pyredis.cluster.server import keys
from pyredis.data.keyspace.indexes import all_keys
from pyredis.data.keyspace.keyspace import Keyspace
from tests.support.cluster_node import start


def test_the_slot_index_matches_the_keyspace() -> None:
    rng = Random(5)
    db = Keyspace(1, rng).dbs[0]
    names = [b"{%d}%d" % (n % 7, n) for n in range(300)]
    for name in names[::2]:
        db.put(name, b"x")
    all_keys(db).scan(db.data, 0, 10)  # there is an index already when slots are asked for
    for name in names[:60:2]:
        db.remove(name)
    for _ in range(3000):
        name = rng.choice(names)
        if name in db.data and rng.random() < 0.6:
            db.remove(name)
        elif name not in db.data:
            db.put(name, b"x")
        all_keys(db).sample(rng)
        all_keys(db).compact(2)
        slot = slot_of(name)
        assert keys.count(db, slot) == sum(slot_of(key) == slot for key in db.data)
    assert db.data.keys() == set(all_keys(db).scan(db.data, 0, 10_000)[1])
    assert keys.slots_of(db) == sum({1 << slot_of(key) for key in db.data})
    assert {slot_of(key) for key in keys.some(db, slot, 5)} <= {slot}
    wanted = 1 << slot | 1 << slot_of(names[0])
    in_index = keys.within(db, wanted)
    db.indexes.keys = None
    assert sorted(in_index) == sorted(keys.within(db, wanted))
    assert set(in_index) == {key for key in db.data if wanted >> slot_of(key) & 1}
    assert keys.count(db, slot) > 0  # there is an index again
    db.clear()
    assert keys.count(db, slot) == keys.slots_of(db) == 0


@pytest.mark.parametrize("words", ["DBSIZE", "CLUSTER COUNTKEYSINSLOT 3300"])
def test_only_the_client_that_counts_waits_for_the_index(words: str) -> None:
    client = start()
    db, other = client.engine.ks.dbs[0], client.another()
    for number in range(5000):
        db.put(b"{b}%d" % number, b"x")
    db.put(b"a", b"hidden")
    db.ks.hidden_slots = 1 << slot_of(b"a")
    client.engine.clock_ns = count(step=6_000_000).__next__  # A time slice has one step.
    client.send(*words.split())
    assert not client.replies()
    for name in (b"{b}0", b"{b}4998", b"{b}4999"):
        db.remove(name)
    for name in (b"{b}4999", b"{b}new"):
        db.put(name, b"x")
    assert other("PING") == b"PONG"
    assert not client.replies()
    assert other.raw(f"MULTI\r\n{words}\r\nEXEC\r\n".encode()).endswith(b":4999\r\n")
    client.tick(1)
    assert client.replies() == [4999]
