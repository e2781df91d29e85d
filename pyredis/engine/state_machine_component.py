"""The base class of components that communicate with other nodes.

Replication, Sentinel and the cluster each contain a state machine (``ports/machine.py``). This
module has what they share: link actions are buffered until the end of the batch, and the state
machine receives a ``Tick`` when its deadline arrives.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.engine.hooks import Due
from pyredis.ports.machine import Tick

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.engine.engine import Engine
    from pyredis.ports.machine import Action, Decision, Event


class StateMachineComponent:
    """A ``LinkUser`` attached to an engine. Subclasses implement ``deliver`` and ``deadline``."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.link_actions: list[Action] = []
        self.observers: list[Callable[[Decision], None]] = []  # called with each decision
        self._due_ms: int | None = None  # the latest result of ``deadline``

    def deliver(self, event: Event) -> None:
        """Handle a link event or a ``Tick``. Called inside a batch."""
        raise NotImplementedError

    def deadline(self) -> int | None:
        """Return the monotonic time at which the state machine needs its next ``Tick``, or None."""
        raise NotImplementedError

    def schedule(self, wanted: bool = True) -> None:
        """Register or remove the hooks that call ``catch_up`` after each batch and at each
        deadline.
        """
        self._due_ms = self.deadline() if wanted else None
        self.engine.due.set(Due.LINKS, self.catch_up, wanted)
        self.engine.deadlines.set(0, self._next_deadline, wanted)

    def catch_up(self) -> None:
        """Deliver a ``Tick`` if the state machine's deadline has arrived."""
        if self._due_ms is not None and self._due_ms <= self.engine.ks.monotonic_ms:
            self.deliver(Tick())
            self._next_deadline()

    def take_actions(self) -> list[Action]:
        """Return and clear the buffered link actions, in order. Called after each batch."""
        actions, self.link_actions = self.link_actions, []
        return actions

    def _next_deadline(self) -> int | None:
        self._due_ms = self.deadline()
        return self._due_ms
