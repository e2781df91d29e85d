"""The replication stream, compared with that of redis-server, and with fixed expectations.

The command sequences are in ``compat/corpus/propagation.txt``; ``compat/differential/tester.py``
runs them on both servers.
"""

from collections.abc import Iterator

import pytest

from compat.differential.propagation import (
    NO_DATABASE,
    FeedTap,
    Propagated,
    difference,
    propagated,
)
from compat.differential.sequences import CORPUS, Step, read
from compat.differential.tester import DifferentialTester
from compat.servers import Follower
from pyredis.protocol.resp import encode_command
from tests.support import EngineClient

SEQUENCES = read((CORPUS / "propagation.txt").read_text("latin-1"))


@pytest.fixture(scope="module")
def tester(reference_server: str) -> Iterator[DifferentialTester]:
    reference = Follower.reference()
    yield DifferentialTester(1, [reference])
    reference.close()


@pytest.mark.parametrize("steps", SEQUENCES, ids=lambda steps: steps[0].commands[0][0].decode())
def test_stream_matches_redis(tester: DifferentialTester, steps: list[Step]) -> None:
    tester.run(steps, small=False)


def test_example_sequence_produces_the_expected_stream(client: EngineClient) -> None:
    """A fixed command sequence produces the expected replication stream; needs no redis-server."""
    tap = FeedTap()
    client.engine.feeds.append(tap)
    client.engine.update_observers()
    now_ms = client.clock.now_ms()
    for line in ("SET a 1 EX 9", "GETEX a", "EXPIRE a -1", "MULTI", "INCR b", "GET b", "EXEC",
                 "MULTI", "INCR b", "SELECT 3", "INCR b", "EXEC", "PUBLISH c m"):  # fmt: skip
        client(*line.split())
    assert [str(each) for each in tap.commands()] == [
        f"0: SET a 1 PXAT {now_ms + 9000}", "0: DEL a", "0: INCR b",
        "MULTI", "0: INCR b", "3: INCR b", "EXEC", "3: PUBLISH c m",
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("HEXPIRE h 10 FIELDS 1 a", "HPEXPIREAT h {10s} FIELDS 1 a"),
        ("HEXPIRE h 0 FIELDS 1 a", "HDEL h a"),
        ("HGETEX h PX 500 FIELDS 1 a", "HPEXPIREAT h {0.5s} FIELDS 1 a"),
        ("HGETEX h FIELDS 1 a", ""),
        ("HGETDEL h FIELDS 2 a x", "HDEL h a x"),
        ("HSETEX h EX 10 FIELDS 1 a 2", "HSETEX h PXAT {10s} FIELDS 1 a 2"),
        ("HPERSIST h FIELDS 1 a", ""),
        ("MSETEX 1 s 2 EX 10", "MSETEX 1 s 2 PXAT {10s}"),
        ("DELEX s IFEQ 1", "DEL s"),
        ("DELEX s IFEQ 9", ""),
        ("SET s 2 IFEQ 1", "SET s 2"),
        ("SET s 2 IFNE 1", ""),
        ("XDELEX x IDS 1 1-1", "XDELEX x IDS 1 1-1"),
        ("XDELEX x IDS 1 9-9", ""),
        ("XADD x MAXLEN ~ 1 KEEPREF * a 1", "XADD x MAXLEN = 2 KEEPREF {now}-0 a 1"),
    ],
)
def test_the_outcome_of_a_command_is_propagated(
    client: EngineClient, line: str, expected: str
) -> None:
    tap = FeedTap()
    client("HSET", "h", "a", "1", "b", "2")
    client("SET", "s", "1")
    client("XADD", "x", "1-1", "a", "1")
    client.engine.feeds.append(tap)
    client.engine.update_observers()
    client(*line.split())
    now_ms = client.clock.now_ms()
    for word, moment_ms in (("10s", now_ms + 10_000), ("0.5s", now_ms + 500), ("now", now_ms)):
        expected = expected.replace(f"{{{word}}}", str(moment_ms))
    assert [str(each) for each in tap.commands()] == [f"0: {expected}"] * bool(expected)


# The comparison itself


def stream(*lines: str) -> list[Propagated]:
    return [propagated(0, line.encode().split()) for line in lines]


def test_comparison_ignores_only_insignificant_differences() -> None:
    assert difference(stream("set a 1"), stream("SET a 1")) is None
    one, other = stream("SET a 1"), stream("SET a 2")
    assert difference(one, other) == (one[0], other[0])
    assert difference(one, []) == (one[0], None)
    now, later = stream("SET a 1 PXAT 1700000000000"), stream("SET a 1 PXAT 1700000000003")
    assert difference(now, later) is None
    assert difference(now, stream("SET a 1 PXAT 1700000009000")) is not None
    assert (
        difference([Propagated(1, [b"INCR", b"a"])], [Propagated(0, [b"INCR", b"a"])]) is not None
    )


def test_comparison_allows_differences_for_random_commands() -> None:
    popped, other = stream("SREM s a b", "INCR a"), stream("SREM s c d", "INCR a")
    assert difference(popped, other) is not None
    assert difference(popped, other, has_pops=True) is None
    assert difference(popped, stream("SREM s c", "INCR a"), has_pops=True) is not None


def test_tap_parses_complete_commands() -> None:
    tap = FeedTap()
    tap.take(
        2,
        encode_command([b"MULTI"])
        + encode_command([b"SET", b"a", b"\r\n"])
        + encode_command([b"EXEC"]),
    )
    assert tap.commands() == [
        (NO_DATABASE, [b"MULTI"]), (2, [b"SET", b"a", b"\r\n"]), (NO_DATABASE, [b"EXEC"]),
    ]  # fmt: skip
    assert tap.commands() == []
