"""``fencing``: a primary that may have been replaced asks a majority before it accepts writes.

**In Redis** a primary that starts while it is cut off serves after two seconds, until it has
flagged the others PFAIL. One whose process was *stalled* (a long script, a paused VM) serves at
once. If it was replaced in the meantime, all these writes are lost. Scenario:
``cluster-extensions/fencing``.

**Here** it first waits until a majority of the voters has answered, which takes one round trip.
Every election needs a vote from that majority, so an unchanged current epoch proves that it was not
replaced. The wait ends after two node timeouts in any case. By then a node that is cut off has
noticed that by the plain rules.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.base.quorum import majority
from pyredis.base.timers import NEVER
from pyredis.cluster.model.actions import DeferWrites
from pyredis.cluster.model.attachment import Extension
from pyredis.cluster.model.events import DownReason
from pyredis.cluster.model.messages import Failure, Message
from pyredis.cluster.rules import availability, health

if TYPE_CHECKING:
    from pyredis.cluster.model.bus import Link
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster

STALL_MIN_MS: Final = 200  # two runs of the cron; a shorter gap is not a stall


class Fencing(Extension):
    """Prolongs the delay after the start, and holds back writes after a stall."""

    name = "fencing"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._is_starting = not cluster.cron_runs
        self._resumed_ms: int | None = None  # set while writes are held back
        self._epoch = 0  # the current epoch before the stall
        self._is_failed = False  # another node has declared us failed since

    def on_resume(self, idle_ms: int) -> None:
        """Hold back writes and reconnect to all nodes, if there was time for a failover."""
        cluster = self.cluster
        if idle_ms < max(cluster.node_timeout_ms, STALL_MIN_MS) or not cluster.myself.is_voter:
            return
        cluster.log("warning", f"This process was stalled for {idle_ms} milliseconds")
        if self._resumed_ms is None:
            self._epoch = cluster.current_epoch
            self._is_failed = False
            cluster.actions.append(DeferWrites(is_on=True))
        self._resumed_ms = cluster.now_ms
        for node in cluster.nodes.values():
            if node.link is not None:
                cluster.bus.close(node.link)  # a PONG waiting in it could be older than a failover
                cluster.connect(node)
                node.ping_pending_since_ms = cluster.now_ms  # the silence was ours
        cluster.schedule_rules()

    def intercept(self, link: Link, sender: KnownNode | None, message: Message) -> bool:
        """Look out for the answers, and for a FAIL message about this node."""
        if self._is_starting or self._resumed_ms is not None:
            if message.body == Failure(self.cluster.myself.id):
                self._is_failed = True
            self.cluster.schedule_rules()
        return False

    def advance(self) -> int:
        """End the wait when a majority has answered, or the time is up."""
        cluster, myself = self.cluster, self.cluster.myself
        if self._is_starting:
            self._is_starting = self._must_wait(cluster.started_ms)
            # Allow time for the UPDATE that follows a PONG if this node has been replaced.
            if myself.is_voter and len(cluster.voters()) > 1:
                ready_ms = cluster.now_ms + availability.REJOIN_MIN_MS
                cluster.writable_ms = max(cluster.writable_ms, ready_ms)
        if self._resumed_ms is not None and not self._must_wait(self._resumed_ms):
            # A FAIL about us or a new epoch suggests an election, which only our replicas can win.
            is_in_doubt = self._is_failed or self._epoch != cluster.current_epoch
            if is_in_doubt and myself.is_voter and cluster.replicas(myself):
                cluster.minority_ms = cluster.now_ms
                availability.set_state(cluster, DownReason.STALL)
            availability.update(cluster)
            self.stop()
        return NEVER

    def stop(self) -> None:
        """Release the writes that are held back."""
        if self._resumed_ms is not None:
            self._resumed_ms = None
            self.cluster.actions.append(DeferWrites(is_on=False))

    def describe(self) -> str:
        """Return what this node is waiting for, and for how long at most; empty if nothing."""
        cluster = self.cluster
        since_ms = cluster.started_ms if self._is_starting else self._resumed_ms
        if since_ms is None:
            return ""
        left_s = (since_ms + 2 * cluster.node_timeout_ms - cluster.now_ms) / 1000
        return (
            "no majority of the voters has answered since this node "
            f"{'started' if self._is_starting else 'was stalled'}: writes wait for {left_s:.1f} "
            "more seconds at most. Taking fencing out of ha-extensions ends that now."
        )

    def _must_wait(self, since_ms: int) -> bool:
        cluster = self.cluster
        voters = self.cluster.voters()
        answers = 1 + sum(node.has_answered_since(since_ms) for node in voters)
        return (
            cluster.myself.is_voter
            and answers < majority(len(voters))
            and health.has_majority(cluster)
            and cluster.now_ms < since_ms + 2 * cluster.node_timeout_ms
        )
