"""The checks ``vote``, ``winner`` and ``epoch``, which make a cluster's elections safe.

Unlike the others in ``checks.py``, they hold under all faults and do not depend on time. Nodes are
identified by their IDs, because a host whose disk was erased is a new voter.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyredis.lab.checks.common import CommonCheckers
    from pyredis.lab.cluster.process import SimClusterNode


class ElectionChecks:
    """The record of all votes, winners and epochs of a run, and the checks against it."""

    def __init__(self, checkers: CommonCheckers) -> None:
        self._fail = checkers.fail
        self._checks_made = checkers.checks_made
        self._votes: dict[tuple[str, int], str] = {}  # the candidate, by voter and epoch
        self._last_vote_epochs: dict[str, int] = {}  # by voter
        self._voters: dict[tuple[int, str], dict[str, str]] = {}  # see ``voters``
        self._winners: dict[int, str] = {}  # by epoch
        self._epochs: dict[str, tuple[int, int]] = {}  # the incarnation and current epoch, by node
        self._announced: dict[str, int] = {}  # the largest epoch of its votes and claims, by node

    def voters(self, epoch: int, candidate: str) -> dict[str, str]:
        """Return the shard of each other node that has voted for a candidate in an epoch."""
        return self._voters.get((epoch, candidate), {})

    def check_vote(self, node: SimClusterNode) -> None:
        """Check that a node remembers its last vote, and has cast no other in that epoch."""
        epoch, candidate = node.vote
        own_id = node.cluster.myself.id
        last = self._last_vote_epochs.get(own_id, 0)
        if node.cluster.last_vote_epoch < last:
            self._fail("vote", f"{node.name} has forgotten its vote in epoch {last}")
        if not candidate or epoch > node.cluster.last_vote_epoch:
            return
        self._last_vote_epochs[own_id] = epoch
        key = own_id, epoch
        if key not in self._votes:
            self._checks_made["vote"] += 1
            if candidate != own_id:
                voters = self._voters.setdefault((epoch, candidate), {})
                voters[own_id] = node.cluster.myself.shard_id
        given = self._votes.setdefault(key, candidate)
        if given != candidate:
            self._fail(
                "vote", f"{node.name} votes twice in epoch {epoch}: {given}, then {candidate}"
            )

    def check_counted_vote(self, node: SimClusterNode, voter_id: str, epoch: int) -> None:
        """Check that a vote which has reached the candidate ``node`` is on the voter's disk."""
        if self._last_vote_epochs.get(voter_id, 0) < epoch:
            detail = f"a vote in epoch {epoch} that is not on the disk of {voter_id}"
            self._fail("vote", f"{node.name} counts {detail}")

    def check_epoch(self, node: SimClusterNode) -> None:
        """Check that a node's current epoch is not below any that it has had, seen or announced."""
        cluster = node.cluster
        myself = cluster.myself
        epoch = cluster.current_epoch
        incarnation, before = self._epochs.get(myself.id, (0, 0))
        self._epochs[myself.id] = node.incarnation, epoch
        self._checks_made["epoch"] += 1
        if incarnation == node.incarnation and epoch < before:
            self._fail("epoch", f"{node.name} went back from epoch {before} to {epoch}")
        largest = max(each.config_epoch for each in cluster.nodes.values())
        if largest > epoch:
            self._fail("epoch", f"{node.name} knows config epoch {largest} in epoch {epoch}")
        announced = self._announced.get(myself.id, 0)
        if epoch < announced:
            self._fail("epoch", f"{node.name} is in epoch {epoch}, but announced {announced}")
        if node.files.disk.free_bytes is None:  # A limited disk may fill up and miss an epoch.
            own = 0 if myself.is_replica else myself.config_epoch
            vote_epoch, _ = node.vote
            self._announced[myself.id] = max(announced, own, vote_epoch)

    def check_winner(self, node: SimClusterNode, epoch: int) -> None:
        """Check that no other node has won the epoch that this one has just won."""
        own_id = node.cluster.myself.id
        self._checks_made["winner"] += 1
        first = self._winners.setdefault(epoch, own_id)
        if first != own_id and not self._has_shard_voted_twice(epoch, first, own_id):
            self._fail("winner", f"epoch {epoch} has two winners, {first} and {own_id}")

    def _has_shard_voted_twice(self, epoch: int, one: str, other: str) -> bool:
        """Return whether the voters of two candidates include a primary and its successor."""
        shards = (self.voters(epoch, one) | self.voters(epoch, other)).values()
        return len(set(shards)) < len(shards)
