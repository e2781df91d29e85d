"""The guard in a server: it gives the state machine its events, and carries out its actions."""

from typing import TYPE_CHECKING, Final

from pyredis.base.interfaces.machine import Tick
from pyredis.engine.gates import POSTPONED, GateOrder, flags_of, requests_of
from pyredis.persistence.position import UNWRITTEN
from pyredis.protocol.resp import NO_REPLY, Error, Reply
from pyredis.replication.guard import machine
from pyredis.replication.guard.machine import SERVING, WAIT_MS, State
from pyredis.replication.guard.offers import offer_of
from pyredis.replication.guard.record import Record
from pyredis.replication.guard.recorder import Recorder
from pyredis.replication.guard.take_back import TakeBack

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Block, Session
    from pyredis.persistence.loader import DataLoader
    from pyredis.protocol.specs.registry import Entry
    from pyredis.replication.attached_replica import AttachedReplica
    from pyredis.replication.role import Replication

_IN_INFO: Final = {
    State.WAITING: "waiting",
    State.COPYING: "copying",
    State.HOLDING: "holding",  # Sentinel's ``best-copy`` promotes the replica when it sees this.
}
EXPLANATIONS: Final[dict[str, str]] = {
    "waiting": f"waits up to {WAIT_MS // 1000} s for replicas that may have newer data",
    "copying": "copies the data that was lost in a restart from a replica",
    "holding": "cannot copy a replica's data, and protects it; promote that replica to keep it",
}
"""What a primary does in each state of INFO. The subject of the sentence is "startup-guard"."""

# Sentinels, replicas and the cluster's tools need these commands, although a server that is loading
# would refuse them.
_ALWAYS_ALLOWED: Final = ("PING", "REPLICAOF", "SLAVEOF", "PSYNC", "SYNC", "CLUSTER")
# These commands must wait for the data, or a resharding would take a slot for empty and move it.
_SLOT_READS: Final = ("CLUSTER COUNTKEYSINSLOT", "CLUSTER GETKEYSINSLOT")


