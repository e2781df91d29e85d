"""What a client of real servers has seen: its acknowledged writes, its outages and its losses.

A group can run for hours, so there is no record for each write. Writes are kept as *streaks*, and
the time of one that turns out to be lost is estimated from its place in its streak.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby
from typing import TYPE_CHECKING, NamedTuple

from pyredis.lab.checks.losses import ranges
from pyredis.lab.clients.outages import Gap
from pyredis.lab.story.phases import SHORTEST_US

if TYPE_CHECKING:
    from pyredis.lab.clients.load import Load
    from pyredis.lab.story.format import Loss, Outage


@dataclass
class _Streak:
    """Writes with consecutive numbers that one server has acknowledged at a steady rate."""

    server: str
    first: int
    last: int
    from_us: int
    until_us: int

    def is_continued_by(self, server: str, number: int, now_us: int) -> bool:
        is_steady = now_us - self.until_us < SHORTEST_US
        return is_steady and server == self.server and number == self.last + 1

    def time_of(self, number: int) -> int:
        """Estimate when a write of this streak was acknowledged."""
        share = (number - self.first) / max(1, self.last - self.first)
        return self.from_us + round(share * (self.until_us - self.from_us))


class _LostWrite(NamedTuple):
    number: int
    time_us: int
    acknowledged_by: str
    missing_on: str


class ClientResults:
    """What has happened to the writes of one client."""

    def __init__(self, load: Load) -> None:
        self.load = load
        self.acknowledged = 0
        self.lost: dict[int, str] = {}  # by number: the first primary that lacked the write
        self.outages: list[Outage] = []  # those that are over
        self.due_us: int | None = None  # when its next write is due; None while it is stopped
        self._streaks: list[_Streak] = []

    def start(self, load: Load, now_us: int) -> None:
        """Note that the client starts, or changes its load. An outage goes on in that case."""
        self.load = load
        if self.due_us is None:
            self.due_us = now_us

    def stop(self) -> None:
        """Note that the client stops, so that its silence is no outage."""
        self.due_us = None

    def add_write(self, number: int, server: str, now_us: int) -> None:
        """Note that a server has acknowledged a write."""
        if self._streaks and self._streaks[-1].is_continued_by(server, number, now_us):
            self._streaks[-1].last = number
            self._streaks[-1].until_us = now_us
        else:
            self._streaks.append(
                _Streak(server, first=number, last=number, from_us=now_us, until_us=now_us)
            )
        self.acknowledged += 1
        if self.due_us is not None:
            self.due_us = now_us + self.load.interval_us

    def set_lost(self, numbers: Iterable[int], primary: str) -> None:
        """Note all the acknowledged writes that the current primary lacks."""
        self.lost = {number: self.lost.get(number, primary) for number in numbers}

    def gap(self, now_us: int, next_server: str = "") -> Gap | None:
        """Return the time since its next write was due, if that counts as an outage."""
        if self.due_us is None or now_us - self.due_us < max(SHORTEST_US, self.load.interval_us):
            return None
        last_server = self._streaks[-1].server if self._streaks else ""
        return Gap(self.due_us, now_us, last_server, next_server)

    def losses(self) -> Iterator[Loss]:
        """Yield the lost writes, in series that one server has acknowledged and one has lacked."""
        series = groupby(self._lost_writes(), lambda each: (each.acknowledged_by, each.missing_on))
        for (server, _), group in series:
            writes = list(group)
            numbers = [each.number for each in writes]
            yield {
                "client": self.load.name,
                "count": len(numbers),
                "ranges": [list(each) for each in ranges(numbers)],
                "node": server,
                "from": writes[0].time_us,
                "until": writes[-1].time_us,
                "reached": None,
            }

    def _lost_writes(self) -> Iterator[_LostWrite]:
        """Yield the lost writes in order, each with its acknowledgement."""
        streaks = iter(self._streaks)
        streak = None
        for number, missing_on in sorted(self.lost.items()):
            while streak is None or streak.last < number:
                streak = next(streaks)
            yield _LostWrite(number, streak.time_of(number), streak.server, missing_on)
