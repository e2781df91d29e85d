"""Integer parsing as in C: examples taken from redis-server, and texts of any length."""

import pytest

from pyredis.protocol.integers import leading_integer, parse_saturating, parse_unsigned

INT64_MAX, UINT64_MAX = (1 << 63) - 1, (1 << 64) - 1
ZEROS = b"0" * 100_000


@pytest.mark.parametrize(
    ("text", "number"),
    [
        (b"0", 0),
        (b"18446744073709551615", UINT64_MAX),
        (b"18446744073709551616", None),
        (b" \t+7", 7),
        (b"-5", None),
        (b"-05", None),
        (b"-9223372036854775808", None),
        (b"-9223372036854775809", None),
        (b"-0", 0),
        (ZEROS, 0),
        (ZEROS + b"12", 12),
        (b"1" + ZEROS, None),
        (b"9" * 100_000 + b"x", None),
        *((text, None) for text in (b"", b" ", b"+", b"1 ", b"1_0", b"0x1", b"- 1", b"\xb2")),
    ],
)
def test_parse_unsigned_matches_the_examples(text: bytes, number: int | None) -> None:
    assert parse_unsigned(text) == number


@pytest.mark.parametrize(
    ("text", "number"),
    [
        (b"0", 0),
        (b" +12", 12),
        (b"-12", -12),
        (b"9223372036854775808", INT64_MAX),
        (b"-9223372036854775809", -INT64_MAX - 1),
        (b"1" + ZEROS, INT64_MAX),
        (b"-1" + ZEROS, -INT64_MAX - 1),
        (ZEROS + b"3", 3),
        *((text, None) for text in (b"", b"x", b"1x", b"1 ", b"-")),
    ],
)
def test_parse_saturating_clamps_to_the_range(text: bytes, number: int | None) -> None:
    assert parse_saturating(text) == number


@pytest.mark.parametrize(
    ("text", "number"),
    [(b"6379 or so", 6379), (b"-1.5", -1), (b"http", 0), (b"", 0), (ZEROS + b"1", 1)],
)
def test_leading_integer_ignores_trailing_text(text: bytes, number: int) -> None:
    assert leading_integer(text) == number
