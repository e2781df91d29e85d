"""The structure of an RDB file: its opcodes, errors, and the events that the reader emits.

An RDB file is a snapshot of the dataset, stored as a sequence of records:

    "REDIS" version (4 digits)
    aux fields, functions
    for each database: its number, its key counts, its keys
    EOF opcode, CRC64 of all preceding bytes (8 bytes, 0 for "not computed"; since version 5)

A record begins with an opcode or with a value type. In the second case it is a key: type, name,
value. An expiration time, LRU idle time or LFU counter may precede the type. Other records may
appear between these and their key (KeyDB puts an aux field there).

``writer`` produces such files, and ``reader`` parses them into the events defined below.
"""

from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.data.codec.encoding import Encoder, Unsupported

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Value

MAGIC: Final = b"REDIS"
MAGIC_VALKEY: Final = b"VALKEY"
"""The signature of Valkey 9 and later, followed by a three-digit version."""
MAGIC_COMPRESSED: Final = b"VCS"
"""Begins a file that Valkey has compressed as a whole (``rdbcompression lz4``)."""
SIGNATURES: Final = (MAGIC, MAGIC_VALKEY)
HEADER_BYTES: Final = 9
CHECKSUM_BYTES: Final = 8
CHECKSUM_SINCE: Final = 5

# Opcodes. All value types are below OPCODES.

OPCODES: Final = 200
KEY_FLAGS: Final = 220  # Dragonfly's
KEY_BLESSED: Final = 241
HASH_TEMPLATE: Final = 242
KEY_METADATA: Final = 243
SLOT_INFO: Final = 244
FUNCTION: Final = 245
FUNCTION_PRE_RELEASE: Final = 246
MODULE_AUX: Final = 247
IDLE: Final = 248
FREQUENCY: Final = 249
AUX: Final = 250
RESIZE: Final = 251
EXPIRY_MS: Final = 252
EXPIRY_S: Final = 253
SELECT: Final = 254
END: Final = 255


def aux_record(encoder: Encoder, name: bytes, value: bytes) -> bytes:
    """Return the record of an auxiliary field."""
    return bytes([AUX]) + encoder.string(name) + encoder.string(value)


class RdbError(ValueError):
    """Invalid RDB data, with the reason, the byte offset and, if known, the key."""

    def __init__(self, reason: str, offset: int, key: bytes | None = None) -> None:
        """Create the error. ``offset`` is the file offset of the invalid record."""
        self.reason = reason
        self.offset = offset
        self.key = key
        at_key = "" if key is None else f" in key {key!r}"
        super().__init__(f"{reason} at offset {offset}{at_key}")


class TruncatedError(RdbError):
    """The data ends before the EOF record is complete."""

    def __init__(self, offset: int, key: bytes | None = None) -> None:
        super().__init__("unexpected end of data", offset, key)


class ChecksumError(RdbError):
    """The checksum in the EOF record does not match the data."""

    def __init__(self, offset: int) -> None:
        super().__init__("wrong checksum", offset)


class SignatureError(RdbError):
    """The data does not begin with an RDB header."""

    def __init__(self) -> None:
        super().__init__("wrong signature: not an RDB file", offset=0)


class UnreadableError(RdbError):
    """Intact RDB data with content that this server does not support. Retrying cannot help."""


class VersionError(UnreadableError):
    """The data has a format version that this server does not support."""

    def __init__(self, version: int) -> None:
        super().__init__(f"cannot read RDB format version {version}", offset=0)
        self.version = version


def to_rdb_error(cause: ValueError, offset: int, key: bytes | None = None) -> RdbError:
    """Wrap a decoding error in an RdbError, or an UnreadableError for unsupported content."""
    kind = UnreadableError if isinstance(cause, Unsupported) else RdbError
    return kind(str(cause), offset, key)


# Events


class Header(NamedTuple):
    """The event for the file header, with the RDB format version."""

    version: int


class Aux(NamedTuple):
    """The event for an aux field: metadata such as the version of the server that wrote it."""

    name: bytes
    value: bytes
    offset: int = 0


class SelectDb(NamedTuple):
    """The event that selects the database of the keys that follow."""

    number: int
    offset: int = 0


class ResizeDb(NamedTuple):
    """The event for a size hint: the database's number of keys, and of keys with a TTL."""

    keys: int
    expires: int


class SlotInfo(NamedTuple):
    """The event for a size hint: a cluster slot's number of keys, and of keys with a TTL."""

    slot: int
    keys: int
    expires: int


class FunctionCode(NamedTuple):
    """The event for a function library, with its source code."""

    code: bytes
    offset: int = 0


class ModuleAux(NamedTuple):
    """The event for a module's auxiliary data. ``fields`` is encoded, and includes the end tag."""

    module_id: int
    fields: bytes
    offset: int = 0


class KeyBatch(NamedTuple):
    """The event for consecutive keys: their values, expiration times and LRU/LFU data."""

    values: dict[bytes, Value]
    expires_ms: dict[bytes, int]
    idle_s: dict[bytes, int]
    frequencies: dict[bytes, int]
    offset: int = 0


class Key(NamedTuple):
    """The event for a single key.

    ``value`` is None for an empty collection, which old Redis versions could write.

    If the reader was created with ``details``, ``kind`` is the RDB value type, ``size_bytes`` the
    size of the record, and ``module_id`` identifies the module of a module value (which is
    skipped).
    """

    name: bytes
    value: Value | None
    expiry_ms: int | None = None
    idle_s: int | None = None
    frequency: int | None = None
    offset: int = 0
    kind: int = 0
    size_bytes: int = 0
    module_id: int = 0


class End(NamedTuple):
    """The event for the end of the file. The checksum was correct, absent or not verified."""

    checksum: int


Event = (
    Header | Aux | SelectDb | ResizeDb | SlotInfo | FunctionCode | ModuleAux | KeyBatch | Key | End
)
