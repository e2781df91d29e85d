"""Figure 2's rules on logs, commits and saving, each as a check of one call.

They leave open when a leader sends which entries, so ``next_index`` is checked only by its results.
"""

from typing import Final

from pyredis.course.exercises.algorithms.raft.library import common_length
from pyredis.course.exercises.algorithms.raft.rule import (
    HOLDS,
    UNTESTED,
    Critical,
    RuleVerdict,
    Topic,
    holds_if,
    rule,
)
from pyredis.course.exercises.algorithms.raft.step import Disk, Evidence, Step, last_new_index
from pyredis.raft.messages import AppendEntries, Entry
from pyredis.raft.rules import Role

# A follower's log


@rule(Topic.REPLICATION, "Figure 2, AppendEntries, step 2; 5.3")
def consistency_check(step: Step, evidence: Evidence) -> RuleVerdict:
    """AppendEntries of the current leader, with or without entries, succeeds exactly if the log
    has an entry at ``prev_log_index`` with the term ``prev_log_term``.
    """
    request = step.from_leader
    if request is None:
        return UNTESTED
    is_match = step.log_before.has(request.prev_log_index, request.prev_log_term)
    entry = f"entry {request.prev_log_index} of term {request.prev_log_term}"
    if step.accepted and not is_match:
        return Critical(f"replies with success, although its log has no {entry}")
    if is_match and not step.accepted:
        return f"refuses its leader's request, although its log matches at {entry}"
    return holds_if(not is_match)


def _first_missing_index(request: AppendEntries, step: Step) -> int | None:
    """Return the index of the first of a request's entries that the member did not have."""
    for index, entry in enumerate(request.entries, request.prev_log_index + 1):
        if not step.log_before.has(index, entry.term):
            return index
    return None


@rule(Topic.REPLICATION, "Figure 2, AppendEntries, steps 3 and 4; 5.3")
def store_entries(step: Step, evidence: Evidence) -> RuleVerdict:
    """A follower deletes an entry that conflicts with a new one (same index, other term) and all
    that follow it. It then appends the entries that it lacks.
    """
    request = step.accepted
    if request is None or (index := _first_missing_index(request, step)) is None:
        return UNTESTED
    missing = request.entries[index - request.prev_log_index - 1 :]
    if step.log != step.log_before.replaced_from(index, missing):
        return Critical(
            f"should keep its log before index {index}, and from there on have only the request's "
            f"entries, up to index {last_new_index(request)}"
        )
    return holds_if(index <= step.log_before.last_index)


@rule(Topic.REPLICATION, "Figure 2, AppendEntries, step 3; Figure 3")
def keep_entries(step: Step, evidence: Evidence) -> RuleVerdict:
    """Only new entries of the leader, or ``on_command``, change a log. A request whose entries the
    follower already has deletes nothing, since it may be older than the entries after them. A
    leader may also begin its term with ``Entry(term, b"")`` (section 8).
    """
    accepted = step.accepted
    old, new = step.log_before, step.log
    if new == old:
        return holds_if(accepted and last_new_index(accepted) < old.last_index)
    if step.call.method == "on_command" or (accepted and _first_missing_index(accepted, step)):
        return UNTESTED
    request = step.from_leader
    is_mismatch = request and not old.has(request.prev_log_index, request.prev_log_term)
    if request and is_mismatch and new == old.replaced_from(request.prev_log_index):
        return UNTESTED  # The entry at prev_log_index conflicts too, and may be deleted.
    index = old.base_index + common_length(old.entries, new.entries) + 1
    if index <= old.last_index:
        return Critical(
            f"deletes its entry {index}, which conflicts with no entry that it has accepted"
        )
    term = step.after.current_term
    if step.after.role is Role.LEADER and old.last_term != term:
        if new.entries == (*old.entries, Entry(term, b"")):
            return UNTESTED
        return Critical(f'begins its term with something other than one Entry({term}, b"")')
    return Critical(
        f"appends an entry at index {index}, where neither a leader nor a client has put one"
    )


@rule(Topic.REPLICATION, "Figure 2, State, commitIndex")
def commit_grows(step: Step, evidence: Evidence) -> RuleVerdict:
    """``commit_index`` never decreases. Beware of step 5 of AppendEntries: taken literally, its
    minimum lowers the index if a request ends before the entries that are committed.
    """
    old, new = step.before.commit_index, step.after.commit_index
    if new < old:
        return f"lowers its commit_index from {old} to {new}"
    return holds_if(old and step.accepted)


