"""Replication commands on a standalone node, compared with redis-server."""

import pytest

from tests.support import DifferentialClient


@pytest.mark.parametrize(
    "options",
    [
        "", "ABORT", "ABORT ABORT", "ABORT FORCE", "FORCE", "TIMEOUT", "TIMEOUT 0", "TIMEOUT x",
        "TIMEOUT 5", "TIMEOUT 5 TIMEOUT 6", "TO host", "TO host x", "TO host 1",
        "TO host 1 FORCE", "TO host 1 FORCE TIMEOUT 5", "TO a 1 TO b 2", "NONE",
    ],
)  # fmt: skip
def test_failover_without_replicas_matches_redis(both: DifferentialClient, options: str) -> None:
    both("FAILOVER", *options.split())


@pytest.mark.parametrize("name", ["REPLICAOF", "SLAVEOF"])
def test_replicaof_on_a_standalone_node_matches_redis(both: DifferentialClient, name: str) -> None:
    both(name, "NO", "ONE")
    both(name, "no", "one")
    both(name, "host")
    for port in ("x", "-1", "65536", "one"):
        both(name, "host", port)
