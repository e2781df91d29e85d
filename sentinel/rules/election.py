"""Leader election: the Sentinels choose at most one of them per epoch to run the failover.

An *epoch* numbers an election, like a term in Raft. A Sentinel that sees ODOWN becomes a candidate
in a new epoch and asks its peers for votes. Each Sentinel has one vote per group and epoch, and
gives it to the first candidate that asks.

Each Sentinel keeps the largest epoch that it has seen as its *current epoch*. ``epochs.begin``
raises that for an election of our own, and ``epochs.advance`` when a request has a larger one.

At each tick, a candidate calls ``cast_own_vote`` and then ``tally`` (from ``failover.py``). It has
won as soon as the tally has ``votes_needed`` votes for it, and it gives up after a timeout.

An *attempt* is an election and, if the candidate wins, the failover that follows. A Sentinel that
has started an attempt, or voted for another's, starts no new one for twice ``failover-timeout``
(6 minutes by default), even if that attempt fails.

Redis: ``sentinelStartFailoverIfNeeded``, ``sentinelVoteLeader``, ``sentinelGetLeader``.
"""

from functools import partial
from typing import Any

from pyredis.base.quorum import majority
from pyredis.sentinel.model import events
from pyredis.sentinel.model.failover import Mode, Transition
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Peer
from pyredis.sentinel.model.votes import NO_CANDIDATE, Refusal, Tally, Vote, is_down_reply
from pyredis.sentinel.rules import detection, epochs

DESYNC_MS = 1000  # the largest random addition to a wait, so that retries do not collide


# 1. Becoming a candidate


def next_attempt_ms(group: Group) -> int:
    """Return the earliest time at which this Sentinel may become a candidate."""
    if group.last_attempt_ms is None:
        return 0
    return group.last_attempt_ms + 2 * group.settings.failover_timeout_ms


def _postpone_next_attempt(group: Group, now_ms: int) -> None:
    # The attempt is dated a random time later, so that the retries of two Sentinels do not collide.
    group.last_attempt_ms = now_ms + group.shared.rng.randrange(DESYNC_MS)


def start_if_needed(group: Group, now_ms: int) -> None:
    """Become a candidate if the primary is ODOWN. Redis: ``sentinelStartFailoverIfNeeded``."""
    if group.odown_since_ms is None or group.failover.is_active:
        return
    if now_ms < next_attempt_ms(group):  # The leader that we voted for may still be at work.
        group.log_delay(now_ms, next_attempt_ms(group))
        return
    start(group, now_ms, Mode.AUTOMATIC)
    ask_peers(group, now_ms, at_once=True)


def start(group: Group, now_ms: int, mode: Mode) -> None:
    """Become a candidate in a new epoch. Redis: ``sentinelStartFailover``.

    ``mode`` tells whether ODOWN or an operator's SENTINEL FAILOVER is the cause.
    """
    attempt = group.failover
    attempt.mode = mode
    attempt.started_ms = now_ms
    attempt.old_primary = group.primary
    attempt.epoch = attempt.first_epoch = new_epoch(group)
    epochs.begin(group, attempt.epoch)
    _postpone_next_attempt(group, now_ms)
    primary = group.as_member(group.primary)
    voters = count_voters(group)
    needed = votes_needed(voters, group.settings.quorum)
    group.emit(events.ElectionStarted(group.name, attempt.epoch, mode, primary, voters, needed))
    group.change_state(now_ms, Transition.STARTED)


def new_epoch(group: Group) -> int:
    """Return an unused epoch, so that votes for an earlier attempt do not count for this one."""
    return group.shared.current_epoch + 1


# 2. Asking the peers


def ask_peers(group: Group, now_ms: int, *, at_once: bool = False) -> None:
    """While the primary is SDOWN, ask each peer whether it agrees, a second after its last answer.

    Redis: ``sentinelAskMasterStateToOtherSentinels``.
    """
    if group.primary.is_down:
        for peer in group.peers.values():
            if at_once or now_ms - peer.answered_ms >= group.shared.periods.ask_ms:
                ask(group, now_ms, peer)


