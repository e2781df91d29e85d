"""The common interface of the state machines that talk to other nodes: events in, actions out.

A state machine uses no sockets and reads no clock. It receives an event and returns actions:

    for action in machine.step(now_ms, event):
        perform(action)

Replication, Sentinel and the cluster follow this contract. Raft's component uses the same links,
but its state machine has a method for each input. The component around a state machine
(``engine/state_machine_component.py``) performs its actions in order. It queues the link actions
for its driver (``server/net/driver.py`` for real sockets, ``lab/nodes/links.py`` in simulation),
which performs them at the end of the batch (one event loop iteration).

A ``Persist`` is complete before the link actions and replies of its batch are sent. So a vote is on
disk before another node learns of it, unless the write fails: see ``Persist``. A component may send
the link actions that precede a ``Persist`` before it writes (``send_now``).

A batch delivers all link events first, and then at most one ``Tick``. So a state machine that
checks its timeouts only at a ``Tick`` never acts on a timeout whose answer had arrived when the
batch began.

A *link* is an outbound connection, identified by a number that the state machine chooses. Each
component has its own driver, so different state machines may use the same numbers. A lost link
produces no more events. A closed link can still produce events in the same batch, and the state
machine must ignore them. A link's number is not reused. ``deadline`` returns the latest time for
the next ``Tick``, and must be called again after every step.

``now_ms`` is monotonic time (``system.Clock``), so a state machine is unaffected by changes of the
wall clock. A state machine that must detect such changes (Sentinel's TILT mode) is given the
``Clock`` along with its settings, and compares the two clocks.

Inbound connections to the client port are not links but sessions: they carry commands. Connections
to a component's own port, such as the cluster bus, are links, and begin with ``Accepted``.
"""

import sys
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from pyredis.base.log_levels import LogLevel


@dataclass(frozen=True, slots=True)
class Address:
    """The remote and local addresses of a connection, and its transport."""

    peer: str
    local: str
    fd: int = -1
    unix: bool = False
    tls: bool = False
    loopback: bool = True


class ShellConnection:
    """The base class of the object with which a shell carries a session's bytes.

    The engine only stores it. Each shell has its own kind: a socket, a simulated endpoint, or a
    pair of buffers in a test's process.
    """

    __slots__ = ()


class Connected(NamedTuple):
    """Event: a ``Connect`` has succeeded and the link is open."""

    link: int
    address: Address | None = None  # the addresses of both ends, if the driver knows them


class Accepted(NamedTuple):
    """Event: another node has opened a link to the component's own port.

    The driver numbers inbound links -1, -2, -3 and so on. Otherwise they work like outbound links.
    """

    link: int
    address: Address


UNPROVEN_MAX = 100
"""The inbound links that may be waiting to authenticate. Beyond that the oldest is closed, so that
strangers cannot use up the file descriptors."""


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


Event = Connected | Accepted | Received | Lost | Tick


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
    """Action: close a link. Data sent earlier may still arrive. No event confirms it."""

    link: int


class Hold(NamedTuple):
    """Action: stop reading from a link, applying backpressure to the sender. No event follows."""

    link: int


class Resume(NamedTuple):
    """Action: resume reading from a link after ``Hold``. No event confirms it."""

    link: int


Action = Connect | Send | Close | Hold | Resume
"""The link actions."""


class Log(NamedTuple):
    """Action: write a line to the server's log. ``level`` is a value of ``loglevel``."""

    level: LogLevel
    text: str


class Persist[Content](NamedTuple):
    """Action: replace the state in the state machine's file with ``content``, now.

    With ``is_synced`` the write must survive a power failure; without, only a crash of the process.
    ``then`` is sent only if the write succeeds.

    A node that reveals an unsaved vote may vote again in the same epoch after a restart. So it
    matters what happens if the write fails:

    * A Sentinel logs the error and retries later. Meanwhile it still votes, as in Redis, and so
      accepts that risk.
    * A cluster node puts its votes into ``then``, and so reveals none that is not on disk. With the
      extension ``full-disk`` it keeps running and retries. Without that, or with
      ``cluster-config-save-behavior sync``, it exits, as in Redis.
    """

    content: Content
    then: tuple[Send, ...] = ()
    is_synced: bool = True


class Origin(NamedTuple):
    """A line of source code, and the function that contains it."""

    path: str
    line: int
    function: str
    first_line: int  # the line at which the function begins


def _origin() -> Origin:
    frame = sys._getframe(2)  # the caller of a decision's constructor
    # A model only records what a rule has decided.
    while ".model." in frame.f_globals.get("__name__", "") and frame.f_back is not None:
        frame = frame.f_back
    code = frame.f_code
    return Origin(code.co_filename, frame.f_lineno, code.co_name, code.co_firstlineno)


@dataclass(frozen=True, slots=True)
class Decision:
    """Action: report what a protocol rule has decided, such as a vote granted or refused.

    Each protocol derives its typed events from this class, with the rule's inputs and a reason code
    as fields. The component passes them to its ``observers``, so that checks and
    explanations need not parse log text. Reporting a decision has no other effect.
    """

    origin: Origin = field(default_factory=_origin, init=False, repr=False, compare=False)
    """The line of the rule that has made the decision."""


class LinkUser(Protocol):
    """A server component that wraps a state machine and has links to other nodes."""

    def deliver(self, event: Event) -> None:
        """Handle an event on one of the component's links. Called inside a batch."""
        ...

    def take_actions(self) -> Sequence[Action]:
        """Return and clear the pending link actions, in order. Called after each batch."""
        ...
