"""The condition ``agree`` takes several commands, between which a real cluster may change."""

from unittest.mock import Mock

import pytest

from pyredis.lab.scenario.groups import GroupQueries
from pyredis.lab.scenario.shards import disagreement
from pyredis.protocol.client.replies import Reply

NODES = (
    f"{'a' * 40} a:6379@16379 master - 0 0 1 connected 0-16383\n"
    f"{'b' * 40} b:6379@16379 myself,slave {'a' * 40} 0 0 1 connected\n"
)


@pytest.mark.parametrize(
    ("role", "problem"),
    [
        pytest.param([b"slave", b"a", 6379, b"connected", 0], "", id="connected"),
        pytest.param([b"slave", b"a", 6379, b"connect", 0], "b is not connected to a", id="cut"),
        pytest.param([b"master", 0, []], "b is not connected to a", id="promoted meanwhile"),
    ],
)
def test_a_listed_replica_must_report_that_it_is_connected(role: Reply, problem: str) -> None:
    replies = {"INFO": b"cluster_state:ok", "NODES": NODES.encode(), "ROLE": role}
    run = Mock(GroupQueries)
    run.is_up = lambda node: True
    run.node_at = lambda host, port: host
    run.ask = lambda node, argv: replies[argv[-1]]
    assert disagreement(run, ["b"]) == problem
