"""The base class of components that communicate with other nodes.

Replication, Sentinel, the cluster and Raft each contain a state machine
(``base/interfaces/machine.py``). This module has what they share: ``perform``, the one loop over a
state machine's actions; the buffer in which link actions wait for the end of the batch; and the
``Tick`` at the state machine's deadline.
"""

from typing import TYPE_CHECKING, Any, Final, get_args

from pyredis.base.interfaces.machine import Action, Decision, Log, Persist, Tick
from pyredis.engine.hooks import TimerOrder

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from pyredis.base.interfaces.machine import Event
    from pyredis.engine.engine import Engine

_LINK_ACTIONS: Final = frozenset(get_args(Action))


class StateMachineComponent:
    """The adapter between an engine and a state machine.

    Subclasses implement ``deliver`` and ``deadline``.
    """

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.link_actions: list[Action] = []
        self.observers: list[Callable[[Decision], None]] = []  # called with each decision
        # Each type of action has a handler. Subclasses add the actions of their own protocol.
        self.handlers: dict[type, Callable[[Any], None]] = {Log: self._log, Persist: self._persist}
        self.save_error = ""  # why the last ``Persist`` has failed; "" if it has succeeded
        self._due_ms: int | None = None  # the latest result of ``deadline``

    def deliver(self, event: Event) -> None:
        """Handle a link event or a ``Tick``. Called inside a batch."""
        raise NotImplementedError

    def deadline(self) -> int | None:
        """Return the monotonic time at which the state machine needs its next ``Tick``, or None."""
        raise NotImplementedError

    def write_state(self, action: Persist[Any]) -> None:
        """Write the state machine's file, if it has one. Raises OSError."""
        raise NotImplementedError

    def on_save_error(self, action: Persist[Any]) -> None:
        """Log ``save_error``, and plan a retry or exit. ``action.then`` has not been sent."""
        raise NotImplementedError

    def perform(self, actions: Iterable[object]) -> None:
        """Perform a state machine's actions, in order."""
        for action in actions:
            kind = type(action)
            if kind in _LINK_ACTIONS:
                self.link_actions.append(action)  # type: ignore[arg-type]
            elif isinstance(action, Decision):
                for observe in self.observers:
                    observe(action)
            else:
                self.handlers[kind](action)

    def _log(self, action: Log) -> None:
        self.engine.log(action.level, action.text)

    def _persist(self, action: Persist[Any]) -> None:
        try:
            self.write_state(action)
        except OSError as error:
            self.save_error = error.strerror or str(error)
            self.on_save_error(action)
        else:
            self.save_error = ""
            self.link_actions += action.then

    def schedule(self, *, wanted: bool = True) -> None:
        """Add or remove the hooks that call ``catch_up`` after each batch and at each deadline."""
        self._due_ms = self.deadline() if wanted else None
        self.engine.on_timers.set(TimerOrder.LINKS, self.catch_up, wanted=wanted)
        self.engine.deadlines.set(0, self._next_deadline, wanted=wanted)

    def catch_up(self) -> None:
        """Deliver a ``Tick`` if the state machine's deadline has arrived."""
        if self._due_ms is not None and self._due_ms <= self.engine.ks.monotonic_ms:
            self.deliver(Tick())
            self._next_deadline()

    def take_actions(self) -> list[Action]:
        """Return and clear the buffered link actions, in order. Called after each batch."""
        actions, self.link_actions = self.link_actions, []
        return actions

    def send_now(self) -> None:
        """Perform the buffered link actions now, so that they do not wait for a write to disk.

        None of them may reveal anything that this write is to make durable.
        """
        self.engine.send_link_actions(self)

    def _next_deadline(self) -> int | None:
        self._due_ms = self.deadline()
        return self._due_ms
