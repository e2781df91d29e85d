"""Addresses that move, or pass from one server to another, as they do among containers."""

from typing import Any

import pytest

from pyredis.protocol.resp import Error
from pyredis.sentinel.server import admin
from tests.sentinel.hostnames import IP, NAMES, assert_fails_over, events, ready
from tests.sentinel.world import NAME, SentinelHost, StubNode, World


class NodeWithReplid(StubNode):
    """A server that reports a replication ID."""

    replid = "a" * 40

    def info(self, sections: list[str]) -> bytes:
        return super().info(sections) + f"\r\nmaster_replid:{self.replid}".encode()


class Pods(World):
    def check_saved_state(self, sentinel: SentinelHost) -> None:
        """Skip the check of the saved epochs, which supports only a single group."""


def pods(count: int, *, by_name: bool = True, extensions: str = "none") -> World:
    """Return one Sentinel with servers ``db0``, ``db1``, ... on one port; db0 is primary."""
    world = Pods(sentinels=0, extensions=extensions)
    world.data = [NodeWithReplid(world, f"10.0.1.{number}", 7000) for number in range(count)]
    world.names = {f"db{number}": (data.host,) for number, data in enumerate(world.data)}
    for name, data in zip(world.names, world.data, strict=True):
        data.announced = name if by_name else data.host
    first = world.data[0].announced
    for data in world.data[1:]:
        data.primary = (first, 7000)
    options = (*NAMES, f"monitor {NAME} {first} 7000 1", f"down-after-milliseconds {NAME} 1000")
    world.sentinels.append(SentinelHost(world, IP, 5000, [f"sentinel {each}" for each in options]))
    world.run(3000)
    return world


def replace_by_unrelated_server(world: World, old: StubNode) -> StubNode:
    """Remove a server and its host name, and give its address to an unrelated primary."""
    world.kill(old)
    world.data.remove(old)
    world.names.pop(old.announced, None)
    world.run(600)
    unrelated = NodeWithReplid(world, old.host, old.port)
    unrelated.replid = "f" * 40
    world.data.append(unrelated)
    return unrelated


def test_an_unrelated_server_at_the_address_of_a_deleted_primary_is_not_demoted() -> None:
    world = pods(2, extensions="addresses")
    old, replica = world.data
    world.kill(old)
    world.run(1500)
    unrelated = replace_by_unrelated_server(world, old)
    world.run(15_000)
    assert world.primary() is replica
    assert unrelated.primary is None
    world.names["db0"] = (unrelated.host,)  # it is the old primary after all
    world.run(15_000)
    assert replica.is_at(unrelated.primary)


@pytest.mark.sample(1)
@pytest.mark.parametrize("by_name", [True, False])
@pytest.mark.parametrize("replicas", [1, 2])
def test_an_unrelated_server_at_the_address_of_a_deleted_replica_gets_no_command(
    by_name: bool, replicas: int
) -> None:
    world = pods(1 + replicas, by_name=by_name, extensions="addresses")
    sentinel, primary = world.sentinels[0], world.data[0]
    unrelated = replace_by_unrelated_server(world, world.data[-1])
    if not by_name:
        admin.monitor(sentinel.machine, world.now_ms, "other", unrelated.host, "7000", "1")
        sentinel.serve()
    world.run(15_000)
    world.kill(primary)
    world.run(15_000)
    assert unrelated.primary is None
    assert world.primary() is world.data[replicas - 1]
    assert not sentinel.group.failover.is_active


def test_two_groups_may_monitor_the_same_servers() -> None:
    world = pods(2, extensions="addresses")
    sentinel, (primary, replica) = world.sentinels[0], world.data
    admin.monitor(sentinel.machine, world.now_ms, "other", "db0", "7000", "1")
    sentinel.serve()
    world.run(3000)
    world.kill(replica)
    world.start(replica)
    replica.primary, replica.replid = None, "b" * 40  # type: ignore[attr-defined]
    world.run(15_000)
    assert primary.is_at(replica.primary)


