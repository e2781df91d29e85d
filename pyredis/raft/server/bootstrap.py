"""Bootstrapping a new group from existing data: an RDB file, or the files of one member.

Every new member gets the same snapshot, and a log that begins behind it. To the members, this looks
like a group that has run before, so a majority of them is enough for the first election. The group
has a new ID, with which it refuses the members of the old one.

Membership never changes while a group serves. ``etcdutl snapshot restore`` has the same design.
"""

import contextlib
import errno
from dataclasses import dataclass
from random import Random
from typing import TYPE_CHECKING, Final

from pyredis.engine.engine import Engine
from pyredis.node.node import DataNode
from pyredis.persistence.loading import LoadError, Loading
from pyredis.persistence.store import store
from pyredis.raft.rules import Raft
from pyredis.raft.server.commands import command_table
from pyredis.raft.server.node import RaftNode
from pyredis.raft.server.storage import Metadata, Storage, snapshot_name

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from pyredis.base.interfaces.system import Clock, Disk, Input
    from pyredis.base.log_levels import LogLevel
    from pyredis.config.config import Config

_FIRST_TERM: Final = 1
# An old member that has only entry 1 does not know its group's ID yet. Its log must not match.
_SNAPSHOT_INDEX: Final = 2


@dataclass(frozen=True)
class Source:
    """Data that has been loaded into a server without sockets or files."""

    node: DataNode
    warnings: tuple[str, ...]  # what the loader has warned of, such as data that was left out
    written_s: int | None = None  # the Unix time at which an RDB file was written, if it says so

    @property
    def keys(self) -> int:
        """The number of keys in all databases, including those that have expired."""
        return sum(len(db.data) for db in self.node.engine.ks.dbs)

    def chunks(self) -> Iterator[bytes]:
        """Yield the data as an RDB file with a checksum."""
        return self.node.saver.chunks(report=lambda keys: None)


def _new_engine(config: Config, clock: Clock, warnings: list[str]) -> Engine:
    def log(level: LogLevel, text: str) -> None:
        if level == "warning":
            warnings.append(text)

    engine = Engine(config, clock, Random(0), command_table(), log)
    engine.begin_batch()
    return engine


def load_rdb(file: Input, config: Config, clock: Clock) -> Source:
    """Load an RDB file. The first leader will delete its expired keys. Raises LoadError."""
    warnings: list[str] = []
    node = DataNode(_new_engine(config, clock, warnings))
    loading = Loading(node.loader, file, keeps_expired=True)
    while loading.step() is not None:
        pass
    written = node.loader.install_dataset(loading).aux.get(b"ctime", b"")
    if loading.rest or file.read(1):
        raise LoadError("more data follows the snapshot, as in an append-only file")
    return Source(node, tuple(warnings), int(written) if written.isdigit() else None)


def load_member(storage: Storage, config: Config, clock: Clock) -> Source:
    """Load a member's snapshot, and apply its whole log. Changes no file. Raises LoadError.

    A member learns of a commit later than the client does. So the entries after its commit index
    may hold acknowledged writes, and are applied too.
    """
    warnings: list[str] = []
    engine = _new_engine(config, clock, warnings)
    node = RaftNode(engine, storage, storage.me, Raft)
    dataset = node.service.dataset
    last_index = storage.log.last_index
    dataset.rebuild()
    while engine.exit_status is None:
        if dataset.applied_index == last_index and not dataset.is_loading:
            return Source(node, tuple(warnings))
        dataset.advance(last_index)
    raise LoadError(f"the member {dataset.failure}")


def write_member(
    folder: Disk, me: str, members: tuple[str, ...], group_id: str, snapshot: Iterable[bytes]
) -> None:
    """Create the files of a new member in an empty folder. Raises OSError or StoreError."""
    with contextlib.closing(Storage(folder, me, members)) as storage:
        store(folder, snapshot_name(_SNAPSHOT_INDEX), "temp-bootstrap.rdb", snapshot)
        storage.current_term = _FIRST_TERM
        storage.adopt(_SNAPSHOT_INDEX, _FIRST_TERM)
        if not storage.flush(Metadata(group_id, is_recovered=True, commit_index=_SNAPSHOT_INDEX)):
            raise OSError(errno.EIO, storage.error)
