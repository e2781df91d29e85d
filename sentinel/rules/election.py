"""Leader election: the Sentinels choose at most one of them per epoch to run the failover.

    the primary is ODOWN
        --election delay--> new epoch, vote for ourselves, ask every peer (failover.py: wait_start)
        --votes from a majority, and at least ``quorum``--> leader
        --another candidate wins, or none can win any more--> not elected

``model/votes.py`` says when a vote is refused; ``votes_needed`` explains why a majority is
required.

**Election delay.** All Sentinels detect a crash at almost the same instant. If all became
candidates at once, each would vote for itself and none would win. Raft avoids this with random
timeouts. Here the responsive Sentinels are ranked by ID, and the rank sets the delay: the first
starts at once, the second 50 ms later unless it has received a vote request by then, and so on. The
ranking rotates with each epoch, so a stuck Sentinel does not stay first. Redis' Sentinels do not
know this scheme and are not ranked. Views can differ, so two candidates may still start together;
the other voters then decide. A split vote is detected as soon as the last reply arrives, and the
next election starts after a random backoff whose range doubles with each split.

**Waiting for the leader.** After granting a vote, a Sentinel starts no failover of its own while
the leader's is in progress, for at most twice ``failover-timeout``. It polls the leader with
SENTINEL MASTER, which Redis' Sentinels answer too. So an attempt that has failed, or whose leader
is down, does not delay the next one.

Differs from Redis: a Redis Sentinel starts at its next timer tick. After a split vote it waits for
the election timeout (10 s). However an attempt has failed, it starts the next one only after twice
``failover-timeout`` (6 minutes by default).
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from pyredis.base.quorum import majority
from pyredis.base.timers import NEVER, next_retry_ms
from pyredis.protocol.client.replies import Failure, Reply
from pyredis.sentinel.model.events import (
    AbortReason,
    ElectionScheduled,
    ElectionStarted,
    VoteGranted,
    VoteReceived,
    VoteRefused,
)
from pyredis.sentinel.model.failover import Mode, Transition
from pyredis.sentinel.model.instances import DUE_NOW, Node, Peer
from pyredis.sentinel.model.votes import NO_CANDIDATE, Refusal, Tally, Vote, VoteRecord, why_refused
from pyredis.sentinel.rules import epochs, node_commands, transitions
from pyredis.sentinel.rules.detection import is_responsive
from pyredis.sentinel.rules.selection import candidates

if TYPE_CHECKING:
    from pyredis.sentinel.model.group import Group

RANK_DELAY_MS: Final = 50  # election delay per rank: enough to save a vote and send the request
SPLITS_MAX: Final = 5  # doublings of the random backoff after split votes
FAILURES_MAX: Final = 20  # doublings of the backoff after failed promotions
PROBE_DELAY_MS: Final = 50  # most failovers end before their leader is asked about them
SETTLE_MS: Final = 200  # lets a primary answer again after a failed switch has paused it
DUPLICATE_ID_STEPS: Final = 1 << 20  # range of the random epoch increment; see ``epoch_step``
NO_VOTE_REQUEST: Final = 0  # in place of the epoch of a request that asked for no vote
DESYNC_MS: Final = 1000  # jitter on the wait for a leader (Redis: SENTINEL_MAX_DESYNC)


def responsive_peers(group: Group, now_ms: int) -> list[Peer]:
    """Return the peers that are responsive, and so can be expected to vote."""
    return [peer for peer in group.peers.values() if is_responsive(group, now_ms, peer)]


def votes_needed(group: Group) -> int:
    """Return how many votes elect a leader: a majority of all known Sentinels, at least ``quorum``.

    The quorum only decides when the primary is ODOWN. Even with a quorum of 1, the leader needs a
    majority: any two majorities share a voter, and that voter votes once per epoch, so an epoch has
    at most one leader. Otherwise both sides of a network partition could promote a replica.

    Unreachable Sentinels count too; if they did not, each side would be a majority of itself.
    Redis: ``sentinelGetLeader``.
    """
    return max(majority(len(group.peers) + 1), group.settings.quorum)


def timeout_ms(group: Group) -> int:
    """Return how long an election may stay open: 10 s, or ``failover-timeout`` if that is less."""
    return min(group.shared.periods.election_ms, group.settings.failover_timeout_ms)


def election_epoch(group: Group) -> int:
    """Return the epoch of this group's latest known election; while we are a candidate, our own.

    Differs from Redis: Redis uses the current epoch, which the elections of all other groups
    advance, to request, grant and count votes. Simultaneous elections then invalidate each other's
    votes.
    """
    return max(group.vote.epoch, group.config_epoch)


def rank(group: Group, now_ms: int) -> int:
    """Return this Sentinel's rank for the next election; rank 0 starts first.

    Only responsive pyredis Sentinels are ranked. The order is by ID, rotated by the epoch.
    """
    my_id = group.shared.settings.my_id
    others = [peer.run_id for peer in responsive_peers(group, now_ms) if peer.link.is_pyredis]
    ranked = sorted([my_id, *others])
    return (ranked.index(my_id) - election_epoch(group)) % len(ranked)


# 1. Becoming a candidate


def start_failover(group: Group, now_ms: int) -> int:
    """Start a failover if the primary is ODOWN and all delays have passed.

    Return the next deadline. Redis: ``sentinelStartFailoverIfNeeded``.
    """
    schedule = group.schedule
    if not group.primary.is_down:
        schedule.reset_backoff()
    if group.odown_since_ms is None or group.failover.is_active:
        return NEVER
    # Differs from Redis: an election that cannot be won would only use up epochs, so none starts.
    if 1 + len(responsive_peers(group, now_ms)) < votes_needed(group):
        return NEVER  # the rules run again when a peer returns
    # The last attempt found no replica to promote; another would end the same way.
    if schedule.waits_for_replica and not candidates(group, now_ms):
        schedule.clear_election_delay()
        return NEVER  # the rules run again after each INFO
    # Another leader may be running its failover, or our own last promotion may have failed.
    wait_end_ms = max(group.odown_since_ms, schedule.wait_end_ms, schedule.retry_ms)
    if wait_end_ms > now_ms:
        _log_delay(group, now_ms, wait_end_ms)
        return wait_end_ms
    if schedule.start_ms < wait_end_ms:  # no election delay has been set for this attempt yet
        set_election_delay(group, now_ms)
    if schedule.start_ms > now_ms:  # a Sentinel with a better rank may ask for our vote meanwhile
        return schedule.start_ms
    become_candidate(group, now_ms)
    return NEVER


def become_candidate(group: Group, now_ms: int, mode: Mode = Mode.AUTOMATIC) -> None:
    """Start a failover attempt: enter a new epoch, vote for ourselves, and ask the peers for votes.

    Redis: ``sentinelStartFailover``.

    Differs from Redis: Redis casts its own vote later, in ``sentinelGetLeader``, and gives it to
    the leading candidate if the peers' replies already show one.
    """
    attempt = group.failover
    attempt.mode, attempt.started_ms = mode, now_ms
    attempt.failed_targets, attempt.final_offset = {}, None
    group.schedule.stop_waiting()
    group.schedule.waits_for_replica = False
    # A new epoch keeps the votes for this attempt apart from those for any earlier one.
    enter_epoch(group, group.shared.current_epoch + epoch_step(group))
    transitions.take(group, now_ms, Transition.STARTED)
    primary, voters, needed = (
        group.as_member(group.primary),
        len(group.peers) + 1,
        votes_needed(group),
    )
    group.emit(ElectionStarted(group.name, attempt.epoch, mode, primary, voters, needed))
    report_own_vote(group)
    for peer in group.peers.values():
        peer.ask_now()


def enter_epoch(group: Group, epoch: int) -> None:
    """Make ``epoch`` the current epoch and that of our attempt, and vote for ourselves in it."""
    group.failover.epoch = epoch
    epochs.cast_vote(group, group.shared.settings.my_id, epoch)
    epochs.advance(group, epoch)


def report_own_vote(group: Group) -> None:
    """Emit the event for the vote that we have just cast."""
    group.emit(VoteGranted(group.name, group.vote.leader, group.vote.epoch))


def set_election_delay(group: Group, now_ms: int) -> None:
    """Set our election delay: ``RANK_DELAY_MS`` per rank, plus a backoff after split votes."""
    splits, own_rank = group.schedule.splits, rank(group, now_ms)
    delay_ms = own_rank * RANK_DELAY_MS
    if splits:  # the ranking has not separated the candidates, so add randomness, as Raft does
        delay_ms += group.shared.rng.randrange(RANK_DELAY_MS << min(splits, SPLITS_MAX))
    group.schedule.start_ms = now_ms + delay_ms
    group.emit(ElectionScheduled(group.name, delay_ms, own_rank, splits))


def back_off(group: Group, now_ms: int) -> None:
    """Delay our next attempt after a failed promotion: one ping period, doubled each time.

    Differs from Redis: Redis always waits for twice ``failover-timeout``, which is the limit here.
    """
    schedule = group.schedule
    delay_ms = group.shared.periods.ping_ms << min(schedule.failures, FAILURES_MAX)
    schedule.retry_ms = now_ms + min(delay_ms, 2 * group.settings.failover_timeout_ms)
    schedule.failures += 1


def concede(group: Group, now_ms: int) -> None:
    """End our attempt, because we have not been elected."""
    transitions.abort(group, now_ms, AbortReason.NOT_ELECTED, "this Sentinel was not elected")


def _log_delay(group: Group, now_ms: int, wait_end_ms: int) -> None:
    if group.schedule.logged_ms != wait_end_ms:
        group.schedule.logged_ms = wait_end_ms
        wait_s = (wait_end_ms - now_ms) / 1000
        text = f"Next failover delay: I will not start a failover for {wait_s:.1f} seconds"
        group.shared.log("warning", text)


def epoch_step(group: Group) -> int:
    """Return how far a new election advances the current epoch: normally by 1.

    Differs from Redis: a vote names only an ID, so two Sentinels with one ID would both count it.
    A Sentinel that has seen its ID elsewhere takes a random epoch, which the other will not take.
    """
    shared = group.shared
    return 1 + shared.rng.randrange(DUPLICATE_ID_STEPS) if shared.duplicate_id_address else 1


# 2. Asking the peers for their view of the primary, and for their votes


def ask_peers(group: Group, now_ms: int) -> int:
    """Send SENTINEL IS-MASTER-DOWN-BY-ADDR to the peers that are due. Return the next deadline.

    The command asks whether the peer sees the primary as SDOWN. During our own failover it also
    requests the peer's vote. Redis: ``sentinelAskMasterStateToOtherSentinels``.

    Differs from Redis: Redis repeats the request once a second. Here the interval starts short and
    backs off to that period.
    """
    since_ms = group.primary.down_since_ms
    if since_ms is None:
        if not group.failover.is_active:
            return NEVER
        since_ms = group.failover.started_ms  # a manual failover needs votes without an SDOWN
    next_ms = NEVER
    for peer in group.peers.values():
        if not peer.link.is_open:
            continue
        at_ms = now_ms
        if peer.asked_ms != DUE_NOW:
            at_ms = next_retry_ms(since_ms, peer.asked_ms, group.shared.periods.ask_ms)
        if at_ms <= now_ms:
            _ask(group, now_ms, peer)
            at_ms = next_retry_ms(since_ms, now_ms, group.shared.periods.ask_ms)
        next_ms = min(next_ms, at_ms)
    return next_ms


def _ask(group: Group, now_ms: int, peer: Peer) -> None:
    peer.asked_ms = now_ms
    if peer.link.is_overloaded:
        return
    shared, primary = group.shared, group.primary
    is_request, epoch = group.failover.is_active, election_epoch(group)
    requested_epoch = epoch if is_request else NO_VOTE_REQUEST
    peer.link.request(
        "SENTINEL",
        "is-master-down-by-addr",
        group.host_of(primary),
        str(primary.port),
        str(epoch if is_request else shared.current_epoch),
        # An ID requests a vote; "*" asks only whether the primary is down.
        shared.settings.my_id if is_request else NO_CANDIDATE,
        on_reply=partial(_on_down_reply, group, peer, primary, requested_epoch),
    )


def _on_down_reply(
    group: Group, peer: Peer, primary: Node, epoch: int, now_ms: int, reply: Any
) -> None:
    """Record a peer's reply: ``[is_down, ID that it last voted for or "*", epoch of that vote]``.

    ``epoch`` is the epoch in which we requested a vote, or ``NO_VOTE_REQUEST``. Redis:
    ``sentinelReceiveIsMasterDownReply``.
    """
    if primary is not group.primary or not _is_down_reply(reply):
        return  # the reply is about a former primary, or is malformed
    is_down, leader, leader_epoch = reply
    peer.answered_ms = now_ms
    peer.reports_sdown = is_down == 1
    peer.answered_epoch = max(peer.answered_epoch, epoch)
    if epochs.admit(group.shared, leader_epoch):
        epochs.adopt(group.shared, leader_epoch)  # our next attempt must exceed it, and saves it
    vote = Vote(leader.decode("latin-1"), leader_epoch)
    if vote.leader != NO_CANDIDATE and vote != peer.reported_vote:
        peer.reported_vote = vote
        group.emit(VoteReceived(group.name, peer.run_id, vote))
        group.shared.log("warning", f"{peer.run_id} voted for {vote.leader} {vote.epoch}")
        group.record_vote(VoteRecord(peer.run_id, group.shared.settings.my_id, epoch, vote))
    group.schedule_rules()


def _is_down_reply(reply: Reply) -> bool:
    return isinstance(reply, list) and list(map(type, reply)) == [int, bytes, int]


def ask_again(group: Group, now_ms: int) -> None:
    """Make our requests to the peers due now, because a peer has just asked about the primary.

    A peer normally asks because it sees the primary as SDOWN, so a new round may reach the quorum.
    The minimum interval grows with the duration of the outage. Otherwise two Sentinels that agree,
    but are fewer than the quorum, would trigger each other's requests without pause.
    """
    since_ms = group.primary.down_since_ms
    if since_ms is None or group.odown_since_ms is not None:
        return
    for peer in group.peers.values():
        # The minimum interval is a twentieth of the time from SDOWN to our last request.
        if now_ms - peer.asked_ms > (peer.asked_ms - since_ms) // 20:
            peer.ask_now()
    group.schedule_rules()


# 3. Voting


def on_vote_request(group: Group, now_ms: int, epoch: int, candidate: str) -> Vote:
    """Handle a vote request. Return the new vote if it is granted, otherwise the previous one.

    ``votes.why_refused`` has the conditions. Redis: ``sentinelVoteLeader``.
    """
    # Differs from Redis: a huge epoch is refused, because it would leave none for later elections.
    if not epochs.admit(group.shared, epoch):
        _refuse(group, candidate, epoch, Refusal.EPOCH_TOO_LARGE)
        return group.vote
    refusal = why_refused(group.vote, election_epoch(group), epoch, group.failover.is_leading)
    # As with a term in Raft, a greater epoch is adopted whether or not the vote is granted.
    epochs.advance(group, epoch)
    if refusal is None:
        _grant(group, now_ms, candidate, epoch)
    elif group.vote != Vote(candidate, epoch):  # else the candidate has only repeated its request
        _refuse(group, candidate, epoch, refusal)
    group.schedule_rules()
    return group.vote


def _grant(group: Group, now_ms: int, candidate: str, epoch: int) -> None:
    epochs.cast_vote(group, candidate, epoch)
    report_own_vote(group)
    group.record_vote(VoteRecord(group.shared.settings.my_id, candidate, epoch, group.vote))
    # A failover of our own would now only compete with the candidate's.
    wait_for(group, now_ms, candidate)
    if group.failover.is_active:  # we were a candidate in an earlier epoch
        concede(group, now_ms)


def _refuse(group: Group, candidate: str, epoch: int, reason: Refusal) -> None:
    group.emit(VoteRefused(group.name, candidate, epoch, reason, group.vote, group.config_epoch))
    group.record_vote(VoteRecord(group.shared.settings.my_id, candidate, epoch, group.vote, reason))


def withdraw_vote(group: Group) -> None:
    """Take back a vote that could not be saved. Its epoch stays used, as after a restart.

    Differs from Redis: Redis sends such a vote, and may vote again in that epoch after a restart.
    """
    candidate, epoch = group.vote
    epochs.use_up_vote(group, epoch)
    if candidate:  # else an earlier call for the same write has withdrawn it
        _refuse(group, candidate, epoch, Refusal.NOT_SAVED)
    text = f"The vote for {group.name} in epoch {epoch} is withdrawn: it could not be saved"
    group.shared.log("warning", text)
    group.schedule_rules()


# 4. Counting the votes


def tally(group: Group, now_ms: int) -> Tally:
    """Count the known votes in the epoch of our failover. Redis: ``sentinelGetLeader``."""
    epoch = group.failover.epoch
    known = (group.vote, *(peer.reported_vote for peer in group.peers.values()))
    votes = tuple(vote.leader for vote in known if vote.leader and vote.epoch == epoch)
    # Differs from Redis: a split is detected from the replies, not by the election timeout.
    outstanding = sum(peer.answered_epoch < epoch for peer in responsive_peers(group, now_ms))
    return Tally(votes, outstanding, votes_needed(group))


# 5. Waiting for another leader


def wait_for(group: Group, now_ms: int, leader: str) -> None:
    """Start no failover while the Sentinel with the ID ``leader`` is running its own.

    The wait is limited to twice ``failover-timeout`` plus jitter, which is how long Redis waits.
    """
    schedule = group.schedule
    schedule.leader, schedule.voted_ms, schedule.probed_ms = leader, now_ms, now_ms + PROBE_DELAY_MS
    schedule.wait_end_ms = now_ms + 2 * group.settings.failover_timeout_ms
    schedule.wait_end_ms += group.shared.rng.randrange(DESYNC_MS)


def watch_leader(group: Group, now_ms: int) -> int:
    """Poll the leader that we wait for, and stop waiting if it is down. Return the next deadline.

    Differs from Redis: Redis' voters wait for the full time, whatever happens to the leader.
    """
    schedule, periods = group.schedule, group.shared.periods
    if not schedule.leader:
        return NEVER
    peer = group.peers.get(schedule.leader)
    if peer is None:  # a live Sentinel would introduce itself within this time
        end_ms = min(schedule.wait_end_ms, schedule.voted_ms + 2 * periods.hello_ms)
    else:
        end_ms = now_ms if peer.is_down else schedule.wait_end_ms
    if end_ms <= now_ms:
        if peer is not None and peer.is_down:  # it cannot lift its own CLIENT PAUSE any more
            node_commands.resume_writes(group.primary)
        _stop_waiting(group, now_ms, now_ms)
        return NEVER
    if peer is None or not peer.link.is_open:
        return end_ms
    longest_ms = min(periods.ask_ms, group.settings.down_after_ms // 4)
    if next_retry_ms(schedule.voted_ms, schedule.probed_ms, longest_ms) <= now_ms:
        schedule.probed_ms = now_ms
        if not peer.link.is_overloaded:
            on_reply = partial(_on_leader_status, group, schedule.voted_ms)
            peer.link.request("SENTINEL", "MASTER", group.name, on_reply=on_reply)
    return min(end_ms, next_retry_ms(schedule.voted_ms, schedule.probed_ms, longest_ms))


def _on_leader_status(group: Group, voted_ms: int, now_ms: int, reply: Reply) -> None:
    if group.schedule.leader and group.schedule.voted_ms == voted_ms and is_idle(group, reply):
        _stop_waiting(group, now_ms, now_ms + SETTLE_MS)


def is_idle(group: Group, reply: Any) -> bool:
    """Return whether a peer's reply to SENTINEL MASTER shows that waiting for it is pointless.

    That is so if the peer does not monitor the group, or if it has no failover in progress and no
    config epoch newer than ours.
    """
    if isinstance(reply, Failure):
        return "No such" in reply
    if not isinstance(reply, list) or not all(isinstance(each, bytes) for each in reply):
        return False
    fields = dict(zip(reply[::2], reply[1::2], strict=False))
    epoch = fields.get(b"config-epoch", b"")[:19]  # the digits of a 64-bit integer
    is_known = epoch.isdigit() and int(epoch) <= group.config_epoch
    return is_known and b"failover_in_progress" not in fields.get(b"flags", b"")


def _stop_waiting(group: Group, now_ms: int, wait_end_ms: int) -> None:
    group.schedule.stop_waiting(wait_end_ms)
    for node in group.nodes():  # the leader may have changed roles before it stopped
        node.expect_change(now_ms)
    group.schedule_rules()
