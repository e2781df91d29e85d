"""Parsing replies in the client: every type, with any fragmentation."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyredis.protocol.client.replies import (
    BigNumber,
    Boolean,
    Double,
    Failure,
    Map,
    Push,
    ReplyReader,
    Set,
    Status,
    Verbatim,
    show,
    text,
)

WIRE: list[tuple[bytes, Any]] = [
    (b"+OK\r\n", Status("OK")),
    (b"-ERR no\r\n", Failure("ERR no")),
    (b":42\r\n", 42),
    (b"$3\r\na\r\n\r\n", b"a\r\n"),
    (b"$-1\r\n", None),
    (b"*-1\r\n", None),
    (b"*2\r\n:1\r\n*1\r\n$0\r\n\r\n", [1, [b""]]),
    (b"~1\r\n:1\r\n", Set([1])),
    (b">1\r\n:1\r\n", Push([1])),
    (b"%1\r\n$1\r\nk\r\n:1\r\n", Map([b"k", 1])),
    (b"_\r\n", None),
    (b"#t\r\n", Boolean(1)),
    (b",1.5\r\n", Double(b"1.5")),
    (b"(123\r\n", BigNumber(123)),
    (b"=7\r\ntxt:abc\r\n", Verbatim(b"abc")),
    (b"*0\r\n", []),
    (b"*2\r\n|1\r\n+ttl\r\n:3\r\n:1\r\n|0\r\n+OK\r\n", [1, "OK"]),
]


@given(st.lists(st.integers(0, 250), max_size=8))
def test_replies_do_not_depend_on_fragmentation(cuts: list[int]) -> None:
    data = b"".join(wire for wire, _ in WIRE)
    reader, found, at = ReplyReader(), [], 0
    for cut in [*sorted(cuts), len(data)]:
        reader.receive(data[at:cut])
        at = max(at, cut)
        found += reader.replies()
    assert found == [reply for _, reply in WIRE]
    assert [type(reply) for reply in found] == [type(reply) for _, reply in WIRE]


def test_invalid_reply_is_an_error() -> None:
    reader = ReplyReader()
    reader.receive(b"PING\r\n")
    with pytest.raises(ValueError, match="not a reply"):
        list(reader.replies())


def test_replies_are_formatted_as_text() -> None:
    assert text([1, b"a", None, [Status("OK")]]) == "1 a (nil) OK"
    assert text({"k": 1.5}) == "k 1.5"
    assert show(Failure("ERR no")) == "(error) ERR no"
    assert show([b"a\r\nb"]) == "[a b]"
    assert show(b"x" * 500).endswith("x...")


def test_a_reply_may_arrive_byte_by_byte() -> None:
    reader, found = ReplyReader(), []
    for byte in b"".join(wire for wire, _ in WIRE):
        reader.receive(bytes([byte]))
        found += reader.replies()
    assert found == [reply for _, reply in WIRE]


def test_nesting_is_limited() -> None:
    reader = ReplyReader()
    reader.receive(b"*1\r\n" * 10_000)
    with pytest.raises(ValueError, match="nested too deeply"):
        list(reader.replies())
