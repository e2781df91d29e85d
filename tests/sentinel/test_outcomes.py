"""The outcomes of failovers of real processes: on Redis, with its rules, and by default."""

import sys
from contextlib import suppress

import pytest

from pyredis import local
from tests.sentinel.groups import NAME, OURS, REDIS, MixedGroup

pytestmark = pytest.mark.slow

KEYS = [f"key:{number}" for number in range(100)]
ON_REDIS = pytest.param(REDIS, "", marks=pytest.mark.needs("redis-server", "redis-sentinel"))
_WITH_SLOW_DISK = """
import os, runpy, time

def slow_fsync(descriptor, fsync=os.fsync):
    if os.path.exists("slow-disk"):
        time.sleep(1.5)
    fsync(descriptor)

os.fsync = slow_fsync
runpy.run_module("pyredis", run_name="__main__")
"""
"""A server whose syncs take 1.5 s while its folder has the file ``slow-disk``."""


def configure(group: local.LocalSentinelGroup, extensions: str) -> None:
    """Select extensions, if any are named, and shorten the periods that a correction waits for."""
    for sentinel in group.sentinels:
        sentinel.call("SENTINEL", "DEBUG", "INFO-PERIOD", 1000, "PUBLISH-PERIOD", 500)
        if extensions:
            sentinel.call("SENTINEL", "CONFIG", "SET", "ha-extensions", extensions)


@pytest.mark.parametrize(("kind", "extensions"), [ON_REDIS, (OURS, "none"), (OURS, "")])
def test_a_primary_that_restarts_empty_as_a_replica_of_its_replica_erases_nothing(
    kind: str, extensions: str
) -> None:
    with MixedGroup([kind] * 2, [kind], quorum=1, down_after_ms=3000) as group:
        configure(group, extensions)
        first, second = group.servers
        group.sentinels[0].call("SENTINEL", "FAILOVER", NAME)
        group.wait_for_failover(first)
        group.wait_until_stable()
        with second.connect() as client:
            client.pipeline([("SET", key, 1) for key in KEYS])
            assert client.call("WAIT", 1, 20_000) == 1
        second.kill()
        second.write_config()  # with its original ``replicaof``
        (second.folder / "dump.rdb").unlink(missing_ok=True)
        second.start()
        assert group.wait_for_failover(second) is first
        group.wait_until_stable()
        assert first.call("DBSIZE") == second.call("DBSIZE") == len(KEYS)


@pytest.mark.parametrize(("kind", "extensions"), [ON_REDIS, (OURS, "none")])
def test_a_forced_failover_loses_the_later_writes_to_the_old_primary(
    kind: str, extensions: str
) -> None:
    with MixedGroup([kind] * 2, [kind], quorum=1, down_after_ms=5000) as group:
        old = group.primary()
        if extensions:
            group.sentinels[0].call("SENTINEL", "CONFIG", "SET", "ha-extensions", extensions)
        group.sentinels[0].call("SENTINEL", "FAILOVER", NAME)
        new = group.wait_for_failover(old)
        assert old.call("SET", "late", 1) == "OK"
        configure(group, extensions)
        group.wait_until_stable()
        assert old.call("DBSIZE") == new.call("DBSIZE") == 0


@pytest.mark.parametrize(
    "kind", [OURS, pytest.param(REDIS, marks=pytest.mark.needs("redis-server"))]
)
def test_by_default_a_planned_switch_loses_no_write(kind: str) -> None:
    with MixedGroup([kind] * 2, [OURS], quorum=1, down_after_ms=5000) as group:
        old = group.primary()
        acknowledged = 0
        with old.connect() as client, suppress(local.ClientError):
            while True:  # until the old primary refuses, or closes the connection
                acknowledged = client.call("INCR", "count")
                if acknowledged == 100:
                    group.sentinels[0].call("SENTINEL", "FAILOVER", NAME)
        assert int(group.wait_for_failover(old).call("GET", "count")) >= acknowledged >= 100


@pytest.mark.linux("other systems sync files with other calls")
@pytest.mark.parametrize("extensions", ["none", ""])
def test_a_replica_that_is_slow_to_save_its_promotion_is_not_abandoned(extensions: str) -> None:
    slow = sys.executable, "-c", _WITH_SLOW_DISK
    servers = [local.PYREDIS, slow, slow]
    with local.LocalSentinelGroup(servers, down_after_ms=2000, failover_timeout_ms=10_000) as group:
        configure(group, extensions)
        old, *replicas = group.servers
        for replica in replicas:
            (replica.folder / "slow-disk").touch()
        old.kill()
        group.wait_for_failover(old)
        group.wait_until_stable()
        logs = "".join(each.read_log() for each in group.sentinels)
        assert logs.count("+selected-slave") == 1
