"""What users can expect a server to serve after each kind of end.

The base is Redis: a start loads the snapshot or the AOF, as ``files.py`` reads them. The model adds
three expectations, and ``waivers.py`` has their limits:

1. After a crash, a server with save points has every write that it had acknowledged.
2. If an operator has since replaced or deleted the snapshot, the start gives Redis' result instead.
3. A primary whose files may lack writes gets them from its replica, until a client writes.

With the settings ``AS_REDIS`` it adds nothing, which runs on Redis confirm. Where several outcomes
are right, the model lists them, and goes on from the one that was observed.
"""

import enum
from collections import Counter, defaultdict
from dataclasses import dataclass, field, replace
from itertools import pairwise

from tests.soak.restarts.files import (
    EMPTY,
    SNAPSHOT,
    Data,
    Files,
    aof_data,
    aof_parts,
    snapshot_data,
)
from tests.soak.restarts.steps import SERVERS
from tests.soak.restarts.waivers import Waiver

FSYNC_S = 2.2
"""After this time, ``appendfsync everysec`` has made a write durable."""

type Outcomes = dict[Data, Waiver | None]
"""The data that is acceptable, each with the waiver that it needs."""

type Listing = tuple[bytes, int] | None
"""What an operator can see of a snapshot: its content, and its modification time in seconds."""


class Journal(enum.Enum):
    """Whether the manual promises that a running server's journal has every write."""

    YES = enum.auto()
    PAUSED = enum.auto()
    NO = enum.auto()


@dataclass(frozen=True)
class Past:
    """What has happened to a folder. A copy of the folder takes this along."""

    bases: frozenset[Listing] = frozenset()  # the last snapshots that its server knew
    unsaved: Outcomes = field(default_factory=dict)  # what a crash has left beyond those
    is_reset: bool = False  # An operator has since replaced or deleted the snapshot.
    is_blurred: bool = False  # All files were touched too, or the server kept running.
    crashed_on: frozenset[tuple[str, int]] = frozenset()  # the machine, and the number of its boot
    gap: Waiver | None = None  # REBOOT or NO_LOG, if the files may lack writes for that reason
    log: str = ""  # "journal" or "aof", if that had every write at the crash
    lacks_log: bool = False  # An operator has removed that log, and no start has finished since.
    has_act: bool = False  # An operator has decided on its data, and no replica has followed yet.

    def settled(self) -> Past:
        """Return this past for a folder in which an earlier crash has left nothing to recover."""
        return replace(self, unsaved={}, is_reset=False, is_blurred=False)

    def waived(self, waiver: Waiver, files: Files) -> Past:
        """Return this past for a folder in which a start may also find the snapshot alone."""
        saved = {snapshot_data(files) or EMPTY: waiver}
        return replace(self, unsaved=merged(saved, self.unsaved)) if self.unsaved else self


@dataclass
class Switches:
    """The AOFs that ``CONFIG SET appendonly no`` has ended, each with the later snapshots."""

    perhaps: dict[tuple[bytes, ...], set[bytes]] = field(default_factory=dict)
    surely: set[tuple[tuple[bytes, ...], bytes]] = field(default_factory=set)  # by that process


def merged(*several: Outcomes) -> Outcomes:
    """Return all outcomes. One that needs no waiver in some way needs none."""
    result: Outcomes = {}
    for outcomes in several:
        for data, waiver in outcomes.items():
            if data not in result or result[data]:
                result[data] = waiver
    return result


def exactly(*several: Data) -> Outcomes:
    """Return outcomes that need no waiver."""
    return dict.fromkeys(several)


