"""The actions that Sentinel asks its driver to perform, and the events that answer them.

``Log``, ``Persist`` and everything about links are in ``pyredis.base.interfaces.machine``.

The driver must perform actions in order. A vote must be on disk before it is sent, or a restarted
Sentinel could vote twice in one epoch. So the driver completes a ``Persist`` durably before it
continues, and sends the reply to a command only after that command's actions.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple, cast

from pyredis.base.interfaces.machine import Action as LinkAction
from pyredis.base.interfaces.machine import Close, Connect, Decision, Log, Persist, Send

if TYPE_CHECKING:
    from pyredis.sentinel.model.links import Connection


class Publish(NamedTuple):
    """An action: publish a message to this Sentinel's clients that subscribe to the channel."""

    channel: str
    message: str


Lines = Sequence[tuple[str, str]]
"""The content of Sentinel's ``Persist``: all its own lines of the configuration file.

Each is a pair ``(option, line)``; an option is, for example, ``sentinel monitor``. A line replaces
an old line of the same option, and the remaining old Sentinel lines are removed. Redis:
``sentinelFlushConfig``.
"""


class Resolve(NamedTuple):
    """Look up a host name in the background. Answered by exactly one ``Resolved``."""

    name: str


class Resolved(NamedTuple):
    """An event: the IP addresses of a name, in the resolver's order; empty if the lookup failed."""

    name: str
    addresses: tuple[str, ...]


class RunScript(NamedTuple):
    """An action: start a script. Answered by ``ScriptStarted`` and ``ScriptEnded``."""

    job: int
    argv: tuple[str, ...]


class KillScript(NamedTuple):
    """An action: send SIGKILL to a script that has run for too long."""

    job: int


class Exit(NamedTuple):
    """An action: exit at once, as in a crash. Used by SENTINEL SIMULATE-FAILURE."""

    status: int


class ScriptStarted(NamedTuple):
    """An event: a script has started with this process ID."""

    job: int
    pid: int


class ScriptEnded(NamedTuple):
    """An event: a script has exited, was killed by a signal, or could not be started."""

    job: int
    status: int
    signal: int = 0


Action = (
    LinkAction | Decision | Log | Publish | Persist[Lines] | Resolve | RunScript | KillScript | Exit
)


class Outbox:
    """The queue of pending actions, and the connections in use by their numbers."""

    def __init__(self, *, tls: bool = False) -> None:
        """Create an empty outbox. With ``tls``, its connections use TLS."""
        self._tls = tls
        self.actions: list[Action] = []
        self.connections: dict[int, Connection] = {}
        self._count = 0
        self._sends: dict[int, int] = {}  # connection -> index of its Send in the last run of Sends
        self._sends_end = -1  # the index at which that run ends

    def take(self) -> list[Action]:
        """Remove and return the pending actions, in order."""
        actions, self.actions = self.actions, []
        self._sends_end = -1
        return actions

    def barrier(self) -> int:
        """Return the index of the next action. No later send is merged into one before it."""
        self._sends_end = -1
        return len(self.actions)

    def emit(self, event: Decision) -> None:
        """Queue a typed event. It has no effect, so it does not keep sends from being merged."""
        if self._sends_end == len(self.actions):
            self._sends_end += 1
        self.actions.append(event)

    def connect(self, connection: Connection, host: str, port: int) -> int:
        """Queue a ``Connect``, and return the number that identifies the new connection."""
        self._count += 1
        self.connections[self._count] = connection
        self.actions.append(Connect(self._count, host, port, self._tls))
        return self._count

    def send(self, number: int, data: bytes) -> None:
        """Queue bytes for a connection.

        They are merged into an earlier ``Send`` for that connection if only other ``Send`` actions
        lie between, and no ``barrier``. So they never overtake a ``Persist``.
        """
        actions = self.actions
        if self._sends_end != len(actions):
            self._sends.clear()
        at = self._sends.setdefault(number, len(actions))
        if at < len(actions):
            actions[at] = Send(number, cast("Send", actions[at]).data + data)
        else:
            actions.append(Send(number, data))
        self._sends_end = len(actions)

    def close(self, number: int) -> None:
        """Queue a ``Close`` for a connection. Later events for it are ignored."""
        if self.connections.pop(number, None) is not None:
            self.actions.append(Close(number))
