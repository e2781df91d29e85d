"""Which is newer, the snapshot or the AOF? A start must not prefer the older one.

Redis asks only ``appendonly``. So one start with the wrong value loads older data or none, and the
next save replaces the rest. With ``startup-guard``, a server loads the newer data, or refuses.

Times cannot decide this well: a background save ends long after the moment that it shows, clocks
are set back, and copies get new times. So a snapshot that is saved beside an AOF has a *mark*, an
AUX field that Redis skips. It says where the AOF ended at that moment, and whether it was on:

    off 'appendonly.aof.1.base.rdb':89 'appendonly.aof.1.incr.aof':5120

If the AOF still ends there, the snapshot has all its data; and if it was off, perhaps more. Only a
snapshot without a mark, such as one of Redis, is judged by time.
"""

import contextlib
from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from pyredis.config.config import Config
from pyredis.persistence.rdb.format import Aux, End, Header, RdbError
from pyredis.persistence.rdb.reader import Reader

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from pyredis.base.interfaces.system import Disk

MARK_FIELD: Final = "aof-end"
_HEAD_BYTES: Final = 1 << 14  # the AUX fields come first
_AT_ONCE_S: Final = 0.02  # A change of the whole folder's owner touches all files within this time.


class Age(Enum):
    """How a snapshot relates to the AOF in its folder."""

    OLDER = auto()  # or missing
    OLDER_IN_LATER_FILE = auto()  # such as a backup that somebody has put there
    UNCLEAR = auto()  # It has no mark, and was taken in the second of the AOF's last write.
    SAME = auto()
    NEWER = auto()


def mark(sizes: Mapping[str, int], *, is_on: bool) -> str:
    """Return the mark for an AOF whose files have these sizes, by path."""
    ends = (f"{path.rpartition('/')[2]!a}:{size}" for path, size in sizes.items())
    return " ".join(["on" if is_on else "off", *ends])


def snapshot_age(disk: Disk, name: str, sizes: Mapping[str, int]) -> Age:
    """Compare the snapshot ``name`` with the AOF whose files have these sizes, by path."""
    try:
        aux = _read_aux(disk, name)
        aof_s = max(map(disk.modified_s, sizes), default=0)
        is_later_file = disk.modified_s(name) > aof_s
        is_moved_in = disk.placed_s(name) > max(map(disk.placed_s, sizes), default=0) + _AT_ONCE_S
        is_first_data = bool(aux) and (is_later_file or is_moved_in) and _is_blank(disk, sizes)
    except OSError:
        return Age.OLDER
    found = aux.get(MARK_FIELD.encode(), b"").decode("ascii", "replace")
    if found == mark(sizes, is_on=False):
        return Age.NEWER
    if found == mark(sizes, is_on=True):
        return Age.SAME
    if is_first_data:
        return Age.NEWER
    if not is_later_file:
        return Age.OLDER_IN_LATER_FILE if is_moved_in else Age.OLDER
    taken = aux.get(b"ctime", b"")  # in whole seconds
    if found or not taken.isdigit() or int(taken) + 1 <= aof_s:
        return Age.OLDER_IN_LATER_FILE
    return Age.NEWER if int(taken) > aof_s else Age.UNCLEAR


def is_left_behind(disk: Disk, name: str, paths: Sequence[str]) -> bool:
    """Return whether an older snapshot is missing, or has lain there while the AOF went on.

    Otherwise somebody may have put it there to be loaded, or a copy has mixed up the files' times.
    ``paths`` are the files of the AOF, its base first.
    """
    if not disk.exists(name):
        return True
    try:
        if disk.placed_s(name) > max(map(disk.modified_s, paths)):
            return False
        aux, base_aux = _read_aux(disk, name), _read_aux(disk, paths[0])
    except OSError:
        return False
    if MARK_FIELD.encode() in aux:
        return True
    taken, begun = aux.get(b"ctime", b""), base_aux.get(b"ctime", b"")
    return taken.isdigit() and begun.isdigit() and int(taken) <= int(begun)


def _is_blank(disk: Disk, sizes: Mapping[str, int]) -> bool:
    """Return whether the AOF is as a first start has made it: without keys, commands or rewrite."""
    base = next(iter(sizes), "")
    if ".1.base." not in base or sum(sizes.values()) > sizes[base]:
        return False
    return not sizes[base] or set(map(type, _read_head(disk, base))) == {Header, Aux, End}


def _read_aux(disk: Disk, name: str) -> dict[bytes, bytes]:
    return {event.name: event.value for event in _read_head(disk, name) if isinstance(event, Aux)}


def _read_head(disk: Disk, name: str) -> Sequence[object]:
    with contextlib.closing(disk.open(name)) as file:
        head = file.read(_HEAD_BYTES)
    try:
        return Reader(Config()).feed(head)
    except RdbError:
        return ()
