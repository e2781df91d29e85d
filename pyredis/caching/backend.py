"""Commands to Redis through a redis-py client of any kind, with a deadline and a circuit breaker.

A client may have no timeout, or repeat a command for a minute. So a command runs in a thread or
task of its own, and the caller stops waiting after ``timeout`` seconds. The command may then still
take effect at any later time; ``scripts.py`` says why that does no harm.

Only Redis' silence counts against the timeout, not the time that this process needs. A burst of
callers therefore queues here, where it costs nothing, and only a few commands are under way.
"""

import itertools
import math
import random
import threading
import time
from collections import OrderedDict, defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any

import redis.asyncio
from redis import exceptions
from redis.asyncio.cluster import PipelineCommand
from redis.crc import key_slot

from pyredis.caching.direct import DirectConnections
from pyredis.caching.errors import UnavailableError
from pyredis.caching.policy import milliseconds
from pyredis.caching.scripts import PROBE, Script
from pyredis.caching.steps import FAILURES, INTERRUPTIONS, POLL, Call, Driver, Scheduler, Steps, log

_ERRORS = (exceptions.RedisError, exceptions.RedisClusterException, OSError)
_REFUSALS = (exceptions.ConnectionError, exceptions.ResponseError)  # of a login, too
# Some of redis-py's pools raise a plain ConnectionError when they are full, with these messages.
_FULL_POOL = ("Too many connections", "No connection available.")
_CONNECTION_OPTIONS = frozenset(
    "host port path username password credential_provider client_name connection_pool "
    "socket_connect_timeout".split()
)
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


