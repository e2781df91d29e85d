"""Hot key tracking (HOTKEYS): the keys that take the most CPU time or network traffic.

A counter for every key could take as much memory as the keys. The Space-Saving algorithm keeps a
bounded number of counters instead. A new key starts at the highest count that has been discarded,
so no key's count is too low, and a key with a large enough share of the total is never lost. Here
the lower half of the counters is discarded at once, which needs no heap.

Differs from Redis, which uses a Cuckoo Heavy Keeper sketch: a reported value is what the key has
used since it got its counter. It is exact as long as there are at most 2,048 keys.

Source: Metwally, Agrawal and El Abbadi, "Efficient Computation of Frequent and Top-k Elements in
Data Streams" (2005).
"""

from collections.abc import Callable
from dataclasses import dataclass
from heapq import nlargest
from typing import TYPE_CHECKING, Final, Protocol

if TYPE_CHECKING:
    from pyredis.data.keyspace.keyspace import Keyspace
    from pyredis.engine.calls import Call
    from pyredis.engine.host import Host

_KEPT: Final = 1024


class HeavyHitters:
    """The keys with the greatest total weight in a stream of (key, weight) pairs."""

    def __init__(self) -> None:
        self._counts: dict[bytes, int] = {}
        self._errors: dict[bytes, int] = {}  # the count at which each key started
        self._floor = 0

    def add(self, key: bytes, weight: int) -> None:
        """Add to the weight of a key. Amortized O(log counters)."""
        if key not in self._counts:
            if len(self._counts) == 2 * _KEPT:
                self._discard_lower_half()
            self._counts[key] = self._errors[key] = self._floor
        self._counts[key] += weight

    def _discard_lower_half(self) -> None:
        for key in sorted(self._counts, key=self._counts.__getitem__)[:_KEPT]:
            self._floor = self._counts.pop(key)
            del self._errors[key]

    def top(self, count: int) -> list[tuple[bytes, int]]:
        """Return the heaviest keys, each with a lower bound of its weight, heaviest first."""
        weights = [(key, total - self._errors[key]) for key, total in self._counts.items()]
        return nlargest(count, weights, key=lambda pair: pair[1])


@dataclass
class Usage:
    """The CPU time and the network traffic of some calls."""

    spent_ns: int = 0
    net_bytes: int = 0

    def add(self, call: Call) -> None:
        """Add a call."""
        self.spent_ns += call.spent_ns
        self.net_bytes += call.request_bytes + call.reply_bytes


@dataclass
class Options:
    """The options of HOTKEYS START. A duration of 0 has no end, and no slots mean all slots."""

    metrics: frozenset[bytes]
    count: int = 10
    duration_s: int = 0
    sample_ratio: int = 1
    slots: frozenset[int] = frozenset()


class Observe(Protocol):
    """The type of ``Engine.observe_calls``."""

    def __call__(self, callback: Callable[[Call], None], *, wanted: bool) -> None:
        """Add or remove a callback for every completed call."""


class HotKeys:
    """One tracking session. The constructor starts it.

    ``slot_of`` is given in a cluster.
    """

    def __init__(
        self,
        ks: Keyspace,
        host: Host,
        observe: Observe,
        clock_ns: Callable[[], int],
        options: Options,
        slot_of: Callable[[bytes], int] | None,
    ) -> None:
        self._ks = ks
        self._host = host
        self._observe = observe
        self._clock_ns = clock_ns
        self._slot_of = slot_of
        self.options = options
        self.by_cpu = HeavyHitters()
        self.by_net = HeavyHitters()
        self.overall = Usage()
        self.selected = Usage()
        self.sampled = Usage()
        self.key_bytes = 0  # the traffic that was attributed to keys
        self.started_unix_ms = ks.now_ms
        self._started_ms = ks.monotonic_ms
        self._started_cpu = host.cpu()
        self.is_active = True
        self.own_ns = 0  # the time that tracking itself has taken
        self.duration_ms = self.user_ms = self.system_ms = 0
        observe(self._timed_record, wanted=True)

    def update(self) -> None:
        """Bring the duration and the CPU times up to date; stop if the duration is over."""
        if not self.is_active:
            return
        cpu = self._host.cpu()
        self.user_ms = round(1000 * (cpu.user_s - self._started_cpu.user_s))
        self.system_ms = round(1000 * (cpu.system_s - self._started_cpu.system_s))
        self.duration_ms = self._ks.monotonic_ms - self._started_ms
        if self._is_over():
            self.duration_ms = 1000 * self.options.duration_s
            self.stop()

    def stop(self) -> None:
        """Stop tracking, and keep the results."""
        self.is_active = False
        self._observe(self._timed_record, wanted=False)

    def _is_over(self) -> bool:
        return 0 < 1000 * self.options.duration_s <= self._ks.monotonic_ms - self._started_ms

    def _timed_record(self, call: Call) -> None:
        start_ns = self._clock_ns()
        self._record(call)
        self.own_ns += self._clock_ns() - start_ns

    def _record(self, call: Call) -> None:
        if self._is_over():
            self.update()
            return
        if not call.is_nested:
            self.overall.add(call)
        keys = call.entry.keys(call.argv)
        options = self.options
        if not keys or "pubsub" in call.entry.spec.flags:
            return
        if self._slot_of and options.slots and self._slot_of(keys[0]) not in options.slots:
            return
        self.selected.add(call)
        if options.sample_ratio > 1 and self._ks.rng.random() * options.sample_ratio >= 1:
            return
        self.sampled.add(call)
        net_bytes = (call.request_bytes + call.reply_bytes) // len(keys)
        self.key_bytes += net_bytes * len(keys)
        for key in keys:
            if b"CPU" in options.metrics:
                self.by_cpu.add(key, call.spent_ns // len(keys))
            if b"NET" in options.metrics:
                self.by_net.add(key, net_bytes)
