"""The startup guard: prevents a primary that restarts empty from wiping its replicas.

A primary without persistence, or whose files are missing, restarts empty. If a supervisor restarts
it before a failover happens, its replicas synchronize with it, and the last copies of the data are
lost.

With ``startup-guard yes``, a node that *started empty* refuses a full synchronization to a replica
that has keys. The replica keeps them and retries every second; meanwhile an operator or a failover
can promote it. The guard ends with the first write, which is taken as the intent to start afresh,
with a synchronization from another primary, or with ``CONFIG SET startup-guard no``.

PSYNC does not say whether a replica has keys, so the guard decides by the first rule that applies:

1. The replica is behind the empty snapshot that this node has loaded. Its keys were then deleted on
   purpose, so it is accepted.
2. It sends a replication ID. It has then replicated before and may have keys, so it is refused.
3. Fewer replicas have attached than this node had before its start. This may be one of them that
   has restarted and lost its ID, so it is refused.
4. Otherwise it is a new replica, and is accepted.

The file ``replicas-known`` records the number of replicas.

Only the replica knows for sure, so the refusal leaves the decision to it. If it closes the link, as
Redis always does, it keeps its keys. If it sends ``PSYNC ? -1`` on the same link, as an empty
pyredis replica does, it gets its full synchronization.

For ``HOLD_MS`` after the start, the guard also rejects writes, unless all replicas return sooner.
Clients reconnect faster than replicas and Sentinels, and their first write would end the guard.
While it rejects writes or refuses a replica, the guard is said to *hold* the group.

With the guard off nothing is refused, but a warning is logged when a replica attaches while
persistence is off, and when a replica that may have keys is about to be emptied.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.engine.gates import GateOrder, flags_of
from pyredis.protocol.resp import Error
from pyredis.replication.markers import Marker

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.persistence.aof.manager import AofManager
    from pyredis.persistence.saver import Saver
    from pyredis.protocol.specs.registry import Entry
    from pyredis.replication.attached_replica import AttachedReplica
    from pyredis.replication.history import ReplicationHistory

HOLD_MS: Final = 5000  # replicas and Sentinels reconnect every second, and need a few round trips
MARKER_NAME: Final = "replicas-known"
_MARKER_LINE: Final = b"A replica has synchronized with this node (see startup-guard).\n"
"""The file has this line once for each replica."""

REFUSAL: Final = (
    "NOMASTERLINK startup-guard: this node started empty, so a full sync would erase a replica's "
    "keys. If that is intended, set startup-guard to no on this node."
)
"""The error for a refused replica. Redis replicas retry later after NOMASTERLINK."""

WRITE_REFUSAL: Final = (
    "LOADING startup-guard: this node started empty, and a replica may take over. Try again in a "
    "few seconds."
)
"""The error for a write just after the start. Client libraries retry after LOADING."""


class StartupGuard:
    """The check that refuses full synchronizations from a node that started empty."""

    def __init__(
        self, engine: Engine, saver: Saver, aof: AofManager, history: ReplicationHistory
    ) -> None:
        self._engine = engine
        self._config = engine.config
        self._saver = saver
        self._aof = aof
        self._history = history
        self._empty = False  # started empty, and no write since
        self._replicas_known = 0  # the number in the file
        self._replicas_seen = 0  # the most that were attached at one time since the start
        self._delays_until_ms = 0  # when writes no longer wait for missing replicas
        self._refuses_until_ms = 0  # when the last refused replica counts as gone
        self._warned_of_loss = False
        engine.config.subscribe(("startup-guard",), self._mark)

    def start(self, *, is_primary: bool) -> None:
        """Record whether the node is empty after loading, and how many replicas it had before."""
        engine, disk = self._engine, self._saver.disk
        # A node that has lost its files creates a new AOF. One that has been rewritten is older, so
        # it lacks keys only because they were deleted.
        has_kept_aof = self._config.appendonly and self._aof.files.manifest.base_seq > 1
        self._empty = not has_kept_aof
        if disk is not None and disk.exists(MARKER_NAME):
            self._replicas_known = max(1, disk.size(MARKER_NAME) // len(_MARKER_LINE))
        if not (self._is_empty() and is_primary and self._replicas_known):
            return
        if self._config.startup_guard:
            consequence = "If they have keys, startup-guard protects these until the first write."
            self._delays_until_ms = engine.monotonic_ms + HOLD_MS
            engine.set_gate(GateOrder.GUARD, self._delay_write, wanted=True)
        else:
            consequence = "They lose their data as soon as they synchronize (see startup-guard)."
        engine.log(
            "warning",
            f"WARNING: this node has started empty, but it had replicas before. {consequence}",
        )

    @property
    def is_active(self) -> bool:
        """Whether this primary is still empty, and a replica may have keys. INFO shows this."""
        return self._applies() and (self._lacks_replicas() or self.is_refusing)

    @property
    def is_holding(self) -> bool:
        """Whether the guard refuses writes or replicas at present."""
        return self.is_active and (self._is_delaying() or self.is_refusing)

    @property
    def is_refusing(self) -> bool:
        """Whether all replicas must wait, because one has recently kept its keys."""
        return self._applies() and self._engine.monotonic_ms < self._refuses_until_ms

    def end(self) -> None:
        """End the guard, because this node has its primary's dataset, even if that is empty."""
        self._empty = False

    def on_replica_attached(self, replicas: Iterable[AttachedReplica]) -> None:
        """Count the ``replicas`` that are attached now. Warn once if persistence is off."""
        # A tool that fetches a snapshot has no listening port, and does not count.
        count = len({(each.host, each.port) for each in replicas if each.port})
        if count <= self._replicas_seen:
            return
        if not self._replicas_seen and not self._config.save and not self._config.appendonly:
            self._engine.log(
                "warning",
                "WARNING: a replica is attached while persistence is off (save and appendonly). "
                "If this node is restarted it comes back empty, and so will its replicas, unless "
                "startup-guard is set to yes or the node is not restarted automatically.",
            )
        self._replicas_seen = count
        self._mark()

    def why_refuse(self, replica: AttachedReplica, replid: str, offset: int) -> str | None:
        """Return the error that refuses a full sync after ``PSYNC replid offset``, or None.

        ``replica.is_protected`` records whether the replica was refused to save its own keys.
        """
        config, history = self._config, self._history
        # A new node sends a replication ID too, with the offset 1. So does a standalone server with
        # keys that it has never replicated, which the guard must therefore refuse.
        is_new_node = offset == 1 and (config.cluster_enabled or not config.startup_guard)
        is_behind = replid == history.replid2 and 0 < offset <= history.second_offset
        asks_again = replica.is_protected and replid == "?"
        replica.is_protected = self._protects(
            loses_nothing=asks_again or is_behind or replica.rdb_only,
            has_history=replid != "?" and not is_new_node,
        )
        # Empty replicas wait with a protected one. Otherwise they would satisfy
        # min-replicas-to-write, and the next write would end the guard.
        return REFUSAL if replica.is_protected or self.is_refusing else None

    def _protects(self, *, loses_nothing: bool, has_history: bool) -> bool:
        """Return whether a replica must be refused a full sync, because it may have keys.

        ``loses_nothing`` means that the replica is known to be empty or behind this node.
        ``has_history`` means that it has sent a replication ID.
        """
        if loses_nothing or not self._is_empty() or not (has_history or self._lacks_replicas()):
            return False
        if not self._config.startup_guard:
            self._warn_of_loss(
                "WARNING: a replica that may have keys is synchronizing with this node, which "
                "started empty. The replica will lose its data. Set startup-guard to yes to "
                "prevent this."
            )
        return self._config.startup_guard

    def on_protected_replica_left(self) -> None:
        """Hold the group, because a refused replica has closed its link and so keeps its keys."""
        self._refuses_until_ms = self._engine.monotonic_ms + HOLD_MS
        if self.is_refusing:
            self._warn_of_loss(
                "Full sync refused: this node started empty, and the replica would lose its "
                "data. If that is intended, run CONFIG SET startup-guard no."
            )

    def _delay_write(
        self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
    ) -> Error | None:
        """Reject the first writes on a primary that restarted empty; then remove this gate."""
        if not (self.is_active and self._is_delaying()):
            engine.set_gate(GateOrder.GUARD, self._delay_write, wanted=False)
        elif "write" in flags_of(engine, session, entry, argv):
            return Error(WRITE_REFUSAL)
        return None

    def _applies(self) -> bool:
        return self._config.startup_guard and self._engine.role == "master" and self._is_empty()

    def _is_empty(self) -> bool:
        ks = self._engine.ks
        if self._empty and (ks.dirty or any(db.data for db in ks.dbs)):
            self._empty = False
        return self._empty

    def _lacks_replicas(self) -> bool:
        return self._replicas_seen < self._replicas_known

    def _is_delaying(self) -> bool:
        return self._engine.monotonic_ms < self._delays_until_ms

    def _warn_of_loss(self, text: str) -> None:
        """Log a warning about data loss only once, because replicas retry every second."""
        if not self._warned_of_loss:
            self._warned_of_loss = True
            self._engine.log("warning", text)

    def _mark(self) -> None:
        """Write the number of replicas to the file, if it has grown and the guard is on."""
        self._warned_of_loss = False
        disk = self._saver.disk
        has_grown = self._replicas_seen > self._replicas_known
        if disk is None or not has_grown or not self._config.startup_guard:
            return
        try:
            Marker(MARKER_NAME, _MARKER_LINE * self._replicas_seen).create(disk)
        except OSError as error:
            self._engine.log(
                "warning",
                f"startup-guard: cannot write {MARKER_NAME} to {disk.folder}: {error.strerror}",
            )
        else:
            self._replicas_known = self._replicas_seen


def is_needless_refusal(reply: bytes, is_empty: Callable[[], bool]) -> bool:
    """Return whether a reply to PSYNC protects the keys of a replica that has none.

    This is the replica's side of the guard. ``is_empty`` is called only after such a refusal.
    """
    return reply == b"-" + REFUSAL.encode() and is_empty()
