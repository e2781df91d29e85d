"""DEBUG RELOAD and DEBUG LOADAOF: reloading the dataset of a running node from its files."""

import contextlib
from typing import TYPE_CHECKING, Final

from pyredis.persistence.aof.loading import AofLoading
from pyredis.persistence.functions import Policy
from pyredis.persistence.loading import LoadError, Loading
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk
    from pyredis.node.node import DataNode

_NO_DISK: Final = "ERR this server has no disk"


def reload_snapshot(
    node: DataNode, *, save: bool = True, flush: bool = True, merge: bool = False
) -> None:
    """Write the RDB file (if ``save``) and load it. Raises Error on failure.

    Without ``flush``, the file's keys are added to the existing ones. A duplicate key is then an
    error, unless ``merge`` allows replacing it.
    """
    engine = node.engine
    saver = node.saver
    loader = node.loader
    replication = node.replication
    file = saver.place()
    if save and not saver.write_file():
        raise Error("ERR")
    if engine.ks.unit.commands:  # The snapshot has these writes, and the journal would repeat them.
        loader.files.journal.on_data_replaced()
    try:
        with contextlib.closing(file.open()) as source:
            loading = Loading(loader, source)
            while loading.step() is not None:
                pass
            dataset = loader.install_dataset(loading, flush=flush, merge=merge)
    except (LoadError, OSError) as error:
        for line in str(error).split("\n"):
            engine.log("warning", line)
        raise Error("ERR Error trying to load the RDB dump, check server logs.") from error
    if not save:
        replication.break_history("DEBUG RELOAD loaded a file that may differ from the dataset")
        engine.data_replaced()
    elif flush:
        replication.propagate_expired(dataset.expired_keys)
    engine.log("warning", "DB reloaded by DEBUG RELOAD")


def reload_aof(node: DataNode) -> None:
    """Flush the AOF buffer to disk, then reload the whole dataset from the AOF.

    On failure, restores the previous dataset and raises Error.
    """
    engine = node.engine
    saver = node.saver
    aof = node.aof
    folder = aof.files.folder
    if folder is None:
        raise Error(_NO_DISK)
    if engine.ks.unit.depth:
        raise Error("ERR DEBUG LOADAOF cannot be part of a transaction")
    if refusal := saver.locks.lock_aof():  # Loading may truncate the AOF.
        raise Error(f"ERR {refusal}")
    with engine.replacing_data():
        _replay_aof(node, folder)
    if not aof.on:
        node.replication.break_history(
            "DEBUG LOADAOF loaded an AOF that may differ from the dataset"
        )
        engine.data_replaced()
    saver.reset_changes()
    engine.log("warning", "Append Only File loaded by DEBUG LOADAOF")


def _replay_aof(node: DataNode, folder: Disk) -> None:
    engine = node.engine
    loader = node.loader
    aof = node.aof
    dbs = node.engine.ks.dbs
    restore_functions = loader.functions.undo()
    indexes = loader.indexes.saved()
    engine.local_writes.begin_stream()  # replaying the AOF is not a local write
    contents = [db.clear() for db in dbs]
    try:
        aof.feed.flush_and_sync()
        aof.files.read()
        if aof.files.manifest.empty:
            raise Error("ERR There is no append-only file to load.")
        loader.functions.put_all([], Policy.FLUSH)
        loading = AofLoading(loader, folder, aof.files.manifest.names)
        loader.set_loading(loading)  # clients may be served during a slow script in the AOF
        while loading.step() is not None:
            pass
    except BaseException as error:
        for db, (data, expires) in zip(dbs, contents, strict=True):
            db.adopt(data, expires)
        restore_functions()
        loader.indexes.restore(indexes)
        if not isinstance(error, (LoadError, OSError)):
            raise
        for line in str(error).split("\n"):
            engine.log("warning", line)
        raise Error("ERR Error trying to load the AOF files, check server logs.") from error
    finally:
        engine.local_writes.end_stream()
        loader.set_loading(None)
