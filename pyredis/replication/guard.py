"""The startup guard: prevents a primary that restarts empty from wiping its replicas.

A primary without persistence, or whose files are missing, restarts empty. If a supervisor restarts
it before a failover happens, its replicas synchronize with it, and the last copies of the data are
lost.

With ``startup-guard yes``, a node that *started empty* refuses any full synchronization that would
destroy a replica's data. The replica keeps its data and retries every second; meanwhile an operator
or a failover can promote it. The guard ends with the first write, which is taken as the intent to
start afresh, or with ``CONFIG SET startup-guard no``.

A replica that sends a replication ID in PSYNC has data. One that sends "?" may be new, or may have
lost its ID. It is accepted unless this node had replicas before it started. To remember that, a
node with the guard on creates the file ``replicas-known`` in its directory when the first replica
attaches.

While the guard protects known replicas, INFO shows ``startup_guard:holding``, and a pyredis
Sentinel fails over at once. Clients reconnect sooner than Sentinels, and their first write would
end the guard. So a node that had replicas rejects writes for ``WRITE_DELAY_MS`` after such a start.

With the guard off nothing is refused, but a warning is logged when a replica attaches while
persistence is off, and when a replica with data is about to be emptied.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from pyredis.replication.markers import Marker

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk
    from pyredis.config.config import Config

MARKER: Final = Marker(
    "replicas-known", b"Replicas have synchronized with this node (see startup-guard).\n"
)
REFUSAL: Final = (
    "NOMASTERLINK startup-guard: this node started empty, so a full sync would erase your data. "
    "If that is intended, write to this node or set startup-guard to no."
)
"""The error for a refused replica. Redis replicas retry later after NOMASTERLINK."""

WRITE_DELAY_MS: Final = 5000  # Sentinels reconnect within a second, and need a few round trips
WRITE_REFUSAL: Final = (
    "LOADING startup-guard: this node started empty, and a replica may take over. Try again in a "
    "few seconds."
)
"""The error for a write during that delay. Client libraries retry after LOADING."""


class StartupGuard:
    """The check that refuses full synchronizations from a node that started empty.

    ``holds_data`` returns whether there are any keys. ``changes`` returns the number of changes
    made by clients and primaries since startup.
    """

    def __init__(
        self,
        config: Config,
        log: Callable[[str, str], None],
        holds_data: Callable[[], bool],
        changes: Callable[[], int],
    ) -> None:
        self._config = config
        self._log = log
        self._holds_data = holds_data
        self._changes = changes
        self._disk: Disk | None = None
        self._empty = False  # started empty, and no write since
        self._replicas_before = False  # the marker file existed at the start
        self._replicas_now = False  # a replica has attached since the start
        self._marked = False  # the marker file exists
        self._has_refused = False
        self._warned_of_loss = False
        config.subscribe(("startup-guard",), self._mark)

    def started(self, disk: Disk | None) -> None:
        """Record whether the node is empty after loading, and whether it had replicas before."""
        self._disk = disk
        self._empty = not self._holds_data() and not self._changes()
        self._replicas_before = self._marked = MARKER.exists(disk)
        if self._empty and self._replicas_before:
            consequence = (
                "They keep their data until something is written here (startup-guard)."
                if self._config.startup_guard
                else "They lose their data as soon as they synchronize (see startup-guard)."
            )
            self._log(
                "warning",
                f"WARNING: this node has started empty, but it had replicas before. {consequence}",
            )

    @property
    def is_active(self) -> bool:
        """Whether the guard protects known replicas, because this node is still empty."""
        has_replicas = self._replicas_before or self._has_refused
        return self._config.startup_guard and has_replicas and self._is_empty()

    def on_replica_attached(self) -> None:
        """Record that a replica has attached. Warn once if persistence is off."""
        if self._replicas_now:
            return
        self._replicas_now = True
        if not self._config.save and not self._config.appendonly:
            self._log(
                "warning",
                "WARNING: a replica is attached while persistence is off (save and appendonly). "
                "If this node is restarted it comes back empty, and so will its replicas, unless "
                "startup-guard is set to yes or the node is not restarted automatically.",
            )
        self._mark()

    def why_no_full_sync(self, *, has_history: bool = True) -> str | None:
        """Return None if a full synchronization is allowed, otherwise the error to reply with.

        ``has_history`` means that the replica sent a replication ID, so it has data.
        """
        if not self._is_empty() or not (has_history or self._replicas_before):
            return None
        if self._config.startup_guard:
            self._warn_of_loss(
                "Full sync refused: this node started empty, and the replica would lose its "
                "data. If that is intended, write to this node or run CONFIG SET startup-guard "
                "no."
            )
            self._has_refused = True
            return REFUSAL
        self._warn_of_loss(
            "WARNING: a replica with data is synchronizing with this node, which started empty. "
            "The replica will lose its data. Set startup-guard to yes to prevent this."
        )
        return None

    def _is_empty(self) -> bool:
        if self._empty and (self._changes() or self._holds_data()):
            self._empty = False
        return self._empty

    def _warn_of_loss(self, text: str) -> None:
        """Log a warning about data loss only once, because replicas retry every second."""
        if not self._warned_of_loss:
            self._warned_of_loss = True
            self._log("warning", text)

    def _mark(self) -> None:
        """Create the file that records that this node has had replicas, if the guard is on."""
        self._warned_of_loss = False
        if self._marked or not self._replicas_now or not self._config.startup_guard:
            return
        if self._disk is None:
            return
        try:
            MARKER.create(self._disk)
        except OSError as error:
            self._log(
                "warning",
                f"startup-guard: cannot write {MARKER.name} to {self._disk.folder}: "
                f"{error.strerror}",
            )
        else:
            self._marked = True
