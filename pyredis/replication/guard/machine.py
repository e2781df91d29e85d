"""The guard's state machine. It has no sockets, clock, disk or dataset.

    a start with incomplete files --> WAITING, or WATCHING if it has had no replicas
    a start with no files at all  --> NEW
    any other start               --> CLOSED

    state      clients    it ends at the latest
    NEW        served     a minute after the start; until then, an offer outweighs their writes
    DOUBTING   served     10 s after the start; it refuses Redis, which cannot say what it has
    WATCHING   served     with their first write
    WAITING    paused     after 4 s, or when the recorded replicas have asked for a sync
    COPYING    refused    after ``repl-timeout`` without progress
    HOLDING    refused    4 s after a failed copy, in which a failover can promote the replica
    CLOSED     served     never

The best offer gets no answer until it is copied. So no replica that is known to be ahead is erased.
"""

from enum import Enum, auto
from typing import Final, NamedTuple

from pyredis.base.interfaces.machine import Tick
from pyredis.base.timers import NEVER
from pyredis.replication.guard.offers import Offer

# A replica that is refused asks again every second.
WAIT_MS: Final = 4000
OTHERS_MS: Final = 1500  # after an offer that was not awaited, for better ones
DOUBT_MS: Final = 10_000
NEW_MS: Final = 60_000


class State(Enum):
    """See the module's table."""

    NEW = auto()
    DOUBTING = auto()
    WATCHING = auto()
    WAITING = auto()
    COPYING = auto()
    HOLDING = auto()
    CLOSED = auto()


TRANSITIONS: Final[dict[State, tuple[State, ...]]] = {
    State.NEW: (State.DOUBTING, State.WATCHING, State.WAITING),
    State.DOUBTING: (State.NEW, State.WATCHING, State.WAITING),
    State.WATCHING: (State.WAITING,),
    State.WAITING: (State.COPYING, State.NEW, State.WATCHING),
    State.COPYING: (State.WATCHING, State.HOLDING),
    State.HOLDING: (State.COPYING, State.NEW, State.WATCHING),
    State.CLOSED: (),
}
"""The successors of each state. In addition, CLOSED may follow any state."""

SERVING: Final = (State.NEW, State.DOUBTING, State.WATCHING, State.CLOSED)


class Asked(NamedTuple):
    """A replica has sent PSYNC."""

    replica: str
    offer: Offer | None = None  # if it has data that this primary has lost
    is_doubtful: bool = False  # it may have such data, but cannot say so


class Left(NamedTuple):
    """A replica whose PSYNC has had no answer has closed its connection."""

    replica: str


class Progress(NamedTuple):
    """A piece of the copy has arrived."""


class CopyEnded(NamedTuple):
    """The copy has replaced the data, or has failed."""

    ok: bool


class Wrote(NamedTuple):
    """A client has written, or keys have been imported, which can happen in any state."""


class Overruled(NamedTuple):
    """Somebody has decided what this server's data is, as by REPLICAOF or FLUSHALL."""


class Serve(NamedTuple):
    """Give the replica the usual answer."""

    replica: str


class Refuse(NamedTuple):
    """Have the replica ask again."""

    replica: str


class Copy(NamedTuple):
    """Take the replica's data, and report ``CopyEnded``."""

    replica: str
    offer: Offer


type Event = Asked | Left | Progress | CopyEnded | Wrote | Overruled | Tick
type Action = Serve | Refuse | Copy


