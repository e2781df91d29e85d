"""The decisions of the protocol rules, as typed events with reason codes.

A rule reports a decision with ``Cluster.emit``, together with the numbers that it compared. The
service passes each event to its ``observers``, such as the lab's checkers, and writes
``describe()`` to the log if the event has a ``log_level``. Where Redis logs the same decision,
that text is the one of Redis. No rule depends on an event.

Nodes are given by ID, slots as ranges such as ``"0-5460 5462"``, durations in milliseconds. An
event describes the view of the node that emits it.
"""

from dataclasses import dataclass
from enum import Enum, auto
from typing import ClassVar

from pyredis.base.interfaces.machine import Decision
from pyredis.base.log_levels import LogLevel


@dataclass(frozen=True, slots=True)
class ClusterDecision(Decision):
    """The base class of the cluster's events."""

    log_level: ClassVar[LogLevel | None] = None

    def describe(self) -> str:
        """Return the decision as one line of text."""
        raise NotImplementedError


# Failure detection (rules/health.py)


@dataclass(frozen=True, slots=True)
class MarkedPfail(ClusterDecision):
    """A node has been silent for the node timeout."""

    log_level = "debug"
    node_id: str
    silence_ms: int
    node_timeout_ms: int

    def describe(self) -> str:
        return f"*** NODE {self.node_id} possibly failing"


@dataclass(frozen=True, slots=True)
class MarkedFail(ClusterDecision):
    """This node has counted a majority of failure reports, including its own as a primary."""

    log_level = "notice"
    node_id: str
    reports: int
    needed: int

    def describe(self) -> str:
        return f"Marking node {self.node_id} as failing (quorum reached)."


@dataclass(frozen=True, slots=True)
class FailReceived(ClusterDecision):
    """A node is flagged FAIL because ``sender_id`` has counted a majority."""

    log_level = "notice"
    node_id: str
    sender_id: str

    def describe(self) -> str:
        return f"FAIL message received from {self.sender_id} about {self.node_id}"


@dataclass(frozen=True, slots=True)
class PfailCleared(ClusterDecision):
    """A node that was flagged PFAIL for ``flagged_ms`` answers again."""

    node_id: str
    flagged_ms: int

    def describe(self) -> str:
        return f"Clear PFAIL state for node {self.node_id}: it is reachable again."


@dataclass(frozen=True, slots=True)
class FailCleared(ClusterDecision):
    """A node that was flagged FAIL for ``flagged_ms`` answers again."""

    log_level = "notice"
    node_id: str
    flagged_ms: int

    def describe(self) -> str:
        return f"Clear FAIL state for node {self.node_id}: it is reachable again."


# The candidate (rules/election.py)


class Ineligibility(Enum):
    """Why a node does not stand for election, in the order of the checks."""

    NOT_A_REPLICA = auto()
    PRIMARY_UNKNOWN = auto()
    LOADING = auto()
    PRIMARY_WITHOUT_SLOTS = auto()
    PRIMARY_NOT_FAILED = auto()
    NO_FAILOVER = auto()  # cluster-replica-no-failover
    DATA_TOO_OLD = auto()  # cluster-replica-validity-factor
    PAUSE_ENDING = auto()  # It is too late for this manual failover.


@dataclass(frozen=True, slots=True)
class ElectionScheduled(ClusterDecision):
    """This replica will request votes after ``delay_ms``. New offsets can change that delay."""

    log_level = "notice"
    primary_id: str
    offset: int
    rank: int  # how many other replicas of the same primary go first
    delay_ms: int

    def describe(self) -> str:
        return (
            f"Start of election delayed for {self.delay_ms} milliseconds "
            f"(rank #{self.rank}, offset {self.offset})."
        )


@dataclass(frozen=True, slots=True)
class ElectionStarted(ClusterDecision):
    """This replica has incremented the current epoch, and requests votes in it."""

    log_level = "warning"
    primary_id: str
    epoch: int
    needed: int

    def describe(self) -> str:
        return f"Starting a failover election for epoch {self.epoch}."


@dataclass(frozen=True, slots=True)
class VoteReceived(ClusterDecision):
    """A vote for this replica has been counted. It now has ``votes`` in that epoch."""

    voter_id: str
    epoch: int
    votes: int
    needed: int

    def describe(self) -> str:
        return f"{self.voter_id} voted for this node in epoch {self.epoch}"


