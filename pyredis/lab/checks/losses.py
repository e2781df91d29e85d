"""The legitimate causes of losing an acknowledged write, and the records of lost writes.

``Cause`` is a closed list. ``causes.py`` has the conditions under which each cause applies; a loss
that meets none of them is a violation.
"""

import enum
from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import TYPE_CHECKING, Literal, NamedTuple

from pyredis.lab.clients.client import SimClient
from pyredis.lab.clients.ledger import LEDGER, writer_of
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine


class Cause(enum.StrEnum):
    """Why an acknowledged write may be gone without a defect."""

    NOT_REPLICATED = "not-replicated"
    """Its primary was lost or cut off, and no running replica that may take over had the write."""
    NOT_PERSISTED = "not-persisted"
    """Every process that had the write ended, and no fsync policy guaranteed it."""
    ORDERED = "ordered"
    """An operator's command discarded the write, or chose a primary that did not have it."""

    # Properties of Redis' protocol. The scenario "loss-<value>" shows each on redis-server.
    RESTARTED_PRIMARY = "restarted-primary"
    """A primary restarted without the write before any failover; its replicas copy its data."""
    TWO_PRIMARIES = "two-primaries"
    """Two primaries accepted writes, and the failover kept the data of the other one."""
    PRIORITY = "priority"
    """Sentinel preferred a replica with a better ``replica-priority`` to one with more data."""
    PASSED_OVER = "passed-over"
    """A running replica had the write, but the failover did not reach it, had an old offset,
    or had to choose between two histories."""
    INTERRUPTED_MOVE = "interrupted-move"
    """A failover or a restart during the move of a slot separated the slot from its keys."""
    LATE_CLAIM = "late-claim"
    """The source of an atomic move accepted the write after its pause, and then the claim came."""
    OVERRULED_CLAIM = "overruled-claim"
    """The target of an atomic move had the only copy, and its claim lost to a greater epoch."""
    UNREPLICATED_IMPORT = "unreplicated-import"
    """The target of an atomic move failed before it had passed the keys on to a replica or a disk.
    The source had deleted them."""


LossKind = Cause | Literal["violation", "unknown"]
"""How a loss is reported. On real processes, its cause is unknown."""


class LossVerdict(NamedTuple):
    """The explanation of a lost write: its cause (None if it is a bug), and the evidence."""

    cause: Cause | None
    why: str

    @classmethod
    def violation(cls, why: str) -> LossVerdict:
        """Return the verdict that no legitimate cause applies."""
        return cls(None, why)

    @property
    def is_violation(self) -> bool:
        """Whether the loss shows a bug."""
        return self.cause is None


class LostWrites(NamedTuple):
    """The writes of one client that were lost for the same reason."""

    client: str
    key: str  # of its ledger
    cause: LossKind
    why: str
    numbers: tuple[int, ...]  # ascending
    nodes: tuple[str, ...]  # that acknowledged them
    first_us: int  # the times of the first and the last acknowledgement
    last_us: int
    confirmed: int | None  # for how many WAIT counted all replicas asked for; None without WAIT

    @classmethod
    def of(cls, client: SimClient, numbers: Iterable[int], cause: LossKind, why: str) -> LostWrites:
        """Summarize these lost writes of a client; there must be at least one."""
        ordered = tuple(sorted(numbers))
        marks = [client.ledger.acknowledged[number] for number in ordered]
        return cls(
            client=client.name,
            key=client.ledger.key.decode(),
            cause=cause,
            why=why,
            numbers=ordered,
            nodes=tuple(dict.fromkeys(mark.node for mark in marks)),
            first_us=marks[0].time_us,
            last_us=marks[-1].time_us,
            confirmed=None if client.load.wait is None else client.ledger.confirmed(ordered),
        )

    def __str__(self) -> str:
        count = len(self.numbers)
        when = f"at {seconds(self.first_us)}"
        if count > 1:
            when = f"from {seconds(self.first_us)} to {seconds(self.last_us)}"
        waited = "" if self.confirmed is None else f", {self.confirmed} confirmed by WAIT"
        spans = ", ".join(f"{a}-{b}" if a < b else str(a) for a, b in ranges(self.numbers))
        return (
            f"{count} {'write' if count == 1 else 'writes'} of {self.client} ({spans}), "
            f"acknowledged by {' and '.join(self.nodes)} {when}{waited}: {self.cause}: {self.why}"
        )


def ranges(numbers: Iterable[int]) -> Iterator[tuple[int, int]]:
    """Yield (first, last) for each run of consecutive integers in an ascending sequence."""
    for _, run in groupby(enumerate(numbers), key=lambda pair: pair[1] - pair[0]):
        found = [number for _, number in run]
        yield found[0], found[-1]


def ledgers(engine: Engine) -> dict[str, bytes]:
    """Return, by client name, the bitmap in which a server has one bit for each client write."""
    return {
        writer_of(key): bitmap(value)
        for key, value in engine.ks.dbs[0].data.items()
        if key.startswith(LEDGER)
    }


def bitmap(value: bytes | bytearray | int) -> bytes:
    """Return a string value as bytes; one that looks like a number may be stored as an int."""
    return b"%d" % value if isinstance(value, int) else bytes(value)


def seconds(time_us: int) -> str:
    """Format a time in microseconds as seconds, such as "1.500 s"."""
    return f"{time_us / US_PER_S:.3f} s"
