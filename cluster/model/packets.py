"""The wire format of the cluster bus (``clusterMsg`` in Redis): encoding and decoding.

    0     signature "RCmb", total length (4)           )
    8     version, port, type, count (2 each)          )  packed anew for each packet
    16    current epoch, config epoch, offset (8 each) )
    40    node ID (40), slots (2048), ID of its primary (40), address (46)
    2214  number of extensions (2), unused (30)
    2246  other port, bus port, flags (2 each), state (1), message flags (3)
    2256  the body, which depends on the type

Numbers are big-endian, and strings are padded with zeros. The 2256-byte header hardly changes from
one packet of a sender to the next, so decoding is cached: equal bytes give the *same* ``Header``
object, and a receiver can test with ``is`` that nothing has changed.

PING, PONG and MEET carry gossip entries of 104 bytes each, followed by extensions. An extension
includes its length, so unknown ones can be skipped.

Valkey has a light header of 16 bytes for Pub/Sub messages, which it sends only to nodes that ask
for it. We do not. If one arrives anyway, it is dropped like any unknown packet, and the link stays
open.

Source: the Redis cluster specification, and the packets of redis-server 7.0 and 8.6.
"""

import struct
from collections.abc import Iterator
from functools import lru_cache
from itertools import starmap
from typing import Final

from pyredis.cluster.model.messages import (
    AUTH_ACK,
    AUTH_REQUEST,
    EXT_DATA,
    FAIL,
    MEET,
    MFSTART,
    MODULE,
    PUBLISH,
    PUBLISHSHARD,
    UPDATE,
    Body,
    Failure,
    Gossip,
    Header,
    Heartbeat,
    Message,
    PingExtension,
    Publication,
    Update,
    is_id,
    is_word,
    text,
)
from pyredis.cluster.model.slots import BITMAP_BYTES, from_bitmap, to_bitmap

SIGNATURE: Final = b"RCmb"
VERSION: Final = 1
HEADER_BYTES: Final = 2256
LIGHT_HEADER_BYTES: Final = 16
EPOCH_END: Final = 1 << 63  # an exclusive limit that incrementing never reaches
PACKET_MAX_BYTES: Final = 1 << 30  # a published message may be large

_LIGHT: Final = 0x8000

_LENGTH_AND_TYPE: Final = struct.Struct(">I4xH")
_VARIABLE: Final = struct.Struct(">4sIHHHHQQQ")
_GOSSIP: Final = struct.Struct(">40sII46sHHHH2x")
_HEADER: Final = struct.Struct(f">HQ40s{BITMAP_BYTES}s40s46sHHHB")
_UPDATE: Final = struct.Struct(f">Q40s{BITMAP_BYTES}s")
_EXTENSION: Final = struct.Struct(">IH2x")
_EXTENSIONS: Final = struct.Struct(">H30x")
_LENGTHS: Final = struct.Struct(">II")
_HEADERS_MAX: Final = 2048

# Places in a packet; see the table above.
_PORT: Final = slice(10, 12)
_TYPE_AT: Final = 12
_CONFIG_EPOCH: Final = slice(24, 32)
_SENDER: Final = slice(40, 2214)  # from the node ID to the address
_EXTENSION_COUNT: Final = slice(2214, 2216)
_PORTS_AND_STATE: Final = slice(2246, 2253)
_MESSAGE_FLAGS_AT: Final = 2253


class PacketError(ValueError):
    """One packet is malformed or unsupported. It is skipped, and the link stays open."""


class StreamError(ValueError):
    """The byte stream cannot be split into packets, so the link must be closed."""


# Packets in a stream


class PacketReader:
    """An incremental parser that splits a link's byte stream into packets."""

    def __init__(self) -> None:
        self._chunks: list[bytes] = []  # the received part of the next packet
        self._size = 0
        self._needed = LIGHT_HEADER_BYTES  # the bytes needed before parsing can continue

    def feed(self, data: bytes) -> Iterator[bytes]:
        """Append ``data``, and yield the packets that are now complete. Raises StreamError."""
        self._chunks.append(data)
        self._size += len(data)
        if self._size < self._needed:
            return
        if len(self._chunks) > 1:
            data = b"".join(self._chunks)
        start = 0
        self._needed = LIGHT_HEADER_BYTES
        while len(data) - start >= LIGHT_HEADER_BYTES:
            length = _length(data, start)
            if len(data) - start < length:
                self._needed = length
                break
            yield data[start : start + length]
            start += length
        rest = data[start:]
        self._chunks = [rest] if rest else []
        self._size = len(rest)


def _length(data: bytes, start: int) -> int:
    """Return the length of the packet at offset ``start``. Raises StreamError."""
    if not data.startswith(SIGNATURE, start):
        raise StreamError("invalid signature")
    length, kind = _LENGTH_AND_TYPE.unpack_from(data, start + 4)
    shortest = LIGHT_HEADER_BYTES if kind & _LIGHT else HEADER_BYTES
    if not shortest <= length <= PACKET_MAX_BYTES:
        raise StreamError(f"invalid packet length {length}")
    return int(length)


# Bytes to values


