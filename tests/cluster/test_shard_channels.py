"""A failover ends the subscriptions to sharded channels, on the same nodes as in Redis."""

import pytest

from pyredis import local


@pytest.mark.slow
@pytest.mark.parametrize("server", ["pyredis", "redis"])
def test_a_failover_drops_the_subscribers_of_its_shard(
    server: str, request: pytest.FixtureRequest
) -> None:
    program = (
        local.PYREDIS if server == "pyredis" else (request.getfixturevalue("reference_server"),)
    )
    with local.LocalCluster([[program] * 3, [program], [program]]) as cluster:
        old, other, _, new, sibling = cluster.members
        subscribers = {each: each.connect(20) for each in (old, new, sibling, other)}
        for member, client in subscribers.items():
            client.call("SSUBSCRIBE", "{c}" if member is other else "{b}")
        new.call("CLUSTER", "FAILOVER")
        for member in (old, new, sibling):
            assert subscribers[member].read() == [b"sunsubscribe", b"{b}", 0]
        assert other.call("SPUBLISH", "{c}", "m") == 1
        cluster.wait_until_stable()
        subscribers[old].call("SSUBSCRIBE", "{b}")
        new.call("SPUBLISH", "{b}", "m")
        assert subscribers[old].read() == [b"smessage", b"{b}", b"m"]
        for client in subscribers.values():
            client.close()
