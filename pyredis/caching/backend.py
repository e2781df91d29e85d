"""Commands to Redis through a redis-py client of any kind, with a deadline and a circuit breaker.

A client may have no timeout, or repeat a command for a minute. So a command runs in a thread or
task of its own, and the caller stops waiting after ``timeout`` seconds. The command may then still
take effect at any later time; ``scripts.py`` says why that does no harm.

Only Redis' silence counts against the timeout, not the time that this process needs. A burst of
callers therefore queues here, where it costs nothing, and only a few commands are under way.

A client is *plain* if only redis-py's code decides where a command goes. Any other may send each
caller to other keys, so callers then share nothing. Unless it is a mere proxy of a plain client, it
gets each command singly and in the caller's thread.
"""

import contextvars
import itertools
import math
import random
import threading
import time
from collections import OrderedDict, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

import redis.asyncio
from redis import exceptions
from redis.asyncio.cluster import PipelineCommand
from redis.backoff import NoBackoff
from redis.crc import key_slot

from pyredis.caching import clock
from pyredis.caching.errors import UnavailableError
from pyredis.caching.policy import milliseconds
from pyredis.caching.scripts import HAS_LEASE, PROBE, SCAN, Script
from pyredis.caching.steps import INTERRUPTIONS, POLL, Call, Driver, Origin, Steps, log

_ERRORS = (exceptions.RedisError, exceptions.RedisClusterException, OSError)
# Some of redis-py's pools raise a plain ConnectionError when they are full, with these messages.
_FULL_POOL = ("Too many connections", "No connection available.")
_CLIENTS = (redis.Redis, redis.RedisCluster, redis.asyncio.Redis, redis.asyncio.RedisCluster)
_ROUTING = ("execute_command", "_execute_command", "connection_pool", "__getattribute__")
_SLICES = 10  # A timeout is waited for in this many parts.
_TIMEOUTS_MAX = 10  # the limit of a probe, and of a wait that is not due to Redis
_IN_FLIGHT_MAX = 16  # commands with the same script and node
_BATCH_MAX = 100  # keys in one command
_PIPELINE_MAX = 1000  # keys in one pipeline, which must be answered within the timeout
_SOCKET_TIMEOUT = 5  # seconds; redis-py's default
_ALONE = object()  # in place of a reply: the command must be sent by itself
# Only a command that is sent by itself follows a redirection, or waits for a slot.
_NEEDS_CLIENT = (
    exceptions.AskError,
    exceptions.TryAgainError,
    exceptions.ClusterDownError,
    exceptions.NoScriptError,
)

ScriptCall = tuple[Sequence[bytes], Sequence[object]]
"""The keys and the other arguments of a script."""

_Attempt = Callable[[str], Steps[Any]]  # sends a command to the node of this name

_pinned = contextvars.ContextVar[Any]("client")  # in background work, that of the caller


class NotSentError(UnavailableError):
    """A command was not sent, so it has had no effect."""


@dataclass(slots=True)
class _Outage:
    """A node that has failed, and the last probe of it."""

    message: str
    probed_at: float
    probe: Call | None = None
    oldest: Call | None = None  # of the probes whose result has not been reported
    unanswered: int = 0  # probes in a row


class _Queue:
    """Callers in order, of which the first few may send. Each has a future that says so."""

    def __init__(self) -> None:
        self._turns: OrderedDict[Call, None] = OrderedDict()
        self._width = 2.0  # so that one broken connection does not silence its node

    def join(self, turn: Call) -> None:
        self._turns[turn] = None
        if len(self._turns) <= self._width:
            turn.set_result(None)

    def leave(self, turn: Call) -> None:
        has_waiters = len(self._turns) > self._width
        del self._turns[turn]
        if not has_waiters:
            return
        # Slowly: each step opens a connection, and with TLS that takes much CPU time.
        self._width = min(self._width + 1 / 8, _IN_FLIGHT_MAX)
        for each in itertools.islice(self._turns, int(self._width)):
            if not each.done():
                each.set_result(None)


