"""The kinds of operations of simulated clients: what they send, and what the replies mean.

Each client has one *driver*, which is called whenever an operation is due. A driver does not know
how its connection finds a server, so every kind of operation works in every kind of deployment.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.clients.connection import Connection, Pipeline, ReplyPosition
from pyredis.lab.world.world import US_PER_MS, World
from pyredis.protocol.client.replies import Failure, Reply

if TYPE_CHECKING:
    from pyredis.lab.clients.cache import CacheUser
    from pyredis.lab.clients.ledger import Ledger
    from pyredis.lab.clients.load import Wait
    from pyredis.lab.clients.lock import LockUser
    from pyredis.lab.clients.recording import RecordingUser
    from pyredis.lab.clients.workload import Workload
    from pyredis.lab.history.operations import Operation
    from pyredis.lab.world.trace import Trace

_UNANSWERED_WAITS_MAX: Final = 3
"""Up to this many unanswered WAITs are tolerated, since faults may have interrupted them all."""


class ClientParts(NamedTuple):
    """The parts of a client that every driver works with."""

    world: World
    trace: Trace
    connection: Connection
    ledger: Ledger


class Driver(ABC):
    """Sends the operations of one client, and records their results."""

    def __init__(self, parts: ClientParts) -> None:
        self.served: list[ReplyPosition] = []
        self._world = parts.world
        self._trace = parts.trace
        self._connection = parts.connection
        self._ledger = parts.ledger
        self._load = parts.connection.load

    @abstractmethod
    def operate(self) -> None:
        """Send the next operation. The connection is ready."""

    def skip(self) -> None:
        """Handle an operation that is due while the connection is not ready. Most are dropped."""
        return

    def problem(self) -> str:
        """Describe how the operations have all failed, or return "" if they have not."""
        return "" if self.served else f"no operation of {self._load.name} was served"

    def _record_acknowledged(self) -> None:
        """Record the reply that acknowledges the latest write."""
        self._ledger.acknowledge(self._connection.position)
        self._add_served()
        self._trace.add(self._world.now_us, "ack", self._load.name, self._ledger.latest)

    def _record_served(self) -> None:
        """Record the reply to an operation that has written nothing."""
        self._add_served()
        self._trace.add(self._world.now_us, "served", self._load.name)

    def _add_served(self) -> None:
        position = self._connection.position
        if self._world.now_us - position.time_us >= self._load.interval_us:
            # The reply was on its way for so long that the client has had an outage until now.
            position = position._replace(time_us=self._world.now_us)
        self.served.append(position)


class WriteDriver(Driver):
    """Numbered writes that only set their bit in the ledger, each followed by WAIT if configured.

    With a *mix*, every second operation is background traffic that exercises the servers. It is
    neither numbered nor recorded.
    """

    def __init__(
        self,
        parts: ClientParts,
        mix: Workload | None,
        *,
        check_write: Callable[[ReplyPosition], None],
        check_wait: Callable[[str, int, int], None],
    ) -> None:
        """Create a driver that has its replies checked.

        ``check_write`` is called for each acknowledgement. ``check_wait`` is called as a server
        replies to WAIT, with its name, the number of the write and the number of replicas.
        """
        super().__init__(parts)
        self._mix = mix
        self._check_write = check_write
        self._check_wait = check_wait
        self._is_turn_of_mix = True
        self._waits_sent = 0

    def operate(self) -> None:
        """Send a numbered write, or an operation of the mix."""
        if self._mix is not None and self._is_turn_of_mix:
            self._connection.send(Pipeline(self._mix.next(), self._connection.handle_error))
        else:
            self._ledger.begin_write()
            self._connection.send(Pipeline([self._ledger.request()], self._on_write_reply))
        self._is_turn_of_mix = not self._is_turn_of_mix

    def _on_write_reply(self, reply: Reply) -> None:
        self._connection.handle_error(reply)
        if not isinstance(reply, int):
            return
        self._record_acknowledged()
        self._check_write(self._connection.position)
        if self._load.wait is not None:
            self._waits_sent += 1
            pipeline = _wait_pipeline(self._load.wait, self._on_wait_reply)
            self._connection.send(pipeline._replace(on_reply_sent=self._on_wait_reply_sent))

    def _on_wait_reply_sent(self, data: bytes) -> None:
        """Check the count at once, since a replica may lose the write before the reply arrives."""
        if data.startswith(b":"):
            replicas = int(data[1:].partition(b"\r\n")[0])
            self._check_wait(self._connection.position.node, self._ledger.latest, replicas)

    def _on_wait_reply(self, reply: Reply) -> None:
        self._connection.handle_error(reply)
        if isinstance(reply, int):
            self._ledger.record_wait(reply)

    def problem(self) -> str:
        """Describe how all writes or all WAITs have failed, or return "" if they have not."""
        name = self._load.name
        ledger = self._ledger
        if not ledger.attempted:
            return f"{name} could not write anything"
        if not ledger.acknowledged:
            return f"none of the {ledger.attempted} writes of {name} was acknowledged"
        if self._waits_sent > _UNANSWERED_WAITS_MAX and not ledger.waits:
            return f"none of the {self._waits_sent} WAITs of {name} got a reply"
        return ""


class CacheDriver(Driver):
    """Lookups in a cache. Its writes are not numbered, since a cache may lose them."""

    def __init__(self, parts: ClientParts, cache: CacheUser) -> None:
        super().__init__(parts)
        self.cache = cache

    def operate(self) -> None:
        """Send a lookup."""
        self._connection.send(Pipeline(self.cache.lookup(self._world.now_us), self._on_reply))

    def skip(self) -> None:
        """Let the lookup go straight to the database."""
        self.cache.skip(self._world.now_us)

    def _on_reply(self, reply: Reply) -> None:
        self._connection.handle_error(reply)
        if self._connection.is_waiting:
            return  # It is following a redirection, and will send the lookup again.
        self.cache.on_reply(self._world.now_us, reply)
        if not isinstance(reply, Failure):
            self._record_served()


class RecordingDriver(Driver):
    """Operations that are recorded in the client history of the run.

    A write is a transaction that also sets its bit in the ledger. With the option ``wait``, the
    application gets the reply to a write only if WAIT confirms it.
    """

    def __init__(self, parts: ClientParts, user: RecordingUser | LockUser) -> None:
        super().__init__(parts)
        self.user = user
        self._connection.on_disconnect = self._give_up

    def operate(self) -> None:
        """Send the next operation or, with the option ``resend``, an unanswered one again."""
        user = self.user
        is_new = not (self._load.resends and user.is_pending)
        if is_new:
            user.invoke(self._world.now_us)
        operation = user.operations[-1]
        on_executed = partial(self._on_executed, operation)
        if operation.f == "read":
            pipeline = Pipeline([user.request()], self._on_reply, on_executed=on_executed)
        else:
            if is_new:
                self._ledger.begin_write()
            pipeline = Pipeline(
                [[b"MULTI"], user.request(), self._ledger.request(), [b"EXEC"]],
                self._on_exec_reply,
                is_transaction=True,
                on_executed=on_executed,
            )
        self._connection.send(pipeline)

    def _on_executed(self, operation: Operation, node: str) -> None:
        operation.instants.append((self._world.now_us, node))

    def _on_exec_reply(self, reply: Reply) -> None:
        """Pass on the result of the operation, which is the first command of its transaction."""
        self._on_reply(reply[0] if isinstance(reply, list) else reply)

    def _on_reply(self, reply: Reply) -> None:
        wait = self._load.wait
        if wait is not None and self.user.changes_data(reply):
            self._connection.send(_wait_pipeline(wait, partial(self._on_wait_reply, wait, reply)))
            return
        # After a redirection, the command is sent again, and its next reply counts.
        if not self._connection.is_redirection(reply):
            self.deliver(reply)
        # This comes last, since closing the connection gives up an operation that has no reply.
        self._connection.handle_error(reply)

    def _on_wait_reply(self, wait: Wait, write_reply: Reply, reply: Reply) -> None:
        if isinstance(reply, int):
            self._ledger.record_wait(reply)
        if isinstance(reply, int) and reply >= wait.replicas:
            self.deliver(write_reply)
        else:
            self._give_up()
        self._connection.handle_error(reply)

    def deliver(self, reply: Reply) -> None:
        """Give the final reply of an operation to the application, and record it."""
        self.user.on_reply(self._world.now_us, self._connection.position.node, reply)
        if self.user.changes_data(reply):
            self._record_acknowledged()
        elif not isinstance(reply, Failure):
            self._record_served()

    def _give_up(self) -> None:
        self.user.on_silence(self._world.now_us)


class LockDriver(RecordingDriver):
    """Attempts to take a lock."""

    user: LockUser

    def deliver(self, reply: Reply) -> None:
        """Deliver a reply. If it grants the lock, add to the trace until when that is held."""
        super().deliver(reply)
        if self.user.held:
            since_us, until_us = self.user.held[-1]
            if since_us == self._world.now_us:
                self._trace.add(since_us, "lock", self._load.name, until_us)


def _wait_pipeline(wait: Wait, on_reply: Callable[[Reply], None]) -> Pipeline:
    request = [b"WAIT", b"%d" % wait.replicas, b"%d" % wait.timeout_ms]
    return Pipeline([request], on_reply, blocks_us=wait.timeout_ms * US_PER_MS)
