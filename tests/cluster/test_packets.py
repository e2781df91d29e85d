"""The bus codec against packets of real nodes, whole, byte by byte, and damaged.

``captures/`` holds one packet of each kind and size that the nodes of a cluster of redis-server
7.0.15 and one of 8.6.2 exchanged: formation, published messages, a manual failover, the death of a
primary and its return.
"""

import gzip
from collections import Counter
from pathlib import Path
from random import Random

import pytest

from pyredis.cluster.model import messages
from pyredis.cluster.model.messages import (
    Failure,
    Heartbeat,
    Message,
    PingExtension,
    Publication,
    Update,
)
from pyredis.cluster.model.packets import PacketError, PacketReader, StreamError, decode, encode
from pyredis.cluster.model.slots import ALL, span

CAPTURES = {
    path.name.removesuffix(".gz"): gzip.decompress(path.read_bytes())
    for path in sorted((Path(__file__).parent / "captures").glob("*.gz"))
}


@pytest.fixture(params=CAPTURES)
def stream(request: pytest.FixtureRequest) -> bytes:
    return CAPTURES[request.param]


def split(stream: bytes) -> list[bytes]:
    return list(PacketReader().feed(stream))


def test_each_packet_of_redis_round_trips(stream: bytes) -> None:
    found = split(stream)
    assert b"".join(found) == stream
    for data in found:
        assert encode(decode(data)) == data


def test_the_captures_cover_all_message_types() -> None:
    types = {decode(data).type for stream in CAPTURES.values() for data in split(stream)}
    assert types == set(range(11)) - {messages.MODULE}


def test_decoded_fields_of_captured_packets() -> None:
    found = [decode(data) for data in split(CAPTURES["redis-7.0"])]
    by_type = {packet.type: packet for packet in reversed(found)}
    assert by_type[messages.PUBLISH].body == Publication(b"chan", b"hello")
    assert by_type[messages.PUBLISHSHARD].body == Publication(b"chan", b"shello")
    meet = by_type[messages.MEET]
    assert meet.body == Heartbeat((), (PingExtension(messages.HOSTNAME, b"host0.example\0\0\0"),))
    assert (meet.current_epoch, meet.header.config_epoch, meet.header.slots) == (
        1,
        1,
        span(0, 5460),
    )
    assert (meet.header.port, meet.header.bus_port) == (23100, 34100)
    assert meet.message_flags == messages.EXT_DATA
    assert meet.header.flags == messages.PRIMARY | messages.MYSELF
    assert meet.header.is_ok is False
    ask = by_type[messages.AUTH_REQUEST]
    assert ask.message_flags == messages.FORCEACK
    assert ask.header.flags & messages.REPLICA
    assert ask.header.primary_id == meet.header.node_id
    update = by_type[messages.UPDATE].body
    assert isinstance(update, Update)
    assert (update.config_epoch, update.slots) == (6, span(0, 5460))
    fail = by_type[messages.FAIL].body
    assert isinstance(fail, Failure)
    assert len(fail.node_id) == 40
    pong = next(p for p in found if isinstance(p.body, Heartbeat) and p.body.gossip)
    assert isinstance(pong.body, Heartbeat)
    assert pong.body.gossip[0].host == "127.0.0.1"


def test_any_split_of_the_stream_gives_the_same_packets(stream: bytes) -> None:
    whole, rng = split(stream), Random(1)
    for size in (1, 7, 2255, 2256, 2257, 100_000):
        reader = PacketReader()
        found = []
        start = 0
        part = stream[: 20_000 if size < 100 else None]
        while start < len(part):
            step = rng.randint(1, size)
            found += reader.feed(part[start : start + step])
            start += step
        assert found == whole[: len(found)]
        assert sum(map(len, found)) > len(part) - 5000


def test_equal_headers_are_the_same_object(stream: bytes) -> None:
    headers = [decode(data).header for data in split(stream)]
    assert len(set(map(id, headers))) == len(set(headers)) < len(headers)


def test_corrupt_packets_raise_only_packet_error(stream: bytes) -> None:
    whole = split(stream)
    rng = Random(2)
    seen = Counter[bool]()
    for _ in range(3000):
        data = bytearray(rng.choice(whole))
        for _ in range(rng.randint(1, 4)):
            # the head, the counters and what follows the header matter most
            place = rng.choice((range(16), range(2200, 2256), range(2250, len(data))))
            data[rng.choice(place)] = rng.randrange(256)
        if rng.random() < 0.3:
            del data[rng.randrange(len(data)) :]
        try:
            packet = decode(bytes(data))
        except PacketError:
            seen[False] += 1
        else:
            seen[True] += 1
            assert isinstance(packet, Message)
    assert min(seen.values()) > 100


def test_invalid_streams_raise_stream_error() -> None:
    ping = split(CAPTURES["redis-7.0"])[0]
    for data in (
        b"GET / HTTP/1.1\r\n\r\n",
        b"RCmb" + (2255).to_bytes(4, "big") + ping[8:],  # too short for a header
        b"RCmb" + b"\xff" * 4 + ping[8:],  # 4 GB
        ping + b"x" * 16,
    ):
        with pytest.raises(StreamError):
            list(PacketReader().feed(data))


def test_a_short_header_is_skipped() -> None:
    ping = split(CAPTURES["redis-7.0"])[0]
    light = b"RCmb" + (24).to_bytes(4, "big") + bytes((0, 1, 0, 0, 0x80, 4, 0, 0)) + bytes(8)
    first, second = PacketReader().feed(light + ping)
    assert second == ping
    with pytest.raises(PacketError):
        decode(first)


def test_unknown_extensions_keep_their_length() -> None:
    packet = decode(split(CAPTURES["redis-8.6"])[0])
    extensions = (
        PingExtension(999, bytes(16)),
        messages.text_extension(messages.HOSTNAME, "a" * 8),
    )
    data = encode(packet._replace(body=Heartbeat((), extensions)))
    body = decode(data).body
    assert isinstance(body, Heartbeat)
    assert body.extensions == extensions
    assert body.extensions[1].text == "a" * 8


def test_a_packet_of_unknown_type_keeps_its_header() -> None:
    packet = decode(split(CAPTURES["redis-7.0"])[0])
    data = bytearray(encode(packet._replace(type=77, body=None)))
    assert decode(bytes(data)) == packet._replace(type=77, body=None)


def test_a_large_message() -> None:
    packet = decode(split(CAPTURES["redis-7.0"])[0])
    body = Publication(b"c" * 300, bytes(1 << 20))
    data = encode(packet._replace(type=messages.PUBLISH, body=body))
    reader, found = PacketReader(), []
    for start in range(0, len(data), 65536):
        found += reader.feed(data[start : start + 65536])
    assert [decode(each).body for each in found] == [body]


def test_a_header_with_all_slots_round_trips() -> None:
    packet = decode(split(CAPTURES["redis-7.0"])[0])
    header = packet.header._replace(slots=ALL, primary_id="a" * 40, host="::1", is_ok=True)
    assert decode(encode(packet._replace(header=header))).header == header


def test_epochs_that_could_overflow_are_rejected() -> None:
    packet = decode(split(CAPTURES["redis-7.0"])[0])
    header = packet.header._replace(config_epoch=(1 << 64) - 1)
    for message in (packet._replace(current_epoch=1 << 63), packet._replace(header=header)):
        with pytest.raises(PacketError):
            decode(encode(message))
