"""The log lines and the injected faults of all servers in a test, for the report of its failure.

The plugin imports this module in every run of pytest, so it imports nothing of the server.
"""

from __future__ import annotations

import itertools
from collections import deque
from collections.abc import Iterable, Iterator
from re import Match, sub
from typing import Final, NamedTuple

_LINES_KEPT: Final = 1000
_LINES_SHOWN: Final = 80
_FAULTS_KEPT: Final = 40
# Sentinel's events name a replica as "HOST:PORT HOST PORT", and a peer as "ID HOST PORT".
_ID_OR_ADDRESS: Final = (
    r"(?:(?:[\d.]+:\d+|[0-9a-f]{40}) )?127\.0\.0\.1 (?P<spaced_port>\d+)"
    r"|127\.0\.0\.1:(?P<port>\d+)"
    r"|(?P<id>\b[0-9a-f]{40}\b)"
)


class Origin:
    """Where entries come from: a group or a single server, with a clock of its own."""

    def __init__(self) -> None:
        self.names_by_port: dict[int, str] = {}
        self.names_by_id: dict[str, str] = {}

    def named(self, text: str) -> str:
        """Replace the addresses and the IDs of nodes in a text by their names."""

        def name_of(match: Match[str]) -> str:
            if match["id"]:
                return self.names_by_id.get(match["id"], match[0])
            return self.names_by_port.get(int(match["port"] or match["spaced_port"]), match[0])

        return sub(_ID_OR_ADDRESS, name_of, text)


class Entry(NamedTuple):
    """A line of a server's log, or a fault."""

    origin: Origin
    at_ms: int  # on the origin's monotonic clock
    port: int  # of the server; 0 for a whole group, and for a server that has never run
    text: str
    is_fault: bool

    @property
    def subject(self) -> str:
        """What a report calls the server."""
        if not self.port:
            return "group" if self.origin.names_by_port else "server"
        return self.origin.names_by_port.get(self.port, f"port {self.port}")


class Timeline:
    """The latest entries. Any thread may add some."""

    def __init__(self) -> None:
        self._numbers = itertools.count()  # They give the order across both queues.
        self._lines: deque[tuple[int, Entry]] = deque(maxlen=_LINES_KEPT)
        self._faults: deque[tuple[int, Entry]] = deque(maxlen=_FAULTS_KEPT)

    def add(self, entry: Entry) -> None:
        """Append an entry. Log lines never displace a fault."""
        queue = self._faults if entry.is_fault else self._lines
        queue.append((next(self._numbers), entry))

    def clear(self) -> None:
        """Forget all entries."""
        self._lines.clear()
        self._faults.clear()

    def lines(self) -> list[str]:
        """Return the text of a report: the nodes' ports, the faults, and the end of the log."""
        entries = [entry for _, entry in sorted([*self._lines.copy(), *self._faults.copy()])]
        legends = [
            "Ports: " + ", ".join(f"{name} {port}" for port, name in origin.names_by_port.items())
            for origin in dict.fromkeys(each.origin for each in entries)
            if origin.names_by_port
        ]
        return [*legends, *_rows(_repetitions(entries))]


def _repetitions(entries: Iterable[Entry]) -> list[list[Entry]]:
    """Group the equal lines that a server has logged between two faults, in their first order."""
    groups: list[list[Entry]] = []
    since_fault: dict[tuple[Origin, int, str], list[Entry]] = {}
    for entry in entries:
        key = entry.origin, entry.port, entry.text
        if key not in since_fault:
            if entry.is_fault:
                since_fault.clear()
            since_fault[key] = []
            groups.append(since_fault[key])
        since_fault[key].append(entry)
    return groups


def _rows(groups: list[list[Entry]]) -> Iterator[str]:
    """Yield a row for each group of equal entries, with the seconds since its origin's first."""
    starts_ms = {first.origin: first.at_ms for first, *_ in reversed(groups)}
    width = max((len(first.subject) for first, *_ in groups), default=0)
    surplus = sum(not first.is_fault for first, *_ in groups) - _LINES_SHOWN

    def seconds(entry: Entry) -> float:
        return (entry.at_ms - starts_ms[entry.origin]) / 1000

    is_gap_shown = False
    for first, *repeats in groups:
        if not first.is_fault and surplus > 0:
            surplus -= 1
            if not is_gap_shown:
                yield f"{'...':>8}"
            is_gap_shown = True
            continue
        is_gap_shown = False
        text = f">>> {first.text}" if first.is_fault else first.origin.named(first.text)
        if repeats:
            text += f" [{1 + len(repeats)} times, until {seconds(repeats[-1]):.3f}]"
        yield f"{seconds(first):8.3f}  {first.subject:{width}}  {text}"