@dataclass
class Server:
    """What the judge knows of one machine and its server."""

    name: str
    files: Files = field(default_factory=dict)  # after the last step
    listing: Listing = None  # of the snapshot among them
    past: Past = field(default_factory=Past)
    boots: int = 0
    is_full: bool = False
    must_keep: Data = EMPTY  # keys that it no longer serves, and may not destroy

    is_up: bool = False
    is_away: bool = False
    away_s: float = 0  # since when
    started_with: frozenset[str] = frozenset()  # the settings of its configuration file
    settings: frozenset[str] = frozenset()  # after CONFIG SET
    journal: Journal = Journal.NO
    switched_off: tuple[bytes, ...] = ()  # the AOF that this process has ended
    was_full: bool = False  # while this process ran
    may_refuse: bool = False  # as Redis does after an error of the AOF or a save
    base: Listing = None  # the snapshot that it found or wrote last
    outcomes: Outcomes = field(default_factory=dict)  # what it may serve after the current step
    snapshots: set[Data | None] = field(default_factory=set)  # what its snapshot may then have
    aofs: set[Data | None] = field(default_factory=set)  # and its AOF, unless that is on
    served: list[tuple[float, Data]] = field(default_factory=list)  # each with when it began
    passed: list[Data] = field(default_factory=list)  # unseen, during the current step
    saved_at: int = 0  # the index in ``served`` at its last save
    interrupted: tuple[frozenset[str], Outcomes] | None = None  # a start that a crash has ended

    @property
    def data(self) -> Data:
        """The data that it was last seen to serve."""
        return self.served[-1][1] if self.served else EMPTY

    @property
    def saves(self) -> bool:
        """Whether it has save points."""
        return "no-save" not in self.settings

    @property
    def has_aof(self) -> bool:
        """Whether its AOF is on."""
        return "aof" in self.settings

    @property
    def persists(self) -> bool:
        """Whether it has save points or an AOF."""
        return self.saves or self.has_aof

    def on_redis(self) -> Data:
        """Return what Redis would load from the folder."""
        return (aof_data if self.has_aof else snapshot_data)(self.files) or EMPTY

    def start(self, settings: frozenset[str], switches: Switches) -> None:
        """Begin a process, and set ``outcomes`` to what it may find in its files."""
        if self.listing not in self.past.bases:
            self.past = Past(has_act=self.past.has_act)
        elif self.past.crashed_on - {(self.name, self.boots)}:
            self.past = replace(self.past, gap=self.past.gap or Waiver.REBOOT)
        self.settings = self.started_with = settings
        self.outcomes = self._loaded(switches)
        if self.interrupted and self.interrupted[0] == settings:
            self.outcomes = self.interrupted[1]
        self.is_up, self.interrupted = True, None
        self.served, self.saved_at, self.switched_off = [], 0, ()
        self.base, self.journal = self.listing, Journal.NO
        self.was_full = self.may_refuse = False
        self.follow_settings()
        if self.is_full:
            self.fill()

    def follow_settings(self) -> None:
        """Expect a journal of a server with save points, unless it has always had an AOF."""
        if self.settings & {"no-save", "no-journal"}:
            self.journal = Journal.NO
        elif self.journal is Journal.NO and not self.has_aof:
            self.journal = Journal.PAUSED if self.was_full else Journal.YES

    def _loaded(self, switches: Switches) -> Outcomes:
        on_redis, saved = exactly(self.on_redis()), exactly(snapshot_data(self.files) or EMPTY)
        unsaved = self.past.unsaved if self.persists else {}
        if not self.past.is_reset:
            recovered = unsaved or saved
        elif self.past.is_blurred:
            recovered = merged(saved, dict.fromkeys(unsaved, Waiver.UNNOTICED))
        else:
            recovered = saved
        if not self.has_aof:
            return recovered
        if "no-protection" in self.settings:
            return on_redis
        recovered = {data: None if data in on_redis else Waiver.NO_AOF for data in recovered}
        aof, snapshot = aof_parts(self.files), self.files.get(SNAPSHOT)
        if not aof or (aof, snapshot) in switches.surely:
            return recovered
        if aof in switches.perhaps and (unsaved or snapshot in switches.perhaps[aof]):
            return merged(on_redis, recovered)
        return on_redis

    def observe(self, data: Data, now_s: float) -> None:
        """Go on from the data that the server was seen to serve."""
        if not self.served:
            self.past = replace(self.past, lacks_log=False)
            if self.persists and self.was_full:  # It may be unable to move the journal away.
                self.past = self.past.waived(Waiver.PAUSED, self.files)
            elif self.persists:
                self.past = self.past.settled()
        self.served += [(now_s, passed) for passed in self.passed]
        if not self.served or data != self.data:
            self.served.append((now_s, data))
        self.must_keep = self.must_keep.difference(data, *self.passed)
        self.outcomes, self.passed = exactly(data), []

    def note_save(self, files: Files, listing: Listing) -> None:
        """Note that the server has written the snapshot in ``files``."""
        self.base, saved = listing, snapshot_data(files)
        self.past = self.past.settled()
        found = [index for index, (_, data) in enumerate(self.served) if data == saved]
        self.saved_at = found[-1] if found else self.saved_at
        if self.journal is Journal.PAUSED and not self.is_full:
            self.journal = Journal.YES

    def fill(self) -> None:
        """Note that the disk is full."""
        self.is_full = True
        if self.is_up:
            self.was_full = True
            self.may_refuse |= bool(self.settings & {"aof", "disk-sync"})
            self.pause_journal()

    def pause_journal(self) -> None:
        """Note that the journal may lack the next writes."""
        if self.journal is Journal.YES:
            self.journal = Journal.PAUSED

    def at_crash(self, cut_s: float | None, first: int = 0) -> Outcomes:
        """Return what a log of the writes may hold after a kill, or a power cut at ``cut_s``."""
        unsynced = []
        if cut_s is not None and "always" not in self.settings:
            pairs = pairwise([*self.served[first:], (cut_s, EMPTY)])
            unsynced = [data for (_, data), (end_s, _) in pairs if end_s > cut_s - FSYNC_S]
        return merged(dict.fromkeys(unsynced, Waiver.POWER_CUT), self.outcomes)

    def crashed(self, files: Files, listing: Listing, cut_s: float | None) -> Past:
        """Return the past that the folder has if the process ends now, and leaves ``files``."""
        past, bases = self.past, {self.base}
        if listing != self.listing:  # The server has saved at the last moment.
            bases.add(listing)
            past = past.settled()
        if self.journal is not Journal.NO:
            past = replace(past, unsaved=self.at_crash(cut_s, self.saved_at))
        if self.journal is Journal.PAUSED:
            earlier = {data: Waiver.PAUSED for _, data in self.served[self.saved_at :]}
            past = replace(past, unsaved=merged(earlier, past.unsaved)).waived(Waiver.PAUSED, files)
        log = "aof" if "aof" in self.settings & self.started_with and not self.was_full else ""
        if self.journal is Journal.YES:
            log = "journal"
        gap = (
            Waiver.REBOOT if past.lacks_log else past.gap
        )  # A new log hides that the old one went.
        return replace(
            past,
            bases=frozenset(bases),
            crashed_on=frozenset({(self.name, self.boots)}),
            gap=gap if log else Waiver.NO_LOG,
            log=log if self.served else past.log,
        )

    def stopped(self, listing: Listing, *, is_nosave: bool) -> Past:
        """Return the past that the folder has after an orderly stop."""
        past = replace(self.past, bases=frozenset({listing}), crashed_on=frozenset())
        if self.saves or listing != self.base:
            past = past.settled()
        if is_nosave:
            past = replace(past, has_act=True)
            if not self.was_full:  # Otherwise the server cannot note that the stop was deliberate.
                return replace(past, gap=None)
        if not self.saves and (not self.has_aof or self.was_full):
            past = replace(past, gap=Waiver.NO_LOG, bases=past.bases | {self.base})
        return past

    def forget(self, keys: Data) -> None:
        """Note that clients have deleted keys, which no earlier journal may bring back."""
        saved = snapshot_data(self.files) or EMPTY
        unsaved = self.past.unsaved
        left = {data: waiver for data, waiver in unsaved.items() if not data & (keys - saved)}
        if left != unsaved:
            self.past = replace(self.past, unsaved=merged(exactly(saved), left))

    def end_ignored_journal(self, *, is_certain: bool) -> None:
        """Note a FLUSHALL without save points, after which a start loads only the snapshot."""
        if unsaved := self.past.unsaved:
            saved = exactly(snapshot_data(self.files) or EMPTY)
            self.past = replace(self.past, unsaved={} if is_certain else merged(saved, unsaved))


