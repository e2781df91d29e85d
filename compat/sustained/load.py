"""Loads, and the clients that hold them.

redis-benchmark can neither limit its rate nor alternate commands, so the clients are threads.
"""

import itertools
import math
import random
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple, Self

from bench.cpu.load import ErrorReply, skip_values
from pyredis import local
from pyredis.cluster.model.slots import tag_of
from pyredis.protocol.client.blocking import Connection, Target, to_argv
from pyredis.protocol.resp import encode_command

TAG: Final = b"{%s}" % tag_of(0)
"""A key, or the start of a key, in the first shard of a cluster."""

SERIAL: Final = b"<serial>"
"""A part of a key that is replaced by the number of its pipeline."""

SLOW_SCRIPT: Final = """
if KEYS[1] then redis.call('SET', KEYS[1], 'written') end
local deadline = os.clock() + ARGV[1]
while os.clock() < deadline do end
"""
"""Takes at least ARGV[1] seconds. It cannot ask TIME, which stands still in a script."""

TTL_MS: Final = 100
DEPLOYMENTS: Final = ("node", "replica", "sentinel", "cluster")
_REPLY_S: Final = 60
_FAILOVER_ERRORS: Final = ("MOVED", "CLUSTERDOWN", "READONLY", "LOADING")
_SCRIPT: Final = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('STRLEN', KEYS[1])"

# A drawn pipeline is shortened so that all clients together have no more than this under way.
_PENDING_BYTES: Final = 20_000_000
_PENDING_VALUES: Final = 60_000

Command = tuple[object, ...]


class Load(NamedTuple):
    """Clients that each send a pipeline, wait for its replies, and send it again."""

    description: str
    pipeline: Sequence[Command]
    clients: int = 1
    rate: float = math.inf  # the most pipelines a second, of all clients together


def writes(kind: str, value_bytes: int, clients: int, depth: int, members: int = 1) -> Load:
    """Return a load with ``depth`` writes in each pipeline, whose live data does not grow.

    The kinds ``set`` and ``script`` overwrite strings, ``ttl`` creates strings that expire, and
    ``unlink`` creates and unlinks a sorted set of ``members`` values.
    """
    rng = random.Random(value_bytes)
    values = [rng.randbytes(value_bytes) for _ in range(members)]
    scored = list(itertools.chain.from_iterable(enumerate(values)))
    pipeline: list[Command] = []
    for number in range(depth):
        key = b"%s%d:" % (TAG, number)
        commands: dict[str, list[Command]] = {
            "set": [("SET", key, values[0])],
            "script": [("EVAL", _SCRIPT, 1, key, values[0])],
            "ttl": [("SET", key + SERIAL, values[0], "PX", TTL_MS)],
            "unlink": [("ZADD", key, *scored), ("UNLINK", key)],
        }
        pipeline += commands[kind]
    return Load(f"{kind} of {members} x {value_bytes} bytes", pipeline, clients)


def draw(seed: int) -> dict[str, Load]:
    """Return a load for each deployment. Together they have every kind of write and of size."""
    rng = random.Random(seed)
    kinds = rng.sample(["set", "script", "ttl", "unlink"], 4)
    sizes = rng.sample([(10, 30), (100, 1000), (5000, 20_000), (100_000, 200_000)], 4)
    crowds = rng.sample([(1, 2), (5, 20), (50, 100), (200, 600)], 4)
    loads = {}
    for deployment, kind, size, crowd in zip(DEPLOYMENTS, kinds, sizes, crowds, strict=True):
        value_bytes = rng.choice(size)
        clients = rng.choice(crowd)
        members = min(200, 200_000 // value_bytes) if kind == "unlink" else 1
        values = min(_PENDING_VALUES, _PENDING_BYTES // value_bytes)
        longest = max(1, values // (clients * members))
        depth = min(rng.choice([1, 10, 32, 100]), longest)
        loads[deployment] = writes(kind, value_bytes, clients, depth, members)
    return loads


def fill(server: local.Process, count: int, value_bytes: int, *options: object) -> list[str]:
    """Write strings that cannot be compressed, with options of SET, and return their keys."""
    keys = [f"kept:{number}" for number in range(count)]
    with server.connect() as client:
        client.pipeline(("SET", key, random.randbytes(value_bytes), *options) for key in keys)
    return keys


class Traffic:
    """The clients of a load, which run during a ``with`` block.

    A client gives up if it is disconnected, or its server is no longer a primary. Any other error
    reply is raised as ErrorReply at the end of the block.
    """

    def __init__(self, target: Target, load: Load) -> None:
        self.load = load
        request = b"".join(encode_command(to_argv(command)) for command in load.pipeline)
        self.pipeline_bytes = len(request)
        self._pieces = request.split(SERIAL)
        self._target = target
        self._answered = [0] * load.clients
        self._longest_s = [0.0] * load.clients
        self._serials = itertools.count()
        self._stop = threading.Event()
        self._pool = ThreadPoolExecutor(load.clients)

    def __enter__(self) -> Self:
        # All connect first, since a saturated server is slow to accept connections.
        connections = [Connection(self._target, _REPLY_S) for _ in range(self.load.clients)]
        self._started_s = time.monotonic()
        self._last_answer_s = math.inf
        self._clients = [self._pool.submit(self._run, *each) for each in enumerate(connections)]
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._pool.shutdown()
        for client in self._clients:
            client.result()

    @property
    def answered(self) -> int:
        """The number of pipelines that have been answered."""
        return sum(self._answered)

    @property
    def rate(self) -> float:
        """The pipelines answered in a second, on average until the last answer."""
        return self.answered / (self._last_answer_s - self._started_s)

    @property
    def turn_s(self) -> float:
        """The longest time that a client of the load has waited for the replies to a pipeline.

        It counts as at most twice the mean, so that a stall of the whole server excuses nothing.
        """
        mean_s = self.load.clients / self.rate if self.answered else 0
        return min(max(self._longest_s), 2 * mean_s)

    @property
    def given_up(self) -> int:
        """The number of clients that have given up. It is valid only inside the block."""
        return sum(client.done() for client in self._clients)

    def _run(self, index: int, connection: Connection) -> None:
        try:
            for serial in self._serials:
                due_s = self._started_s + serial / self.load.rate
                if self._stop.wait(due_s - time.monotonic()):
                    return
                sent_s = time.monotonic()
                self._exchange(connection, serial)
                self._last_answer_s = answered_s = time.monotonic()
                self._longest_s[index] = max(self._longest_s[index], answered_s - sent_s)
                self._answered[index] += 1
        except ConnectionError:
            return
        except ErrorReply as error:
            if not any(code in str(error) for code in _FAILOVER_ERRORS):
                raise
        finally:
            connection.close()

    def _exchange(self, connection: Connection, serial: int) -> None:
        connection.socket.sendall((b"%0*d" % (len(SERIAL), serial)).join(self._pieces))
        missing = len(self.load.pipeline)
        while missing:
            connection.fill()
            used, missing = skip_values(connection.buffer, missing)
            connection.buffer = connection.buffer[used:]
