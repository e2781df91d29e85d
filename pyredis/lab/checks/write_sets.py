"""Sets of clients' writes, as the bits of an int.

Each client numbers its writes from 0. In a set of its writes, bit n stands for write n. So the
writes that a replica lacks are ``on_primary & ~on_replica``, which is cheap enough to compute after
every batch of every server.
"""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

Writes = dict[str, int]
"""A set of writes for each client, by the client's name."""

_REVERSED_BITS: Final = bytes(int(f"{byte:08b}"[::-1], 2) for byte in range(256))


class WriteId(NamedTuple):
    """One write of one client."""

    client: str
    number: int

    def is_in(self, writes: Writes) -> bool:
        """Return whether ``writes`` contains this write."""
        return bool(writes.get(self.client, 0) >> self.number & 1)


def from_ledger(ledger: bytes) -> int:
    """Return the set of writes in a client's ledger. SETBIT counts from a byte's highest bit."""
    return int.from_bytes(ledger.translate(_REVERSED_BITS), "little")


def from_numbers(distinct: Iterable[int]) -> int:
    """Return the set of the writes with these numbers."""
    return sum(1 << number for number in distinct)


def numbers(writes: int) -> Iterator[int]:
    """Yield the numbers of the writes in a set, in ascending order."""
    while writes:
        lowest = writes & -writes
        yield lowest.bit_length() - 1
        writes ^= lowest


def add(writes: Writes, client: str, more: int) -> None:
    """Add the set ``more`` to those of ``writes`` that belong to a client."""
    writes[client] = writes.get(client, 0) | more
