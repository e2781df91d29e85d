"""Typed events: what the rules have decided, with their inputs and a reason code.

A rule emits an event as an action (``Group.emit``), and the driver passes it to its observers, in
order with the other actions. The simulator's checks read these events instead of the log. Events
hold plain values, so they stay true when the state changes later. ``notifications.py`` derives
Redis' log lines and Pub/Sub messages from them.

Sentinels are named by their IDs, and groups by their master names.
"""

from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from pyredis.base.interfaces.machine import Decision
from pyredis.sentinel.model.failover import Mode, State, Transition
from pyredis.sentinel.model.votes import Refusal, Tally, Vote


class Role(Enum):
    """The role of a member in this Sentinel's configuration. The values are Redis' words."""

    PRIMARY = "master"
    REPLICA = "slave"
    SENTINEL = "sentinel"


class Member(NamedTuple):
    """A data node or a Sentinel, as an event names it."""

    role: Role
    name: str  # ``host:port`` of a data node, or the ID of a Sentinel
    host: str  # as announced to clients
    port: int


@dataclass(frozen=True, slots=True)
class GroupEvent(Decision):
    """The base class of the events that concern one group."""

    group: str


# Membership


@dataclass(frozen=True, slots=True)
class MonitoringStarted(GroupEvent):
    """The Sentinel has started with this group in its file, or has received SENTINEL MONITOR."""

    primary: Member
    quorum: int


@dataclass(frozen=True, slots=True)
class GroupReset(GroupEvent):
    """SENTINEL RESET has removed the group's replicas and peers."""


@dataclass(frozen=True, slots=True)
class ReplicaAdded(GroupEvent):
    """A server counts as a replica of the primary: it was discovered, or the primary changed."""

    replica: Member


# Failure detection


class SdownReason(Enum):
    """Why a member is SDOWN. ``rules/detection.py`` has the first three conditions."""

    NO_VALID_REPLY = auto()
    REPORTS_REPLICA_ROLE = auto()
    SLOW_RESTART = auto()
    RESTARTED_EMPTY = auto()


@dataclass(frozen=True, slots=True)
class MarkedSdown(GroupEvent):
    """This Sentinel sees a member as down."""

    member: Member
    reason: SdownReason
    silence_ms: int  # how long a valid reply to PING has been outstanding
    down_after_ms: int
    ping_error: str  # the code of the error with which it answers PING, such as "MISCONF", or ""


@dataclass(frozen=True, slots=True)
class ClearedSdown(GroupEvent):
    """A member is no longer SDOWN."""

    member: Member
    down_ms: int  # how long it was SDOWN


@dataclass(frozen=True, slots=True)
class MarkedOdown(GroupEvent):
    """At least ``quorum`` Sentinels see the primary as SDOWN."""

    agreeing: tuple[str, ...]  # the Sentinels that agree, beginning with this Sentinel
    quorum: int


@dataclass(frozen=True, slots=True)
class ClearedOdown(GroupEvent):
    """Fewer than ``quorum`` Sentinels see the primary as SDOWN, or this one no longer does."""

    agreeing: tuple[str, ...]
    quorum: int


class TiltReason(Enum):
    """Why a Sentinel does not trust its own timing."""

    STALL = auto()  # the process did not run
    CLOCK_JUMP = auto()  # the wall clock jumped relative to the monotonic clock


@dataclass(frozen=True, slots=True)
class TiltEntered(Decision):
    """TILT mode has begun, for all groups."""

    reason: TiltReason
    gap_ms: int  # the length of the stall or the jump
    trigger_ms: int  # the limit that it exceeds


@dataclass(frozen=True, slots=True)
class TiltExited(Decision):
    """TILT mode has ended."""


# Election


@dataclass(frozen=True, slots=True)
class EpochAdvanced(GroupEvent):
    """The current epoch has increased, by our own election or a message about this group."""

    epoch: int


@dataclass(frozen=True, slots=True)
class ElectionStarted(GroupEvent):
    """This Sentinel has become a candidate, in order to replace ``primary``."""

    epoch: int
    mode: Mode
    primary: Member
    voters: int  # all known Sentinels, including this one
    needed: int


@dataclass(frozen=True, slots=True)
class VoteGranted(GroupEvent):
    """This Sentinel has voted for ``candidate``, which may be itself."""

    candidate: str
    epoch: int


@dataclass(frozen=True, slots=True)
class VoteRefused(GroupEvent):
    """This Sentinel has refused a vote."""

    candidate: str
    epoch: int  # the requested epoch
    reason: Refusal
    last_vote: Vote
    config_epoch: int


