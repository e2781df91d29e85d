"""The servers and groups of ``pyredis.testing`` as sites for the programs."""

import contextlib
import uuid
from collections.abc import Iterator
from typing import Any

from compat.bugs.program import Site
from pyredis.testing import Cluster, FakeServer, SentinelGroup, Server
from pyredis.testing.session.parent import SessionServer


def url_of(fixture: Any) -> str:
    """Return the URL from which a program builds its client for a server or a group."""
    if isinstance(fixture, SentinelGroup):
        return "sentinel://" + ",".join(f"{h}:{p}" for h, p in fixture.sentinel_addresses)
    scheme = "cluster" if isinstance(fixture, Cluster) else "redis"
    return f"{scheme}://{fixture.url.removeprefix('redis://').removesuffix('/0')}"


class Fixture(Site):
    """One of ``SINGLE`` in ``program.py``. "shared" is the server of a pytest session."""

    def __init__(self, kind: str, cleanup: contextlib.ExitStack) -> None:
        super().__init__("")
        self._kind = kind
        self._cleanup = cleanup
        self._fixture: Any = None
        self._is_intact = False  # a group has its first roles, and needs no reset

    @contextlib.contextmanager
    def fresh(self) -> Iterator[Site]:
        """Yield the site as a test gets it. Raises MissedFault if a fault never fires."""
        with contextlib.ExitStack() as own:
            if self._kind == "fake":
                address = f"{uuid.uuid4().hex}:6379"
                self._fixture = FakeServer.at(address, None, "redis")
                self.url = f"fake://{address}"
            else:
                self._prepare(own)
                self.url = url_of(self._fixture)
            self._is_intact = True
            yield self
            self._fixture.faults.check()

    def _prepare(self, own: contextlib.ExitStack) -> None:
        if self._kind == "server":
            self._fixture = own.enter_context(Server())
        elif self._kind == "shared":
            if self._fixture is None:
                self._fixture = SessionServer([])
                self._cleanup.callback(self._fixture.stop)
            own.enter_context(self._fixture.for_test())
            own.callback(self._fixture.time.rewind)  # under pytest, the end of the test does that
            own.callback(self._fixture.faults.clear)
        elif self._fixture is None:
            kind = {"sentinel": SentinelGroup, "cluster": Cluster}[self._kind]
            self._fixture = self._cleanup.enter_context(kind(speed=100))
        elif self._is_intact:  # this is a hundred times faster
            self._fixture.settle()
            with self._primary().client() as client:
                client.flushall()
                client.script_flush()
        else:
            self._fixture.reset()

    def _primary(self) -> Any:
        if self._kind == "cluster":
            return self._fixture.primary_of("{t}")
        return self._fixture.primary if self._kind == "sentinel" else self._fixture

    def lose_reply(self, command: str) -> None:
        self._fixture.faults.lose_next_reply(command=command)

    def drop_before(self, command: str) -> None:
        self._fixture.faults.drop_next(command=command)

    def restart(self) -> None:
        self._primary().restart()
        if self._kind in ("sentinel", "cluster"):
            self._fixture.settle()

    def hang(self) -> contextlib.AbstractContextManager[object]:
        fault: contextlib.AbstractContextManager[object] = self._primary().pause()
        return fault

    def stall(self, seconds: float) -> None:
        self._fixture.time.advance(seconds)

    def stop_replication(self) -> None:
        self._is_intact = False
        for replica in self._fixture.replicas:
            replica.lag(optional=True)  # the reference has no such check

    def fail_over(self) -> None:
        self._is_intact = False
        self._fixture.failover()

    def move_slot(self, key: str) -> None:
        self._is_intact = False
        self._fixture.begin_slot_move(key).finish()
