"""What must be true of any group, whatever the scenario: checked in every run with Sentinels.

    vote           A Sentinel has one vote in an epoch, also if it was started again in between.
    leader         An epoch has one leader at most.
    config-epoch   The config epoch of a Sentinel never decreases, and an epoch has one primary.
    quorum         Nobody starts a failover before as many Sentinels as the quorum says have seen
                   the primary down.
    false-alarm    Nobody starts a failover while the primary is healthy.
    split-vote     Sentinels that are well do not split their votes again and again.
    choice         No replica with priority 0 is promoted.
    failover-time  A primary that dies in a group that was well is replaced right after down-after.
    agreement      A while after the last fault, all Sentinels name one primary, and all others
                   follow it. The same holds for a majority while the rest is down or cut off.

The first four are what makes an election safe; the last two say that something comes of it.

The checks know what nobody in the group can know: which machines run, and which routes are open.
They hold nobody to more than the algorithm promises. So most look only where one thing has gone
wrong at a time (``pyredis/sim/calm.py``).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, cast

from pyredis.protocol.replies import text
from pyredis.sim.calm import Calm
from pyredis.sim.losses import seconds
from pyredis.sim.node import State
from pyredis.sim.scenario import GROUP_CHECKS
from pyredis.sim.world import US_PER_MS, US_PER_S
from sentinel.election import votes_needed
from sentinel.lab.process import SentinelNode

if TYPE_CHECKING:
    from pyredis.sim.server import DataNode
    from pyredis.sim.simulation import Simulation
    from sentinel.group import Group

_PERIOD_US: Final = US_PER_S
_BELIEF_US: Final = 6 * US_PER_S  # for so long the answer counts that a primary is down
_SLACK_US: Final = 1500 * US_PER_MS
_AGAIN_US: Final = 10 * US_PER_S  # a group in order is looked at again after so long
_SPLITS_MAX: Final = 3  # elections without a winner, one right behind the other


class GroupChecks:
    """The checks of one run."""

    def __init__(self, run: Simulation) -> None:
        self._run = run
        self._world = run.world
        self._calm = Calm(run.machines, run.network)
        self._fail = run.checkers.fail
        self._looked = run.checkers.checks_made
        self._looked.update(dict.fromkeys(GROUP_CHECKS, 0))
        self._sentinels = [cast(SentinelNode, run.machines[name]) for name in run.watchers()]
        self._read: dict[str, int] = {}  # lines of the log, by Sentinel
        self._votes: dict[tuple[str, str, int], str] = {}  # by voter, group and epoch
        self._leaders: dict[tuple[str, int], str] = {}  # by group and epoch
        self._primaries: dict[tuple[str, int], str] = {}  # by group and config epoch
        self._epochs: dict[tuple[str, str], int] = {}  # config epochs, by Sentinel and group
        self._attempts: dict[
            str, dict[int, int]
        ] = {}  # epochs without a leader, and when each began
        self._down: dict[tuple[str, str], int | None] = {}  # until when it has seen a primary down
        self._in_order_us: dict[str, int] = {}  # when a group was last found in order
        self._well_us: dict[str, int] = {}  # ... and first, after the last fault that it has felt
        self._events: dict[str, Callable[[SentinelNode, Group, list[str]], None]] = {
            "+sdown": self._on_down,
            "-sdown": self._on_up,
            "+try-failover": self._on_attempt,
            "+elected-leader": self._on_leader,
            "+selected-slave": self._on_choice,
            "+promoted-slave": self._on_promotion,
        }
        for node in self._sentinels:
            node.on_news = self._on_news
        self._world.after(_PERIOD_US, self._look)

    # What Sentinels say

    def _on_news(self, node: SentinelNode) -> None:
        """A Sentinel has logged something. What it has decided is on its disk now."""
        sentinel = node.sentinel
        known = self._read.get(node.name, 0)
        self._read[node.name] = len(node.lines)
        for _, _, line in node.lines[known:]:
            event, *words = line.split()
            if event in self._events:
                # "master NAME HOST PORT", or "slave ID HOST PORT @ NAME HOST PORT"
                name = words[words.index("@") + 1] if "@" in words else words[1]
                if name in sentinel.groups:
                    self._events[event](node, sentinel.groups[name], words)
        for group in sentinel.groups.values():
            self._check_vote(node, group)
            self._check_config(node, group)
        for own_id, name in [key for key in self._epochs if key[0] == sentinel.settings.my_id]:
            if name not in sentinel.groups:
                del self._epochs[own_id, name]  # SENTINEL REMOVE: it begins anew

    def _check_vote(self, node: SentinelNode, group: Group) -> None:
        leader, epoch = group.ballot
        if not leader:
            return  # none yet, or it was read from the file, which does not say for whom
        key = node.sentinel.settings.my_id, group.name, epoch
        if key not in self._votes:
            self._looked["vote"] += 1
        given = self._votes.setdefault(key, leader)
        if given != leader:
            self._fail("vote", f"{node.name} votes twice in epoch {epoch}: {given}, then {leader}")

    def _check_config(self, node: SentinelNode, group: Group) -> None:
        epoch, key = group.config_epoch, (node.sentinel.settings.my_id, group.name)
        before = self._epochs.get(key, 0)
        self._epochs[key] = epoch
        if epoch < before:
            self._fail("config-epoch", f"{node.name} goes back from epoch {before} to {epoch}")
        if epoch > before:
            self._looked["config-epoch"] += 1
        if epoch:
            name = self._name_of(group)
            first = self._primaries.setdefault((group.name, epoch), name)
            if first != name:
                self._fail("config-epoch", f"epoch {epoch} has two primaries, {first} and {name}")

    def _on_leader(self, node: SentinelNode, group: Group, words: list[str]) -> None:
        epoch = group.failover.epoch
        self._looked["leader"] += 1
        first = self._leaders.setdefault((group.name, epoch), node.name)
        if first != node.name:
            self._fail("leader", f"epoch {epoch} has two leaders, {first} and {node.name}")
        self._attempts.pop(group.name, None)

    # Whether a failover is called for

    def _on_down(self, node: SentinelNode, group: Group, words: list[str]) -> None:
        if words[0] == "master":
            self._down[node.name, group.name] = None

    def _on_up(self, node: SentinelNode, group: Group, words: list[str]) -> None:
        if words[0] == "master":
            self._down[node.name, group.name] = self._world.now_us

    def _on_attempt(self, node: SentinelNode, group: Group, words: list[str]) -> None:
        failover, now_us = group.failover, self._world.now_us
        if not failover.is_active or failover.is_forced or failover.is_coordinated:
            return  # somebody has asked for it, or it is over already
        self._looked["quorum"] += 1
        agreeing = [
            name
            for (name, of), until_us in self._down.items()
            if of == group.name and (until_us is None or until_us >= now_us - _BELIEF_US)
        ]
        if len(agreeing) < group.settings.quorum:
            said = f"only {', '.join(agreeing)} of {group.settings.quorum} have seen it down"
            self._fail("quorum", f"{node.name} wants to replace {self._name_of(group)}, but {said}")
        self._check_splits(node, group)
        primary = self._run.nodes.get(words[2])
        if primary is None or self._calm.is_lossy:
            return
        self._looked["false-alarm"] += 1
        if not _serves(primary):
            return
        since_us = now_us - 2 * group.settings.down_after_ms * US_PER_MS - _SLACK_US
        is_asked = max(each.commanded_us for each in self._run.machines.values()) > since_us
        if not is_asked and self._calm.since_us(primary, self._sentinels) <= since_us:
            self._fail("false-alarm", f"{node.name} wants to replace {primary.name}, which is well")

    def _check_splits(self, node: SentinelNode, group: Group) -> None:
        """Two may ask for votes before they hear of each other; but not again and again."""
        now_us = self._world.now_us
        before = self._attempts.get(group.name, {})
        attempts = {epoch: at_us for epoch, at_us in before.items() if at_us > now_us - US_PER_S}
        attempts.setdefault(group.failover.epoch, now_us)
        self._attempts[group.name] = attempts
        calm_us = max(self._calm.since_us(each, self._sentinels) for each in self._sentinels)
        if self._calm.is_lossy or calm_us > now_us - 2 * US_PER_S:
            return
        self._looked["split-vote"] += 1
        if len(attempts) > _SPLITS_MAX:
            said = f"epoch {group.failover.epoch}, though nobody has won {sorted(attempts)[:-1]}"
            self._fail("split-vote", f"{node.name} asks for votes in {said}")

    # Whom it promotes

    def _on_choice(self, node: SentinelNode, group: Group, words: list[str]) -> None:
        chosen = self._run.nodes.get(self._run.node_at(words[2], words[3]))
        known = group.replicas.get(words[1], group.primary)  # the switch may be done already
        # The INFO of a server that takes itself for a primary does not tell its priority.
        if chosen is not None and chosen.life and not known.report.is_primary:
            self._looked["choice"] += 1
            if chosen.engine.config.replica_priority == 0:
                self._fail("choice", f"{node.name} promotes {chosen.name}, whose priority is 0")

    def _on_promotion(self, node: SentinelNode, group: Group, words: list[str]) -> None:
        old = self._run.nodes.get(self._run.node_at(words[-2], words[-1]))
        new = self._run.nodes.get(self._run.node_at(words[2], words[3]))
        if old is None or new is None or new.state is State.DOWN or not old.life:
            return
        self._check_time(old, new, group)

    def _check_time(self, old: DataNode, new: DataNode, group: Group) -> None:
        """It was dead, and that was all that ailed the group: how long did it take?"""
        settings, died_us = group.settings, old.ended_us
        well_us = died_us - 2 * (settings.failover_timeout_ms * US_PER_MS + _SLACK_US)
        others = [each for each in self._run.machines.values() if each is not old]
        if old.state is not State.DOWN or self._calm.is_lossy or group.name not in self._well_us:
            return
        if well_us < self._well_us[group.name] or any(
            self._calm.since_us(each, others) > well_us or each.commanded_us > well_us
            for each in others
        ):
            return
        self._looked["failover-time"] += 1
        spent_us = self._world.now_us - died_us
        # A machine without power is missed at the next PING, which is half of down-after away.
        limit_us = settings.down_after_ms * US_PER_MS * 3 // 2 + _SLACK_US
        if spent_us > limit_us:
            said = f"{seconds(spent_us)} after the end of {old.name}, not {seconds(limit_us)}"
            self._fail("failover-time", f"{new.name} is the new primary {said}")

    # What comes of it

    def _look(self) -> None:
        """Look whether the groups that had time enough are in order."""
        self._world.after(_PERIOD_US, self._look)
        started = [node for node in self._sentinels if node.life]
        for name in dict.fromkeys(name for node in started for name in node.sentinel.groups):
            self._check_order(name)

    def unsettled(self) -> str:
        """These checks do not extend a run."""
        return ""

    def finish(self, complete: bool) -> None:
        """The run is over."""
        if complete:
            self._look()

    def _check_order(self, name: str) -> None:
        now_us = self._world.now_us
        changed_us = self._calm.changed_us()
        ordered_us = self._in_order_us.get(name, -1)
        if ordered_us > changed_us and now_us < ordered_us + _AGAIN_US:
            return
        watching = [node for node in self._sentinels if node.life and name in node.sentinel.groups]
        bound_us = max(self._bound_us(node.sentinel.groups[name]) for node in watching)
        stable = self._calm.stable(max(0, now_us - bound_us))
        sentinels = [node for node in watching if node.name in stable]
        nodes = [node for node in self._members(name) if node.name in stable]
        needed = max(votes_needed(node.sentinel.groups[name]) for node in watching)
        is_due = (
            now_us >= bound_us
            and len(sentinels) >= needed
            and self._can_heal(name, nodes, now_us - bound_us)
        )
        if not is_due and len(stable) < len(self._run.machines):
            return
        problem = self._disorder(name, sentinels, nodes)
        if not problem:
            self._in_order_us[name] = now_us
            if ordered_us <= changed_us:
                self._well_us[name] = now_us
        if is_due:
            self._looked["agreement"] += 1
            if problem:
                self._fail("agreement", f"{seconds(bound_us)} after the last fault: {problem}")

    def _bound_us(self, group: Group) -> int:
        """How long it may take until all is well, from the last fault on.

        The longest way: a leader is lost with its vote counted, so the others are patient; and the
        replica that the next one promotes has to be given up, too.
        """
        settings, periods = group.settings, group.shared.periods
        bound_ms = 3 * settings.failover_timeout_ms + 3 * settings.down_after_ms
        bound_ms += periods.election_ms + 2 * periods.info_ms
        if any(node.life and node.sentinel.tilt.count for node in self._sentinels):
            bound_ms += periods.tilt_ms
        return bound_ms * US_PER_MS

    def _can_heal(self, name: str, nodes: list[DataNode], since_us: int) -> bool:
        """Whether those who are left can do without the others: one server may have died before."""
        missing = [each for each in self._members(name) if each not in nodes]
        if len(missing) != 1:
            return not missing
        (dead,) = missing
        if dead.state is not State.DOWN or dead.calm_us > since_us:
            return False
        return name in self._in_order_us and any(
            each.engine.config.replica_priority for each in nodes
        )

    def _disorder(self, name: str, sentinels: list[SentinelNode], nodes: list[DataNode]) -> str:
        """What is not as it should be among these; "" if all is well."""
        named = {node.name: self._name_of(node.sentinel.groups[name]) for node in sentinels}
        if len(set(named.values())) != 1:
            return ", ".join(f"{node} names {primary}" for node, primary in named.items())
        primary = next(iter(named.values()))
        if primary not in {node.name for node in nodes}:
            return f"all name {primary}, which cannot be reached"
        for node in nodes:
            words = text(node.ask_now("ROLE")).split()
            if node.name == primary:
                is_right = words[0] == "master"
            else:
                is_right = words[0] == "slave" and words[3] == "connected"
                is_right = is_right and self._run.node_at(words[1], words[2]) == primary
            if not is_right:
                return f"{primary} is the primary, and {node.name} says {' '.join(words)}"
        return ""

    def _members(self, name: str) -> list[DataNode]:
        """The servers with data that any Sentinel counts to a group."""
        found: dict[str, None] = {}
        for node in self._sentinels:
            if node.life and name in node.sentinel.groups:
                for each in node.sentinel.groups[name].nodes():
                    found[self._run.node_at(each.host, str(each.port))] = None
        return [self._run.nodes[each] for each in sorted(found) if each in self._run.nodes]

    def _name_of(self, group: Group) -> str:
        """The node that a Sentinel takes for the primary."""
        return self._run.node_at(group.primary.host, str(group.primary.port))


def _serves(node: DataNode) -> bool:
    """Whether it answers like a healthy primary, if it is asked directly."""
    engine = node.engine
    takes_writes = engine.role == "master" and not engine.pause.reasons
    return takes_writes and node.ask_now("PING") == "PONG"
