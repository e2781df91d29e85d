"""The checks ``vote``, ``candidacy``, ``majority``, ``leader`` and ``config-epoch``.

Together they make an election safe: one vote for each Sentinel and a majority for each leader give
one leader in an epoch, and so one primary. They hold under all faults and do not depend on time.
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from pyredis.base.quorum import majority
from pyredis.lab.checks.losses import seconds
from pyredis.lab.sentinel.liveness import GroupLiveness
from pyredis.lab.sentinel.process import SimSentinelNode
from pyredis.sentinel.model.events import (
    ElectionStarted,
    EpochAdvanced,
    VoteGranted,
)

if TYPE_CHECKING:
    from pyredis.lab.checks.common import CommonCheckers
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.vocabulary import Check
    from pyredis.sentinel.model.group import Group


class _Election(NamedTuple):
    group: str
    epoch: int


@dataclass(slots=True)
class _Voter:
    """The past of one Sentinel ID. A host whose disk was erased has a new one."""

    name: str
    votes: dict[_Election, str] = field(default_factory=dict)  # the ID of the candidate
    candidacies: set[_Election] = field(default_factory=set)


class VoteChecks:
    """The checks ``vote`` and ``candidacy``."""

    def __init__(self, checkers: CommonCheckers) -> None:
        self._checkers = checkers
        self._voters: dict[str, _Voter] = {}  # by ID
        self._failing_over: dict[str, set[str]] = {}  # by name: the groups with an attempt

    def note_candidacies(self, node: SimSentinelNode, events: Sequence[object]) -> None:
        """Record the elections in which a Sentinel was a candidate during a batch."""
        sentinel = node.sentinel
        voter = self._voters.setdefault(sentinel.settings.my_id, _Voter(node.name))
        groups = self._failing_over.get(node.name, set())
        for event in events:
            if isinstance(event, ElectionStarted):
                voter.candidacies.add(_Election(event.group, event.epoch))
                groups.add(event.group)
            elif isinstance(event, EpochAdvanced):  # An attempt moves on with the current epoch.
                voter.candidacies.update(_Election(name, event.epoch) for name in groups)
        # An epoch that the Sentinel has adopted from another one has no event.
        voter.candidacies.update(_Election(name, sentinel.shared.current_epoch) for name in groups)
        self._failing_over[node.name] = {
            group.name for group in sentinel.groups.values() if group.failover.is_active
        }

    def check(self, node: SimSentinelNode, group: Group) -> None:
        """Check a Sentinel's latest vote in a group. Call ``note_candidacies`` first."""
        candidate_id, epoch = group.vote
        if not candidate_id:
            return  # It has not voted, or has loaded the vote from its file, which omits the ID.
        election = _Election(group.name, epoch)
        votes = self._voters[node.sentinel.settings.my_id].votes
        if election not in votes:
            self._checkers.checks_made["vote"] += 1
            self._check_candidacy(node, candidate_id, election)
        first_id = votes.setdefault(election, candidate_id)
        if node.sentinel.shared.save_error:  # As in Redis, a restart may forget this vote.
            del votes[election]
        if first_id != candidate_id:
            detail = f"for {self._name_of(first_id)}, then for {self._name_of(candidate_id)}"
            self._checkers.fail("vote", f"{node.name} votes twice in epoch {epoch}: {detail}")

    def _check_candidacy(
        self, node: SimSentinelNode, candidate_id: str, election: _Election
    ) -> None:
        """Check that a vote is in its candidate's epoch; in any other it would not be counted."""
        candidate = self._voters.get(candidate_id)
        if candidate is None:
            return  # A client has asked for the vote.
        self._checkers.checks_made["candidacy"] += 1
        if election not in candidate.candidacies:
            detail = f"which is not a candidate for {election.group} in epoch {election.epoch}"
            self._checkers.fail("candidacy", f"{node.name} votes for {candidate.name}, {detail}")

    def _name_of(self, sentinel_id: str) -> str:
        """Return the name of the Sentinel with an ID, or else the ID. A real one is shortened."""
        voter = self._voters.get(sentinel_id)
        if voter is not None:
            return voter.name
        return sentinel_id[:8] if sentinel_id.isalnum() else sentinel_id


class _Ballot(NamedTuple):
    group: str
    epoch: int
    candidate_id: str


class _Monitor(NamedTuple):
    """One process of a Sentinel, as the monitor of one group."""

    sentinel: str
    incarnation: int
    group: str


