"""Figure 2's rules on terms, votes, roles and timers, each as a check of one call.

For each variable, the rules say both when it must change and that it changes at no other time.
Where the paper leaves a choice, a comment names the design that needs it.
"""

from typing import Final

from pyredis.course.exercises.algorithms.raft.rule import (
    HOLDS,
    UNTESTED,
    Critical,
    RuleVerdict,
    Topic,
    holds_if,
    rule,
)
from pyredis.course.exercises.algorithms.raft.step import Evidence, Step
from pyredis.raft.messages import AppendEntries, AppendEntriesReply, RequestVote
from pyredis.raft.rules import Role

ELECTIONS_COMPARED: Final = 16  # This many elections show whether timeouts are random.
_SPREAD_MIN: Final = 0.05  # the least spread of their timeouts, as a share of the election timeout
_DIFFERENT_MIN: Final = 4  # the least number of distinct values among their timeouts


def _may_ignore_candidate(step: Step, evidence: Evidence) -> bool:
    """Return whether the member may stick to a leader that it has just heard (section 6)."""
    silence_ms = step.now_ms - evidence.leader_heard_ms
    return isinstance(step.request, RequestVote) and silence_ms <= step.timeout_ms


def _may_resign(step: Step, evidence: Evidence) -> bool:
    """Return whether a leader may step down because no majority answers (dissertation, 6.2)."""
    since_ms = step.now_ms - step.timeout_ms // 2
    answers = sum(time_ms > since_ms for time_ms in evidence.term.answered_ms.values())
    # In on_command it is too late, since the server has already executed the command.
    is_occasion = step.call.method in ("on_heartbeat_timeout", "on_append_entries_reply")
    return step.before.role is Role.LEADER and is_occasion and 1 + answers < step.majority


def _agrees(step: Step) -> bool:
    """Return whether the member grants a vote or acknowledges entries, in whatever term."""
    return bool(step.granted) or (isinstance(step.reply, AppendEntriesReply) and step.reply.success)


def _is_up_to_date(request: RequestVote, step: Step) -> bool:
    log = step.log_before
    return (request.last_log_term, request.last_log_index) >= (log.last_term, log.last_index)


def _earlier_vote(request: RequestVote, step: Step) -> str | None:
    return step.before.voted_for if request.term == step.before.current_term else None


# Terms


@rule(Topic.ELECTIONS, "Figure 2, All Servers; 5.1")
def later_term(step: Step, evidence: Evidence) -> RuleVerdict:
    """A member that sees a later term in any request or reply enters that term as a follower.
    Otherwise, its term changes only when it starts an election.
    """
    if step.call.method == "on_election_timeout":
        return UNTESTED
    seen = step.seen_term
    old, new = step.before.current_term, step.after.current_term
    if new < old:
        return Critical(f"goes back from term {old} to term {new}")
    if new > old and step.after.role is not Role.FOLLOWER:
        return Critical(f"enters term {new} as a {step.after.role.value}, and not as a follower")
    if seen is None or seen <= old:
        return UNTESTED if new == old else f"goes from term {old} to term {new} without a reason"
    if new == old and not step.granted and _may_ignore_candidate(step, evidence):
        return UNTESTED
    if new != seen:
        reason = f"sees the later term {seen}, but is then a {step.after.role.value} in term {new}"
        return Critical(reason) if _agrees(step) else reason
    return HOLDS


@rule(Topic.ELECTIONS, "Figure 2, step 1 of both receivers; 5.1")
def earlier_term(step: Step, evidence: Evidence) -> RuleVerdict:
    """A request of an earlier term is refused. Each reply has the member's current term."""
    if step.request is None or step.reply is None:
        return UNTESTED
    term = step.after.current_term
    is_earlier = step.request.term < step.before.current_term
    if is_earlier and _agrees(step):
        return Critical(f"is in term {term}, but accepts a request of term {step.request.term}")
    if step.reply.term != term:
        return f"is in term {term}, but replies with term {step.reply.term}"
    return holds_if(is_earlier)


@rule(Topic.LATE_MESSAGES, "5.1")
def late_reply(step: Step, evidence: Evidence) -> RuleVerdict:
    """A reply to a request of an earlier term counts as neither a vote nor an acknowledgment."""
    response = step.response
    if not response or not step.keeps_term or response.request.term == step.before.current_term:
        return UNTESTED
    if step.becomes_leader or (
        step.stays_leader and step.after.match_index != step.before.match_index
    ):
        request = f"its request of term {response.request.term}"
        return Critical(f"is in term {step.after.current_term}, but counts the reply to {request}")
    return holds_if(step.before.role is not Role.FOLLOWER)


# Votes


