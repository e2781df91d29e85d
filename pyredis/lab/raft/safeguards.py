"""Raft's safeguards, which can be switched off by name to show why each is needed.

    pyredis lab run raft/election-restriction --without election-restriction

Each function here is a deliberately faulty replacement for one in the product.
"""

from typing import TYPE_CHECKING, Final

from pyredis.engine.held_output import HeldOutput
from pyredis.lab.run.safeguards import Safeguard
from pyredis.lab.world.network import Endpoint
from pyredis.protocol.client.replies import ReplyReader
from pyredis.raft.actions import Refusal
from pyredis.raft.extensions.forks import ForkGuard
from pyredis.raft.extensions.pre_vote import PreVoting
from pyredis.raft.extensions.quorum import Quorum
from pyredis.raft.extensions.recovery import Recovery
from pyredis.raft.extensions.snapshots import Snapshots
from pyredis.raft.rules import Raft, Role
from pyredis.raft.server import dataset, storage
from pyredis.raft.server.dataset import Dataset
from pyredis.raft.server.keepalive import LongBatches, LongRequests
from pyredis.raft.server.links import Link
from pyredis.raft.server.service import Service
from pyredis.raft.server.storage import Storage

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.base.interfaces.system import Output
    from pyredis.raft.messages import Entry, PreVote, RequestVote

# The original functions, which their replacements call while they are patched out.
_why_no_vote = Raft.why_no_vote
_why_no_pre_vote = PreVoting._why_not
_hold = HeldOutput.hold
_begin_round = Quorum.begin_round
_flush = Storage.flush
_adopt = Storage.adopt


def _always(*arguments: object) -> bool:
    """Answer yes without checking the condition."""
    return True


def _never(*arguments: object) -> bool:
    """Answer no without checking the condition."""
    return False


def _do_nothing(*arguments: object) -> None:
    """Skip the step."""


def _keep_effects(service: Service) -> None:
    """Leave uncommitted effects in the data."""


def _release_at_once(output: HeldOutput, may_leave: Callable[[], bool]) -> None:
    """Let a batch's replies leave without waiting for a majority."""
    _hold(output, _always)


def _assume_new_group(recovery: Recovery) -> None:
    """Let a member without files vote at once, as if the whole group were new."""
    recovery._finish(is_new_group=True)


def _skip_pre_vote(pre_voting: PreVoting) -> None:
    """Start a new term without asking whether it could be won."""
    pre_voting._raft.on_election_timeout()


def _vote_again(raft: Raft, request: RequestVote) -> Refusal | None:
    """Judge a request as if the member had not voted in this term."""
    voted_for, raft.voted_for = raft.voted_for, None
    reason = _why_no_vote(raft, request)
    raft.voted_for = voted_for
    return reason


def _pre_vote_for_any_log(pre_voting: PreVoting, request: PreVote) -> Refusal | None:
    """Grant a pre-vote even to a member whose log is behind."""
    reason = _why_no_pre_vote(pre_voting, request)
    return None if reason is Refusal.LOG_BEHIND else reason


def _vote_in_memory(raft: Raft, candidate_id: str) -> None:
    """Save the state before the vote is set, so that the vote is not on disk."""
    raft.persist()
    raft.voted_for = candidate_id
    raft.reset_election_timer()


def _store_blindly(raft: Raft, first_index: int, entries: tuple[Entry, ...]) -> None:
    """Replace the end of the log even if it matches the new entries."""
    if entries:
        raft.replace_from(first_index, entries)


def _commit_all(raft: Raft, leader_commit: int, last_new_index: int) -> None:
    """Commit up to the leader's index, including entries that the request has not confirmed."""
    raft.commit_index = max(raft.commit_index, min(leader_commit, raft.log.last_index))


def _has_role(raft: Raft, request_term: int, role: Role) -> bool:
    """Accept the reply to a request of any term."""
    return raft.role is role


def _append_without_sync(files: Storage, file: Output, metadata: storage.Metadata) -> None:
    """Write a record, and treat it as durable without an fsync."""
    file.truncate(files._synced_bytes)
    file.write(storage._frame((metadata, files._unsaved), files._synced_bytes))
    files._synced_bytes = file.size


def _unchecked(data: bytes, offset: int) -> bytes | None:
    """Return the payload of a record without verifying its checksum."""
    start = offset + storage._FRAME.size
    if start > len(data):
        return None
    return data[start : start + storage._FRAME.unpack_from(data, offset)[1]]


