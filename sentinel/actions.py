"""What Sentinel asks its driver to do, beyond the links of ``pyredis.ports.machine``.

The order is a contract, and ``Persist`` is why: a vote must be on disk before the voter tells it,
or a restart could vote a second time in the same epoch. So whoever performs a ``Persist`` returns
from it only when the file is safe, and the replies of a command leave after its actions.

``Outbox`` collects the actions of one step and numbers the links.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple, cast

from pyredis.ports.machine import Action as LinkAction
from pyredis.ports.machine import Close, Connect, Send

if TYPE_CHECKING:
    from sentinel.links import Connection


class Log(NamedTuple):
    """A line for the log."""

    level: str
    text: str


class Publish(NamedTuple):
    """A message for the clients of this Sentinel that have subscribed to the channel."""

    channel: str
    message: str


class Persist(NamedTuple):
    """Rewrite the configuration file now, and say in the log what has come of it.

    ``lines`` are all of Sentinel's own, each with the option that it stands for (``sentinel
    monitor``). A line takes the place of an old one of its option; there is none left of those that
    are not among them.
    """

    lines: Sequence[tuple[str, str]]


class Resolve(NamedTuple):
    """Look up a host name in the background. Answered by exactly one ``Resolved``."""

    name: str


class Resolved(NamedTuple):
    """An event: the IP addresses of a name, in the resolver's order; empty if the lookup failed."""

    name: str
    addresses: tuple[str, ...]


class RunScript(NamedTuple):
    """Start a program. Answered by ``ScriptStarted`` and ``ScriptEnded``."""

    job: int
    argv: tuple[str, ...]


class KillScript(NamedTuple):
    """End a program that has run for too long, by SIGKILL."""

    job: int


class Exit(NamedTuple):
    """End the process at once, as a crash would: SENTINEL SIMULATE-FAILURE."""

    status: int


class ScriptStarted(NamedTuple):
    """An event: the program runs, with this process id."""

    job: int
    pid: int


class ScriptEnded(NamedTuple):
    """An event: the program has ended, by itself or by a signal; or could not be started."""

    job: int
    status: int
    signal: int = 0


Action = LinkAction | Log | Publish | Persist | Resolve | RunScript | KillScript | Exit


class Outbox:
    """The actions of the present step, and the connections that are in use."""

    def __init__(self, tls: bool = False) -> None:
        """``tls`` says whether connections are encrypted."""
        self._tls = tls
        self.actions: list[Action] = []
        self.connections: dict[int, Connection] = {}
        self._count = 0
        self._sends: dict[int, int] = {}  # where the last row of Sends has that of a connection
        self._sends_end = -1  # where that row ends

    def take(self) -> list[Action]:
        """What is to be done, in that order; it is forgotten here."""
        actions, self.actions = self.actions, []
        self._sends_end = -1
        return actions

    def connect(self, connection: Connection, host: str, port: int) -> int:
        """Ask for a connection; returns its number."""
        self._count += 1
        self.connections[self._count] = connection
        self.actions.append(Connect(self._count, host, port, self._tls))
        return self._count

    def send(self, number: int, data: bytes) -> None:
        """Send bytes, together with what is sent there already if only such actions follow that."""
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
        """End a connection; nothing is heard of it any more."""
        if self.connections.pop(number, None) is not None:
            self.actions.append(Close(number))
