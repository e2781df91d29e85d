"""Leader election: the Sentinels choose at most one of them per epoch to run the failover.

    the primary is ODOWN
        --election delay--> new epoch, vote for ourselves, ask every peer (failover.py: wait_start)
        --votes from a majority, and at least ``quorum``--> leader
        --another candidate wins, or none can win any more--> not elected

``votes.py`` lists when a vote is refused; ``votes_needed`` explains why a majority is required.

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

from pyredis.client.replies import Failure, Reply
from pyredis.quorum import is_split, majority, winner
from pyredis.sentinel.model.instances import Peer
from pyredis.sentinel.model.votes import Vote, VoteRecord, may_grant
from pyredis.sentinel.rules import orders
from pyredis.sentinel.rules.detection import is_responsive
from pyredis.sentinel.rules.selection import candidates
from pyredis.timers import NEVER, next_retry_ms

if TYPE_CHECKING:
    from pyredis.sentinel.model.group import Group

RANK_DELAY_MS: Final = 50  # election delay per rank: enough to save a vote and send the request
SPLITS_MAX: Final = 5  # doublings of the random backoff after split votes
FAILURES_MAX: Final = 20  # doublings of the backoff after failed promotions
PROBE_DELAY_MS: Final = 50  # most failovers end before their leader is asked about them
SETTLE_MS: Final = 200  # lets a primary answer again after a failed switch has paused it
FORCED_STEPS: Final = 1000  # a forced failover without a majority skips at least this many epochs
DUPLICATE_ID_STEPS: Final = 1 << 20  # range of the random epoch increment; see ``epoch_step``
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


def election_epoch(group: Group) -> int:
    """Return the epoch of this group's latest known election; while we are a candidate, our own.

    Differs from Redis: it uses the current epoch, which the elections of all other groups advance,
    to request, grant and count votes. Simultaneous elections then invalidate each other's votes.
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


# Waiting for another leader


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

    Differs from Redis: its voters wait for the full time, whatever happens to the leader.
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
            orders.resume_writes(group.primary)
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
    epoch = fields.get(b"config-epoch", b"")[:19]
    is_known = epoch.isdigit() and int(epoch) <= group.config_epoch
    return is_known and b"failover_in_progress" not in fields.get(b"flags", b"")


def _stop_waiting(group: Group, now_ms: int, wait_end_ms: int) -> None:
    group.schedule.leader, group.schedule.wait_end_ms = "", wait_end_ms
    for node in group.nodes():  # the leader may have changed roles before it stopped
        node.expect_change(now_ms)
    group.wake()


# Starting


def set_election_delay(group: Group, now_ms: int) -> None:
    """Set our election delay: ``RANK_DELAY_MS`` per rank, plus a backoff after split votes."""
    splits = group.schedule.splits
    delay_ms = group.shared.rng.randrange(RANK_DELAY_MS << min(splits, SPLITS_MAX)) if splits else 0
    group.schedule.start_ms = now_ms + rank(group, now_ms) * RANK_DELAY_MS + delay_ms


def back_off(group: Group, now_ms: int) -> None:
    """Delay our next attempt after a failed promotion: one ping period, doubled each time."""
    schedule = group.schedule
    delay_ms = group.shared.periods.ping_ms << min(schedule.failures, FAILURES_MAX)
    schedule.retry_ms = now_ms + min(delay_ms, 2 * group.settings.failover_timeout_ms)
    schedule.failures += 1


def start_failover(group: Group, now_ms: int) -> int:
    """Start a failover if the primary is ODOWN and all delays have passed.

    Return the next deadline. Redis: ``sentinelStartFailoverIfNeeded``.
    """
    schedule = group.schedule
    if not group.primary.is_down:
        schedule.reset_backoff()
    if group.odown_since_ms is None or group.failover.is_active:
        return NEVER
    # Differs from Redis: an election that cannot be won is not started. It would only use up
    # epochs.
    if 1 + len(responsive_peers(group, now_ms)) < votes_needed(group):
        return NEVER  # a peer that returns wakes the group
    # The last attempt found no replica to promote; another would end the same way.
    if schedule.waits_for_replica and not candidates(group, now_ms):
        schedule.start_ms = 0
        return NEVER  # an INFO that changes this wakes the group
    wait_end_ms = max(group.odown_since_ms, schedule.wait_end_ms, schedule.retry_ms)
    if wait_end_ms > now_ms:
        _log_delay(group, now_ms, wait_end_ms)
        return wait_end_ms
    if schedule.start_ms < wait_end_ms:  # no election delay has been set for this attempt yet
        set_election_delay(group, now_ms)
    if schedule.start_ms > now_ms:
        return schedule.start_ms
    group.failover.start(now_ms)
    return NEVER