def ask(group: Group, now_ms: int, peer: Peer) -> None:
    """Ask a peer whether it sees the primary as down. A candidate's question also requests a vote.

    The command is ``SENTINEL IS-MASTER-DOWN-BY-ADDR host port epoch candidate``.
    """
    if not peer.link.is_open or peer.link.is_overloaded:
        return
    # We request votes until we have promoted a replica. ``NO_CANDIDATE`` is "*", and requests none.
    candidate = group.my_id if group.failover.is_undecided else NO_CANDIDATE
    epoch = group.shared.current_epoch
    peer.asked_ms = now_ms
    peer.asked_epoch = 0 if candidate == NO_CANDIDATE else epoch
    arguments = group.host_of(group.primary), str(group.primary.port), str(epoch), candidate
    on_reply = partial(_on_reply, group, peer, peer.asked_epoch)
    peer.link.request("SENTINEL", "is-master-down-by-addr", *arguments, on_reply=on_reply)


def _on_reply(group: Group, peer: Peer, epoch: int, now_ms: int, reply: Any) -> None:
    """Record a peer's answer to ``ask``."""
    if not is_down_reply(reply):
        return
    is_down, voted_for, vote_epoch = reply
    peer.answered_ms = now_ms
    peer.reports_sdown = is_down == 1
    group.record_peer_vote(peer, epoch, Vote(voted_for.decode("latin-1"), vote_epoch))
    group.schedule_rules()


# 3. Voting


def why_refused(last: Vote, current_epoch: int, epoch: int) -> Refusal | None:
    """Return why a voter whose previous vote is ``last`` refuses one in ``epoch``, or None."""
    if epoch <= last.epoch:  # Two votes in one epoch could make two majorities.
        return Refusal.ALREADY_VOTED
    if epoch < current_epoch:  # The candidate has missed a later election.
        return Refusal.STALE_EPOCH
    return None


def vote(group: Group, now_ms: int, epoch: int, candidate: str) -> Vote:
    """Vote for ``candidate`` if we may, and return our latest vote. Redis: ``sentinelVoteLeader``.

    There is no explicit "no": a refused candidate is told our previous vote. A Sentinel votes even
    if it sees the primary as up.
    """
    epochs.advance(group, epoch)
    refusal = why_refused(group.vote, group.shared.current_epoch, epoch)
    if refusal is not None:
        group.record_refusal(candidate, epoch, refusal)
        return group.vote
    # The vote is saved before it is sent, or a restarted Sentinel could vote again in this epoch.
    epochs.cast_vote(group, now_ms, candidate, epoch)
    group.report_vote()
    if candidate != group.my_id:  # An attempt of our own would disturb the candidate's.
        _postpone_next_attempt(group, now_ms)
    return group.vote


# 4. Counting the votes


def count_voters(group: Group) -> int:
    """Return the number of known Sentinels: the peers and this one.

    Unreachable Sentinels count too; if not, each side of a partition would be a majority of itself.
    """
    return len(group.peers) + 1


def votes_needed(voters: int, quorum: int) -> int:
    """Return how many votes elect a leader: a majority of all voters, and at least ``quorum``.

    Any two majorities share a voter, who votes once per epoch, so an epoch has at most one leader.
    """
    return max(majority(voters), quorum)


def tally(group: Group, now_ms: int) -> Tally:
    """Count the votes, ours and the peers', that were cast in the epoch of our attempt."""
    peers = [peer for peer in group.peers.values() if detection.has_answered(group, now_ms, peer)]
    votes = [group.vote] + [peer.reported_vote for peer in peers]
    # ``leader`` is empty in a vote from before a restart, of which only the epoch was saved.
    chosen = [
        ballot.leader for ballot in votes if ballot.leader and ballot.epoch == group.failover.epoch
    ]
    return Tally(tuple(chosen), votes_needed(count_voters(group), group.settings.quorum))


def cast_own_vote(group: Group, now_ms: int) -> None:
    """Vote for the candidate that is ahead, or else for ourselves. Redis: ``sentinelGetLeader``."""
    # Our attempt began in ``first_epoch``, say 5. If a rival has since raised the current epoch to
    # 6, a vote in 5 would be refused. So our attempt moves to 6, and only votes in 6 count. A
    # failover that an operator has forced needs no votes, so it must not take the rival's epoch.
    if group.failover.mode is not Mode.FORCED:
        group.failover.epoch = group.shared.current_epoch
    epoch = group.failover.epoch
    if group.vote.epoch >= epoch:  # We have already voted in this epoch.
        return
    if votes := tally(group, now_ms).votes:
        # If a rival already has votes, a vote for ourselves could leave nobody with a majority.
        vote(group, now_ms, epoch, max(votes, key=votes.count))
    elif group.vote.epoch < group.failover.first_epoch:
        # We vote for ourselves unasked only once in an attempt. If all candidates did so again in
        # each epoch that they move to, no vote would ever be left for another.
        vote(group, now_ms, epoch, group.my_id)
