"""Collects the facts from which a start is planned (``startup.py``). It changes no file."""

from typing import TYPE_CHECKING, Final

from pyredis.persistence.journal import files, stamp
from pyredis.persistence.metadata import SnapshotMetadata, metadata_of, position_of
from pyredis.persistence.startup import Folder, JournalFacts

if TYPE_CHECKING:
    from pyredis.persistence.aof.files import AofFiles
    from pyredis.persistence.saver import RdbFile, Saver

RAFT_FOLDER: Final = "raft"  # A member of a Raft group keeps its data in this folder of ``dir``.
_UNREAD: Final = "unread"  # This stands in for the ID of a snapshot that nothing will refer to.


def inspect_folder(saver: Saver, aof: AofFiles) -> Folder:
    """Return what the server's folder holds. ``aof`` must have read its manifest."""
    config, snapshot = saver.engine.config, saver.place()
    metadata, snapshot_error = _inspect_snapshot(saver)
    has_aof, aof_error = aof.inspect()
    return Folder(
        snapshot=metadata,
        snapshot_error=snapshot_error,
        is_snapshot_locked=config.appendonly and saver.locks.is_snapshot_foreign(),
        journal=_inspect_journal(snapshot, metadata),
        has_aof=has_aof,
        aof_end=aof.end(),
        aof_error=aof_error,
        raft_error=_inspect_raft(saver),
    )


def _inspect_snapshot(saver: Saver) -> tuple[SnapshotMetadata, str]:
    config, snapshot = saver.engine.config, saver.place()
    assert saver.disk is not None
    if not config.dbfilename:  # People use an empty name to keep Redis from loading anything.
        return SnapshotMetadata(), ""
    folder, name = saver.disk.resolve(config.dbfilename)
    if config.protect_files and folder is not saver.disk and not folder.exists(name):
        return SnapshotMetadata(), (
            f"{config.dbfilename} is a link to {name} in {folder.folder}, which does not exist. "
            "Mount its disk. To start without it, remove the link, or start once with "
            "protect-files no."
        )
    try:
        if config.notes_positions or files.all_files(snapshot):
            return metadata_of(*snapshot), ""
        # Only check that the file can be read. If Redis wrote it, its metadata would cost a hash of
        # the whole file.
        snapshot.open().close()
    except FileNotFoundError:
        return SnapshotMetadata(), ""
    except OSError as error:
        return SnapshotMetadata(), (
            f"Fatal error: can't open the RDB file {config.dbfilename} for reading: "
            f"{error.strerror}"
        )
    return SnapshotMetadata(_UNREAD), ""


def _inspect_journal(snapshot: RdbFile, metadata: SnapshotMetadata) -> JournalFacts:
    if not (names := files.all_files(snapshot)):
        return JournalFacts()
    try:
        chain = files.chain(snapshot, metadata.name)
        strays = tuple(name for name in names if name not in chain)
        return JournalFacts(
            heads=chain,
            # Finding the position reads the files, and it is needed only to judge the strays.
            chain_position=position_of(snapshot.disk, list(chain)) if strays else None,
            has_writes=files.has_writes(snapshot, list(chain)),
            strays=strays,
            strays_position=position_of(snapshot.disk, strays),
            is_stamp_valid=not chain or stamp.is_valid(snapshot, metadata.name),
        )
    except OSError as error:
        return JournalFacts(
            error=f"Can't read the journal: {error}. It has the writes since the last snapshot. "
            f"Give this user access to it, or delete {snapshot.name}.journal* to do without them."
        )


def _inspect_raft(saver: Saver) -> str:
    disk = saver.disk
    if disk is None or not disk.sub(RAFT_FOLDER).exists("log"):
        return ""
    return (
        f"{disk.folder} belongs to a member of a Raft group. Start it with raft-nodes, or use "
        "another dir. To leave the group with its data, run SAVE on it and copy the RDB file."
    )
