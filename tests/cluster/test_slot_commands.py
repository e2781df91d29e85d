"""CLUSTERSCAN, CLUSTER FLUSHSLOT, and the load of slots."""

from collections.abc import Iterator
from typing import Any

import pytest
import redis

from pyredis.cluster.model.slots import SLOTS, slot_of, tag_of
from pyredis.testing import Cluster
from tests.cluster.scripted import KEY_A, KEY_A_OTHER_SLOT, Node


@pytest.fixture(scope="module")
def nodes() -> Iterator[dict[int, redis.Redis]]:
    with Cluster(replicas=0, cluster_slot_stats_enabled="yes") as cluster:
        yield {node.port: node.client(protocol=2) for node in cluster.nodes}


def routed(nodes: dict[int, redis.Redis], *request: Any) -> Any:
    """Send a request to the first node, and follow a redirection."""
    try:
        return next(iter(nodes.values())).execute_command(*request)
    except redis.exceptions.MovedError as moved:
        return nodes[moved.port].execute_command(*request)


def scan(nodes: dict[int, redis.Redis], *options: Any) -> list[bytes]:
    cursor, found = routed(nodes, "CLUSTERSCAN", 0, *options)
    while cursor != b"0":
        cursor, page = routed(nodes, "CLUSTERSCAN", cursor, *options)
        found += page
    return sorted(found)


def test_every_slot_has_a_tag() -> None:
    assert all(slot_of(tag_of(slot)) == slot for slot in range(SLOTS))


def test_clusterscan_visits_all_nodes_and_flushslot_empties_a_slot(
    nodes: dict[int, redis.Redis],
) -> None:
    large = sorted(b"{a}%d" % number for number in range(2500))
    small = sorted(b"k%d" % number for number in range(40))
    routed(nodes, "MSET", *[part for key in large for part in (key, 1)])
    for key in small:
        routed(nodes, "SADD", key, 1)
    assert scan(nodes) == small + large
    assert scan(nodes, "TYPE", "set", "COUNT", 100) == small
    assert scan(nodes, "SLOT", slot_of(b"a")) == scan(nodes, "MATCH", "{a}*") == large
    _, page = routed(nodes, "CLUSTERSCAN", "elsewhere-{a}-1")
    assert len(page) > 900, "the position of another node's cursor is not used"
    for client in nodes.values():
        client.execute_command("CLUSTER FLUSHSLOT", slot_of(b"a"))
    assert scan(nodes) == small


def test_the_load_of_a_slot_is_measured(nodes: dict[int, redis.Redis]) -> None:
    client, slot = next(iter(nodes.values())), slot_of(b"b")
    client.execute_command("HOTKEYS START", "METRICS", 1, "NET", "SLOTS", 1, slot)
    client.mget("b", "{b}" + "x" * 100_000)
    client.get("f")
    request = ("CLUSTER", "SLOT-STATS", "ORDERBY", "NETWORK-BYTES-IN", "LIMIT", 1)
    [[first, metrics]] = client.execute_command(*request)
    assert (first, metrics[-2:]) == (slot, [b"network-bytes-out", 14])
    [report] = client.execute_command("HOTKEYS", "GET")
    assert len(report[-1]) == 4, "the key in another slot is not tracked"


def test_clusterscan_leaves_a_node_after_its_last_slot() -> None:
    node = Node("primary_a")
    node("SET", KEY_A, 1)
    node("SADD", KEY_A_OTHER_SLOT, 1)
    start, _ = node("CLUSTERSCAN", 0)
    cursor, page = node("CLUSTERSCAN", start, "COUNT", 1)
    assert page == [KEY_A]
    cursor, page = node("CLUSTERSCAN", cursor)
    assert page == [KEY_A_OTHER_SLOT]
    assert node("CLUSTERSCAN", cursor) == node.primary_b.moved(100)
    assert node("CLUSTERSCAN", start, "TYPE", "set") == [cursor, [KEY_A_OTHER_SLOT]]
    assert node("CLUSTERSCAN", start, "SLOT", 0) == [b"0", [KEY_A]]


def test_flushslot_deletes_one_slot_also_in_the_aof() -> None:
    node = Node("primary_a", appendonly="yes", appendfsync="always")
    for key in (KEY_A, KEY_A + b"2", KEY_A_OTHER_SLOT):
        node("SET", key, 1)
    node("CLUSTER", "FLUSHSLOT", 0)
    assert node("KEYS", "*") == [KEY_A_OTHER_SLOT]
    node.restart()
    assert node("KEYS", "*") == [KEY_A_OTHER_SLOT]
