"""Simulated clients, which send real requests and keep track of their acknowledged writes.

A client starts operations at a fixed rate, one at a time: if a reply is late, the next operation
waits for it. It has three parts:

- The ``Connection`` finds a server, and carries requests and replies.
- The ``Driver`` chooses the requests, and interprets the replies.
- The ``Ledger`` numbers the writes, and records which of them were acknowledged.

At the end of a run, ``problem`` says whether the client was served at all, because a run in which
no client could write proves nothing.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Protocol

from pyredis.lab.clients.cache import CacheUser
from pyredis.lab.clients.drivers import (
    CacheDriver,
    ClientParts,
    Driver,
    LockDriver,
    RecordingDriver,
    WriteDriver,
)
from pyredis.lab.clients.ledger import Ledger
from pyredis.lab.clients.lock import LockUser
from pyredis.lab.clients.recording import RecordingUser
from pyredis.lab.clients.workload import Workload

if TYPE_CHECKING:
    from pyredis.lab.clients.connection import Connection, ReplyPosition
    from pyredis.lab.history.operations import ClientHistory
    from pyredis.lab.world.trace import Trace
    from pyredis.lab.world.world import World


class WaitChecker(Protocol):
    """The checker that inspects the replicas at the instant when a server replies to WAIT."""

    def on_wait(self, client: SimClient, node: str, number: int, count: int) -> None:
        """Check a WAIT reply, which claims that ``count`` replicas have write ``number``."""


class SimClient:
    """One simulated client."""

    def __init__(
        self,
        world: World,
        trace: Trace,
        connection: Connection,
        checker: WaitChecker,
        client_history: ClientHistory,
    ) -> None:
        """Create the client for the load of ``connection``, and schedule its start."""
        self.connection = connection
        self.load = connection.load
        self.name = self.load.name
        self.hash_tag = connection.hash_tag()
        self.ledger = Ledger(self.load, self.hash_tag)
        self.operations = 0  # how many it has sent
        self.on_served: Callable[[SimClient, ReplyPosition], None] | None = None
        """Called for each acknowledged write, except recorded operations, which WAIT may delay."""
        self._world = world
        self._driver = self._make_driver(trace, checker, client_history)
        world.at(self.load.start_us, self._on_time)

    def _make_driver(
        self, trace: Trace, checker: WaitChecker, client_history: ClientHistory
    ) -> Driver:
        load = self.load
        tag = self.hash_tag
        parts = ClientParts(self._world, trace, self.connection, self.ledger)
        if load.calls is not None:
            user = RecordingUser(client_history, load.process or load.name, load.calls, tag)
            return RecordingDriver(parts, user)
        if load.lock_us:
            lock = LockUser(f"lock{tag}", load.name, load.lock_us, self._world, client_history)
            return LockDriver(parts, lock)
        rng = self._world.stream(f"client {load.name}")
        if load.cache is not None:
            return CacheDriver(parts, CacheUser(load.cache, rng, f"cache:{tag}{load.name}:"))
        mix = Workload(rng, load.mix, tag) if load.mix else None
        return WriteDriver(
            parts, mix, check_write=self._on_acknowledged, check_wait=partial(checker.on_wait, self)
        )

    def _on_acknowledged(self, position: ReplyPosition) -> None:
        if self.on_served is not None:
            self.on_served(self, position)

    # Operations, at a fixed rate

    def _on_time(self) -> None:
        if self._world.now_us > self.load.end_us:
            return
        self._world.after(self.load.interval_us, self._on_time)
        if self._is_resting():
            return
        if not self.connection.is_ready:
            self._driver.skip()
        if self.connection.prepare():
            self.operations += 1
            self._driver.operate()

    def _is_resting(self) -> bool:
        """Return whether the client is in the idle part of its duty cycle."""
        if self.load.busy_us is None:
            return False
        busy_us, period_us = self.load.busy_us
        return (self._world.now_us - self.load.start_us) % period_us >= busy_us

    # Results

    @property
    def served(self) -> list[ReplyPosition]:
        """The replies to its operations, except errors and the replies to the mix."""
        return self._driver.served

    @property
    def cache(self) -> CacheUser | None:
        """The application, if it uses a cache."""
        return self._driver.cache if isinstance(self._driver, CacheDriver) else None

    @property
    def lock(self) -> LockUser | None:
        """The application, if it takes a lock."""
        return self._driver.user if isinstance(self._driver, LockDriver) else None

    @property
    def user(self) -> RecordingUser | LockUser | None:
        """The application, if it records its operations in the client history."""
        return self._driver.user if isinstance(self._driver, RecordingDriver) else None

    def problem(self) -> str:
        """Return the reason why the client was never served, or "" if it was."""
        if self._world.now_us <= self.load.start_us:
            return f"{self.name} did nothing: the run ended by its start time"
        if not self.connection.established:
            return f"{self.name} could never connect to the server for its operations"
        problem = self._driver.problem()
        errors = ", ".join(f"{kind} {count}" for kind, count in self.connection.errors.items())
        return f"{problem}; error replies: {errors}" if problem and errors else problem
