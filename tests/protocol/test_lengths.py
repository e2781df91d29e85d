"""The lengths in a request, at every limit and in every parser."""

from collections.abc import Iterator
from contextlib import closing
from random import Random

import pytest

from pyredis.protocol.requests import ProtocolError, RequestReader
from pyredis.protocol.resp import encode_command
from tests.protocol.wire import exchange
from tests.soak import fuzz
from tests.support import ServerProcess, new_client

INVALID_COUNT = b"-ERR Protocol error: invalid multibulk length\r\n"
INVALID_SIZE = b"-ERR Protocol error: invalid bulk length\r\n"
PONG = b"+PONG\r\n"
INCOMPLETE = b""
BULK_MAX_BYTES = 512 * 1024 * 1024

PARSER_LIMITS = [0, 10, 16, 1000, 1024, 4096, 16384, 65536, BULK_MAX_BYTES, 10**9]
INTEGER_LIMITS = [2**31, 2**32, 2**63, 2**64, 10**18, 10**19, 10**20]
NOT_CANONICAL = [
    b"",
    b"-",
    b"-0",
    b"00",
    b"01",
    b"-01",
    b"+1",
    b" 1",
    b"1 ",
    b"1_0",
    b"1.0",
    b"1\n",
]
BEFORE_LAST_ARGUMENT = {
    "short request": b"*2\r\n$6\r\nEXISTS\r\n",
    "long value": b"*3\r\n$6\r\nEXISTS\r\n$5000\r\n" + b"k" * 5000 + b"\r\n",
    "many arguments": b"*22\r\n$6\r\nEXISTS\r\n" + b"$1\r\nk\r\n" * 20,
}
"""Requests without their last argument. Each is read by a different form of the parser."""


def numbers_near_limits() -> list[int]:
    numbers = set()
    for limit in PARSER_LIMITS + INTEGER_LIMITS:
        for number in (limit - 1, limit, limit + 1):
            numbers |= {number, -number}
    return sorted(numbers)


def generated_requests() -> Iterator[bytes]:
    """Yield requests with each length in each position. Those of a small size are complete."""
    for text in NOT_CANONICAL:
        yield b"*%b\r\n" % text
        for start in BEFORE_LAST_ARGUMENT.values():
            yield start + b"$%b\r\nk\r\n" % text
    for number in numbers_near_limits():
        if 0 < number < 2000:
            yield encode_command([b"EXISTS"] * number)
        else:
            yield b"*%d\r\nPING\r\n" % number
        value = b"k" * number if 0 <= number < 100_000 else b"k"
        for start in BEFORE_LAST_ARGUMENT.values():
            yield start + b"$%d\r\n%b\r\n" % (number, value)


@pytest.mark.parametrize(
    ("count", "reply"),
    [
        (-(10**19) + 1, INVALID_COUNT),
        (-(2**63) - 1, INVALID_COUNT),
        (-(2**63), PONG),
        (-(2**31) - 1, PONG),
        (-1, PONG),
        (0, PONG),
        (2**31 - 1, b"-ERR Protocol error: expected '$', got 'P'\r\n"),
        (2**31, INVALID_COUNT),
        (2**63, INVALID_COUNT),
        (2**64, INVALID_COUNT),
    ],
)
def test_limits_of_the_argument_count(count: int, reply: bytes) -> None:
    assert new_client().raw(b"*%d\r\nPING\r\n" % count) == reply


@pytest.mark.parametrize("form", BEFORE_LAST_ARGUMENT)
@pytest.mark.parametrize(
    ("size", "reply"),
    [
        (-(2**64), INVALID_SIZE),
        (-1, INVALID_SIZE),
        (0, b":0\r\n"),
        (BULK_MAX_BYTES, INCOMPLETE),
        (BULK_MAX_BYTES + 1, INVALID_SIZE),
        (2**32, INVALID_SIZE),
        (2**64, INVALID_SIZE),
    ],
)
def test_limits_of_an_arguments_size(form: str, size: int, reply: bytes) -> None:
    assert new_client().raw(BEFORE_LAST_ARGUMENT[form] + b"$%d\r\n\r\n" % size) == reply


@pytest.mark.parametrize("text", NOT_CANONICAL)
def test_a_length_must_be_canonical(text: bytes) -> None:
    assert new_client().raw(b"*%b\r\n$4\r\nPING\r\n" % text) == INVALID_COUNT
    for start in BEFORE_LAST_ARGUMENT.values():
        assert new_client().raw(start + b"$%b\r\nk\r\n" % text) == INVALID_SIZE


@pytest.mark.parametrize("password", ["", "secret"])
def test_lengths_are_read_as_in_redis(reference_server: str, password: str) -> None:
    """With a password, the lower limits for unauthenticated clients apply."""
    engine = new_client(requirepass=password).engine
    with closing(ServerProcess((reference_server,))) as redis:
        redis.server.wait_until_ready()
        with closing(redis.client()) as admin:
            admin("CONFIG", "SET", "requirepass", password)
        for request in generated_requests():
            expected = exchange(redis.port, request)
            for cuts in ([], [len(request) // 2]):
                reply, _closing = fuzz.feed(engine, request, cuts)
                assert reply == expected, (request[:40], request[-40:])


def read_in_pieces(data: bytes, piece_bytes: int) -> list[object]:
    """Return the requests, the sizes of the buffered input and the error that a reader reports."""
    reader = RequestReader()
    results: list[object] = []
    try:
        for start in range(0, len(data), piece_bytes):
            reader.receive(data[start : start + piece_bytes])
            results.extend(iter(reader.next, None))
            results.append((reader.held_bytes, reader.unfinished_bytes, reader.wanted_bytes))
    except ProtocolError as error:
        results.append(error.text)
    return results


def test_splitting_many_arguments_equals_reading_each(monkeypatch: pytest.MonkeyPatch) -> None:
    words = [b"a", b"bcd"] * 20 + [b"", b"\r\n", b"$1\r\nx", b"x" * 1023, b"x" * 1024]
    for seed in range(200):
        rng = Random(seed)
        data = encode_command(rng.choices(words, k=rng.randint(15, 60))) * 2
        damaged_at = rng.randrange(len(data))
        damage = rng.choice([b"", b"0", b"2", b"\r", b"\n", b"$", b"-"])
        data = data[:damaged_at] + damage + data[damaged_at + 1 :]
        piece_bytes = rng.randint(1, len(data))
        with monkeypatch.context() as patch:
            patch.setattr(RequestReader, "_short_arguments", lambda reader: None)
            expected = read_in_pieces(data, piece_bytes)
        assert read_in_pieces(data, piece_bytes) == expected, seed
