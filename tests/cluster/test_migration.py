"""CLUSTER MIGRATION: its replies, aborted imports, and crashes of real processes."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import redis

from pyredis.base.interfaces.machine import Connected, Lost, Received
from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.model.slots import slot_of, span
from pyredis.cluster.rules import epochs, manual_failover, roles
from pyredis.cluster.server.migration.component import RETRY_MS
from pyredis.cluster.server.migration.tasks import State
from pyredis.cluster.server.migration.wire import SNAPSHOT, chunk, eof
from pyredis.cluster.server.service import ClusterNode
from pyredis.local import HOST
from pyredis.protocol.resp import encode_command
from tests.cluster.groups import nodes, settle
from tests.cluster.test_service import add_known_node
from tests.cluster.test_trimming import run_batch, serving
from tests.sentinel.groups import OURS, Process, until
from tests.support import EngineClient

KEYS = 6_000
ERRORS = {
    "": "ERR wrong number of arguments for 'cluster|migration' command",
    "IMPORT 1": "ERR wrong number of arguments for 'cluster|migration' command",
    "IMPORT 1 2 3": "ERR wrong number of arguments for 'cluster|migration' command",
    "IMPORT 0 16384": "ERR Invalid or out of range slot",
    "IMPORT 9 8": "ERR start slot number 9 is greater than end slot number 8",
    "IMPORT 7 8 8 9": "ERR Slot 8 specified multiple times",
    "IMPORT 0 1": "ERR this node is already the owner of the slot range",
    "IMPORT 100 101": "ERR slot has no owner: 100",
    "IMPORT 99 200": "ERR slot has no owner: 100",
    "IMPORT 40 50": "ERR slots belong to different source nodes",
    "IMPORT 20 21": "ERR overlapping import exists for slot range: 20-21",
    "IMPORT 31 32": "ERR another ASM task is already in progress",
    "CANCEL": "ERR wrong number of arguments for 'cluster|migration' command",
    "CANCEL ID": "ERR wrong number of arguments for 'cluster|migration' command",
    "CANCEL ALL x": "ERR wrong number of arguments for 'cluster|migration' command",
    "CANCEL x": "ERR unknown argument",
    "STATUS x": "ERR unknown argument",
    "x 1 2": "ERR unknown argument",
}


def test_replies_and_errors_of_cluster_migration() -> None:
    node, clock = serving()
    cluster, client = node.service.cluster, EngineClient(node, clock)
    cluster.assign(span(10, 49), add_known_node(node, "a"))
    cluster.assign(span(50, 99), add_known_node(node, "b"))
    cluster.assign(span(100, 199), None)
    task_id = client("CLUSTER", "MIGRATION", "IMPORT", 20, 24, 25, 30)
    assert len(task_id) == 40
    for words, error in ERRORS.items():
        assert client("CLUSTER", "MIGRATION", *words.split()) == error.encode(), words
    assert b"active atomic slot migration" in client("CLUSTER", "SETSLOT", 20, "STABLE")
    (task,) = client("CLUSTER", "MIGRATION", "STATUS", "ID", task_id)
    found = dict(zip(task[::2], task[1::2], strict=True))
    assert (found[b"slots"], found[b"operation"]) == (b"20-30", b"import")
    assert list(found)[-2:] == [b"end_time", b"write_pause_ms"]
    assert client("CLUSTER", "MIGRATION", "STATUS", "ID", "") == []
    assert client("CLUSTER", "MIGRATION", "CANCEL", "ID", "") == 0
    assert client("CLUSTER", "MIGRATION", "CANCEL", "ALL") == 1
    assert client("CLUSTER", "SETSLOT", 20, "IMPORTING", "a" * 40) == b"OK"
    refusal = b"ERR all slot states must be STABLE to start a slot migration task."
    assert client("CLUSTER", "MIGRATION", "IMPORT", 21, 22) == refusal


def importing() -> tuple[ClusterNode, EngineClient, KnownNode]:
    """Return a node that is importing slot 15495 and has received one key, a client, and the
    source.
    """
    node, clock = serving()
    other, client, migration = (
        add_known_node(node, "a"),
        EngineClient(node, clock),
        node.service.migration,
    )
    node.service.cluster.assign(1 << slot_of(b"a"), other)
    node.service.finish()
    client("SET", "b", 1)
    client("CLUSTER", "MIGRATION", "IMPORT", slot_of(b"a"), slot_of(b"a"))
    run_batch(node)
    command = chunk(encode_command((b"SET", b"a", b"1", b"PX", b"1")))
    for event in (Connected(1), Received(1, b"+OK\r\n" + command)):
        node.engine.begin_batch()
        migration.deliver(event)
        node.engine.end_batch()
    clock.advance(50)
    return node, client, other


def test_keys_in_transit_are_hidden_and_do_not_expire() -> None:
    node, client, _ = importing()
    db = node.engine.ks.dbs[0]
    node.engine.cron()
    assert b"a" in db.data
    assert client("DBSIZE") == 1
    assert b"db0:keys=1," in client("INFO", "keyspace")
    assert client("KEYS", "*") == client("SCAN", 0)[1] == [b"b"]
    assert client("RANDOMKEY") == b"b"
    assert client("GET", "a").startswith(b"MOVED")
    client("CONFIG", "SET", "maxmemory-policy", "allkeys-random", "maxmemory", 1)
    until(lambda: [node.engine.cron(), run_batch(node)] != [] and b"b" not in db.data, 20)
    assert b"a" in db.data


@pytest.mark.parametrize(
    "how", ["FLUSHALL", "CLIENT PAUSE 9 WRITE", "CONFIG SET maxmemory 1", "lost"]
)
def test_an_aborted_import_leaves_no_key(how: str) -> None:
    node, client, _ = importing()
    migration = node.service.migration
    (task,) = migration.tasks
    if how == "lost":
        migration.deliver(Lost(1))
    else:
        client(*how.split())
        migration.deliver(Received(1, chunk(encode_command((b"SET", b"a", b"2")))))
    for _ in range(3):
        client.tick(10)
    assert task.state is (State.FAILED if how == "lost" else State.CANCELED)
    assert b"a" not in node.engine.ks.dbs[0].data
    assert not node.service.trimmer.hidden_slots
    assert client("DBSIZE") == (0 if how == "FLUSHALL" else 1)


def test_hash_fields_in_transit_do_not_expire() -> None:
    node, client, _ = importing()
    commands = (b"HSET {a}h f 1 g 2", b"HPEXPIREAT {a}h 1 FIELDS 1 f")
    stream = b"".join(encode_command(each.split()) for each in commands)
    node.service.migration.deliver(Received(1, chunk(stream)))
    client.tick(200)
    node.engine.cron()
    assert len(node.engine.ks.dbs[0].data[b"{a}h"]) == 2, "the source may have made it persistent"


def test_a_flush_ends_an_import_though_the_mark_is_written_again() -> None:
    node, client, other = importing()
    (task,) = node.service.migration.tasks
    node.service.cluster.assign(1, other)
    client.raw(b"FLUSHALL\r\nTRIMSLOTS RANGES 1 0 0\r\n")
    client.tick()
    assert task.state is State.CANCELED


def test_a_reload_cancels_the_import_and_leaves_no_slot_hidden() -> None:
    node, client, _ = importing()
    (task,) = node.service.migration.tasks
    node.engine.data_replaced()  # DEBUG RELOAD NOSAVE
    for _ in range(3):
        client.tick(10)
    assert task.state is State.CANCELED
    assert not node.service.trimmer.hidden_slots
    assert list(node.engine.ks.dbs[0].data) == [b"b"]


def test_an_import_ends_when_the_source_turns_out_to_be_redis() -> None:
    node, client, other = importing()
    (task,) = node.service.migration.tasks
    node.service.migration.deliver(Lost(1))
    other.is_pyredis = False
    client.tick(RETRY_MS)
    assert (task.state, task.retries) == (State.CANCELED, 0)


def status(node: Process) -> dict[bytes, Any]:
    tasks = node("CLUSTER", "MIGRATION", "STATUS", "ALL")
    return dict(zip(tasks[0][::2], tasks[0][1::2], strict=True)) if tasks else {b"state": b""}


@pytest.mark.slow
@pytest.mark.parametrize("victim", [0, 1], ids=["source", "target"])
def test_no_key_is_lost_when_the_source_or_target_is_killed(tmp_path: Path, victim: int) -> None:
    with nodes(tmp_path, [OURS, OURS], "appendonly yes") as pair:
        source, target = pair
        source("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        source("CLUSTER", "MEET", HOST, target.port)
        settle(pair)
        pipeline = redis.Redis(HOST, source.port).pipeline(transaction=False)
        for number in range(KEYS):
            pipeline.set(f"key:{number}", f"{number:300}")
        pipeline.execute()
        target("CLUSTER", "MIGRATION", "IMPORT", 0, 9999)
        until(lambda: status(target)[b"state"] in (b"streaming-buffer", b"completed"), 20)
        pair[victim].kill()
        pair[victim].start()
        settle(pair)
        if victim:  # the target has lost the task; this fails if the import had completed
            target("CLUSTER", "MIGRATION", "IMPORT", 0, 9999)
        until(lambda: min(source("CLUSTER", "SLOTS"))[2][1] == target.port, 60, "they have moved")
        settle(pair)
        until(lambda: source("DBSIZE") + target("DBSIZE") == KEYS, 30)
        client = redis.RedisCluster(startup_nodes=[redis.cluster.ClusterNode(HOST, source.port)])
        pipeline = client.pipeline()
        for number in range(KEYS):
            pipeline.get(f"key:{number}")
        assert pipeline.execute() == [b"%300d" % number for number in range(KEYS)]
        client.close()


def test_a_manual_failover_waits_for_a_slot_handoff() -> None:
    node, _ = serving()
    service, cluster = node.service, node.service.cluster
    replica = add_known_node(node, "b")
    roles.set_primary_of(cluster, replica, cluster.myself)
    service.pause_slots(1)
    manual_failover.on_replica_request(cluster, replica)
    assert not cluster.manual_failover.is_pausing
    service.pause_slots(0)
    assert cluster.manual_failover.is_pausing


def test_the_config_epoch_is_frozen_during_a_handoff() -> None:
    node, clock = serving()
    service, cluster, client = node.service, node.service.cluster, EngineClient(node, clock)
    other = add_known_node(node, "f")
    cluster.assign(1 << 9, other)
    assert client("CLUSTER", "SETSLOT", 9, "IMPORTING", other.id) == b"OK"
    service.pause_slots(1)
    assert client("CLUSTER", "BUMPEPOCH").startswith(b"TRYAGAIN")
    assert client("CLUSTER", "SETSLOT", 9, "NODE", cluster.myself.id).startswith(b"TRYAGAIN")
    epochs.resolve_collision(cluster, other)
    assert (cluster.myself.config_epoch, list(cluster.importing)) == (0, [9])
    version = cluster.version
    service.pause_slots(0)
    assert cluster.version > version, "the collision must be checked again"
    epochs.resolve_collision(cluster, other)
    assert cluster.myself.config_epoch == 1


@pytest.mark.parametrize(("last_vote_epoch", "state"), [(6, State.COMPLETED), (7, State.FAILED)])
def test_no_claim_follows_a_vote_in_the_promised_epoch(last_vote_epoch: int, state: State) -> None:
    node, client, _ = importing()
    (task,) = node.service.migration.tasks
    node.service.cluster.last_vote_epoch = last_vote_epoch
    node.service.migration.deliver(Received(1, SNAPSHOT + eof(7, node.engine.monotonic_ms, 5000)))
    client.tick()
    assert task.state is state
