"""The records of a run: the calls of a student's functions, and what is wrong with them."""

from collections import deque
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from pyredis.lab.checks.losses import seconds
from pyredis.lab.clients.load import NEVER_US

_LOG_LINES: Final = 8


@dataclass(eq=False)
class Call:
    """One call of a student's function by the application."""

    client: str
    function: str
    arguments: tuple[Any, ...]
    call_us: int
    return_us: int = NEVER_US
    result: Any = None
    paused_us: int = 0  # how long the client's process was paused during the call
    round_trips: int = 0
    servers: list[str] = field(default_factory=list)  # the names of the servers that replied
    accepted: list[tuple[list[bytes], object]] = field(default_factory=list)  # commands, replies
    log: deque[str] = field(default_factory=lambda: deque(maxlen=_LOG_LINES))  # its last requests

    def __str__(self) -> str:
        """Return a phrase such as ``x's read('a') at 1.200 s``."""
        arguments = ", ".join(map(repr, self.arguments))
        return f"{self.client}'s {self.function}({arguments}) at {seconds(self.call_us)}"

    @property
    def has_returned(self) -> bool:
        """Whether the call is over."""
        return self.return_us < NEVER_US

    @property
    def waited_us(self) -> int:
        """How long a call that has returned took, without the pauses of its process."""
        return self.return_us - self.call_us - self.paused_us

    def precedes(self, other: Call) -> bool:
        """Return whether this call returned before the other one began."""
        return self.return_us < other.call_us


class Finding(NamedTuple):
    """A broken rule."""

    rule: str  # a few words without names or numbers; shrinking preserves them
    text: str  # sentences for the student
    calls: tuple[Call, ...] = ()  # the calls that break the rule; empty for a whole-run rule
    needs_hint: bool = True  # false for a slip such as an exception, which explains itself


class Score(NamedTuple):
    """The cost of a client. Lower is better."""

    round_trips: float  # of the average call
    outage_s: float  # the longest call, without the pauses of its process

    def __str__(self) -> str:
        return f"{self.round_trips:.2f} round trips per call, longest call {self.outage_s:.2f} s"