class StartupGuard:
    """Decides what a primary answers to clients and replicas after a restart."""

    def __init__(self, replication: Replication, loader: DataLoader) -> None:
        self._replication = replication
        self._engine = replication.engine
        self._loader = loader
        self._machine = machine.Guard()
        self.recorder = Recorder(replication, loader)
        self.take_back = TakeBack(replication, loader, self._step)
        # These are the replicas whose PSYNC has had no answer yet, by name.
        self._unanswered: dict[str, AttachedReplica] = {}
        self._loaded = UNWRITTEN  # the position of the files, or of the last copy
        self._seen_writes = 0  # the value of ``_writes`` when it was last checked
        self._former_primary = ""  # see ``open_incomplete``
        self._has_warned = False  # The warning that persistence is off has been logged.

    # The start

    def start(self) -> None:
        """Open the guard if this is a primary whose files lack data. Call it after loading."""
        engine, recorder = self._engine, self.recorder
        recorder.start()
        self._loaded = self._loader.position or self._replication.saver.position() or UNWRITTEN
        engine.cron_jobs.append(self._cron)
        engine.on_flush.append(self.close)
        engine.config.subscribe(("startup-guard",), self._apply_setting)
        if engine.role == "master" and recorder.are_files_incomplete():
            self.open_incomplete()
        recorder.update()

    def open_incomplete(self, former_primary: str = "") -> None:
        """Open the guard of a primary that knows that its files may lack writes.

        If a full disk has kept the primary from recording its promotion, the record has neither
        replicas nor a history. The primary then waits for ``former_primary``, which has become a
        replica, and accepts any history from that server.
        """
        engine, recorder = self._engine, self.recorder
        if not (engine.config.startup_guard and self._replication.hooks.owns_data()):
            return
        self._former_primary, self._seen_writes = former_primary, self._writes
        self._machine = machine.Guard(engine.config.repl_timeout * 1000)
        self._machine.open(engine.monotonic_ms, recorder.on_loss(former_primary))
        self._on_state_change()
        if self.state:
            engine.log("warning", f"After this restart, startup-guard {EXPLANATIONS[self.state]}.")

    def close(self) -> None:
        """End the guard, because somebody has decided what this server's data is."""
        self._step(machine.Overruled())

    def _apply_setting(self) -> None:
        if not self._engine.config.startup_guard:
            self.close()

    # Events and actions

    @property
    def state(self) -> str:
        """What the guard does at present, as INFO shows it; "" if it refuses nobody."""
        return _IN_INFO.get(self._machine.state, "")

    @property
    def withholds_data(self) -> bool:
        """Whether clients cannot use the data, as during a load."""
        return self._machine.state not in SERVING

    @property
    def _writes(self) -> int:
        """The count of changes that a copy must not undo.

        The server's own cleanups do not count, because it simply repeats them after the copy.
        """
        return self._engine.ks.dirty - self._engine.ks.dirty_by_server

    def _cron(self) -> None:
        if self._machine.state is not State.CLOSED:
            self._step(Tick())
        self.recorder.update()

    def _step(self, event: machine.Event) -> None:
        """Pass an event to the state machine, and carry out its actions."""
        if isinstance(event, machine.CopyEnded) and event.ok:
            self._on_taken_back()
        # The writes of scripts and imports do not pass ``_admit``, so they are noticed here.
        elif self._writes != self._seen_writes:
            self._seen_writes = self._writes
            self._step(machine.Wrote())
        before = self._machine.state
        actions = self._machine.step(self._engine.monotonic_ms, event)
        if self._machine.state is not before:
            self._on_state_change()
        for action in actions:
            replica = self._unanswered.pop(action.replica)
            if isinstance(action, machine.Copy):
                self.take_back.begin(replica, action.offer.position)
            elif isinstance(action, machine.Refuse):
                replica.answer_later(self._engine, b"-%b" % self._refusal("NOMASTERLINK").text)
            else:
                self.recorder.on_served(action.replica)

    def _on_state_change(self) -> None:
        engine, recorder = self._engine, self.recorder
        state = self._machine.state
        if state is not State.COPYING:
            self.take_back.stop()
        if state in SERVING:
            recorder.on_wait_ended()
        if state is State.CLOSED:
            recorder.on_loss_settled()
        engine.set_gate(GateOrder.GUARD, self._admit, wanted=state is not State.CLOSED)
        if state is not State.COPYING:  # A command that has waited so far gets the copied data.
            engine.unblocker.retry_postponed()
        recorder.update()

    def _on_taken_back(self) -> None:
        engine = self._engine
        for session in list(engine.sessions.values()):
            # XREAD must not go on waiting for a stream that is back.
            if session.blocked is not None and not (session.postponed or session.must_obey):
                engine.kill(session)
        self._replication.saver.count_unsaved_change()
        self._seen_writes, self._loaded = self._writes, self.take_back.position
        self.recorder.on_loss_settled()

    # Clients

    def _admit(
        self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
    ) -> Block | Error | None:
        """Pause or refuse commands that need the data, and close the guard at the first write."""
        if self._machine.state in SERVING:
            if "write" in flags_of(engine, session, entry, argv):
                self._step(machine.Wrote())
            return None
        if not any(_needs_data(queued) for queued, _ in requests_of(session, entry, argv)):
            return None
        return POSTPONED if self._machine.state is State.WAITING else self._refusal("LOADING")

    def _refusal(self, code: str) -> Error:
        return Error(f"{code} startup-guard {EXPLANATIONS[self.state or 'waiting']}")

    # Replicas

    def answer(self, replica: AttachedReplica, replid: str, offset: int) -> Reply:
        """Answer the PSYNC of a replica that has ``offset`` bytes of the stream ``replid``.

        None means that the replica is served as usual. Otherwise the guard answers it, now or
        later. Raises Error if the caller is a tool, such as a backup program, and has to wait.
        """
        if self._machine.state is not State.CLOSED:
            self._step(Tick())
        if self._machine.state is State.CLOSED or not replica.port:  # A tool listens on no port.
            if self.withholds_data:
                raise self._refusal("NOMASTERLINK")
            return None
        if (earlier := self._unanswered.get(replica.name)) is not None:
            self._engine.kill(earlier.session)
        self._unanswered[replica.name] = replica
        self._step(self._asked(replica, replid, offset))
        is_answered = replica.session.out or self.take_back.source is replica
        return NO_REPLY if is_answered or replica.name in self._unanswered else None

    def _asked(self, replica: AttachedReplica, replid: str, offset: int) -> machine.Asked:
        replication = self._replication
        if not replication.hooks.owns_data():
            return machine.Asked(replica.name)
        is_former_primary = replica.name == self._former_primary
        recorded = None if is_former_primary else (self.recorder.before or Record()).position
        offer = offer_of(replica.offers, (replid, offset), loaded=self._loaded, recorded=recorded)
        present = replication.saver.position() or UNWRITTEN
        if offer is not None and present.contains(offer.position):
            offer = None  # The replica has nothing that this primary lacks by now.
        return machine.Asked(replica.name, offer)

    def on_disconnect(self, session: Session) -> None:
        """Forget the offer of a replica that has left."""
        self.take_back.on_disconnect(session)
        for name, replica in list(self._unanswered.items()):
            if replica.session is session:
                del self._unanswered[name]
                self._step(machine.Left(name))

    def on_replica_attached(self) -> None:
        """Record the stream before a replica receives it. Without the guard, warn of the risk."""
        config, replicas = self._engine.config, self._replication.primary.replicas.values()
        self._loader.files.note_position()
        self.recorder.update()
        is_safe = config.startup_guard or config.save or config.appendonly
        if not is_safe and not self._has_warned and any(replica.port for replica in replicas):
            self._has_warned = True
            self._engine.log(
                "warning",
                "WARNING: a replica is attached while persistence is off (save and appendonly). "
                "If this node is restarted it comes back empty, and so will its replicas, unless "
                "startup-guard is set to yes or the node is not restarted automatically.",
            )


def _needs_data(entry: Entry) -> bool:
    name = entry.spec.name
    is_allowed = "loading" in entry.spec.flags or name.partition(" ")[0] in _ALWAYS_ALLOWED
    return name in _SLOT_READS or not is_allowed
