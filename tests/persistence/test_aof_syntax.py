"""Parsing an append-only file: any fragmentation and any kind of damage."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyredis.persistence.aof.syntax import Annotation, AofReader, Malformed, Truncated, parse_item
from pyredis.protocol.resp import encode_command

SET = encode_command((b"SET", b"a", b"1"))
MULTI = encode_command((b"MULTI",))
EXEC = encode_command((b"EXEC",))


def read(data: bytes) -> tuple[list[list[bytes]], int, str]:
    """Return the requests, the offset of the last valid byte, and the problem at the end."""
    reader = AofReader()
    items = reader.feed(data)
    try:
        end = reader.finish()
    except Malformed as error:
        end = str(error)
    return [argv for item in items for argv in item.commands], reader.good, end


def test_complete_file_is_parsed() -> None:
    assert read(SET + SET) == ([[b"SET", b"a", b"1"]] * 2, 2 * len(SET), "")


@pytest.mark.parametrize("tail", [b"*", b"*3", b"*3\r", b"*3\r\n", b"*3\r\n$", SET[:-1], b"#TS:12"])
def test_truncated_request_is_detected(tail: bytes) -> None:
    assert read(SET + tail)[1:] == (len(SET), "cut")


def test_unterminated_multi_is_detected() -> None:
    assert read(SET + MULTI + SET)[1:] == (len(SET), "open")
    assert read(SET + MULTI + SET + b"*3\r")[1:] == (len(SET), "cut")
    whole = SET + MULTI + SET + EXEC
    assert read(whole)[1:] == (len(whole), "")


@pytest.mark.parametrize(
    ("tail", "offset"),
    [
        (b"hello\r\n", 0),
        (b"*0\r\n", 0),
        (b"*-1\r\n", 0),
        (b"*1\n$4\nPING\r\n", 0),
        (b"*1\r\nx", 4),
        (b"*1\r\n$-1\r\n", 4),
        (b"*1\r\n$4\r\nPINGxx", 12),
        (b"*1\r\n$4\r\nPINGx", 12),
        (b"#" * 1024, 0),
        (b"\0\0\0", 0),
        (b"*1\r\n$4\r\nPI\0\0\0\0", 12),
        (b"#" + bytes(100), 0),
        (b"#" + b"x" * 2000, 0),
    ],
)
def test_malformed_input_is_reported_with_its_offset(tail: bytes, offset: int) -> None:
    _, good, end = read(SET + tail)
    assert good == len(SET)
    assert end.endswith(f"at offset {len(SET) + offset}")


def test_items_before_damage_are_delivered_first() -> None:
    reader = AofReader()
    assert len(reader.feed(SET + b"x")) == 1
    with pytest.raises(Malformed, match="data that is neither a command nor an annotation"):
        reader.feed(SET)


def test_annotations_are_parsed() -> None:
    reader = AofReader()
    stamp, comment, request = reader.feed(b"#TS:1700000000\r\n#hello\r\n" + SET)
    assert stamp.annotation == Annotation(b"#TS:1700000000", 1_700_000_000)
    assert comment.annotation == Annotation(b"#hello", None)
    assert (request.start, request.end) == (24, 24 + len(SET))


def test_offsets_begin_where_the_rdb_file_ends() -> None:
    reader = AofReader(1000)
    assert [(item.start, item.end) for item in reader.feed(SET)] == [(1000, 1000 + len(SET))]
    assert reader.good == 1000 + len(SET)


ARGS = st.lists(st.binary(max_size=20), min_size=1, max_size=5)


@pytest.mark.slow
@given(st.lists(ARGS, min_size=1, max_size=8), st.data())
def test_items_do_not_depend_on_fragmentation(
    requests: list[list[bytes]], data: st.DataObject
) -> None:
    wire = b"".join(encode_command(argv) for argv in requests)
    reader = AofReader()
    found, at = [], 0
    while at < len(wire):
        end = data.draw(st.integers(at + 1, len(wire)))
        found += reader.feed(wire[at:end])
        at = end
    assert [argv for item in found for argv in item.commands] == requests
    assert reader.offset == len(wire)


@given(ARGS, st.integers(0, 200), st.integers(1, 200))
def test_a_tail_of_zeros_is_never_taken_for_data(argv: list[bytes], kept: int, zeros: int) -> None:
    wire = encode_command(argv)
    kept = min(kept, len(wire) - 1)
    with pytest.raises((Truncated, Malformed)):
        parse_item(wire[:kept] + bytes(zeros), 0)


@pytest.mark.parametrize("item", [SET, encode_command((b"", b"")), b"#TS:1\r\n", b"#\n"])
def test_an_item_is_delivered_with_its_last_byte(item: bytes) -> None:
    for cut in range(len(item)):
        reader = AofReader()
        assert reader.feed(item[:cut]) == []
        assert reader.good == 0
        assert [(each.start, each.end) for each in reader.feed(item[cut:])] == [(0, len(item))]
        assert reader.finish() == ""


def test_offsets_are_exact_among_annotations_and_large_commands() -> None:
    values = [b"a", b"\n#TS:1\r\n", b"x" * 20_000, b"\r\n"]
    kinds = [b"#TS:7\r\n", encode_command([b"a"] * 3000), *[SET] * 9]
    kinds += [encode_command([b"SET", b"k", value]) for value in values]
    data = b"".join(Random(1).choices([*kinds, MULTI, EXEC.lower()], k=400))
    items = AofReader().feed(data)
    assert [item.start for item in items] + [len(data)] == [0] + [item.end for item in items]
    assert any(len(item.commands) > 1 for item in items)
    for item in items:
        parts = list(map(encode_command, item.commands))
        assert data[item.start : item.end] == (b"".join(parts) or b"#TS:7\r\n")
        assert len(parts) == 1 or not {MULTI, EXEC.lower()}.intersection(parts)


def test_an_empty_file_is_complete() -> None:
    assert AofReader().finish() == ""


@pytest.mark.parametrize("valid", [b"", SET, b"*", b"*1\r\n$1000\r"])
def test_damage_is_reported_with_its_first_byte(valid: bytes) -> None:
    reader = AofReader()
    reader.feed(valid)
    with pytest.raises(Malformed):
        reader.feed(b"x")


@pytest.mark.parametrize(
    "item", [b"#TS:1\r\n", encode_command((b"FLUSHALL",)), encode_command((b"EXEC", b"x"))]
)
def test_other_items_neither_begin_nor_end_a_transaction(item: bytes) -> None:
    assert read(item)[1:] == (len(item), "")
    assert read(MULTI + item)[1:] == (0, "open")


def test_a_transaction_begins_at_its_first_multi() -> None:
    reader = AofReader()
    reader.feed(SET + MULTI + MULTI)
    assert reader.multi == len(SET)