class Pair:
    """What the judge knows of both servers together. A lone server's replica never starts."""

    def __init__(self) -> None:
        self.servers = {name: Server(name) for name in SERVERS}
        self.primary, self.replica = self.servers.values()
        self.switches = Switches()
        self.waivers: Counter[Waiver] = Counter()  # how often each was needed
        self.deleted: set[str] = set()  # by clients, ever
        self.earlier: defaultdict[Data, set[Data]] = defaultdict(set)  # what has led to some data
        self.is_routine = True
        self.is_linked = False  # after the last step
        self.is_in_step = False  # The replica has got every write of the running primary.
        self.owed: Outcomes = {}  # the primary's data at its end, if the replica was in step
        self.has_lost_writes = False  # A client has written before the replica could answer.

    @property
    def may_fail_to_sync(self) -> bool:
        """Whether a full disk may keep the replica from following, so that it tries on and on."""
        primary = self.primary
        needs_disk = primary.was_full and "disk-sync" in primary.settings
        return self.replica.was_full or primary.may_refuse or needs_disk

    def release(self) -> None:
        """Note that the primary need not take the replica's data."""
        self.owed, self.is_in_step = {}, False

    def between(self, old: Data, new: Data) -> list[Data]:
        """Return the data that a replica may pass on its way from ``old`` to ``new``."""
        return [data for data in self.earlier[new] if old in self.earlier[data]]
