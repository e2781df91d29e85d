"""The data and the clients. Each write adds a number, which no other write has, to some key."""

import contextlib
import itertools
import json
import threading
import time
from collections.abc import Callable, Iterator
from random import Random
from typing import Any, NamedTuple

import redis

from compat.nemesis.deployment import TAGS, Deployment, Server
from pyredis.protocol.client.blocking import Client

_PAUSE_S = 0.04
_PAUSE_AFTER_ERROR_S = 0.1
_WAIT_MS = 300
_BALLAST_PER_TAG = 1000  # keys, so that full syncs and moves of slots take time


class DataType(NamedTuple):
    """How a number is added to a key of one type, and how all numbers are read."""

    add: str  # a command; {key} and {n} stand for the key and the number
    read: str
    numbers: Callable[[Any], Any] = list  # extracts them from the reply


TYPES = {
    "list": DataType("RPUSH {key} {n}", "LRANGE {key} 0 -1"),
    "set": DataType("SADD {key} {n}", "SMEMBERS {key}", sorted),
    "hash": DataType("HSET {key} {n} {n}", "HVALS {key}", sorted),
    "zset": DataType("ZADD {key} {n} {n}", "ZRANGE {key} 0 -1"),
    "stream": DataType(
        "XADD {key} * n {n}", "XRANGE {key} - +", lambda entries: [e[1][1] for e in entries]
    ),
    "vset": DataType("VADD {key} VALUES 2 {n} 1000 {n}", "VRANGE {key} - + -1"),
    "json": DataType("JSON.ARRAPPEND {key} $ {n}", "JSON.GET {key}", json.loads),
    "series": DataType(
        "TS.ADD {key} {n} {n}", "TS.RANGE {key} - +", lambda samples: [e[0] for e in samples]
    ),
}
_MODULE_TYPES = ("json", "series")  # The build of Redis that we compare with lacks them.


class Key(NamedTuple):
    """A key that the clients write to."""

    tag: str
    type: str

    def __str__(self) -> str:
        return f"{{{self.tag}}}{self.type}"


class Write(NamedTuple):
    """One attempt to add a number to a key."""

    client: str
    key: Key
    number: int
    time_s: float  # of its reply, on the monotonic clock
    outcome: str  # "acknowledged", "confirmed" (by WAIT, on all replicas), "refused" or "unknown"

    @property
    def is_acknowledged(self) -> bool:
        """Whether the client was told that the write has succeeded."""
        return self.outcome in ("acknowledged", "confirmed")


def fill(deployment: Deployment, uses_modules: bool) -> list[Key]:
    """Store the ballast, and return the keys to write to."""
    types = [name for name in TYPES if uses_modules or name not in _MODULE_TYPES]
    for tag in TAGS:
        primary = deployment.primary(tag)
        primary.ask("MSET", *(word for key in _ballast(tag) for word in (key, "x" * 100)))
        if uses_modules:
            primary.ask("JSON.SET", Key(tag, "json"), "$", "[]")
            series, counts = Key(tag, "series"), Key(tag, "counts")
            primary.ask("TS.CREATE", series)
            primary.ask("TS.CREATE", counts)
            primary.ask("TS.CREATERULE", series, counts, "AGGREGATION", "count", 100)
    return [Key(tag, name) for tag in TAGS for name in types]


def _ballast(tag: str) -> list[str]:
    return [f"{{{tag}}}{number}" for number in range(_BALLAST_PER_TAG)]


class Contents(NamedTuple):
    """What one server has of the keys with one tag."""

    numbers: dict[Key, list[int]]
    missing_ballast: int


def read(server: Server, tag: str, keys: list[Key]) -> Contents:
    """Return the contents of a primary or a replica. Raises ClientError."""
    with server.connect(10) as client:
        client.request("READONLY")  # only a cluster knows and needs it
        numbers = {key: _numbers(client, key) for key in keys if key.tag == tag}
        return Contents(numbers, _BALLAST_PER_TAG - client.call("EXISTS", *_ballast(tag)))


def _numbers(client: Client, key: Key) -> list[int]:
    if not client.call("EXISTS", key):
        return []
    data_type = TYPES[key.type]
    return list(map(int, data_type.numbers(client.call(*data_type.read.format(key=key).split()))))


class Writer(threading.Thread):
    """A client of redis-py on one host, which writes to all keys in turn."""

    def __init__(
        self,
        deployment: Deployment,
        name: str,
        host: str,
        keys: list[Key],
        numbers: Iterator[int],
        *,
        waits: bool = False,
        insists: bool = False,
    ) -> None:
        """Prepare a client that takes its ``numbers`` from an iterator that all clients share.

        If it ``waits``, WAIT follows each write. If it ``insists``, it stays with a key until a
        write succeeds, so that it makes no progress while any shard is down.
        """
        super().__init__(name=name, daemon=True)
        self.writes: list[Write] = []
        self.is_stopping = False
        self._deployment, self._host, self._numbers = deployment, host, numbers
        self._keys = itertools.cycle(Random(name).sample(keys, len(keys)))
        self._waits, self._insists = waits, insists
        self._client: Any = None

    def run(self) -> None:
        """Write until ``is_stopping`` is set."""
        key = next(self._keys)
        with self._deployment.network.on(self._host):
            while not self.is_stopping:
                number = next(self._numbers)
                outcome = self._attempt(key, number)
                self.writes.append(
                    write := Write(self.name, key, number, time.monotonic(), outcome)
                )
                if write.is_acknowledged or not self._insists:
                    key = next(self._keys)
                time.sleep(_PAUSE_S if write.is_acknowledged else _PAUSE_AFTER_ERROR_S)

    def _attempt(self, key: Key, number: int) -> str:
        try:
            self._client = self._client or self._deployment.connect()
            return self._write(TYPES[key.type].add.format(key=key, n=number).split())
        except Exception as error:  # the library also fails in ways of its own
            with contextlib.suppress(Exception):
                self._deployment.rediscover(self._client)
            return "refused" if isinstance(error, redis.ResponseError) else "unknown"

    def _write(self, command: list[str]) -> str:
        deployment = self._deployment
        if not self._waits:
            deployment.send(self._client, command)
            return "acknowledged"
        # WAIT counts the writes of its own connection, so both go in one pipeline.
        pipeline = deployment.route(self._client, command[1]).pipeline(transaction=False)
        pipeline.execute_command(*command).execute_command("WAIT", deployment.replicas, _WAIT_MS)
        reply, count = pipeline.execute(raise_on_error=False)
        if isinstance(reply, Exception):
            raise reply
        return "confirmed" if count == deployment.replicas else "acknowledged"
