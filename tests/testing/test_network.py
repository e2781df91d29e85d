"""The network inside a group, and the operations of a group at their limits."""

from collections.abc import Iterator
from datetime import timedelta

import pytest
import redis

from pyredis.testing import Cluster, GroupNode, MissedFault, SentinelGroup, current
from tests.testing.helpers import check_sentence

pytestmark = pytest.mark.usefixtures("stopped_clocks")


@pytest.fixture
def group() -> Iterator[SentinelGroup]:
    with SentinelGroup(speed=100, replicas=2, sentinels=1, down_after_milliseconds=2000) as made:
        yield made


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(speed=100, shards=2, replicas=0, cluster_node_timeout=1000) as made:
        yield made


def sizes(nodes: list[GroupNode]) -> list[int]:
    return [node.client().dbsize() for node in nodes]


def test_lags_add_up_and_heal_ends_them(group: SentinelGroup) -> None:
    group.replicas[0].lag(0.02)
    group.replicas[0].lag(milliseconds=13)
    group.replicas[1].lag()
    group.primary.client().set("key", 1)
    group.settle()
    group.time.advance(milliseconds=32)
    assert sizes(group.replicas) == [0, 0]
    group.time.advance(milliseconds=1)
    assert sizes(group.replicas) == [1, 0]
    group.heal()
    assert sizes(group.replicas) == [1, 1]


def test_a_lag_must_hold_back_a_write(group: SentinelGroup) -> None:
    client = group.primary.client()
    client.set("key", 1)
    with pytest.raises(MissedFault, match="The lag of node-2 never fired"), group.replicas[0].lag():  # noqa: PT012
        group.time.advance(11)  # for a PING, and the messages of the Sentinel
        client.get("key")
    with group.replicas[0].lag() as lag:
        client.publish("news", 1)
    assert lag.fired


def test_a_partition_or_a_pause_must_meet_a_client_or_time(group: SentinelGroup) -> None:
    node, client = group.replicas[0], group.primary.client()
    for begin, end in (lambda: group.partition(node), group.heal), (node.pause, node.resume):
        begin()
        end()
        client.ping()
        with pytest.raises(MissedFault, match="of node-2 never fired; no client has sent"):
            group.faults.check()
        for step in client.ping, lambda: group.time.advance(0.001):
            with begin():
                step()


@pytest.mark.slow
def test_the_seed_repeats_the_ids_of_a_group(monkeypatch: pytest.MonkeyPatch) -> None:
    def ids(seed: int) -> list[str]:
        monkeypatch.setattr(current, "seed", seed)
        current.shuffled.clear()
        with SentinelGroup(replicas=1, sentinels=1) as group:
            return [each.client().info()["run_id"] for each in group.nodes]

    first = ids(1)
    assert first == ids(1)
    assert len({*first, *ids(2)}) == 6


def test_partition_holds_data_back_and_a_kill_loses_it(group: SentinelGroup) -> None:
    primary, replicas = group.primary, group.replicas
    with group.partition(primary, replicas[0]):
        group.partition("node-1", "node-3", optional=True).end()
        primary.client().set("delayed", 1)
        assert sizes(replicas) == [1, 0]
    assert sizes(replicas) == [1, 1]
    with group.partition(primary):
        primary.client().set("lost", 1)
        primary.kill()
        assert replicas[0].client().info()["master_link_status"] == "up"
    assert replicas[0].client().info()["master_link_status"] == "down"
    assert sizes(replicas) == [1, 1]


def test_paused_node_continues_with_its_input(group: SentinelGroup) -> None:
    replica = group.replicas[0]
    replica.pause()
    group.primary.client().set("key", 1)
    replica.resume()
    assert sizes([replica]) == [1]
    replica.pause()
    replica.restart()
    assert sizes([replica]) == [1]
    replica.kill()
    replica.resume()
    assert not replica.is_running


