"""The records from which the cause of a lost write is derived.

``copies.py`` writes them and has a worked example; ``causes.py`` reads them.

A *tenure* is the time for which one process is a primary. It begins when the process starts or is
promoted. Its *parent* is the tenure whose data the server had at that moment, so tenures form
trees. Here a was killed, b took over, and a came back as a second primary:

    a, BOOT at 0 s
    ├── b, PROMOTION at 7 s
    └── a, RESTART at 9 s
"""

import enum
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from pyredis.lab.checks.failover_model import ElectionRecord, OperatorCommand
    from pyredis.lab.checks.losses import LossVerdict
    from pyredis.lab.checks.write_sets import WriteId, Writes


class StartKind(enum.Enum):
    """The kind of event that made a server a primary."""

    BOOT = "boot"
    """The server replaces nobody: it is new, has restarted after being a replica, or was reset."""
    RESTART = "restart"
    """The primary of the parent tenure has started again."""
    PROMOTION = "promotion"
    """A running replica was promoted."""
    REELECTION = "reelection"
    """A failover chose a server that was a primary already."""


class PeerSnapshot(NamedTuple):
    """The state of another server at the start of a tenure."""

    held: Writes  # in its memory or, if it was down, possibly in its files
    electable: Writes  # what the failover could have kept by choosing it; empty for no candidate
    is_incomplete: bool  # it was a candidate, and lacked writes that the winner had by then
    tenure: Tenure | None  # the tenure that its data came from
    is_primary: bool  # it was running as a primary
    is_promotable: bool  # it was running as a replica, and its settings allow a promotion
    fault: str  # how it had failed or was cut off; "" if it was healthy, or without an election
    replicaof: OperatorCommand | None  # the command that had made it a replica


class Start(NamedTuple):
    """How a tenure began."""

    kind: StartKind
    time_us: int
    peers: dict[str, PeerSnapshot]  # all other data servers that had ever run, by name
    election: ElectionRecord | None = None  # None at the start of a process
    was_synced: bool = False  # the process had been in sync with the primary of the parent tenure
    previous_exit: str = ""  # after a restart: how the server went down, and which files it left

    @property
    def is_failover(self) -> bool:
        """Whether the server was chosen to replace another primary."""
        return self.kind in (StartKind.PROMOTION, StartKind.REELECTION)


class Deletion(NamedTuple):
    """A running primary has removed a write from its data."""

    time_us: int
    justification: LossVerdict | None  # an operator's command or an interrupted migration, if any


class Overwrite(NamedTuple):
    """A full sync has replaced a server's data, and a write was only in the old data."""

    node: str  # the server that received the full sync
    time_us: int
    replicaof: OperatorCommand | None  # the command that made it a replica of this primary
    is_configured: bool  # its configuration file or a FAILOVER made it one


@dataclass(slots=True)
class TenureWrites:
    """What a primary did with clients' writes during its tenure."""

    ever_held: Writes
    """The writes that it inherited, executed or imported, even if it deleted them later."""
    ever_deleted: Writes = field(default_factory=dict)
    """The writes that it deleted, even if they came back. Its replicas may delete these, too."""
    imported: Writes = field(default_factory=dict)
    """The writes that an atomic move has brought."""
    deletions: dict[WriteId, Deletion] = field(default_factory=dict)
    """The deleted writes that have not come back."""
    overwrites: dict[WriteId, Overwrite] = field(default_factory=dict)
    """The writes that other servers lost by a full sync from this primary."""


@dataclass(slots=True)
class Demotion:
    """What happened when a primary became a replica. The record is empty until then."""

    migration_verdicts: dict[str, LossVerdict | None] = field(default_factory=dict)
    """By client: why its slot may have been separated from its keys at that moment."""
    handoff_verdicts: dict[WriteId, LossVerdict] = field(default_factory=dict)
    """The writes that it may discard, because an atomic move has taken its last slot."""
    followed: Tenure | None = None
    """The first other tenure whose data the server then had."""


@dataclass(eq=False, slots=True)
class Tenure:
    """The time for which one process is a primary. Tenures are compared by identity."""

    node: str
    start: Start
    parent: Tenure | None
    writes: TenureWrites
    shard: str = ""  # empty outside a cluster
    children: list[Tenure] = field(default_factory=list)  # oldest first
    demotion: Demotion = field(default_factory=Demotion)

    def lineage(self) -> Iterator[Tenure]:
        """Yield this tenure, its parent, and so on up to the root."""
        tenure: Tenure | None = self
        while tenure is not None:
            yield tenure
            tenure = tenure.parent

    def before_restarts(self) -> Tenure:
        """Return the tenure in which this server became a primary, ignoring later restarts."""
        return next(each for each in self.lineage() if each.start.kind is not StartKind.RESTART)

    def was_replaced(self) -> bool:
        """Return whether a failover has replaced this primary, before or after a restart."""
        if any(child.start.is_failover for child in self.children):
            return True
        if self.start.kind is StartKind.RESTART and self.parent is not None:
            return self.parent.was_replaced()
        return False
