"""Handmade values in the RDB format, both valid and inconsistent."""

from collections.abc import Sequence
from importlib.util import find_spec

import pytest

from pyredis.data.codec import listpack
from pyredis.data.codec.crc import crc64
from pyredis.data.codec.encoding import encode_length

needs_liblzf = pytest.mark.skipif(not find_spec("lzf"), reason="needs the extra lzf")

TIME_MS = 1_700_000_000_000
_TIME = TIME_MS.to_bytes(8, "little")


def seal(content: bytes, version: int = 10) -> bytes:
    """Build a valid DUMP payload from a type and a body."""
    payload = content + version.to_bytes(2, "little")
    return payload + crc64(payload).to_bytes(8, "little")


def file(*records: bytes, head: bytes = b"REDIS0010") -> bytes:
    """Build a complete RDB file with these encoded records and a checksum."""
    body = head + b"".join(records) + b"\xff"
    return body + crc64(body).to_bytes(8, "little")


def string(data: bytes) -> bytes:
    """Encode a string without compression."""
    return encode_length(len(data)) + data


def packed(*entries: listpack.Entry, count: int | None = None) -> bytes:
    """Encode a listpack as a string, optionally with a wrong count in its header."""
    data = bytearray(listpack.encode(entries))
    if count is not None:
        data[4:6] = count.to_bytes(2, "little")
    return string(bytes(data))


def intset(*numbers: int) -> bytes:
    """Encode a 16-bit intset as a string, in the given order."""
    head = (2).to_bytes(4, "little") + len(numbers).to_bytes(4, "little")
    return string(head + b"".join(number.to_bytes(2, "little") for number in numbers))


def raw_id(ms: int) -> bytes:
    """Encode the stream ID ms-0 in 16 bytes."""
    return (ms << 64).to_bytes(16, "big")


def node(first_ms: int, *ms: int, count: int | None = None, entry_size: int = 4) -> bytes:
    """Encode a stream node whose entries have these IDs and a field "f"."""
    entries: list[listpack.Entry] = [len(ms) if count is None else count, 0, 1, b"f", 0]
    for each in ms:
        entries += (2, each - first_ms, 0, b"v%d" % each, entry_size)
    return string(raw_id(first_ms)) + packed(*entries)


def group(
    pending: Sequence[int], consumers: dict[bytes, Sequence[int]], kind: int = 15, more: bytes = b""
) -> bytes:
    """Encode a consumer group "g" with its pending entries and those of each consumer."""
    body = string(b"g") + b"\1\0" + (b"\0" if kind > 15 else b"") + encode_length(len(pending))
    body += b"".join(raw_id(ms) + _TIME + b"\1" for ms in pending)
    body += encode_length(len(consumers))
    for name, owned in consumers.items():
        body += string(name) + _TIME + (_TIME if kind > 19 else b"")
        body += encode_length(len(owned)) + b"".join(map(raw_id, owned))
    return body + more


def stream(
    nodes: Sequence[bytes],
    length: int,
    last_ms: int = 9,
    groups: Sequence[bytes] = (),
    kind: int = 15,
    more: bytes = b"",
) -> bytes:
    """Encode a stream, preceded by its type."""
    body = bytes((kind, len(nodes))) + b"".join(nodes) + encode_length(length)
    body += encode_length(last_ms) + b"\0"
    if kind > 15:
        body += b"\1\0" + b"\0\0" + encode_length(length)
    return body + encode_length(len(groups)) + b"".join(groups) + more


def expanding(head: bytes, unit: bytes, count: int, tail: bytes = b"") -> bytes:
    """Encode ``head + unit * count + tail`` as a tiny LZF string that expands enormously."""
    packed = bytearray(_literals(head + unit))
    left = len(unit) * (count - 1)
    back = len(unit) - 1
    while left > 2:
        length = min(left, 264)
        if length < 9:
            packed += bytes((length - 2 << 5 | back >> 8, back & 255))
        else:
            packed += bytes((0xE0 | back >> 8, length - 9, back & 255))
        left -= length
    packed += _literals((unit * 3)[-left:] if left else b"")
    packed += _literals(tail)
    size = len(head) + len(unit) * count + len(tail)
    return b"\xc3" + encode_length(len(packed)) + encode_length(size) + bytes(packed)


def _literals(data: bytes) -> bytes:
    pieces = [data[at : at + 32] for at in range(0, len(data), 32)]
    return b"".join(bytes((len(piece) - 1,)) + piece for piece in pieces)


def expanding_listpack(before: bytes, unit: bytes, count: int, after: bytes = b"") -> bytes:
    """Encode a listpack with repeated entries as a compressed string."""
    size = 7 + len(before) + len(unit) * count + len(after)
    head = size.to_bytes(4, "little") + b"\xff\xff" + before
    return expanding(head, unit, count, after + b"\xff")


def expanding_ziplist(count: int) -> bytes:
    """Encode a ziplist of the given number of small integers as a compressed string."""
    size = 11 + 2 * count
    head = size.to_bytes(4, "little") + (size - 3).to_bytes(4, "little") + b"\xff\xff\0\xf2"
    return expanding(head, b"\2\xf2", count - 1, b"\xff")


def ziplist(*heads_and_data: bytes) -> bytes:
    """Build a ziplist from entries given without their previous-length prefix."""
    body, before = b"", 0
    for entry in heads_and_data:
        back = bytes((before,)) if before < 254 else b"\xfe" + before.to_bytes(4, "little")
        body += back + entry
        tail, before = len(body) - len(back + entry), len(back + entry)
    head = (len(body) + 11).to_bytes(4, "little") + (10 + tail).to_bytes(4, "little")
    return head + len(heads_and_data).to_bytes(2, "little") + body + b"\xff"
