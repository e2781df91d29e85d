"""The checks ``quorum`` and ``false-alarm``: each automatic attempt has a reason.

Both are made when a Sentinel starts an election that no operator has asked for. They count back
from the time of its decision: a slow disk can keep that from becoming known for seconds.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from pyredis.lab.checks.fault_timeline import FaultTimeline
from pyredis.lab.sentinel.group_view import SLACK_US, serves
from pyredis.lab.sentinel.process import SimSentinelNode
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.sentinel.model.events import PrimarySwitched
from pyredis.sentinel.model.names import is_ip

if TYPE_CHECKING:
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.run.simulation import Simulation
    from pyredis.sentinel.model.group import Group


_SDOWN_VALIDITY_US: Final = 6 * US_PER_S
"""How long an ended SDOWN may count toward ODOWN: 5 s for which a report is valid, and a margin."""
_HEALTHY_AFTER_PERIODS: Final = 2
"""In units of down-after: one for a fault to cause SDOWN, and one for a new link to end it."""


class QuorumCheck:
    """The record of who has seen a primary as SDOWN, and the check that enough have."""

    def __init__(self, run: Simulation) -> None:
        self._checkers = run.checkers
        self._world = run.world
        # By group and Sentinel: when the primary's SDOWN ended, or None while it lasts.
        self._sdown_until_us: defaultdict[str, dict[str, int | None]] = defaultdict(dict)
        # By group and Sentinel: its config epoch after it last dropped an SDOWN without an answer.
        self._dropped_in_epoch: defaultdict[str, dict[str, int]] = defaultdict(dict)

    def on_sdown(self, node: SimSentinelNode, group: Group) -> None:
        """Record that a Sentinel has marked the primary as SDOWN."""
        self._sdown_until_us[group.name][node.name] = None

    def on_sdown_cleared(self, node: SimSentinelNode, group: Group) -> None:
        """Record that the primary answers a Sentinel again."""
        self._sdown_until_us[group.name][node.name] = self._world.now_us

    def on_detection_restarted(self, node: SimSentinelNode, group: Group) -> None:
        """Record a switch, a reset or a restart, which ends an SDOWN without ``ClearedSdown``."""
        until_us = self._sdown_until_us[group.name]
        was_down = node.name in until_us and until_us[node.name] is None
        if was_down and not group.primary.is_down:
            until_us[node.name] = self._world.now_us
            self._dropped_in_epoch[group.name][node.name] = group.config_epoch

    def check(self, node: SimSentinelNode, group: Group, primary: str, decided_us: int) -> None:
        """Check that a quorum agrees with a Sentinel that wants to replace ``primary``."""
        self._checkers.checks_made["quorum"] += 1
        oldest_us = decided_us - _SDOWN_VALIDITY_US
        # A Sentinel that has missed a switch may still get a delayed report about the old primary.
        dropped_in_epoch = self._dropped_in_epoch[group.name]
        ahead = {name for name, epoch in dropped_in_epoch.items() if epoch > group.config_epoch}
        agreeing = [
            name
            for name, until_us in self._sdown_until_us[group.name].items()
            if until_us is None or until_us >= oldest_us or name in ahead
        ]
        if len(agreeing) < group.settings.quorum:
            detail = f"only {', '.join(agreeing)} saw SDOWN (quorum: {group.settings.quorum})"
            self._checkers.fail("quorum", f"{node.name} wants to replace {primary}, but {detail}")


class FalseAlarmCheck:
    """The check that no Sentinel wants to replace a healthy primary."""

    def __init__(
        self, run: Simulation, faults: FaultTimeline, sentinels: Sequence[SimSentinelNode]
    ) -> None:
        self._checkers = run.checkers
        self._faults = faults
        self._sentinels = sentinels
        self._servers = run.servers

    def check(
        self, node: SimSentinelNode, group: Group, primary: SimDataNode, decided_us: int
    ) -> None:
        """Check that a recent fault or command explains an attempt against ``primary``."""
        if self._faults.is_lossy:
            return
        self._checkers.checks_made["false-alarm"] += 1
        if not serves(primary):
            return
        down_after_us = group.settings.down_after_ms * US_PER_MS
        since_us = decided_us - _HEALTHY_AFTER_PERIODS * down_after_us - SLACK_US
        had_command = any(each.last_command_us > since_us for each in self._servers.values())
        is_explained = had_command or _has_stalled_at_a_switch(node, since_us)
        if not is_explained and self._reachable_since_us(primary, group) <= since_us:
            self._checkers.fail(
                "false-alarm", f"{node.name} wants to replace {primary.name}, which is healthy"
            )

    def _reachable_since_us(self, primary: SimDataNode, group: Group) -> int:
        """Return since when all Sentinels have been able to find and reach the primary."""
        fault_free_us = self._faults.fault_free_since_us(primary, self._sentinels)
        for each in self._sentinels:
            its_group = each.sentinel.groups.get(group.name) if each.incarnation else None
            needs_lookup = its_group is not None and not is_ip(its_group.primary.host)
            # The DNS cache has the right address unless the Sentinel or the primary had a fault.
            if needs_lookup and (each.incarnation > 1 or primary.fault_free_us):
                fault_free_us = max(fault_free_us, self._faults.resolves_since_us(each))
        return fault_free_us


def _has_stalled_at_a_switch(node: SimSentinelNode, since_us: int) -> bool:
    """Return whether a Sentinel has waited for its disk before it could reach a new primary.

    As in Redis, it takes that time for the primary's silence.
    """
    first_us = min(since_us, node.slow_sync_start_us)
    recent = (event for time_us, event in node.decisions if time_us >= first_us)
    is_new = any(isinstance(event, PrimarySwitched) for event in recent)
    return is_new and node.slow_sync_end_us > since_us
