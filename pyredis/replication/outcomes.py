"""The outputs of the replica state machine (``replica.py``).

The state machine does not own the dataset. It reports the progress of its link to the primary with
these values, and its caller applies them in order:

    FullSync, SnapshotStart, SnapshotData..., SnapshotEnd    a full synchronization
    Continue                                                 or a partial one
    Stream...                                                then every write
    Failed                                                   at any point: the link starts over
"""

from typing import NamedTuple

from pyredis.base.interfaces.machine import Action, Log


class FullSync(NamedTuple):
    """The primary will send a snapshot of replication ID ``replid`` at ``offset``.

    The values are ("", -1) if the primary is too old for PSYNC, or refuses it.
    """

    replid: str
    offset: int


class Continue(NamedTuple):
    """The primary has accepted a partial resync. ``replid`` is the replication ID from now on.

    It is empty if the primary sent none; the ID then stays the same.
    """

    replid: str


class SnapshotStart(NamedTuple):
    """The start of the snapshot. ``size`` is in bytes, or -1 in a diskless transfer."""

    size: int


class SnapshotData(NamedTuple):
    """The next bytes of the snapshot, an RDB file."""

    data: bytes


class SnapshotEnd(NamedTuple):
    """The end of the snapshot. The caller must call ``Replica.loaded`` after loading it."""


class Stream(NamedTuple):
    """The next bytes of the replication stream to apply. They may end within a command."""

    data: bytes


class OtherAnswer(NamedTuple):
    """A status other than +FULLRESYNC or +CONTINUE. The caller calls ``respond`` or ``drop``."""

    line: bytes


class FailoverRefused(NamedTuple):
    """The target of a FAILOVER has not taken over. ``Failed`` follows."""

    reason: str


class Failed(NamedTuple):
    """The link was closed for ``reason``. A partly received snapshot must be discarded."""

    reason: str


Effect = (
    FullSync
    | Continue
    | SnapshotStart
    | SnapshotData
    | SnapshotEnd
    | Stream
    | OtherAnswer
    | FailoverRefused
    | Failed
    | Log
)

Outcome = Action | Effect
"""An output of the state machine: a network action for the driver, or an effect on the server."""