@dataclass(frozen=True, slots=True)
class VoteReceived(GroupEvent):
    """A peer has replied with a vote that we did not know, for this Sentinel or for another."""

    voter: str
    vote: Vote


@dataclass(frozen=True, slots=True)
class Elected(GroupEvent):
    """This Sentinel leads the failover. Only a forced one can do so without winning ``tally``."""

    epoch: int
    tally: Tally


@dataclass(frozen=True, slots=True)
class ElectionLost(GroupEvent):
    """Another candidate has won, the vote is split, or the election has timed out while open."""

    epoch: int
    tally: Tally


# Replica selection


class Ineligibility(Enum):
    """Why a server cannot be promoted (``rules/selection.py``). SENTINEL WHY shows the values."""

    DOWN = "it is down"
    DISCONNECTED = "it is disconnected"
    NO_RECENT_PING = "it has not answered PING recently"
    NO_RECENT_INFO = "its last INFO is too old"
    PRIORITY_ZERO = "its priority is 0"
    UNRELATED = "an unrelated server seems to have its address"
    IS_PRIMARY = "it is the primary under another name"
    LINK_DOWN_TOO_LONG = "it has been disconnected from its primary for too long"
    EMPTY = "it is empty, and the primary is up and has keys"  # only with best-copy
    NOT_SYNCED = "its replication link is down"  # excludes it from a coordinated failover only


class Rating(NamedTuple):
    """What the leader knew of an eligible server."""

    priority: int
    offset: int
    run_id: str
    reports_primary_role: bool


@dataclass(frozen=True, slots=True)
class ReplicaIneligible(GroupEvent):
    """The leader has excluded a replica from its selection."""

    replica: Member
    reason: Ineligibility
    priority: int
    link_down_ms: int  # how long its replication link has been down


@dataclass(frozen=True, slots=True)
class ReplicaSelected(GroupEvent):
    """The leader has selected ``replica`` to replace ``primary``."""

    epoch: int
    replica: Member
    primary: Member
    is_odown: bool  # whether the primary is ODOWN
    ranking: tuple[tuple[Member, Rating], ...]  # all eligible servers, the selected one first
    is_handover: bool = False  # The primary is to pass on its role itself.


# Failover


@dataclass(frozen=True, slots=True)
class FailoverStateChanged(GroupEvent):
    """This Sentinel's failover has taken a transition of ``failover.TRANSITIONS``."""

    epoch: int
    old: State
    new: State
    transition: Transition
    target: Member | None  # the replica selected for promotion, if there is one


class AbortReason(Enum):
    """Why a failover attempt ended without a promotion."""

    NOT_ELECTED = auto()
    NO_ELIGIBLE_REPLICA = auto()
    DISCONNECTED = auto()  # the link to a server that the attempt needs has failed
    PROMOTION_TIMEOUT = auto()
    HANDOVER_REJECTED = auto()  # the primary replied to FAILOVER TO with an error
    HANDOVER_INCOMPLETE = auto()
    SUPERSEDED = auto()  # by a later configuration, SENTINEL RESET or SENTINEL REMOVE


@dataclass(frozen=True, slots=True)
class FailoverAborted(GroupEvent):
    """This Sentinel's attempt has ended without a promotion."""

    epoch: int
    mode: Mode
    reason: AbortReason
    duration_ms: int


@dataclass(frozen=True, slots=True)
class ReplicaPromoted(GroupEvent):
    """The leader has seen its target in the primary role. The failover is now committed."""

    epoch: int
    replica: Member


class SwitchReason(Enum):
    """How a Sentinel learned of a new primary address."""

    OWN_FAILOVER = auto()
    NEWER_CONFIG = auto()  # a hello message with a greater config epoch
    PRIMARY_MOVED = auto()  # the same server, at another address (``extensions/addresses.py``)


@dataclass(frozen=True, slots=True)
class PrimarySwitched(GroupEvent):
    """This Sentinel gives clients the address of ``new`` from now on."""

    old: Member
    new: Member
    old_config_epoch: int
    config_epoch: int
    reason: SwitchReason


class ReconfigurationReason(Enum):
    """Why a server is made a replica of the primary."""

    NEW_PRIMARY = auto()  # by the leader, within the limit of parallel-syncs
    FAILOVER_TIMEOUT = auto()  # by the leader, regardless of that limit
    WRONG_ROLE = auto()  # it is the old primary, or reports the primary role
    WRONG_PRIMARY = auto()  # it replicates from another server


@dataclass(frozen=True, slots=True)
class ReconfigurationSent(GroupEvent):
    """This Sentinel has sent SLAVEOF to ``server``, with the address of ``primary``."""

    server: Member
    primary: Member
    config_epoch: int
    reason: ReconfigurationReason
