"""What a node tells of failovers, in each situation."""

from __future__ import annotations

from pyredis.cluster.server import explain
from tests.cluster.world import Member, World


def tell(member: Member) -> dict[str, str]:
    """The answers as texts; lists are joined."""
    return {
        topic.decode(): (b"\n".join(answer) if isinstance(answer, list) else answer).decode()
        for topic, answer in explain.why(member.machine.at(member.world.now_ms)).items()
    }


def formed(**options: int) -> World:
    world = World(**options)
    world.form()
    return world


def test_all_is_well() -> None:
    world = formed()
    primary, replica = world.members[0], world.members[3]
    assert tell(primary)["state"] == "ok: this node serves clients"
    assert tell(primary)["failover"] == "this node is not a candidate: it is a primary"
    assert tell(replica)["failover"].endswith(": its primary is not flagged FAIL")
    assert tell(replica)["expected-time"].startswith("about 2.0 s after a crash")
    assert tell(replica)["losses"] == "the cluster survives the loss of any single node or host"


def test_the_missing_majority_is_named() -> None:
    world = formed()
    for victim in world.members[:2]:
        world.kill(victim)
    world.run(4000)
    replica = world.members[3]
    assert "1 of 3 voters are reachable, 2 are needed" in tell(replica)["failover"]
    assert "fail: 1 of 3 voters are reachable" in tell(replica)["state"]
    assert "1 of 3 voters flag it PFAIL, 2 are needed" in tell(world.members[2])["suspects"]


def test_why_this_replica() -> None:
    world = formed(replicas=2)
    first, second = world.members[3], world.members[6]
    first.server.written, second.server.written = 5, 9
    world.run(3000)
    for member in (first, second):
        lines = tell(member)["replicas"].splitlines()
        assert "offset 9" in lines[0]
        assert "offset 5" in lines[1]


def test_who_voted() -> None:
    world = formed()
    world.kill(world.members[0])
    assert world.run(3000, world.is_served)
    heir = world.members[3]
    assert tell(heir)["votes"].count("voted for this node in epoch") == 2
    assert f"Failover auth granted to {heir.id}" in tell(world.members[1])["votes"]


def test_what_would_not_survive() -> None:
    world = formed()
    world.kill(world.members[3])
    world.run(5000)
    told = tell(world.members[1])["losses"]
    assert told == (
        "without 10.0.0.1:7000: all slots are down: slots 0-5460 have no replica to fail over to"
    )
    cluster = world.members[1].cluster
    cluster.settings.cluster_require_full_coverage = False
    assert "7000: slots 0-5460 are down" in tell(world.members[1])["losses"]
    for number, node in enumerate(cluster.nodes.values()):
        node.host = f"10.0.0.{number % 2}"
    assert "without host 10.0.0." in tell(world.members[1])["losses"]