class MajorityCheck:
    """The check ``majority``.

    The caller reports ``violation`` at the end of the run, which thus shows the consequences first:
    a second primary, or a second leader in the epoch.
    """

    def __init__(self, run: Simulation, sentinel_count: int) -> None:
        self.violation = ""  # describes the first leader that had too few votes
        self._checkers = run.checkers
        self._world = run.world
        self._sentinel_count = sentinel_count
        self._voters: defaultdict[_Ballot, set[str]] = defaultdict(set)
        self._peers_max: defaultdict[_Monitor, int] = defaultdict(int)

    def on_vote(self, node: SimSentinelNode, event: VoteGranted) -> None:
        """Record a vote that a Sentinel has granted."""
        self._voters[_Ballot(event.group, event.epoch, event.candidate)].add(node.name)

    def note_peers(self, node: SimSentinelNode, group: Group) -> None:
        """Record how many other Sentinels a process has discovered."""
        monitor = _Monitor(node.name, node.incarnation, group.name)
        self._peers_max[monitor] = max(self._peers_max[monitor], len(group.peers))

    def check(self, node: SimSentinelNode, group: Group, epoch: int) -> None:
        """Count the votes that a leader has been granted, whatever it has counted itself."""
        self._checkers.checks_made["majority"] += 1
        votes = len(self._voters[_Ballot(group.name, epoch, node.sentinel.settings.my_id)])
        # A Sentinel that is new, or has been reset, cannot count those that it has yet to discover.
        voters = len(group.peers) + 1
        had_command = node.last_command_us >= 0
        if not had_command:  # Only an operator may make it forget a peer.
            most = 1 + self._peers_max[_Monitor(node.name, node.incarnation, group.name)]
            voters = max(voters, min(most, self._sentinel_count))
        if votes < majority(voters) and not self.violation:
            self.violation = (
                f"{node.name} became the leader in epoch {epoch} at {seconds(self._world.now_us)}, "
                f"with the votes of only {votes} of {voters} Sentinels"
            )


@dataclass(slots=True)
class _Result:
    """The first leader and the first primary that an election is known to have had."""

    leader: str | None = None
    primary: str | None = None
    is_unelected: bool = False  # An operator has taken the epoch without votes.


class EpochChecks:
    """The checks ``leader`` and ``config-epoch``."""

    def __init__(self, checkers: CommonCheckers, liveness: GroupLiveness) -> None:
        self._checkers = checkers
        self._liveness = liveness
        self._results: defaultdict[_Election, _Result] = defaultdict(_Result)
        self._config_epochs: defaultdict[str, dict[str, int]] = defaultdict(dict)  # by ID and group

    def check_leader(
        self, node: SimSentinelNode, group: Group, epoch: int, *, is_forced: bool
    ) -> None:
        """Check that no other Sentinel has led the epoch that this one now leads."""
        self._checkers.checks_made["leader"] += 1
        election = _Election(group.name, epoch)
        result = self._results[election]
        if is_forced:
            result.is_unelected = True
        if result.leader is None:
            result.leader = node.name
        elif result.leader != node.name:
            self._on_conflict("leader", election, f"two leaders, {result.leader} and {node.name}")

    def check_config_epoch(self, node: SimSentinelNode, group: Group, primary: str) -> None:
        """Check that the config epoch with which a Sentinel names ``primary`` has not decreased."""
        epoch = group.config_epoch
        epochs = self._config_epochs[node.sentinel.settings.my_id]
        before = epochs.get(group.name, 0)
        epochs[group.name] = epoch
        if epoch < before:
            text = f"{node.name} goes back from epoch {before} to {epoch}"
            self._checkers.fail("config-epoch", f"{text}, and names {primary} as the primary")
        elif epoch > before:
            self._checkers.checks_made["config-epoch"] += 1

    def check_primary(self, group: Group, primary: str) -> None:
        """Check that no Sentinel has named another primary with the same config epoch."""
        election = _Election(group.name, group.config_epoch)
        result = self._results[election]
        if result.primary is None:
            result.primary = primary
        elif result.primary != primary:
            self._on_conflict(
                "config-epoch", election, f"two primaries, {result.primary} and {primary}"
            )

    def forget_removed_groups(self, node: SimSentinelNode) -> None:
        """Allow the config epoch of a group to start again after SENTINEL REMOVE."""
        epochs = self._config_epochs[node.sentinel.settings.my_id]
        for name in epochs.keys() - node.sentinel.groups.keys():
            del epochs[name]

    def _on_conflict(self, check: Check, election: _Election, rivals: str) -> None:
        """Report two leaders or primaries in an epoch, unless an operator took it without votes.

        In that case nothing decides between the two, so the group is not required to recover.
        """
        if self._results[election].is_unelected:
            self._liveness.exempt(election.group)
        else:
            self._checkers.fail(check, f"epoch {election.epoch} has {rivals}")
