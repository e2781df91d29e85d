"""What the machine asks its driver to do, and hears from it, beyond the links it opens itself.

Actions are performed in order. ``Persist`` is requested separately (``Machine.take_persist``) and
precedes every send: a vote must be on disk before it is given, or a restarted node could vote twice
in one epoch. ``Persist.then`` holds the packets that depend on a successful write.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.ports.machine import Action as LinkAction
from pyredis.ports.machine import Event as LinkEvent
from pyredis.ports.machine import Send
from pyredis.replication.outcomes import Log

if TYPE_CHECKING:
    from pyredis.ports.machine import Address


OVERFLOW: Final = "cluster-link-sendbuf-limit"
"""The reason in ``Lost`` when the driver ends a link since too much waits to be sent by it."""


class Accepted(NamedTuple):
    """An event: another node has opened a link to us.

    The driver numbers such links -1, -2, -3 and so on; all else is as with links of our own.
    """

    link: int
    address: Address


class Persist(NamedTuple):
    """Write ``nodes.conf`` now, whole.

    With ``is_synced`` a power cut must not undo it: return when it is safe on disk. Without, it is
    enough that the end of the process does not.

    If that fails, say so in the log, tell the machine by ``not_saved`` and go on; but ``then`` is
    to be sent only after a success.
    """

    text: str
    then: tuple[Send, ...] = ()
    is_synced: bool = True


class Follow(NamedTuple):
    """Be a replica of the server at this address; with an empty host, wait for an address."""

    host: str
    port: int


class Lead(NamedTuple):
    """Be a primary, with the data that are here."""


class PauseWrites(NamedTuple):
    """Have nothing added to the replication stream for so long, or until ``ResumeWrites``."""

    duration_ms: int


class ResumeWrites(NamedTuple):
    """Let clients write again."""


class DeferWrites(NamedTuple):
    """Start or stop holding back writes while it is unknown whether we are still the primary."""

    is_on: bool


class DropKeys(NamedTuple):
    """Delete the keys in these slots, here and on our replicas: somebody else has the slots."""

    slots: int


class DropData(NamedTuple):
    """Delete everything: this node leaves its cluster."""


class Deliver(NamedTuple):
    """Pass a message on to the clients that have subscribed to the channel."""

    channel: bytes
    message: bytes
    is_sharded: bool


class Switched(NamedTuple):
    """A replica has taken the place of its primary; clients can be informed."""

    shard_id: str
    old_host: str
    old_port: int
    new_host: str
    new_port: int


class RoutesChanged(NamedTuple):
    """Other keys are served here than before, or none: look at whoever waits for or listens to one.

    That is blocked clients, and those that have subscribed to sharded channels.
    """


Event = LinkEvent | Accepted
Action = (
    LinkAction
    | Log
    | Follow
    | Lead
    | PauseWrites
    | ResumeWrites
    | DeferWrites
    | DropKeys
    | DropData
    | Deliver
    | RoutesChanged
    | Switched
)
