"""The requests that the members of a group send to each other, and their replies.

Each request has one reply, as in the remote procedure calls of the paper. Either may be lost,
delayed or repeated. A member's ID is its address, ``host:port``.
"""

from typing import NamedTuple


class Entry(NamedTuple):
    """An entry of the log. ``term`` is the term of the leader that created it."""

    term: int
    command: bytes  # opaque to Raft


# The paper's Figure 2


class AppendEntries(NamedTuple):
    """A leader replicates ``entries``. Without any, the request is a heartbeat."""

    term: int
    leader_id: str
    prev_log_index: int  # the index of the entry that precedes the new entries
    prev_log_term: int  # the term of that entry
    entries: tuple[Entry, ...]
    leader_commit: int  # the leader's commit index


class AppendEntriesReply(NamedTuple):
    """``success`` says that the follower's log now matches the leader's up to the last entry."""

    term: int
    success: bool
    retry_index: int = 1  # after a failure, the first index that the leader should send next


class RequestVote(NamedTuple):
    """A candidate asks for a vote, and describes the last entry of its log."""

    term: int
    candidate_id: str
    last_log_index: int
    last_log_term: int


class RequestVoteReply(NamedTuple):
    """The answer to ``RequestVote`` or ``PreVote``."""

    term: int
    vote_granted: bool


# The extensions


class PreVote(NamedTuple):
    """A member asks whether it would get a vote if it started the term after ``term``."""

    term: int
    candidate_id: str
    last_log_index: int
    last_log_term: int


class InstallSnapshot(NamedTuple):
    """A leader sends the chunk of its snapshot that begins at byte ``offset`` (Figure 13)."""

    term: int
    leader_id: str
    last_included_index: int
    last_included_term: int
    offset: int
    data: bytes
    done: bool  # This is the last chunk of the snapshot.


class InstallSnapshotReply(NamedTuple):
    """``is_installed`` says that the follower has all entries that the snapshot includes."""

    term: int
    is_installed: bool
    # If the snapshot is not complete yet, this is where the follower needs the next chunk to begin.
    next_offset: int = 0


class TimeoutNow(NamedTuple):
    """A leader asks a follower to start an election at once, and so to take its place."""

    term: int
    leader_id: str


class TimeoutNowReply(NamedTuple):
    """The follower's term, which is the next one if it has started the election."""

    term: int


class HandOver(NamedTuple):
    """A follower passes on an operator's wish that the leader of this term transfer its office."""

    term: int
    follower_id: str


class HandOverReply(NamedTuple):
    """The receiver's term."""

    term: int


class Recover(NamedTuple):
    """A member without files asks what it may have missed or forgotten."""

    member_id: str


class RecoverReply(NamedTuple):
    """A member's term and the end of its log."""

    term: int
    is_recovered: bool  # False if the member is without its files too
    is_leader: bool
    last_log_index: int
    last_log_term: int


class Rejoin(NamedTuple):
    """A leader tells a follower that its log has gone back, so that it has to recover."""

    term: int
    leader_id: str


class RejoinReply(NamedTuple):
    """The follower's term."""

    term: int


class Ping(NamedTuple):
    """A follower checks that a peer would answer it in an election. This changes no state."""

    member_id: str


class PingReply(NamedTuple):
    """The receiver's term."""

    term: int


Request = (
    AppendEntries
    | RequestVote
    | PreVote
    | InstallSnapshot
    | TimeoutNow
    | HandOver
    | Recover
    | Rejoin
    | Ping
)
Reply = (
    AppendEntriesReply
    | RequestVoteReply
    | InstallSnapshotReply
    | TimeoutNowReply
    | HandOverReply
    | RecoverReply
    | RejoinReply
    | PingReply
)

REPLY_TYPES: dict[type[Request], type[Reply]] = {
    AppendEntries: AppendEntriesReply,
    RequestVote: RequestVoteReply,
    PreVote: RequestVoteReply,
    InstallSnapshot: InstallSnapshotReply,
    TimeoutNow: TimeoutNowReply,
    HandOver: HandOverReply,
    Recover: RecoverReply,
    Rejoin: RejoinReply,
    Ping: PingReply,
}
