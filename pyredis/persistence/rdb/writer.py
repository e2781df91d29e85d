"""The RDB file writer: an iterator of chunks, without I/O.

Most keys are plain strings without a TTL, so keys are processed in batches of 1024. If a batch has
only short strings of that kind, the record headers are looked up in tables with ``map``, and no
Python code runs per key. Other keys cost about a microsecond each, plus a tenth of that per
element, excluding compression. A packed collection is already in RDB form, and is copied. Large
collections are written in several chunks.

Differs from Redis: small collections are written element by element, not as listpacks. That takes a
fraction of the time, and the loading server rebuilds the listpack. A listpack is still written
where the value would otherwise change: for a small set of integers that is not an intset, and for a
hash with field TTLs. One that was loaded and has not been used since is copied.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import Enum
from itertools import islice
from struct import Struct
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.data.codec.codes import (
    NEWER_TYPES,
    VERSION_DEFAULT,
    VERSION_LISTPACK,
    VERSION_MAX,
    VERSION_MIN,
    version_of,
)
from pyredis.data.codec.crc import crc64
from pyredis.data.codec.encoding import (
    COMPRESSIBLE_BYTES,
    HEADS,
    Encoder,
    encode_integer,
    encode_length,
)
from pyredis.data.datatypes.packed import KINDS, Listpack, unpacked
from pyredis.data.datatypes.registry import type_of
from pyredis.persistence.rdb.format import (
    AUX,
    CHECKSUM_BYTES,
    END,
    EXPIRY_MS,
    FREQUENCY,
    FUNCTION,
    IDLE,
    MAGIC,
    RESIZE,
    SELECT,
)

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database

_BATCH: Final = 1024
_CHUNK_BYTES: Final = 1 << 16
_STRING_HEADS: Final = tuple(b"\0" + head for head in HEADS)
_SHORT_HEADS: Final = HEADS[:COMPRESSIBLE_BYTES]
_PLAIN_TYPES: Final = {bytes}
_NUMBER_BYTES: Final = 12  # longer strings are never integer-encoded
_TEXTS_MAX: Final = 4096
_encode_expiry: Final = Struct("<Bq").pack


class AccessData(Enum):
    """Which eviction metadata is saved with each key: none, LRU idle time or LFU counter."""

    NONE = "none"
    IDLE = "idle"
    FREQUENCY = "frequency"


class Options(NamedTuple):
    """The settings for writing an RDB file: version, compression, checksum and LRU/LFU data."""

    version: int = VERSION_DEFAULT
    compresses: bool = True
    checksum: bool = True
    access_data: AccessData = AccessData.NONE


_DEFAULTS: Final = Options()


class _Once:
    """A callback wrapper that forwards only the first call."""

    def __init__(self, report: Callable[[str], None]) -> None:
        self._report = report

    def __call__(self, what: str) -> None:
        self._report(what)
        self._report = lambda what: None


def write(
    dbs: Iterable[Database],
    aux: Sequence[tuple[bytes, bytes]] = (),
    functions: Iterable[bytes] = (),
    options: Options = _DEFAULTS,
    on_keys: Callable[[int], None] = lambda count: None,
    on_newer: Callable[[str], None] = lambda what: None,
) -> Iterator[bytes]:
    """Yield an RDB file in chunks. The data must not change until the iterator is exhausted.

    ``on_keys`` receives the number of keys written since its last call. ``on_newer`` is called at
    most once, with a description of content that the requested RDB version does not support. That
    content is written anyway: a file that some servers refuse is better than one with missing data.
    Raises ValueError if the version cannot be written.
    """
    if not VERSION_MIN <= options.version <= VERSION_MAX:
        raise ValueError(f"cannot write RDB version {options.version}")
    newer = _Once(on_newer)
    if not options.checksum:
        yield from _records(dbs, aux, functions, options, on_keys, newer)
        yield bytes(CHECKSUM_BYTES)
        return
    crc = 0
    for chunk in _records(dbs, aux, functions, options, on_keys, newer):
        crc = crc64(chunk, crc)
        yield chunk
    yield crc.to_bytes(CHECKSUM_BYTES, "little")


def _records(
    dbs: Iterable[Database],
    aux: Sequence[tuple[bytes, bytes]],
    functions: Iterable[bytes],
    options: Options,
    on_keys: Callable[[int], None],
    on_newer: Callable[[str], None],
) -> Iterator[bytes]:
    encoder = Encoder(options.compresses)
    string = encoder.string
    head = [MAGIC, b"%04d" % options.version]
    for name, value in aux:
        head += (bytes((AUX,)), string(name), string(value))
    for code in functions:
        if options.version < VERSION_LISTPACK:
            on_newer("functions")
        head += (bytes((FUNCTION,)), string(code))
    yield b"".join(head)
    for db in dbs:
        if db.data:
            sizes = encode_length(len(db.data)) + encode_length(len(db.expires))
            yield b"%c%b%c%b" % (SELECT, encode_length(db.index), RESIZE, sizes)
            yield from _keys(db, encoder, options, on_keys, on_newer)
    yield bytes((END,))


def _keys(
    db: Database,
    encoder: Encoder,
    options: Options,
    on_keys: Callable[[int], None],
    on_newer: Callable[[str], None],
) -> Iterator[bytes]:
    """Yield the key records of one database, processing 1024 keys at a time."""
    every_plain = options.access_data is AccessData.NONE
    expires = db.expires.keys()
    names, values = iter(db.data), iter(db.data.values())
    while batch := list(islice(names, _BATCH)):
        held = list(islice(values, _BATCH))
        if every_plain and set(map(type, held)) == _PLAIN_TYPES and expires.isdisjoint(batch):
            chunk = _plain_strings(batch, held)
            if chunk is not None:
                on_keys(len(batch))
                yield chunk
                continue
        yield from _records_of(db, batch, held, encoder, options, on_newer)
        on_keys(len(batch))


def _plain_strings(names: list[bytes], values: list[bytes]) -> bytes | None:
    """Encode a batch of short, non-numeric string keys. Return None if any does not qualify."""
    if any(map(bytes.isdigit, values)) or any(map(bytes.isdigit, names)):
        return None
    parts: list[bytes] = [b""] * (4 * len(names))
    try:
        parts[0::4] = map(_STRING_HEADS.__getitem__, map(len, names))
        parts[2::4] = map(_SHORT_HEADS.__getitem__, map(len, values))
    except IndexError:
        return None
    parts[1::4] = names
    parts[3::4] = values
    return b"".join(parts)


def _records_of(
    db: Database,
    names: list[bytes],
    values: list[Any],
    encoder: Encoder,
    options: Options,
    on_newer: Callable[[str], None],
) -> Iterator[bytes]:
    """Yield the records of a batch of keys of any type.

    The output is collected as strings (``texts``), each with a *lead*: the bytes between it and the
    previous string, such as opcodes, types, counts and scores. This allows a thousand strings to be
    encoded with a few calls.
    """
    expires, access_data, version = db.expires, options.access_data, options.version
    texts: list[bytes] = []
    leads: list[bytes] = []
    lead, size = b"", 0
    copied, has_access_data = _copied_kinds(options), access_data is not AccessData.NONE
    for name, value in zip(names, values, strict=True):
        if name in expires:
            lead += _encode_expiry(EXPIRY_MS, expires[name])
        if has_access_data:
            lead += _encode_access_data(db, name, access_data)
        texts.append(name)
        kind = type(value)
        if kind is bytes:
            leads.append(lead + b"\0")
            if len(value) < _NUMBER_BYTES and (value.isdigit() or value[:1] == b"-"):
                lead = encoder.string(value)
                continue
            texts.append(value)
            leads.append(b"")
            lead = b""
            size += len(value)
        elif kind in copied:
            leads.append(lead + copied[kind])
            lead = value.rdb_body()
            size += len(lead)
        elif kind is int:
            leads.append(lead + b"\0")
            lead = encode_integer(value)
        elif code := (record := type_of(value := unpacked(value))).inline_type(value, version):
            leads += (lead + HEADS[code], encode_length(len(value)))
            lead = record.inline(value, texts, leads)
        else:
            code = record.rdb_type(value, version)
            if version_of(code) > version:
                on_newer(f"{NEWER_TYPES[code][1]}, in key {repr(name)[1:]}")
            leads.append(lead + HEADS[code])
            encoder.key = name
            pieces = iter(record.encode(value, code, encoder))
            lead = next(pieces)
            for piece in pieces:
                if texts:
                    yield encoder.interleaved(leads, texts)
                    texts, leads = [], []
                if len(lead) >= _CHUNK_BYTES:
                    yield lead
                    lead = b""
                lead += piece
            size += len(lead)
        if size >= _CHUNK_BYTES or len(texts) >= _TEXTS_MAX:
            yield encoder.interleaved(leads, texts)
            texts, leads, size = [], [], 0
    yield encoder.interleaved(leads, texts) + lead


def _copied_kinds(options: Options) -> dict[type, bytes]:
    """Return the classes of packed values that can be copied to a file, with their type bytes."""
    return {
        kind: HEADS[kind.rdb_type]
        for kind in KINDS
        if kind.rdb_version <= options.version
        and (options.compresses or not issubclass(kind, Listpack))  # it may be compressed
    }


def _encode_access_data(db: Database, name: bytes, access_data: AccessData) -> bytes:
    """Encode the LRU idle time or LFU counter that precedes a key."""
    if access_data is AccessData.IDLE:
        return bytes((IDLE,)) + encode_length(db.access.idle_seconds(name))
    return bytes((FREQUENCY, db.access.frequency(name)))