class Guard:
    """Decides whom a restarted primary serves. It is closed until one of its ``open`` methods."""

    def __init__(self, copy_timeout_ms: int = 0) -> None:
        self.state = State.CLOSED
        self.deadline_ms = NEVER
        self._copy_timeout_ms = copy_timeout_ms
        self._started_ms = 0
        self._is_new = False  # an offer outweighs the writes of clients
        self.has_writes = False
        self._has_served = False  # a replica may have confirmed those writes
        self._awaited: set[str] | None = None  # the replicas that have yet to ask; None if unknown
        self._best: Copy | None = None

    def open_incomplete(self, now_ms: int, replicas: set[str]) -> None:
        """Begin after a start with incomplete files. ``replicas`` are those of the record."""
        self.state = State.WATCHING
        if replicas:
            self._awaited = set(replicas)
            self._enter(State.WAITING, now_ms + WAIT_MS)

    def open_new(self, now_ms: int) -> None:
        """Begin after a start without files: a first start, or one after losing the folder."""
        self._started_ms, self._is_new = now_ms, True
        self.state, self.deadline_ms = State.NEW, now_ms + NEW_MS

    def step(self, now_ms: int, event: Event) -> list[Action]:
        """Process an event, and return what the server has to do."""
        match event:
            case Asked():
                return self._on_asked(now_ms, event)
            case Tick() if now_ms >= self.deadline_ms:
                return self._on_deadline(now_ms)
            case Left() if self._best is not None and self._best.replica == event.replica:
                self._best = None
                if self._awaited is not None:
                    self._awaited.add(event.replica)
            case Progress() if self.state is State.COPYING:
                self.deadline_ms = now_ms + self._copy_timeout_ms
            case CopyEnded() if self.state is State.COPYING:
                self._on_copy_ended(now_ms, ok=event.ok)
            case Wrote():
                self.has_writes = True
                return self._close() if self._is_too_late() else []
            case Overruled():
                return self._close()
        return []

    def _on_asked(self, now_ms: int, asked: Asked) -> list[Action]:
        if asked.offer is not None and self.state in SERVING and self.state is not State.CLOSED:
            self._awaited = None
            self._enter(State.WAITING, now_ms + OTHERS_MS)
        actions = self._hear(now_ms, asked) if self.state in (State.WAITING, State.HOLDING) else []
        is_chosen = any(
            isinstance(each, Copy) and each.replica == asked.replica for each in actions
        )
        if is_chosen or (self._best is not None and self._best.replica == asked.replica):
            return actions
        if self.state not in SERVING:
            return [*actions, Refuse(asked.replica)]
        is_new = self.state in (State.NEW, State.DOUBTING)
        if asked.is_doubtful and is_new and now_ms < self._started_ms + DOUBT_MS:
            self._enter(State.DOUBTING, self._started_ms + DOUBT_MS)
            return [Refuse(asked.replica)]
        self._has_served = True
        if self._is_too_late():
            self._close()
        return [Serve(asked.replica)]

    def _hear(self, now_ms: int, asked: Asked) -> list[Action]:
        """Keep the better offer, and end the wait if this replica was the last to ask."""
        actions: list[Action] = []
        best = self._best
        if best is not None and best.replica == asked.replica:
            best = self._best = None  # It has connected again.
        if asked.offer is not None and (best is None or asked.offer > best.offer):
            actions += [] if best is None else [Refuse(best.replica)]
            self._best = Copy(asked.replica, asked.offer)
        if self._awaited is not None:
            self._awaited.discard(asked.replica)
            if not self._awaited:
                actions += self._on_deadline(now_ms)
        return actions

    def _on_deadline(self, now_ms: int) -> list[Action]:
        if self.state is State.COPYING:
            self._on_copy_ended(now_ms, ok=False)
        elif (best := self._best) is not None:
            self._best = self._awaited = None
            self._enter(State.COPYING, now_ms + self._copy_timeout_ms)
            return [best]
        else:
            self._serve_clients(now_ms)
        return []

    def _on_copy_ended(self, now_ms: int, *, ok: bool) -> None:
        if ok:  # A later replica may have still more.
            self._is_new = self.has_writes = False
            self._enter(State.WATCHING)
        else:
            self._enter(State.HOLDING, now_ms + WAIT_MS)

    def _serve_clients(self, now_ms: int) -> None:
        self._is_new = self._is_new and now_ms < self._started_ms + NEW_MS
        if self._is_too_late():
            self._close()
        elif self._is_new:
            self._enter(State.NEW, self._started_ms + NEW_MS)
        else:
            self._enter(State.WATCHING)

    def _is_too_late(self) -> bool:
        """Return whether a copy would undo writes that must stand."""
        return self.has_writes and (self._has_served or not self._is_new)

    def _close(self) -> list[Action]:
        best, self._best = self._best, None
        self._enter(State.CLOSED)
        return [] if best is None else [Refuse(best.replica)]

    def _enter(self, state: State, deadline_ms: int = NEVER) -> None:
        assert state in (*TRANSITIONS[self.state], self.state, State.CLOSED), (self.state, state)
        self.state, self.deadline_ms = state, deadline_ms