def _log_delay(group: Group, now_ms: int, wait_end_ms: int) -> None:
    if group.schedule.logged_ms != wait_end_ms:
        group.schedule.logged_ms = wait_end_ms
        wait_s = (wait_end_ms - now_ms) / 1000
        text = f"Next failover delay: I will not start a failover for {wait_s:.1f} seconds"
        group.shared.log("warning", text)


def is_first_candidate(group: Group) -> bool:
    """Return whether we have the smallest ID of the candidates in our failover's epoch.

    Only candidates with a known vote count. A forced failover needs no majority, so this breaks the
    tie between two simultaneous ones.
    """
    return all(group.shared.settings.my_id <= leader for leader in _votes(group))


def epoch_step(group: Group) -> int:
    """Return how far a new election advances the current epoch: normally by 1.

    Differs from Redis: a vote names only an ID, so two Sentinels with one ID would both count it.
    A Sentinel that has seen its ID elsewhere takes a random epoch, which the other will not take.
    """
    shared = group.shared
    return 1 + shared.rng.randrange(DUPLICATE_ID_STEPS) if shared.duplicate_id_address else 1


def forced_epoch(group: Group) -> int:
    """Return an epoch for a forced failover that has not won a majority.

    Without a majority, nothing reserves an epoch for one leader, so the choice must avoid
    collisions. The epoch is far ahead, because other Sentinels may be voting in the next ones.
    Modulo the number of Sentinels it equals the index of our ID, so two Sentinels that know the
    same peers never choose the same epoch. A random offset makes a collision unlikely for those
    that do not.
    """
    shared = group.shared
    ids = sorted([shared.settings.my_id, *group.peers])
    epoch = shared.current_epoch + FORCED_STEPS + shared.rng.randrange(FORCED_STEPS)
    return epoch + (ids.index(shared.settings.my_id) - epoch) % len(ids)


# Requesting opinions and votes


def ask_peers(group: Group, now_ms: int) -> int:
    """Send SENTINEL IS-MASTER-DOWN-BY-ADDR to the peers that are due. Return the next deadline.

    The command asks whether the peer sees the primary as SDOWN. During our own failover it also
    requests the peer's vote. Redis: ``sentinelAskMasterStateToOtherSentinels``.

    Differs from Redis: it repeats the request once a second. Here the interval starts short and
    backs off to that period.
    """
    since_ms = group.primary.down_since_ms
    if since_ms is None:
        if not group.failover.is_active:
            return NEVER
        since_ms = group.failover.started_ms
    next_ms = NEVER
    for peer in group.peers.values():
        if not peer.link.is_open:
            continue
        at_ms = 0
        if peer.asked_ms:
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
    peer.link.request(
        "SENTINEL",
        "is-master-down-by-addr",
        group.host_of(primary),
        str(primary.port),
        str(epoch if is_request else shared.current_epoch),
        # An ID requests a vote; "*" asks only whether the primary is down.
        shared.settings.my_id if is_request else "*",
        on_reply=partial(_on_down_reply, group, peer, primary, epoch if is_request else 0),
    )


