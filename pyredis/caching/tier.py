"""The second tier: values in the process, which Redis invalidates by client-side caching.

One connection to each primary subscribes to changes of the cache's keys (CLIENT TRACKING in
broadcast mode). Values are kept only while that connection works. redis-py's own client-side cache
is not used, since it supports neither asyncio nor scripts.

The rule for filling it: every fresh value without tags that a read gets from Redis is kept.
"""

import threading
from collections import OrderedDict
from dataclasses import dataclass
from functools import partial
from typing import Any

from redis import exceptions

from pyredis.caching import clock
from pyredis.caching.backend import Backend
from pyredis.caching.request import Demands, Verdict
from pyredis.caching.scripts import PROBE, Entry
from pyredis.caching.steps import Driver, Steps, log

_HEARTBEAT = 1.0
"""Seconds of silence before a PING, and again before the connection is presumed dead."""


@dataclass(slots=True)
class Slot:
    """An entry of the second tier. It is reserved before Redis is read, and filled afterwards.

    An invalidation that overtakes the reply removes the slot, so the old value is never served.
    """

    reserved_at: float
    expires_at: float = 0
    data: bytes | None = None
    demands: Demands = ()  # those that the data is known to meet


class LocalTier:
    """Up to ``size`` serialized values, each for at most ``ttl`` seconds, evicted by LRU."""

    def __init__(
        self, backend: Backend, driver: Driver, prefix: bytes, size: int, ttl: float
    ) -> None:
        self._backend = backend
        self._driver = driver
        self._prefix = prefix
        self._size = size
        self._ttl = ttl
        self._slots: OrderedDict[bytes, Slot] = OrderedDict()
        self._lock = threading.Lock()
        self._subscribed: dict[str, Any] = {}  # connections, by node
        self._start_at: dict[str, float] = {}  # when a node's listener may be started again
        self._closed = False

    def catch_up(self) -> Steps[None]:
        """Let invalidations in. A task whose reads all hit would never let the listener run."""
        if self._size and not self._backend.is_plain:
            self._size = 0
            self.discard(None)
            log.warning(
                "The second tier is off: the client is a proxy or routes commands in its own way, "
                "so the cache cannot know which keys to watch."
            )
        if self._subscribed and self._backend.is_async:
            yield partial(self._driver.sleep, 0)

    def get(self, key: bytes, demands: Demands) -> bytes | None:
        with self._lock:
            slot = self._slots.get(key)
            if slot is None or slot.demands != demands or clock.now() >= slot.expires_at:
                return None
            self._slots.move_to_end(key)
            return slot.data

    def reserve(self, key: bytes) -> Slot | None:
        if not self._size:
            return None
        slot = Slot(clock.now())
        node = self._backend.node_of(key)
        with self._lock:
            if node in self._subscribed:
                # Overlapping readers share a slot; otherwise a busy key would never get one.
                if (shared := self._slots.get(key)) and shared.data is None:
                    slot = shared
                self._slots[key] = slot
                self._slots.move_to_end(key)
                if len(self._slots) > self._size:
                    self._slots.popitem(last=False)
        return slot

    def fill(self, slot: Slot | None, entry: Entry, demands: Demands) -> None:
        """Fill a reserved slot, and subscribe to invalidations from all primaries if needed."""
        if slot is None or entry.verdict != Verdict.HIT.value or entry.tags:
            return
        # After a redirection, the value came from another node than the client's slot map names.
        nodes = self._backend.primaries()
        with self._lock:
            slot.data = entry.data
            slot.demands = demands
            slot.expires_at = slot.reserved_at + min(entry.left_ms / 1000, self._ttl)
            for node in nodes:
                if not self._closed and clock.now() >= self._start_at.get(node, 0):
                    self._start_at[node] = float("inf")
                    self._driver.spawn(self._listen(node))

    def discard(self, keys: list[bytes] | None) -> None:
        """Forget some keys, or all of them for None, which is how Redis reports a flush."""
        with self._lock:
            if keys is None:
                self._slots.clear()
            for key in keys or ():
                self._slots.pop(key, None)

    def close(self) -> Steps[None]:
        self._closed = True
        for connection in list(self._subscribed.values()):
            try:
                yield partial(connection.send_command, "UNSUBSCRIBE")  # the reply ends the listener
            except exceptions.RedisError:
                pass  # so does a broken connection

    def _listen(self, node: str) -> Steps[None]:
        connection = None
        try:
            connection = self._backend.new_connection(node, _HEARTBEAT)
            yield from self._subscribe(connection)
            with self._lock:
                self._subscribed[node] = connection
                self._slots.clear()  # redirected reads may have brought values from this node
            yield from self._receive(connection)
        except Exception as error:
            if not self._closed:
                log.warning("The second tier is off until it can subscribe again: %s", error)
        finally:
            with self._lock:
                self._subscribed.pop(node, None)
                self._slots.clear()  # invalidations may have been missed
                self._start_at[node] = clock.now() + self._backend.retry_after
        if connection is not None:
            yield connection.disconnect

    def _subscribe(self, connection: Any) -> Steps[None]:
        def call(*command: object) -> Steps[Any]:
            yield partial(connection.send_command, *command)
            return (yield connection.read_response)

        if (yield from self._backend.run(PROBE, [self._prefix])) != self._prefix:
            raise ValueError("the client's connections change the names of keys")
        yield connection.connect
        own_id = yield from call("CLIENT", "ID")
        yield from call(
            "CLIENT", "TRACKING", "ON", "REDIRECT", own_id, "BCAST", "PREFIX", self._prefix
        )
        yield from call("SUBSCRIBE", "__redis__:invalidate")

    def _receive(self, connection: Any) -> Steps[None]:
        pinged = False
        while not self._closed:
            try:
                message = yield partial(connection.read_response, disconnect_on_error=False)
            except exceptions.TimeoutError:
                if pinged:
                    raise
                pinged = True
                yield partial(connection.send_command, "PING")
            else:
                pinged = False
                if message[0] == b"message":
                    self.discard(message[2])
