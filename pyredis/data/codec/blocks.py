"""Reading listpacks and ziplists (*blocks*) from RDB data, and handling inconsistent ones.

Redis keeps a small collection in one block of memory and saves that block verbatim. When loading,
it does not validate the contents unless ``sanitize-dump-payload`` is set. A wrong count or a
duplicate field written by an old server can therefore pass from file to file. This module uses the
actual number of entries, and keeps the first of two duplicate fields, because that is the one Redis
finds. If a block is too large to keep its compact encoding, Redis detects the duplicate during
conversion and rejects it, and so does this module.
"""

from collections.abc import Sequence
from typing import Final

from pyredis.data.codec import listpack
from pyredis.data.codec.encoding import Source
from pyredis.data.codec.legacy import decode_ziplist
from pyredis.data.codec.repeated import NO_DUPLICATES, Layout

_COUNT: Final = "listpack entry count does not match its header"


def texts(source: Source, width: int = 0, compact_max: int = NO_DUPLICATES) -> Sequence[bytes]:
    """Read a listpack and return its entries, with integers as decimal strings.

    See ``Layout`` for ``width`` and ``compact_max``.
    """
    data, repeats = source.block()
    found = listpack.decode(data, Layout(width, compact_max) if repeats else None)
    if data[4] | data[5] << 8 != len(found) and not listpack.count_matches(data, len(found)):
        source.report_inconsistency(_COUNT)
    return found


def entries(source: Source, width: int, compact_max: int) -> Sequence[listpack.Entry]:
    """Read a listpack and return its entries, with integers as ints."""
    data, repeats = source.block()
    found = listpack.decode_entries(data, Layout(width, compact_max) if repeats else None)
    if not listpack.count_matches(data, len(found)):
        source.report_inconsistency(_COUNT)
    return found


def old_texts(source: Source, width: int = 0) -> Sequence[bytes]:
    """Read a ziplist and return its entries. As in Redis, ziplists are always validated."""
    data, repeats = source.block()
    return decode_ziplist(data, Layout(width) if repeats else None)


def first_of_each[Content](
    names: Sequence[bytes], contents: Sequence[Content], source: Source, what: str, compact_max: int
) -> dict[bytes, Content]:
    """Build a dict of names (fields or members) and values; of duplicates, the first wins.

    A duplicate is reported to ``source.report_inconsistency``, and always raises ValueError if
    there are more than ``compact_max`` names. ``what`` begins the error message, as in "hash with a
    field".
    """
    if len(names) != len(contents):
        raise ValueError(f"{what} that has no value")
    found = dict(zip(names, contents, strict=True))
    if len(found) != len(names):
        source.report_inconsistency(
            f"{what} that occurs twice", repairable=len(names) <= compact_max
        )
        first = dict(zip(reversed(names), reversed(contents), strict=True))
        found = {name: first[name] for name in found}
    return found
