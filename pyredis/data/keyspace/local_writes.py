"""Detection of a replica's local writes, which are not part of its replication history.

A (replication ID, offset) pair claims that a server holds exactly the result of the first
``offset`` bytes of the replication stream (``replication/history.py``). A replica can deviate from
that through client writes (``replica-read-only no``), a transaction that changed the server's role,
or local eviction or loading. No other server receives those changes. That is harmless while it
stays a replica. After its promotion, however, a replica that partially resynchronized from it would
differ permanently. Local writes are therefore remembered, with these effects:

* on promotion, the server starts a new history instead of continuing the old one, so all other
  servers need a full synchronization;
* its RDB files contain no replication ID, so a server that loads one cannot resume from it;
* a read-only replica, which should equal its primary, requests a full synchronization when it
  next connects.

This adds no cost per command. All changes are counted anyway (``ks.dirty``), and any change counted
outside the replication stream is local.

Differs from Redis, where such servers stay inconsistent until the next full synchronization, if
any.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyredis.data.keyspace.keyspace import Keyspace


class LocalWrites:
    """A detector of local writes on a replica. A primary has none: it propagates all its writes."""

    __slots__ = ("_known", "_ks", "_streams", "found")

    def __init__(self, ks: Keyspace) -> None:
        self._ks = ks
        self._known = ks.dirty  # the change counter at the last check
        self._streams = False
        self.found = False

    def reset(self) -> None:
        """Clear the record of local writes: the dataset now matches the replication history."""
        self.found = False
        self._known = self._ks.dirty

    def exist(self) -> bool:
        """Return whether there has been a local write since the last ``reset``."""
        if self._ks.dirty != self._known and not self._streams:
            self._known = self._ks.dirty
            self.found = True
        return self.found

    def begin_stream(self) -> None:
        """Attribute changes to the primary's replication stream, until ``end_stream``."""
        self.exist()  # counts the changes so far as local writes
        self._streams = True

    def end_stream(self) -> None:
        """Treat changes as local writes again."""
        self._streams = False
        self._known = self._ks.dirty