def decode(data: bytes) -> Message:
    """Decode one complete packet. Raises PacketError."""
    if len(data) < HEADER_BYTES or data[_TYPE_AT] & (_LIGHT >> 8):
        raise PacketError("header too short")
    fields = _VARIABLE.unpack_from(data)
    signature, length, version, _, kind, count, epoch, config_epoch, offset = fields
    if signature != SIGNATURE or length != len(data):
        raise PacketError("invalid signature or length")
    if version != VERSION:
        raise PacketError(f"unsupported version {version}")
    if max(epoch, config_epoch) >= EPOCH_END:
        raise PacketError("epoch out of range")
    message_flags = data[_MESSAGE_FLAGS_AT]
    body: Body = None
    if kind <= MEET:
        extensions = (
            int.from_bytes(data[_EXTENSION_COUNT], "big") if message_flags & EXT_DATA else 0
        )
        body = _heartbeat(data, count, extensions)
    else:
        body = _body(kind, data)
    parts = data[_PORT], data[_CONFIG_EPOCH], data[_SENDER], data[_PORTS_AND_STATE]
    header = _header(b"".join(parts))
    return Message(kind, header, epoch, offset, message_flags, body)


@lru_cache(_HEADERS_MAX)
def _header(raw: bytes) -> Header:
    """Decode the sender's header fields. Cached, so equal bytes return one object."""
    port, config_epoch, node_id, slots, primary_id, *rest = _HEADER.unpack(raw)
    host, other_port, bus_port, flags, state = rest
    if not (is_id(text(node_id)) and is_word(text(host))):
        raise PacketError("invalid sender ID or address")
    return Header(
        text(node_id),
        config_epoch,
        from_bitmap(slots),
        text(primary_id),
        text(host),
        port,
        other_port,
        bus_port,
        flags,
        is_ok=state == 0,
    )


def _heartbeat(data: bytes, count: int, extensions: int) -> Heartbeat:
    position = HEADER_BYTES + count * _GOSSIP.size
    if position > len(data):
        raise PacketError("truncated gossip section")
    gossip = tuple(map(Gossip._make, _GOSSIP.iter_unpack(data[HEADER_BYTES:position])))
    found = []
    for _ in range(extensions):
        if len(data) - position < _EXTENSION.size:
            raise PacketError("truncated extension")
        length, kind = _EXTENSION.unpack_from(data, position)
        if length % 8 or not _EXTENSION.size <= length <= len(data) - position:
            raise PacketError("invalid extension length")
        found.append(PingExtension(kind, data[position + _EXTENSION.size : position + length]))
        position += length
    if position != len(data):
        raise PacketError("trailing bytes")
    return Heartbeat(gossip, tuple(found))


def _body(kind: int, data: bytes) -> Body:
    size = len(data) - HEADER_BYTES
    if kind == FAIL and size == 40:
        return Failure(text(data[HEADER_BYTES:]))
    if kind == UPDATE and size == _UPDATE.size:
        config_epoch, node_id, slots = _UPDATE.unpack_from(data, HEADER_BYTES)
        if config_epoch < EPOCH_END:
            return Update(text(node_id), config_epoch, from_bitmap(slots))
    if kind in (PUBLISH, PUBLISHSHARD) and size >= _LENGTHS.size:
        channel_bytes, message_bytes = _LENGTHS.unpack_from(data, HEADER_BYTES)
        if size == _LENGTHS.size + channel_bytes + message_bytes:
            middle = HEADER_BYTES + _LENGTHS.size + channel_bytes
            return Publication(data[HEADER_BYTES + _LENGTHS.size : middle], data[middle:])
    elif kind in (AUTH_REQUEST, AUTH_ACK, MFSTART) and size == 0:
        return None
    elif kind == MODULE or kind > PUBLISHSHARD:
        return None  # the length of a module message or unknown type cannot be checked
    raise PacketError(f"invalid body of {size} bytes for type {kind}")


# Values to bytes


def encode(message: Message) -> bytes:
    """Encode a message as a bus packet."""
    body = message.body
    count = 0
    extensions = 0
    tail: list[bytes] = []
    if type(body) is Heartbeat:
        count = len(body.gossip)
        extensions = len(body.extensions)
        tail = [*starmap(_GOSSIP.pack, body.gossip), *starmap(_extension, body.extensions)]
    elif type(body) is Failure:
        tail = [body.node_id.encode()]
    elif type(body) is Update:
        tail = [_UPDATE.pack(body.config_epoch, body.node_id.encode(), to_bitmap(body.slots))]
    elif type(body) is Publication:
        tail = [_LENGTHS.pack(len(body.channel), len(body.message)), *body]
    header = message.header
    sender, ports = _encode_header(header)
    size = HEADER_BYTES + sum(map(len, tail))
    variable = _VARIABLE.pack(
        SIGNATURE,
        size,
        VERSION,
        header.port,
        message.type,
        count,
        message.current_epoch,
        header.config_epoch,
        message.offset,
    )
    extension_count = _EXTENSIONS.pack(extensions)
    return b"".join(
        (variable, sender, extension_count, ports, bytes((message.message_flags, 0, 0)), *tail)
    )


@lru_cache(_HEADERS_MAX)
def _encode_header(header: Header) -> tuple[bytes, bytes]:
    """Return the parts ``_SENDER`` and ``_PORTS_AND_STATE`` of a packet."""
    raw = _HEADER.pack(
        header.port,
        header.config_epoch,
        header.node_id.encode(),
        to_bitmap(header.slots),
        header.primary_id.encode(),
        header.host.encode(),
        header.other_port,
        header.bus_port,
        header.flags,
        not header.is_ok,
    )
    return raw[10:-7], raw[-7:]  # The port and the config epoch, 10 bytes, go into ``_VARIABLE``.


def _extension(kind: int, data: bytes) -> bytes:
    return _EXTENSION.pack(_EXTENSION.size + len(data), kind) + data
