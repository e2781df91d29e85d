"""The replication backlog, compared with a model: one string that holds the whole stream."""

from hypothesis import given
from hypothesis import strategies as st

from pyredis.replication.backlog import Backlog

_DATA = st.binary(min_size=1, max_size=40)
_STEPS = st.lists(st.one_of(_DATA, st.integers(1, 60)), max_size=60)


@given(start=st.integers(0, 1000), size=st.integers(1, 60), steps=_STEPS)
def test_backlog_holds_the_tail_of_the_stream(
    start: int, size: int, steps: list[bytes | int]
) -> None:
    backlog = Backlog(size, start)
    stream = b""
    for step in steps:
        if isinstance(step, int):
            size = step
            backlog.resize(size)
        else:
            backlog.append(step)
            stream += step
        backlog._check()
        end = start + len(stream)
        assert backlog.first + backlog.length == end + 1
        for offset in range(start - 2, end + 4):
            held = backlog.first <= offset <= backlog.end
            assert held == (backlog.first <= offset <= end + 1)
            if held:
                assert backlog.since(offset) == stream[offset - start - 1 :]


@given(size=st.integers(1, 100), pieces=st.lists(_DATA, min_size=1))
def test_backlog_size_stays_close_to_the_configured_size(size: int, pieces: list[bytes]) -> None:
    backlog = Backlog(size, 0)
    for piece in pieces:
        backlog.append(piece)
    total = sum(map(len, pieces))
    assert backlog.length >= min(size, total)
    assert backlog.length < size + max(map(len, pieces))
    assert backlog.length <= 2 * size


@given(
    size=st.integers(1, 100),
    pieces=st.lists(_DATA, min_size=1),
    more=st.lists(_DATA),
    pinned=st.integers(1, 200),
)
def test_pinned_bytes_are_kept_until_released(
    size: int, pieces: list[bytes], more: list[bytes], pinned: int
) -> None:
    backlog = Backlog(size, 0)
    for piece in pieces:
        backlog.append(piece)
    held = backlog.first <= pinned <= backlog.end
    backlog.pin(pinned)
    for piece in more:
        backlog.append(piece)
        backlog._check()
    if held:
        assert backlog.since(pinned) == b"".join((*pieces, *more))[pinned - 1 :]
    backlog.pin(None)
    backlog._check()
    assert backlog.length <= 2 * size


def test_backlog_serves_the_next_offset_but_no_later_one() -> None:
    backlog = Backlog(100, 0)
    assert backlog.first == backlog.end == 1
    assert backlog.since(1) == b""
    backlog.append(b"abc")
    assert backlog.since(4) == b""
    assert backlog.since(3) == b"c"
    assert backlog.end == 4
