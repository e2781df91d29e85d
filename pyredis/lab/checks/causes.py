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

The analysis starts at the tenure (``tenures.py``) of the primary that lacks the write, and goes up
to the last ancestor that held it. One of the first three events must have followed. If there is no
such ancestor, the write was overwritten or its key has moved. ``copies.py`` has a worked example.

A verdict says "them", because the writes with equal verdicts are reported together.
"""

from itertools import takewhile
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.checks.losses import Cause, LossVerdict, seconds
from pyredis.lab.checks.tenures import StartKind, Tenure
from pyredis.lab.checks.write_sets import WriteId

if TYPE_CHECKING:
    from pyredis.lab.checks.copies import Copies
    from pyredis.lab.checks.failover_model import FailoverModel
    from pyredis.lab.clients.client import SimClient

_NEVER_US: Final = 1 << 62


class _Fate(NamedTuple):
    """Where a write ends up if it is followed from an owner through that owner's successors."""

    tenure: Tenure  # the one that still has the write, deleted it, or began without it
    lost_us: int = _NEVER_US
    verdict: LossVerdict | None = None  # None if the tenure still has the write


class LossAnalysis:
    """The analysis of why one acknowledged write is missing."""

    def __init__(
        self, copies: Copies, model: FailoverModel, client: SimClient, number: int
    ) -> None:
        self._copies = copies
        self._model = model
        self._client = client
        self._write = WriteId(client.name, number)
        self._acknowledgement = client.ledger.acknowledged[number]
        self._owners = copies.owners.get(self._write, [])

    def missing_on(self, primary: Tenure) -> LossVerdict | None:
        """Return the cause for which a primary that serves the client lacks the write.

        Return None if that is not a loss, because the primary has not replaced one that had the
        write.
        """
        if not self._owners:
            return self._judge_never_executed()
        lacking: list[Tenure] = []  # the tenures after the last holder, oldest first
        for tenure in primary.lineage():
            if self._was_held_by(tenure):
                return self._judge_succession(tenure, lacking) or self._judge_overwrite(lacking)
            lacking.insert(0, tenure)
        return self._judge_overwrite(lacking)

    def deleted(self) -> LossVerdict | None:
        """Return the cause of the loss if the last primary with the write deleted it, else None."""
        if not self._owners:
            return None
        fate = self._final_fate()
        return fate.verdict if self._write in fate.tenure.writes.deletions else None

    def missing_everywhere(self) -> LossVerdict:
        """Return the cause of the loss of a write that no server has.

        This is the last resort, if ``missing_on`` has no verdict for any serving primary.
        """
        if not self._owners:
            return self._judge_never_executed()
        fate = self._final_fate()
        if fate.verdict is not None:
            return fate.verdict
        current = [copy.tenure for copy in self._copies.of.values()]
        # The primary that overwrote the write may itself have been replaced, without an heir.
        for tenure in (*current, fate.tenure.demotion.followed):
            if tenure is not None and (verdict := self.missing_on(tenure)):
                return verdict
        if verdict := self._judge_cycle(fate.tenure):
            return verdict
        node = self._copies.of[fate.tenure.node].node
        if node.ended_us < fate.tenure.start.time_us or not node.ended_us:
            return LossVerdict.violation(
                f"{node.name} has not exited, but no server has the writes"
            )
        return LossVerdict(
            Cause.NOT_PERSISTED,
            f"{node.name} went down at {seconds(node.ended_us)} ({node.end}), "
            "and no file has the writes",
        )

    def _judge_cycle(self, holder: Tenure) -> LossVerdict | None:
        """Return why a primary has copied one of its own replicas, or None if it has not.

        The two then replicate from each other. No new tenure begins, since neither is a primary.
        """
        overwrite = holder.writes.overwrites.get(self._write)
        if overwrite is None or overwrite.node != holder.node:
            return None
        synced_at = seconds(overwrite.time_us)
        why = f"{holder.node} completed a full sync from its own replica at {synced_at}"
        if overwrite.replicaof is not None:
            return LossVerdict(Cause.ORDERED, f"{overwrite.replicaof}; {why}")
        if holder.was_replaced():
            return LossVerdict(Cause.TWO_PRIMARIES, f"{holder.node} had been replaced; {why}")
        return LossVerdict.violation(f"{why}, which no failover had chosen")

    def _judge_never_executed(self) -> LossVerdict:
        node = self._copies.of[self._acknowledgement.node].node
        if not node.engine.config.replica_read_only:
            return LossVerdict(Cause.ORDERED, f"the operator made the replica {node.name} writable")
        return LossVerdict.violation(f"{node.name} acknowledged them, but no primary executed them")

    def _was_held_by(self, tenure: Tenure) -> bool:
        return self._write.is_in(tenure.writes.ever_held)

    # The write was in the lineage of the primary

    def _judge_succession(self, holder: Tenure, lacking: list[Tenure]) -> LossVerdict | None:
        """Judge the first event that kept the write of ``holder`` from the later tenures."""
        deletion = holder.writes.deletions.get(self._write)
        if deletion is not None and (not lacking or deletion.time_us <= lacking[0].start.time_us):
            return self._judge_move() if self._model.moves_keys else self._judge_deletion(holder)
        if lacking and lacking[0].start.kind is StartKind.RESTART:
            verdict = self._find_wrong_reelection(lacking) or self._judge_restart(lacking[0])
            return self._blame_import(holder, verdict)
        for tenure in lacking:
            if tenure.start.is_failover:
                return self._blame_import(holder, self._judge_promotion(tenure))
        return None

    def _blame_import(self, holder: Tenure, verdict: LossVerdict) -> LossVerdict:
        """Return the verdict for a write that ``holder`` has not passed on, given the usual one."""
        is_imported = self._write.is_in(holder.writes.imported)
        if not is_imported or verdict.cause not in (Cause.NOT_REPLICATED, Cause.NOT_PERSISTED):
            return verdict
        why = f"{holder.node} had imported them atomically; {verdict.why}"
        return LossVerdict(Cause.UNREPLICATED_IMPORT, why)

    def _find_wrong_reelection(self, lacking: list[Tenure]) -> LossVerdict | None:
        """Return the violation if a failover should not have chosen a restarted primary again."""
        for tenure in lacking:
            if tenure.start.kind is StartKind.REELECTION:
                verdict = self._judge_promotion(tenure)
                if verdict.is_violation:
                    return verdict
        return None

    def _judge_deletion(self, tenure: Tenure) -> LossVerdict:
        deletion = tenure.writes.deletions[self._write]
        return deletion.justification or LossVerdict.violation(
            f"{tenure.node} deleted them at {seconds(deletion.time_us)} while running as a primary"
        )

    def _judge_restart(self, tenure: Tenure) -> LossVerdict:
        start = tenure.start
        holders = {name: peer for name, peer in start.peers.items() if self._write.is_in(peer.held)}
        if not holders:
            return LossVerdict(Cause.NOT_PERSISTED, start.previous_exit)
        # A holder that has gone on to a later tenure does not follow the restarted server.
        replicas = [
            name
            for name, peer in holders.items()
            if peer.tenure is tenure.parent and not peer.is_primary
        ]
        role = f"the primary of {' and '.join(replicas)}" if replicas else "a primary"
        why = f"{start.previous_exit}, and came back as {role}"

        promoted = tenure.before_restarts()
        election = promoted.start.election
        old = promoted.parent
        is_unrequested = election is not None and election.is_handover and election.request is None
        if is_unrequested and old is not None and old.node in holders:
            return LossVerdict.violation(
                f"{why}; {old.node} had handed over without an operator's command"
            )
        return LossVerdict(Cause.RESTARTED_PRIMARY, why)

    def _judge_promotion(self, tenure: Tenure) -> LossVerdict:
        """Judge the failover that began a tenure without the write."""
        start = tenure.start
        election = start.election
        assert election is not None
        passed_over = [
            name for name, peer in start.peers.items() if self._write.is_in(peer.electable)
        ]
        if passed_over:
            return self._judge_choice(tenure, passed_over)

        promoted = _describe_promotion(tenure)
        replaced = self._holder_replaced_by(tenure)
        old = start.peers.get(replaced.node)
        if old is None:  # It is the same server, which lost the write while it was a replica.
            return self._judge_replicas(tenure, f"{promoted} again")
        if election.is_handover and tenure.parent is replaced and self._write.is_in(old.held):
            return LossVerdict.violation(
                f"{replaced.node} handed over, but {promoted} without them"
            )
        if not old.fault:
            command = election.request or old.replicaof
            failed = start.peers.get(election.replaced)
            if command is None and old.is_primary and failed is not None and failed.fault:
                why = f"{failed.fault}; {promoted}, and {replaced.node} was a second primary"
                return LossVerdict(Cause.TWO_PRIMARIES, why)
            if command is None:
                return LossVerdict.violation(
                    f"{promoted} without them, although {replaced.node} was healthy"
                )
            return LossVerdict(Cause.ORDERED, f"{command}, and {promoted} without them")
        if self._acknowledgement.time_us > start.time_us:
            why = f"{promoted}, and {replaced.node} still accepted writes"
            if election.request is not None and not election.is_handover:
                return LossVerdict(Cause.ORDERED, f"{election.request}; {why}")
            return LossVerdict(Cause.TWO_PRIMARIES, f"{old.fault}; {why}")
        return self._judge_replicas(tenure, f"{old.fault}; {promoted}")

    def _judge_replicas(self, tenure: Tenure, why: str) -> LossVerdict:
        """Return the cause of a loss in a justified failover, by the replicas with the write."""
        holders = [
            name
            for name, peer in tenure.start.peers.items()
            if peer.is_promotable and self._write.is_in(peer.held)
        ]
        if holders:
            return LossVerdict(
                Cause.PASSED_OVER, f"{why}, although {' and '.join(holders)} had them"
            )
        return LossVerdict(Cause.NOT_REPLICATED, f"{why}; no eligible replica had them")

    def _judge_choice(self, tenure: Tenure, passed_over: list[str]) -> LossVerdict:
        """Judge a failover that has passed over candidates with the write."""
        election = tenure.start.election
        assert election is not None
        objection = f"although {' and '.join(passed_over)} had them"
        if election.is_named:
            return LossVerdict(Cause.ORDERED, f"{election.request}, {objection}")
        why = f"{_describe_promotion(tenure)}, {objection} and could be promoted"
        was_replica = tenure.start.was_synced and tenure.parent is self._holder_replaced_by(tenure)
        if election.outranked.issuperset(passed_over) and (was_replica or election.ignores_data):
            return LossVerdict(Cause.PRIORITY, f"{why}: its replica-priority is better")
        is_incomplete = all(tenure.start.peers[name].is_incomplete for name in passed_over)
        if is_incomplete and not self._model.moves_keys:
            return LossVerdict(Cause.PASSED_OVER, f"{why}, but lacked other writes")
        return LossVerdict.violation(why)

    def _holder_replaced_by(self, tenure: Tenure) -> Tenure:
        """Return the nearest ancestor with the write, or else the last earlier tenure with it."""
        for ancestor in tenure.lineage():
            if self._was_held_by(ancestor):
                return ancestor
        holder = self._owners[-1]
        while True:
            heirs = [
                each for each in self._heirs(holder) if each.start.time_us < tenure.start.time_us
            ]
            if not heirs:
                return holder
            holder = heirs[-1]

    def _heirs(self, holder: Tenure) -> list[Tenure]:
        """Return the children of a tenure that had the write, too."""
        return [child for child in holder.children if self._was_held_by(child)]

    # The write was never in the lineage of the primary

    def _judge_overwrite(self, lacking: list[Tenure]) -> LossVerdict | None:
        """Return why primaries that never had the write replaced one that had it, or None."""
        owner = self._owners[-1]
        source = next((each for each in lacking if self._write in each.writes.overwrites), None)
        if source is None or source.shard != owner.shard:
            return self._judge_move() if self._model.moves_keys else None
        overwrite = source.writes.overwrites[self._write]

        # A failover that replaced a holder decides, unless an operator asked for a later sync.
        failover = self._first_failover_from_holder(lacking)
        if failover is not None and (
            overwrite.replicaof is None or failover.start.time_us > overwrite.time_us
        ):
            return self._judge_promotion(failover)

        synced_at = seconds(overwrite.time_us)
        why = f"{overwrite.node} completed a full sync from {source.node} at {synced_at}"
        if overwrite.replicaof is not None:
            return LossVerdict(Cause.ORDERED, f"{overwrite.replicaof}; {why}")
        if not self._model.is_automatic:
            if overwrite.is_configured:
                return LossVerdict(Cause.ORDERED, f"{why}, as configured by the operator")
            return LossVerdict.violation(f"{why}, which no operator had requested")
        if self._is_kept_by_its_primary():
            return None  # Only a replica has discarded the write.
        if self._was_second_primary(owner, source, lacking):
            return LossVerdict(Cause.TWO_PRIMARIES, f"{owner.node} was a second primary; {why}")
        return LossVerdict.violation(f"{why}, which no failover had chosen")

    def _first_failover_from_holder(self, lacking: list[Tenure]) -> Tenure | None:
        """Return the first of these tenures whose failover replaced a primary with the write."""
        holders = set()
        pending = list(self._owners)
        while pending:
            holder = pending.pop()
            holders.add(holder.node)
            pending += self._heirs(holder)

        for tenure in lacking:
            start = tenure.start
            if start.is_failover and start.time_us > self._owners[-1].start.time_us:
                assert start.election is not None
                if not start.election.replaced or start.election.replaced in holders:
                    return tenure
        return None

    def _is_kept_by_its_primary(self) -> bool:
        """Return whether the last primary with the write still has it, and was not replaced."""
        fate = self._final_fate()
        copy = self._copies.of[fate.tenure.node]
        return (
            fate.verdict is None
            and copy.tenure is fate.tenure
            and self._write.is_in(copy.possibly_stored())
        )

    def _was_second_primary(self, owner: Tenure, source: Tenure, lacking: list[Tenure]) -> bool:
        """Return whether the write's owner ran concurrently with ``source`` or its predecessor."""
        chosen = source.before_restarts().start
        if any(each.node == source.node for each in owner.lineage()):
            return True  # The source was a primary before the owner.
        written_us = self._acknowledgement.time_us
        if chosen.time_us < written_us:
            return True  # The source was a primary before the write.
        # The owner's server may have been a primary since before a FAILOVER command that failed.
        *_, first = takewhile(lambda each: each.node == owner.node, owner.lineage())
        rivals = (each.start for each in source.lineage() if each not in owner.lineage())
        if any(it.is_failover and first.start.time_us < it.time_us < written_us for it in rivals):
            return True  # A predecessor of the source had replaced it before the write.
        # The source's predecessor may have replaced the owner while it was still a primary itself.
        # No tenure has begun then.
        replaced = "" if chosen.election is None else chosen.election.replaced
        if replaced != owner.node and self._model.was_selected(
            replaced, first.start.time_us, chosen.time_us
        ):
            return True
        election = first.start.election
        if replaced and election and (election.is_named or election.replaced == replaced):
            return True  # An operator or another leader had promoted the owner in parallel.

        # One case is left: the owner started as a second primary, and then a failover replaced the
        # first one by the source.
        if owner.start.is_failover or not chosen.is_failover:
            return False
        origin = owner.before_restarts()
        if origin.start.kind is StartKind.BOOT:
            return True
        # An owner that had been elected is the second one only if it was deposed, or was never
        # followed because the leader of its failover died.
        was_deposed = any(
            each.start.is_failover and origin.start.time_us < each.start.time_us < chosen.time_us
            for each in lacking
        )
        was_followed = any(
            peer.tenure is not None and origin in peer.tenure.lineage()
            for peer in owner.start.peers.values()
        )
        return was_deposed or not was_followed

    # Following the write from its owners

    def _judge_move(self) -> LossVerdict | None:
        """Find the cause of a loss by following the write's key through its slot migrations."""
        fate = self._final_fate()
        if fate.verdict is not None:
            return fate.verdict
        holder = fate.tenure
        followed = holder.demotion.followed
        if followed is not None and followed.shard != holder.shard:
            verdict = holder.demotion.migration_verdicts.get(self._client.name)
            verdict = verdict or holder.demotion.handoff_verdicts.get(self._write)
            return verdict or LossVerdict.violation(
                f"{holder.node} discarded them to follow {followed.node} of another shard"
            )
        copy = self._copies.of[holder.node]
        if copy.tenure is not holder:
            return LossVerdict(Cause.TWO_PRIMARIES, f"{holder.node} was a second primary")
        if not copy.is_primary:
            return None  # It is a replica now, and still has the write.
        if self._model.serves(copy.node, self._client):
            return None
        if verdict := self._model.migration_verdict(self._client):
            return verdict
        # With ``keep-keys``, the loser of a handoff still has the writes that it is to discard.
        if loss := self._model.handoff_loss(self._client, copy.node, holder.shard):
            arrived_us = copy.memory.arrived_us[self._client.name][self._write.number]
            if arrived_us >= loss.since_us:
                return loss.verdict
        return LossVerdict.violation(
            f"{holder.node} has them, but another node serves their slot without them"
        )

    def _final_fate(self) -> _Fate:
        """Return the fate of the copy that lasted longest. In a tie, the last owner's counts."""
        fates = [self._fate(owner) for owner in reversed(self._owners)]
        return max(fates, key=lambda fate: fate.lost_us)

    def _fate(self, owner: Tenure) -> _Fate:
        holder = owner
        successor = _successor(holder)
        while successor is not None and self._was_held_by(successor):
            holder = successor
            successor = _successor(holder)

        deletion = holder.writes.deletions.get(self._write)
        deleted_us = _NEVER_US if deletion is None else deletion.time_us
        if successor is not None and successor.start.time_us < deleted_us:
            verdict = self._judge_succession(holder, [successor])
            return _Fate(successor, successor.start.time_us, verdict)
        if deletion is not None:
            return _Fate(holder, deleted_us, self._judge_deletion(holder))
        return _Fate(holder)


def _successor(tenure: Tenure) -> Tenure | None:
    """Return the child that took a tenure's place: the last failover, or else the last restart."""
    children = [each for each in tenure.children if each.start.kind is not StartKind.BOOT]
    return max(
        children, key=lambda each: (each.start.is_failover, each.start.time_us), default=None
    )


def _describe_promotion(tenure: Tenure) -> str:
    return f"{tenure.node} was promoted at {seconds(tenure.start.time_us)}"
