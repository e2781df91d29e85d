"""Collects counts and sizes of an RDB file's contents from the reader's events, without I/O.

The size of a key is that of its whole record in the file, including its name and expiry time.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Final

from pyredis.data.datatypes.registry import type_of
from pyredis.data.keyspace.database import Value
from pyredis.data.structures.hashes import Hash
from pyredis.persistence.rdb.format import (
    Aux,
    Event,
    FunctionCode,
    Header,
    Key,
    ModuleAux,
    SelectDb,
)

ENCODINGS: Final = {
    0: "string",
    1: "list",
    2: "set",
    3: "zset (scores as text)",
    4: "hash",
    5: "zset",
    6: "module (first format)",
    7: "module",
    9: "hash as zipmap",
    10: "list as ziplist",
    11: "set as intset",
    12: "zset as ziplist",
    13: "hash as ziplist",
    14: "list as quicklist of ziplists",
    15: "stream",
    16: "hash as listpack",
    17: "zset as listpack",
    18: "list as quicklist of listpacks",
    19: "stream (2)",
    20: "set as listpack",
    21: "stream (3)",
    22: "hash with field TTLs (2)",
    23: "hash with field TTLs as listpack (2)",
    24: "hash with field TTLs",
    25: "hash with field TTLs as listpack",
    26: "stream (4)",
    27: "stream (5)",
    28: "array",
}
"""The types of values, by their number in the file."""

_RELEASES: Final = {
    1: "Redis 1.0", 2: "Redis 1.2", 3: "Redis 2.2", 4: "Redis 2.4", 5: "Redis 2.5", 6: "Redis 2.6",
    7: "Redis 3.2", 8: "Redis 4.0", 9: "Redis 5.0", 10: "Redis 7.0", 11: "Redis 7.2",
    12: "Redis 7.4", 13: "Redis 8.6", 14: "Redis 8.8", 15: "Redis 8.10",
    80: "Valkey 9.0", 81: "Valkey 9.2", 82: "Valkey 10.0",
}  # fmt: skip


def first_release(version: int) -> str:
    """Return the first server release that wrote this RDB version, or "?" if it is unknown."""
    return _RELEASES.get(version, "?")


def type_name(value: Value | None, kind: int = 0) -> str:
    """Return a value's type as TYPE names it; "module" or "empty" if ``value`` is None."""
    if value is None:
        return "module" if kind in (6, 7) else "empty"
    return type_of(value).name.decode()


def elements(value: Value | None) -> int:
    """Return the number of elements of a collection, or the length of a string."""
    return 0 if value is None else type_of(value).length(value)


class Survey:
    """Statistics of an RDB file, built from the events of a ``Reader`` with ``details=True``."""

    def __init__(self, now_ms: int) -> None:
        self.now_ms = now_ms
        self.version = 0
        self.aux: dict[bytes, bytes] = {}
        self.functions = 0
        self.modules: list[int] = []
        self.db = 0
        self.keys = 0
        self.expires = 0
        self.expired = 0
        self.field_ttls = 0
        self.last_key: bytes | None = None
        self.keys_by_db: Counter[int] = Counter()
        self.expires_by_db: Counter[int] = Counter()
        self.keys_by_type: Counter[str] = Counter()
        self.bytes_by_type: Counter[str] = Counter()
        self.elements_by_type: Counter[str] = Counter()
        self.keys_by_encoding: Counter[int] = Counter()
        self.bytes_by_encoding: Counter[int] = Counter()
        self.largest: tuple[int, bytes] = (0, b"")

    def take(self, events: Iterable[Event]) -> None:
        """Add events of the RDB reader to the statistics."""
        for event in events:
            if isinstance(event, Key):
                self._key(event)
            elif isinstance(event, SelectDb):
                self.db = event.number
            elif isinstance(event, Aux):
                self.aux[event.name] = event.value
            elif isinstance(event, FunctionCode):
                self.functions += 1
            elif isinstance(event, ModuleAux):
                self.modules.append(event.module_id)
            elif isinstance(event, Header):
                self.version = event.version

    def _key(self, key: Key) -> None:
        name = type_name(key.value, key.kind)
        size = key.size_bytes
        self.last_key = key.name
        self.keys += 1
        self.keys_by_db[self.db] += 1
        self.keys_by_type[name] += 1
        self.bytes_by_type[name] += size
        self.elements_by_type[name] += elements(key.value)
        self.keys_by_encoding[key.kind] += 1
        self.bytes_by_encoding[key.kind] += size
        self.largest = max(self.largest, (size, key.name))
        self.field_ttls += isinstance(key.value, Hash) and key.value.deadlines is not None
        if key.expiry_ms is not None:
            self.expires += 1
            self.expires_by_db[self.db] += 1
            self.expired += key.expiry_ms < self.now_ms
