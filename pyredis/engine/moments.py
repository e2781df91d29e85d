"""What the parts of a server do beside commands: when, and in which order.

A *part* (eviction, the append-only file, replication, Sentinel) is an object that somebody builds
around an engine. The engine names none of them. A part puts a job into a list as long as it has
something to do there, and takes it out again, so a server pays for no part that is idle:

    Engine.first       at the beginning of a batch, if time has gone on: what has to be known before
                       anybody is served
    Engine.due         at the end of a batch, first: what time or other nodes have brought
    Engine.last        at the end of a batch, after all clients: what is left to do before replies
                       leave, in the order of ``Last``
    Engine.deadlines   when the next batch has to end though nothing comes
    Engine.partings    a client is gone
    Engine.cron_jobs   ``hz`` times a second

``Moments`` has all of them; the engine goes through them.

What may keep commands from running are *gates* (``gates.py``); parts set them in the same way.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from operator import itemgetter
from typing import TYPE_CHECKING, Generic, TypeVar

if TYPE_CHECKING:
    from pyredis.clients.session import Gate, Screen, Session
    from pyredis.keyspace.unit import Feed
    from pyredis.specs.registry import Entry

T = TypeVar("T")
Job = Callable[[], object]

_place = itemgetter(0)


class Due(IntEnum):
    """The order of what is due."""

    LINKS = 0  # to other nodes
    SHUTDOWN = 1  # go, if nothing is left to wait for


class Last(IntEnum):
    """The order of what comes last. It is a contract: each may cause work for those behind it."""

    ACKS = 0  # ask replicas how far they are
    MEMORY = 1  # make room: keys are evicted
    TRACKING = 2  # send clients the keys that have changed
    LOG = 3  # write what the replies confirm; nothing may change data after that
    CONFIG = 4  # write the configuration file, once for the batch


class InOrder(Generic[T]):
    """Things that are wanted at present, in the order of their places: ``now``.

    Whoever goes through ``now`` is not disturbed by a change; it counts from the next time on.
    """

    __slots__ = ("_placed", "now")

    def __init__(self) -> None:
        self._placed: list[tuple[int, T]] = []
        self.now: tuple[T, ...] = ()

    def set(self, place: int, thing: T, wanted: bool) -> bool:
        """Have the thing at that place, or no more; returns whether that is a change. O(things)."""
        entry = place, thing
        if wanted == (entry in self._placed):
            return False
        if wanted:
            self._placed.append(entry)
            self._placed.sort(key=_place)
        else:
            self._placed.remove(entry)
        self.now = tuple([each for _, each in self._placed])
        return True

    def __contains__(self, place: int) -> bool:
        """Whether something is at that place."""
        return any(each == place for each, _ in self._placed)


class Moments:
    """What the parts and the shell have put in, to be called by the engine at its time."""

    def __init__(self) -> None:
        self.gates: InOrder[Gate] = InOrder()
        self.screen_for: Callable[[Session], Screen | None] = lambda session: None
        self.first: list[Job] = []
        self.due: InOrder[Job] = InOrder()
        self.last: InOrder[Job] = InOrder()
        self.deadlines: InOrder[Callable[[], int | None]] = InOrder()
        self.cron_jobs: list[Job] = []
        self.greetings: list[Callable[[Session], None]] = []
        self.partings: list[Callable[[Session], None]] = []
        # Called to report: that a pause is over, that all data are others', for how many ms a
        # command has kept us from listening.
        self.pause_ends: list[Job] = []
        self.replaced: list[Job] = []
        self.stalls: list[Callable[[int], None]] = []
        self.feeds: list[Feed] = []  # who takes the commands that are to be executed elsewhere
        self.flags_of: Callable[[Entry, list[bytes]], frozenset[str]] = _flags_of
        self.make_room: Job = lambda: None  # a unit has brought more than there is room for
        self.poll_clients: Callable[[], None] = lambda: None  # the shell's, for busy scripts
        self.bundle_output: Callable[[Session], None] = lambda session: None  # the shell's, too
        # Raises OSError. ``everything``: even what has its default.
        self.rewrite_config: Callable[..., None] | None = None


def _flags_of(entry: Entry, argv: list[bytes]) -> frozenset[str]:
    """Those of the command, whatever its arguments say."""
    return entry.spec.flags
