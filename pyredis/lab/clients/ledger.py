"""The numbered writes of a client.

Write n sets bit n of the client's *ledger*, a bitmap on the server, so a lost write is a zero bit.
A write is *acknowledged* when its reply arrives. The client records which server replied, and at
which replication offset. If the connection is lost first, the result is unknown.
"""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyredis.lab.clients.connection import ReplyPosition
    from pyredis.lab.clients.load import Load
    from pyredis.lab.clients.workload import Request

LEDGER: Final = b"ledger:"
"""The keys of ledgers begin with this."""


class Ledger:
    """What a client knows about its ledger. Only its latest write can be in progress."""

    def __init__(self, load: Load, hash_tag: str) -> None:
        self.key = LEDGER + f"{hash_tag}{load.name}".encode()
        self.attempted = 0  # writes sent, with the numbers 0 to attempted - 1
        self.acknowledged: dict[int, ReplyPosition] = {}
        self.acknowledged_set = 0  # the same writes: bit n is set for write n
        self.waits: dict[int, int] = {}  # the replies to WAIT, by the number of the write
        self._wait = load.wait

    @property
    def latest(self) -> int:
        """The number of the latest write."""
        return self.attempted - 1

    def begin_write(self) -> None:
        """Give the next number to a new write."""
        self.attempted += 1

    def request(self) -> Request:
        """Return the command that sets the bit of the latest write."""
        return [b"SETBIT", self.key, b"%d" % self.latest, b"1"]

    def acknowledge(self, position: ReplyPosition) -> None:
        """Record that a server has acknowledged the latest write."""
        self.acknowledged[self.latest] = position
        self.acknowledged_set |= 1 << self.latest

    def record_wait(self, replicas: int) -> None:
        """Record how many replicas have the latest write, according to WAIT."""
        self.waits[self.latest] = replicas

    def confirmed(self, numbers: Iterable[int]) -> int:
        """Return for how many of these writes WAIT counted as many replicas as it asked for."""
        if self._wait is None:
            return 0
        wanted = self._wait.replicas
        return sum(self.waits[each] >= wanted for each in numbers if each in self.waits)


def writer_of(ledger: bytes) -> str:
    """Return the name of the client that records its writes in the bitmap at this key."""
    return ledger[len(LEDGER) :].rpartition(b"}")[2].decode()


def missing_writes(ledger: bytes, numbers: Sequence[int]) -> list[int]:
    """Return the write numbers whose bits are not set in a client's bitmap. O(len(numbers))."""
    return [number for number in numbers if not _get_bit(ledger, number)]


def _get_bit(bitmap: bytes, offset: int) -> bool:
    """Return a bit as GETBIT does."""
    byte, bit = divmod(offset, 8)
    return byte < len(bitmap) and bool(bitmap[byte] & (0x80 >> bit))
