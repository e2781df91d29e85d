"""What a server may serve after each kind of end, and the limits that excuse it.

The base is Redis: a start loads the snapshot or the AOF, as ``files.py`` reads them. The model adds
what clients were promised before a crash, and when a replica's data may come back. With the
settings ``AS_REDIS`` it adds nothing, which runs on Redis confirm.

Where several outcomes are right, the model lists them, and goes on from the one that was observed.
"""

import enum
from collections import defaultdict
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import NamedTuple

from tests.soak.restarts.files import (
    EMPTY,
    SNAPSHOT,
    Data,
    Files,
    aof_data,
    aof_parts,
    snapshot_data,
)
from tests.soak.restarts.rules import Excuse
from tests.soak.restarts.steps import SERVERS

FSYNC_S = 2.2
"""After this time, ``appendfsync everysec`` has made a write durable."""


type Outcomes = dict[Data, Excuse]


class Journal(enum.Enum):
    """Whether a running server owes its clients a journal."""

    YES = enum.auto()
    PERHAPS = enum.auto()
    NO = enum.auto()


class Gap(enum.Enum):
    """Why a server's files may lack writes that a replica has."""

    REBOOT = enum.auto()
    BARE = enum.auto()  # it had neither a working journal nor a working AOF


class Unsaved(NamedTuple):
    """The data at a crash, which counts as long as the snapshot is one of ``bases``."""

    bases: frozenset[bytes | None]
    outcomes: Outcomes
    is_promised: bool  # otherwise the snapshot alone is right too


@dataclass(frozen=True)
class Past:
    """What has happened to a folder. A copy of the folder takes this along."""

    unsaved: tuple[Unsaved, ...] = ()
    bases: frozenset[bytes | None] = frozenset()  # the last snapshots that its server knew
    crashed_on: frozenset[tuple[str, int]] = frozenset()  # the machine, and the number of its boot
    gap: Gap | None = None
    log: str = ""  # "journal" or "aof", if that had every write at the crash
    lacks_log: bool = False  # an operator has removed that log, and no start has finished since
    is_lost: bool = False
    has_act: bool = False  # an operator has decided on its data, and no replica has followed yet
    is_reset: bool = False  # the snapshot was restored or removed, perhaps without a difference

    def without_promise(self) -> Past:
        """Return this past for a folder whose journal may be gone."""
        return replace(self, unsaved=tuple(u._replace(is_promised=False) for u in self.unsaved))


@dataclass
class Switches:
    """The AOFs that ``CONFIG SET appendonly no`` has ended, each with the later snapshots."""

    perhaps: dict[tuple[bytes, ...], set[bytes]] = field(default_factory=dict)
    surely: set[tuple[tuple[bytes, ...], bytes]] = field(default_factory=set)  # by that process


def merged(*several: Outcomes) -> Outcomes:
    """Return all outcomes. One that needs no excuse in some way needs none."""
    result: Outcomes = {}
    for outcomes in several:
        for data, excuse in outcomes.items():
            if result.get(data) is not Excuse.NONE:
                result[data] = excuse
    return result


def exactly(*several: Data) -> Outcomes:
    """Return outcomes that need no excuse."""
    return dict.fromkeys(several, Excuse.NONE)


