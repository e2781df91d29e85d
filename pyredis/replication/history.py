"""Replication IDs and offsets, and the rule that decides whether a partial resync is possible.

All writes form one byte stream, the replication stream. A replication ID (*replid*) identifies the
stream and the *offset* counts its bytes. The pair is called a *history*: it identifies the dataset
that the first ``offset`` bytes produce. A primary starts a stream, and its replicas adopt its ID.

Bytes are numbered from 1, so a replica with offset 100 sends ``PSYNC replid 101``. If the primary
still has all bytes from there on in its backlog, it sends only those: a *partial resync*. Otherwise
the replica needs a *full sync*, which begins with a snapshot of the whole dataset.

When a replica is promoted, the stream forks. The replica takes a new ID, and remembers the old one
as ``replid2`` and the first byte after the fork as ``second_offset``. So every server that has not
gone beyond the fork can follow the promoted replica with a partial resync.

Source: redis.io, "Replication", section "Replication ID explained"; Redis'
``masterTryPartialResynchronization`` and ``shiftReplicationId``.
"""

from enum import Enum, auto
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Rng
    from pyredis.replication.backlog import Backlog

NO_REPLID: Final = "0" * 40
NO_OFFSET: Final = -1


class Refusal(Enum):
    """Why a PSYNC request cannot be a partial resync."""

    FULL_SYNC_REQUESTED = auto()  # the ID is "?"
    UNKNOWN_REPLID = auto()  # the replica has followed another stream
    PAST_THE_FORK = auto()  # the replica has bytes of the old stream that this server lacks
    NOT_IN_BACKLOG = auto()  # this server does not have the requested bytes


def new_replid(rng: Rng) -> str:
    """Return a new replication ID: 160 random bits as 40 hex digits."""
    return f"{rng.getrandbits(160):040x}"


class ReplicationHistory:
    """The replication IDs and the replication offset of a server."""

    def __init__(self, rng: Rng) -> None:
        self.rng = rng
        self.replid = new_replid(rng)
        self.offset = 0  # bytes of the stream that the dataset reflects
        self.replid2 = NO_REPLID  # the ID of the stream from which ours has forked
        self.second_offset = NO_OFFSET  # the first byte in which the two streams differ

    def start_new(self) -> None:
        """Start a new history: take a new replication ID and clear the secondary one."""
        self.replid = new_replid(self.rng)
        self.clear_replid2()

    def clear_replid2(self) -> None:
        """Clear the secondary replication ID and its offset."""
        self.replid2 = NO_REPLID
        self.second_offset = NO_OFFSET

    def fork(self) -> None:
        """Take a new replication ID and keep the old one as the secondary ID, as on a promotion."""
        self.shift_replid(new_replid(self.rng))

    def shift_replid(self, replid: str) -> None:
        """Switch to ``replid``. The old ID stays valid, as the secondary ID, up to our offset."""
        self.replid2 = self.replid
        self.second_offset = self.offset + 1
        self.replid = replid

    def adopt(self, replid: str, offset: int) -> None:
        """Take over the replication ID and offset of a loaded snapshot; clear the secondary ID."""
        self.replid = replid
        self.offset = offset
        self.clear_replid2()

    def why_no_partial_resync(
        self, backlog: Backlog | None, replid: str, offset: int
    ) -> Refusal | None:
        """Return why ``PSYNC replid offset`` cannot be a partial resync, or None if it can.

        Both conditions must hold:

        1. ``replid`` is the current ID, or it is the secondary ID and ``offset`` is not past the
           point where the two streams forked.
        2. The backlog holds the stream from ``offset`` to its end (which may be zero bytes).
        """
        # The offset is that of the first byte that the replica lacks: its own offset plus 1.
        replid = replid.lower()
        if replid == "?":
            return Refusal.FULL_SYNC_REQUESTED
        if replid not in (self.replid, self.replid2):
            return Refusal.UNKNOWN_REPLID
        if replid != self.replid and offset > self.second_offset:
            return Refusal.PAST_THE_FORK
        # ``backlog.end`` is one past the last byte, which is what an up-to-date replica asks for.
        if backlog is None or not backlog.first <= offset <= backlog.end:
            return Refusal.NOT_IN_BACKLOG
        return None