def test_client_faults_spare_the_other_nodes(group: SentinelGroup) -> None:
    primary, client = group.primary, group.primary.client()
    client.ping()
    with primary.faults.refuse_connections(optional=True):
        group.replicas[0].restart(keep_data=False)
        group.settle()
        assert client.set("key", 1)
    primary.faults.delay(hours=1)
    primary.faults.drop_connections()
    with pytest.raises(redis.TimeoutError):
        primary.client(protocol=2, socket_timeout=0.001, retry=None).ping()
    with group._runtime.lock:
        primary._call("SET", "other", 1)
    assert sizes(group.replicas) == [2, 2]
    assert not {"PSYNC", "REPLCONF"} & {command.name for command in primary.commands}


def test_advance_is_exact_although_it_skips(monkeypatch: pytest.MonkeyPatch) -> None:
    with SentinelGroup(replicas=0, sentinels=1, down_after_milliseconds=40_000) as group:
        start, simulated_ms = group.time.now(), []
        group.time.advance(milliseconds=1234)
        assert group.time.now() - start == timedelta(milliseconds=1234)

        simulate = group._runtime.simulate
        monkeypatch.setattr(
            group._runtime, "simulate", lambda ms: simulated_ms.append(ms) or simulate(ms)
        )
        for duration_ms in (83_000, 83_001):
            start = group.time.now()
            group.time.advance(milliseconds=duration_ms)
            assert group.time.now() - start == timedelta(milliseconds=duration_ms)
        assert sum(simulated_ms) == 83_000 + 80_000 + 3000


def test_settle_gives_up_after_forty_seconds(cluster: Cluster) -> None:
    for node in cluster.nodes:
        node.kill()
    start = cluster.time.now()
    reason = "no replica has replaced node-2; no majority of the primaries can vote"
    check_sentence(cluster.settle, f"The group has not settled in 40 seconds: {reason}.")
    assert cluster.time.now() - start == timedelta(seconds=40)


def test_names_roles_and_addresses(group: SentinelGroup) -> None:
    assert [(node.name, node.role) for node in group.nodes] == [
        ("node-1", "primary"),
        ("node-2", "replica"),
        ("node-3", "replica"),
        ("sentinel-1", "sentinel"),
    ]
    sentinel = group.node("sentinel-1")
    assert (group.name, group.sentinel_addresses) == ("mymaster", [("127.0.0.1", sentinel.port)])
    assert repr(sentinel) == f"<sentinel-1 127.0.0.1:{sentinel.port}>"
    assert repr(group) == "<pyredis.testing.SentinelGroup of 4 nodes>"
    assert group.replica_client().info()["role"] == "slave"
    finder = group.sentinel_client(sentinel_kwargs={"client_name": "finder"})
    options = finder.sentinels[0].get_connection_kwargs()
    plain = redis.Sentinel(group.sentinel_addresses).sentinels[0].get_connection_kwargs()
    assert options["socket_timeout"] == plain["socket_timeout"]
    assert options["retry"].get_retries() == plain["retry"].get_retries()
    assert (options["client_name"], finder.min_other_sentinels) == ("finder", 0)
    group.close()
    assert repr(group) == "<pyredis.testing.SentinelGroup closed>"
    for call in (lambda: group.sentinel_addresses, lambda: group.node("node-1"), group.__enter__):
        check_sentence(call, "This server has been closed.")


def test_impossible_operations_of_a_sentinel_group(group: SentinelGroup) -> None:
    check_sentence(lambda: group.partition(*group.nodes), "A partition needs")
    with group.partition("sentinel-1", optional=True):
        check_sentence(group.switch_primary, "No Sentinel reaches node-1")
    for replica in group.replicas:
        replica.lag()
    group.primary.client().set("key", 1)
    check_sentence(
        lambda: group.switch_primary(coordinated=True),
        "The switch was aborted; see the log of sentinel-1.",
    )
    sentinel = group.sentinels[0].client()
    sentinel.sentinel_remove("mymaster")
    check_sentence(lambda: group.primary, "sentinel-1 no longer monitors 'mymaster'.")
    sentinel.sentinel_monitor("mymaster", "127.0.0.1", 1, 1)
    check_sentence(lambda: group.primary, "The Sentinels monitor port 1, which is not in")


