"""The stamp ties a journal to one snapshot *file*, and not merely to that file's content.

Somebody who copies the latest backup to ``dump.rdb`` wants to lose the later writes. The content is
the same as before, but the file's times are not. So the stamp, a small file, notes them:

    what was done                modification time    change time    the stamp's file
    cp backup dump.rdb           new                  new            untouched        restored
    cp -a, mv or tar x of it     old                  new            untouched        restored
    chown -R, cp -a of a folder  old                  new            changed too      not restored

Writing a file sets both of its times to the same value, so the stamp's file is untouched as long as
they are equal. Inode numbers are not compared, since they change when a volume is mounted again.
"""

import contextlib
import re
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.persistence.journal.files import AFTER, stamp_name
from pyredis.persistence.metadata import as_annotations, read_head

if TYPE_CHECKING:
    from pyredis.persistence.saver import RdbFile

_TIMES: Final = "times"
_LEFT: Final = "left"
_NS_PER_S: Final = 10**9


class Stamp(NamedTuple):
    """A snapshot's ID, and the times of its file."""

    state_id: str
    modified_ns: int
    changed_ns: int


def take(snapshot: RdbFile, state_id: str) -> Stamp:
    """Return the stamp for the present file, whose ID is ``state_id``. Raises OSError."""
    return Stamp(state_id, *snapshot.disk.times(snapshot.name))


def write(snapshot: RdbFile, stamp: Stamp) -> None:
    """Store a stamp. Raises OSError."""
    _write(snapshot, {AFTER: stamp.state_id, _TIMES: f"{stamp.modified_ns} {stamp.changed_ns}"})


def invalidate(snapshot: RdbFile) -> None:
    """Note that a server has gone on without this journal, so that no start replays it.

    Raises OSError.
    """
    _write(snapshot, {_LEFT: "yes"})


def _write(snapshot: RdbFile, fields: dict[str, str]) -> None:
    # The file is written in place, because a rename would set its change time. A stamp that a crash
    # has torn is treated as missing.
    disk, name = snapshot.disk, stamp_name(snapshot)
    with contextlib.closing(disk.create(name)) as file:
        disk.copy_access(snapshot.name, name)
        file.write(as_annotations(fields))
        file.sync()


def is_valid(snapshot: RdbFile, state_id: str) -> bool:
    """Return whether the journal still belongs to the snapshot's file. Raises OSError.

    ``state_id`` is the ID of that snapshot. Without a stamp for it, the content decides.
    """
    disk, name = snapshot.disk, stamp_name(snapshot)
    fields = read_head(disk, name).fields if disk.exists(name) else {}
    times = re.fullmatch(r"(-?\d{1,20}) (-?\d{1,20})", fields.get(_TIMES, ""))
    if times is None or fields.get(AFTER) != state_id:
        return _LEFT not in fields
    noted, found = Stamp(state_id, int(times[1]), int(times[2])), take(snapshot, state_id)
    if found.modified_ns // _NS_PER_S != noted.modified_ns // _NS_PER_S:  # Archives keep seconds.
        return False
    stamp_modified_ns, stamp_changed_ns = disk.times(name)
    return found.changed_ns == noted.changed_ns or stamp_changed_ns != stamp_modified_ns