def _on_down_reply(
    group: Group, peer: Peer, primary: object, epoch: int, now_ms: int, reply: Any
) -> None:
    """Record a peer's reply: ``[is_down, ID that it last voted for or "*", epoch of that vote]``.

    ``epoch`` is the epoch in which we requested a vote, or 0 if we requested none. Redis:
    ``sentinelReceiveIsMasterDownReply``.
    """
    if primary is not group.primary or not _is_down_reply(reply):
        return  # the reply is about a former primary, or is malformed
    is_down, leader, leader_epoch = reply
    peer.answered_ms = now_ms
    peer.reports_sdown = is_down == 1
    peer.answered_epoch = max(peer.answered_epoch, epoch)
    if group.shared.admits_epoch(leader_epoch):
        group.shared.adopt_epoch(leader_epoch)  # our next attempt must exceed it, and saves it
    if leader != b"*":
        vote = Vote(leader.decode("latin-1"), leader_epoch)
        if vote != peer.vote:
            peer.vote = vote
            group.shared.log("warning", f"{peer.run_id} voted for {vote.leader} {vote.epoch}")
            group.record_vote(VoteRecord(peer.run_id, group.shared.settings.my_id, epoch, vote))
    group.wake()


def _is_down_reply(reply: Reply) -> bool:
    return isinstance(reply, list) and list(map(type, reply)) == [int, bytes, int]


# Answering requests


def on_vote_request(group: Group, now_ms: int, epoch: int, candidate: str) -> Vote:
    """Handle a vote request. Return the new vote if it is granted, otherwise the previous one.

    ``votes.py`` lists the reasons for a refusal. Redis: ``sentinelVoteLeader``.
    """
    shared = group.shared
    # Differs from Redis: a huge epoch is refused, because it would leave none for later elections.
    if not shared.admits_epoch(epoch):
        return group.vote
    # As with a term in Raft, a greater epoch is adopted whether or not the vote is granted.
    is_new_epoch = shared.adopt_epoch(epoch)
    # One vote per epoch, first come, first served.
    # Differs from Redis: an active leader grants no vote; a second leader could undo its work.
    is_granted = (
        may_grant(group.vote, election_epoch(group), epoch) and not group.failover.is_leading
    )
    if is_granted:
        cast_vote(group, candidate, epoch)
        # A failover of our own would now only compete with the candidate's.
        wait_for(group, now_ms, candidate)
    if is_new_epoch:
        shared.save()
        group.publish("warning", "+new-epoch", str(epoch))
    if is_granted:
        group.publish("warning", "+vote-for-leader", f"{candidate} {epoch}")
        if group.failover.is_active:
            # We were a candidate in an earlier epoch, which this election supersedes.
            group.failover.not_elected(now_ms)
    group.record_vote(VoteRecord(shared.settings.my_id, candidate, epoch, group.vote))
    group.wake()
    return group.vote


def cast_vote(group: Group, candidate: str, epoch: int) -> None:
    """Record our vote, and have it saved before it is sent."""
    group.vote = Vote(candidate, epoch)
    group.shared.unsaved_votes.append(group)
    group.shared.save()


def withdraw_vote(group: Group) -> None:
    """Take back a vote that could not be saved. Its epoch stays used, as after a restart.

    Differs from Redis: it sends such a vote, and may vote again in that epoch after a restart.
    """
    epoch = group.vote.epoch
    group.vote = Vote("", epoch)
    text = f"The vote for {group.name} in epoch {epoch} is withdrawn: it could not be saved"
    group.shared.log("warning", text)
    group.wake()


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
        if now_ms - peer.asked_ms > (peer.asked_ms - since_ms) // 20:
            peer.asked_ms = 0
    group.wake()


# Counting


def _votes(group: Group) -> list[str]:
    """Return the candidate of each known vote in the epoch of our failover."""
    votes = (group.vote, *(peer.vote for peer in group.peers.values()))
    return [each.leader for each in votes if each.leader and each.epoch == group.failover.epoch]


def tally(group: Group, now_ms: int) -> str | None:
    """Count the votes in the epoch of our failover (Redis: ``sentinelGetLeader``).

    Return the winner's ID, None while the election is undecided, or "" for a split vote, in which
    no candidate can win any more.
    """
    epoch, votes, needed = group.failover.epoch, _votes(group), votes_needed(group)
    leader = winner(votes, needed)
    if leader is None:
        # Differs from Redis: a split is detected from the replies, not by the election timeout.
        outstanding = sum(peer.answered_epoch < epoch for peer in responsive_peers(group, now_ms))
        return "" if is_split(votes, outstanding, needed) else None
    return leader