@dataclass(frozen=True, slots=True)
class ElectionWon(ClusterDecision):
    """This replica has the votes of a majority. ``epoch`` becomes its config epoch."""

    log_level = "warning"
    primary_id: str
    epoch: int
    voter_ids: tuple[str, ...]
    needed: int

    def describe(self) -> str:
        return "Failover election won: I'm the new master."


# The voter (rules/votes.py)


class Refusal(Enum):
    """Why a vote is refused, in the order and with the numbers of ``rules/votes.py``."""

    NOT_A_VOTER = auto()  # rule 1
    OLD_EPOCH = auto()  # rule 2
    ALREADY_VOTED = auto()  # rule 2
    NOT_A_REPLICA = auto()  # rule 3
    PRIMARY_UNKNOWN = auto()  # rule 3
    PRIMARY_NOT_FAILED = auto()  # rule 3
    VOTED_FOR_SIBLING = auto()  # rule 4
    OUTDATED_CLAIM = auto()  # rule 5


@dataclass(frozen=True, slots=True)
class VoteGranted(ClusterDecision):
    """This node votes for a candidate. The vote is sent once it is on disk."""

    log_level = "warning"
    candidate_id: str
    epoch: int

    def describe(self) -> str:
        return f"Failover auth granted to {self.candidate_id} for epoch {self.epoch}"


@dataclass(frozen=True, slots=True)
class VoteRefused(ClusterDecision):
    """This node refuses a vote request. Requests are repeated, so only some are logged."""

    candidate_id: str
    epoch: int  # the epoch of the request
    reason: Refusal
    current_epoch: int
    wait_ms: int | None = None  # VOTED_FOR_SIBLING: the time until this refusal ends
    owner_id: str | None = None  # OUTDATED_CLAIM: the owner with the larger config epoch

    def describe(self) -> str:
        text = {
            Refusal.NOT_A_VOTER: "this node is not a primary with slots",
            Refusal.OLD_EPOCH: f"reqEpoch ({self.epoch}) < curEpoch({self.current_epoch})",
            Refusal.ALREADY_VOTED: f"already voted for epoch {self.current_epoch}",
            Refusal.NOT_A_REPLICA: "it is a master node",
            Refusal.PRIMARY_UNKNOWN: "I don't know its master",
            Refusal.PRIMARY_NOT_FAILED: "its master is up",
            Refusal.VOTED_FOR_SIBLING: (
                f"can't vote about this master before {self.wait_ms} milliseconds"
            ),
            Refusal.OUTDATED_CLAIM: f"the slots of {self.owner_id} are claimed with an old epoch",
        }[self.reason]
        return f"Failover auth denied to {self.candidate_id}: {text}"


# Slot claims and epochs (rules/claims.py, rules/epochs.py)


class ClaimReason(Enum):
    """Why a claim to slots has won or lost."""

    UNASSIGNED = auto()  # won: the slots had no owner
    LARGER_EPOCH = auto()  # won
    RELEASED = auto()  # won: the owner no longer claims the slots
    EPOCH_NOT_LARGER = auto()  # lost


@dataclass(frozen=True, slots=True)
class ClaimDecision(ClusterDecision):
    """The base class of ``ClaimWon`` and ``ClaimLost``: a claim to the slots of one owner."""

    claimant_id: str
    config_epoch: int
    slots: str
    reason: ClaimReason
    owner_id: str | None = None  # None for UNASSIGNED
    owner_epoch: int | None = None


@dataclass(frozen=True, slots=True)
class ClaimWon(ClaimDecision):
    """The slots now belong to the claimant."""

    def describe(self) -> str:
        return f"Slots {self.slots} are assigned to {self.claimant_id} ({self.reason.name})"


@dataclass(frozen=True, slots=True)
class ClaimLost(ClaimDecision):
    """The slots stay with their owner."""

    def describe(self) -> str:
        return f"Slots {self.slots} are not assigned to {self.claimant_id} ({self.reason.name})"


@dataclass(frozen=True, slots=True)
class SlotImported(ClusterDecision):
    """CLUSTER SETSLOT NODE has ended the import of a slot, which this node now claims."""

    slot: int
    source_id: str

    def describe(self) -> str:
        return f"Slot {self.slot} has been imported from {self.source_id}"


@dataclass(frozen=True, slots=True)
class SlotsReclaimed(ClusterDecision):
    """A third node had reported these slots as those of ``node_id``, which does not claim them."""

    log_level = "warning"
    slots: str
    node_id: str

    def describe(self) -> str:
        return f"Reclaiming slots {self.slots} from {self.node_id}"


