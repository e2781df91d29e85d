"""The common interface of the state machines that talk to other nodes: events in, actions out.

A state machine uses no sockets and reads no clock. It receives an event and returns actions:

    for action in machine.step(now_ms, event):
        perform(action)

The component around it (a ``LinkUser``) performs the actions that concern the server itself:
logging, writing files, messages to clients. The actions defined here go to its driver
(``net/driver.py`` for real sockets, ``lab/nodes/links.py`` in simulation), which performs them at
the end of the batch (one event loop iteration).

A file that a state machine asks to persist is durable before its next action is performed. Since
link actions and replies are sent only at the end of the batch, no other node can learn of a vote
that a restart could lose.

A *link* is an outbound connection, identified by a number that the state machine chooses. Each
component has its own driver, so different state machines may use the same numbers. A closed or lost
link produces no more events, and its number is not reused. ``deadline`` returns the latest time for
the next ``Tick``, and must be called again after every step.

``now_ms`` is monotonic time (``ports.Clock``), so a state machine is unaffected by changes of the
wall clock. One that must detect such changes (Sentinel's TILT mode) is given the ``Clock`` along
with its settings, and compares the two clocks.

Inbound connections to the client port are not links but sessions: they carry commands.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple, Protocol


@dataclass(frozen=True, slots=True)
class Address:
    """The remote and local addresses of a connection, and its transport."""

    peer: str
    local: str
    fd: int = -1
    unix: bool = False
    tls: bool = False
    loopback: bool = True


class Connected(NamedTuple):
    """Event: a ``Connect`` has succeeded and the link is open."""

    link: int
    address: Address | None = None  # of both ends, as far as the driver knows


class Received(NamedTuple):
    """Event: at least one byte has arrived on a link."""

    link: int
    data: bytes


class Lost(NamedTuple):
    """Event: a link could not be opened, or was closed by the peer or by a network failure."""

    link: int
    reason: str = ""
    is_refused: bool = False  # connection refused: the host is up, but the port is closed


class Tick(NamedTuple):
    """Event: time has passed, so timers may be due."""


Event = Connected | Received | Lost | Tick


class Connect(NamedTuple):
    """Action: open a link, resulting in ``Connected`` or ``Lost``. The driver resolves names."""

    link: int
    host: str
    port: int
    tls: bool = False


class Send(NamedTuple):
    """Action: send bytes on a link. They arrive in order, or the link is lost."""

    link: int
    data: bytes


class Close(NamedTuple):
    """Action: close a link. Data sent earlier may still arrive. No event follows."""

    link: int


class Hold(NamedTuple):
    """Action: stop reading from a link, applying backpressure to the sender. No event follows."""

    link: int


class Resume(NamedTuple):
    """Action: resume reading from a link after ``Hold``. No event confirms it."""

    link: int


Action = Connect | Send | Close | Hold | Resume


@dataclass(frozen=True, slots=True)
class Decision:
    """Action: report what a protocol rule has decided, such as a vote granted or refused.

    Each protocol derives its typed events from this class, with the rule's inputs and a reason code
    as fields. The driver passes them to the component's ``observers``, so that checks and
    explanations need not parse log text. Reporting a decision has no other effect.
    """


class LinkUser(Protocol):
    """A server component that wraps a state machine and has links to other nodes."""

    def deliver(self, event: Event) -> None:
        """Handle an event on one of the component's links. Called inside a batch."""
        ...

    def take_actions(self) -> Sequence[Action]:
        """Return and clear the pending link actions, in order. Called after each batch."""
        ...
