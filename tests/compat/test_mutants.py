"""The differential test detects deliberately wrong replies, even of nondeterministic commands.

Each mutant corrupts the reply of one command in one way. A few random sequences of that command,
and of one that creates data for it, must expose it.
"""

from collections.abc import Callable, Iterator
from random import Random
from typing import Any

import pytest

from compat.differential.generate import Generator
from compat.differential.tester import Difference, DifferentialTester
from compat.servers import Follower
from pyredis.commands.data import sorting
from pyredis.commands.table import command_table
from pyredis.protocol.resp import Scored, SetReply

SEQUENCES = 60
INVENTED = b"no such thing"

Lie = Callable[[Any], Any]


def invent(reply: Any) -> Any:
    """Corrupt a reply by replacing one element with a value that was never stored."""
    if isinstance(reply, (list, SetReply)):
        return type(reply)([INVENTED, *list(reply)[1:]]) if reply else reply
    return INVENTED if isinstance(reply, bytes) else reply


def swap(reply: Any) -> Any:
    """Corrupt a reply by swapping the value of its first member with that of another."""
    if isinstance(reply, Scored):
        entries = reply.entries
        return Scored([(entries[at - 1][0], member) for at, (_, member) in enumerate(entries)])
    if isinstance(reply, dict) and len(reply) > 1:
        return dict(
            zip(reply, [*list(reply.values())[1:], next(iter(reply.values()))], strict=True)
        )
    if not isinstance(reply, list) or len(reply) < 4:
        return reply
    return [reply[0], reply[3], reply[2], reply[1], *reply[4:]]


def drop(reply: Any) -> Any:
    """Corrupt a reply by dropping its last element."""
    return type(reply)(list(reply)[:-1]) if isinstance(reply, (list, SetReply)) else reply


def turn(reply: Any) -> Any:
    """Corrupt a reply by reversing the order of its elements."""
    return reply[::-1] if isinstance(reply, list) else reply


def later(reply: Any) -> Any:
    """Corrupt a positive integer reply, such as a TTL, by adding 10,000."""
    return reply + 10_000 if isinstance(reply, int) and reply > 0 else reply


def one_more(reply: Any) -> Any:
    """Corrupt a numeric reply by adding one."""
    return reply + 1 if type(reply) in (int, float) else reply


def in_scan(lie: Lie) -> Lie:
    """Apply a mutation to the elements of a scan reply."""
    return lambda reply: [reply[0], lie(reply[1])] if isinstance(reply, list) else reply


def always(value: Any) -> Lie:
    """Return a function that replaces every reply of the same type as ``value`` with ``value``."""
    return lambda reply: value if isinstance(reply, type(value)) else reply


MUTANTS = [
    ("SRANDMEMBER", "SADD", invent), ("SRANDMEMBER", "SADD", drop), ("SPOP", "SADD", invent),
    ("HRANDFIELD", "HSET", invent), ("HRANDFIELD", "HSET", drop), ("HRANDFIELD", "HSET", swap),
    ("ZRANDMEMBER", "ZADD", invent), ("ZRANDMEMBER", "ZADD", swap), ("RANDOMKEY", "SET", invent),
    ("SCAN", "SET", in_scan(invent)), ("SSCAN", "SADD", in_scan(invent)),
    ("HSCAN", "HSET", in_scan(swap)), ("ZSCAN", "ZADD", in_scan(swap)),
    ("SORT", "RPUSH", turn), ("SORT", "SADD", invent), ("SMEMBERS", "SADD", drop),
    ("KEYS", "SET", drop), ("HGETALL", "HSET", swap), ("HKEYS", "HSET", invent),
    ("PTTL", "SETEX", later), ("TTL", "SETEX", later), ("EXPIRETIME", "SETEX", later),
    ("OBJECT ENCODING", "RPUSH", always(b"listpack")), ("XRANGE", "XADD", turn),
    ("LPOS", "RPUSH", one_more), ("SINTERCARD", "SADD", one_more), ("ZSCORE", "ZADD", one_more),
    ("BITPOS", "SETBIT", one_more), ("GEODIST", "GEOADD", invent),
]  # fmt: skip


@pytest.fixture(scope="module")
def tester(reference_server: str) -> Iterator[DifferentialTester]:
    reference = Follower.reference()
    yield DifferentialTester(1, [reference])
    reference.close()


def is_found(tester: DifferentialTester, commands: list[str]) -> bool:
    """Return whether random sequences of these commands show a difference."""
    generator = Generator(command_table().all(), commands)
    for number in range(SEQUENCES):
        try:
            tester.run(generator.sequence(Random(f"mutant {number}")), number % 2 == 0)
        except Difference:
            tester.reconnect()
            return True
    return False


@pytest.mark.parametrize(
    ("name", "maker", "lie"), MUTANTS, ids=[f"{row[0]}-{row[2].__name__}" for row in MUTANTS]
)
def test_mutated_command_is_detected(
    tester: DifferentialTester, name: str, maker: str, lie: Lie
) -> None:
    table = tester.leader.engine.table
    entry = table.find(name.encode().split())
    assert entry is not None
    honest = entry.handler
    entry.handler = lambda *arguments: lie(honest(*arguments))
    try:
        assert is_found(tester, [name, maker])
    finally:
        entry.handler = honest


def test_sort_that_accepts_any_text_as_a_number_is_detected(
    tester: DifferentialTester, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sorting, "_numbers", lambda texts: [0.0] * len(texts))
    assert is_found(tester, ["SORT", "RPUSH", "SADD"])


@pytest.mark.slow
def test_correct_commands_pass(tester: DifferentialTester) -> None:
    """Unmodified commands show no difference, so the other tests fail only for the injected bug."""
    names = sorted({word for row in MUTANTS for word in row[:2]})
    assert not is_found(tester, names)
