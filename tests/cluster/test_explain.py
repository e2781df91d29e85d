"""The reply of CLUSTER WHY in various situations."""

import re

from pyredis.cluster.server import explain
from tests.cluster.world import (
    CRON_MS,
    NODE_TIMEOUT_MS,
    StubNode,
    detection_limit_ms,
    failover_limit_ms,
    formed,
)


def why(member: StubNode) -> dict[str, str]:
    """Return CLUSTER WHY as text by topic, with lists joined by newlines."""
    return {
        topic.decode(): (b"\n".join(answer) if isinstance(answer, list) else answer).decode()
        for topic, answer in explain.why(member.machine.at(member.world.now_ms)).items()
    }


def test_why_on_a_healthy_cluster() -> None:
    world = formed()
    primary, replica = world.members[0], world.members[3]
    assert why(primary)["state"] == "ok: this node serves clients"
    assert why(primary)["failover"] == "this node is not a candidate: it is a primary"
    assert why(replica)["failover"].endswith(": its primary is not flagged FAIL")


def test_the_missing_majority_is_named() -> None:
    world = formed()
    for victim in world.members[:2]:
        world.kill(victim)
    world.run(4000)
    replica = world.members[3]
    assert "1 of 3 voters are reachable, 2 are needed" in why(replica)["failover"]
    assert "fail: 1 of 3 voters are reachable" in why(replica)["state"]
    assert "1 of 3 voters flag it PFAIL, 2 are needed" in why(world.members[2])["suspects"]


def test_why_names_a_replica_that_has_never_synchronized() -> None:
    world = formed()
    replica = world.members[3]
    replica.server.silence_ms = lambda: None
    world.kill(world.members[0])
    world.run(detection_limit_ms())
    assert why(replica)["failover"].endswith(
        ": it has not synchronized with its primary. CLUSTER FAILOVER FORCE promotes it anyway."
    )


def test_why_ranks_the_replicas_by_offset() -> None:
    world = formed(replicas=2)
    first, second = world.members[3], world.members[6]
    first.server.written, second.server.written = 5, 9
    world.run(3000)
    for member in (first, second):
        lines = why(member)["replicas"].splitlines()
        assert "offset 9" in lines[0]
        assert "offset 5" in lines[1]


def test_why_lists_the_votes() -> None:
    world = formed()
    world.kill(world.members[0])
    assert world.run(failover_limit_ms(), world.is_served)
    successor = world.members[3]
    assert why(successor)["votes"].count("voted for this node in epoch") == 2
    assert f"Failover auth granted to {successor.id}" in why(world.members[1])["votes"]


def test_the_winner_says_how_long_the_failover_took() -> None:
    world = formed()
    replica = world.members[3]
    assert why(replica)["last-attempt"] == ""
    world.kill(world.members[0])
    killed_ms = world.now_ms
    assert world.run(failover_limit_ms(), lambda: replica.is_primary)
    (reported_ms,) = re.findall(r", (\d+) ms after that primary stop", why(replica)["last-attempt"])
    # The replica knows the time of the death only to within the interval of its PINGs.
    assert abs(int(reported_ms) - (world.now_ms - killed_ms)) <= NODE_TIMEOUT_MS // 2 + CRON_MS
