"""The instantaneous per-second rates in INFO, such as ``instantaneous_ops_per_sec``.

Every 100 ms the increase of a counter is converted to a rate. The last 16 samples are averaged, so
a figure covers the last 1.6 seconds. The cron does the sampling, so the counting code pays nothing.

Source: the instantaneous metrics of Redis' INFO.
"""

import math
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.node.node import Node

SAMPLES: Final = 16
PERIOD_MS: Final = 100


class Rate:
    """The moving average of one counter's increase per second; 0.0 without samples."""

    __slots__ = ("_last", "_rates", "per_second")

    def __init__(self) -> None:
        # An empty tuple is shared. With a container for each rate, a test that starts a server
        # would allocate enough objects to make the garbage collector run every time.
        self._rates: tuple[float, ...] = ()
        self._last = 0
        self.per_second = 0.0

    def sample(self, counter: int, elapsed_ms: float) -> None:
        """Record the counter's current value, ``elapsed_ms`` after the previous sample. O(1)."""
        rate = _increase(self._last, counter) * 1000 / elapsed_ms
        self._rates = (*self._rates, rate)[-SAMPLES:]
        self._last = counter
        self.per_second = sum(self._rates) / len(self._rates)


class Metrics:
    """The rates that INFO reports, and the peak number of commands per event loop iteration."""

    def __init__(self, node: Node) -> None:
        self._node = node
        engine = self._engine = node.engine
        self._last_ns = engine.clock.monotonic_ns()
        self._commands = 0
        self._cycles = 0
        self.reset()
        engine.cron_jobs.append(self.cron)

    def reset(self) -> None:
        """Reset all rates (CONFIG RESETSTAT)."""
        self.commands = Rate()
        self.input_bytes = Rate()
        self.output_bytes = Rate()
        self.input_stream = Rate()  # the part of input_bytes that comes from the primary
        self.output_stream = Rate()  # the part of output_bytes that goes to replicas
        self.cycles = Rate()
        self.cycle_ns = Rate()
        self.commands_per_cycle_max = 0

    def cron(self) -> None:
        """Sample all counters if ``PERIOD_MS`` has passed since the last sample."""
        engine = self._engine
        now_ns = engine.clock.monotonic_ns()
        elapsed_ms = (now_ns - self._last_ns) / 1_000_000
        if elapsed_ms < PERIOD_MS:
            return
        self._last_ns = now_ns
        stats = engine.stats
        commands = commands_processed(engine)
        self.commands.sample(commands, elapsed_ms)
        streamed, sent = self._node.streamed_bytes()
        self.input_bytes.sample(stats.input_bytes + streamed, elapsed_ms)
        self.output_bytes.sample(stats.output_bytes, elapsed_ms)
        self.input_stream.sample(streamed, elapsed_ms)
        self.output_stream.sample(sent, elapsed_ms)
        self.cycles.sample(stats.cycles, elapsed_ms)
        self.cycle_ns.sample(stats.cycles_ns, elapsed_ms)
        cycles = _increase(self._cycles, stats.cycles)
        if cycles:
            mean = math.ceil(_increase(self._commands, commands) / cycles)
            self.commands_per_cycle_max = max(self.commands_per_cycle_max, mean)
        self._commands = commands
        self._cycles = stats.cycles


def _increase(before: int, now: int) -> int:
    """Return the increase of a counter. A decrease means that it was reset and restarted at 0."""
    return now - before if now >= before else now


def commands_processed(engine: Engine) -> int:
    """Return the number of commands run since startup or the last reset. O(commands in use)."""
    return sum([sum(entry.latency) for entry in engine.table.counted()])
