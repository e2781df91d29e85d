"""The comparison of the members' data, at one place in the log.

Members apply an entry at different times, so while clients write, their current data differs. The
leader therefore logs ``RAFT CHECK id`` like a write, and each member hashes its data when it gets
to that command. A child process does the hashing, which can outlast an election timeout.
"""

from collections.abc import Callable
from hashlib import sha256
from typing import TYPE_CHECKING, Final

from pyredis.data.codec.encoding import Encoder
from pyredis.data.keyspace.fingerprint import fingerprint
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import ChildEnd, Report
    from pyredis.persistence.saver import Saver
    from pyredis.persistence.snapshot import Snapshot

_CHILD_TITLE: Final = "redis-raft-digest"
_DIGEST_BYTES: Final = 64
_RESULTS_KEPT: Final = 16


def _digest(snapshot: Snapshot) -> bytes:
    """Return the hex SHA-256 of the keys and their expiry times, the functions and the indexes."""
    indexes = [] if snapshot.indexes is None else snapshot.indexes.encode(Encoder(compresses=False))
    content = fingerprint(snapshot.keyspace.dbs), sorted(snapshot.functions), *indexes
    return sha256(repr(content).encode()).hexdigest().encode()


class Digests:
    """The results of the latest checks on one member."""

    def __init__(self, saver: Saver) -> None:
        self._saver = saver
        self.results: dict[bytes, bytes | Error] = {}  # by the check's ID, the oldest first

    def start(self, check_id: bytes) -> None:
        """Begin to hash the current data. Failure is a result too, and must not stop a follower."""
        child = self._saver.child

        def compute(process_id: int, report: Report, write: Callable[[bytes], None]) -> bool:
            write(_digest(child.copy or self._saver.snapshot()))
            return True

        def on_end(end: ChildEnd) -> None:
            digest = child.read_stream(_DIGEST_BYTES)
            child.close_stream()
            self._record(check_id, digest or Error("ERR the child process has failed"))

        self.results.pop(check_id, None)
        try:
            child.start_stream("digest", _CHILD_TITLE, compute, on_end)
        except OSError as error:
            self._record(check_id, Error(f"TRYAGAIN {error.strerror}"))

    def _record(self, check_id: bytes, result: bytes | Error) -> None:
        self.results[check_id] = result
        if len(self.results) > _RESULTS_KEPT:
            del self.results[next(iter(self.results))]