def _ignore_errors(files: Storage, metadata: storage.Metadata) -> bool:
    """Report success even if the log could not be written."""
    _flush(files, metadata)
    files.error = ""
    return True


def _delete_snapshot_first(files: Storage, index: int, term: int) -> None:
    """Delete the old snapshot while the log on disk still needs it."""
    files.remove(storage.snapshot_name(files.log.snapshot_index))
    _adopt(files, index, term)


def _confirm_at_once(quorum: Quorum) -> int:
    """Treat a round of heartbeats as confirmed before anybody has answered."""
    quorum.confirmed_round = _begin_round(quorum)
    return 0


def _refuse_held(output: HeldOutput) -> None:
    """Send an error in place of each held reply, although its write may still be committed."""
    for batch in output._batches:
        for session, pieces, _ in batch.outputs:
            session.held_bytes = 0
            reader = ReplyReader()
            reader.receive(b"".join(pieces))
            if isinstance(session.connection, Endpoint):
                for _ in reader.replies():
                    session.connection.send(b"-READONLY This member is no longer the leader\r\n")
    output._batches.clear()
    output.size_bytes = 0


def _lead_on(quorum: Quorum) -> None:
    """Extend the deadline instead of stepping down."""
    quorum.deadline_ms += quorum._raft.election_timeout_ms


def _keep_no_tail(snapshots: Snapshots, followers: list[str], **sizes: int) -> None:
    """Drop all entries that the snapshot includes."""
    log = snapshots._raft.log
    log.trim(log.snapshot_index)


def _always_by_name(link: Link) -> str:
    """Look up the peer's name for each connection."""
    return link._name


