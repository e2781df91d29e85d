"""What the data files say about themselves, read without loading them.

An RDB file has AUX fields, and a file of commands begins with annotations such as ``#after:1f``.
Redis skips both. A snapshot has these:

    snapshot-id   a random name, by which the journal and the replication record refer to it
    position      which writes it has (``position.py``)
    aof-end       where the AOF ended when it was switched off, if it was
"""

import contextlib
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.base.starting import load
from pyredis.config.config import Config
from pyredis.persistence.aof.position import CHUNK_BYTES, scan, with_further_writes
from pyredis.persistence.position import ID_CHARS, UNWRITTEN, Position, parse
from pyredis.persistence.rdb.format import SIGNATURES, Aux, End, Header, RdbError
from pyredis.persistence.rdb.reader import Reader

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk

NAME: Final = "snapshot-id"
POSITION: Final = "position"
AOF_END: Final = "aof-end"
ABSENT: Final = "absent"
"""The name of a snapshot that does not exist."""

_HEAD_BYTES: Final = 1 << 14
_NO_SNAPSHOT: Final = re.compile(r"^\.|\.(journal(\.\w+)?|json)\.rdb$")
_ANNOTATION: Final = re.compile(rb"#([a-z-]+):(.*)\r\n")


class Head(NamedTuple):
    """The beginning of a file."""

    fields: Mapping[str, str] = {}
    is_rdb: bool = False
    is_blank: bool = False  # The file is a complete RDB file without data.


class SnapshotMetadata(NamedTuple):
    """The identity of a snapshot. The default stands for a missing file."""

    name: str = ABSENT
    position: Position = UNWRITTEN
    head: Head = Head(is_blank=True)


def is_snapshot_name(name: str) -> bool:
    """Return whether a file may be a snapshot.

    The ending alone does not tell, since the journal, the guard's record and the locks have it too.
    """
    return name.lower().endswith(".rdb") and _NO_SNAPSHOT.search(name) is None


def read_head(disk: Disk, name: str) -> Head:
    """Return the fields with which a file begins. Raises OSError."""
    with contextlib.closing(disk.open(name)) as file:
        data = file.read(_HEAD_BYTES)
    if not data.startswith(SIGNATURES):
        return Head(as_fields(dict(_ANNOTATION.findall(data.partition(b"*")[0]))))
    try:
        events = Reader(Config()).feed(data)
    except RdbError:  # Loading reports it.
        return Head(is_rdb=True)
    aux = {event.name: event.value for event in events if isinstance(event, Aux)}
    return Head(as_fields(aux), is_rdb=True, is_blank=set(map(type, events)) == {Header, Aux, End})


def as_fields(aux: Mapping[bytes, bytes]) -> dict[str, str]:
    """Return AUX fields as text."""
    return {name.decode("latin-1"): value.decode("latin-1") for name, value in aux.items()}


def as_annotations(fields: Mapping[str, str]) -> bytes:
    """Return the beginning of a file of commands, for ``read_head``."""
    return "".join(f"#{name}:{value}\r\n" for name, value in fields.items()).encode()


def position_in(fields: Mapping[str, str]) -> Position | None:
    """Return a snapshot's position. Redis writes the fields for it only if it had replicas."""
    of_redis = f"{fields.get('repl-offset')}:{fields.get('repl-id', '')[:ID_CHARS]}"
    return parse(fields.get(POSITION, of_redis))


def metadata_of(disk: Disk, name: str) -> SnapshotMetadata:
    """Return a snapshot's metadata. Raises OSError.

    If the file states no ID or no position, a hash of its content stands in for them.
    """
    try:
        head = read_head(disk, name)
    except FileNotFoundError:
        return SnapshotMetadata()
    if not (identity := head.fields.get(NAME)):
        digest = load("hashlib").sha1(usedforsecurity=False)
        for chunk in chunks_of(disk, name):
            digest.update(chunk)
        identity = digest.hexdigest()
    return SnapshotMetadata(
        identity, position_in(head.fields) or Position(identity[:ID_CHARS]), head
    )


def position_of(disk: Disk, names: Sequence[str]) -> Position | None:
    """Return the position of an AOF or journal with these files. Raises OSError.

    The result is None if the files have data, but state no position.
    """
    has_more = False
    for name in reversed(names):
        head = read_head(disk, name)
        if head.is_rdb and ".base" in name:
            position = position_in(head.fields)
            has_more = has_more or not (position or head.is_blank)
        else:
            position, has_commands = scan(disk, name)
            has_more = has_more or has_commands or (head.is_rdb and position is None)
        if position is not None and position != UNWRITTEN:
            return with_further_writes(position) if has_more else position
    return None if has_more else UNWRITTEN


def chunks_of(disk: Disk, name: str) -> Iterator[bytes]:
    """Yield the bytes of a file. Raises OSError."""
    with contextlib.closing(disk.open(name)) as file:
        while chunk := file.read(CHUNK_BYTES):
            yield chunk
