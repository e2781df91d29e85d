"""The guard's decisions: whether a restarted primary has lost data, and who has that data.

**When.** The guard is *open* after a primary has started empty, or with a snapshot that ends before
the stream in its record (``record.py``). So it is with an AOF that had stopped. It stays closed
if the primary has any other AOF, or a snapshot that an operator has put there. It closes when the
data is back. It also closes once clients have written, and either a replica has synchronized or
``YOUNG_MS`` have passed. Until then, a copy discards those writes, as a failover would. Afterwards,
a replica's data yields instead. Either side saves what it gives up to a file (``set_aside.py``).

**Who.** A replica's PSYNC is an *offer* in two cases:

1. It has more of the recorded stream than the primary's snapshot.
2. The primary has started empty, and the replica says that its keys have come from this address.
   Without a record, a primary cannot tell a lost folder from a first start. But a replica knows
   whether it has just been sent here, and then it offers nothing.

**Meanwhile.** A primary that knows of a loss *holds* the group: it refuses clients and replicas
until it has heard from all replicas, and has copied the best offer. Every wait ends:

    waiting   for the replicas in the record: ``HOLD_MS`` after the start
    copying   after ``repl-timeout`` without progress
    holding   after a failed copy, so that a failover can save the data: ``RETRIES_MS``

Redis cannot say where its keys are from. In case 2 it is only refused, until ``DOUBT_MS`` after the
start. INFO shows ``holding`` then too, upon which Sentinel's ``best-copy`` promotes it.
"""

from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from pyredis.base.timers import NEVER
from pyredis.engine.gates import GateOrder, flags_of
from pyredis.protocol.resp import Error, Reply
from pyredis.replication.guard.give_back import GIVES_BACK, GIVES_NOTHING, HAS_YOUR_KEYS
from pyredis.replication.guard.origin import Origin
from pyredis.replication.guard.record import Record, RecordFile
from pyredis.replication.guard.set_aside import SET_ASIDE, keep_snapshot, set_aside
from pyredis.replication.history import NO_OFFSET, NO_REPLID, Refusal

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.persistence.aof.manager import AofManager
    from pyredis.protocol.specs.registry import Entry
    from pyredis.replication.attached_replica import AttachedReplica
    from pyredis.replication.role import Replication

# A replica that is refused asks again every second.
HOLD_MS: Final = 5000
OTHERS_MS: Final = 1500  # after a first offer, for replicas that the record does not name
OFFER_MS: Final = 3000  # a replica that has not asked again for so long is gone
DOUBT_MS: Final = 10_000
RETRIES_MS: Final = 30_000
YOUNG_MS: Final = 60_000  # also how long a replica that has left stays in the record

GuardState = Literal["", "waiting", "copying", "holding"]

EXPLANATIONS: Final[dict[str, str]] = {
    "waiting": f"waits up to {HOLD_MS // 1000} s for replicas that may have newer data",
    "copying": "copies the data that was lost in a restart from a replica",
    "holding": f"cannot copy a replica's data, and protects it for up to {RETRIES_MS // 1000} s; "
    "promote that replica to keep it",
}
"""What a primary does in each state. The subject of the sentence is "startup-guard"."""

_DATA_FLAGS: Final = frozenset(("write", "readonly"))
# These read keys without such a flag. A resharding would move a slot that they show as empty.
_SLOT_READS: Final = ("CLUSTER COUNTKEYSINSLOT", "CLUSTER GETKEYSINSLOT")


class Offer(NamedTuple):
    """What a replica has. Of two offers, the greater is the better."""

    progress: int  # in the recorded stream; NO_OFFSET if it has another
    offset: int
    heard_ms: int