@dataclass(frozen=True, slots=True)
class ClaimWithdrawn(ClusterDecision):
    """This restarted primary leaves slots to ``owner_id``, because nobody has heard its claim."""

    log_level = "warning"
    slots: str
    owner_id: str

    def describe(self) -> str:
        return f"Leaving slots {self.slots} to {self.owner_id}, which has served them meanwhile"


@dataclass(frozen=True, slots=True)
class EpochCollisionResolved(ClusterDecision):
    """This primary had the same config epoch as ``other_id``, and has taken a new one."""

    log_level = "warning"
    other_id: str
    old_epoch: int
    new_epoch: int

    def describe(self) -> str:
        return (
            f"WARNING: configEpoch collision with node {self.other_id}. "
            f"configEpoch set to {self.new_epoch}"
        )


# Roles and the cluster state (rules/roles.py, rules/replica_migration.py, rules/availability.py)


class RoleReason(Enum):
    """Why this node has become a primary, or the replica of another primary."""

    COMMAND = auto()  # CLUSTER REPLICATE, RESET, or FAILOVER TAKEOVER
    ELECTED = auto()
    LOST_LAST_SLOT = auto()
    PRIMARY_DEMOTED = auto()  # A cluster has no replicas of replicas.
    REPLICA_MIGRATION = auto()
    RESUMED_CLAIM = auto()  # A replica knew a claim of this node that nodes.conf had missed.


@dataclass(frozen=True, slots=True)
class RoleChanged(ClusterDecision):
    """This node is now a replica of ``primary_id``, or a primary if that is None."""

    primary_id: str | None
    reason: RoleReason

    def describe(self) -> str:
        role = "a primary" if self.primary_id is None else f"a replica of {self.primary_id}"
        return f"This node is now {role} ({self.reason.name})"


@dataclass(frozen=True, slots=True)
class ReplicaMigrated(ClusterDecision):
    """This replica moves to a primary that has had no healthy replica for ``orphaned_ms``."""

    log_level = "warning"
    old_primary_id: str
    new_primary_id: str
    orphaned_ms: int

    def describe(self) -> str:
        return f"Migrating to orphaned master {self.new_primary_id}"


class DownReason(Enum):
    """Why the cluster state is ``fail``."""

    NO_MAJORITY = auto()
    UNASSIGNED_SLOTS = auto()
    FAILED_OWNER = auto()


@dataclass(frozen=True, slots=True)
class ClusterStateChanged(ClusterDecision):
    """The cluster state is now ``fail`` for ``reason``, or ``ok`` if that is None."""

    log_level = "warning"
    reason: DownReason | None
    reachable_voters: int
    voters: int

    def describe(self) -> str:
        return f"Cluster state changed: {'ok' if self.reason is None else 'fail'}"


# Manual failover (rules/manual_failover.py)


class FailoverMode(Enum):
    """The option of CLUSTER FAILOVER."""

    DEFAULT = auto()
    FORCE = auto()
    TAKEOVER = auto()


@dataclass(frozen=True, slots=True)
class ManualFailoverStarted(ClusterDecision):
    """This replica has accepted a request to replace its primary."""

    log_level = "warning"
    primary_id: str
    mode: FailoverMode

    def describe(self) -> str:
        return {
            FailoverMode.DEFAULT: "Manual failover user request accepted.",
            FailoverMode.FORCE: "Forced failover user request accepted.",
            FailoverMode.TAKEOVER: "Taking over the master (user request).",
        }[self.mode]


@dataclass(frozen=True, slots=True)
class ManualFailoverPaused(ClusterDecision):
    """This primary pauses writes, so that a replica can catch up and replace it."""

    log_level = "warning"
    replica_id: str
    pause_ms: int

    def describe(self) -> str:
        return f"Manual failover requested by replica {self.replica_id}."


@dataclass(frozen=True, slots=True)
class ManualFailoverCaughtUp(ClusterDecision):
    """This replica has reached the final replication offset of its paused primary."""

    log_level = "warning"
    offset: int

    def describe(self) -> str:
        return "All master replication stream processed, failover can start."


@dataclass(frozen=True, slots=True)
class ManualFailoverTimedOut(ClusterDecision):
    """The manual failover has not completed within ``limit_ms``. Both nodes keep their roles."""

    log_level = "warning"
    limit_ms: int

    def describe(self) -> str:
        return "Manual failover timed out."
