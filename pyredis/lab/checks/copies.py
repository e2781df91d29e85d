"""Which server has which write, and the events that created and destroyed these copies.

**Theory of operation.** Asynchronous replication may lose an acknowledged write, but only for a few
reasons. Whether one of them applied depends on facts that are gone by the end of a run: who had the
write when a replica was promoted, and whether the old primary was healthy then. ``Copies`` records
such facts as they happen, and ``causes.py`` draws the conclusions when a write is found missing.

Write n of a client sets bit n of the client's ledger, an ordinary key. So the ledgers tell which
writes a server has, however they got there. After each batch of a server, ``Copies.observe``
compares its ledgers and its role with what it saw last (``data_copy.py``). Each difference goes
into the record of a *tenure*, the time for which one process is a primary (``tenures.py``):

    a server becomes a primary    A tenure begins, with a snapshot of the others (``peers.py``).
    a primary gains a write       Its tenure becomes an *owner* of the write.
    a primary drops a write       A ``Deletion``, with the command or migration that justifies it.
    a replica has a new replid    Its data now come from the tenure with that replication ID.
    a replica drops a write       In a full sync: an ``Overwrite``, unless the sync brings the write
                                  back. Otherwise a violation, unless the primary dropped it, too.

**Example.** The primary a has the replicas b and c, and one client writes.

    event                               a      b      c      record
    a starts                            -      -      -      tenure A
    write 0 is replicated               0      0      0      A owns write 0
    write 1 reaches only c              0 1    0      0 1    A owns write 1
    write 2 reaches no replica          0 1 2  0      0 1    A owns write 2
    a is killed, Sentinel promotes b    down   0      0 1    tenure B, a child of A; a has a fault,
                                                             and c was a candidate with 0 and 1
    c gets a full sync from b           down   0      0      B has overwritten write 1 on c

Now b lacks the writes 1 and 2. For each, ``causes.py`` goes up from B to A, the last tenure that
held it, and so examines the start of B. Write 2 has the cause ``not-replicated``: a had failed, and
no candidate had the write. The loss of write 1 is a violation, because c should have been promoted.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from pyredis.lab.checks import guarded, peers
from pyredis.lab.checks.data_copy import Change, DataCopy, ReplicationStatus
from pyredis.lab.checks.failover_model import ElectionRecord, FailoverModel, OperatorCommand
from pyredis.lab.checks.losses import Cause, LossVerdict
from pyredis.lab.checks.tenures import (
    Deletion,
    Overwrite,
    Start,
    StartKind,
    Tenure,
    TenureWrites,
)
from pyredis.lab.checks.write_sets import WriteId, add, from_numbers, numbers

if TYPE_CHECKING:
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.nodes.node import SimNode
    from pyredis.lab.nodes.server import SimDataNode


class Copies:
    """The tracker of which servers hold which writes throughout a run."""

    def __init__(
        self,
        model: FailoverModel,
        on_write: Callable[[DataCopy, SimClient], None],
        on_violation: Callable[[str], None],
    ) -> None:
        """Start tracking. ``on_write`` is called when a primary has executed a client's write."""
        run = model.run
        self.of = {name: DataCopy(node) for name, node in run.nodes.items()}
        self.owners: dict[WriteId, list[Tenure]] = {}
        """For each write, the tenure that executed it, and then those to which its key moved."""
        self.takeovers = 0
        """The number of promotions with a choice of replicas, or with a handover."""
        self._model = model
        self._world = run.world
        self._clients = run.clients
        self._on_write = on_write
        self._on_violation = on_violation
        self._overruled: dict[WriteId, str] = {}  # the target, by write whose import was undone
        self._tenures_by_replid: dict[str, Tenure] = {}
        self._batch_commands: dict[str, list[OperatorCommand]] = {name: [] for name in run.nodes}

    def ever_on(self, client: str, number: int) -> list[str]:
        """Return the servers that have had a write in their memory at any time."""
        return [
            name
            for name, copy in self.of.items()
            if number in copy.memory.arrived_us.get(client, ())
        ]

    # Events of the servers

    def on_command(self, node: SimNode, argv: list[bytes]) -> None:
        """Record a command from an operator or from MIGRATE that a server is about to execute."""
        command = OperatorCommand.of(node.name, self._world.now_us, argv)
        self._model.commands.append(command)
        if node.name in self.of:
            self._batch_commands[node.name].append(command)

    def on_ready(self, node: SimDataNode, previous_exit: str) -> None:
        """Record that a server has loaded its files. ``previous_exit`` says how it went down."""
        copy = self.of[node.name]
        was_primary = copy.is_primary
        previous = copy.tenure
        copy.on_ready(self._clients.values())
        if copy.is_primary:
            kind = StartKind.RESTART if was_primary else StartKind.BOOT
            self._begin_tenure(copy, kind, previous_exit=previous_exit)
            if previous is not None:
                self._model.on_new_primary(node, self.of[previous.node].node)
        self.observe(node)

    def on_end(self, node: SimDataNode) -> None:
        """Record the final state of a server whose process is ending."""
        self.observe(node)
        copy = self.of[node.name]
        if copy.is_ready:
            self._model.on_end(node)
            copy.on_exit()

    def on_copy(self, node: SimDataNode) -> None:
        """Record that a restarted primary has taken its data back. It executed no such write."""
        copy = self.of[node.name]
        if not copy.is_ready_primary or node.engine.role != "master":
            return
        writes = copy.own_tenure.writes
        for client in self._clients.values():
            change = copy.memory.read(client)
            add(writes.ever_held, client.name, change.gained)
            add(writes.ever_deleted, client.name, change.dropped)
            for number in numbers(change.dropped):
                write = WriteId(client.name, number)
                writes.deletions[write] = guarded.discarded(copy, write, self._world.now_us)
        self._model.on_new_primary(node, node)  # Only this ends its restart.

    def observe(self, node: SimDataNode) -> None:
        """Record how a server's last batch has changed its writes and its role.

        This takes O(clients) if nothing has changed.
        """
        copy = self.of[node.name]
        if not copy.is_ready:
            return
        self._model.on_batch(node)
        status = ReplicationStatus.of(node)
        is_promoted = status.is_primary and not copy.is_primary

        # If a batch changes both the data and the role, the data count as changed in the old role.
        # But a cluster node deletes the keys of slots that have moved away as the new primary.
        may_delete_moved_keys = is_promoted and self._model.moves_keys
        if may_delete_moved_keys:
            copy.memory.reveal()  # It must not delete an import of which it has the only copy.
        deleted_after_promotion = []
        for client in copy.memory.changed(self._clients.values()):
            if may_delete_moved_keys and not _shows(node, client):
                deleted_after_promotion.append(client)
            else:
                self._record_change(copy, client, status)

        if is_changed := status != copy.replication.status:
            self._record_status(copy, status)
        if is_promoted:
            self._record_promotion(copy)
            for client in deleted_after_promotion:
                self._record_change(copy, client, status)
        elif copy.replication.flushed and status.link_up:
            self._record_full_sync(copy)
        if is_changed:
            self._record_link(copy, status)

        if self._batch_commands[node.name]:
            for command in self._executed_in_batch(copy):
                self._model.on_command(command)
            self._batch_commands[node.name].clear()

    # Changes of the role

    def _record_status(self, copy: DataCopy, status: ReplicationStatus) -> None:
        """Record a demotion, or a change of a server's replication ID, primary or link."""
        record = copy.replication
        if record.status is not None and status.primary_address != record.status.primary_address:
            record.replicaof = self._replicaof_in_batch(copy) if status.primary_address else None
            # A FAILOVER turns its server into a replica without any REPLICAOF.
            record.is_configured = copy.node.parts.replication.failover.active
        record.status = status
        record.changed_us = self._world.now_us

        if not status.is_primary:
            if copy.is_primary:
                self._record_demotion(copy)
            if status.link_up:
                record.was_synced = True
            self._record_source(copy, status.replid)
        elif copy.is_primary:
            # A primary can take a new replication ID without beginning a new tenure.
            self._tenures_by_replid[status.replid] = copy.own_tenure

    def _record_link(self, copy: DataCopy, status: ReplicationStatus) -> None:
        """Record with which process a replica is in sync, if it is."""
        if status.link_up and status.primary_address is not None:
            host, port = status.primary_address
            if source := self.of.get(self._model.run.node_at(host, str(port))):
                copy.replication.linked_to = source.node.name, source.node.incarnation

    def _record_demotion(self, copy: DataCopy) -> None:
        copy.on_demotion()
        demotion = copy.own_tenure.demotion
        for name, client in self._clients.items():
            demotion.migration_verdicts[name] = self._model.migration_verdict(client)
            held = [WriteId(name, number) for number in numbers(copy.memory.held[name])]
            demotion.handoff_verdicts |= self._handoff_verdicts(copy, client, held)

    def _record_source(self, replica: DataCopy, replid: str) -> None:
        """Record from which tenure a replica's data come, if its replication ID tells."""
        previous = replica.tenure
        replica.tenure = self._tenures_by_replid.get(replid, previous)
        if previous is None or previous is replica.tenure:
            return
        if previous.node == replica.node.name and previous.demotion.followed is None:
            previous.demotion.followed = replica.tenure

    def _record_promotion(self, copy: DataCopy) -> None:
        old_primary = None if copy.tenure is None else self.of[copy.tenure.node].node
        election = self._model.election(copy.node, old_primary, copy.role_since_us)
        copy.on_promotion()
        self._begin_tenure(copy, StartKind.PROMOTION, election)
        self._model.on_new_primary(copy.node, old_primary)

        # A write without an owner has waited for the promotion, and was executed in the same batch.
        for name, client in self._clients.items():
            held = numbers(copy.memory.held[name])
            executed = from_numbers(each for each in held if WriteId(name, each) not in self.owners)
            self._record_primary_change(copy, client, Change(gained=executed, dropped=0))

    def _begin_tenure(
        self,
        copy: DataCopy,
        kind: StartKind,
        election: ElectionRecord | None = None,
        *,
        previous_exit: str = "",
        just_synced: DataCopy | None = None,
    ) -> None:
        """Give a new primary its tenure, as a child of the one that its data came from.

        ``just_synced`` is a replica that is recorded as the election saw it, before its full sync.
        """
        parent = copy.tenure
        shard = self._model.shard(copy.node)
        if election is not None:
            if election.candidates or election.is_handover:
                self.takeovers += 1
            if election.is_detached:
                kind = StartKind.BOOT
                parent = None
            elif parent is not None and parent.shard != shard:
                parent = None  # The server has changed its shard, and has not synced since then.
        elif parent is not None and kind is StartKind.RESTART:
            shard = parent.shard  # The loss of its disk may have given the server a new shard ID.

        snapshots = {}
        for name, peer in self.of.items():
            if peer is not copy and peer.node.incarnation > 0:
                held = peer.held_before_sync() if peer is just_synced else peer.possibly_stored()
                snapshots[name] = peers.snapshot(self._model, copy, peer, held, election)
        start = Start(
            kind=kind,
            time_us=self._world.now_us,
            peers=snapshots,
            election=election,
            was_synced=copy.replication.was_synced,
            previous_exit=previous_exit,
        )
        inherited = TenureWrites(ever_held=dict(copy.memory.held))
        tenure = Tenure(copy.node.name, start, parent, inherited, shard)
        if parent is not None:
            parent.children.append(tenure)
        copy.tenure = tenure
        self._tenures_by_replid[copy.node.parts.replication.history.replid] = tenure

    # Changes of the data

    def _record_change(self, copy: DataCopy, client: SimClient, status: ReplicationStatus) -> None:
        """Read a ledger that has changed, and record the change according to the server's role."""
        change = copy.memory.read(client)
        if copy.is_primary:
            self._record_primary_change(copy, client, change)
        elif change.dropped & ~copy.memory.hidden[client.name] == 0:
            return  # A replica hides a slot when it learns of a claim, even before its primary.
        elif self._deleting_command(copy, client) is None:
            if _is_in_full_sync(copy, status):
                copy.on_flush(client.name, change.dropped)
            else:
                self._check_replica_deletion(copy, client, change.dropped)

    def _record_primary_change(self, copy: DataCopy, client: SimClient, change: Change) -> None:
        tenure = copy.own_tenure
        if change.dropped:
            self._record_deletion(copy, client, change.dropped)
        tenure.shard = self._model.shard(copy.node)  # A new node joins its shard after its start.
        add(tenure.writes.ever_held, client.name, change.gained)

        gained = [WriteId(client.name, number) for number in numbers(change.gained)]
        add(tenure.writes.imported, client.name, change.revealed)
        has_executed = any(write not in self.owners for write in gained)
        for write in gained:
            self.owners.setdefault(write, []).append(tenure)
            tenure.writes.deletions.pop(write, None)
        if has_executed:
            self._on_write(copy, client)

    def _record_deletion(self, primary: DataCopy, client: SimClient, dropped: int) -> None:
        tenure = primary.own_tenure
        writes = [WriteId(client.name, number) for number in numbers(dropped)]
        command = self._deleting_command(primary, client)
        if command is None:
            is_sent = all(self._has_owner_outside(tenure.shard, write) for write in writes)
            justification = self._model.removal_verdict(client, primary.node, is_sent=is_sent)
        else:
            justification = LossVerdict(Cause.ORDERED, str(command))
        add(tenure.writes.ever_deleted, client.name, dropped)
        by_handoff = {} if justification else self._handoff_verdicts(primary, client, writes)
        for write in writes:
            verdict = justification or by_handoff.get(write) or self._judge_return(write, client)
            tenure.writes.deletions[write] = Deletion(self._world.now_us, verdict)

    def _handoff_verdicts(
        self, primary: DataCopy, client: SimClient, writes: list[WriteId]
    ) -> dict[WriteId, LossVerdict]:
        """Return those of the writes that the handoff of an atomic move lets a primary discard."""
        loss = self._model.handoff_loss(client, primary.node, primary.own_tenure.shard)
        if loss is None:
            return {}
        arrived_us = primary.memory.arrived_us[client.name]
        verdicts = {}
        for write in writes:
            owners = self.owners[write]
            is_imported = len(owners) > 1 and owners[-1].shard == primary.own_tenure.shard
            if loss.verdict.cause is Cause.OVERRULED_CLAIM and is_imported:
                self._undo_import(write, loss.verdict)
            elif arrived_us[write.number] >= loss.since_us:
                verdicts[write] = loss.verdict
        return verdicts

    def _undo_import(self, write: WriteId, verdict: LossVerdict) -> None:
        """Make the source's shard answer for a write again, since the target's claim has lost.

        The source may have trimmed the write. ``verdict`` justifies that only if none of its
        replicas ever had it.
        """
        owners = self.owners[write]
        self._overruled[write] = owners.pop().node
        source = owners[-1]
        holders = (self.of[name].node for name in self.ever_on(*write) if name != source.node)
        was_replicated = any(self._model.shard(node) == source.shard for node in holders)
        deletion = source.writes.deletions.get(write)
        if deletion is not None and deletion.justification is None and not was_replicated:
            source.writes.deletions[write] = Deletion(deletion.time_us, verdict)

    def _judge_return(self, write: WriteId, client: SimClient) -> LossVerdict | None:
        """Return a verdict if a replaced target is back with the claim that seemed to be lost."""
        target = self.of.get(self._overruled.get(write, ""))
        if target is None or not target.is_ready_primary:
            return None
        if not self._model.serves(target.node, client):
            return None
        why = f"{target.node.name} came back with a claim that its successor had not heard of"
        return LossVerdict(Cause.LATE_CLAIM, why)

    def _has_left(self, shard: str, write: WriteId) -> bool:
        """Return whether the last move of a write has taken it to another shard."""
        owners = self.owners.get(write)
        return owners is not None and owners[-1].shard != shard

    def _has_owner_outside(self, shard: str, write: WriteId) -> bool:
        return any(owner.shard != shard for owner in self.owners.get(write, ()))

    def _check_replica_deletion(self, replica: DataCopy, client: SimClient, dropped: int) -> None:
        """Check that, outside a full sync, a replica drops only what its primary has deleted."""
        if replica.tenure is None:
            return
        unexplained = dropped
        for tenure in replica.tenure.lineage():
            unexplained &= ~tenure.writes.ever_deleted.get(client.name, 0)
        if unexplained:
            self._on_violation(
                f"{replica.node.name} deleted write {next(numbers(unexplained))} of {client.name}, "
                f"but its primary {replica.tenure.node} did not"
            )

    def _record_full_sync(self, replica: DataCopy) -> None:
        """Record the writes that a replica had before a full sync and lacks after it."""
        record = replica.replication
        gone = [
            WriteId(client, number)
            for client, writes in record.flushed.items()
            for number in numbers(writes & ~replica.memory.held[client])
        ]
        if gone and replica.tenure is not None:
            replica.tenure = self._renew_if_reelected(replica.tenure, replica)
            overwrite = Overwrite(
                replica.node.name, self._world.now_us, record.replicaof, record.is_configured
            )
            for write in gone:
                replica.tenure.writes.overwrites.setdefault(write, overwrite)
            primary = self.of[replica.tenure.node]
            unmoved = [each for each in gone if not self._has_left(replica.tenure.shard, each)]
            if failure := guarded.wrong_erasure(self._model, primary, replica, unmoved):
                self._on_violation(failure)
        record.flushed = {}

    def _renew_if_reelected(self, tenure: Tenure, replica: DataCopy) -> Tenure:
        """Return ``tenure``, or a new one if a failover has chosen its primary again.

        Such a failover does not change the role of its winner, so it shows only when ``replica``
        has received a full sync from it.
        """
        source = self.of[tenure.node]
        if source.tenure is not tenure or not source.is_primary:
            return tenure
        election = self._model.reelection(source.node, tenure.start.time_us)
        if election is not None:
            self._begin_tenure(source, StartKind.REELECTION, election, just_synced=replica)
        return source.own_tenure

    # The commands of the current batch

    def _executed_in_batch(self, copy: DataCopy) -> list[OperatorCommand]:
        """Return the commands of this batch. With an EXEC, they include those that were queued."""
        commands = self._batch_commands[copy.node.name]
        if not any(each.words == ("EXEC",) for each in commands):
            return commands
        transaction = self._model.last_transaction(copy.node.name)
        queued_earlier = [each for each in transaction if each not in commands]
        return queued_earlier + commands

    def _replicaof_in_batch(self, copy: DataCopy) -> OperatorCommand | None:
        commands = self._executed_in_batch(copy)
        return next((each for each in commands if each.begins_with("REPLICAOF")), None)

    def _deleting_command(self, copy: DataCopy, client: SimClient) -> OperatorCommand | None:
        """Return the command of this batch that deletes or replaces a client's ledger, if any."""
        for command in self._executed_in_batch(copy):
            if command.empties_database or command.may_delete(client.ledger.key):
                return command
        return None


def _shows(node: SimDataNode, client: SimClient) -> bool:
    """Return whether a server has a client's ledger, and does not hide it."""
    ks = node.engine.ks
    return client.ledger.key in ks.dbs[0].data and not ks.in_hidden_slot(client.ledger.key)


def _is_in_full_sync(replica: DataCopy, status: ReplicationStatus) -> bool:
    """Return whether a full sync can explain why a replica has just dropped data."""
    before = replica.replication.status
    assert before is not None
    if status.is_primary:
        return False
    if status.link_up:
        return status != before  # The sync has ended in this batch.
    is_empty = not any(db.data for db in replica.node.engine.ks.dbs)
    is_loading = replica.node.parts.replication.receiver.snapshot is not None
    return is_empty or is_loading or status.replid != before.replid