@rule(Topic.REPLICATION, "Figure 2, AppendEntries, step 5")
def follower_commit(step: Step, evidence: Evidence) -> RuleVerdict:
    """After a success, a follower commits up to ``leader_commit``, but only as far as its log is
    known to match the leader's: up to ``prev_log_index + len(entries)``.
    """
    if step.after.role is Role.LEADER:
        return UNTESTED
    index, term = step.after.commit_index, evidence.term
    if request := step.accepted:
        due = min(request.leader_commit, last_new_index(request))
        if index < due:
            return f"learns that entry {due} is committed, but its commit_index is {index}"
    if index <= step.before.commit_index:
        return UNTESTED
    if index > term.leader_commit:
        return Critical(
            f"commits entry {index}, but the leader of its term has announced {term.leader_commit}"
        )
    # Earlier requests of this term prove a match too, and so does an entry of this term.
    has_own_term = step.log.last_term == step.after.current_term
    matched = step.log.last_index if has_own_term else term.accepted_index
    if index > matched:
        return Critical(
            f"commits entry {index}, but its log is known to match only up to index {matched}"
        )
    return HOLDS


# The leader


@rule(Topic.REPLICATION, "Figure 2, Leaders; 5.3")
def append_command(step: Step, evidence: Evidence) -> RuleVerdict:
    """A leader appends each command to its log as one entry of its term, whatever its bytes are."""
    if step.call.method != "on_command":
        return UNTESTED
    entry = Entry(step.before.current_term, step.call.arguments[0])
    if step.log.entries != (*step.log_before.entries, entry):
        index = step.log_before.last_index + 1
        return Critical(
            f"should add only entry {index} to its log, with term {entry.term} and this command"
        )
    return HOLDS


@rule(Topic.REPLICATION, "Figure 2, State on leaders")
def new_leader(step: Step, evidence: Evidence) -> RuleVerdict:
    """After each election, ``match_index`` is 0 for each peer, and ``next_index`` follows the
    leader's last entry, so its first requests name that entry.
    """
    if not step.becomes_leader:
        return UNTESTED
    for peer, index in step.after.match_index.items():
        if index:
            return Critical(f"begins to lead with a match_index of {index} for {peer}")
    last_index = step.log_before.last_index
    allowed = (last_index, step.log.last_index)  # They differ if it has added an empty entry.
    for peer, request in step.sends:
        if isinstance(request, AppendEntries) and request.prev_log_index not in allowed:
            return (
                f"begins with prev_log_index={request.prev_log_index} for {peer}, not {last_index}"
            )
    return holds_if(last_index)


@rule(Topic.REPLICATION, "Figure 2, Leaders; 5.3")
def record_match(step: Step, evidence: Evidence) -> RuleVerdict:
    """A success raises the peer's ``match_index`` to ``prev_log_index + len(entries)`` of the
    request that it answers, if that is of the current term. Nothing else raises it.
    """
    if not step.stays_leader:
        return UNTESTED
    for peer, index in step.after.match_index.items():
        proven = evidence.term.acknowledged[peer]
        if index > proven and index > step.before.match_index[peer]:
            return Critical(
                f"sets match_index to {index} for {peer}, which has confirmed {proven} in this term"
            )
    # A leader may ignore replies that are out of order, and replies to mere heartbeats.
    if not (step.response and evidence.is_awaited_reply and step.acknowledged_index):
        return UNTESTED
    peer, request, _ = step.response
    index = step.after.match_index[peer]
    if index >= step.acknowledged_index:
        return HOLDS
    if isinstance(request, AppendEntries) and request.entries:
        return f"learns that {peer} has entry {step.acknowledged_index}, but match_index is {index}"
    return UNTESTED


@rule(Topic.LATE_MESSAGES, "Figure 2, State, matchIndex")
def match_grows(step: Step, evidence: Evidence) -> RuleVerdict:
    """``match_index`` never decreases within a term, in whatever order the replies arrive."""
    if not step.stays_leader:
        return UNTESTED
    for peer, old in step.before.match_index.items():
        if step.after.match_index[peer] < old:
            return f"lowers the match_index for {peer} from {old} to {step.after.match_index[peer]}"
    is_late = step.response and not evidence.is_awaited_reply
    return holds_if(is_late and any(step.before.match_index.values()))


def _holders(index: int, step: Step, evidence: Evidence) -> list[str]:
    """Return the members that a leader knows to have its entry at an index."""
    peers = [peer for peer in step.peers if evidence.term.acknowledged[peer] >= index]
    return [step.me, *peers] if index <= step.log.last_index else []


def _majority_index(step: Step) -> int:
    """Return the last entry that a majority has, according to a leader's ``match_index``."""
    indexes = sorted([step.log.last_index, *step.after.match_index.values()], reverse=True)
    return indexes[step.majority - 1]


