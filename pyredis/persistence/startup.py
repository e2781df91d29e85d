"""The plan of a start: what it loads, what it keeps, and when it refuses to start.

``inspection.py`` reads the folder, ``plan_start`` decides, and ``loader.py`` carries the plan out.
The decision is a pure function, so it can be read and tested as a table:

    appendonly   the folder has                          the start loads
    no           anything                                the snapshot, and then its journal
    yes          an AOF that is in use                   the AOF
    yes          no AOF, or one that was switched off    the snapshot and its journal, for a new AOF

These invariants hold:

1. If a start cannot know what somebody meant, it loads what Redis would load.
2. A journal's writes that are not loaded are kept, unless the loaded data contains them.
3. A start that cannot read its files is refused. Nothing is deleted until the data is loaded.

Damage shows only during the load. The loader then adds it to the facts, and plans again.
"""

from enum import Enum, auto
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from pyredis.persistence.journal.files import Heads, is_base
from pyredis.persistence.metadata import ABSENT, AOF_END, SnapshotMetadata
from pyredis.persistence.position import UNWRITTEN, Position

if TYPE_CHECKING:
    from pyredis.config.config import Config


class Damage(Enum):
    """What the loader has found wrong with the journal."""

    NONE = auto()
    TAIL = auto()  # The writes up to some point were replayed.
    BASE = auto()  # Nothing was replayed.


class JournalFacts(NamedTuple):
    """The journal's files beside the snapshot. A position is None if it is unknown."""

    heads: Heads = MappingProxyType({})  # the files that continue the snapshot's content
    chain_position: Position | None = UNWRITTEN
    has_writes: bool = False  # The chain has more than its first lines.
    strays: tuple[str, ...] = ()  # the other files, such as those of another snapshot
    strays_position: Position | None = UNWRITTEN
    is_stamp_valid: bool = True  # False after a restore (``journal/stamp.py``)
    damage: Damage = Damage.NONE
    error: str = ""  # why the files cannot be read

    @property
    def chain(self) -> tuple[str, ...]:
        """The names of the files that continue the snapshot, in order."""
        return tuple(self.heads)


class Folder(NamedTuple):
    """All that a start knows of its folder. An error is a message for the log, or ""."""

    snapshot: SnapshotMetadata = SnapshotMetadata()
    snapshot_error: str = ""
    is_snapshot_locked: bool = False  # Another server is writing the snapshot and the journal.
    journal: JournalFacts = JournalFacts()
    has_aof: bool = False
    aof_end: str = ""  # the names and sizes of the AOF's files
    aof_error: str = ""
    raft_error: str = ""  # The folder belongs to a member of a Raft group.

    @property
    def has_snapshot(self) -> bool:
        """Whether there is a snapshot, even one that cannot be read."""
        return self.snapshot.name != ABSENT or bool(self.snapshot_error)


class Source(Enum):
    """What a start can load. The values are the words of ``loaded_from`` in INFO."""

    SNAPSHOT = "snapshot"
    JOURNAL = "journal"
    AOF = "aof"


class JournalAction(Enum):
    """How the journal goes on after the load."""

    NOTHING = auto()  # No journal is written, and existing journal files stay untouched.
    APPEND = auto()  # The journal continues the loaded files.
    END = auto()  # The journal's files are deleted, since they would miss all later writes.
    REWRITE = auto()  # A base replaces the journal's damaged files.
    SAVE = auto()  # The start writes a snapshot, because a journal must continue a snapshot.


class Plan(NamedTuple):
    """What a start does, in this order. With a refusal, it does nothing else."""

    refusal: str = ""
    load: tuple[Source, ...] = ()
    chain: tuple[str, ...] = ()  # the journal's files that count
    begins_aof: bool = False  # A new AOF begins with the loaded data.
    stopped_aof: str = ""  # the end of the AOF in the folder, if it was switched off
    keep: tuple[str, ...] = ()  # the journal's files that go to ``kept``
    delete: tuple[str, ...] = ()  # the journal's files whose writes the loaded data contains
    journal: JournalAction = JournalAction.NOTHING


