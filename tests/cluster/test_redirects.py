"""MOVED, ASK and the other routing errors of a cluster node, with redis-server's replies."""

from collections.abc import Sequence

import pytest

from pyredis.cluster.model import slots
from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.model.slots import slot_of
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules.redirects import Request, redirect
from pyredis.config.config import Config
from tests.cluster.world import World

HERE = {b"{b}1", b"{b}2"}  # the keys that exist; "b" is in slot 3300, "foo" in 12182
SLOT = slot_of(b"b")


def count_missing(keys: Sequence[bytes]) -> int:
    return sum(key not in HERE for key in keys)


@pytest.fixture
def cluster() -> Cluster:
    """A view in which this node owns the lower half of the slots, and ``b`` the upper half."""
    member = World(primaries=1, replicas=0).members[0]
    cluster = member.cluster
    other = KnownNode("b" * 40, "10.0.0.2", 7001, 17001)
    other.hostname = "two.example"
    cluster.nodes[other.id] = other
    cluster.table.assign(slots.span(0, 8191), cluster.myself)
    cluster.table.assign(slots.span(8192, 16383), other)
    cluster.is_ok = True
    return cluster


def answer(cluster: Cluster, *keys: bytes, **options: bool) -> str:
    found = redirect(cluster, Request(keys, **options), count_missing)
    return "" if found is None else found.text.decode()


def test_owners(cluster: Cluster) -> None:
    assert answer(cluster) == ""
    assert answer(cluster, b"b") == ""
    assert answer(cluster, b"foo") == "MOVED 12182 10.0.0.2:7001"
    assert answer(cluster, b"b", b"foo").startswith("CROSSSLOT")
    assert answer(cluster, b"foo", b"{foo}") == "MOVED 12182 10.0.0.2:7001"
    cluster.table.assign(slots.ALL, None)
    assert answer(cluster, b"foo", b"b") == "CLUSTERDOWN Hash slot not served"


def test_a_migrating_slot(cluster: Cluster) -> None:
    cluster.migrating[SLOT] = cluster.nodes["b" * 40]
    assert answer(cluster, b"{b}1") == ""
    assert answer(cluster, b"{b}1", b"{b}2") == ""
    assert answer(cluster, b"{b}3") == "ASK 3300 10.0.0.2:7001"
    assert answer(cluster, b"{b}3", b"{b}4") == "ASK 3300 10.0.0.2:7001"
    assert answer(cluster, b"{b}1", b"{b}3").startswith("TRYAGAIN")
    assert answer(cluster, b"{b}3", is_migrate=True) == ""
    assert answer(cluster, b"{b}3", is_sharded=True) == ""


def test_no_ask_for_a_key_that_the_guard_may_take_back(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.migrating[SLOT] = cluster.nodes["b" * 40]
    monkeypatch.setattr(cluster.server, "guard_state", lambda: "waiting")
    assert answer(cluster, b"{b}3").startswith("LOADING")


def test_an_importing_slot(cluster: Cluster) -> None:
    other = cluster.nodes["b" * 40]
    cluster.table.assign(1 << SLOT, other)
    cluster.importing[SLOT] = other
    assert answer(cluster, b"{b}1") == "MOVED 3300 10.0.0.2:7001"
    assert answer(cluster, b"{b}3", is_asking=True) == ""
    assert answer(cluster, b"{b}1", b"{b}2", is_asking=True) == ""
    assert answer(cluster, b"{b}1", b"{b}3", is_asking=True).startswith("TRYAGAIN")
    assert answer(cluster, b"foo", is_asking=True) == "MOVED 12182 10.0.0.2:7001"


def test_replicas(cluster: Cluster) -> None:
    other = cluster.nodes["b" * 40]
    cluster.table.assign(slots.ALL, other)
    cluster.myself.is_replica = True
    cluster.myself.primary = other
    assert answer(cluster, b"foo") == "MOVED 12182 10.0.0.2:7001"
    assert answer(cluster, b"foo", is_readonly=True) == ""
    assert answer(cluster, b"foo", is_readonly=True, is_write=True).startswith("MOVED")
    assert answer(cluster, b"foo", is_sharded=True, is_write=True) == ""


def test_a_cluster_that_is_down(cluster: Cluster) -> None:
    cluster.is_ok = False
    assert answer(cluster, b"b") == "CLUSTERDOWN The cluster is down"
    assert answer(cluster, b"b", b"foo").startswith("CROSSSLOT")
    assert answer(cluster, b"b", is_sharded=True) == ""
    cluster.settings.cluster_allow_pubsubshard_when_down = False
    assert answer(cluster, b"b", is_sharded=True) == "CLUSTERDOWN The cluster is down"
    cluster.settings.cluster_allow_reads_when_down = True
    assert answer(cluster, b"b") == ""
    assert answer(cluster, b"b", is_write=True) == (
        "CLUSTERDOWN The cluster is down and only accepts read commands"
    )


def test_endpoints(cluster: Cluster) -> None:
    settings: Config = cluster.settings
    settings.cluster_preferred_endpoint_type = "hostname"
    assert answer(cluster, b"foo") == "MOVED 12182 two.example:7001"
    cluster.nodes["b" * 40].hostname = ""
    assert answer(cluster, b"foo") == "MOVED 12182 ?:7001"
    settings.cluster_preferred_endpoint_type = "unknown-endpoint"
    assert answer(cluster, b"foo") == "MOVED 12182 :7001"
    cluster.nodes["b" * 40].other_port = 7443
    assert answer(cluster, b"foo", is_tls=True) == "MOVED 12182 :7443"
