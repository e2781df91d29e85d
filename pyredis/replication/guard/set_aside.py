"""Data that has to yield is saved to a file first, where an operator can find it.

If a primary accepts writes before its replica returns, each of them has data that the other lacks.
Only one dataset can go on (``guard.py``), and no rule could merge two lists or counters rightly.
"""

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from pyredis.persistence.store import StoreError, free_name, store

if TYPE_CHECKING:
    from pyredis.persistence.saver import Saver

SET_ASIDE: Final = b"SETASIDE"
"""The code of the error by which a primary asks a replica for this, in answer to PSYNC."""


def has_data(saver: Saver) -> bool:
    """Return whether this server has anything that a snapshot would keep."""
    has_keys = any(db.data for db in saver.engine.ks.dbs)
    return has_keys or bool(saver.functions.texts()) or saver.indexes.saved() is not None


def set_aside(saver: Saver, what: str) -> str:
    """Save the dataset to a new RDB file, and log the result. ``what`` is a singular noun phrase.

    This blocks, like SAVE: the data is about to be replaced, and must work even if no fork does.
    Returns the name of the file, or "" if there is none.
    """
    engine, disk = saver.engine, saver.disk
    config = engine.config
    if disk is None or not has_data(saver):
        return ""
    if config.rdb_del_sync_files and not (config.save or config.appendonly):
        engine.log("warning", f"{what} cannot be kept: rdb-del-sync-files forbids a file.")
        return ""
    name = free_name(disk, f"discarded-{config.port or config.tls_port}.rdb")
    try:
        store(disk, name, f"temp-{name}", saver.chunks(lambda keys: None))
    except StoreError as error:
        engine.log("warning", f"{what} cannot be kept: {error}")
        return ""
    engine.log("warning", f"{what} is about to be replaced, and has been saved as {name}.")
    return name


def keep_snapshot(saver: Saver) -> None:
    """Keep a snapshot that this server has loaded but not written, before a copy replaces it."""
    config, disk = saver.engine.config, saver.disk
    if disk is None or saver.claims.is_snapshot_foreign():
        return
    name, kept = config.dbfilename, ""
    # A link must stay. Without save points, the file may be that of a neighbor that is down.
    if config.save and disk.resolve(name)[0] is disk:
        with suppress(OSError):
            unused = free_name(disk, f"{name}.unused")
            disk.rename(name, unused)
            kept = unused
    if kept := kept or set_aside(saver, f"The data of {name}"):
        saver.engine.log(
            "warning",
            f"{name} may be a backup, and is kept as {kept}. To restore it: stop this node with "
            f"SHUTDOWN, copy it to {name}, move any {config.appenddirname} away, and start.",
        )