class StartupGuard:
    """Keeps the record up to date, and decides what a primary answers after a restart."""

    def __init__(self, replication: Replication, aof: AofManager) -> None:
        self._replication = replication
        engine = self._engine = replication.engine
        self._config = engine.config
        self._aof = aof
        self._file = RecordFile(replication.saver)
        self.origin = Origin(replication, self._file)
        self._owns_snapshot = False  # A server that starts with save points has locked the file.
        self._own_stamp = 0  # of the snapshot that we have last loaded or saved
        self._seen_ms: dict[str, int] = {}  # by replica: when it was last attached
        self._has_warned = False  # that persistence is off

        # The start
        self._trusts_aof = False
        self._is_open = False
        self._started_ms = 0
        self._started_empty = False
        self._is_placed = False  # The snapshot is not the one that the last process has left.
        self._dirty_at_start = 0
        self._before = Record()  # what the last process has recorded
        self._loaded = (NO_REPLID, NO_OFFSET)  # the history of the snapshot

        # The replicas, by name
        self._heard: set[str] = set()
        self._synced: set[str] = set()  # they have our data, whatever they had before
        self._offers: dict[str, Offer] = {}

        self._waits_until_ms = 0  # for replicas that have not been heard
        self._doubts_until_ms = 0  # a replica without an offer is being refused
        self._retries_at_ms = 0  # the earliest time for the next copy
        self._gives_up_ms = NEVER  # set by the first failure of a copy
        self._dirty_set_aside = 0  # the writes up to this count are in a file

    # The start and the exit

    def start(self) -> None:
        """Open the guard if this is a primary whose files may lack data. Call it after loading."""
        engine, history = self._engine, self._replication.history
        self._file.load()
        self.origin.start()
        self._owns_snapshot = bool(self._config.save)
        self._note_snapshot()
        self._replication.saver.on_saved.append(self._on_saved)
        self._config.subscribe(("dir", "dbfilename"), self._note_snapshot)
        engine.cron_jobs.append(self._cron)
        self._aof.on_state_change.append(self._on_aof_change)
        self._started_ms, self._dirty_at_start = engine.monotonic_ms, engine.ks.dirty
        self._started_empty = not any(db.data for db in engine.ks.dbs)
        before = self._before = self._file.record
        self._is_placed = self._own_stamp not in (0, before.saved_stamp, before.sync_stamp)
        self._loaded = history.replid2, history.second_offset - 1
        may_lack_data = self._may_lack_data()
        self._trusts_aof = self._config.appendonly and not may_lack_data
        self._is_open = engine.role == "master" and may_lack_data
        if self._is_active() and self._before.replicas:
            self._hold(HOLD_MS)
            engine.log("warning", f"After this restart, startup-guard {EXPLANATIONS['waiting']}.")
        self._update_record()

    def open_late(self) -> None:
        """Open the guard of a primary that has started as a replica, because its files are old.

        They have nothing of its time as the primary, so it counts as having started empty.
        """
        engine = self._engine
        self._started_ms, self._dirty_at_start = engine.monotonic_ms, engine.ks.dirty
        self._is_open = self._started_empty = True
        self._trusts_aof = False
        if self._is_active():
            self._hold(HOLD_MS)

    def _may_lack_data(self) -> bool:
        before, aof = self._before, self._aof
        has_aof = self._config.appendonly and not aof.began_with_snapshot
        if has_aof and not aof.ends_at(before.aof_end):
            # A lost AOF is created again, without keys. But an old one may have none either.
            has_writes = bool(before.replid) and aof.current_bytes > aof.base_bytes
            return self._started_empty and not has_writes and aof.files.manifest.base_seq <= 1
        if before.exit_offset != NO_OFFSET:
            is_restored = self._file.snapshot_stamp() not in (0, before.exit_stamp)
            if is_restored or before.progress(*self._loaded) >= before.exit_offset:
                return False
        return self._started_empty or bool(before.replid)

    def _on_aof_change(self) -> None:
        """Record that the AOF has stopped, before any write that it lacks."""
        if self._file.record.replid and (end := self._aof.stopped_at):
            self._file.save(self._file.record._replace(aof_end=end), wait=True)

    def on_exit(self) -> None:
        """Record what the next start needs to recognize a complete snapshot, or a restored one."""
        self._update_record()
        record = self._file.record
        if record.replid:
            is_ours = record.replid == self._replication.history.replid
            end = self._replication.history.offset if is_ours else NEVER
            # A backup may be in place already, before SHUTDOWN NOSAVE. But an unlocked
            # file may be a neighbor's, and a child may have replaced it a moment ago.
            if not self._owns_snapshot or self._replication.saver.running is not None:
                self._note_snapshot()
            self._file.save(record._replace(exit_offset=end, exit_stamp=self._own_stamp), wait=True)

    def _on_saved(self) -> None:
        self._note_snapshot()
        if self._file.record.replid:
            self._update_record()

    def _note_snapshot(self) -> None:
        self._own_stamp = self._file.snapshot_stamp()

    # The state

    @property
    def state(self) -> GuardState:
        """What the guard does at present, as INFO shows it; "" if it refuses nobody."""
        if not self._is_active():
            return ""
        now_ms = self._engine.monotonic_ms
        if self._replication.take_back.source is not None:
            return "copying"
        if self._offers:
            return "waiting" if self._gives_up_ms == NEVER else "holding"
        if self._awaits_replicas():
            return "waiting"
        return "holding" if now_ms < self._doubts_until_ms else ""

    def _is_active(self) -> bool:
        return self._is_open and self._config.startup_guard and self._replication.hooks.owns_data()

    def _is_holding(self) -> bool:
        """Return whether we know that a replica has, or may have, more than we do."""
        is_copying = self._replication.take_back.source is not None
        return self._is_active() and (is_copying or bool(self._offers) or self._awaits_replicas())

    def _awaits_replicas(self) -> bool:
        known = self._before.replicas.split()
        has_all = bool(known) and self._heard.issuperset(known)
        return self._engine.monotonic_ms < self._waits_until_ms and not has_all

    def _hold(self, duration_ms: int) -> None:
        self._waits_until_ms = self._engine.monotonic_ms + duration_ms
        self._engine.set_gate(GateOrder.GUARD, self._refuse_client, wanted=True)

    def _refuse_client(
        self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
    ) -> Error | None:
        """Reject reads and writes while the guard holds. Client libraries retry after LOADING."""
        if not self._is_holding():
            return None
        uses_data = flags_of(engine, session, entry, argv) & _DATA_FLAGS
        return self._refusal("LOADING") if uses_data or entry.spec.name in _SLOT_READS else None

    def _refusal(self, code: str) -> Error:
        return Error(f"{code} startup-guard {EXPLANATIONS[self.state]}")

    def _cron(self) -> None:
        if self._is_open:
            self._advance()
        if self._config.startup_guard or self._file.record != Record():
            self._update_record()

    def _advance(self) -> None:
        """End the waits that are over, and close the guard if its time has come."""
        engine, replication = self._engine, self._replication
        now_ms = engine.monotonic_ms
        if not self._config.startup_guard:
            replication.take_back.stop()
        replication.take_back.check_timeout()
        if replication.take_back.source is not None:
            return
        offers = self._offers.items()
        self._offers = {name: each for name, each in offers if now_ms < each.heard_ms + OFFER_MS}
        if now_ms >= self._gives_up_ms:
            engine.log("warning", "startup-guard gives up. Replicas will lose their newer data.")
            self.close()
        elif not self._is_holding():
            self._gives_up_ms = NEVER  # The replica is gone, and may return in a better state.
            engine.set_gate(GateOrder.GUARD, self._refuse_client, wanted=False)
            replicas = replication.primary.replicas.values()
            self._synced.update(each.name for each in replicas if each.port and each.online)
            is_young = now_ms < self._started_ms + YOUNG_MS
            if self._has_writes() and (self._synced or not is_young):
                self.close()

    def _has_writes(self) -> bool:
        return self._engine.ks.dirty != self._dirty_at_start

    def close(self) -> None:
        """Close the guard for the rest of this process' life."""
        if self._is_open:
            self._is_open = False
            self._replication.take_back.stop()
            self._engine.set_gate(GateOrder.GUARD, self._refuse_client, wanted=False)

    # The answer to PSYNC

    def answer(self, replica: AttachedReplica, replid: str, offset: int) -> Reply:
        """Return the answer to a replica that has ``offset`` bytes, or None to serve it as usual.

        Raises Error if the replica has to wait. Redis asks again after NOMASTERLINK too.
        """
        if self._is_open:
            self._advance()
        if not self._is_active():
            self._warn_of_loss(replid, offset)
            if replica.port and not self._replication.hooks.why_refuse_full_sync():
                self._protect(replica, replid, offset)
                self._synced.add(replica.name)
            return None
        if replica.port:  # A tool that fetches a snapshot has no listening port.
            self._hear(replica, replid, offset)
        if self._is_chosen(replica):
            self._engine.log(
                "warning",
                f"This node has lost data in a restart, and copies it back from {replica.name}. "
                "To discard that data instead, start this node with startup-guard no.",
            )
            if self._is_placed:
                self._is_placed = False
                keep_snapshot(self._replication.saver)
            if self._has_writes() and self._dirty_set_aside != self._engine.ks.dirty:
                self._dirty_set_aside = self._engine.ks.dirty
                set_aside(self._replication.saver, "The data with the writes since the restart")
            return self._replication.take_back.begin(replica)
        if self._is_holding() or self._is_doubtful(replica, replid, offset):
            raise self._refusal("NOMASTERLINK")
        self._protect(replica, replid, offset)
        return None

    def _protect(self, replica: AttachedReplica, replid: str, offset: int) -> None:
        """Raise the Error that has a replica save its data, if we will erase what we may lack."""
        is_guarded = self._config.startup_guard and not self._trusts_aof
        if not is_guarded or GIVES_BACK not in replica.offers or replica.name in self._synced:
            return
        # Our snapshot may be a backup that somebody wants, or just old.
        is_foreign = replid != "?" and not self._is_in_history(replid, offset)
        is_claimed = is_foreign and HAS_YOUR_KEYS in replica.offers
        if is_claimed or self._has_more(replica, replid, offset):
            self._engine.log("warning", f"Asking {replica.name} to save data that we may lack.")
            raise Error(b"%b %b" % (SET_ASIDE, self._replication.history.replid.encode()))

    def _hear(self, replica: AttachedReplica, replid: str, offset: int) -> None:
        """Count a replica, and keep its offer if it makes one."""
        self._heard.add(replica.name)
        if not self._has_more(replica, replid, offset):
            self._offers.pop(replica.name, None)
            return
        if not self._is_holding():
            self._hold(OTHERS_MS)
            self._replication.primary.disconnect_all()  # They must not confirm writes any more.
        progress = self._before.progress(replid, offset)
        self._offers[replica.name] = Offer(progress, offset, self._engine.monotonic_ms)

    def _has_more(self, replica: AttachedReplica, replid: str, offset: int) -> bool:
        """Return whether a replica has data that we have lost."""
        if GIVES_NOTHING in replica.offers or self._is_in_history(replid, offset):
            return False
        # Even at offset 0 it may have keys: those of its full sync.
        if (progress := self._before.progress(replid, offset)) != NO_OFFSET:
            return progress > self._before.progress(*self._loaded)
        return HAS_YOUR_KEYS in replica.offers and self._is_unknown(replica)

    def _is_in_history(self, replid: str, offset: int) -> bool:
        """Return whether that is an earlier state of our own data, or the present one."""
        refusal = self._replication.history.why_no_partial_resync(None, replid, offset + 1)
        return refusal is Refusal.NOT_IN_BACKLOG

    def _is_unknown(self, replica: AttachedReplica) -> bool:
        """Return whether we have started empty, and have not served this replica since."""
        return self._started_empty and replica.name not in self._synced

    def _is_chosen(self, replica: AttachedReplica) -> bool:
        """Return whether the time has come to copy, and this replica's offer is the best."""
        is_copying = self._replication.take_back.source is not None
        is_early = self._awaits_replicas() or self._engine.monotonic_ms < self._retries_at_ms
        if is_copying or is_early or replica.name not in self._offers:
            return False
        return self._offers[replica.name] == max(self._offers.values())

    def _is_doubtful(self, replica: AttachedReplica, replid: str, offset: int) -> bool:
        """Return whether to refuse a replica that cannot tell us where its data is from."""
        until_ms = self._started_ms + DOUBT_MS
        if replica.offers or not replica.port:
            return False
        # One that has restarted from its AOF has keys, but no replication ID.
        may_have_keys = self._before.replicas if replid == "?" else offset > 0
        is_recorded = self._before.progress(replid, offset) != NO_OFFSET
        if not may_have_keys or is_recorded or self._engine.monotonic_ms >= until_ms:
            return False
        if self._is_in_history(replid, offset) or not self._is_unknown(replica):
            return False
        self._doubts_until_ms = until_ms
        return True

    # The result of the copy

    def on_taken_back(self) -> None:
        """Serve again, since the data is back."""
        engine, history = self._engine, self._replication.history
        self._loaded = history.replid2, history.second_offset - 1
        self._note_snapshot()
        self._synced |= self._heard  # None of them has more.
        engine.log("warning", "The data is back, and this node serves again.")
        if has_writes := self._has_writes():
            engine.log("warning", "The writes since the start are lost. Disconnecting all clients.")
        # WAIT must not confirm a discarded write, nor BLPOP wait for a list that is back.
        for session in list(engine.sessions.values()):
            if not session.trusted and (has_writes or session.blocked is not None):
                engine.kill(session)
        self._seen_ms = dict.fromkeys(self._heard, engine.monotonic_ms)
        self.close()
        self._update_record()

    def on_copy_failed(self, replica: AttachedReplica, reason: str) -> None:
        """Wait for the next offer, which may come from the same replica."""
        now_ms = self._engine.monotonic_ms
        self._engine.log("warning", f"startup-guard cannot copy {replica.name}: {reason}")
        self._gives_up_ms = min(self._gives_up_ms, now_ms + RETRIES_MS)
        # Redis reconnects at once, and a failover needs a few seconds in the state "holding".
        self._retries_at_ms = now_ms + (0 if GIVES_BACK in replica.offers else HOLD_MS)
        self._offers = {name: each._replace(heard_ms=now_ms) for name, each in self._offers.items()}

    # The record

    def on_replica_attached(self) -> None:
        """Record the stream before a replica receives it. Without the guard, warn of the risk."""
        config, replicas = self._config, self._replication.primary.replicas.values()
        self._update_record()
        is_safe = config.startup_guard or config.save or config.appendonly
        if not is_safe and not self._has_warned and any(each.port for each in replicas):
            self._has_warned = True
            self._engine.log(
                "warning",
                "WARNING: a replica is attached while persistence is off (save and appendonly). "
                "If this node is restarted it comes back empty, and so will its replicas, unless "
                "startup-guard is set to yes or the node is not restarted automatically.",
            )

    def _warn_of_loss(self, replid: str, offset: int) -> None:
        """Log that a replica is about to be emptied, if the guard would have been asked."""
        history = self._replication.history
        is_foreign = offset > 0 and replid not in (history.replid, history.replid2)
        is_empty = self._is_open and self._started_empty and not self._has_writes()
        if is_empty and is_foreign and not self._config.startup_guard:
            self._engine.log(
                "warning",
                "WARNING: a replica that may have keys is synchronizing with this node, which "
                "started empty. The replica will lose its data. Set startup-guard to yes to "
                "prevent this.",
            )

    def on_promoted(self) -> None:
        """Record the stream at once, since the next start may already be that of a primary."""
        if self._file.record.primary:
            self._update_record()

    def on_stream_opened(self) -> None:
        """Record where this replica's data has come from."""
        self._seen_ms.clear()
        self._note_snapshot()  # A full sync replaces it.
        self.origin.record()

    def _update_record(self) -> None:
        replication, now_ms = self._replication, self._engine.monotonic_ms
        history, primary = replication.history, replication.primary
        if not self._config.startup_guard:
            self._file.save(Record())
        elif replication.address is not None:
            if replication.link_up:  # The guard may have been switched on since then.
                self.origin.record()
        elif self._is_open and self._before.replid and not self._synced and not primary.replicas:
            # The next start must know of the loss too, but need not wait for the same replicas.
            replicas = self._before.replicas if self._is_holding() else ""
            record = self._before._replace(replicas=replicas, exit_offset=NO_OFFSET, exit_stamp=0)
            self._file.save(record)
        elif primary.backlog is None:
            self._file.save(Record())
        else:
            seen = {each.name: now_ms for each in primary.replicas.values() if each.port}
            lately = {name: ms for name, ms in self._seen_ms.items() if now_ms - ms <= YOUNG_MS}
            self._seen_ms = lately | seen
            record = Record(
                replicas=" ".join(sorted(self._seen_ms)),
                replid=history.replid,
                replid2=history.replid2,
                fork_offset=history.second_offset - 1,
                saved_stamp=self._own_stamp,
                aof_end=self._aof.stopped_at,
            )
            self._file.save(record)
