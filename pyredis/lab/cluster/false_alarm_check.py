"""The check ``false-alarm``: nobody flags a healthy node FAIL, or tries to replace it.

A node is *healthy* if it has been up and connected to a majority of the voters for so long that no
report of an earlier fault is valid any more. On a network that loses packets any node may seem to
have failed, so the check does not apply there.
"""

from __future__ import annotations

from typing import Final

from pyredis.base.quorum import majority
from pyredis.cluster.model.events import ClaimWon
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
        member = observer.cluster.nodes.get(node_id)
        return None if member is None else self._run.node_of(member)

    def _may_see_fail(self, replica: SimClusterNode, primary: SimClusterNode) -> bool:
        """Return whether a replica may still have an old FAIL flag for its primary."""
        since_us = self._run.now_us - fail_hold_us(replica) - SLACK_US
        if not uses("fast-detection", replica):
            since_us -= ping_interval_us(replica)  # The flag stays until the next regular PONG.
        if replica.resumed_us > since_us:
            return True  # It was paused, and so may not have received that PONG.
        flagged_us = self._flagged_us.get(primary.name)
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
        voters = [self._run.node_of(voter) for voter in observer.cluster.voters()]
        reached = sum(
            self._run.faults.fault_free_since_us(voter, [node]) <= since_us
            for voter in voters
            if voter is not None and not _has_just_become_voter(voter, observer)
        )
        is_undisturbed = max(fault_free_us, node.last_command_us) <= since_us
        return is_undisturbed and reached >= majority(len(voters))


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


def _has_just_become_voter(voter: SimClusterNode, observer: SimClusterNode) -> bool:
    """Return whether ``observer`` has accepted a claim of ``voter`` in its last batch.

    Decisions are checked after their batch. Until that claim, the report of the voter's predecessor
    counted.
    """
    return any(
        isinstance(decision, ClaimWon) and decision.claimant_id == voter.cluster.myself.id
        for time_us, decision in observer.decisions
        if time_us == observer.world.now_us
    )
