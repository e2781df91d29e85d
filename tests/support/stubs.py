"""Virtual time and a network with seeded delays, for the stub worlds of Sentinel and the cluster.

All events are in one heap, so a seed reproduces its run. The worlds add their own kinds of hosts,
and decide how connections begin and end.
"""

import heapq
import itertools
from collections.abc import Callable, Iterable
from random import Random
from typing import Any


class Host:
    """A process at an address, which can be killed, frozen and partitioned."""

    def __init__(self, host: str, port: int) -> None:
        self.host, self.port = host, port
        self.is_up, self.is_frozen = True, False
        self.endpoints: dict[int, Endpoint] = {}  # of its state machine, by link number
        self.backlog: list[tuple[Callable[..., object], tuple[Any, ...]]] = []  # while frozen

    def when_running(self, job: Callable[..., object], *arguments: Any) -> None:
        """Run ``job`` now, after the thaw if the process is frozen, or never if it is down."""
        if self.is_frozen:
            self.backlog.append((job, arguments))
        elif self.is_up:
            job(*arguments)

    def receive(self, endpoint: Endpoint, data: bytes) -> None:
        """Take data that has arrived at one of its endpoints, even if the process is frozen."""
        raise NotImplementedError


class Endpoint:
    """One end of a connection. Data sent from it arrives in order, or not at all."""

    __slots__ = ("arrives_ms", "is_open", "number", "other", "owner")

    def __init__(self, owner: Any, number: int, other: Endpoint | None = None) -> None:
        self.owner, self.number = owner, number
        self.other = other or self  # itself until the connection is established
        self.other.other = self
        self.is_open = True
        self.arrives_ms = 0


class Network:
    """The event queue, the transport of data, and the faults."""

    def __init__(self, seed: int) -> None:
        self.rng = Random(seed)
        self.now_ms = 1_000_000
        self.heap: list[tuple[int, int, Callable[..., object], tuple[Any, ...]]] = []
        self._order = itertools.count()
        self.cuts: set[tuple[int, int]] = set()  # pairs of ports
        self.drop = 0.0  # the fraction of packets that is dropped
        self.repeat = 0.0  # the fraction that is duplicated, up to two seconds later
        self.delays_ms: tuple[int, ...] = (0, 1, 1, 2)

    def at(self, at_ms: int, job: Callable[..., object], *arguments: Any) -> None:
        heapq.heappush(self.heap, (max(at_ms, self.now_ms), next(self._order), job, arguments))

    def step(self, end_ms: int) -> bool:
        """Run the next event; or, if none is due by ``end_ms``, advance to it and return False."""
        if not self.heap or self.heap[0][0] > end_ms:
            self.now_ms = end_ms
            return False
        self.now_ms, _, job, arguments = heapq.heappop(self.heap)
        job(*arguments)
        return True

    def delay_ms(self) -> int:
        return self.rng.choice(self.delays_ms)

    def is_cut(self, one: Host, other: Host) -> bool:
        return bool(self.cuts) and (one.port, other.port) in self.cuts

    def carry(self, endpoint: Endpoint, job: Callable[..., object], *arguments: Any) -> None:
        """Run ``job`` when something that ``endpoint`` sends now arrives at the other end."""
        endpoint.arrives_ms = max(endpoint.arrives_ms, self.now_ms + self.delay_ms())
        self.at(endpoint.arrives_ms, job, *arguments)

    def send(self, endpoint: Endpoint | None, data: bytes) -> None:
        if endpoint is None or not endpoint.is_open:
            return
        other = endpoint.other
        if self.is_cut(endpoint.owner, other.owner) or (
            self.drop and self.rng.random() < self.drop
        ):
            return
        self.carry(endpoint, self._arrive, other, data)
        if self.repeat and self.rng.random() < self.repeat:
            self.at(endpoint.arrives_ms + self.rng.randrange(2000), self._arrive, other, data)

    def _arrive(self, endpoint: Endpoint, data: bytes) -> None:
        if endpoint.is_open:
            endpoint.owner.receive(endpoint, data)

    # Faults

    def kill(self, host: Host) -> None:
        host.is_up = host.is_frozen = False
        host.backlog.clear()
        for endpoint in host.endpoints.values():
            self.close(endpoint)
        host.endpoints.clear()

    def close(self, endpoint: Endpoint) -> None:
        endpoint.is_open = False

    def freeze(self, host: Host) -> None:
        host.is_frozen = True

    def thaw(self, host: Host) -> None:
        host.is_frozen = False
        backlog, host.backlog = host.backlog, []
        for job, arguments in backlog:
            host.when_running(job, *arguments)

    def partition(self, some: Iterable[Host], others: Iterable[Host]) -> None:
        for one, other in itertools.product(some, others):
            self.cuts |= {(one.port, other.port), (other.port, one.port)}

    def heal(self) -> None:
        self.cuts.clear()
        self.drop = 0.0
