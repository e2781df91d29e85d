"""The invariants that are checked in every simulated run with Sentinels.

    vote           A Sentinel votes at most once per group and epoch, even across restarts
                   unless its disk has failed.
    candidacy      A vote goes to a Sentinel that is a candidate for that group in that epoch.
    leader         An epoch has at most one leader, unless an operator has forced a failover
                   without the extension ``lossless-switch``.
    majority       A leader has the votes of a majority of the Sentinels that it has discovered,
                   unless an operator has forced the failover.
    config-epoch   A Sentinel's config epoch never decreases, and an epoch has one primary.
    quorum         No automatic failover starts before a quorum has seen the primary as SDOWN.
    false-alarm    No automatic failover starts while the primary is healthy.
    split-vote     Healthy Sentinels do not split their votes repeatedly.
    choice         No replica with priority 0 is promoted.

The first six make an election safe. ``liveness.py`` checks that the group recovers in time.

The checks have a global view that no Sentinel has: which hosts are up, and which routes are open.
They demand only what the algorithm guarantees, so those that depend on timing apply only if no
other fault was recent (``pyredis/lab/checks/fault_timeline.py``).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, cast

from pyredis.base.quorum import majority
from pyredis.lab.checks.fault_timeline import FaultTimeline
from pyredis.lab.checks.losses import seconds
from pyredis.lab.scenario.vocabulary import GROUP_CHECKS
from pyredis.lab.sentinel.liveness import SLACK_US, GroupLiveness, extensions_of, serves
from pyredis.lab.sentinel.process import SimSentinelNode
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.sentinel.model.events import (
    ClearedSdown,
    Elected,
    ElectionStarted,
    EpochAdvanced,
    GroupEvent,
    MarkedSdown,
    Member,
    ReplicaSelected,
    Role,
    VoteGranted,
)
from pyredis.sentinel.model.failover import Mode
from pyredis.sentinel.model.names import is_ip

if TYPE_CHECKING:
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.run.simulation import Simulation
    from pyredis.sentinel.model.group import Group

_SDOWN_VALIDITY_US: Final = 6 * US_PER_S  # how long an ended SDOWN may still count toward ODOWN
_SPLITS_MAX: Final = 3  # elections without a winner that are tolerated within a second


class GroupChecks:
    """The checker of the Sentinel invariants in one simulated run."""

    def __init__(self, run: Simulation) -> None:
        self._run = run
        self._world = run.world
        self._faults = FaultTimeline(run.servers, run.network)
        self._fail = run.checkers.fail
        self._checks_made = run.checkers.checks_made
        self._checks_made.update(dict.fromkeys(GROUP_CHECKS, 0))
        self._sentinels = [cast(SimSentinelNode, run.servers[name]) for name in run.monitors()]
        self._liveness = GroupLiveness(run, self._faults, self._sentinels)
        self._decisions_read: dict[str, int] = {}  # how many have been checked, by Sentinel
        self._names: dict[str, str] = {}  # of the Sentinels, by ID
        self._servers_by_host: dict[str, str] = {}  # also by their former addresses

        # For vote and candidacy
        self._votes: dict[tuple[str, str, int], str] = {}  # the candidate, by voter, group, epoch
        self._candidacies: dict[str, set[tuple[str, int]]] = {}  # groups and epochs, by ID
        self._failing_over: dict[str, set[str]] = {}  # the groups with an attempt, by Sentinel

        # For leader and majority
        self._leaders: dict[tuple[str, int], str] = {}  # by group and epoch
        self._voters: dict[tuple[str, int, str], set[str]] = {}  # by group, epoch and candidate ID
        self._peers_max: dict[tuple[str, int, str], int] = {}  # by Sentinel, incarnation and group
        self._modes: dict[tuple[str, str], Mode] = {}  # of the last attempt, by Sentinel and group
        self._unelected: set[tuple[str, int]] = set()  # groups and epochs that had no vote
        self._minority_leader = ""  # describes the first leader that had too few votes

        # For config-epoch
        self._primaries: dict[tuple[str, int], str] = {}  # by group and config epoch
        self._config_epochs: dict[tuple[str, str], int] = {}  # by Sentinel ID and group

        # For split-vote: when each election since the last leader began, by group and epoch
        self._attempts: dict[str, dict[int, int]] = {}
        # For quorum: when the primary's SDOWN ended, by Sentinel and group; None while it lasts
        self._sdown_until_us: dict[tuple[str, str], int | None] = {}

        for node in self._sentinels:
            node.on_change = self._on_change

    # Votes, leaders and config epochs

    def _on_change(self, node: SimSentinelNode) -> None:
        """Check a Sentinel's new events and its state, which is on disk by now."""
        sentinel = node.sentinel
        known = self._decisions_read.get(node.name, 0)
        self._decisions_read[node.name] = len(node.decisions)
        candidacies = self._candidacies.setdefault(sentinel.settings.my_id, set())
        running = self._failing_over.get(node.name, set())
        for _, event in node.decisions[known:]:
            if isinstance(event, VoteGranted):
                vote = event.group, event.epoch, event.candidate
                self._voters.setdefault(vote, set()).add(node.name)
            elif isinstance(event, ElectionStarted):
                candidacies.add((event.group, event.epoch))
                running.add(event.group)
            elif isinstance(event, EpochAdvanced):  # an attempt moves on with the current epoch
                candidacies.update((name, event.epoch) for name in running)
            if isinstance(event, GroupEvent) and event.group in sentinel.groups:
                self._liveness.on_event(node, event)
                self._on_event(node, sentinel.groups[event.group], event)
        # An epoch that the Sentinel has adopted from another one has no event.
        candidacies.update((name, sentinel.shared.current_epoch) for name in running)
        self._failing_over[node.name] = {
            group.name for group in sentinel.groups.values() if group.failover.is_active
        }
        for group in sentinel.groups.values():
            key = node.name, node.incarnation, group.name
            self._peers_max[key] = max(self._peers_max.get(key, 0), len(group.peers))
            self._check_vote(node, group)
            self._check_config(node, group)
        # After SENTINEL REMOVE, the config epoch of a group starts again.
        for sentinel_id, name in list(self._config_epochs):
            if sentinel_id == sentinel.settings.my_id and name not in sentinel.groups:
                del self._config_epochs[sentinel_id, name]

    def _on_event(self, node: SimSentinelNode, group: Group, event: GroupEvent) -> None:
        match event:
            case MarkedSdown() if event.member.role is Role.PRIMARY:
                self._sdown_until_us[node.name, group.name] = None
            case ClearedSdown() if event.member.role is Role.PRIMARY:
                self._sdown_until_us[node.name, group.name] = self._world.now_us
            case ElectionStarted():
                self._modes[node.name, group.name] = event.mode
                if event.mode is Mode.AUTOMATIC:
                    self._check_quorum(node, group)
                    self._check_splits(node, group, event.epoch)
                    self._check_false_alarm(node, group, event)
            case Elected():
                self._on_leader(node, group, event.epoch)
                if self._modes.get((node.name, group.name)) is not Mode.FORCED:
                    self._check_majority(node, group, event.epoch)
            case ReplicaSelected():
                self._on_selection(node, event)

    def _check_vote(self, node: SimSentinelNode, group: Group) -> None:
        leader, epoch = group.vote
        self._names[node.sentinel.settings.my_id] = node.name
        if not leader:
            return  # no vote yet, or one loaded from the file, which has no candidate ID
        key = node.sentinel.settings.my_id, group.name, epoch
        if key not in self._votes:
            self._checks_made["vote"] += 1
            self._check_candidacy(node, group)
        given = self._votes.setdefault(key, leader)
        if node.sentinel.shared.save_error:  # as in Redis, a restart may forget this vote
            del self._votes[key]
        if given != leader:
            votes = f"for {self._named(given)}, then for {self._named(leader)}"
            self._fail("vote", f"{node.name} votes twice in epoch {epoch}: {votes}")

    def _named(self, sentinel_id: str) -> str:
        """Return the name of the Sentinel with an ID, or the beginning of an unknown ID."""
        return self._names.get(sentinel_id, sentinel_id[:8])

    def _check_candidacy(self, node: SimSentinelNode, group: Group) -> None:
        """Check that a vote is in its candidate's epoch; in any other it would not be counted."""
        leader, epoch = group.vote
        if leader in self._candidacies:  # else a client has asked for the vote
            self._checks_made["candidacy"] += 1
            if (group.name, epoch) not in self._candidacies[leader]:
                detail = f"which is not a candidate for {group.name} in epoch {epoch}"
                self._fail("candidacy", f"{node.name} votes for {self._named(leader)}, {detail}")

    def _check_config(self, node: SimSentinelNode, group: Group) -> None:
        epoch = group.config_epoch
        key = (node.sentinel.settings.my_id, group.name)
        before = self._config_epochs.get(key, 0)
        self._config_epochs[key] = epoch
        if epoch < before:
            self._fail("config-epoch", f"{node.name} goes back from epoch {before} to {epoch}")
        if epoch > before:
            self._checks_made["config-epoch"] += 1
        if epoch:
            name = self._name_of(group)
            first = self._primaries.setdefault((group.name, epoch), name)
            if first != name:
                self._on_conflict(
                    "config-epoch",
                    group,
                    epoch,
                    f"epoch {epoch} has two primaries, {first} and {name}",
                )

    def _on_leader(self, node: SimSentinelNode, group: Group, epoch: int) -> None:
        self._checks_made["leader"] += 1
        first = self._leaders.setdefault((group.name, epoch), node.name)
        is_forced = self._modes.get((node.name, group.name)) is Mode.FORCED
        if is_forced and "lossless-switch" not in extensions_of(group):
            self._unelected.add((group.name, epoch))
        if first != node.name:
            self._on_conflict(
                "leader", group, epoch, f"epoch {epoch} has two leaders, {first} and {node.name}"
            )
        self._attempts.pop(group.name, None)

    def _on_conflict(self, check: str, group: Group, epoch: int, text: str) -> None:
        """Report two leaders or primaries in an epoch, unless an operator took it without votes.

        In that case nothing decides between the two, so the group is not required to recover.
        """
        if (group.name, epoch) in self._unelected:
            self._liveness.exempt(group.name)
        else:
            self._fail(check, text)

    def _check_majority(self, node: SimSentinelNode, group: Group, epoch: int) -> None:
        """Count the votes that a leader has really been granted, whatever it has counted itself.

        A violation is reported at the end of the run, which thus shows the consequences first: a
        second primary, or a second leader in the epoch.
        """
        self._checks_made["majority"] += 1
        votes = len(self._voters.get((group.name, epoch, node.sentinel.settings.my_id), ()))
        # A Sentinel that is new, or has been reset, cannot count those that it has yet to discover.
        voters = len(group.peers) + 1
        if node.last_command_us < 0:  # only an operator may make it forget one
            most = 1 + self._peers_max.get((node.name, node.incarnation, group.name), 0)
            voters = max(voters, min(most, len(self._sentinels)))
        if votes < majority(voters) and not self._minority_leader:
            self._minority_leader = (
                f"{node.name} became the leader in epoch {epoch} at {seconds(self._world.now_us)}, "
                f"with the votes of only {votes} of {voters} Sentinels"
            )

    # Whether a failover is justified

    def _check_quorum(self, node: SimSentinelNode, group: Group) -> None:
        now_us = self._world.now_us
        self._checks_made["quorum"] += 1
        agreeing = [
            name
            for (name, group_name), until_us in self._sdown_until_us.items()
            if group_name == group.name
            and (until_us is None or until_us >= now_us - _SDOWN_VALIDITY_US)
        ]
        if len(agreeing) < group.settings.quorum:
            detail = f"only {', '.join(agreeing)} saw SDOWN (quorum: {group.settings.quorum})"
            self._fail(
                "quorum", f"{node.name} wants to replace {self._name_of(group)}, but {detail}"
            )

    def _check_false_alarm(
        self, node: SimSentinelNode, group: Group, event: ElectionStarted
    ) -> None:
        primary = self._server(event.primary)
        if primary is None or self._faults.is_lossy:
            return
        self._checks_made["false-alarm"] += 1
        if not serves(primary):
            return
        since_us = self._world.now_us - 2 * group.settings.down_after_ms * US_PER_MS - SLACK_US
        had_command = max(each.last_command_us for each in self._run.servers.values()) > since_us
        fault_free_us = self._faults.fault_free_since_us(primary, self._sentinels)
        for each in self._sentinels:
            its_group = each.sentinel.groups.get(group.name) if each.incarnation else None
            needs_lookup = its_group is not None and not is_ip(its_group.primary.host)
            # The cache has the right address unless the Sentinel or the primary had a fault.
            if needs_lookup and (each.incarnation > 1 or primary.fault_free_us):
                fault_free_us = max(fault_free_us, self._faults.resolves_since_us(each))
        if not had_command and fault_free_us <= since_us:
            self._fail(
                "false-alarm", f"{node.name} wants to replace {primary.name}, which is healthy"
            )

    def _check_splits(self, node: SimSentinelNode, group: Group, epoch: int) -> None:
        """Check that split votes, which can happen occasionally, do not keep repeating."""
        now_us = self._world.now_us
        before = self._attempts.get(group.name, {})
        attempts = {each: at_us for each, at_us in before.items() if at_us > now_us - US_PER_S}
        attempts.setdefault(epoch, now_us)
        self._attempts[group.name] = attempts
        fault_free_us = max(
            self._faults.fault_free_since_us(each, self._sentinels) for each in self._sentinels
        )
        if self._faults.is_lossy or fault_free_us > now_us - 2 * US_PER_S:
            return
        self._checks_made["split-vote"] += 1
        if len(attempts) > _SPLITS_MAX:
            detail = f"epoch {epoch}, although no candidate has won {sorted(attempts)[:-1]}"
            self._fail("split-vote", f"{node.name} asks for votes in {detail}")

    # Replica selection

    def _on_selection(self, node: SimSentinelNode, event: ReplicaSelected) -> None:
        chosen = self._server(event.replica)
        (_, rating) = event.ranking[0]
        # The INFO of a server in the primary role does not show its priority, and a Sentinel
        # forgets the last one in a restart or a reset.
        may_not_know = rating.reports_primary_role and (
            node.incarnation > 1 or node.last_command_us >= 0
        )
        if chosen is not None and chosen.incarnation and not may_not_know:
            self._checks_made["choice"] += 1
            if chosen.engine.config.replica_priority == 0:
                self._fail("choice", f"{node.name} promotes {chosen.name}, whose priority is 0")

    # Liveness

    def unsettled(self) -> str:
        """Return what the liveness checks are still waiting for, or "" if nothing."""
        return self._liveness.unsettled()

    def finish(self, *, complete: bool) -> None:
        """Make the final checks, if the run was ``complete``."""
        if complete and self._minority_leader:
            self._fail("majority", self._minority_leader)
        elif complete:
            self._liveness.finish()

    def _server(self, member: Member) -> SimDataNode | None:
        """Return the simulated data node at a member's address, or None."""
        return self._run.nodes.get(self._run.node_at(member.host, str(member.port)))

    def _name_of(self, group: Group) -> str:
        """Return the name of the simulated node that a Sentinel considers the primary."""
        host = group.announced_primary.host
        port = str(group.announced_primary.port)
        name = self._run.node_at(host, port)
        if name in self._run.nodes:
            self._servers_by_host[host] = name
        return self._servers_by_host.get(host, name)