@rule(Topic.REPLICATION, "Figure 2, Leaders, the last rule; 5.3")
def leader_commit(step: Step, evidence: Evidence) -> RuleVerdict:
    """A leader commits an entry of its term once a majority, including itself, has stored it: never
    earlier, and at the latest at the next heartbeat timeout.
    """
    if step.after.role is not Role.LEADER:
        return UNTESTED
    index, size = step.after.commit_index, len(step.peers) + 1
    has_advanced = index > step.before.commit_index
    if has_advanced and (copies := len(_holders(index, step, evidence))) < step.majority:
        return Critical(
            f"commits entry {index}, which only {copies} of {size} members are known to have"
        )
    if step.call.method == "on_heartbeat_timeout":
        due = _majority_index(step)
        if index < due and step.log.term_at(due) == step.after.current_term:
            copies = len(_holders(due, step, evidence))
            return f"has still not committed entry {due}, which {copies} of {size} members have"
    return holds_if(has_advanced)


@rule(Topic.LATE_MESSAGES, "Figure 8; 5.4.2")
def own_term(step: Step, evidence: Evidence) -> RuleVerdict:
    """A majority of copies does not commit an entry of an earlier term. Such an entry is committed
    together with a later one of the leader's own term.
    """
    index, term = step.after.commit_index, step.after.current_term
    if step.after.role is not Role.LEADER or index <= step.before.commit_index:
        return UNTESTED
    if step.log.term_at(index) == term:
        return holds_if(step.log.term_at(step.before.commit_index + 1) != term)
    if len(_holders(index, step, evidence)) == len(step.peers) + 1:
        return UNTESTED  # Section 5.4.2 notes that an entry on every member is safe.
    return Critical(
        f"leads term {term}, and commits up to entry {index} of term {step.log.term_at(index)}"
    )


# Saving


def _reason_to_save(step: Step) -> str:
    """Return what a call does that requires its state to be saved, or ""."""
    if step.reply:
        return "replies"
    if step.sends:
        return "sends a request"
    # A wrong write could take back what earlier messages have promised.
    former_state = Disk(step.before.current_term, step.before.voted_for, step.log_before)
    if step.has_saved and step.disk != former_state:
        return "ends the call"
    return ""


@rule(Topic.PERSISTENCE, "Figure 2, Persistent state")
def save_term(step: Step, evidence: Evidence) -> RuleVerdict:
    """A call that replies, sends or saves ends with ``current_term`` saved."""
    action, term = _reason_to_save(step), step.after.current_term
    if action and step.disk.current_term != term:
        return Critical(
            f"{action} in term {term}, but persist has last saved term {step.disk.current_term}"
        )
    return holds_if(action and not step.keeps_term)


@rule(Topic.PERSISTENCE, "Figure 2, Persistent state")
def save_vote(step: Step, evidence: Evidence) -> RuleVerdict:
    """A call that replies, sends or saves ends with ``voted_for`` saved."""
    action, vote = _reason_to_save(step), step.after.voted_for
    if action and step.disk.voted_for != vote:
        return Critical(
            f"{action} with voted_for={vote}, but persist has last saved {step.disk.voted_for}"
        )
    return holds_if(step.granted)


@rule(Topic.PERSISTENCE, "Figure 2, Persistent state")
def save_log(step: Step, evidence: Evidence) -> RuleVerdict:
    """A call that replies, sends or saves ends with the log saved."""
    action = _reason_to_save(step)
    if action and step.disk.log != step.log:
        index = step.log.base_index + common_length(step.disk.log.entries, step.log.entries) + 1
        return Critical(
            f"{action}, but has not called persist since its log changed at index {index}"
        )
    return holds_if(action and step.log != step.log_before)


@rule(Topic.PERSISTENCE, "Figure 2, State; Figure 4")
def restart(step: Step, evidence: Evidence) -> RuleVerdict:
    """A member starts as a follower, with the term, the vote and the log that it has saved."""
    if not step.is_first:
        return UNTESTED
    for name in ("role", "current_term", "voted_for", "commit_index"):
        expected, found = getattr(step.before, name), getattr(step.after, name)
        if found != expected:
            return Critical(f"leaves __init__ with {name}={found} instead of {expected}")
    if step.log != step.log_before:
        return Critical("changes its log as it starts")
    return holds_if(step.before.voted_for == step.me)


CHECKS: Final = (
    consistency_check,
    store_entries,
    keep_entries,
    commit_grows,
    follower_commit,
    append_command,
    new_leader,
    record_match,
    match_grows,
    leader_commit,
    own_term,
    save_term,
    save_vote,
    save_log,
)
"""All checks except ``restart``, which is applied even before the rules on elections."""