@pytest.mark.parametrize(
    ("make", "options", "start"),
    [
        (Cluster, {"replicas": -1}, "The option replicas must be an integer of 0 or more, not -1."),
        (SentinelGroup, {"replicas": -1}, "The option replicas must be an integer of 0 or more"),
        (SentinelGroup, {"sentinels": 0}, "The option sentinels must be an integer of 1 or more"),
        (SentinelGroup, {"quorum": 0}, "The option quorum must be an integer of 1 or more"),
        (SentinelGroup, {"quorum": True}, "The option quorum must be an integer"),
        (SentinelGroup, {"myid": "a"}, "The option 'myid' cannot be given"),
    ],
)
def test_limits_of_the_options(make: type, options: dict, start: str) -> None:
    check_sentence(lambda: make(**options), start)


def test_nodes_log_in_as_the_given_user() -> None:
    users = {"default": "off", "nodes": "on >secret ~* &* +@all"}
    with SentinelGroup(
        replicas=1, sentinels=1, users=users, masteruser="nodes", masterauth="secret"
    ) as group:
        client = group.primary.client(username="nodes", password="secret")
        assert client.acl_users() == ["default", "nodes"]
        assert {each["user"] for each in client.client_list()} == {"nodes"}


def test_slots_are_divided_evenly(cluster: Cluster) -> None:
    names = [cluster.primary_of(slot).name for slot in (0, 8191, 8192, 16383)]
    assert names == ["node-1", "node-1", "node-2", "node-2"]
    epochs = [node.client().cluster("INFO")["cluster_my_epoch"] for node in cluster.nodes]
    assert epochs == ["1", "2"]
    assert (cluster.slot_of(b"key"), cluster.slot_of("{key}a")) == (12539, 12539)
    for wrong in (-1, True):
        check_sentence(lambda wrong=wrong: cluster.slot_of(wrong), f"{wrong} is neither a key nor")
    check_sentence(lambda: cluster.switch_primary("node-1"), "node-1 has no running replica.")
    cluster.node("node-1").client().execute_command("CLUSTER", "DELSLOTS", 7)
    check_sentence(lambda: cluster.primary_of(7), "No node owns slot 7.")
    cluster.node("node-1").kill()
    assert cluster.url == cluster.node("node-2").url


def test_slot_move_step_by_step(cluster: Cluster) -> None:
    target, source = cluster.primaries
    source.client().mset({f"{{key}}{n}": n for n in range(5)})
    with pytest.raises(KeyError), cluster.begin_slot_move("key") as move:
        raise KeyError
    assert sorted(target.client().keys()) == [b"{key}0", b"{key}1", b"{key}2"]
    cluster.begin_slot_move("key", to=target, keys="{key}4").move("{key}missing")
    assert source.client().keys() == [b"{key}3"]
    with cluster.partition(target, optional=True):
        check_sentence(move.finish, "MIGRATE 127.0.0.1 has failed on node-2: IOERR")
    with target.pause(optional=True):
        check_sentence(move.finish, "node-1 is not running.")
    move.finish()
    move.finish()
    assert (sizes([target, source]), cluster.primary_of("key")) == ([5, 0], target)
    check_sentence(move.move, "The move of slot 12539 has been finished.")


def test_migrate_reaches_only_the_answering_nodes_of_the_group(group: SentinelGroup) -> None:
    client, paused = group.primary.client(), group.replicas[0]
    client.set("key", 1)
    paused.pause()
    for host, port in ("elsewhere", paused.port), ("localhost", 1), ("localhost", paused.port):
        with pytest.raises(redis.ResponseError, match="IOERR"):
            client.migrate(host, port, "key", 0, 1000)
    stray = group.replicas[1]
    for host, port in ("127.0.0.2", group.primary.port), ("127.0.0.1", 1):
        stray.client().replicaof(host, port)
        assert "Network is unreachable" in stray.log[-1]
