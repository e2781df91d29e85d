"""The check ``failover-time``: a primary that dies in a healthy cluster is replaced in time.

**The limit**, with T = ``cluster-node-timeout``, is the sum of ``SLACK_US`` and:

    T                always                      A PING times out.
    T/2              after a power cut           No link closes, so only the next PING shows it.
    T                without ``fast-detection``  The first PING waits for up to T/2, and so do those
                                                 that carry the failure reports.
    (1 + rank) s     always                      The replica delays its election.
    4 max(T, 1 s)    always                      It waits this long between two elections. Only the
                                                 part after the primary's failure counts.

With ``fast-detection``, the winner must also have flagged the primary FAIL within the first two
terms, a few messages and a run of the cron. The election's random delay would hide a late flag.
"""

from typing import Final

from pyredis.cluster.model import events
from pyredis.lab.checks.losses import seconds
from pyredis.lab.cluster.checked_cluster import (
    SLACK_US,
    CheckedCluster,
    fail_hold_us,
    is_fresh,
    node_timeout_us,
    ping_interval_us,
    uses,
)
from pyredis.lab.cluster.liveness import ClusterLiveness
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.nodes.node import POWER_OFF
from pyredis.lab.world.world import US_PER_MS, US_PER_S

_DELAY_PER_RANK_MS: Final = 1000
_RETRY_TIMEOUTS: Final = 4
_CRON_US: Final = 100 * US_PER_MS
_HOPS: Final = 4  # the news of the closed link, a PING, its PONG, and FAIL


class FailoverTimeCheck:
    """The check of the time from the end of a primary to the election of its replica."""

    def __init__(self, run: CheckedCluster, liveness: ClusterLiveness) -> None:
        self._run = run
        self._liveness = liveness
        self._stale_us: dict[str, int] = {}  # by replica: when its data was last found too old

    def note_data_age(self, node: SimClusterNode) -> None:
        """Record whether a node's data will be too old when its election is due."""
        if not is_fresh(node, after_ms=_election_delay_ms(node)):
            self._stale_us[node.name] = self._run.now_us

    def check(self, old: SimClusterNode, new: SimClusterNode) -> None:
        """Check an automatic election that ``new`` has just won, while ``old`` is down."""
        survivors = [each for each in self._run.nodes.values() if each is not old]
        # A fault before this time has left no FAIL flag that could delay the election.
        since_us = old.ended_us - fail_hold_us(new) - SLACK_US
        if not self._are_undisturbed(survivors, since_us):
            return
        was_cut_off = self._run.faults.fault_free_since_us(new, [old]) > since_us
        was_stale = new.name in self._stale_us and self._stale_us[new.name] >= old.ended_us
        if was_cut_off and was_stale:
            return  # Redis too makes such a replica wait until the primary's data reaches it again.
        self._run.count("failover-time")
        spent_us = self._run.now_us - old.ended_us
        limit_us = _limit_us(old, new, survivors)
        if spent_us > limit_us:
            detail = f"{seconds(spent_us)} after {old.name} failed (limit: {seconds(limit_us)})"
            self._run.fail("failover-time", f"{new.name} was elected {detail}")
        if uses("fast-detection", *survivors):
            self._check_flag(old, new)

    def _check_flag(self, old: SimClusterNode, new: SimClusterNode) -> None:
        flags_us = [
            time_us
            for time_us, event in new.decisions
            if isinstance(event, events.MarkedFail | events.FailReceived)
            and event.node_id == old.cluster.myself.id
        ]
        spent_us = max(flags_us, default=0) - old.ended_us
        limit_us = _timed_out_us(old, new) + _HOPS * self._run.delay_max_us + _CRON_US
        if old.end == POWER_OFF:
            limit_us += _CRON_US  # Only the cron sends the PING that times out.
        if spent_us > limit_us:
            detail = f"{seconds(spent_us)} after it failed (limit: {seconds(limit_us)})"
            self._run.fail("failover-time", f"{new.name} flagged {old.name} FAIL {detail}")

    def _are_undisturbed(self, nodes: list[SimClusterNode], since_us: int) -> bool:
        """Return whether nodes were healthy at ``since_us``, and had no fault or command since."""
        faults = self._run.faults
        healthy_since_us = self._liveness.last_healthy_since_us
        if faults.is_lossy or healthy_since_us is None or healthy_since_us > since_us:
            return False
        return all(
            max(faults.fault_free_since_us(each, nodes), each.last_command_us) <= since_us
            for each in nodes
        )


def _timed_out_us(old: SimClusterNode, new: SimClusterNode) -> int:
    """Return the first two terms of the limit."""
    return node_timeout_us(new) + (ping_interval_us(new) if old.end == POWER_OFF else 0)


def _limit_us(old: SimClusterNode, new: SimClusterNode, survivors: list[SimClusterNode]) -> int:
    """Return the limit that the module docstring derives."""
    limit_us = _timed_out_us(old, new) + SLACK_US
    if not uses("fast-detection", *survivors):
        limit_us += 2 * ping_interval_us(new)
    return limit_us + _election_delay_ms(new) * US_PER_MS + _retry_wait_us(new, old.ended_us)


def _election_delay_ms(node: SimClusterNode) -> int:
    """Return the longest time for which Redis would delay this replica's election."""
    rank = node.cluster.election.rank if node.cluster.election else 0
    return (1 + rank) * _DELAY_PER_RANK_MS


def _retry_wait_us(winner: SimClusterNode, failed_us: int) -> int:
    """Return how long after ``failed_us`` an election from before then held up the winning one."""
    starts_us = [
        time_us for time_us, event in winner.decisions if isinstance(event, events.ElectionStarted)
    ]
    match starts_us:
        case [*_, previous_us, _] if previous_us < failed_us:
            retry_us = previous_us + _RETRY_TIMEOUTS * max(node_timeout_us(winner), US_PER_S)
            return max(0, retry_us - failed_us)
    return 0
