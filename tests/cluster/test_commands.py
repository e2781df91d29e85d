"""The subcommands of CLUSTER, compared reply by reply with redis-server."""

import re
from collections.abc import Iterator
from typing import Any

import pytest

from pyredis.cluster.model import slots
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.rules.redirects import stable_slots
from pyredis.protocol.client.info import parse_info
from tests.cluster.commands import run
from tests.cluster.world import CRON_MS, NODE_TIMEOUT_MS, World
from tests.support import RedisProcess

ID = "a" * 40
ALONE = [
    "NODES",
    "SLOTS",
    "SHARDS",
    "LINKS",
    "BUMPEPOCH",
    "SET-CONFIG-EPOCH 5",
    "SET-CONFIG-EPOCH -3",
    "SET-CONFIG-EPOCH x",
    "BUMPEPOCH",
    f"FORGET {ID}",
    f"REPLICATE {ID}",
    f"REPLICAS {ID}",
    f"COUNT-FAILURE-REPORTS {ID}",
    "FAILOVER",
    "FAILOVER x",
    "FAILOVER TAKEOVER x",
    "ADDSLOTS 1 1",
    "ADDSLOTS 1",
    "ADDSLOTS 1",
    "ADDSLOTS 16384",
    "ADDSLOTS x",
    "ADDSLOTS 3 -1",
    "DELSLOTS 2",
    "DELSLOTS 1 1",
    "DELSLOTS 1",
    "ADDSLOTSRANGE 5 3",
    "ADDSLOTSRANGE 1 3 2 4",
    "ADDSLOTSRANGE 1 3 7 9",
    "DELSLOTSRANGE 1 9",
    "DELSLOTSRANGE 2 3",
    "SLOTS",
    "SHARDS",
    "NODES",
    f"SETSLOT 1 MIGRATING {ID}",
    f"SETSLOT 1 IMPORTING {ID}",
    f"SETSLOT 2 MIGRATING {ID}",
    f"SETSLOT 2 IMPORTING {ID}",
    f"SETSLOT 1 NODE {ID}",
    f"SETSLOT 1 FOO {ID}",
    "SETSLOT 1 STABLE",
    "SETSLOT 1 STABLE x",
    "SETSLOT 16384 STABLE",
    "MEET foo 1",
    "MEET 1.2.3.4 0",
    "MEET 1.2.3.4 60000",
    "GETKEYSINSLOT 1 -1",
    "GETKEYSINSLOT 1 x",
    "GETKEYSINSLOT 1 5",
    "COUNTKEYSINSLOT -1",
    "COUNTKEYSINSLOT x",
    "COUNTKEYSINSLOT 20000",
    "COUNTKEYSINSLOT 1",
    "RESET x",
    "RESET HARD x",
    "KEYSLOT {foo}bar",
    "FLUSHSLOTS",
    "NODES",
    "REPLICATE me",
    "FORGET me",
    "REPLICAS me",
    "COUNT-FAILURE-REPORTS me",
    "MYID",
    "INFO",
    "RESET",
    "RESET HARD",
    "NODES",
    "INFO",
]


@pytest.fixture(scope="module")
def real(redis_server: str) -> Iterator[RedisProcess]:
    server = RedisProcess("--cluster-enabled", "yes")
    yield server
    server.close()


def _neutral(reply: Any, port: int) -> Any:
    """Replace the IDs and ports in a reply, which differ between nodes."""
    if isinstance(reply, list):
        return [_neutral(each, port) for each in reply]
    if isinstance(reply, bytes):
        text = re.sub(rb"\b[0-9a-f]{40}\b", b"ID", reply)
        text = re.sub(rb":%d@\d+" % port, b":PORT@PORT", text)
        return re.sub(rb"cluster_size:\d", b"cluster_size:", text)  # 1 before the first cron
    return "PORT" if reply == port else reply