SAFEGUARDS: Final = (
    Safeguard(
        "one-vote",
        "A member votes once in a term, or two candidates could each have a majority.",
        place=Raft,
        function="why_no_vote",
        unprotected=_vote_again,
    ),
    Safeguard(
        "saved-vote",
        "A vote is saved before it is sent, or a restart would allow a second one.",
        place=Raft,
        function="vote_for",
        unprotected=_vote_in_memory,
    ),
    Safeguard(
        "election-restriction",
        "Nobody votes for a log that is behind its own, or a leader could lack a committed entry.",
        place=Raft,
        function="is_up_to_date",
        unprotected=_always,
        also=((PreVoting, "_why_not", _pre_vote_for_any_log),),
    ),
    Safeguard(
        "own-term",
        "Only the copies of an entry of the leader's term are counted (the paper's Figure 8).",
        place=Raft,
        function="may_count_copies",
        unprotected=_always,
    ),
    Safeguard(
        "keep-matching",
        "A follower keeps matching entries, or a late request would delete acknowledged ones.",
        place=Raft,
        function="store",
        unprotected=_store_blindly,
    ),
    Safeguard(
        "commit-known",
        "A follower commits only entries that it has compared with the leader's.",
        place=Raft,
        function="learn_commit",
        unprotected=_commit_all,
    ),
    Safeguard(
        "current-reply",
        "A reply counts only in the term of its request.",
        place=Raft,
        function="is_current",
        unprotected=_has_role,
    ),
    Safeguard(
        "sync",
        "The log is synced before anything is sent, or a power cut would take back a promise.",
        place=Storage,
        function="_append",
        unprotected=_append_without_sync,
    ),
    Safeguard(
        "checksum",
        "Each record has a checksum, or a torn last one would keep the member from starting.",
        place=storage,
        function="_payload",
        unprotected=_unchecked,
    ),
    Safeguard(
        "full-disk",
        "A member that cannot write falls silent, or it would acknowledge what a restart loses.",
        place=Storage,
        function="flush",
        unprotected=_ignore_errors,
    ),
    Safeguard(
        "snapshot-order",
        "The old snapshot stays until the new log is in place, or a crash could leave neither.",
        place=Storage,
        function="adopt",
        unprotected=_delete_snapshot_first,
    ),
    Safeguard(
        "committed-snapshot",
        "A leader takes a snapshot only when all its effects are committed.",
        place=Service,
        function="is_unsettled",
        unprotected=property(_never),  # type: ignore[arg-type]
    ),
    Safeguard(
        "opening-entry",
        "A new leader serves only after an entry of its own term is committed and applied.",
        place=Service,
        function="_has_applied_opening_entry",
        unprotected=_always,
    ),
    Safeguard(
        "held-output",
        "A reply waits for the commit, or it could tell of a write that is then lost.",
        place=HeldOutput,
        function="hold",
        unprotected=_release_at_once,
    ),
    Safeguard(
        "read-index",
        "A read waits for a majority, or a leader that has been replaced would answer it.",
        place=Quorum,
        function="begin_round",
        unprotected=_confirm_at_once,
    ),
    Safeguard(
        "unknown-outcome",
        "A deposed leader closes its clients. An error would deny a write that may still commit.",
        place=HeldOutput,
        function="discard",
        unprotected=_refuse_held,
    ),
    Safeguard(
        "rebuild",
        "A deposed leader builds its data anew, without the effects that were not committed.",
        place=Service,
        function="_take_back_effects",
        unprotected=_keep_effects,
    ),
    Safeguard(
        "recovery",
        "A member without its files does not vote until it has caught up.",
        place=Recovery,
        function="_decide",
        unprotected=_assume_new_group,
    ),
    Safeguard(
        "pre-vote",
        "A member asks before it starts a term, or one that hears no leader would depose it.",
        place=PreVoting,
        function="on_election_timeout",
        unprotected=_skip_pre_vote,
    ),
    Safeguard(
        "check-quorum",
        "A leader without a majority steps down, or its clients would wait for ever.",
        place=Quorum,
        function="on_deadline",
        unprotected=_lead_on,
    ),
    Safeguard(
        "backpressure",
        "Commands wait while too much is uncommitted, or slow followers would exhaust the memory.",
        place=Service,
        function="_is_congested",
        unprotected=_never,
    ),
    Safeguard(
        "long-request",
        "Arriving bytes count as signs of life, or no large request would cross a slow link.",
        place=LongRequests,
        function="report",
        unprotected=_do_nothing,
    ),
    Safeguard(
        "long-batch",
        "A busy member sends signs of life, or a slow sync or script would depose a leader.",
        place=LongBatches,
        function="sign_of_life",
        unprotected=_do_nothing,
    ),
    Safeguard(
        "hang-limit",
        "These signs end, or a leader whose disk hangs would never be replaced.",
        place=LongBatches,
        function="_hangs",
        unprotected=_never,
    ),
    Safeguard(
        "own-stall",
        "A member's own stall is not a peer's silence, or slow syncs would spoil every election.",
        place=Service,
        function="_discount_stall",
        unprotected=_do_nothing,
    ),
    Safeguard(
        "log-tail",
        "Entries are kept behind a snapshot, or a follower would need one snapshot after another.",
        place=Snapshots,
        function="trim_tail",
        unprotected=_keep_no_tail,
    ),
    Safeguard(
        "snapshot-threshold",
        "The log may grow as large as the snapshot, or large data would be written all the time.",
        place=Storage,
        function="_measure_snapshot",
        unprotected=_do_nothing,
    ),
    Safeguard(
        "missed-messages",
        "Subscribers are closed when entries are skipped, or they would miss messages unawares.",
        place=dataset,
        function="close_listeners",
        unprotected=_do_nothing,
    ),
    Safeguard(
        "ready-successor",
        "A member that is loading does not take over, or clients would wait for its data.",
        place=Dataset,
        function="is_current",
        unprotected=_always,
    ),
    Safeguard(
        "last-address",
        "A peer's last address is tried if its name fails, or an election would need DNS.",
        place=Link,
        function="_next_host",
        unprotected=_always_by_name,
    ),
    Safeguard(
        "rollback",
        "A follower whose log has gone back counts as erased, or it could vote for a lesser log.",
        place=Recovery,
        function="on_entries_refused",
        unprotected=_do_nothing,
    ),
    Safeguard(
        "fork-stop",
        "A member stops if its leader lacks a committed entry, or their data would differ.",
        place=ForkGuard,
        function="check_leader",
        unprotected=_do_nothing,
    ),
    Safeguard(
        "fork-vote",
        "Nobody votes for a log that has forked from its own, or one member could stop the rest.",
        place=ForkGuard,
        function="check_candidate",
        unprotected=_do_nothing,
    ),
    Safeguard(
        "snapshot-repair",
        "A damaged snapshot is written anew, or the follower that needs it would wait for ever.",
        place=Dataset,
        function="_needs_repair",
        unprotected=_never,
    ),
)
