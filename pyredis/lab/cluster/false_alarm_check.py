"""The check ``false-alarm``: nobody flags a healthy node FAIL, or tries to replace it.

A node is *healthy* if it has been up and connected to a majority of the voters for so long that no
report of an earlier fault is valid any more. Each primary without slots that has a reason to report
it cancels one of those voters. On a network that loses packets any node may seem to have failed, so
the check does not apply there.
"""

from typing import Final

from pyredis.base.quorum import majority
from pyredis.cluster.model.nodes import KnownNode
from pyredis.lab.cluster.checked_cluster import (
    SLACK_US,
    CheckedCluster,
    fail_hold_us,
    node_timeout_us,
    ping_interval_us,
    uses,
)
from pyredis.lab.cluster.process import SimClusterNode

_HEALTHY_AFTER_TIMEOUTS: Final = 3
"""A PING that a fault has dropped takes one node timeout to cause a report, which lasts for two."""


class FalseAlarmCheck:
    """The record of FAIL flags, and the check that each suspicion has a reason."""

    def __init__(self, run: CheckedCluster) -> None:
        self._run = run
        self._flagged_us: dict[str, int] = {}  # by name: when any node last flagged it FAIL

    def on_marked_fail(self, node: SimClusterNode, failed_id: str) -> None:
        """Check a node's own conclusion that another one has failed."""
        failed = self._find(node, failed_id)
        if failed is not None:
            self._check_suspicion(node, failed, f"flags the healthy {failed.name} as FAIL")
            self._flagged_us[failed.name] = self._run.now_us

    def on_fail_message(self, node: SimClusterNode, failed_id: str) -> None:
        """Record a FAIL message. It is not checked, because a receiver accepts one of any age."""
        failed = self._find(node, failed_id)
        if failed is not None:
            self._flagged_us[failed.name] = self._run.now_us

    def on_candidacy(self, node: SimClusterNode, primary: SimClusterNode) -> None:
        """Check that a replica has a reason to begin an automatic election."""
        if not self._may_see_fail(node, primary):
            self._check_suspicion(
                node, primary, f"requests votes against the healthy {primary.name}"
            )

    def _find(self, observer: SimClusterNode, node_id: str) -> SimClusterNode | None:
        """Return the node with this ID. Only ``addresses`` flags the old ID of a reset node."""
        member = observer.cluster.nodes.get(node_id)
        found = None if member is None else self._run.node_of(member)
        is_gone = found is not None and found.cluster.myself.id != node_id
        return None if is_gone and uses("addresses", observer) else found

    def _may_see_fail(self, replica: SimClusterNode, primary: SimClusterNode) -> bool:
        """Return whether a replica may still have an old FAIL flag for its primary."""
        since_us = self._run.now_us - fail_hold_us(replica) - SLACK_US
        if not uses("fast-detection", replica):
            since_us -= ping_interval_us(replica)  # The flag stays until the next regular PONG.
        if replica.resumed_us > since_us:
            return True  # It was paused, and so may not have received that PONG.
        flagged_us = self._flagged_us.get(primary.name)
        if flagged_us is not None and not uses("fast-detection", replica):
            # As in Redis, a flag in nodes.conf counts as set at the start.
            flagged_us = max(flagged_us, replica.booted_us)
        return flagged_us is not None and flagged_us >= since_us

    def _check_suspicion(
        self, observer: SimClusterNode, suspect: SimClusterNode, action: str
    ) -> None:
        if self._run.faults.is_lossy:
            return
        self._run.count("false-alarm")
        if self._is_healthy(suspect, observer):
            self._run.fail("false-alarm", f"{observer.name} {action}")

    def _is_healthy(self, node: SimClusterNode, observer: SimClusterNode) -> bool:
        """Return whether ``node`` has been up and reachable by a majority of ``observer``'s voters.

        If it was ever flagged FAIL, ``observer`` must reach it too: only its answer clears the
        flag.
        """
        informed_us = _informed_us(observer, self._run.now_us)
        since_us = informed_us - _HEALTHY_AFTER_TIMEOUTS * node_timeout_us(observer) - SLACK_US
        fault_free_us = self._run.faults.fault_free_since_us(
            node, [observer] if node.name in self._flagged_us else []
        )

        def reaches(member: KnownNode) -> bool:
            other = self._run.node_of(member)
            if other is None:
                return False
            return self._run.faults.fault_free_since_us(other, [node]) <= since_us

        voters = observer.cluster.voters()
        reached = sum(reaches(voter) for voter in voters)
        outweighed = sum(not reaches(each) for each in _reporters_without_slots(observer, node))
        is_undisturbed = max(fault_free_us, node.last_command_us) <= since_us
        return is_undisturbed and reached - outweighed >= majority(len(voters))


def _reporters_without_slots(observer: SimClusterNode, node: SimClusterNode) -> list[KnownNode]:
    """Return the nodes that are no voters, but whose opinion of ``node`` counts on ``observer``.

    As in Redis, these are primaries without slots, and replaced ones whose report is still there.
    """
    cluster = observer.cluster
    suspect = cluster.nodes.get(node.cluster.myself.id)
    reporters = [cluster.nodes[each] for each in suspect.failure_reports] if suspect else []
    if not cluster.myself.is_replica:
        reporters.append(cluster.myself)
    return [each for each in reporters if not each.is_voter]


def _informed_us(observer: SimClusterNode, now_us: int) -> int:
    """Return the present time, or the start of a stall whose reports a node still counts.

    As in Redis, a report is valid for two node timeouts from when it is read, however long it has
    waited in the socket of a process that was paused or blocked by its disk.
    """
    valid_us = now_us - 2 * node_timeout_us(observer)
    stalls = [
        (observer.paused_us, observer.resumed_us),
        (observer.slow_sync_start_us, observer.slow_sync_end_us),
    ]
    starts_us = [start_us for start_us, end_us in stalls if end_us > max(start_us, valid_us)]
    return min(starts_us, default=now_us)
