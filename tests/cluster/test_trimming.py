"""Keys in slots that a node has lost are hidden, deleted gradually, and never served again."""

from __future__ import annotations

from random import Random

import pytest

from pyredis.base.interfaces.system import ManualClock
from pyredis.cluster.model.slots import ALL, describe, of, parse, slot_of, tag_of
from pyredis.cluster.rules import roles
from pyredis.cluster.rules.claims import accept
from pyredis.cluster.server import keys
from pyredis.cluster.server.migration.trimming import MARK, Trimmer
from pyredis.cluster.server.service import ClusterNode
from tests.cluster.test_service import add_known_node, make_node
from tests.support import EngineClient


def fill(node: ClusterNode, count: int) -> None:
    db = node.engine.ks.dbs[0]
    for number in range(count):
        db.store(b"{%d}key" % number, b"%d" % number, "set")


def run_batch(node: ClusterNode) -> None:
    node.engine.begin_batch()
    node.engine.end_batch()


def run(node: ClusterNode) -> int:
    turns = 0
    while node.service.trimmer.dropped:
        turns += 1
        run_batch(node)
    return turns


def serving() -> tuple[ClusterNode, ManualClock]:
    node, clock = make_node()
    node.service.cluster.assign(ALL, node.service.cluster.myself)
    node.service.start()
    clock.advance(2001)
    run_batch(node)
    return node, clock


def lose(node: ClusterNode, slots: int) -> None:
    cluster = node.service.cluster
    accept(cluster, add_known_node(node, "a"), 7, slots)
    node.service.finish()


def test_keys_of_lost_slots_are_hidden_at_once_and_deleted_in_slices() -> None:
    node, clock = serving()
    fill(node, 5000)
    db = node.engine.ks.dbs[0]
    lost = of(range(0, 16384, 2))
    kept = {key for key in db.data if not lost >> slot_of(key) & 1}
    lose(node, lost)
    client = EngineClient(node, clock)
    assert len(db.data) > len(kept) + 100  # not all at once
    assert node.service.slots_with_keys() & lost == 0
    assert client("CLUSTER", "COUNTKEYSINSLOT", 0) == 0
    assert client("CLUSTER", "GETKEYSINSLOT", 0, 10) == []
    run(node)
    assert set(db.data) == kept


def test_a_write_pause_suspends_trimming() -> None:
    node, _ = serving()
    fill(node, 3000)
    lose(node, ALL >> 1)
    node.engine.unblocker.set_pause("test", node.engine.monotonic_ms + 1000, all_commands=False)
    before = len(node.engine.ks.dbs[0].data)
    run_batch(node)
    assert len(node.engine.ks.dbs[0].data) == before
    assert node.service.trimmer._deadline() is None
    node.engine.unblocker.lift_pause("test")
    run(node)
    assert len(node.engine.ks.dbs[0].data) < 5


def test_a_slot_that_comes_back_has_none_of_its_old_keys() -> None:
    node, clock = serving()
    fill(node, 4000)
    lose(node, ALL >> 1)
    cluster, slot = node.service.cluster, slot_of(b"{3999}key")
    client = EngineClient(node, clock)
    assert b"{3999}key" in node.engine.ks.dbs[0].data
    assert client("CLUSTER", "SETSLOT", slot, "IMPORTING", "a" * 40) == b"OK"
    assert b"{3999}key" not in node.engine.ks.dbs[0].data
    node.engine.ks.dbs[0].store(b"{3999}key", b"new", "set")
    run(node)
    assert node.engine.ks.dbs[0].data[b"{3999}key"] == b"new"
    assert cluster.importing


def test_the_mark_exists_until_trimming_is_complete() -> None:
    node, _ = serving()
    fill(node, 4000)
    db, trimmer = node.engine.ks.dbs[0], node.service.trimmer
    lost = ALL >> 1
    lose(node, lost)
    (mark,) = [key for key in db.data if key.endswith(MARK)]
    assert db.data[mark] == describe(lost).encode()
    assert slot_of(mark) == 0
    rest = dict(db.data)
    trimmer.follow(ALL)  # simulates a restart; the next trimmer finds the mark
    db.clear()
    for key, value in rest.items():
        db.store(key, value, "set")
    later = Trimmer(node.engine)
    later.resume(owned=1 << 16383 | 1 << 1)
    assert later.dropped == lost & ~(1 << 1)
    while later.dropped:
        run_batch(node)
    assert not keys.within(db, lost & ~(1 << 1))
    assert not [key for key in db.data if key.endswith(MARK)]


def test_a_key_that_looks_like_the_mark_is_left_alone() -> None:
    node, _ = make_node()
    db = node.engine.ks.dbs[0]
    for name, value in ((b"a", b"0-9"), (b"{1}", b"x"), (b"{b}", b""), (b"c", 5)):
        db.store(name + MARK, value, "set")
    node.service.trimmer.resume(0)
    assert len(db.data) == 4


def test_slot_ranges_round_trip() -> None:
    rng = Random(3)
    for _ in range(50):
        slots = of(rng.sample(range(16384), 40)) | rng.getrandbits(300)
        assert parse(describe(slots)) == slots


def test_keys_are_marked_before_the_loss_of_their_slots_is_saved(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    node, _ = serving()
    fill(node, 3000)
    db = node.engine.ks.dbs[0]
    seen: list[bool] = []

    def save(*_: object) -> None:
        seen.append(any(key.endswith(MARK) for key in db.data))

    monkeypatch.setattr(node.service.shell, "save", save)
    lose(node, ALL >> 1)
    assert seen == [True]


def test_a_promoted_replica_finishes_the_trimming_of_its_primary() -> None:
    node, _ = serving()
    cluster, old = node.service.cluster, add_known_node(node, "b")
    cluster.assign(ALL, old)
    node.service.finish()
    fill(node, 100)
    roles.set_primary_of(cluster, cluster.myself, old)
    old.config_epoch = 2
    lose(node, ALL >> 1)
    assert len(node.engine.ks.dbs[0].data) == 100  # only the primary deletes keys
    roles.become_primary(cluster, old.slots, 9)
    roles.drop_lost_keys(cluster)
    node.service.finish()
    run(node)
    assert len(node.engine.ks.dbs[0].data) < 3


def test_a_replica_hides_the_marked_keys_of_a_snapshot() -> None:
    node, clock = serving()
    fill(node, 3000)
    lose(node, ALL >> 1)
    client = EngineClient(node, clock)
    shown = client("KEYS", "*")
    node.service.cluster.myself.is_replica = True
    node.engine.data_replaced()
    assert not node.service.trimmer.dropped
    assert len(node.engine.ks.dbs[0].data) > 500
    assert (client("KEYS", "*"), client("DBSIZE")) == (shown, len(shown))


def test_a_forged_mark_deletes_no_imported_key() -> None:
    node, _ = make_node()
    cluster, db, slot = node.service.cluster, node.engine.ks.dbs[0], slot_of(b"b")
    source = add_known_node(node, "a")
    cluster.assign(1, cluster.myself)
    cluster.assign(ALL & ~1, source)
    cluster.importing[slot] = source
    db.store(b"b", b"only copy", "set")
    db.store(b"{%b}%b" % (tag_of(0), MARK), b"0-16383", "set")
    node.service.start()
    run(node)
    assert list(db.data) == [b"b"]
