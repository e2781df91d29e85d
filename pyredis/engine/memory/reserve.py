"""The memory that the process must be able to get, under a limit such as ``ulimit -v``.

An allocation that fails in the middle of a command could leave it half done, and unknown to the AOF
and the replicas. So writes are refused while the system would not grant a *reserve*. It is large
enough for the tables that any small write may have to double, and for the writes until the next
check. The next check comes with the cron, or after ``COVERED_BYTES`` of input or growth, since fast
clients can fill the reserve between two crons.
"""

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine

COVERED_BYTES: Final = 4 << 20

_RESERVE_MIN_BYTES: Final = 16 << 20
_RESERVE_SHARE: Final = 3  # The reserve grows by a third of the memory that the process uses.
_COPIES: Final = 2  # A large write needs this many copies while it is stored and propagated.


class Reserve:
    """Asks the system for the reserve. ``is_short`` is true while the system refuses it."""

    __slots__ = ("_engine", "_unchecked_bytes", "is_short")

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._unchecked_bytes = 0  # the input and growth since the system was last asked
        self.is_short = False

    @property
    def is_due(self) -> bool:
        """Whether so many bytes have been counted since the last check that another is needed."""
        return self._unchecked_bytes >= COVERED_BYTES

    def count(self, size_bytes: int) -> None:
        """Count input or growth. If a check becomes due, it follows the running execution unit."""
        self._unchecked_bytes += size_bytes
        if self._unchecked_bytes >= COVERED_BYTES:
            self._engine.ks.request_memory_check()

    def check(self) -> None:
        """Ask the system for the reserve, and log a warning if the answer has changed."""
        if self._engine.ks.unit.depth > 0:
            return  # A slow script is running, whose later writes must not be refused.
        self._unchecked_bytes = 0
        was_short, self.is_short = self.is_short, not self._would_grant(0)
        if self.is_short and not was_short:
            self._engine.log("warning", "The system grants no more memory. Writes are refused.")
        elif was_short and not self.is_short:
            self._engine.log("warning", "The system grants memory again. Writes are accepted.")

    def covers(self, growth_bytes: int) -> bool:
        """Count a write of this size, and return whether the reserve would remain after it."""
        self.count(growth_bytes)
        return not self.is_due or self._would_grant(_COPIES * growth_bytes)

    def _would_grant(self, more_bytes: int) -> bool:
        host = self._engine.host
        reserve_bytes = _RESERVE_MIN_BYTES + host.memory().private_bytes // _RESERVE_SHARE
        return host.can_allocate(reserve_bytes + more_bytes)