@rule(Topic.ELECTIONS, "Figure 2, State and RequestVote; 5.2")
def one_vote(step: Step, evidence: Evidence) -> RuleVerdict:
    """A member votes for at most one candidate in a term. ``voted_for`` names that candidate until
    the term ends, and is None in a new term.
    """
    if step.call.method == "on_election_timeout":
        return UNTESTED
    term, vote = step.after.current_term, step.after.voted_for
    earlier = step.before.voted_for if step.keeps_term else None
    if request := step.granted:
        if earlier not in (None, request.candidate_id):
            return Critical(
                f"votes for {request.candidate_id} in term {term}, after its vote for {earlier}"
            )
        if vote != request.candidate_id:
            return Critical(f"grants its vote to {request.candidate_id}, but voted_for is {vote}")
        return HOLDS
    if vote == earlier:
        return UNTESTED
    if earlier is not None:
        return Critical(
            f"has voted for {earlier} in term {term}, but sets voted_for to {vote} in that term"
        )
    if step.from_leader and vote == step.from_leader.leader_id:
        return UNTESTED  # An unused vote may go to the winner.
    return f"has granted no vote in term {term}, but voted_for is {vote}"


@rule(Topic.REPLICATION, "Figure 2, RequestVote, step 2; 5.4.1")
def election_restriction(step: Step, evidence: Evidence) -> RuleVerdict:
    """A candidate whose log is less up to date gets no vote. The log with the later last term
    is more up to date. If the last terms are equal, the longer log is.
    """
    request = step.granted
    if request and not _is_up_to_date(request, step):
        theirs = f"entry {request.last_log_index} of term {request.last_log_term}"
        own = f"entry {step.log_before.last_index} of term {step.log_before.last_term}"
        return Critical(
            f"votes for a log that ends with {theirs}, although its own ends with {own}"
        )
    return holds_if(request and step.log.last_index)


@rule(Topic.ELECTIONS, "Figure 2, RequestVote, step 2; 5.4.1")
def grant_vote(step: Step, evidence: Evidence) -> RuleVerdict:
    """A candidate whose log is at least as up to date gets the member's vote, unless the member
    has voted for another candidate in that term.
    """
    request = step.request
    if not isinstance(request, RequestVote) or request.term < step.before.current_term:
        return UNTESTED
    vote = _earlier_vote(request, step)
    if vote not in (None, request.candidate_id) or not _is_up_to_date(request, step):
        return UNTESTED
    if step.granted:
        return HOLDS
    is_decided = request.term == step.before.current_term and step.before.leader_id is not None
    if is_decided or _may_ignore_candidate(step, evidence):
        return UNTESTED
    return (
        f"refuses {request.candidate_id}, whose log is at least as up to date, although it has "
        f"voted for {vote or 'nobody'} in term {request.term}"
    )


# Roles


@rule(Topic.ELECTIONS, "Figure 2, Candidates; 5.2")
def start_election(step: Step, evidence: Evidence) -> RuleVerdict:
    """At an election timeout, a member becomes a candidate in the next term, votes for itself, and
    asks each peer for its vote.
    """
    if step.call.method != "on_election_timeout":
        return UNTESTED
    after, term = step.after, step.before.current_term + 1
    if after.role is Role.LEADER and after.current_term == term:
        return Critical(
            f"leads term {term} at once, although no peer can have voted in that term yet"
        )
    if after.role is not Role.FOLLOWER and after.current_term < term:
        return Critical(f"stands in term {after.current_term}, and not in the new term {term}")
    if after.role is not Role.CANDIDATE or after.current_term != term:
        return (
            f"is a {after.role.value} in term {after.current_term}, not a candidate in term {term}"
        )
    if after.voted_for != step.me:
        return Critical(f"starts an election, but voted_for is {after.voted_for}")
    asked = [send.peer for send in step.sends if isinstance(send.request, RequestVote)]
    if missing := [peer for peer in step.peers if peer not in asked]:
        return f"sends no RequestVote to {', '.join(missing)}"
    return HOLDS


@rule(Topic.ELECTIONS, "Figure 2, RequestVote, Arguments")
def vote_request(step: Step, evidence: Evidence) -> RuleVerdict:
    """Only a candidate sends RequestVote, with its term, its ID and the end of its log."""
    requests = [send.request for send in step.sends if isinstance(send.request, RequestVote)]
    for request in requests:
        if step.after.role is not Role.CANDIDATE:
            return f"sends RequestVote as a {step.after.role.value}"
        true = RequestVote(
            step.after.current_term, step.me, step.log.last_index, step.log.last_term
        )
        for name, sent, expected in zip(RequestVote._fields, request, true, strict=True):
            if sent != expected:
                reason = f"sends RequestVote with {name}={sent} instead of {expected}"
                return Critical(reason) if _claims_too_much(request, true) else reason
    return holds_if(requests)