@dataclass
class Server:
    """What the judge knows of one machine and its server."""

    name: str
    files: Files = field(default_factory=dict)  # after the last step
    past: Past = field(default_factory=Past)
    boots: int = 0
    is_full: bool = False
    must_keep: Data = EMPTY  # keys that it no longer serves, and may not destroy

    is_up: bool = False
    is_away: bool = False
    away_s: float = 0  # since when
    settings: frozenset[str] = frozenset()
    journal: Journal = Journal.NO
    began_journal: bool = False  # at its start, and no CONFIG SET has ended it
    has_whole_aof: bool = False  # since its start
    switched_off: tuple[bytes, ...] = ()  # the AOF that this process has ended
    was_full: bool = False  # while this process ran
    may_refuse: bool = False  # as Redis does after an error of the AOF or a save
    base: bytes | None = None  # the snapshot that it found or wrote last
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

    @property
    def keeps(self) -> bool:
        """Whether it must keep data that loses."""
        is_able = self.persists and not self.was_full
        return is_able and "no-protection" not in self.settings

    def on_redis(self) -> Data:
        """Return what Redis would load from the folder."""
        return (aof_data if self.has_aof else snapshot_data)(self.files) or EMPTY

    def start(self, settings: frozenset[str], switches: Switches) -> None:
        """Begin a process, and set ``outcomes`` to what it may find in its files."""
        self.settings = settings
        self.outcomes = self._loaded(switches)
        if self.interrupted and self.interrupted[0] == settings:
            self.outcomes = self.interrupted[1]
        self.is_up, self.interrupted = True, None
        self.served, self.saved_at, self.switched_off = [], 0, ()
        self.base = self.files.get(SNAPSHOT)
        self.began_journal = self.saves and not settings & {"aof", "no-journal"}
        self.journal = Journal.YES if self.began_journal else Journal.NO
        self.has_whole_aof = self.has_aof
        self.was_full = self.may_refuse = False
        if self.is_full:
            self.fill()
        past, gap = self.past, self.past.gap
        if past.crashed_on - {(self.name, self.boots)}:
            gap = gap or Gap.REBOOT
        is_lost = past.is_lost and EMPTY in self.outcomes
        self.past = replace(past, gap=gap if self.base in past.bases else None, is_lost=is_lost)

    def _loaded(self, switches: Switches) -> Outcomes:
        on_redis = exactly(self.on_redis())
        snapshot = self.files.get(SNAPSHOT)
        counted = [each for each in self.past.unsaved if self.persists and snapshot in each.bases]
        unsaved = merged(*(each.outcomes for each in counted))
        if self.past.is_reset:
            unsaved = {d: Excuse.NONE if d in on_redis else Excuse.KILL for d in unsaved}
        ours = unsaved
        if not counted or not all(each.is_promised for each in counted):
            ours = merged(exactly(snapshot_data(self.files) or EMPTY), unsaved)
        if not self.has_aof:
            return ours
        if "no-protection" in self.settings:
            return on_redis
        ours = {data: Excuse.NONE if data in on_redis else Excuse.NO_AOF for data in ours}
        aof = aof_parts(self.files)
        if not aof or (aof, snapshot) in switches.surely:
            return ours
        if aof in switches.perhaps and (counted or snapshot in switches.perhaps[aof]):
            return merged(on_redis, ours)
        return on_redis

    def observe(self, data: Data, now_s: float) -> None:
        """Go on from the data that the server was seen to serve."""
        if not self.served:
            past = self.past.without_promise() if self.persists else self.past
            unsaved = () if self.began_journal and not self.was_full else past.unsaved
            self.past = replace(past, unsaved=unsaved, is_reset=False, lacks_log=False)
        self.served += [(now_s, each) for each in self.passed]
        if not self.served or data != self.data:
            self.served.append((now_s, data))
        self.outcomes, self.passed = exactly(data), []
        self.must_keep -= data

    def note_save(self, files: Files) -> None:
        """Note that the server has written the snapshot in ``files``."""
        self.base, saved = files.get(SNAPSHOT), snapshot_data(files)
        found = [index for index, (_, data) in enumerate(self.served) if data == saved]
        self.saved_at = found[-1] if found else self.saved_at
        if self.began_journal and not self.is_full:
            self.journal = Journal.YES

    def fill(self) -> None:
        """Note that the disk is full."""
        self.is_full = True
        if self.is_up:
            self.was_full = True
            self.has_whole_aof = False
            self.may_refuse |= bool(self.settings & {"aof", "disk-sync"})
            self.pause_journal()

    def pause_journal(self) -> None:
        """Note that the journal may lack the next writes."""
        if self.journal is Journal.YES:
            self.journal = Journal.PERHAPS

    def at_crash(self, cut_s: float | None, first: int = 0) -> Outcomes:
        """Return what a log of the writes may hold after a kill, or a power cut at ``cut_s``."""
        unsynced = []
        if cut_s is not None and "always" not in self.settings:
            pairs = pairwise([*self.served[first:], (cut_s, EMPTY)])
            unsynced = [data for (_, data), (end_s, _) in pairs if end_s > cut_s - FSYNC_S]
        return merged(dict.fromkeys(unsynced, Excuse.POWER_CUT), self.outcomes)

    def crashed(self, files: Files, cut_s: float | None) -> Past:
        """Return the past that the folder has if the process ends now, and leaves ``files``."""
        past = self.past
        bases = {self.base}
        if files.get(SNAPSHOT) != self.files.get(SNAPSHOT):
            bases.add(files.get(SNAPSHOT))
        unsaved = past.unsaved
        if self.journal is not Journal.NO:
            outcomes = self.at_crash(cut_s, self.saved_at)
            if self.journal is Journal.PERHAPS:
                earlier = (data for _, data in self.served[self.saved_at :])
                outcomes = merged(dict.fromkeys(earlier, Excuse.PAUSED), outcomes)
            unsaved += (Unsaved(frozenset(bases), outcomes, self.journal is Journal.YES),)
        log = "journal" if self.journal is Journal.YES else "aof" if self.has_whole_aof else ""
        gap = Gap.REBOOT if past.lacks_log else past.gap  # A new log hides that the old one went.
        return replace(
            past,
            unsaved=unsaved,
            bases=frozenset(bases),
            crashed_on=frozenset({(self.name, self.boots)}),
            gap=gap if log else Gap.BARE,
            log=log if self.served else past.log,
        )

    def stopped(self, files: Files, *, is_nosave: bool) -> Past:
        """Return the past that the folder has after an orderly stop."""
        past = replace(self.past, bases=frozenset({files.get(SNAPSHOT)}), crashed_on=frozenset())
        if self.saves:
            past = replace(past, unsaved=())
        elif not self.has_aof or self.was_full:
            past = replace(past, gap=Gap.BARE, bases=past.bases | {self.base})
        return replace(past, has_act=True) if is_nosave else past

    def forget(self, keys: Data) -> None:
        """Note that clients have deleted keys, which no earlier journal may bring back."""
        unsaved = []
        for each in self.past.unsaved:
            revived = keys - (snapshot_data(self.files) or EMPTY)
            left = {data: excuse for data, excuse in each.outcomes.items() if not data & revived}
            unsaved.append(Unsaved(each.bases, left, each.is_promised and left == each.outcomes))
        self.past = replace(self.past, unsaved=tuple(unsaved))


class Pair:
    """What the judge knows of both servers together. A lone server's replica never starts."""

    def __init__(self) -> None:
        self.servers = {name: Server(name) for name in SERVERS}
        self.primary, self.replica = self.servers.values()
        self.switches = Switches()
        self.deleted: set[str] = set()  # by clients, ever
        self.earlier: defaultdict[Data, set[Data]] = defaultdict(set)  # what has led to some data
        self.is_routine = True
        self.is_linked = False  # after the last step
        self.is_in_step = False  # the replica has got every write of the running primary
        self.owed: Outcomes = {}  # the primary's data at its end, if the replica was in step
        self.has_lost_writes = False  # a client has written before the replica could answer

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
