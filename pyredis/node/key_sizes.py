"""INFO keysizes: for each database and basic type, a histogram of the sizes of its keys.

    db0_distrib_lists_items:2=1,1K=3

means one list of 2 or 3 elements, and three of 1024 to 2047. With ``key-memory-histograms`` there
are also histograms of the memory that collections use, in bytes.

Differs from Redis: Redis updates the histograms at every write. Here they are computed on request,
in O(keys), so the section is printed only if it is named.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from pyredis.data.datatypes.registry import BY_CLASS, type_of

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database, Value
    from pyredis.node.node import DataNode

Histograms = dict[str, Counter[int]]
"""For each name in the section, the number of keys by the bit length of their size."""

_UNITS: Final = ("", "K", "M", "G", "T")
_COLLECTIONS: Final = {b"list": "lists", b"set": "sets", b"zset": "zsets", b"hash": "hashes"}
_LENGTHS: Final = {b"string": "strings_sizes"} | {
    name: f"{plural}_items" for name, plural in _COLLECTIONS.items()
}
_MEMORY: Final = {name: f"{plural}_sizes" for name, plural in _COLLECTIONS.items()}
_SAMPLES: Final = 5  # elements per collection, as for MEMORY USAGE


def key_sizes(node: DataNode) -> Iterator[str]:
    """Yield the lines of the section."""
    for db in node.engine.ks.dbs:
        histograms = _length_histograms(db)
        if node.engine.config.key_memory_histograms:
            histograms |= _memory_histograms(db)
        for name, histogram in histograms.items():
            if histogram:
                bins = [f"{_lower_bound(bits)}={histogram[bits]}" for bits in sorted(histogram)]
                yield f"db{db.index}_distrib_{name}:{','.join(bins)}\r\n"


def _length_histograms(db: Database) -> Histograms:
    """Count the strings by their length, and the collections by their number of elements."""
    histograms: Histograms = {name: Counter() for name in _LENGTHS.values()}
    by_class: defaultdict[type, list[Value]] = defaultdict(list)
    strings = [0] * 64
    for value in db.data.values():
        if type(value) is bytes:  # the most common class is visited only once
            strings[len(value).bit_length()] += 1
        else:
            by_class[type(value)].append(value)
    histograms[_LENGTHS[b"string"]] += Counter(dict(enumerate(strings)))  # drops the empty bins
    # Grouping by class lets the loops over the values run in C.
    for kind, values in by_class.items():
        datatype = BY_CLASS[kind]
        if datatype.name in _LENGTHS:
            for size, count in Counter(map(datatype.length, values)).items():
                histograms[_LENGTHS[datatype.name]][size.bit_length()] += count
    return histograms


def _memory_histograms(db: Database) -> Histograms:
    """Count the collections by the memory that they use."""
    histograms: Histograms = {name: Counter() for name in _MEMORY.values()}
    for key, value in db.data.items():
        datatype = type_of(value)
        if datatype.name in _MEMORY:
            size_bytes = len(key) + datatype.memory_bytes(value, _SAMPLES)
            histograms[_MEMORY[datatype.name]][size_bytes.bit_length()] += 1
    return histograms


def _lower_bound(bits: int) -> str:
    """Return the smallest number with this many bits, with a unit: 0, 1, 2, 4 ... 512, 1K, 2K."""
    if not bits:
        return "0"
    unit, exponent = divmod(bits - 1, 10)
    return f"{1 << exponent}{_UNITS[unit]}"
