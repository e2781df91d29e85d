"""A node of another shard takes over the address of a failed primary."""

import pytest

from pyredis.lab.world.network import SimNetwork
from tests.cluster.scenes import run


@pytest.mark.slow
def test_a_replica_does_not_sync_from_another_node_at_its_primarys_address(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A replica must not copy the data of another shard's node that takes its primary's address.

    After ten seconds the bus reconnects less often than replication, so replication reaches that
    node (b1) first.
    """

    def exchange_with_b1(network: SimNetwork, name: str) -> None:
        one, other = network.host(name), network.host("b1")
        one.address, other.address = other.address, one.address
        network.hosts.update({one.address: one, other.address: other})

    monkeypatch.setattr(SimNetwork, "readdress", exchange_with_b1)
    run(
        """\
set ha-extensions addresses
config *: appendonly yes
config *: repl-diskless-sync-delay 0
at 3s a1: SET b 1
at 3s b1: SET c 1
at 4s kill a1
at 4s kill b1
at 4100ms new-address a1
at 14s start b1
expect at 30s a2: GET b == 1
end 30s
""",
        cluster="cluster 3 x 2\nconfig *: cluster-node-timeout 15000\n",
    )
