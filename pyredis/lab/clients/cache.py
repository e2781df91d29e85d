"""An application that uses its server as a cache in front of a slow database (cache-aside).

A *lookup* sends GET for a random key. After a miss the application queries the database, and then
stores the result with a TTL. If the cache cannot be asked, the lookup goes straight to the
database. The database answers one query at a time, so it builds up a queue when the cache fails or
restarts empty. Nothing merges the queries for one key: that is the cause of a cache stampede.
"""

import math
from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from random import Random

    from pyredis.lab.clients.workload import Operation
    from pyredis.protocol.client.replies import Reply


class CacheSettings(NamedTuple):
    """The ``cache`` option of a ``load`` statement."""

    keys: int
    ttl_us: int
    query_us: int  # how long the database works on each query
    is_warm: bool = False  # the application stores all keys before its first lookup


class DatabaseWait(NamedTuple):
    """How long a query waited for its result."""

    duration_us: int
    asked_us: int


class _Result(NamedTuple):
    """The answer to a query, which the application has yet to store in the cache."""

    ready_us: int
    key: bytes


class CacheUser:
    """A simulated application that reads from Redis, and on a miss from a slow database."""

    def __init__(self, settings: CacheSettings, rng: Random, prefix: str) -> None:
        """Create an application whose key names all start with ``prefix``."""
        self.hits = self.misses = 0
        self.bypasses = 0  # lookups that could not be sent to the cache
        self.longest_wait = DatabaseWait(duration_us=0, asked_us=0)
        self._settings = settings
        self._rng = rng
        self._prefix = prefix
        self._key = b""  # of the last GET
        self._results: deque[_Result] = deque()  # oldest first
        if settings.is_warm:
            for number in range(settings.keys):
                self._results.append(_Result(0, f"{prefix}{number}".encode()))
        self._free_us = 0  # when the database will have answered all queries

    @property
    def queries(self) -> int:
        """The number of queries that the database has received."""
        return self.misses + self.bypasses

    def queue_length(self, now_us: int) -> int:
        """Return the number of queries that the database has not answered yet."""
        if self._free_us <= now_us:
            return 0
        return math.ceil((self._free_us - now_us) / self._settings.query_us)

    def lookup(self, now_us: int) -> Operation:
        """Return the next requests: a SET for each result that has arrived, then one GET."""
        ttl_ms = b"%d" % max(1, self._settings.ttl_us // US_PER_MS)
        requests = []
        while self._results and self._results[0].ready_us <= now_us:
            requests.append([b"SET", self._results.popleft().key, b"row", b"PX", ttl_ms])
        self._key = f"{self._prefix}{self._rng.randrange(self._settings.keys)}".encode()
        return [*requests, [b"GET", self._key]]

    def on_reply(self, now_us: int, reply: Reply) -> None:
        """Handle the reply to the GET. An error counts as a miss."""
        if isinstance(reply, bytes):
            self.hits += 1
        else:
            self.misses += 1
            self._results.append(_Result(self._query(now_us), self._key))

    def skip(self, now_us: int) -> None:
        """Handle a lookup that the client cannot send."""
        self.bypasses += 1
        self._query(now_us)

    def _query(self, now_us: int) -> int:
        """Queue a query, and return the time of its result."""
        self._free_us = max(self._free_us, now_us) + self._settings.query_us
        if self._free_us - now_us > self.longest_wait.duration_us:
            self.longest_wait = DatabaseWait(self._free_us - now_us, now_us)
        return self._free_us