@pytest.mark.parametrize("extensions", ["none", "addresses"])
def test_a_replica_that_gets_the_address_of_the_dead_primary_is_promoted(extensions: str) -> None:
    world = pods(2, extensions=extensions)
    primary, replica = world.data
    for data in world.data:
        world.kill(data)
    world.data.remove(primary)
    replica.host = primary.host
    world.names["db1"] = world.names["db0"]  # a cache still holds the record of db0
    world.start(replica)
    world.run(30_000)
    assert replica.primary is None
    assert world.sentinels[0].primary_address == ("db1", 7000)
    primary.host = "10.0.1.9"
    world.names["db0"] = (primary.host,)
    world.data.append(primary)
    world.start(primary)
    world.run(25_000)
    assert replica.is_at(primary.primary)


def test_a_replica_is_monitored_at_the_address_that_it_announces_now() -> None:
    world = ready()
    replica = world.data[1]
    replica.announced = "10.0.0.2"  # CONFIG SET replica-announce-ip, for clients behind NAT
    world.run(25_000)
    for sentinel in world.sentinels:
        assert sorted(sentinel.group.replicas) == ["10.0.0.1:7002", "10.0.0.2:7001"]


@pytest.mark.slow
def test_a_merged_replica_is_found_again_when_its_monitored_address_fails() -> None:
    world = ready()
    old = world.data[0]
    old.announced, old.priority = "10.0.0.2", 1
    assert_fails_over(world)
    world.start(old)
    world.run(25_000)
    assert all("10.0.0.1:7000" in each.group.replicas for each in world.sentinels)
    old.host = "10.0.0.2"  # it loses the interface that the Sentinels were configured with
    world.disconnect(old)
    world.run(15_000)
    assert assert_fails_over(world) is old


def test_a_working_connection_survives_the_loss_of_its_name() -> None:
    world = pods(2)
    sentinel = world.sentinels[0]
    world.names["new"] = world.names.pop("db0")  # one host, renamed while its server runs
    world.run(12_000)
    admin.monitor(sentinel.machine, world.now_ms, "other", "new", "7001", "1")
    sentinel.serve()
    world.run(5000)
    assert not events(world, "+sdown")


def deny_myid(sentinel: SentinelHost) -> None:
    answer = sentinel.answer

    def restricted(wire: Any, argv: list[str]) -> Any:
        return Error("NOPERM") if argv[1:] == ["MYID"] else answer(wire, argv)

    sentinel.answer = restricted  # type: ignore[method-assign]


@pytest.mark.sample(1)
@pytest.mark.parametrize("allows_myid", [True, False])
def test_a_sentinel_that_lost_its_file_learns_the_group_from_its_peers(allows_myid: bool) -> None:
    world = ready(options=())
    fresh, dead, _ = world.sentinels
    template = [line for line in fresh.file if "monitor" in line or "down-after" in line]
    assert_fails_over(world)
    del world.data[0]
    world.kill(fresh)
    world.kill(dead)
    fresh.file = template  # it names a primary that is dead, so no hello channel is known
    if not allows_myid:
        deny_myid(fresh)
    world.configurations.clear()
    world.start(fresh)
    world.run(6000)
    assert_fails_over(world)


@pytest.mark.slow
def test_a_sentinel_that_moves_to_the_address_of_another_votes_once_without_myid() -> None:
    world = World(sentinels=5)
    world.run(5000)
    first, moved, *dead = world.sentinels
    for sentinel in (moved, *dead):
        world.kill(sentinel)
    world.sentinels[2:] = []
    moved.port = dead[0].port
    deny_myid(moved)
    world.start(moved)
    world.run(5000)
    world.kill(world.data[0])
    world.run(5000)
    assert len(first.group.peers) == 4
    assert not events(world, "+elected-leader")


def test_no_hello_is_exchanged_with_the_sentinels_of_an_unrelated_server() -> None:
    world = pods(2, extensions="addresses")
    ours, primary = world.sentinels[0], world.data[0]
    unrelated = replace_by_unrelated_server(world, world.data[1])
    lines = [f"sentinel monitor {NAME} {unrelated.host} 7000 1", f"sentinel config-epoch {NAME} 9"]
    theirs = SentinelHost(world, IP, 5001, lines)  # another deployment with the same group name
    world.sentinels.append(theirs)
    world.run(15_000)
    assert world.primary() is primary
    assert not ours.group.peers
    assert not theirs.group.peers
