"""RAFT CHECK and RAFT DIGEST, with which the doctor compares the members' data."""

from compat.differential.sequences import Step
from pyredis.protocol.client.replies import Reply
from tests.raft.effects.members import Pair
from tests.raft.rig import Rig
from tests.raft.simulation import TIMEOUT_US


def digests(rig: Rig, check_id: str) -> list[Reply]:
    """Run a check between two writes, and return the results, the leader's first."""
    rig.connect().send("INCR n", f"RAFT CHECK {check_id}", "INCR n", wait_us=3 * TIMEOUT_US)
    return [each.ask_now("RAFT", "DIGEST", check_id) for each in (rig.leader, *rig.followers)]


def test_the_members_hash_their_data_at_the_same_place_in_the_log(rig: Rig) -> None:
    [first] = set(digests(rig, "first"))
    [second] = set(digests(rig, "second"))
    assert first != second


def test_another_expiry_time_gives_another_digest() -> None:
    pair = Pair(clock_offset_ms=0)
    pair.run(Step(0, [b"SET a 1 EX 100".split()]))
    pair.follower.engine.ks.dbs[0].expires[b"a"] += 1
    for member in (pair.leader, pair.follower):
        member.node.digests.start(b"id")
        member.wait(100)
    assert pair.leader.node.digests.results[b"id"] != pair.follower.node.digests.results[b"id"]


def test_a_member_with_a_busy_child_process_skips_the_check(rig: Rig) -> None:
    rig.connect().send("RAFT CHECK first", "RAFT CHECK second", wait_us=TIMEOUT_US)
    client = rig.connect(rig.followers[0])
    assert client("RAFT DIGEST second").startswith("TRYAGAIN")
    assert client("RAFT CHECK third").startswith("READONLY")
    assert client("RAFT DIGEST third") is None
