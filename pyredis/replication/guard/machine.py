"""The guard's state machine. It has no sockets, clock, disk or dataset.

A primary that knows its files to be incomplete finds the replica with the most data, and copies
that replica before it serves anybody. A replica has an *offer* if it has data that the primary has
lost (``offers.py``). ``TRANSITIONS`` has every change of state.

    state      clients    replicas
    CLOSED     served     served; the guard has ended, or has never begun
    WAITING    paused     refused, while their offers are compared
    COPYING    refused    refused, while the best offer is copied
    HOLDING    refused    refused; the copy has failed, and a failover may promote that replica
    WATCHING   served     served, unless a late replica has an offer

These invariants hold:

1. A copy never undoes a client's write, because the first write closes the guard.
2. No replica that is known to be ahead is erased while the guard is open. The best offer gets no
   answer until it is copied.
3. Every state that makes clients wait has a deadline.
"""

from enum import Enum, auto
from typing import Final, NamedTuple

from pyredis.base.interfaces.machine import Tick
from pyredis.base.timers import NEVER
from pyredis.replication.guard.offers import Offer

# A replica that is refused asks again every second.
WAIT_MS: Final = 4000
OTHERS_MS: Final = 1500  # After a late offer, other replicas get this long to make a better offer.


class State(Enum):
    """See the module's table."""

    CLOSED = auto()
    WAITING = auto()
    COPYING = auto()
    HOLDING = auto()
    WATCHING = auto()


class Trigger(Enum):
    """The events that change the state."""

    LOSS = auto()  # The files are incomplete, and the record names replicas.
    LOSS_ALONE = auto()  # The files are incomplete, and the record names no replica.
    OFFER_CHOSEN = auto()  # The wait for the replicas is over, and a replica has more data.
    NO_OFFER = auto()  # The wait for the replicas is over, and no replica has more data.
    LATE_OFFER = auto()  # A replica with more data has asked after the wait.
    COPY_DONE = auto()
    COPY_FAILED = auto()  # This includes ``repl-timeout`` without progress.
    WRITE = auto()
    OVERRULED = auto()  # Somebody has decided what the data is, as by REPLICAOF or FLUSHALL.


_CLOSING: Final = {Trigger.WRITE: State.CLOSED, Trigger.OVERRULED: State.CLOSED}
_CHOOSING: Final = {Trigger.OFFER_CHOSEN: State.COPYING, Trigger.NO_OFFER: State.WATCHING}
_COPY_ENDING: Final = {Trigger.COPY_DONE: State.WATCHING, Trigger.COPY_FAILED: State.HOLDING}

TRANSITIONS: Final[dict[State, dict[Trigger, State]]] = {
    State.CLOSED: {Trigger.LOSS: State.WAITING, Trigger.LOSS_ALONE: State.WATCHING},
    State.WAITING: {**_CHOOSING, **_CLOSING},
    State.COPYING: {**_COPY_ENDING, **_CLOSING},
    State.HOLDING: {**_CHOOSING, **_CLOSING},
    State.WATCHING: {Trigger.LATE_OFFER: State.WAITING, **_CLOSING},
}

SERVING: Final = (State.WATCHING, State.CLOSED)


class Asked(NamedTuple):
    """A replica has sent PSYNC."""

    replica: str
    offer: Offer | None = None  # None unless the replica has data that this primary has lost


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
    """Decides whom a restarted primary serves. It is closed until ``open``."""

    def __init__(self, copy_timeout_ms: int = 0) -> None:
        self.state = State.CLOSED
        self.deadline_ms = NEVER
        self._copy_timeout_ms = copy_timeout_ms
        self._awaited: set[str] | None = None  # the replicas that have yet to ask; None if unknown
        self._best: Copy | None = None

    def _fire(self, trigger: Trigger, deadline_ms: int = NEVER) -> None:
        """Change the state as the table says. Nothing else changes it."""
        self.state, self.deadline_ms = TRANSITIONS[self.state][trigger], deadline_ms

    def open(self, now_ms: int, replicas: set[str]) -> None:
        """Begin after a start with incomplete files. The record names the ``replicas``."""
        if replicas:
            self._awaited = set(replicas)
            self._fire(Trigger.LOSS, now_ms + WAIT_MS)
        else:
            self._fire(Trigger.LOSS_ALONE)

    def step(self, now_ms: int, event: Event) -> list[Action]:
        """Process an event, and return what the server has to do."""
        is_copying = self.state is State.COPYING
        match event:
            case Asked():
                return self._on_asked(now_ms, event)
            case Left() if self._best is not None and self._best.replica == event.replica:
                self._best = None
                if self._awaited is not None:
                    self._awaited.add(event.replica)
            case Progress() if is_copying:
                self.deadline_ms = now_ms + self._copy_timeout_ms
            case CopyEnded(ok=True) if is_copying:
                self._fire(Trigger.COPY_DONE)  # A later replica may have still more.
            case CopyEnded() if is_copying:
                self._fire(Trigger.COPY_FAILED, now_ms + WAIT_MS)
            case Tick() if now_ms >= self.deadline_ms and is_copying:
                self._fire(Trigger.COPY_FAILED, now_ms + WAIT_MS)
            case Tick() if now_ms >= self.deadline_ms:
                return self._choose(now_ms)
            case Wrote() if self.state is not State.CLOSED:
                return self._close(Trigger.WRITE)
            case Overruled() if self.state is not State.CLOSED:
                return self._close(Trigger.OVERRULED)
        return []

    def _on_asked(self, now_ms: int, asked: Asked) -> list[Action]:
        if self.state is State.WATCHING and asked.offer is not None:
            self._awaited = None
            self._fire(Trigger.LATE_OFFER, now_ms + OTHERS_MS)
        actions = self._hear(now_ms, asked) if self.state in (State.WAITING, State.HOLDING) else []
        offers = [action for action in (*actions, self._best) if isinstance(action, Copy)]
        if any(offer.replica == asked.replica for offer in offers):
            return actions  # The replica is being copied, or has the best offer so far.
        return [*actions, Serve(asked.replica) if self.state in SERVING else Refuse(asked.replica)]

    def _hear(self, now_ms: int, asked: Asked) -> list[Action]:
        """Keep the better offer, and end the wait if this replica was the last to ask."""
        actions: list[Action] = []
        best = self._best
        if best is not None and best.replica == asked.replica:
            best = self._best = None  # The replica has connected again, so its old offer is void.
        if asked.offer is not None and (best is None or asked.offer > best.offer):
            actions += [] if best is None else [Refuse(best.replica)]
            self._best = Copy(asked.replica, asked.offer)
        if self._awaited is not None:
            self._awaited.discard(asked.replica)
            if not self._awaited:
                actions += self._choose(now_ms)
        return actions

    def _choose(self, now_ms: int) -> list[Action]:
        """End the wait: copy the best offer, or serve clients if there is none."""
        best = self._best
        self._best = self._awaited = None
        if best is None:
            self._fire(Trigger.NO_OFFER)
            return []
        self._fire(Trigger.OFFER_CHOSEN, now_ms + self._copy_timeout_ms)
        return [best]

    def _close(self, trigger: Trigger) -> list[Action]:
        best, self._best = self._best, None
        self._fire(trigger)
        return [] if best is None else [Refuse(best.replica)]
