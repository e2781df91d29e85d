"""The arguments that all scanning commands share."""

from dataclasses import astuple

import pytest

from pyredis.commands.data.scanning import parse_cursor, parse_scan, scan_reply
from pyredis.protocol.resp import Error
from tests.support import DifferentialClient

LARGEST = 2**64 - 1


@pytest.mark.parametrize(
    ("arg", "cursor"),
    [
        (b"0", 0),
        (b"17", 17),
        (b"+5", 5),
        (b"-0", 0),
        (b"0007", 7),
        (b"5\0x", 5),
        (b"%d" % LARGEST, LARGEST),
    ],
)
def test_cursors_are_read_as_strtoull_reads_them(
    both: DifferentialClient, arg: bytes, cursor: int
) -> None:
    assert parse_cursor(arg) == cursor
    both("SADD", "numbers", 1, 2, 3)
    both("SSCAN", "numbers", arg)


def test_cursor_may_have_leading_whitespace() -> None:
    assert parse_cursor(b" 1") == parse_cursor(b"\t\n1") == parse_cursor(b"\v +1") == 1


@pytest.mark.parametrize("arg", [b"", b"\0", b"-1", b"-05", b"-%d" % 2**63, b"-%d" % LARGEST])
def test_negative_or_empty_cursor_is_rejected(arg: bytes) -> None:
    with pytest.raises(Error, match="ERR invalid cursor"):
        parse_cursor(arg)


@pytest.mark.parametrize("arg", [b"x", b"1x", b"1 ", b"-", b"1.0", b" ", b"%d" % 2**64])
def test_other_cursors_are_invalid(both: DifferentialClient, arg: bytes) -> None:
    with pytest.raises(Error, match="ERR invalid cursor"):
        parse_cursor(arg)
    assert both("SSCAN", "missing", arg) == b"ERR invalid cursor"


def test_the_last_option_of_a_kind_counts() -> None:
    options = parse_scan(
        [b"match", b"a*", b"COUNT", b"5", b"Match", b"b?", b"count", b"7"], allow_type=False
    )
    assert options.count == 7
    assert options.pick([b"ab", b"bc", b"b"]) == [b"bc"]
    assert options.type is None
    for words in [], [b"MATCH", b"*", b"COUNT", b"10"]:
        assert astuple(parse_scan(words, allow_type=True)) == (10, None, None, True)
    assert parse_scan([b"type", b"ZSet"], allow_type=True).type == b"zset"


@pytest.mark.parametrize(
    "args",
    [
        ("FOO",),
        ("FOO", "1"),
        ("COUNT",),
        ("MATCH",),
        ("COUNT", "0"),
        ("COUNT", "-1"),
        ("COUNT", "x"),
        ("COUNT", "x", "FOO"),
        ("MATCH", "a", "COUNT"),
        ("TYPE", "set"),
    ],
)
def test_option_errors_match_redis(both: DifferentialClient, args: tuple[str, ...]) -> None:
    both("SADD", "numbers", 1, 2, 3)
    both("SSCAN", "numbers", 0, *args)
    both("SSCAN", "missing", 0, *args)


def test_the_reply_has_two_parts() -> None:
    assert scan_reply(12, (b"a", b"b")) == [b"12", [b"a", b"b"]]