class Backend:
    """Runs scripts, and skips an unreachable node until a probe has reached it.

    Without this, every caller would wait for the timeout during an outage.
    """

    def __init__(self, client: Any, driver: Driver, timeout: float, retry_after: float) -> None:
        self.retry_after = retry_after
        self.timeout = timeout
        self._given = client
        self._first_pool = getattr(client, "connection_pool", None)
        self._driver = driver
        self.is_cluster = hasattr(client, "get_node_from_key")
        self.is_async = hasattr(client, "aclose")
        self._outages: dict[str, _Outage] = {}  # by node
        self._interrupted: set[Call] = set()  # commands whose callers were cancelled
        self._replied_at: dict[str, float] = {}  # by node
        self._last_failures: dict[str, Exception] = {}  # by node
        # Also by script, so that a lease is not renewed only after thousands of reads.
        self._queues = defaultdict[tuple[str, Script], _Queue](_Queue)
        self._lock = threading.RLock()  # the garbage collector may end a caller at any time
        self._quiet_until = 0.0

    @property
    def is_plain(self) -> bool:
        """Whether the client leads all callers to the same keys, and always has."""
        client = self._given
        return _is_plain(client) and getattr(client, "connection_pool", None) is self._first_pool

    @property
    def _client(self) -> Any:
        """The client, or the one for which a mere proxy stands in this call."""
        if _is_plain(self._given):
            return self._given
        if (pinned := _pinned.get(None)) is not None:
            return pinned
        method = self._given.execute_command
        target = getattr(method, "__self__", None)  # a wrapper of the method may pass this on
        if isinstance(target, _CLIENTS) and type(method) is type(target.execute_command):
            return target
        return self._given

    def origin(self) -> Origin:
        """Return what lets background work act for the present caller."""
        if self.is_plain:
            return _anywhere
        context = contextvars.copy_context()
        context.run(_pinned.set, self._client)
        return partial(self._driver.within, context)

    def check_origin(self, key: bytes, owner: str) -> Steps[None]:
        """Raise TypeError if background work does not find a lease that the caller has.

        It would then also miss the key of an invalidation that it must repeat.
        """
        if self.is_async or _is_plain(self._client):
            return
        cause = None
        try:
            if (yield from self.origin()(self.run(HAS_LEASE, [key], owner))):
                return
        except UnavailableError:
            return
        except Exception as error:
            cause = error
        with suppress(UnavailableError):
            if (yield from self.run(HAS_LEASE, [key], owner)):  # so it has not merely ended
                raise TypeError(
                    "The client reaches other keys in another thread, so invalidations could be "
                    "lost. Let it use a ContextVar in place of thread-local state."
                ) from cause

    def run(
        self, script: Script, keys: Sequence[bytes], *arguments: object, is_vital: bool = False
    ) -> Steps[Any]:
        """Return a script's reply, with strings as bytes. Raises UnavailableError.

        A vital command has no alternative: it ignores the breaker, and only the client gives it up.
        """
        attempt = partial(self._evaluate, script, keys, arguments, None if is_vital else 1)
        if is_vital:  # it may hang for ever, so nobody must queue behind it
            return self._send(attempt, keys[0], is_vital=True)
        return self._in_turn(script, attempt, keys[0])

    def run_each(self, script: Script, calls: Sequence[ScriptCall]) -> Steps[list[Any]]:
        """Return the reply, or else the UnavailableError, of each of many calls of a script.

        The calls for one node travel together, in a pipeline.
        """
        if len(calls) == 1:
            keys, arguments = calls[0]
            try:
                return [(yield from self.run(script, keys, *arguments))]
            except UnavailableError as error:
                return [error]
        replies: list[Any] = [_ALONE] * len(calls)
        for positions in self._pipelines(calls):
            part = [calls[at] for at in positions]
            attempt = partial(self._evaluate_all, script, part)
            try:
                found = yield from self._in_turn(script, attempt, part[0][0][0])
            except UnavailableError as error:
                found = [error] * len(part)
            for at, reply in zip(positions, found, strict=True):
                replies[at] = reply
        failures: dict[str, UnavailableError] = {}  # by node
        for at, (keys, arguments) in enumerate(calls):
            reply = replies[at]
            if reply is _ALONE or isinstance(reply, _NEEDS_CLIENT):
                failure = failures.get(self.node_of(keys[0])) if failures else None
                try:
                    replies[at] = failure or (yield from self.run(script, keys, *arguments))
                except UnavailableError as error:
                    replies[at] = failures[self.node_of(keys[0])] = error
            elif isinstance(reply, _ERRORS):
                replies[at] = self._failure(reply, keys[0])
        return replies

    def _pipelines(self, calls: Sequence[ScriptCall]) -> Iterator[tuple[int, ...]]:
        """Yield the positions of calls that can share a pipeline: they have the same node."""
        if not _is_plain(self._client):  # a pipeline would go round its ``execute_command``
            return
        by_node = defaultdict[str, list[int]](list)
        for at, (keys, _) in enumerate(calls):
            by_node[self.node_of(keys[0])].append(at)
        if self.is_cluster:
            by_node.pop("", None)
        for positions in by_node.values():
            size = _PIPELINE_MAX // max(len(calls[at][0]) for at in positions)
            yield from itertools.batched(positions, size, strict=False)

    def _evaluate_all(
        self, script: Script, calls: Sequence[ScriptCall], node: str
    ) -> Steps[list[Any]]:
        commands = [("EVALSHA", script.digest, len(keys), *keys, *rest) for keys, rest in calls]
        commands[0] = ("EVAL", script.source, *commands[0][2:])  # the node may not know it yet
        try:
            replies: list[Any] = yield from self._call(node, 1, self._pipeline(node, commands))
        except exceptions.ConnectionError as error:
            if not self.is_cluster or _is_pool_full(error):
                raise
            return [_ALONE] * len(calls)
        return replies

    def _pipeline(self, node: str, commands: Sequence[Sequence[object]]) -> Callable[[], Any]:
        """Return a function that sends commands to a node, and returns the replies and errors."""
        given = self._client

        def execute() -> Any:
            client = given
            if node:
                target = client.get_node(node_name=node)
                if target is None:
                    raise exceptions.ConnectionError(f"{node} has left the cluster")
                if hasattr(target, "execute_pipeline"):
                    return _execute_on_node(target, commands)
                client = client.get_redis_connection(target)
            pipeline = client.pipeline(transaction=False)
            for command in commands:
                pipeline.execute_command(*command, NEVER_DECODE=True)
            return pipeline.execute(raise_on_error=False)

        return execute

    def _in_turn(self, script: Script, attempt: _Attempt, key: bytes) -> Steps[Any]:
        """Queue for ``_send``. That needs no deadline, since the commands under way have one."""
        node = self.node_of(key)
        turn = self._driver.new_future()
        failure = self._last_failures.get(node)
        with self._lock:
            queue = self._queues[node, script]
            queue.join(turn)
        try:
            if not turn.done():
                yield partial(self._driver.wait, turn, None)
                # After a failure, the queued callers must not each wait for their own timeout.
                if self._last_failures.get(node) is not failure:
                    raise NotSentError(f"Redis is unavailable: {self._last_failures[node]}")
            return (yield from self._send(attempt, key, is_vital=False))
        finally:
            with self._lock:
                queue.leave(turn)

    def _send(self, attempt: _Attempt, key: bytes, *, is_vital: bool) -> Steps[Any]:
        """Return ``attempt(node)`` for a key's node, once the client has a free connection."""
        node = self.node_of(key)
        started = clock.now()
        if self._outages and not is_vital:
            yield from self.probe(key)
        while is_vital or (outage := self._outages.get(node)) is None:
            try:
                return (yield from attempt(node))
            except _ERRORS as error:
                now = clock.now()
                silence = now - max(started, self._replied_at.get(node, 0))
                if not _is_pool_full(error) or silence > _TIMEOUTS_MAX * self.timeout:
                    raise self._failure(error, key) from error
            delay = min(0.005 + (now - started) / 2, POLL) * random.uniform(0.5, 1)
            yield partial(self._driver.sleep, delay)
        raise NotSentError(outage.message)

    def replicate(
        self, script: Script, key: bytes, arguments: Sequence[object], replicas: int
    ) -> Steps[None]:
        """Run a vital script until replicas confirm its write. Raises UnavailableError.

        It runs again if the client's own timeout is too short for one WAIT.
        """

        def attempt(node: str) -> Steps[None]:
            options = getattr(self._pool(node), "connection_kwargs", {})
            patience = options.get("socket_timeout", _SOCKET_TIMEOUT) or math.inf
            rounds = max(1, math.ceil(2 * self.timeout / patience))
            # In one pipeline, since WAIT concerns the writes of its own connection.
            commands = [
                ("EVAL", script.source, 1, key, *arguments),
                ("WAIT", replicas, milliseconds(self.timeout / rounds)),
            ]
            for _ in range(rounds):
                reply, confirmed = yield from self._call(node, None, self._pipeline(node, commands))
                for each in (reply, confirmed):
                    if isinstance(each, Exception):
                        raise each
                if reply is None:
                    raise UnavailableError("A failover has lost the write.")
                if confirmed >= replicas:
                    return
            raise UnavailableError(f"{confirmed} of {replicas} replicas have confirmed the write.")

        return self._send(attempt, key, is_vital=True)

    def _evaluate(
        self,
        script: Script,
        keys: Sequence[bytes],
        arguments: Sequence[object],
        timeouts: int | None,
        node: str,
    ) -> Steps[Any]:
        call = partial(self._call, node, timeouts)
        send = partial(self._client.execute_command, NEVER_DECODE=True)
        rest = len(keys), *keys, *arguments
        try:
            return (yield from call(partial(send, "EVALSHA", script.digest, *rest)))
        except exceptions.NoScriptError:
            return (yield from call(partial(send, "EVAL", script.source, *rest)))

    def _call(
        self, node: str, timeouts: int | None, command: Callable[[], Any], repeats: int = 3
    ) -> Steps[Any]:
        """Call a method of the client, and wait for so many timeouts, or with None for ever."""
        try:
            if self.is_async or _is_plain(self._client):
                reply = yield from self._call_apart(node, timeouts, command)
            else:
                reply = yield partial(contextvars.copy_context().run, command)
        except (RuntimeError, AttributeError, ValueError) as error:
            # redis-py raises these when another caller's failure has closed the connection, or for
            # a redirection to a node without slots. Otherwise one that recurs is the program's.
            if self._outages:
                raise exceptions.ConnectionError(repr(error)) from error
            if repeats:
                return (yield from self._call(node, timeouts, command, repeats - 1))
            if self.is_cluster and isinstance(error, AttributeError):
                raise exceptions.ResponseError(repr(error)) from error
            raise
        self._replied_at[node] = clock.now()
        return reply

    def _call_apart(
        self, node: str, timeouts: int | None, command: Callable[[], Any]
    ) -> Steps[Any]:
        if timeouts and self._must_wait_in_pool(node):
            timeouts = _TIMEOUTS_MAX  # if Redis is frozen, a command that has a connection notices
        call = self._driver.start(command)
        try:
            yield from self._wait(call, timeouts, node)
        except INTERRUPTIONS:
            self._interrupted -= {each for each in self._interrupted.copy() if each.done()}
            self._interrupted.add(call)
            raise
        if call.done():
            return call.result()
        assert timeouts is not None
        call.cancel()
        raise exceptions.TimeoutError(
            f"no reply in {timeouts * self.timeout:g} s, or the client is still retrying a refused "
            "connection or login"
        )

    def _wait(self, call: Call, timeouts: float | None, node: str = "") -> Steps[None]:
        """Wait for a command until its node has been silent for so many timeouts, or has failed."""
        if timeouts is None:
            yield partial(self._driver.wait, call, None)
            return
        length = self.timeout / _SLICES
        silence = 0.0
        failure = self._last_failures.get(node)
        for _ in range(_TIMEOUTS_MAX * _SLICES):
            if call.done() or silence >= timeouts * self.timeout:
                return
            started = clock.now()
            used = time.process_time()
            yield partial(self._driver.wait, call, length)
            if call.done():
                return
            if self._last_failures.get(node) is not failure:
                timeouts = min(timeouts, 1)
            # While this process computes or is held up, the command may not even have been sent.
            late = max(0, clock.now() - started - length)
            silence += max(0, length - late - (time.process_time() - used))
            if self._replied_at.get(node, 0) > started:  # to others, so it has not failed
                silence = 0

    def settle(self) -> Steps[None]:
        """Wait for the commands of cancelled callers, so that their cleanup comes after them."""
        for call in self._interrupted.copy():
            if not self._outages:
                yield from self._wait(call, 1)
            self._interrupted.discard(call)

    # The circuit breaker

    def _failure(self, error: Exception, key: bytes) -> UnavailableError:
        """Log an error, and skip its node if that has failed. Return what to raise."""
        message = self._report(error)
        if _affects_node(error):
            node = self.node_of(key)
            self._last_failures[node] = error
            if self.retry_after:
                self._outages.setdefault(node, _Outage(message, clock.now()))
        return UnavailableError(message)

    def _report(self, error: object) -> str:
        is_login = isinstance(error, exceptions.AuthenticationError)
        message = f"Redis {'refuses the login' if is_login else 'is unavailable'}: {error}"
        if clock.now() >= self._quiet_until:
            self._quiet_until = clock.now() + self.retry_after
            log.warning("%s", message)
        return message

    def probe(self, key: bytes, *, is_urgent: bool = False) -> Steps[None]:
        """End the outage of a key's node if a probe has reached it, and send one if that is due.

        Callers share a probe, and wait for it only during its first tenth of a timeout.
        """
        node = self.node_of(key)
        if (outage := self._outages.get(node)) is None:
            return
        send = partial(self._client.execute_command, "EVAL", PROBE.source, 1, key)
        with self._lock:
            probe = outage.probe
            # Each unanswered probe may hold a thread and a connection, so they become rarer.
            unanswered = outage.unanswered + 1 if probe and not probe.done() else 0
            pause = min(unanswered, _TIMEOUTS_MAX) * self.timeout
            pause = max(pause, 0 if is_urgent else self.retry_after)
            if clock.now() - outage.probed_at >= pause and not _has_reached(probe):
                # A client that retries may take longer than a pause to name the cause.
                if (oldest := outage.oldest) and oldest.done():
                    outage.oldest = None
                    if not oldest.cancelled() and oldest.exception():
                        outage.message = self._report(oldest.exception())
                outage.probe = probe = self._driver.start(send)
                outage.oldest = outage.oldest or probe
                outage.probed_at, outage.unanswered = clock.now(), unanswered
        if probe and clock.now() - outage.probed_at < self.timeout / _SLICES:
            yield from self._wait(probe, 0.5 / _SLICES, node)
        if _has_reached(probe):
            self._outages.pop(node, None)

    def close(self) -> None:
        """End the probes, so that all nodes are tried again, and none is skipped from now on."""
        for outage in list(self._outages.values()):
            if outage.probe:
                outage.probe.cancel()
        self._outages.clear()
        self.retry_after = 0

    # The nodes of a cluster

    def node_of(self, key: bytes) -> str:
        """Return the name of a key's primary in a cluster; "" if unknown or outside a cluster."""
        try:
            return str(self._client.get_node_from_key(key).name) if self.is_cluster else ""
        except (*_ERRORS, LookupError):
            return ""

    def primaries(self) -> list[str]:
        """Return the names of all primaries, as ``node_of`` gives them."""
        return [node.name for node in self._client.get_primaries()] if self.is_cluster else [""]

    def batches(self, keys: Iterable[bytes]) -> Iterator[tuple[bytes, ...]]:
        """Yield the keys in groups that one script can take: in a cluster, those of one slot."""
        size = 1 if self.is_cluster and not _is_plain(self._client) else _BATCH_MAX
        by_slot: dict[int, list[bytes]] = {}
        for key in keys:
            by_slot.setdefault(key_slot(key) if self.is_cluster else 0, []).append(key)
        for group in by_slot.values():
            yield from itertools.batched(group, size, strict=False)

    def scan(self, prefix: bytes) -> Steps[set[bytes]]:
        """Return the keys of all primaries that begin with a prefix. Raises UnavailableError.

        A cluster is scanned twice: a key that moves during one pass stays during the other.
        """
        yield from self.probe(prefix, is_urgent=True)
        stored = yield from self.run(PROBE, [prefix])
        if not stored.endswith(prefix):
            raise UnavailableError("The client changes keys by more than a prefix.")
        keys: set[bytes] = set()
        try:
            for _ in range(2 if self.is_cluster else 1):
                for node in (yield from self._nodes_with_keys()):
                    cursor = None
                    while cursor != b"0":
                        command = "EVAL", SCAN.source, 0, stored, cursor or 0
                        cursor, page = yield from self._ask(node, *command)
                        keys.update(prefix + key.removeprefix(stored) for key in page)
        except _ERRORS as error:
            raise UnavailableError(f"Redis is unavailable: {error}") from error
        return keys

    def _nodes_with_keys(self) -> Steps[list[str]]:
        """Have a cluster client learn the primaries anew, and return them."""
        if not self.is_cluster:
            return [""]
        for _ in range(_SLICES):
            yield from self._call("", _TIMEOUTS_MAX, self._client.nodes_manager.initialize)
            nodes = self.primaries()
            reached, needed = set(), set()
            for node in nodes:
                table = yield from self._ask(node, "CLUSTER", "NODES")
                for own_id, _, flags, *rest in map(bytes.split, table.strip().splitlines()):
                    if flags.startswith(b"myself,master"):
                        reached.add(own_id)
                    for slots in rest[5:]:  # such as 0-99, or [7->-ID] for one that is leaving
                        needed.add(slots.partition(b"->-")[2].rstrip(b"]") or own_id)
            if needed <= reached:
                return nodes
            yield partial(self._driver.sleep, POLL)
        raise UnavailableError("A node is getting its first slot, and the client cannot reach it.")

    def _ask(self, node: str, *command: object) -> Steps[Any]:
        target = {"target_nodes": self._client.get_node(node_name=node)} if node else {}
        if None in target.values():
            raise exceptions.ConnectionError(f"{node} has left the cluster")
        send = partial(self._client.execute_command, *command, NEVER_DECODE=True, **target)
        return self._call(node, 1, send)

    def _pool(self, node: str) -> Any:
        """Return a node's connection pool. A node of an asyncio cluster client is its own."""
        if not self.is_cluster:
            return self._client.connection_pool
        found = self._client.get_node(node_name=node) if node else None
        if hasattr(found, "redis_connection"):
            return self._client.get_redis_connection(found).connection_pool
        return found

    def _must_wait_in_pool(self, node: str) -> bool:
        """Return whether the client has a blocking pool without a free connection."""
        pool = self._pool(node)
        if isinstance(pool, redis.asyncio.BlockingConnectionPool):
            return not pool.can_get_connection()
        return isinstance(pool, redis.BlockingConnectionPool) and pool.pool.empty()

    def new_connection(self, node: str, timeout: float) -> Any:
        """Return an unconnected RESP2 connection without retries, and else like the client's."""
        source = self._pool(node)
        retry = (redis.asyncio.retry if self.is_async else redis.retry).Retry(NoBackoff(), 0)
        own = {"protocol": 2, "decode_responses": False, "health_check_interval": 0, "retry": retry}
        # Maintenance notifications need RESP3.
        options = {
            name: each for name, each in source.connection_kwargs.items() if "maint" not in name
        }
        return source.connection_class(**options | own | {"socket_timeout": timeout})


