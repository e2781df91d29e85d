"""One server under several addresses, slow and failing resolvers, and Sentinel IDs."""

import pytest

from pyredis.sentinel.model.actions import Outbox
from pyredis.sentinel.model.names import NAMES_MAX, UNUSED_MS, Names
from pyredis.sentinel.server import admin, explain
from tests.sentinel.hostnames import IP, NAMES, assert_fails_over, events, ready, started
from tests.sentinel.rig import INFO_PERIOD_MS
from tests.sentinel.world import NAME, SentinelHost, StubNode, World


def hello(
    sentinel: SentinelHost, host: str, primary: str, epoch: int = 0, port: int = 7000
) -> None:
    text = f"{host},5009,{'9' * 40},{epoch},{NAME},{primary},{port},{epoch}"
    sentinel.machine.on_hello(sentinel.world.now_ms, text.encode())
    sentinel.serve()


# One server, several addresses


@pytest.mark.sample(1)
@pytest.mark.parametrize("announced", ["db1", "DB1", "10.0.0.2", "::ffff:10.0.0.1", "0::1"])
@pytest.mark.parametrize("lookup_ms", [0, 3500])
def test_a_replica_that_announces_another_address_has_one_entry(
    announced: str, lookup_ms: int
) -> None:
    world = ready(lookup_ms=lookup_ms)
    replica = world.data[1]
    world.kill(replica)
    replica.announced, replica.priority = announced, 1
    world.start(replica)
    world.run(25_000)
    assert [len(each.group.replicas) for each in world.sentinels] == [2, 2, 2]
    assert len(events(world, "-dup-slave")) <= 3, "it is not added again with every INFO"
    assert assert_fails_over(world) is replica


@pytest.mark.sample(1)
@pytest.mark.parametrize("spelling", ["db1", "10.0.0.2"])
@pytest.mark.parametrize("port", [7000, 7001])
def test_a_hello_with_another_address_of_a_known_server(spelling: str, port: int) -> None:
    world = ready(lookup_ms=500)
    new = world.data[port - 7000]
    for data in world.data:
        data.follow(None if data is new else new.address)
    world.configurations.clear()
    hello(world.sentinels[0], IP, spelling, epoch=5, port=port)
    world.run(25_000)
    assert world.primary() is new
    assert new.primary is None
    assert [len(each.group.replicas) for each in world.sentinels] == [2, 2, 2]


def test_duplicates_in_the_file_are_merged() -> None:
    lines = [f"known-replica {NAME} {each}" for each in (f"{IP} 7001", "db1 7001", "db0 7000")]
    world = started(options=(*NAMES, *lines))
    world.run(5000)
    assert all(str(each.file).count("known-replica") == 2 for each in world.sentinels)
    assert_fails_over(world)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "spellings",
    [
        ("db0", "db0.svc", "DB0.svc"),
        ("db0", IP, "::ffff:10.0.0.1"),
        ("::1", "0::1", "0:0:0:0:0:0:0:1"),
        (IP, "10.0.0.2", "10.0.0.3"),
    ],
)
@pytest.mark.parametrize("lookup_ms", [0, 3500])
def test_sentinels_that_spell_the_primary_differently_agree(
    spellings: tuple[str, ...], lookup_ms: int
) -> None:
    world = ready(spellings, lookup_ms=lookup_ms)
    world.lookups_fail = True  # as in a container platform, the names end with the server
    assert_fails_over(world)


def test_a_different_primary_under_the_same_group_name_is_no_alias() -> None:
    world = ready()
    world.data.append(StubNode(world, "10.0.0.9", 7009))
    sentinel = world.sentinels[0]
    hello(sentinel, IP, "10.0.0.9", port=7009)
    world.run(15_000)
    assert not any(each.aliases for each in sentinel.group.nodes())
    assert not sentinel.group.probes


@pytest.mark.parametrize("extensions", ["none", "addresses"])
def test_a_different_primary_under_the_same_group_name_does_not_replace_a_dead_one(
    extensions: str,
) -> None:
    world = ready(extensions=extensions)
    world.data.append(StubNode(world, "10.0.0.9", 7009))
    sentinel, primary = world.sentinels[0], world.sentinels[0].group.primary
    for server in (world.data[0], *world.sentinels[1:]):
        world.kill(server)
    assert world.run(60_000, lambda: primary.is_down)
    hello(sentinel, IP, "10.0.0.9", port=7009)
    world.run(1000)
    assert sentinel.group.probes
    assert sentinel.group.primary is primary


def test_a_planned_switch_and_back_with_a_primary_known_by_name() -> None:
    world = ready(("db0", "db0", "db0"))
    first, second, third = world.data
    third.priority = 0
    world.run(11_000)
    for expected in (second, first):
        sentinel = world.sentinels[0]
        admin.failover(sentinel.machine, world.now_ms, NAME, "coordinated")
        sentinel.serve()
        world.run(3000)
        assert world.primary() is expected


@pytest.mark.sample(1)
@pytest.mark.parametrize("lookup_ms", [0, 30_000])
def test_a_replica_that_follows_the_primary_by_name_is_left_alone(lookup_ms: int) -> None:
    world = started(options=(), lookup_ms=lookup_ms)
    world.data[1].primary = ("db0", 7000)
    world.run(45_000)
    assert not events(world, "+fix-slave-config")


# Resolvers


def test_a_slow_lookup_causes_no_failover_at_the_start_or_at_a_reconnect() -> None:
    world = ready(("db0", "db0", "db0"), lookup_ms=5000)
    world.disconnect(world.data[0])
    world.run(15_000)
    assert not events(world, "+sdown", "+tilt")


