"""The attachment points: all that an extension can add to the rules.

Each group has its own instance of each selected ``Extension``. The rules know only
``group.extensions``, which passes their calls on; without an extension, every point is neutral.
An extension decides with the rules' own functions, and can delay a failover only through a
``Delay``, which has an end.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING, ClassVar, NamedTuple

from pyredis.base.timers import NEVER

if TYPE_CHECKING:
    from pyredis.sentinel.model.events import SdownReason
    from pyredis.sentinel.model.failover import Selection, Transition
    from pyredis.sentinel.model.group import Group
    from pyredis.sentinel.model.instances import MonitoredNode
    from pyredis.sentinel.model.messages import Hello


class Delay(NamedTuple):
    """A delay of the failover's next step, or of its start."""

    end_ms: int
    reason: str  # a clause for SENTINEL WHY
    names_way_out: bool = False  # the reason already says how an operator can end the delay


class Extension:
    """The base class of the modules in ``extensions/``. Each overrides the points that it needs."""

    name: ClassVar[str]  # as in ``ha-extensions``

    def __init__(self, group: Group) -> None:
        self.group = group

    @property
    def is_eager(self) -> bool:
        """Whether the rules must now run after each event and at exact times, not only at ticks."""
        return False

    def primary_down_at(self) -> Iterable[tuple[int, SdownReason]]:
        """Yield further times from which the primary is SDOWN, each with its reason."""
        return ()

    def act(self, now_ms: int) -> int:
        """Do what is due, after failure detection. Return when to be called next, or ``NEVER``."""
        return NEVER

    def delay(self, now_ms: int) -> Delay | None:
        """Return how long the failover must not advance. Must change nothing: WHY calls it too."""
        return None

    def revise(self, now_ms: int, selection: Selection) -> None:
        """Change the result of the replica selection."""

    def admits(self, node: MonitoredNode) -> bool:
        """Return whether a server may get SLAVEOF and carry hello messages."""
        return True

    def on_transition(self, now_ms: int, transition: Transition) -> None:
        """React to a change of the failover's state."""

    def on_hello(self, now_ms: int, hello: Hello) -> None:
        """React to a hello message that the rules have processed."""


class Extensions:
    """A group's extensions, as the rules see them. The ``on_...`` points are outside the rules."""

    def __init__(self) -> None:
        self.active: list[Extension] = []
        self.due_ms = NEVER  # the earliest time that ``act`` or ``delay`` has named

    @property
    def is_eager(self) -> bool:
        """Whether any extension is eager."""
        return any(extension.is_eager for extension in self.active)

    def primary_down_at(self) -> list[tuple[int, SdownReason]]:
        """Return the further times from which the primary is SDOWN."""
        return [limit for extension in self.active for limit in extension.primary_down_at()]

    def act(self, now_ms: int) -> None:
        """Let each extension do what is due."""
        self.due_ms = min([extension.act(now_ms) for extension in self.active], default=NEVER)

    def delay(self, now_ms: int) -> Delay | None:
        """Return the longest delay that has not ended, or None."""
        delays = [delay for extension in self.active if (delay := extension.delay(now_ms))]
        longest = max(delays, default=None)
        if longest is None or longest.end_ms <= now_ms:
            return None
        self.due_ms = min(self.due_ms, longest.end_ms)
        return longest

    def revise(self, now_ms: int, selection: Selection) -> None:
        """Let each extension change the selection, in order."""
        for extension in self.active:
            extension.revise(now_ms, selection)

    def admits(self, node: MonitoredNode) -> bool:
        """Return whether all extensions admit a server."""
        return all(extension.admits(node) for extension in self.active)
