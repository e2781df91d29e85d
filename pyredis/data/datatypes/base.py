"""The interface that every data type implements, and the code shared by all collections.

A ``DataType`` has no state. Its methods take the value as an argument, because a string is a plain
``bytes`` or ``int`` object, to which no methods can be added. The counterpart in Redis is
``RedisModuleTypeMethods``; for its built-in types, Redis switches on ``robj.type`` instead.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import islice
from typing import TYPE_CHECKING, Any, ClassVar, Final, Protocol, Self

from pyredis.data.codec.encoding import Encoder, Source
from pyredis.data.structures.allocation import total_allocated_bytes
from pyredis.data.structures.limits import Limits
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.data.datatypes.digest import Digest


Decoder = Callable[[Source, Limits], Any]
"""Reads the body of an RDB value, and returns the value, or None for an empty collection.

Raises Truncated if the data ends early, ValueError if it is corrupt, and Unsupported if it is
intact but cannot be represented. The data may come from any client (RESTORE).
"""

Text = Callable[[bytes], str]
"""Converts a byte string for JSON output."""

ITEMS_MAX: Final = 64
"""The most elements in one command of a rewritten AOF."""


class DataType[V](ABC):
    """The generic operations, such as saving and copying, for values of the Python class ``V``.

    A subclass must implement the abstract methods. The others have defaults that suit most types.
    """

    name: ClassVar[bytes]
    """The name that TYPE reports."""
    classes: ClassVar[tuple[type, ...]]
    """The exact Python classes of the values. Subclasses do not match."""
    object_type: ClassVar[int]
    """Redis' ``OBJ_*`` number for the type, which is part of the digest."""
    may_be_empty: ClassVar[bool] = True
    """False if the commands delete a key when its last element is removed."""
    decoders: ClassVar[Mapping[int, Decoder]] = {}
    """The decoder for each RDB type number that the type has ever been stored with."""

    # Generic commands

    @abstractmethod
    def encoding(self, value: V, limits: Limits) -> bytes:
        """Return the name that OBJECT ENCODING reports, which may differ from the real storage."""

    @abstractmethod
    def length(self, value: V) -> int:
        """Return the number of elements of a collection, or of bytes of a string. O(1)."""

    @abstractmethod
    def copy(self, value: V) -> V:
        """Return a value with the same content and encoding that shares no mutable state."""

    @abstractmethod
    def digest(self, value: V, digest: Digest) -> None:
        """Add the content to ``digest``. The result must not depend on the encoding."""

    def undigested_state(self, value: V) -> tuple[object, ...]:
        """Return the state that replication must preserve although DEBUG DIGEST ignores it."""
        return ()

    def renamed(
        self, value: V, old: bytes, new: bytes, lookup: Callable[[bytes], object]
    ) -> Iterable[bytes]:
        """Update the values that refer to a key that has been renamed, and return their keys."""
        return ()

    def arrived(self, value: V, key: bytes, lookup: Callable[[bytes], object]) -> Iterable[bytes]:
        """Update the values linked with one that was restored or moved, and return their keys."""
        return ()

    def linked_keys(self, value: V) -> Iterable[bytes]:
        """Return the keys whose replies can depend on whether this value exists."""
        return ()

    # Memory

    @abstractmethod
    def memory_bytes(self, value: V, samples: int = 0) -> int:
        """Return the memory size in bytes; if ``samples`` is nonzero, it may be an estimate.

        Under ``maxmemory`` this is called after every command that changed the value, so it should
        be O(1), at the latest after ``track_memory``.
        """

    def track_memory(self, value: V) -> int:
        """Return ``memory_bytes``, and make later calls for this value cheap."""
        return self.memory_bytes(value)

    def recount_bytes(self, value: V) -> int:
        """Return ``memory_bytes`` without using any running total, to check that total."""
        return self.memory_bytes(value)

    def measure_effort(self, value: V) -> int:
        """Return the number of elements that ``memory_bytes`` would have to visit."""
        return 0

    def free_effort(self, value: V) -> int:
        """Return roughly how many objects the value consists of.

        A value with many is freed lazily.
        """
        return self.length(value)

    # Persistence

    @abstractmethod
    def rdb_type(self, value: V, version: int) -> int:
        """Return the RDB type number for the value in a file of the given RDB version."""

    def dump_type(self, value: V, version: int) -> int:
        """Return the RDB type number for the value in a DUMP payload."""
        return self.rdb_type(value, version)

    @abstractmethod
    def encode(self, value: V, kind: int, encoder: Encoder) -> Iterable[bytes]:
        """Return the body of the value as RDB type ``kind``, in one or more chunks."""

    @abstractmethod
    def commands(self, key: bytes, value: V) -> Iterable[bytes]:
        """Return the RESP-encoded commands that recreate the value under ``key``, without TTL."""

    # DEBUG and the tools

    @abstractmethod
    def to_json(self, value: V, text: Text) -> Any:
        """Return the content as objects that ``json.dumps`` accepts."""

    def debug_fields(self, value: V, limits: Limits) -> str:
        """Return additional fields for DEBUG OBJECT, each preceded by a space."""
        return ""

    def listpack_entries(self, value: V, limits: Limits) -> list[bytes] | None:
        """Return the entries for DEBUG LISTPACK, or None unless the encoding is a listpack."""
        return None

    def hash_table(self, value: V) -> dict[bytes, Any] | None:
        """Return the dict for DEBUG HTSTATS-KEY, or None unless the encoding has a hash table."""
        return None


