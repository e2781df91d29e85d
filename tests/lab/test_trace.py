"""Traces: hashes, files, and records as text."""

from __future__ import annotations

import pytest

from pyredis.lab.world.trace import Record, Trace, read_trace, show_record
from pyredis.protocol.resp import encode_command


def filled(keep: bool = True) -> Trace:
    trace = Trace(keep)
    for n in range(3000):
        trace.add(n, "data", "a-b#1", "b", b"\xff%d" % n)
    trace.add(3000, "log", "a", "notice", "odd \udcff text")
    return trace


def test_hash_depends_on_the_records_and_not_on_keep() -> None:
    first, second = filled(), filled(keep=False)
    assert first.digest() == second.digest()
    assert first.count == 3001
    second.add(3001, "heal")
    assert first.digest() != second.digest()


def test_a_trace_file_round_trips() -> None:
    header, records = read_trace(filled().encode(seed=7, scenario="nodes a"))
    assert (header["seed"], header["scenario"]) == (7, "nodes a")
    assert records[0] == (0, "data", "a-b#1", "b", b"\xff0")
    assert records[-1] == (3000, "log", "a", "notice", "odd \udcff text")


@pytest.mark.parametrize("data", [b"", b"no trace", b"\x80", b"\xc1", b"\x81\xa1a\xa1b"])
def test_data_that_is_not_a_trace_is_rejected(data: bytes) -> None:
    with pytest.raises(ValueError, match="not a trace"):
        read_trace(data)


def test_a_corrupt_trace_is_rejected() -> None:
    data = filled().encode()
    with pytest.raises(ValueError, match="corrupt trace"):
        read_trace(data.replace(b"\xff77\x95", b"\xff78\x95", 1))


def test_on_record_gets_every_record_at_once() -> None:
    received: list[Record] = []
    Trace(on_record=received.append).add(5, "heal")
    assert received == [(5, "heal")]


def test_records_are_shown_as_lines() -> None:
    set_ = encode_command([b"SET", b"k", b"v w"])
    assert show_record((1_500_000, "fault", "heal")) == "    1.500000 fault    heal"
    assert show_record((0, "data", "a-b#1", "b", set_)).endswith('a-b#1 -> b 29B SET k "v w"')
    assert show_record((0, "data", "a-b#1", "b", set_ + b"*1\r\n$4")).endswith('"v w" ...')
    assert show_record((0, "data", "a-b#1", "a", b"+OK\r\n")).endswith(r'5B "+OK\r\n"')
    assert show_record((0, "data", "a-b#1", "a", b"*x\r\n")).endswith(r'"*x\r\n"')
    odd = encode_command([b"SET", b"\xff", b"x" * 300])
    assert r'SET "\xff" "xxx' in show_record((0, "data", "a-b#1", "b", odd))
    assert show_record((1, "heal")).startswith("    0.000001")
