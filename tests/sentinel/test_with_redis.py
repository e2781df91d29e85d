"""Where pyredis' Sentinel differs from Redis', tested with real processes of both."""

import re

import pytest

from pyredis.local import free_port
from tests.sentinel.groups import NAME, OURS, REDIS, MixedGroup, Process, until

pytestmark = pytest.mark.needs("redis-sentinel")
NODES = (REDIS, REDIS, REDIS)
DEFAULT_TIMEOUT_MS = 180_000


def why(sentinel: Process) -> str:
    return str(sentinel("SENTINEL", "WHY", NAME))


def write(primary: Process, value: str, replicas: int) -> None:
    assert primary("SET", "k", value) == b"OK"
    assert primary("WAIT", replicas, 4000) == replicas


def test_a_rejected_switch_does_not_delay_a_failover_with_redis_voters() -> None:
    with MixedGroup(NODES, (OURS, REDIS, REDIS), failover_timeout_ms=DEFAULT_TIMEOUT_MS) as group:
        old, ours = group.primary(), group.sentinels[0]
        old("ACL", "SETUSER", "default", "-failover")
        assert ours("SENTINEL", "FAILOVER", NAME, "COORDINATED") == b"OK"
        until(lambda: "NOPERM" in why(ours), 20, "WHY names the rejection")
        write(old, "v", 2)
        old.kill()
        assert group.wait_for_failover(old)("GET", "k") == b"v"


@pytest.mark.parametrize("kind", ["empty", "foreign"])
def test_a_redis_replica_without_the_data_is_not_promoted(kind: str) -> None:
    with MixedGroup(
        (*NODES, REDIS), (OURS,), quorum=2
    ) as group:  # no failover until the quorum is 1
        (old, good, bad, external), (sentinel,) = group.servers, group.sentinels
        sentinel("SENTINEL", "CONFIG", "SET", "ha-extensions", "best-copy")
        external.kill()
        external.change(lambda lines: [line for line in lines if "replicaof" not in line])
        external.target = external.target._replace(port=free_port())
        external.change(lambda lines: [*lines, f"port {external.port}", "dbfilename other.rdb"])
        write(old, "v", 2)
        old.kill()
        if kind == "empty":
            bad.kill()
            bad.start()
        else:
            external.start()
            external("SET", "k", "foreign")
            bad("REPLICAOF", *external.address)
            until(lambda: bad("GET", "k") == b"foreign", 20, "the foreign data is copied")
        bad("CONFIG", "SET", "replica-priority", 1)
        remark = "it is empty" if kind == "empty" else "it has the data of another group"
        pattern = re.compile(rf"2\. \S+:{bad.port}: priority 1, [^']*; {remark}")
        until(lambda: pattern.search(why(sentinel)), 20, "the replica ranks last")
        sentinel("SENTINEL", "SET", NAME, "quorum", 1)
        assert group.wait_for_failover(old) is good


def test_a_redis_primary_that_waits_for_a_frozen_replica_is_demoted() -> None:
    with MixedGroup(NODES, (OURS,), quorum=1) as group:
        old, frozen, other = group.servers
        group.sentinels[0](
            "SENTINEL", "DEBUG", "PUBLISH-PERIOD", 200, "MIN-LINK-RECONNECT-PERIOD", 1500
        )
        frozen.pause()
        old("SET", "k", "v")
        assert old("FAILOVER", "TO", *frozen.address) == b"OK"
        assert group.wait_for_failover(old) is other
        until(lambda: old("ROLE")[:3:2] == [b"slave", other.port], 20, "the old primary follows")