def _claims_too_much(sent: RequestVote, true: RequestVote) -> bool:
    """Return whether a request could win a vote that the true request would not win."""
    if sent.term != true.term or sent.candidate_id != true.candidate_id:
        return True
    return (sent.last_log_term, sent.last_log_index) > (true.last_log_term, true.last_log_index)


@rule(Topic.ELECTIONS, "Figure 2, Candidates; 5.2")
def win_election(step: Step, evidence: Evidence) -> RuleVerdict:
    """A candidate becomes the leader exactly when a majority of different members, including
    itself, has granted its requests of the current term.
    """
    has_majority = len(step.votes) >= step.majority
    if step.becomes_leader and step.before.role is Role.FOLLOWER:
        return Critical("becomes the leader, although it was a follower and not a candidate")
    if step.becomes_leader and not has_majority:
        return Critical(f"becomes the leader with only {_tally(step)}")
    if step.after.role is Role.CANDIDATE and step.response and has_majority:
        return Critical(f"stays a candidate with {_tally(step)}")
    return holds_if(step.becomes_leader)


def _tally(step: Step) -> str:
    votes = f"{len(step.votes)} of {len(step.peers) + 1} votes"
    return f"{votes} in term {step.after.current_term} ({', '.join(sorted(step.votes))})"


@rule(Topic.ELECTIONS, "Figure 2, Candidates; Figure 4")
def step_down(step: Step, evidence: Evidence) -> RuleVerdict:
    """Within a term, a member becomes a follower when the leader of that term sends AppendEntries,
    or the driver calls ``become_follower``. No other message takes its role away.
    """
    old, new = step.before.role, step.after.role
    if not step.keeps_term or step.call.method == "on_election_timeout":
        return UNTESTED
    if step.from_leader or step.call.method == "become_follower":
        if new is not Role.FOLLOWER:
            return f"is a {new.value} afterwards, and not a follower"
        return holds_if(old is not Role.FOLLOWER)
    if new is old or step.becomes_leader:
        return UNTESTED
    if new is Role.FOLLOWER and (_may_resign(step, evidence) or _has_lost(step, evidence)):
        return UNTESTED
    return f"turns from a {old.value} into a {new.value} within term {step.after.current_term}"


def _has_lost(step: Step, evidence: Evidence) -> bool:
    """Return whether so many peers have refused a candidate that it may as well give up."""
    possible_votes = len(step.peers) + 1 - len(evidence.term.refusers)
    return step.before.role is Role.CANDIDATE and possible_votes < step.majority


@rule(Topic.ELECTIONS, "Figure 2, AppendEntries, leaderId; 8")
def known_leader(step: Step, evidence: Evidence) -> RuleVerdict:
    """``leader_id`` names the leader of the current term, also on that leader. It is None until
    the member has heard from a leader in this term, and after ``become_follower``.
    """
    is_reset = step.call.method == "become_follower" or step.before.role is Role.LEADER
    known = step.before.leader_id if step.keeps_term and not is_reset else None
    expected = known
    if step.after.role is Role.LEADER:
        expected = step.me
    elif request := step.from_leader:
        expected = request.leader_id
        if not step.accepted and step.after.leader_id == known:
            return UNTESTED  # A follower may wait until the logs match.
    if step.after.leader_id != expected:
        return f"has the leader_id {step.after.leader_id} instead of {expected}"
    return holds_if(expected)


@rule(Topic.ELECTIONS, "Figure 2, Leaders; 5.2")
def heartbeats(step: Step, evidence: Evidence) -> RuleVerdict:
    """A leader sends AppendEntries to each peer as soon as it is elected, and at each heartbeat
    timeout. It may skip a peer that it has sent a request to within half an election timeout.
    """
    is_due = step.stays_leader and step.call.method == "on_heartbeat_timeout"
    if not is_due and not step.becomes_leader:
        return UNTESTED
    since_ms = step.now_ms - step.timeout_ms // 2
    served = [peer for peer, time_ms in evidence.term.sent_ms.items() if time_ms >= since_ms]
    if missing := [peer for peer in step.peers if peer not in served]:
        return f"leads, but sends no AppendEntries to {', '.join(missing)}"
    return holds_if(is_due)


@rule(Topic.ELECTIONS, "Figure 2, AppendEntries, Arguments")
def append_request(step: Step, evidence: Evidence) -> RuleVerdict:
    """Only a leader sends AppendEntries. The request has the leader's term and ID, the index and
    term of an entry in the leader's log, and entries that follow that entry. Its
    ``leader_commit`` is at most the leader's commit index.
    """
    requests = [send.request for send in step.sends if isinstance(send.request, AppendEntries)]
    for request in requests:
        if flaw := _flaw_of(request, step):
            return Critical(f"sends AppendEntries {flaw}")
    return holds_if(requests)


