"""What the rules ask of their driver, and what they report to it.

The driver completes every ``Save`` of a step before it sends any request or reply of that step. A
decision has no effect. It exists so that the server's log, ``pyredis why`` and the lab can say what
a rule has done and why, and ``str`` turns it into a sentence about the member that made it.
"""

from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from pyredis.base.interfaces.machine import Decision
from pyredis.raft.messages import Entry, Request


class Send(NamedTuple):
    """Action: send a request to a peer."""

    peer: str
    request: Request


class Save(NamedTuple):
    """Action: write the term and the vote to the disk, and replace the log from an index on."""

    current_term: int
    voted_for: str | None
    first_index: int
    entries: tuple[Entry, ...]


Action = Send | Save | Decision


class Refusal(Enum):
    """Why a member refuses a request."""

    STALE_TERM = "the sender's term is over"
    ALREADY_VOTED = "its vote in this term is taken"
    LOG_BEHIND = "its own log is more up to date"
    HAS_LEADER = "it still hears from a leader"
    RECOVERING = "it has started with an empty or outdated folder, and has not joined the group yet"
    LOG_MISMATCH = "it lacks the entry that precedes them"


class StepDown(Enum):
    """Why a leader gives up its office."""

    NEWER_TERM = "it has learned of a later term"
    NO_MAJORITY = "no majority has answered it for an election timeout"
    DISK_FAILED = "it cannot write to its disk"
    ENDLESS_SCRIPT = "a script has kept it silent for two election timeouts"


@dataclass(frozen=True, slots=True)
class LeaderMissed(Decision):
    """The election timer has run out on a follower that knew a leader."""

    leader: str
    silence_ms: int

    def __str__(self) -> str:
        return f"has not heard its leader {self.leader} for {self.silence_ms} ms"


@dataclass(frozen=True, slots=True)
class PreVoteStarted(Decision):
    """The election timer has run out, and the member asks whether it could win."""

    term: int  # the term that the member would start

    def __str__(self) -> str:
        return f"asks whether it could win term {self.term}"


@dataclass(frozen=True, slots=True)
class PreVoteRefused(Decision):
    """The member would not vote for ``candidate``."""

    candidate: str
    reason: Refusal

    def __str__(self) -> str:
        return f"would not vote for {self.candidate}: {self.reason.value}"


@dataclass(frozen=True, slots=True)
class ElectionStarted(Decision):
    """The member has become a candidate."""

    term: int

    def __str__(self) -> str:
        return f"becomes a candidate in term {self.term}"


@dataclass(frozen=True, slots=True)
class VoteGranted(Decision):
    """The member has voted for another."""

    term: int
    candidate: str

    def __str__(self) -> str:
        return f"votes for {self.candidate} in term {self.term}"


@dataclass(frozen=True, slots=True)
class VoteRefused(Decision):
    """The member has refused a vote."""

    term: int  # the term of the request
    candidate: str
    reason: Refusal

    def __str__(self) -> str:
        return f"refuses to vote for {self.candidate} in term {self.term}: {self.reason.value}"


@dataclass(frozen=True, slots=True)
class Elected(Decision):
    """The member has won an election."""

    term: int
    voters: tuple[str, ...]  # the members that voted for the leader, including itself

    def __str__(self) -> str:
        return f"leads term {self.term}, with the votes of {', '.join(self.voters)}"


@dataclass(frozen=True, slots=True)
class LeaderAccepted(Decision):
    """The member has heard from the leader of its term."""

    term: int
    leader: str

    def __str__(self) -> str:
        return f"follows {self.leader} in term {self.term}"


@dataclass(frozen=True, slots=True)
class SteppedDown(Decision):
    """The leader of ``term`` has become a follower."""

    term: int
    reason: StepDown

    def __str__(self) -> str:
        return f"stops leading term {self.term}: {self.reason.value}"


@dataclass(frozen=True, slots=True)
class EntriesRefused(Decision):
    """The member has refused an ``AppendEntries``."""

    leader: str
    first_index: int
    reason: Refusal

    def __str__(self) -> str:
        entries = f"the entries of {self.leader} from {self.first_index} on"
        return f"refuses {entries}: {self.reason.value}"


@dataclass(frozen=True, slots=True)
class EntriesDiscarded(Decision):
    """The member has deleted the end of its log, which differs from the leader's."""

    first_index: int
    last_index: int

    def __str__(self) -> str:
        return f"discards its log from entry {self.first_index} on"


@dataclass(frozen=True, slots=True)
class SnapshotInstalled(Decision):
    """The member has replaced its data with the leader's snapshot."""

    index: int

    def __str__(self) -> str:
        return f"installs the leader's snapshot of the entries up to {self.index}"


@dataclass(frozen=True, slots=True)
class TransferAbandoned(Decision):
    """The leader has given up handing over its office."""

    def __str__(self) -> str:
        return "stays the leader: no follower has taken over in time"


@dataclass(frozen=True, slots=True)
class TransferDeclined(Decision):
    """The member was asked to take over, but could not serve at once."""

    def __str__(self) -> str:
        return "declines to take over: it has not applied its log yet"


@dataclass(frozen=True, slots=True)
class GroupFounded(Decision):
    """A member without files may vote, because no member has ever seen a term."""

    def __str__(self) -> str:
        return "may vote: all members have answered, and the group is new"


@dataclass(frozen=True, slots=True)
class RollbackNoticed(Decision):
    """The leader has found that a follower lacks entries that it has acknowledged."""

    follower: str
    match_index: int  # the index of the last of these entries

    def __str__(self) -> str:
        lack = f"its log has gone back, and lacks the acknowledged entry {self.match_index}"
        return f"treats {self.follower} as erased: {lack}"


@dataclass(frozen=True, slots=True)
class VoteSuspended(Decision):
    """A follower has learned from its leader that its own log has gone back."""

    def __str__(self) -> str:
        return "may not vote until it has caught up: its folder lacks entries that it once had"


@dataclass(frozen=True, slots=True)
class Recovered(Decision):
    """A member that has lost its files may vote again."""

    def __str__(self) -> str:
        return "may vote again: its log has caught up with the leader's"