def test_a_lone_node_answers_as_redis_does(real: RedisProcess) -> None:
    member = World(primaries=1, replicas=0).members[0]
    client = real.client()
    for line in ALONE:
        words: list[Any] = line.split()
        theirs = [real_id(client) if word == "me" else word for word in words]
        ours = [member.id if word == "me" else word for word in words]
        expected = _neutral(client("CLUSTER", *theirs), real.port)
        assert _neutral(run(member, *ours), member.port) == expected, line


def real_id(client: Any) -> str:
    """Return the current node ID of the redis-server."""
    found: str = client("CLUSTER", "MYID").decode()
    return found


# Clusters of several nodes


@pytest.fixture
def world() -> World:
    world = World(seed=5, cluster_announce_hostname="h.example")
    world.form()
    for _ in range(3):
        world.write()
    world.run(3000)
    return world


def test_slots_and_shards_list_all_nodes(world: World) -> None:
    member = world.members[0]
    rows = run(member, "SLOTS")
    assert [row[:2] for row in rows] == [[0, 5460], [5461, 10921], [10922, 16383]]
    for row, number in zip(rows, (0, 1, 2), strict=True):
        ids = [world.members[number].id.encode(), world.members[number + 3].id.encode()]
        assert [node[2] for node in row[2:]] == ids
        assert row[2][0] == b"10.0.0.1"
        assert row[2][3] == [b"hostname", b"h.example"]
    shards = run(member, "SHARDS")
    assert len(shards) == 3
    roles = [[dict(zip(n[::2], n[1::2], strict=True)) for n in shard[3]] for shard in shards]
    assert all([n[b"role"] for n in shard] == [b"master", b"replica"] for shard in roles)
    assert {n[b"health"] for shard in roles for n in shard} == {b"online"}


def test_nodes_and_links(world: World) -> None:
    member = world.members[3]
    lines = run(member, "NODES").decode().splitlines()
    assert len(lines) == 6
    mine = next(line for line in lines if "myself" in line).split()
    assert mine[1] == "10.0.0.1:7003@17003,h.example"
    assert mine[2:4] == ["myself,slave", world.members[0].id]
    kind, text = run(member, "NODES", resp3=True)
    assert kind == "verbatim"
    assert text.startswith(b"txt:")
    found = run(member, "LINKS")
    assert len(found) == 10
    assert found[0][0:2] == [b"direction", b"to"]
    assert run(member, "REPLICAS", member.id) == b"ERR The specified node is not a master"