def _flaw_of(request: AppendEntries, step: Step) -> str:
    after, log = step.after, step.log
    index = request.prev_log_index
    if after.role is not Role.LEADER:
        return f"as a {after.role.value}"
    if request.term != after.current_term:
        return f"with term={request.term} in term {after.current_term}"
    if request.leader_id != step.me:
        return f"with leader_id={request.leader_id}"
    if request.leader_commit > after.commit_index:
        return f"with leader_commit={request.leader_commit}, but has committed {after.commit_index}"
    if index < log.base_index:
        return ""  # The server sends its snapshot in place of this request.
    if index > log.last_index:
        return f"with prev_log_index={index}, but its log ends at {log.last_index}"
    if request.prev_log_term != log.term_at(index):
        truth = f"its entry {index} has term {log.term_at(index)}"
        return f"with prev_log_term={request.prev_log_term}, but {truth}"
    if request.entries != log.after(index, len(request.entries)):
        return f"with entries that are not those after prev_log_index={index} in its log"
    return ""


# The election timer


def _reason_to_reset(step: Step) -> str:
    """Return why the call must reset the election timer, or ""."""
    if step.call.method == "reset_election_timer":
        return "is told to reset its timer"
    if step.call.method == "on_election_timeout":
        return "starts an election"
    if step.from_leader:
        return "hears the leader of its term"
    if step.granted and _earlier_vote(step.granted, step) is None:
        return "grants a vote"
    return ""


@rule(Topic.ELECTIONS, "Figure 2, Followers and Candidates; 5.2")
def reset_timer(step: Step, evidence: Evidence) -> RuleVerdict:
    """The deadline is set to one to two election timeouts from now when a member starts an
    election, grants a vote, gets AppendEntries from the current leader (even if the logs do not
    match), or stops leading.
    """
    if step.after.role is Role.LEADER:
        return UNTESTED
    wait_ms = step.after.election_deadline_ms - step.now_ms
    is_moved = step.after.election_deadline_ms != step.before.election_deadline_ms
    shortest_ms, longest_ms = step.timeout_ms, 2 * step.timeout_ms
    reason = _reason_to_reset(step)
    if not reason and step.before.role is Role.LEADER:
        reason = "stops leading"
        # A leader may instead keep its timer running, and reset it with each heartbeat.
        shortest_ms -= step.now_ms - evidence.heartbeat_ms
    if not reason and not is_moved:
        return UNTESTED
    if shortest_ms <= wait_ms <= longest_ms:
        return holds_if(step.request)
    # The driver does not read a leader's deadline, so only a deadline in the past proves that the
    # timer was not reset.
    if not is_moved or (step.before.role is Role.LEADER and wait_ms < 0):
        return f"{reason}, but does not reset its election timer"
    allowed = f"{step.timeout_ms} to {longest_ms} ms"
    return (
        f"{reason or 'sets its timer'}, but its deadline is then in {wait_ms} ms, not in {allowed}"
    )


@rule(Topic.ELECTIONS, "Figure 2, Followers; 5.2")
def keep_timer(step: Step, evidence: Evidence) -> RuleVerdict:
    """No other message moves the deadline of a member that keeps its role: not a refused
    candidate, not a former leader, and not a later term by itself. Otherwise a member that cannot
    win could keep all others from trying.
    """
    role = step.after.role
    if role is Role.LEADER or role is not step.before.role or step.seen_term is None:
        return UNTESTED
    if step.from_leader or step.granted:
        return UNTESTED
    if step.after.election_deadline_ms != step.before.election_deadline_ms:
        return "resets its election timer, although it neither grants a vote nor hears its leader"
    return holds_if(not step.keeps_term)


@rule(Topic.ELECTIONS, "5.2")
def random_timeout(step: Step, evidence: Evidence) -> RuleVerdict:
    """Timeouts are random, also on a follower. A member draws a new timeout at least for each
    election that it starts, from enough distinct values to resolve split votes.
    """
    waits_ms = list(evidence.waits_ms[step.call.method].values())[-ELECTIONS_COMPARED:]
    if len(waits_ms) < ELECTIONS_COMPARED:
        return UNTESTED
    values = sorted(set(waits_ms))
    if len(values) < _DIFFERENT_MIN or values[-1] - values[0] < _SPREAD_MIN * step.timeout_ms:
        listed = ", ".join(map(str, values))
        return f"has chosen no timeout but {listed} ms in the course of {len(waits_ms)} elections"
    return holds_if(not step.keeps_term)


CHECKS: Final = (
    later_term,
    earlier_term,
    late_reply,
    start_election,
    vote_request,
    one_vote,
    election_restriction,
    grant_vote,
    win_election,
    step_down,
    known_leader,
    heartbeats,
    append_request,
    reset_timer,
    keep_timer,
    random_timeout,
)
"""Causes precede their effects, since a report names the first rule that a call breaks."""