class Collection(Protocol):
    """A structure that can keep a running total of its elements' memory.

    ``structures/allocation.py`` measures the elements.
    """

    payload: int | None

    def __len__(self) -> int:
        """Return the number of elements."""

    def copy(self) -> Self:
        """Return an independent copy."""

    def encoding(self, limits: Limits) -> bytes:
        """Return the label that OBJECT ENCODING reports."""

    def elements_bytes(self) -> int:
        """Compute the memory used by the elements' byte strings, from scratch. O(n)."""


class CollectionType[C: Collection](DataType[C]):
    """The generic operations of a collection type. Its memory size is the sum of two parts.

    The *frame* is the object and its tables, including spare capacity, plus a constant per element
    for tuples, floats and so on. The *payload* is the memory of the elements' byte strings.
    """

    may_be_empty = False

    @abstractmethod
    def frame_bytes(self, value: C) -> int:
        """Return the memory size of the collection without its elements' byte strings. O(1)."""

    @abstractmethod
    def columns(self, value: C) -> tuple[Iterable[bytes], ...]:
        """Return the elements' byte strings, such as all fields and all values of a hash."""

    def estimate_payload(self, value: C, samples: int) -> int:
        """Estimate the memory of all elements' byte strings from the first ``samples`` elements."""
        sampled = sum(
            total_allocated_bytes(islice(column, samples)) for column in self.columns(value)
        )
        return sampled * len(value) // samples

    def encoding(self, value: C, limits: Limits) -> bytes:
        return value.encoding(limits)

    def length(self, value: C) -> int:
        return len(value)

    def copy(self, value: C) -> C:
        return value.copy()

    def memory_bytes(self, value: C, samples: int = 0) -> int:
        payload = value.payload
        if payload is None:
            is_sampled = 0 < samples < len(value)
            payload = (
                self.estimate_payload(value, samples) if is_sampled else value.elements_bytes()
            )
        return self.frame_bytes(value) + payload

    def track_memory(self, value: C) -> int:
        if value.payload is None:
            value.payload = value.elements_bytes()
        return self.frame_bytes(value) + value.payload

    def recount_bytes(self, value: C) -> int:
        return self.frame_bytes(value) + value.elements_bytes()

    def measure_effort(self, value: C) -> int:
        return len(value) if value.payload is None else 0


def batched_commands(
    name: bytes, key: bytes, items: Iterable[bytes], width: int = 1
) -> Iterator[bytes]:
    """Yield commands of up to ``ITEMS_MAX`` elements each, with ``width`` arguments per element."""
    left = iter(items)
    while batch := tuple(islice(left, ITEMS_MAX * width)):
        yield encode_command((name, key, *batch))
