"""The actions of the cluster state machine, beyond those of ``pyredis/base/interfaces/machine.py``.

Actions are performed in order. ``Persist`` is requested separately (``Machine.take_persist``) and
precedes every send: a vote must be on disk before it is given, or a restarted node could vote twice
in one epoch. ``Persist.then`` holds the packets that depend on a successful write.
"""

from typing import Final, NamedTuple

from pyredis.base.interfaces.machine import Action as LinkAction
from pyredis.base.interfaces.machine import Log
from pyredis.cluster.model.events import ClusterDecision

OVERFLOW: Final = "cluster-link-sendbuf-limit"
"""The reason in ``Lost`` when the driver closes a link because its send buffer is too large."""


class ReplicateFrom(NamedTuple):
    """An action: replicate the server at this address; ``host`` is empty while it is unknown."""

    host: str
    port: int


AWAIT_ADDRESS: Final = ReplicateFrom("", 0)
"""An action: stay a replica, but connect to no server until the primary's address is known."""


class StopReplicating(NamedTuple):
    """An action: stop replicating and become a primary, keeping the data."""

    # The node was a primary before its restart, which its outdated ``nodes.conf`` did not show.
    was_primary: bool = False


class PauseWrites(NamedTuple):
    """An action: add nothing to the replication stream for this long, or until ``ResumeWrites``."""

    duration_ms: int


class ResumeWrites(NamedTuple):
    """An action: end the pause that ``PauseWrites`` began."""


class DropKeys(NamedTuple):
    """An action: delete the keys of slots that this shard has lost, here and on the replicas."""

    slots: int


class DropData(NamedTuple):
    """An action: delete all keys, because this replica is leaving its cluster."""


class Deliver(NamedTuple):
    """An action: deliver a Pub/Sub message from another node to the local subscribers."""

    channel: bytes
    message: bytes
    is_sharded: bool


class RoutesChanged(NamedTuple):
    """An action: update client routing, because the set of slots served here has changed.

    Blocked clients and subscribers of sharded channels may have to be redirected.
    """


Action = (
    LinkAction
    | Log
    | ClusterDecision
    | ReplicateFrom
    | StopReplicating
    | PauseWrites
    | ResumeWrites
    | DropKeys
    | DropData
    | Deliver
    | RoutesChanged
)