def plan_start(folder: Folder, config: Config) -> Plan:
    """Return what a server with this configuration does when it starts in this folder."""
    journal = folder.journal if _reads_journal(folder, config) else JournalFacts()
    if refusal := folder.raft_error or journal.error:
        return Plan(refusal)

    # A journal counts only with the very file that it continues, so that a restore takes effect.
    counts = journal.is_stamp_valid and journal.damage is not Damage.BASE
    chain = journal.chain if counts else ()
    replays = counts and journal.has_writes
    stopped_aof = _stopped_aof(folder, chain)

    if config.appendonly:
        if not config.protect_files:  # Redis trusts the AOF, even if there is none.
            return Plan(load=(Source.AOF,))
        if folder.aof_error:
            return Plan(folder.aof_error)
        if folder.has_aof and not stopped_aof:
            return Plan(load=(Source.AOF,))
        if not (folder.has_aof or folder.has_snapshot or replays):  # The folder is new.
            return Plan(load=(Source.AOF,))
    if folder.snapshot_error:
        return Plan(folder.snapshot_error)

    load = []
    # A base has all the data, so the snapshot would only take memory beside it.
    if folder.has_snapshot and not any(map(is_base, chain)):
        load.append(Source.SNAPSHOT)
    if replays:
        load.append(Source.JOURNAL)
    keep, delete = _set_aside(journal, chain, folder.snapshot.position, config)
    return Plan(
        load=tuple(load),
        chain=chain,
        begins_aof=config.appendonly,
        stopped_aof=stopped_aof,
        keep=keep,
        delete=delete,
        journal=_next_step(journal, folder.has_snapshot, config),
    )


def _reads_journal(folder: Folder, config: Config) -> bool:
    """Return whether the journal in the folder belongs to this server.

    A server without save points writes no journal, and may share the folder with a server that
    does.
    """
    return bool(config.save) or (config.appendonly and not folder.is_snapshot_locked)


def _stopped_aof(folder: Folder, chain: tuple[str, ...]) -> str:
    """Return the end of the AOF if it has not grown since CONFIG SET appendonly no, or else "".

    After that command, the snapshot and the journal note where the AOF has ended.
    """
    heads = [folder.snapshot.head.fields, *(folder.journal.heads[name] for name in chain)]
    is_noted = any(fields.get(AOF_END) == folder.aof_end for fields in heads)
    return folder.aof_end if is_noted else ""


def _set_aside(
    journal: JournalFacts, chain: tuple[str, ...], saved: Position, config: Config
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the journal's files that are kept, and the files that are simply deleted."""
    if not (config.save or chain):
        return (), ()  # This server will write no journal, so the old files are not in its way.
    # The chain's writes live on only if they are loaded, and a journal or an AOF follows.
    lives_on = bool(chain) and (config.journal or config.appendonly)
    if journal.damage is not Damage.NONE or (journal.has_writes and not lives_on):
        return journal.chain + journal.strays, ()
    unused = journal.strays if chain else journal.chain + journal.strays
    loaded = journal.chain_position if journal.has_writes else saved
    if journal.strays and not _contains(loaded, journal.strays_position):
        return unused, ()
    return (), unused


def _contains(position: Position | None, other: Position | None) -> bool:
    return position is not None and other is not None and position.contains(other)


def _next_step(journal: JournalFacts, has_snapshot: bool, config: Config) -> JournalAction:
    if not (config.save or journal.chain):
        return JournalAction.NOTHING
    if config.appendonly or not config.journal:
        return JournalAction.END
    if not has_snapshot:
        return JournalAction.SAVE
    return JournalAction.REWRITE if journal.damage is Damage.TAIL else JournalAction.APPEND
