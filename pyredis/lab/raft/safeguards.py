"""Raft's safeguards, which can be switched off by name to show why each is needed.

    pyredis lab run raft/election-restriction --without election-restriction

Each function here is a deliberately faulty replacement for one in the real code.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from pyredis.engine.held_output import HeldOutput
from pyredis.lab.run.safeguards import Safeguard
from pyredis.protocol.client.replies import ReplyReader
from pyredis.raft.actions import Refusal
from pyredis.raft.extensions.pre_vote import PreVoting
from pyredis.raft.extensions.quorum import Quorum
from pyredis.raft.extensions.recovery import Recovery
from pyredis.raft.rules import Raft, Role
from pyredis.raft.server import storage
from pyredis.raft.server.service import Service
from pyredis.raft.server.storage import Storage

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.base.interfaces.system import Output
    from pyredis.raft.messages import Entry, PreVote, RequestVote

_why_no_vote, _why_no_pre_vote, _store = Raft.why_no_vote, PreVoting._why_not, Raft.store
_hold, _begin_round, _flush, _adopt = (
    HeldOutput.hold,
    Quorum.begin_round,
    Storage.flush,
    Storage.adopt,
)


def _always(value: object) -> Callable[..., Any]:
    return lambda *arguments: value


def _vote_again(raft: Raft, request: RequestVote) -> Refusal | None:
    voted_for, raft.voted_for = raft.voted_for, None
    reason, raft.voted_for = _why_no_vote(raft, request), voted_for
    return reason


def _pre_vote_for_any_log(pre_voting: PreVoting, request: PreVote) -> Refusal | None:
    reason = _why_no_pre_vote(pre_voting, request)
    return None if reason is Refusal.LOG_BEHIND else reason


def _vote_in_memory(raft: Raft, candidate_id: str) -> None:
    raft.persist()
    raft.voted_for = candidate_id
    raft.reset_election_timer()


def _store_blindly(raft: Raft, first_index: int, entries: tuple[Entry, ...]) -> None:
    if entries:
        raft.replace_from(first_index, entries)


def _commit_all(raft: Raft, leader_commit: int, last_new_index: int) -> None:
    raft.commit_index = max(raft.commit_index, min(leader_commit, raft.log.last_index))


def _has_role(raft: Raft, request_term: int, role: Role) -> bool:
    return raft.role is role


def _append_without_sync(files: Storage, file: Output, notes: storage.Notes) -> None:
    file.truncate(files._synced_bytes)
    file.write(storage._frame((notes, files._unsaved), files._synced_bytes))
    files._synced_bytes = file.size


def _unchecked(data: bytes, offset: int) -> bytes | None:
    start = offset + storage._FRAME.size
    if start > len(data):
        return None
    return data[start : start + storage._FRAME.unpack_from(data, offset)[1]]


def _ignore_errors(files: Storage, notes: storage.Notes) -> bool:
    _flush(files, notes)
    files.error = ""
    return True


def _delete_snapshot_first(files: Storage, index: int, term: int) -> None:
    files.remove(storage.snapshot_name(files.log.snapshot_index))
    _adopt(files, index, term)


def _confirm_at_once(quorum: Quorum) -> int:
    quorum.confirmed_round = _begin_round(quorum)
    return 0


def _refuse_held(output: HeldOutput) -> None:
    for batch in output._batches:
        for session, pieces, _ in batch.outputs:
            session.held_bytes, reader = 0, ReplyReader()
            reader.receive(b"".join(pieces))
            for _ in reader.replies() if hasattr(session.wire, "send") else ():
                session.wire.send(b"-READONLY This member is no longer the leader\r\n")
    output._batches.clear()
    output.size_bytes = 0


def _lead_on(quorum: Quorum) -> None:
    quorum.deadline_ms += quorum._raft.election_timeout_ms


SAFEGUARDS: Final = (
    Safeguard(
        "one-vote",
        "A member votes once in a term, or two candidates could each have a majority.",
        *(Raft, "why_no_vote", _vote_again),
    ),
    Safeguard(
        "saved-vote",
        "A vote is saved before it is sent, or a restart would allow a second one.",
        *(Raft, "vote_for", _vote_in_memory),
    ),
    Safeguard(
        "election-restriction",
        "Nobody votes for a log that is behind its own, or a leader could lack a committed entry.",
        *(Raft, "is_up_to_date", _always(True)),
        also=((PreVoting, "_why_not", _pre_vote_for_any_log),),
    ),
    Safeguard(
        "own-term",
        "Only the copies of an entry of the leader's term are counted (the paper's Figure 8).",
        *(Raft, "may_count_copies", _always(True)),
    ),
    Safeguard(
        "keep-matching",
        "A follower keeps matching entries, or a late request would delete acknowledged ones.",
        *(Raft, "store", _store_blindly),
    ),
    Safeguard(
        "commit-known",
        "A follower commits only entries that it has compared with the leader's.",
        *(Raft, "learn_commit", _commit_all),
    ),
    Safeguard(
        "current-reply",
        "A reply counts only in the term of its request.",
        *(Raft, "is_current", _has_role),
    ),
    Safeguard(
        "sync",
        "The log is synced before anything is sent, or a power cut would take back a promise.",
        *(Storage, "_append", _append_without_sync),
    ),
    Safeguard(
        "checksum",
        "Each record has a checksum, or a torn last one would keep the member from starting.",
        *(storage, "_payload", _unchecked),
    ),
    Safeguard(
        "full-disk",
        "A member that cannot write falls silent, or it would acknowledge what a restart loses.",
        *(Storage, "flush", _ignore_errors),
    ),
    Safeguard(
        "snapshot-order",
        "The old snapshot stays until the new log is in place, or a crash could leave neither.",
        *(Storage, "adopt", _delete_snapshot_first),
    ),
    Safeguard(
        "committed-snapshot",
        "A leader takes a snapshot only when all its effects are committed.",
        *(Service, "is_unsettled", property(_always(False))),  # type: ignore[arg-type]
    ),
    Safeguard(
        "opening-entry",
        "A new leader serves only after an entry of its own term is committed and applied.",
        *(Service, "_has_applied_opening_entry", _always(True)),
    ),
    Safeguard(
        "held-output",
        "A reply waits for the commit, or it could tell of a write that is then lost.",
        *(HeldOutput, "hold", lambda output, may_leave: _hold(output, _always(True))),
    ),
    Safeguard(
        "read-index",
        "A read waits for a majority, or a leader that has been replaced would answer it.",
        *(Quorum, "begin_round", _confirm_at_once),
    ),
    Safeguard(
        "unknown-outcome",
        "A deposed leader closes its clients. An error would deny a write that may still commit.",
        *(HeldOutput, "discard", _refuse_held),
    ),
    Safeguard(
        "rebuild",
        "A deposed leader builds its data anew, without the effects that were not committed.",
        *(Service, "_take_back_effects", _always(None)),
    ),
    Safeguard(
        "recovery",
        "A member without its files does not vote until it has caught up.",
        *(Recovery, "_decide", lambda recovery: recovery._finish(is_new_group=True)),
    ),
    Safeguard(
        "pre-vote",
        "A member asks before it starts a term, or one that hears no leader would depose it.",
        *(PreVoting, "on_election_timeout", lambda voting: voting._raft.on_election_timeout()),
    ),
    Safeguard(
        "check-quorum",
        "A leader without a majority steps down, or its clients would wait for ever.",
        *(Quorum, "on_deadline", _lead_on),
    ),
    Safeguard(
        "backpressure",
        "Commands wait while too much is uncommitted, or slow followers would exhaust the memory.",
        *(Service, "_is_congested", _always(False)),
    ),
)