def test_info_counts_failed_slots_and_failure_reports(world: World) -> None:
    first, victim = world.members[1], world.members[0]
    world.kill(victim)
    world.kill(world.members[3])  # Its replica would become a further voter.
    assert world.run(5000, lambda: first.cluster.nodes[victim.id].health is Health.FAIL)
    info = parse_info(run(first, "INFO"))
    assert info["cluster_state"] == "fail"
    assert info["cluster_slots_fail"] == "5461"
    # A FAIL message is no report. That comes with the other voter's next heartbeat.
    world.run(NODE_TIMEOUT_MS // 2 + CRON_MS)
    assert run(first, "COUNT-FAILURE-REPORTS", victim.id) == 1


def test_a_slot_stays_if_its_new_owner_is_forgotten(world: World) -> None:
    source, target = world.members[:2]
    assert run(source, "SETSLOT", 7, "MIGRATING", target.id) == b"OK"
    assert not stable_slots(source.cluster) >> 7 & 1
    assert run(source, "FORGET", target.id) == b"OK"
    assert not source.cluster.migrating
    assert source.cluster.table.owners[7] is source.cluster.myself


def test_slots_move_step_by_step(world: World) -> None:
    source, target, other = world.members[:3]
    source.server.keys = 1 << 7
    assert run(target, "SETSLOT", 7, "IMPORTING", source.id) == b"OK"
    assert run(source, "SETSLOT", 7, "MIGRATING", target.id) == b"OK"
    assert b"[7->-" in run(source, "NODES")
    assert run(source, "SETSLOT", 7, "NODE", target.id).startswith(b"ERR Can't assign hashslot 7")
    source.server.keys = 0
    epoch = max(member.cluster.current_epoch for member in world.members)
    assert run(target, "SETSLOT", 7, "NODE", target.id) == b"OK"
    assert target.cluster.myself.config_epoch == epoch + 1
    assert run(source, "SETSLOT", 7, "NODE", target.id) == b"OK"
    assert world.run(1000, world.is_settled)
    assert other.cluster.table.owners[7] is other.cluster.nodes[target.id]
    assert not source.cluster.migrating
    assert not target.cluster.importing


@pytest.mark.slow
def test_a_primary_that_loses_its_last_slot_follows(world: World) -> None:
    source, target = world.members[:2]
    for slot in slots.members(source.cluster.myself.slots):
        if slot != 9:
            source.command(
                lambda s=slot: source.cluster.assign(1 << s, source.cluster.nodes[target.id])
            )
    run(target, "ADDSLOTS", 0)
    assert run(source, "SETSLOT", 9, "NODE", target.id) == b"OK"
    assert source.cluster.myself.primary is source.cluster.nodes[target.id]


def test_forget_spreads_to_all_nodes(world: World) -> None:
    gone = world.members[5]
    world.kill(gone)
    for member in world.members[:1]:  # the ban spreads to the others
        assert run(member, "FORGET", gone.id) == b"OK"
        assert run(member, "FORGET", gone.id) == b"OK"  # a banned ID is not an error
    assert world.run(2000, lambda: all(gone.id not in m.cluster.nodes for m in world.members[:5]))
    world.run(30_000)
    assert all(gone.id not in member.cluster.nodes for member in world.members[:5])


def test_takeover_without_a_majority(world: World) -> None:
    for victim in world.members[:2]:
        world.kill(victim)
    world.run(5050)  # between two attempts to connect, during which the command is accepted
    for successor in world.members[3:5]:
        assert run(successor, "FAILOVER").startswith(b"ERR Master is down or failed")
        assert run(successor, "FAILOVER", "TAKEOVER") == b"OK"
    assert world.run(8000, world.is_served)
    for victim in world.members[:2]:
        victim.start()
    assert world.run(10_000, world.is_settled)
    world.check_settled()


def test_a_replica_is_reset(world: World) -> None:
    member, old_id = world.members[3], world.members[3].id
    assert run(member, "RESET", "HARD") == b"OK"
    assert member.id != old_id
    assert member.is_primary
    assert len(member.cluster.nodes) == 1
    world.run(1000)
    line = next(
        line for line in run(world.members[0], "NODES").decode().splitlines() if old_id in line
    )
    assert "noaddr" in line


def test_slot_statistics(world: World) -> None:
    member = world.members[0]
    member.server.keys = 0b1010
    assert run(member, "SLOT-STATS", "SLOTSRANGE", 0, 1) == [
        [0, [b"key-count", 0]],
        [1, [b"key-count", 1]],
    ]
    found = run(member, "SLOT-STATS", "ORDERBY", "KEY-COUNT", "LIMIT", 3)
    assert [row[0] for row in found] == [1, 3, 0]
    assert run(member, "SLOT-STATS", "ORDERBY", "KEY-COUNT", "LIMIT", 1, "ASC")[0][0] == 0
    for words, text in {
        "SLOTSRANGE 3 1": "Start slot number 3 is greater than end slot number 1",
        "SLOTSRANGE 3 x": "Invalid or out of range slot",
        "ORDERBY foo": "Unrecognized sort metric for ORDERBY.",
        "ORDERBY KEY-COUNT LIMIT 0": "Limit has to lie in between 1 and 16384",
        "ORDERBY KEY-COUNT LIMIT 2 LIMIT 3": "Multiple filters of the same type",
        "FOO x": "unknown subcommand or wrong number of arguments for 'SLOT-STATS'",
    }.items():
        assert text.encode() in run(member, "SLOT-STATS", *words.split())
