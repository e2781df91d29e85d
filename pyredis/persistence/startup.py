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
from pyredis.persistence.labels import ABSENT, AOF_END, Label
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
        """The names of those files, in order."""
        return tuple(self.heads)


class Folder(NamedTuple):
    """All that a start knows of its folder. An error is a message for the log, or ""."""

    snapshot: Label = Label()
    snapshot_error: str = ""
    is_snapshot_locked: bool = False  # Another server is writing the snapshot and the journal.
    journal: JournalFacts = JournalFacts()
    has_aof: bool = False
    aof_end: str = ""  # the names and sizes of the AOF's files
    aof_error: str = ""
    raft_error: str = ""  # The folder belongs to a member of a Raft group.


class Source(Enum):
    """What a start can load. The values are the words of ``loaded_from`` in INFO."""

    SNAPSHOT = "snapshot"
    JOURNAL = "journal"
    AOF = "aof"


class Next(Enum):
    """How the journal goes on after the load."""

    NOTHING = auto()  # No journal is written, and the files of one stay untouched.
    APPEND = auto()  # It goes on after the loaded files. If it is off, those are deleted.
    REWRITE = auto()  # A base replaces its damaged files.
    SAVE = auto()  # It needs a snapshot to continue, so the start writes one.


class Plan(NamedTuple):
    """What a start does, in this order. With a refusal, it does nothing else."""

    refusal: str = ""
    load: tuple[Source, ...] = ()
    chain: tuple[str, ...] = ()  # the journal's files that count
    begins_aof: bool = False  # A new AOF begins with the loaded data.
    stopped_aof: str = ""  # the end of the AOF in the folder, if it was switched off
    keep: tuple[str, ...] = ()  # the journal's files that go to ``kept``
    delete: tuple[str, ...] = ()  # its files whose writes the loaded data contains
    journal: Next = Next.NOTHING


def plan_start(folder: Folder, config: Config) -> Plan:
    """Return what a server with this configuration does when it starts in this folder."""
    journal = folder.journal if _reads_journal(folder, config) else JournalFacts()
    if refusal := folder.raft_error or journal.error:
        return Plan(refusal)

    # A journal counts only with the very file that it continues, so that a restore takes effect.
    counts = journal.is_stamp_valid and journal.damage is not Damage.BASE
    chain = journal.chain if counts else ()
    has_writes = counts and journal.has_writes

    # CONFIG SET appendonly no notes where the AOF has ended. If it still ends there, it is old.
    heads = (folder.snapshot.head.fields, *(journal.heads[name] for name in chain))
    is_aof_stopped = any(fields.get(AOF_END) == folder.aof_end for fields in heads)
    has_snapshot = folder.snapshot.name != ABSENT or bool(folder.snapshot_error)
    if config.appendonly:
        if config.protect_files and folder.aof_error:
            return Plan(folder.aof_error)
        is_aof_current = not is_aof_stopped if folder.has_aof else not (has_snapshot or has_writes)
        if is_aof_current or not config.protect_files:  # Redis always trusts the AOF.
            return Plan(load=(Source.AOF,))
    if folder.snapshot_error:
        return Plan(folder.snapshot_error)

    # A base has all the data, so the snapshot would only take memory beside it.
    needs_snapshot = has_snapshot and not any(map(is_base, chain))
    load = (Source.SNAPSHOT,) * needs_snapshot + (Source.JOURNAL,) * has_writes
    keep, delete = _set_aside(journal, chain, folder.snapshot.position, config)
    return Plan(
        load=load,
        chain=chain,
        begins_aof=config.appendonly,
        stopped_aof=folder.aof_end if is_aof_stopped else "",
        keep=keep,
        delete=delete,
        journal=_next_step(journal, has_snapshot, config),
    )


def _reads_journal(folder: Folder, config: Config) -> bool:
    """Return whether the journal is this server's. One without save points may share the folder."""
    return bool(config.save) or (config.appendonly and not folder.is_snapshot_locked)


def _set_aside(
    journal: JournalFacts, chain: tuple[str, ...], saved: Position, config: Config
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the journal's files that are kept, and the files that are simply deleted."""
    everything = journal.chain + journal.strays
    if not (config.save or chain):
        return (), ()  # This server will never write a journal, so none is in its way.
    # With ``journal no``, the writes are loaded once more, but will then be in no file.
    is_dropped = not (chain and (config.journal or config.appendonly))
    if journal.damage is not Damage.NONE or (journal.has_writes and is_dropped):
        return everything, ()
    loaded = journal.chain_position if chain and journal.has_writes else saved
    strays = journal.strays_position
    unused = journal.strays if chain else everything
    is_contained = loaded is not None and strays is not None and loaded.contains(strays)
    return ((), unused) if is_contained or not journal.strays else (unused, ())


def _next_step(journal: JournalFacts, has_snapshot: bool, config: Config) -> Next:
    if not (config.save or journal.chain):
        return Next.NOTHING
    if config.appendonly or not config.journal:
        return Next.APPEND
    if not has_snapshot:
        return Next.SAVE
    return Next.REWRITE if journal.damage is Damage.TAIL else Next.APPEND
