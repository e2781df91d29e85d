"""What Sentinel's extensions promise beyond Redis' rules. Each narrows one of the other checks.

    choice     With ``best-copy``, no empty server replaces a dead primary that had keys, until
               ``ha-data-wait`` has passed.
    agreement  With ``early-demotion``, a replaced primary refuses writes after five calm seconds.

``liveness.py`` has the promise of ``addresses``: all Sentinels follow a primary that has moved.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.checks.losses import seconds
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.sentinel.group_view import PERIOD_US, extensions_of, serves
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.replication.copies import wait_limit_ms

if TYPE_CHECKING:
    from pyredis.lab.checks.fault_timeline import FaultTimeline
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.sentinel.process import SimSentinelNode
    from pyredis.sentinel.model.group import Group

_DEMOTION_US: Final = 5 * US_PER_S  # to reconnect and to hear the peers; Redis waits for 8 s
_INFO_US: Final = US_PER_S  # until a Sentinel has the INFO of a server that has restarted


def check_wait_for_data(
    run: Simulation, leader: SimSentinelNode, group: Group, old: SimDataNode, new: SimDataNode
) -> None:
    """Check the replica that a leader has selected in an automatic failover."""
    if "best-copy" not in extensions_of(group) or old.state is not ProcessState.DOWN:
        return
    is_known_empty = not _has_keys(new) and new.fault_free_us < run.world.now_us - _INFO_US
    # The wait runs from the last sign of life, which a partition can put before the death.
    silence_us = leader.clock.monotonic_us() - group.primary.link.pong_ms * US_PER_MS
    wait_ms = wait_limit_ms(group.shared.settings.ha_data_wait, group.settings.down_after_ms)
    if _has_keys(old) and is_known_empty and silence_us < wait_ms * US_PER_MS:
        detail = f"the empty {new.name} only {seconds(silence_us)} after {old.name} failed"
        run.checkers.fail("choice", f"{leader.name} promotes {detail}")


def _has_keys(node: SimDataNode) -> bool:
    return bool(node.incarnation) and any(db.data for db in node.engine.ks.dbs)


class _Switch(NamedTuple):
    """A change of the primary, as one Sentinel has seen it."""

    time_us: int
    sentinel: SimSentinelNode
    old: SimDataNode
    new: SimDataNode


class DemotionCheck:
    """The check that a replaced primary does not stay one."""

    def __init__(
        self, run: Simulation, faults: FaultTimeline, sentinels: Sequence[SimSentinelNode]
    ) -> None:
        self._run = run
        self._faults = faults
        self._sentinels = sentinels
        self._latest: dict[str, _Switch] = {}  # by group

    def on_switch(
        self, sentinel: SimSentinelNode, group: Group, old: SimDataNode, new: SimDataNode
    ) -> None:
        """Begin to watch the primary that a Sentinel has just replaced."""
        if "early-demotion" in extensions_of(group) and old is not new:
            switch = self._latest[group.name] = _Switch(self._run.world.now_us, sentinel, old, new)
            self._check(group.name, switch)

    def _check(self, name: str, switch: _Switch) -> None:
        time_us, sentinel, old, new = switch
        # A restart or a reset makes a Sentinel forget which server was the primary.
        remembers = max(sentinel.booted_us, sentinel.last_command_us) <= time_us
        is_demoted = old.state is ProcessState.UP and old.engine.role != "master"
        if self._latest[name] is not switch or not remembers or is_demoted:
            return
        since_us = self._run.world.now_us - _DEMOTION_US
        is_due = time_us <= since_us and self._is_calm(name, switch, since_us)
        if is_due and serves(new) and serves(old):
            detail = f"{old.name} is still a primary {seconds(_DEMOTION_US)} after the last fault"
            self._run.checkers.fail("agreement", f"{name}: {detail}, beside {new.name}")
        else:
            self._run.world.after(PERIOD_US, self._check, name, switch)

    def _is_calm(self, name: str, switch: _Switch, since_us: int) -> bool:
        """Return whether all Sentinels and both servers have been undisturbed since that time."""
        hosts = [*self._sentinels, switch.old, switch.new]
        if not {each.name for each in hosts} <= self._faults.stable(since_us):
            return False
        if any(self._faults.reliable_since_us(each, hosts) > since_us for each in hosts):
            return False
        if switch.old.ask_now("ACL", "DRYRUN", "default", "SLAVEOF", "NO", "ONE") != "OK":
            return False
        group = switch.sentinel.sentinel.groups[name]
        known = {self._run.node_at(each.host, str(each.port)) for each in group.nodes()}
        # TILT lasts for 30 s after a fault, and a failover waits for its replicas.
        is_free = not group.shared.in_tilt and not group.failover.is_active
        return is_free and {switch.old.name, switch.new.name} <= known