def _is_plain(client: Any) -> bool:
    kind = type(client)
    if "execute_command" in getattr(client, "__dict__", ()):
        return False
    if kind not in _CLIENTS and not any(
        issubclass(kind, base) and all(getattr(kind, n, 0) == getattr(base, n, 0) for n in _ROUTING)
        for base in _CLIENTS
    ):
        return False
    if (pool := getattr(client, "connection_pool", None)) is None:  # in a cluster
        return True
    send = getattr(pool.connection_class, "send_command", redis.Connection.send_command)
    return pool.get_connection.__module__.startswith("redis.") and send.__module__.startswith(
        "redis."
    )


def _anywhere[T](steps: Steps[T]) -> Steps[T]:
    return steps


def _has_reached(probe: Call | None) -> bool:
    if probe is None or not probe.done() or probe.cancelled():
        return False
    return not (isinstance(error := probe.exception(), _ERRORS) and _affects_node(error))


async def _execute_on_node(node: Any, commands: Sequence[Sequence[object]]) -> list[Any]:
    """Return the replies and errors of a node of an asyncio cluster client.

    The client's own pipeline answers a full pool by closing all connections, also those in use.
    """
    sent = [PipelineCommand(at, *command, NEVER_DECODE=True) for at, command in enumerate(commands)]
    await node.execute_pipeline(sent)
    return [each.result for each in sent]


def _is_pool_full(error: Exception) -> bool:
    return isinstance(error, exceptions.MaxConnectionsError) or str(error) in _FULL_POOL


def _affects_node(error: Exception) -> bool:
    """Return False for an error that concerns one command, such as OOM."""
    is_reply = isinstance(error, exceptions.ResponseError)
    return not is_reply or isinstance(error, exceptions.ClusterError)