def test_the_last_known_address_is_used_while_lookups_fail() -> None:
    world = ready(("db0", "db0", "db0"))
    world.lookups_fail = True
    world.run(11_000)
    world.kill(world.data[0])
    world.start(world.data[0])
    world.run(5000)
    assert not events(world, "+sdown")


def test_a_name_without_an_address_is_down_until_it_has_one() -> None:
    world = started(("late", "late", "late"))
    world.run(2000)
    assert all(each.group.primary.is_down for each in world.sentinels)
    world.names["late"] = ("10.0.0.77", IP)  # nothing listens at the first address
    world.run(4000)
    assert [each.group.primary.ip for each in world.sentinels] == [IP] * 3
    assert not any(each.group.primary.is_down for each in world.sentinels)


def test_servers_that_exchange_their_addresses_are_followed_by_name() -> None:
    world = World(sentinels=0, replicas=0)
    primary, replica = world.data[0], StubNode(world, "10.0.0.2", 7000, ("db0", 7000))
    replica.announced = "db1"
    world.data.append(replica)
    world.names, world.lookup_ms = {"db0": (IP,), "db1": ("10.0.0.2",)}, 300
    lines = [f"sentinel {each}" for each in (*NAMES, f"monitor {NAME} db0 7000 1")]
    sentinel = SentinelHost(world, IP, 5000, lines)
    world.sentinels.append(sentinel)
    world.run(5000)
    for data in world.data:
        world.kill(data)
        world.start(data)
    primary.host, replica.host = replica.host, primary.host
    world.names = {"db0": (primary.host,), "db1": (replica.host,)}
    world.run(INFO_PERIOD_MS)  # The new run IDs show in the next periodic INFO.
    assert [each.run_id for each in sentinel.group.nodes()] == [primary.run_id, replica.run_id]


def test_a_name_that_is_gone_loses_its_address_to_another_name() -> None:
    names = Names(Outbox())
    for now_ms, (name, answer) in enumerate([("old", (IP,)), ("old", ()), ("new", (IP,))]):
        assert names.addresses("old") == ((IP,) if now_ms else ())
        names.request(now_ms, name, age_ms=0)
        names.resolved(now_ms, name, answer)
    assert (names.addresses("old"), names.addresses("new")) == ((), (IP,))


def test_the_cache_is_bounded() -> None:
    outbox = Outbox()
    names = Names(outbox)
    for number in range(NAMES_MAX + 10):
        if not names.request(0, f"n{number}"):
            names.resolved(0, f"n{number}", ())
    assert len(outbox.take()) == NAMES_MAX
    assert not names.request(UNUSED_MS, "another"), "unused names make room"


@pytest.mark.sample(1)
@pytest.mark.parametrize("name", ["db1", "unknown"])
def test_announced_names_change_no_setting_and_delay_nothing(name: str) -> None:
    world = ready(options=(), lookup_ms=3000)
    world.data[2].announced = name
    for sentinel in world.sentinels:
        hello(sentinel, IP, name)
    world.run(15_000)
    assert_fails_over(world)
    hello(world.sentinels[0], name, IP)
    world.run(4000)
    for sentinel in world.sentinels:
        assert "resolve-hostnames" not in str(sentinel.file)
        assert name not in str(sentinel.file)
    assert not events(world, "+tilt")


# The IDs of Sentinels


def test_a_copied_file_does_not_give_a_sentinel_two_votes() -> None:
    world = ready(options=())
    first, second, copy = world.sentinels
    for each in world.sentinels:
        world.kill(each)
    copy.file = [line for line in first.file if "myid" not in line]
    world.start(copy)
    world.run(500)
    world.kill(world.data[0])
    world.run(10_000)
    assert not events(world, "+odown", "+elected-leader")
    assert list(copy.group.peers) == [second.machine.settings.my_id]


def test_a_sentinel_listed_under_two_ids_votes_once() -> None:
    world = ready(options=())
    first, second, third = world.sentinels
    second.other_ips = ["10.0.0.2"]
    for each in (first, third):
        world.kill(each)
    first.file = [line.replace(f"{IP} 5002", "10.0.0.2 5001") for line in first.file]
    world.start(first)
    world.run(3000)
    ghost = first.group.peers[third.machine.settings.my_id]
    assert ghost.is_down
    why = explain.why(first.group, first.machine.tilt, world.now_ms)
    assert b"UNEXPECTED_ID" in why[b"codes"]
    assert f"has the ID {second.machine.settings.my_id}" in str(why[b"sentinels"])
    world.start(third)
    world.run(3000)
    assert not any(peer.is_down for peer in first.group.peers.values())


def test_a_sentinel_that_announces_a_name_keeps_its_entry() -> None:
    world = ready()
    world.sentinels[1].machine.settings.announce_ip = "s1"
    world.run(5000)
    assert not events(world, "+sentinel-address-switch", "+sentinel-invalid-addr")


def test_two_sentinels_with_one_id_warn_once() -> None:
    world = ready(options=())
    first, second, third = world.sentinels
    assert not any("same ID" in line for each in world.sentinels for line in each.log)
    world.kill(second)
    second.file = list(first.file)
    world.start(second)
    world.run(10_000)
    warnings = [sum("same ID" in line for line in each.log) for each in (first, second, third)]
    assert warnings == [1, 1, 0]
    why = explain.why(first.group, first.machine.tilt, world.now_ms)
    assert b"UNEXPECTED_ID" in why[b"codes"]
    assert f"{IP}:5001 has used the same ID" in str(why[b"sentinels"])
