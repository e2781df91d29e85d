"""The files of a journal, which lie beside the snapshot.

A journal is a chain of *parts*. Each names the state of the data at which it begins:

    dump.rdb.journal      #after:A                 the writes since the snapshot A
    dump.rdb.journal.2    #after:B  #previous:A    those since the save of B began

If that save does not finish, a start loads A and both parts; otherwise B and the second part. So
it never matters at which moment the process ends.

A journal that has grown large is rewritten in the same way, except that the state B is saved to
``dump.rdb.journal.base``, whose AUX field ``after`` names A.
"""

import contextlib
import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from pyredis.persistence.labels import NAME, chunks_of, position_of, read_head
from pyredis.persistence.position import UNWRITTEN

if TYPE_CHECKING:
    from pyredis.persistence.saver import RdbFile

AFTER: Final = "after"
PREVIOUS: Final = "previous"


def first_part(snapshot: RdbFile) -> str:
    """Return the file name of a journal that has one part."""
    return f"{snapshot.name}.journal"


def base(snapshot: RdbFile) -> str:
    """Return the name of the file that a rewrite writes."""
    return f"{first_part(snapshot)}.base"


def _parts(snapshot: RdbFile) -> dict[int, str]:
    pattern = re.compile(re.escape(first_part(snapshot)) + r"(?:\.(\d{1,9}))?")
    matches = filter(None, map(pattern.fullmatch, snapshot.disk.names()))
    return dict(sorted((int(each[1] or 1), each[0]) for each in matches))


def next_part(snapshot: RdbFile) -> str:
    """Return the file name for a further part. Raises OSError."""
    last = max(_parts(snapshot), default=0)
    return f"{first_part(snapshot)}.{last + 1}" if last else first_part(snapshot)


def all_files(snapshot: RdbFile) -> list[str]:
    """Return the names of all files of a journal, the oldest first."""
    with contextlib.suppress(OSError):
        bases = [base(snapshot)] if snapshot.disk.exists(base(snapshot)) else []
        return [*bases, *_parts(snapshot).values()]
    return []


def chain(snapshot: RdbFile, name: str) -> dict[str, Mapping[str, str]]:
    """Return the files that continue the snapshot ``name``, in order, with their fields.

    Raises OSError.
    """
    heads = {each: read_head(snapshot.disk, each).fields for each in all_files(snapshot)}
    rewritten = heads.pop(base(snapshot), {})
    found: dict[str, Mapping[str, str]] = {}
    starts = {fields.get(AFTER) for fields in heads.values()}
    if rewritten.get(AFTER) == name and rewritten[NAME] in starts:
        found[base(snapshot)] = rewritten
        name = rewritten[NAME]
    link = AFTER
    for file, fields in heads.items():
        if fields.get(link) == name and AFTER in fields:
            found[file] = fields
            name, link = fields[AFTER], PREVIOUS
    return found


def has_writes(snapshot: RdbFile, names: Sequence[str]) -> bool:
    """Return whether the files of a chain have more than their fields. Raises OSError.

    A line that a power cut has torn counts, since it would swallow a command appended to it.
    """
    if base(snapshot) in names or position_of(snapshot.disk, names) != UNWRITTEN:
        return True
    return not all(b"".join(chunks_of(snapshot.disk, each)).endswith(b"\n") for each in names)
