"""The names and the format of a journal's files, which lie beside the snapshot.

A journal is a chain of *segments*. Each segment names the state of the data at which it begins:

    dump.rdb.journal.rdb      #after:A                 the writes since the snapshot A
    dump.rdb.journal.2.rdb    #after:B  #previous:A    the writes since the save of B began

If that save does not finish, a start loads A and both segments; otherwise it loads B and the second
segment. So it never matters at which moment the process ends.

A journal that has grown large is rewritten in the same way, except that the state B is saved as the
journal's *base*, ``dump.rdb.journal.base.rdb``, whose AUX field ``after`` names A.

The segments contain commands, but their names end in ``.rdb``. People ignore and delete Redis' data
by that ending, and they mean these files too. Release 2.0.0 wrote the names without the ending.
"""

import contextlib
import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from pyredis.persistence.metadata import NAME, chunks_of, position_of, read_head
from pyredis.persistence.position import UNWRITTEN

if TYPE_CHECKING:
    from pyredis.persistence.saver import RdbFile

AFTER: Final = "after"
PREVIOUS: Final = "previous"
_ENDING: Final = ".rdb"

type Heads = Mapping[str, Mapping[str, str]]
"""The names of a journal's files, the oldest first, and the fields with which each file begins."""


def segment_name(snapshot: RdbFile, number: int = 1) -> str:
    """Return the file name of the segment with this number."""
    return f"{snapshot.name}.journal{f'.{number}' if number > 1 else ''}{_ENDING}"


def base_name(snapshot: RdbFile) -> str:
    """Return the name of the file that a rewrite writes."""
    return f"{snapshot.name}.journal.base{_ENDING}"


def stamp_name(snapshot: RdbFile) -> str:
    """Return the file name of the stamp (``stamp.py``)."""
    return f"{snapshot.name}.journal.stamp{_ENDING}"


def is_base(name: str) -> bool:
    """Return whether a file of a journal is its base."""
    return name.removesuffix(_ENDING).endswith(".base")


def _segments(snapshot: RdbFile) -> list[tuple[int, str]]:
    pattern = re.compile(re.escape(snapshot.name) + r"\.journal(?:\.(\d{1,9}))?(?:\.rdb)?")
    matches = filter(None, map(pattern.fullmatch, snapshot.disk.names()))
    return sorted((int(match[1] or 1), match[0]) for match in matches)


def next_segment_name(snapshot: RdbFile) -> str:
    """Return the file name for a further segment. Raises OSError."""
    last_number = max((number for number, _ in _segments(snapshot)), default=0)
    return segment_name(snapshot, last_number + 1)


def all_files(snapshot: RdbFile) -> list[str]:
    """Return the names of the base and the segments, the oldest first."""
    with contextlib.suppress(OSError):
        base = base_name(snapshot)
        bases = filter(snapshot.disk.exists, (base.removesuffix(_ENDING), base))
        return [*bases, *(name for _, name in _segments(snapshot))]
    return []


def chain(snapshot: RdbFile, state_id: str) -> Heads:
    """Return the files that continue the snapshot whose ID is ``state_id``. Raises OSError."""
    heads = {name: read_head(snapshot.disk, name).fields for name in all_files(snapshot)}
    segments = {name: fields for name, fields in heads.items() if not is_base(name)}
    starts = {fields[AFTER] for fields in segments.values() if AFTER in fields}
    found: dict[str, Mapping[str, str]] = {}
    for name in filter(is_base, reversed(heads)):
        if heads[name].get(AFTER) == state_id and heads[name].get(NAME) in starts:
            found[name], state_id = heads[name], heads[name][NAME]
            break
    link = AFTER
    for name, fields in segments.items():
        if fields.get(link) == state_id and AFTER in fields:
            found[name] = fields
            state_id, link = fields[AFTER], PREVIOUS
    return found


def has_writes(snapshot: RdbFile, names: Sequence[str]) -> bool:
    """Return whether the files of a chain have more than their first annotations.

    A line that a power cut has torn counts, since it would swallow a command appended to it. Raises
    OSError.
    """
    if any(map(is_base, names)) or position_of(snapshot.disk, names) != UNWRITTEN:
        return True
    return not all(b"".join(chunks_of(snapshot.disk, name)).endswith(b"\n") for name in names)
