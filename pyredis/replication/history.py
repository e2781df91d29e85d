"""Replication IDs and offsets, and the rule that decides whether a partial resync is possible.

All writes form one byte stream, the replication stream. A replication ID (*replid*) identifies the
stream and the *offset* counts its bytes. The pair is called a *history*: it identifies the dataset
that the first ``offset`` bytes produce. A primary starts a stream, and its replicas adopt its ID.
When a replica is promoted, the stream forks: the replica takes a new ID, and the old one stays
valid as *replid2* up to ``second_offset``. The other replicas, and the old primary itself, can
therefore follow the promoted replica without a full synchronization.

``PSYNC replid offset`` asks to continue that stream with the byte at ``offset``. The request is
accepted if the ID is one of the two and the backlog (the end of the stream, kept in memory) still
holds every byte from there on; see ``History.why_no_partial_resync``.

Source: redis.io, "Replication", section "Replication ID explained"; Redis'
``masterTryPartialResynchronization`` and ``shiftReplicationId``.
"""

from __future__ import annotations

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
    PAST_THE_FORK = auto()  # it has bytes of the old stream that this server has not
    NOT_IN_BACKLOG = auto()


def new_replid(rng: Rng) -> str:
    """Return a new replication ID: 160 random bits as 40 hex digits."""
    return f"{rng.getrandbits(160):040x}"


class History:
    """The replication IDs and the replication offset of a server."""

    __slots__ = ("offset", "replid", "replid2", "rng", "second_offset")

    def __init__(self, rng: Rng) -> None:
        self.rng = rng
        self.replid = new_replid(rng)
        self.offset = 0  # bytes of the stream that the dataset reflects
        self.replid2 = NO_REPLID  # the stream this one has forked from
        self.second_offset = NO_OFFSET  # the first byte in which the two streams differ

    def start_new(self) -> None:
        """Start a new history: take a new replication ID and clear the secondary one."""
        self.replid = new_replid(self.rng)
        self.clear_replid2()

    def clear_replid2(self) -> None:
        """Clear the secondary replication ID and its offset."""
        self.replid2, self.second_offset = NO_REPLID, NO_OFFSET

    def fork(self) -> None:
        """Take a new replication ID and keep the old one as the secondary ID, as on a promotion."""
        self.shift_replid(new_replid(self.rng))

    def shift_replid(self, replid: str) -> None:
        """Switch to ``replid``. The old ID stays valid as the secondary ID up to this offset."""
        self.replid2, self.second_offset = self.replid, self.offset + 1
        self.replid = replid

    def adopt(self, replid: str, offset: int) -> None:
        """Take over the replication ID and offset of a loaded snapshot; clear the secondary ID."""
        self.replid, self.offset = replid, offset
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
        name = replid.lower()
        if name == "?":
            return Refusal.FULL_SYNC_REQUESTED
        if name not in (self.replid, self.replid2):
            return Refusal.UNKNOWN_REPLID
        if name != self.replid and offset > self.second_offset:
            return Refusal.PAST_THE_FORK
        if backlog is None or not backlog.holds(offset):
            return Refusal.NOT_IN_BACKLOG
        return None
