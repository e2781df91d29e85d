"""Runs the engine without sockets, to measure only the cost of Python.

Batches are encoded before the measurement, and look like the pipelines of a client. As in
redis-benchmark, each `__rand_int__` in a command becomes a number of 12 digits. The seed is fixed,
so two runs do the same work. Commands that read or pop need data: `filling` makes an element for
each of them.
"""

import random
from collections.abc import Iterable, Iterator, Sequence
from itertools import count

from pyredis.base.interfaces.machine import Address
from pyredis.base.interfaces.system import Clock, SystemClock
from pyredis.commands.table import command_table
from pyredis.config.config import Config
from pyredis.engine.engine import Engine
from pyredis.engine.sessions.session import Session
from pyredis.node.node import DataNode
from pyredis.protocol.resp import encode_command

PLACEHOLDER = b"__rand_int__"
KEYSPACE = 1000
FILL_PIPELINE = 100
FILLERS = {
    **dict.fromkeys((b"GET", b"EXISTS", b"EXPIRE"), b"SET key:__rand_int__ xxx"),
    **dict.fromkeys((b"LPOP", b"RPOP", b"LRANGE"), b"RPUSH mylist xxx"),
    b"SPOP": b"SADD myset element:__rand_int__",
    b"HGET": b"HSET myhash element:__rand_int__ xxx",
    b"ZPOPMIN": b"ZADD myzset __rand_int__ element:__rand_int__",
}


def open_engine(clock: Clock | None = None) -> tuple[Engine, Session]:
    """Return an engine with the default configuration and one session of it."""
    engine = Engine(Config(), clock or SystemClock(), random.Random(1), command_table())
    DataNode(engine)
    return engine, engine.connect(Address("127.0.0.1:1", "127.0.0.1:2"))


def random_numbers(seed: int = 1) -> Iterator[int]:
    """Yield numbers below KEYSPACE forever, the same for the same seed."""
    rng = random.Random(seed)
    while True:
        yield rng.randrange(KEYSPACE)


def batches(
    command: Sequence[bytes], pipeline: int, size: int, numbers: Iterable[int] | None = None
) -> list[bytes]:
    """Return `size` encoded pipelines of `pipeline` commands each.

    Their arguments use `numbers`, or else random numbers.
    """
    source = iter(random_numbers() if numbers is None else numbers)

    def one() -> bytes:
        number = b"%012d" % next(source)
        return encode_command([arg.replace(PLACEHOLDER, number) for arg in command])

    return [b"".join(one() for _ in range(pipeline)) for _ in range(size)]


def filling(command: Sequence[bytes], commands: int) -> list[bytes]:
    """Return batches that create data for `commands` runs of the command; [] if it needs none."""
    filler = FILLERS.get(command[0].upper())
    if filler is None:
        return []
    return batches(filler.split(), FILL_PIPELINE, -(-commands // FILL_PIPELINE), count())


def feed_all(engine: Engine, session: Session, work: Sequence[bytes]) -> None:
    """Run each batch as the network layer does, including joining the output but not writing it."""
    for data in work:
        engine.begin_batch()
        engine.feed(session, data)
        engine.end_batch()
        for ready in engine.take_output():
            b"".join(ready.out)
            ready.out.clear()


def check(engine: Engine, session: Session, data: bytes) -> None:
    """Run one batch; raise ValueError if the first reply is an error, which would skew timings."""
    engine.feed(session, data)
    first = b"".join(session.out).split(b"\r\n", 1)[0]
    engine.take_output()
    session.out.clear()
    if not first or first.startswith(b"-"):
        raise ValueError(f"the engine answered {first!r}")