class NotSentError(UnavailableError):
    """A command was not sent, so it has had no effect."""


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
    """Runs scripts, and skips an unreachable node until a probe in the background has reached it.

    Without this, every caller would wait for the timeout during an outage.
    """

    def __init__(self, client: Any, driver: Driver, timeout: float, retry_after: float) -> None:
        self.retry_after = retry_after
        self._client = client
        self._driver = driver
        self._timeout = timeout
        self.is_cluster = hasattr(client, "get_node_from_key")
        self._outages: dict[str, str] = {}  # the error, by node
        self._probes = Scheduler(driver)
        self._interrupted: set[Call] = set()  # commands whose callers were cancelled
        self._quick_checks: dict[str, tuple[Call, float]] = {}  # the last and its time, by node
        self._replied_at: dict[str, float] = {}  # by node
        self._last_failures: dict[str, Exception] = {}  # by node
        # Also by script, so that a lease is not renewed only after thousands of reads.
        self._queues = defaultdict[tuple[str, Script], _Queue](_Queue)
        self._lock = threading.RLock()  # the garbage collector may end a caller at any time
        self._quiet_until = 0.0
        self._direct = DirectConnections(driver, self._pool, timeout / _SLICES)
        self._is_async = hasattr(client, "__aenter__")

    def run(
        self, script: Script, keys: Sequence[bytes], *arguments: object, is_vital: bool = False
    ) -> Steps[Any]:
        """Return a script's reply, with strings as bytes. Raises UnavailableError.

        A vital command has no alternative: it ignores the breaker, and only the client gives it up.
        """
        if script.is_for_reads and not (self._is_async or self._outages):
            command = "EVALSHA", script.digest, len(keys), *keys, *arguments
            reply = yield partial(self._direct.execute, self.node_of(keys[0]), *command)
            if reply is not None:
                return reply
        attempt = partial(self._evaluate, script, keys, arguments, None if is_vital else 1)
        if is_vital:  # it may hang for ever, so nobody must queue behind it
            return (yield from self._send(attempt, keys[0], is_vital=True))
        return (yield from self._in_turn(script, attempt, keys[0]))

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

    def _pipelines(self, calls: Sequence[ScriptCall]) -> Iterator[list[int]]:
        """Yield the positions of calls that can share a pipeline: they have the same node."""
        by_node = defaultdict[str, list[int]](list)
        for at, (keys, _) in enumerate(calls):
            by_node[self.node_of(keys[0])].append(at)
        if self.is_cluster:
            by_node.pop("", None)
        for positions in by_node.values():
            size = _PIPELINE_MAX // max(len(calls[at][0]) for at in positions)
            yield from (positions[at : at + size] for at in range(0, len(positions), size))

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

        def execute() -> Any:
            client = self._client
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
        started = time.monotonic()
        while is_vital or node not in self._outages:
            try:
                return (yield from attempt(node))
            except _ERRORS as error:
                now = time.monotonic()
                silence = now - max(started, self._replied_at.get(node, 0))
                if not _is_pool_full(error) or silence > _TIMEOUTS_MAX * self._timeout:
                    raise self._failure(error, key) from error
            delay = min(0.005 + (now - started) / 2, POLL) * random.uniform(0.5, 1)
            yield partial(self._driver.sleep, delay)
        self._probes.resume()
        raise NotSentError(self._outages.get(node, "Redis is unavailable."))

    def replicate(
        self, script: Script, key: bytes, arguments: Sequence[object], replicas: int
    ) -> Steps[tuple[Any, int]]:
        """Run a vital script and WAIT, and return both replies. Raises UnavailableError.

        The script runs again if the client's own timeout is too short for one WAIT.
        """

        def attempt(node: str) -> Steps[tuple[Any, int]]:
            options = getattr(self._pool(node), "connection_kwargs", {})
            patience = options.get("socket_timeout", _SOCKET_TIMEOUT) or math.inf
            rounds = max(1, math.ceil(2 * self._timeout / patience))
            # In one pipeline, since WAIT concerns the writes of its own connection.
            commands = [
                ("EVAL", script.source, 1, key, *arguments),
                ("WAIT", replicas, milliseconds(self._timeout / rounds)),
            ]
            for _ in range(rounds):
                reply, confirmed = yield from self._call(node, None, self._pipeline(node, commands))
                for each in (reply, confirmed):
                    if isinstance(each, Exception):
                        raise each
                if confirmed >= replicas:
                    break
            return reply, confirmed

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
        if timeouts and self._must_wait_in_pool(node):
            timeouts = _TIMEOUTS_MAX  # if Redis is frozen, a command that has a connection notices
        call = self._driver.start(command)
        try:
            yield from self._wait(call, timeouts, node)
        except INTERRUPTIONS:
            self._interrupted -= {each for each in self._interrupted.copy() if each.done()}
            self._interrupted.add(call)
            raise
        if not call.done():
            assert timeouts is not None
            call.cancel()
            # The client may be repeating a login or a connection that was refused at once.
            check = yield from self._quick_check(node, "PING")
            if check.done() and isinstance(refusal := check.exception(), _REFUSALS):
                raise refusal
            raise exceptions.TimeoutError(f"no reply in {timeouts * self._timeout:g} s")
        try:
            reply = call.result()
        except (RuntimeError, AttributeError, ValueError) as error:
            # redis-py raises these when another caller's failure has closed the connection. But if
            # one recurs while no node has failed, it is a fault of the program.
            if self._outages:
                raise exceptions.ConnectionError(repr(error)) from error
            if not repeats:
                raise
            return (yield from self._call(node, timeouts, command, repeats - 1))
        self._replied_at[node] = time.monotonic()
        return reply

    def _wait(self, call: Call, timeouts: int | None, node: str = "") -> Steps[None]:
        """Wait for a command until its node has been silent for so many timeouts, or has failed."""
        if timeouts is None:
            yield partial(self._driver.wait, call, None)
            return
        length = self._timeout / _SLICES
        silence = 0.0
        failure = self._last_failures.get(node)
        for _ in range(_TIMEOUTS_MAX * _SLICES):
            if call.done() or silence >= timeouts * self._timeout:
                return
            started = time.monotonic()
            used = time.process_time()
            yield partial(self._driver.wait, call, length)
            if self._last_failures.get(node) is not failure:
                timeouts = 1
            # While this process computes or is held up, the command may not even have been sent.
            late = max(0, time.monotonic() - started - length)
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
        is_login = isinstance(error, exceptions.AuthenticationError)
        state = "refuses the login" if is_login else "is unavailable"
        message = f"Redis {state}: {error}"
        node = self.node_of(key)
        self._direct.drop(node)
        if _affects_node(error):
            self._last_failures[node] = error
            # Of several threads that fail at once, only the first starts a probe.
            if self.retry_after and self._outages.setdefault(node, message) is message:
                self._probes.later(self.retry_after, partial(self._probe, node, key))
        if time.monotonic() >= self._quiet_until:
            self._quiet_until = time.monotonic() + self.retry_after
            log.warning("%s", message)
        return UnavailableError(message)

    def _probe(self, node: str, key: bytes) -> Steps[None]:
        try:
            yield from self._evaluate(PROBE, [key], (), _TIMEOUTS_MAX, node)
        except _ERRORS as error:
            if _affects_node(error):
                self._probes.later(self.retry_after, partial(self._probe, node, key))
                return
        self._outages.pop(node, None)

    def retry_now(self, key: bytes) -> Steps[None]:
        """End the outage of a key's node, without waiting for the probe, if it answers at once."""
        if (node := self.node_of(key)) in self._outages:
            check = yield from self._quick_check(node, "EVAL", PROBE.source, 1, key)
            if check.done() and not check.cancelled() and check.exception() is None:
                self._outages.pop(node, None)

    def _quick_check(self, node: str, *command: object) -> Steps[Call]:
        """Send a command on a new connection, without retries, and wait for a tenth of a timeout.

        Callers share an unanswered check, so a frozen node delays them only once in each timeout.
        """

        def send() -> Steps[None]:
            connection = self.new_connection(node, self._timeout)
            try:
                yield connection.connect
                yield partial(connection.send_command, *command)
                yield connection.read_response
            except FAILURES:
                yield connection.disconnect
                raise
            yield connection.disconnect

        check, started = self._quick_checks.get(node, (None, 0))
        if check is None or check.done():
            check = self._driver.start(partial(self._driver.run, send()))
            started = time.monotonic()
            self._quick_checks[node] = check, started
        if (left := started + self._timeout / _SLICES - time.monotonic()) > 0:
            yield partial(self._driver.wait, check, left)
        return check

    def close(self) -> None:
        """End the probes, so that all nodes are tried again, and none is skipped from now on."""
        self._probes.close()
        self._direct.close()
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

    def batches(self, keys: Sequence[bytes]) -> Iterator[list[bytes]]:
        """Yield the keys in groups that one script can take: in a cluster, those of one slot."""
        by_slot: dict[int, list[bytes]] = {}
        for key in keys:
            by_slot.setdefault(key_slot(key) if self.is_cluster else 0, []).append(key)
        for group in by_slot.values():
            yield from (group[at : at + _BATCH_MAX] for at in range(0, len(group), _BATCH_MAX))

    def scan(self, prefix: bytes) -> Steps[set[bytes]]:
        """Return the keys of all primaries that begin with a prefix. Raises UnavailableError."""
        yield from self.run(PROBE, [prefix])  # an asyncio cluster client learns its nodes by this
        pattern = b"".join(b"\\%c" % byte for byte in prefix) + b"*"
        keys: set[bytes] = set()
        for node in self.primaries():
            target = {"target_nodes": self._client.get_node(node_name=node)} if node else {}
            scan = partial(
                self._client.scan, match=pattern, count=1000, NEVER_DECODE=True, **target
            )
            cursor = None
            while cursor != 0:
                try:
                    cursor, page = yield from self._call(node, 1, partial(scan, cursor or 0))
                except _ERRORS as error:
                    raise UnavailableError(f"Redis is unavailable: {error}") from error
                cursor = cursor[node] if node else cursor
                keys.update(page)
        return keys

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
        """Return an unconnected RESP2 connection, with the client's credentials and TLS options."""
        source = self._pool(node)
        options = {
            name: value
            for name, value in source.connection_kwargs.items()
            if name in _CONNECTION_OPTIONS or name.startswith("ssl_")
        }
        return source.connection_class(**options, protocol=2, socket_timeout=timeout)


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
