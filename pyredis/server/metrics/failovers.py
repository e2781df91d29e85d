"""The number, duration and reason of failovers, as one server has seen them.

redis_exporter cannot report these: it sees only the state at each scrape, and a failover begins and
ends between two scrapes.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from pyredis.server.metrics.samples import Sample


class Onset(NamedTuple):
    """The beginning of a failover: the primary's first missed reply, or an operator's command."""

    monotonic_ms: int
    reason: str


class Failover(NamedTuple):
    """A completed failover. The duration is None if this server did not see the beginning."""

    old_primary: str
    new_primary: str
    reason: str
    duration_ms: int | None
    unix_ms: int


@dataclass
class FailoverStats:
    """The failovers of one group or shard since this process started."""

    count: int = 0
    last: Failover | None = None
    aborts: Counter[str] = field(default_factory=Counter)  # failed attempts, by reason

    def add(self, old: str, new: str, onset: Onset | None, monotonic_ms: int, unix_ms: int) -> None:
        """Record that the server ``new`` has just replaced the primary ``old``."""
        self.count += 1
        if onset is None:
            self.last = Failover(old, new, "unknown", None, unix_ms)
        else:
            self.last = Failover(old, new, onset.reason, monotonic_ms - onset.monotonic_ms, unix_ms)

    def samples(self, **labels: str) -> Iterator[Sample]:
        """Yield the samples, each with these labels in addition to its own."""
        yield Sample("pyredis_failovers_total", "Completed failovers.", self.count, labels)
        for reason, count in self.aborts.items():
            text = "This server's attempts that ended without a promotion."
            yield Sample("pyredis_failover_aborts_total", text, count, labels | {"reason": reason})
        if (last := self.last) is None:
            return
        details = {
            "reason": last.reason,
            "old_primary": last.old_primary,
            "new_primary": last.new_primary,
        }
        text = "The reason and the servers of the last failover."
        yield Sample("pyredis_last_failover_info", text, 1, labels | details)
        text = "When it ended, as Unix time."
        yield Sample("pyredis_last_failover_timestamp_seconds", text, last.unix_ms / 1000, labels)
        if last.duration_ms is not None:
            text = "From the primary's first missed reply, or the command, to the new primary."
            seconds = last.duration_ms / 1000
            yield Sample("pyredis_last_failover_duration_seconds", text, seconds, labels)
