"""Traces: hashes, and records as text."""

from pyredis.lab.world.trace import Record, Trace, show_record
from pyredis.protocol.resp import encode_command


def filled() -> Trace:
    trace = Trace()
    for n in range(3000):
        trace.add(n, "data", "a-b#1", "b", b"\xff%d" % n)
    trace.add(3000, "log", "a", "notice", "odd \udcff text")
    return trace


def test_hash_depends_on_the_records() -> None:
    first, second = filled(), filled()
    assert first.digest() == second.digest()
    assert first.count == 3001
    second.add(3001, "heal")
    assert first.digest() != second.digest()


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
