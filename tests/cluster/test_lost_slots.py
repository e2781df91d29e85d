"""A node deletes the keys of the slots that it has lost, and makes its replicas do so."""

from random import Random

import pytest

from pyredis.cluster.model.events import RoleReason
from pyredis.cluster.model.slots import ALL, describe, of, parse, slot_of
from pyredis.cluster.rules import roles
from pyredis.cluster.rules.claims import accept
from pyredis.cluster.server import keys
from pyredis.cluster.server.service import ClusterNode
from pyredis.protocol.resp import encode_command
from tests.support import EngineClient, NullArray
from tests.support.cluster_node import add_known_node, record_stream, run_batch, serving


def fill(node: ClusterNode, count: int) -> None:
    db = node.engine.ks.dbs[0]
    for number in range(count):
        db.put(b"{%d}key" % number, b"%d" % number)


def lose(node: ClusterNode, slots: int) -> None:
    cluster = node.service.cluster
    accept(cluster, add_known_node(node, "a"), 7, slots)
    node.service.finish()


@pytest.mark.parametrize("has_index", [False, True])
def test_keys_of_lost_slots_are_deleted_here_and_on_replicas(has_index: bool) -> None:
    node, _ = serving()
    fill(node, 50)
    db, lost = node.engine.ks.dbs[0], of(range(0, 16384, 2))
    if has_index:
        node.service.count_keys(0)
    gone = {key for key in db.data if lost >> slot_of(key) & 1}
    kept, stream = db.data.keys() - gone, record_stream(node)
    lose(node, lost)
    assert (set(db.data), bool(gone), bool(kept)) == (kept, True, True)
    commands = [b"*" + each for each in b"".join(stream).split(b"*")[1:]]
    assert sorted(commands) == sorted(encode_command((b"UNLINK", key)) for key in gone)


def test_the_loss_of_a_slot_aborts_watchers_and_publishes_no_event() -> None:
    node, clock = serving()
    watcher, listener = EngineClient(node, clock), EngineClient(node, clock)
    watcher("SET", "b", 1)
    watcher("CONFIG", "SET", "notify-keyspace-events", "KEA")
    watcher("WATCH", "b")
    listener("PSUBSCRIBE", "*")
    lose(node, 1 << slot_of(b"b"))
    watcher("MULTI")
    assert (watcher("EXEC"), listener.take()) == (NullArray(), b"")


@pytest.mark.parametrize("is_added_again", [True, False])
def test_blocked_clients_see_only_the_result_of_a_transaction(is_added_again: bool) -> None:
    """``redis-cli --cluster fix`` sends DELSLOTS and ADDSLOTS in one transaction."""
    node, clock = serving()
    waiter, admin = EngineClient(node, clock), EngineClient(node, clock)
    waiter.send("BLPOP", "b", 0)
    admin("MULTI")
    admin("CLUSTER", "DELSLOTS", 0)
    if is_added_again:
        admin("CLUSTER", "ADDSLOTS", 0)
    admin("EXEC")
    assert bool(node.engine.waiters.for_key) is is_added_again


def test_slot_ranges_round_trip() -> None:
    rng = Random(3)
    for _ in range(50):
        slots = of(rng.sample(range(16384), 40)) | rng.getrandbits(300)
        assert parse(describe(slots)) == slots


def test_keys_are_deleted_before_the_loss_of_their_slots_is_saved(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    node, _ = serving()
    fill(node, 100)
    db = node.engine.ks.dbs[0]
    seen: list[bool] = []

    def save(*_: object) -> None:
        seen.append(not keys.within(db, ALL >> 1))

    monkeypatch.setattr(node.service.shell, "save", save)
    lose(node, ALL >> 1)
    assert seen == [True]


def test_a_promoted_replica_deletes_what_its_primary_has_not() -> None:
    node, _ = serving()
    node.engine.config.set([("ha-extensions", "open-slots")])
    cluster, old = node.service.cluster, add_known_node(node, "b")
    cluster.assign(ALL, old)
    node.service.finish()
    fill(node, 100)
    roles.set_primary_of(cluster, cluster.myself, old)
    old.config_epoch = 2
    lose(node, ALL >> 1)
    assert len(node.engine.ks.dbs[0].data) == 100  # only the primary deletes keys
    roles.replace_primary(cluster, 9, RoleReason.ELECTED)
    node.service.finish()
    run_batch(node)
    assert not node.engine.ks.dbs[0].data
