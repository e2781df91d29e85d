"""The FAILOVER command: a primary hands its role to a replica without losing writes.

    none --FAILOVER--> waiting-for-sync --a replica has caught up--> failover-in-progress
    waiting-for-sync --timeout with FORCE--> failover-in-progress
    waiting-for-sync --timeout, ABORT--> none
    failover-in-progress --the target has taken over--> none, as its replica
    failover-in-progress --the target refuses, ABORT--> none, as the primary again

Writes are paused from the start (with the pause reason "failover"), so the replication offset stops
growing and the replica can catch up. This server then becomes a replica of the target, and sends a
PSYNC with the FAILOVER option, which orders the target to promote itself. Paused clients resume
afterwards, and find that this server is a replica.

Source: redis.io, "FAILOVER"; Redis' ``failoverCommand`` and ``updateFailoverStatus``.
"""

import enum
from typing import TYPE_CHECKING, Final

from pyredis.protocol.resp import Error
from pyredis.replication.attached_replica import AttachedReplica, Phase
from pyredis.replication.downstream.timers import FAILOVER_PAUSE

if TYPE_CHECKING:
    from pyredis.replication.role import Replication

_FOREVER_MS: Final = 1 << 62


class State(enum.Enum):
    """The state of a FAILOVER. The values are those of ``master_failover_state`` in INFO."""

    NONE = "no-failover"
    WAITING = "waiting-for-sync"
    IN_PROGRESS = "failover-in-progress"


# Every batch reads this, and a lookup in the enum would cost 0.25 microseconds.
_NONE: Final = State.NONE


class Failover:
    """The state machine of the FAILOVER command on the (former) primary."""

    def __init__(self, replication: Replication) -> None:
        self._replication = replication
        self.state = State.NONE
        self._target: tuple[str, int] | None = None
        self._force = False
        self._end_ms: int | None = None
        # These are the pauses that were in effect when the last FAILOVER ended.
        self._inherited: dict[str, tuple[int, bool]] = {}

    @property
    def active(self) -> bool:
        """Whether a failover is in progress."""
        return self.state is not _NONE

    def deadline(self) -> int | None:
        """Return the monotonic time at which waiting for the replica times out, or None."""
        return self._end_ms if self.state is State.WAITING else None

    def start(self, target: tuple[str, int] | None, force: bool, timeout_ms: int | None) -> None:
        """Pause writes and start a failover to ``target``, or to any replica if it is None.

        Raises Error if the state or the arguments do not allow a failover.
        """
        replication = self._replication
        engine = replication.engine
        if self.active:
            raise Error("ERR FAILOVER already in progress.")
        if replication.address is not None:
            raise Error("ERR FAILOVER is not valid when server is a replica.")
        if not replication.primary.replicas:
            raise Error("ERR FAILOVER requires connected replicas.")
        if force and (timeout_ms is None or target is None):
            raise Error(
                "ERR FAILOVER with force option requires both a timeout and target HOST and IP."
            )
        if target is not None:
            found = self._find_replica(target)
            if found is None:
                raise Error("ERR FAILOVER target HOST and PORT is not a replica.")
            if found.phase is not Phase.ONLINE:
                raise Error("ERR FAILOVER target replica is not online.")
        self._target = target
        self._force = force
        self._end_ms = engine.ctx.monotonic_ms + timeout_ms if timeout_ms is not None else None
        self.state = State.WAITING
        replication.schedule()
        wanted = f" to {target[0]}:{target[1]}" if target is not None else ""
        engine.log("notice", f"FAILOVER requested{wanted}.")
        engine.unblocker.set_pause(FAILOVER_PAUSE, _FOREVER_MS, all_commands=False)
        replication.request_acks(urgent=True)

    def abort(self) -> None:
        """Handle FAILOVER ABORT. Raises Error if no failover is in progress."""
        if not self.active:
            raise Error("ERR No failover in progress.")
        self._abort("Failover manually aborted")

    def check(self) -> None:
        """Hand over if a replica has caught up. On timeout, hand over with FORCE or else abort."""
        if self.state is not State.WAITING:
            return
        replication = self._replication
        engine = replication.engine
        ready = self._synced_replica()
        if ready is not None:
            engine.log(
                "notice", f"Failover target {ready.host}:{ready.port} is synced, failing over."
            )
            self._hand_over((ready.host, ready.port))
        elif self._end_ms is not None and engine.monotonic_ms >= self._end_ms:
            if self._force and self._target is not None:
                engine.log(
                    "notice",
                    f"Failover to {self._target[0]}:{self._target[1]} time out exceeded, failing "
                    "over.",
                )
                self._hand_over(self._target)
            else:
                self._abort("Replica never caught up before timeout")

    def on_refused(self, reason: str) -> None:
        """Abort the failover because the target has rejected the PSYNC."""
        if self.state is State.IN_PROGRESS:
            self._abort(f"Failover target rejected psync request: {reason}")

    def on_accepted(self) -> None:
        """Complete a failover in progress, once the new primary has accepted the PSYNC."""
        if self.state is State.IN_PROGRESS:
            self._clear()
            self._inherited = dict(self._replication.engine.pause.reasons)

    def is_stream_paused(self) -> bool:
        """Return whether a pause keeps this server from applying its primary's stream.

        Differs from Redis: a pause that was set before the end of a FAILOVER holds only clients.
        A Sentinel that dies during the hand-over leaves such a pause behind.
        """
        pauses = self._replication.engine.pause.reasons
        return any(pause is not self._inherited.get(reason) for reason, pause in pauses.items())

    def _find_replica(self, target: tuple[str, int]) -> AttachedReplica | None:
        host, port = target
        for replica in self._replication.primary.replicas.values():
            if replica.port == port and host in (replica.host, replica.announced_host):
                return replica
        return None

    def _synced_replica(self) -> AttachedReplica | None:
        """Return the target (any replica, if none was given) once it has caught up, else None."""
        replication = self._replication
        if self._target is not None:
            found = self._find_replica(self._target)
            chosen = [found] if found is not None else []
        else:
            chosen = list(replication.primary.replicas.values())
        for replica in chosen:
            if replica.phase is Phase.ONLINE and replica.acked_offset >= replication.history.offset:
                return replica
        return None

    def _hand_over(self, target: tuple[str, int]) -> None:
        self.state = State.IN_PROGRESS
        self._target = target
        self._replication.follow(*target, failover=True)

    def _abort(self, reason: str) -> None:
        replication = self._replication
        handing_over = self.state is State.IN_PROGRESS
        replication.engine.log("notice", f"FAILOVER aborted: {reason}")
        self._clear()
        if handing_over:
            replication.unfollow()

    def _clear(self) -> None:
        self.state = State.NONE
        self._target = None
        self._force = False
        self._end_ms = None
        self._replication.engine.unblocker.lift_pause(FAILOVER_PAUSE)
