"""Why a primary does not have an acknowledged write: the rules for each ``Cause``.

The rules find the event at which the write dropped out of the primary's data, and classify that
event by the facts that ``copies.py`` recorded when it happened:

    deletion    A running primary removed the write. Only an operator's command or an interrupted
                migration justifies that. (A migrated key is followed to its new node.)
    restart     The primary came back without the write.
    promotion   A server without the write took over. That is a violation if the old primary handed
                over or was healthy, or if a replica that could take over had the write.
    overwrite   The write belonged to another primary, whose data a full sync has replaced.

A later full sync from such a primary only spreads the loss, and has the same verdict.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.checks.copies import Copies, Tenure, TenureStart, Writes
from pyredis.lab.checks.losses import Cause, Verdict, seconds

if TYPE_CHECKING:
    from pyredis.lab.checks.failover_model import FailoverModel
    from pyredis.lab.clients.client import SimClient

_NEVER_US: Final = 1 << 62
_ELECTED: Final = (TenureStart.PROMOTION, TenureStart.REELECTION)


class _End(NamedTuple):
    """The last primary that inherited a write through failovers, and when and why it lost it."""

    time_us: int  # _NEVER_US if the last tenure still has the write
    tenure: Tenure
    verdict: Verdict | None


class LossAnalysis:
    """The search for the cause of the loss of one write."""

    def __init__(
        self, copies: Copies, failover_model: FailoverModel, client: SimClient, number: int
    ) -> None:
        self._copies = copies
        self._failover_model = failover_model
        self._client = client
        self._number = number
        self._write = client.name, number
        self._trail = copies.trails.get(self._write, [])

    def missing_on(self, primary: Tenure) -> Verdict | None:
        """Return the cause for which a primary that serves the client lacks the write.

        Return None if that is no loss, because the primary has not replaced one that had the write.
        """
        if not self._trail:
            return self._never_executed()
        since: list[Tenure] = []  # the tenures after the last one that had it, oldest first
        for tenure in primary.lineage():
            if self._is_in(tenure.held):
                return self._after(tenure, since) or self._by_other_primary(since)
            since.insert(0, tenure)
        return self._by_other_primary(since)

    def deleted(self) -> Verdict | None:
        """Return the cause of the loss if the last primary with the write deleted it, else None."""
        if not self._trail:
            return None
        end = self._last_end()
        return end.verdict if self._write in end.tenure.deleted else None

    def missing_everywhere(self) -> Verdict:
        """Return the cause of the loss of a write that no server has.

        This is for the case that no primary that serves the client explains the loss.
        """
        if not self._trail:
            return self._never_executed()
        end = self._last_end()
        if end.verdict is not None:
            return end.verdict
        for copy in self._copies.of.values():
            if copy.tenure is not None and (verdict := self.missing_on(copy.tenure)):
                return verdict
        node = self._copies.of[end.tenure.node].node
        if node.ended_us < end.tenure.start_us or not node.ended_us:
            return Verdict(None, f"{node.name} has not exited, but no server has the writes")
        return Verdict(
            Cause.NOT_PERSISTED,
            f"{node.name} went down at {seconds(node.ended_us)} ({node.end}), "
            "and no file has the writes",
        )

    def _never_executed(self) -> Verdict:
        node = self._copies.of[self._client.acknowledged[self._number].node].node
        if not node.engine.config.replica_read_only:
            return Verdict(Cause.ORDERED, f"the operator made the replica {node.name} writable")
        return Verdict(None, f"{node.name} acknowledged them, but no primary executed them")

    def _is_in(self, writes: Writes) -> bool:
        return bool(writes.get(self._client.name, 0) >> self._number & 1)

    # The write was in the lineage of the primary

    def _after(self, holder: Tenure, since: list[Tenure]) -> Verdict | None:
        """Return the cause of a loss from what happened after the write's last primary had it."""
        deletion = holder.deleted.get(self._write)
        if deletion is not None and (not since or deletion.time_us <= since[0].start_us):
            return self._by_move() if self._failover_model.moves_keys else self._deletion(holder)
        if not since:
            return None
        if since[0].start is TenureStart.RESTART:
            # A failover may have replaced the restarted server, and a second one chosen it again.
            again = (
                self._promotion(each) for each in since if each.start is TenureStart.REELECTION
            )
            return next((each for each in again if not each.cause), None) or self._restart(since[0])
        elected = next((each for each in since if each.start in _ELECTED), None)
        return None if elected is None else self._promotion(elected)

    def _deletion(self, tenure: Tenure) -> Verdict:
        time_us, excuse = tenure.deleted[self._write]
        return excuse or Verdict(
            None, f"{tenure.node} deleted them at {seconds(time_us)} while running as a primary"
        )

    def _restart(self, tenure: Tenure) -> Verdict:
        holders = [name for name, each in tenure.peers.items() if self._is_in(each.held)]
        if not holders:
            return Verdict(Cause.NOT_PERSISTED, tenure.restart)
        peers = tenure.peers  # those that have gone on to a later tenure do not follow it
        own = [n for n in holders if peers[n].tenure is tenure.parent and not peers[n].is_primary]
        role = f"the primary of {' and '.join(own)}" if own else "a primary"
        why = f"{tenure.restart}, and came back as {role}"
        promoted = _before_restarts(tenure)
        election, old = promoted.election, promoted.parent
        is_unrequested = election is not None and election.is_handover and election.order is None
        if is_unrequested and old is not None and old.node in holders:
            return Verdict(None, f"{why}; {old.node} had handed over without an operator's command")
        return Verdict(Cause.RESTARTED_PRIMARY, why)

    def _promotion(self, tenure: Tenure) -> Verdict:
        election = tenure.election
        assert election is not None
        promoted = f"{tenure.node} was promoted at {seconds(tenure.start_us)}"
        owner = self._owner_before(tenure)
        old = tenure.peers.get(owner.node)
        order = election.order

        passed = [name for name, each in tenure.peers.items() if self._is_in(each.offered)]
        if passed:
            why = f"{promoted}, although {' and '.join(passed)} had them and could be promoted"
            if election.is_named:
                return Verdict(Cause.ORDERED, f"{order}, although {' and '.join(passed)} had them")
            is_copy = tenure.was_synced and tenure.parent is owner
            if election.outranked.issuperset(passed) and (is_copy or election.ignores_data):
                return Verdict(Cause.PRIORITY, f"{why}: its replica-priority is better")
            return Verdict(None, why)
        if old is None:  # the same server: it lost the write while it was a replica
            return Verdict(Cause.NOT_REPLICATED, f"{promoted} again; no other replica had them")
        if election.is_handover and tenure.parent is owner and self._is_in(old.held):
            return Verdict(None, f"{owner.node} handed over, but {promoted} without them")
        if not old.trouble:
            if order is None and old.demotion is None:
                return Verdict(None, f"{promoted} without them, although {owner.node} was healthy")
            return Verdict(Cause.ORDERED, f"{order or old.demotion}, and {promoted} without them")
        if self._client.acknowledged[self._number].time_us > tenure.start_us:
            why = f"{promoted}, and {owner.node} still accepted writes"
            if order is not None and not election.is_handover:
                return Verdict(Cause.ORDERED, f"{order}; {why}")
            return Verdict(Cause.TWO_PRIMARIES, f"{old.trouble}; {why}")
        return Verdict(
            Cause.NOT_REPLICATED, f"{old.trouble}; {promoted}; no eligible replica had them"
        )

    def _owner_before(self, tenure: Tenure) -> Tenure:
        """Return the tenure of the write's primary that ``tenure`` replaced."""
        inherited = next((each for each in tenure.lineage() if self._is_in(each.held)), None)
        if inherited is not None:
            return inherited
        owner = self._trail[-1]
        while successors := [
            each
            for each in owner.children
            if each.start_us < tenure.start_us and self._is_in(each.held)
        ]:
            owner = successors[-1]
        return owner

    # The write was never in the lineage of the primary

    def _by_other_primary(self, since: list[Tenure]) -> Verdict | None:
        """Return why primaries that never had the write replaced one that had it, or None."""
        writer = self._trail[-1]
        winner = next((each for each in since if self._write in each.overwrote), None)
        if winner is None or winner.shard != writer.shard:
            return self._by_move() if self._failover_model.moves_keys else None
        # If the primary itself was overwritten, that decides. The overwritten data of a replica
        # matter only if no later failover passed over the write.
        node, time_us, order, is_configured = winner.overwrote[self._write]
        later = [each for each in since if each.start_us > writer.start_us and self._concerns(each)]
        if later and (order is None or later[0].start_us > time_us):
            return self._promotion(later[0])
        why = f"{node} completed a full sync from {winner.node} at {seconds(time_us)}"
        if order is not None:
            return Verdict(Cause.ORDERED, f"{order}; {why}")
        if not self._failover_model.is_automatic:
            if is_configured:
                return Verdict(Cause.ORDERED, f"{why}, as configured by the operator")
            return Verdict(None, f"{why}, which no operator had requested")
        end = self._last_end()
        copy = self._copies.of[end.tenure.node]
        if end.verdict is None and copy.tenure is end.tenure and self._is_in(copy.available):
            return None  # only a replica discarded it, and its primary was not replaced
        was_primary = any(each.node == winner.node for each in writer.lineage())
        chosen = _before_restarts(winner)
        is_older = chosen.start_us < self._client.acknowledged[self._number].time_us
        # A server restarted as a second primary, and a later failover replaced the first one.
        # An elected primary is the second one only if it was deposed, or was never followed
        # because the leader of its failover died.
        own = _before_restarts(writer)
        is_deposed = any(
            each.start in _ELECTED and own.start_us < each.start_us < chosen.start_us
            for each in since
        )
        is_followed = any(
            each.tenure is not None and own in each.tenure.lineage()
            for each in writer.peers.values()
        )
        is_second = own.start is TenureStart.BOOT or is_deposed or not is_followed
        is_successor = is_second and writer.start not in _ELECTED and chosen.start in _ELECTED
        if was_primary or is_older or is_successor:
            return Verdict(Cause.TWO_PRIMARIES, f"{writer.node} was a second primary; {why}")
        return Verdict(None, f"{why}, which no failover had chosen")

    def _concerns(self, tenure: Tenure) -> bool:
        """Return whether a primary took over by a failover from a primary that had the write."""
        if tenure.start not in _ELECTED or tenure.election is None:
            return False
        holders = list(self._trail)
        for holder in holders:  # the list grows by the successors of each
            holders += (each for each in holder.children if self._is_in(each.held))
        return tenure.election.replaced in ("", *(each.node for each in holders))

    # Keys that move

    def _by_move(self) -> Verdict | None:
        """Find the cause of a loss by following the write's key through its slot migrations."""
        end = self._last_end()
        if end.verdict is not None:
            return end.verdict
        copy = self._copies.of[end.tenure.node]
        joined = end.tenure.joined
        if joined is not None and joined.shard != end.tenure.shard:
            return end.tenure.excuses.get(self._client.name) or Verdict(
                None, f"{end.tenure.node} discarded them to follow {joined.node} of another shard"
            )
        if copy.tenure is not end.tenure:
            return Verdict(Cause.TWO_PRIMARIES, f"{end.tenure.node} was a second primary")
        if not copy.is_primary:
            return None  # a replica that still has the write
        if self._failover_model.serves(copy.node, self._client):
            return None
        return self._failover_model.migration_verdict(self._client, None) or Verdict(
            None, f"{end.tenure.node} has them, but another node serves their slot without them"
        )

    def _last_end(self) -> _End:
        return max(map(self._end, reversed(self._trail)), key=lambda end: end.time_us)

    def _end(self, tenure: Tenure) -> _End:
        """Follow the write through a primary's successors; return where and why the chain ends."""
        while True:
            deletion = tenure.deleted.get(self._write)
            successors = [each for each in tenure.children if each.start is not TenureStart.BOOT]
            successor = max(successors, key=_rank, default=None)
            if successor is not None and self._is_in(successor.held):
                tenure = successor
            elif successor is not None and (
                deletion is None or successor.start_us < deletion.time_us
            ):
                return _End(successor.start_us, successor, self._after(tenure, [successor]))
            elif deletion is not None:
                return _End(deletion.time_us, tenure, self._deletion(tenure))
            else:
                return _End(_NEVER_US, tenure, None)


def _before_restarts(tenure: Tenure) -> Tenure:
    """Return the tenure in which a server became a primary, before any restarts."""
    return next(each for each in tenure.lineage() if each.start is not TenureStart.RESTART)


def _rank(successor: Tenure) -> tuple[bool, int]:
    """Return the sort key among a primary's successors: a promoted replica beats a restart."""
    return successor.start in _ELECTED, successor.start_us
