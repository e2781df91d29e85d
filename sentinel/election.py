"""Who leads the failover: one Sentinel in an epoch, chosen by the others.

    the primary is objectively down
        --our turn--> a new epoch, our own vote, a request to every peer (failover.py: wait_start)
        --a majority, and the quorum--> leader
        --another has it, or nobody can have it any more--> not elected

**Turns.** All Sentinels see a crash in the same millisecond. If all asked for votes at once, each
would have voted for itself, and nobody would win. So those that are alive are ordered by their ids,
and the place in this order is the delay: the first starts at once, the second some 50 ms later if
no request has come by then. The order moves on by one with each epoch, so that nobody who is stuck
stays the first. Redis' Sentinels do not know this order, and have no place in it. If two ask at the
same time all the same (their views may differ), the third decides; and if the votes are split for
good, which shows as soon as the last answer is in, the next epoch begins after a random time that
doubles with each split.

**Patience.** A voter leaves the failover to the leader for as long as that leader is at work, and
for twice ``failover-timeout`` at most. It asks the leader with SENTINEL MASTER, which Redis'
Sentinels answer too. So an attempt that has failed, or whose leader is down, delays no later one.
No Sentinel starts while too few are alive to elect a leader: that would only use up epochs.

Differs from Redis: it starts at its next tick, waits for the election timeout after a split vote
(10 s), and then for twice ``failover-timeout`` (6 minutes), however the attempt has ended.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from pyredis.pace import NEVER, next_try
from pyredis.protocol.replies import Failure, Reply
from pyredis.quorum import is_split, majority, winner
from sentinel import orders
from sentinel.choice import candidates
from sentinel.health import responds
from sentinel.instances import Peer
from sentinel.votes import Ballot, Record, may_grant

if TYPE_CHECKING:
    from sentinel.group import Group

TURN_MS: Final = 50  # enough for a vote to be written to disk and sent
SPLITS_MAX: Final = 5  # ... the random part of the delay grows no more after so many
FAILURES_MAX: Final = 20  # doublings of the backoff after failed promotions
PROBE_DELAY_MS: Final = 50  # most failovers end before their leader is asked about them
SETTLE_MS: Final = 200  # lets a primary answer again after a failed switch has paused it
FORCED_STEPS: Final = 1000
TWIN_STEPS: Final = 1 << 20
DESYNC_MS: Final = 1000  # Redis' random part of the time until the next attempt


def living(group: Group, now_ms: int) -> list[Peer]:
    """The peers that can vote."""
    return [peer for peer in group.peers.values() if responds(group, now_ms, peer)]


def votes_needed(group: Group) -> int:
    """How many votes make a leader. All known Sentinels count as voters, dead or alive."""
    return max(majority(len(group.peers) + 1), group.settings.quorum)


def epoch_of(group: Group) -> int:
    """Return the epoch of this group's latest known election; while we are a candidate, our own.

    Differs from Redis: it uses the current epoch, which the elections of all other groups advance,
    to request, grant and count votes. Simultaneous elections then invalidate each other's votes.
    """
    return max(group.ballot.epoch, group.config_epoch)


def place(group: Group, now_ms: int) -> int:
    """Our place in the order for the next epoch; 0 is the first."""
    my_id = group.shared.settings.my_id
    others = [peer.run_id for peer in living(group, now_ms) if peer.link.is_ours]
    row = sorted([my_id, *others])
    return (row.index(my_id) - epoch_of(group)) % len(row)


# Waiting for another leader


def wait_for(group: Group, now_ms: int, leader: str) -> None:
    """Leave the failover to the Sentinel with that ID."""
    turn = group.turn
    turn.leader, turn.voted_ms, turn.probed_ms = leader, now_ms, now_ms + PROBE_DELAY_MS
    turn.free_ms = now_ms + 2 * group.settings.failover_timeout_ms
    turn.free_ms += group.shared.rng.randrange(DESYNC_MS)


def watch_leader(group: Group, now_ms: int) -> int:
    """Ask the awaited leader whether it is still at work; return when to look again."""
    turn, periods = group.turn, group.shared.periods
    if not turn.leader:
        return NEVER
    peer = group.peers.get(turn.leader)
    if peer is None:  # a live Sentinel would introduce itself within this time
        end_ms = min(turn.free_ms, turn.voted_ms + 2 * periods.hello_ms)
    else:
        end_ms = now_ms if peer.is_down else turn.free_ms
    if end_ms <= now_ms:
        if peer is not None and peer.is_down:  # it cannot end a pause that it has ordered
            orders.resume_writes(group.primary)
        _stop_waiting(group, now_ms, now_ms)
        return NEVER
    if peer is None or not peer.link.is_open:
        return end_ms
    longest_ms = min(periods.ask_ms, group.settings.down_after_ms // 4)
    if next_try(turn.voted_ms, turn.probed_ms, longest_ms) <= now_ms:
        turn.probed_ms = now_ms
        if not peer.link.is_overloaded:
            on_reply = partial(_probed, group, turn.voted_ms)
            peer.link.request("SENTINEL", "MASTER", group.name, on_reply=on_reply)
    return min(end_ms, next_try(turn.voted_ms, turn.probed_ms, longest_ms))


def _probed(group: Group, voted_ms: int, now_ms: int, reply: Reply) -> None:
    if group.turn.leader and group.turn.voted_ms == voted_ms and is_idle(group, reply):
        _stop_waiting(group, now_ms, now_ms + SETTLE_MS)


def is_idle(group: Group, reply: Any) -> bool:
    """Return whether a reply to SENTINEL MASTER shows no failover, and no result that we lack."""
    if isinstance(reply, Failure):
        return "No such" in reply
    if not isinstance(reply, list) or not all(isinstance(each, bytes) for each in reply):
        return False
    fields = dict(zip(reply[::2], reply[1::2], strict=False))
    epoch = fields.get(b"config-epoch", b"")[:19]
    is_known = epoch.isdigit() and int(epoch) <= group.config_epoch
    return is_known and b"failover_in_progress" not in fields.get(b"flags", b"")


def _stop_waiting(group: Group, now_ms: int, free_ms: int) -> None:
    group.turn.leader, group.turn.free_ms = "", free_ms
    for node in group.nodes():  # the leader may have changed roles before it stopped
        node.expect_change(now_ms)
    group.wake()


# Starting


def draw_turn(group: Group, now_ms: int) -> None:
    """Take our place in the order; after a split vote, with a random delay."""
    splits = group.turn.splits
    delay_ms = group.shared.rng.randrange(TURN_MS << min(splits, SPLITS_MAX)) if splits else 0
    group.turn.start_ms = now_ms + place(group, now_ms) * TURN_MS + delay_ms


def back_off(group: Group, now_ms: int) -> None:
    """Delay our next attempt after a failed promotion: one ping period, doubled each time."""
    turn = group.turn
    delay_ms = group.shared.periods.ping_ms << min(turn.failures, FAILURES_MAX)
    turn.retry_ms = now_ms + min(delay_ms, 2 * group.settings.failover_timeout_ms)
    turn.failures += 1


def start_failover(group: Group, now_ms: int) -> int:
    """Start a failover when it is our turn; returns when to look again."""
    turn = group.turn
    if not group.primary.is_down:
        turn.forget_outage()
    if group.odown_since_ms is None or group.failover.is_active:
        return NEVER
    if 1 + len(living(group, now_ms)) < votes_needed(group):
        return NEVER  # a peer that returns wakes the group
    if turn.waits_for_replica and not candidates(group, now_ms):
        turn.start_ms = 0
        return NEVER  # an INFO that changes this wakes the group
    free_ms = max(group.odown_since_ms, turn.free_ms, turn.retry_ms)
    if free_ms > now_ms:
        _log_delay(group, now_ms, free_ms)
        return free_ms
    if turn.start_ms < free_ms:
        draw_turn(group, now_ms)
    if turn.start_ms > now_ms:
        return turn.start_ms
    group.failover.start(now_ms)
    return NEVER


def _log_delay(group: Group, now_ms: int, free_ms: int) -> None:
    if group.turn.logged_ms != free_ms:
        group.turn.logged_ms = free_ms
        wait_s = (free_ms - now_ms) / 1000
        text = f"Next failover delay: I will not start a failover for {wait_s:.1f} seconds"
        group.shared.log("warning", text)


def is_first_candidate(group: Group) -> bool:
    """Whether, of those who have votes in the epoch of our failover, we have the smallest id.

    A forced failover needs no majority; this tells which of two goes on.
    """
    return all(group.shared.settings.my_id <= leader for leader in _votes(group))


def epoch_step(group: Group) -> int:
    """Return how far a new election advances the current epoch: normally by 1.

    Differs from Redis: a vote names only an ID, so two Sentinels with one ID would both count it.
    A Sentinel that has seen its ID elsewhere takes a random epoch, which the other will not take.
    """
    shared = group.shared
    return 1 + shared.rng.randrange(TWIN_STEPS) if shared.twin else 1


def forced_epoch(group: Group) -> int:
    """The epoch for a forced failover that has no majority.

    It is far ahead, as others may be voting in the next ones. Divided by the number of Sentinels it
    leaves our place among their ids, so two that know the same Sentinels never take the same one.
    For those that do not, the step is random.
    """
    shared = group.shared
    ids = sorted([shared.settings.my_id, *group.peers])
    epoch = shared.epoch + FORCED_STEPS + shared.rng.randrange(FORCED_STEPS)
    return epoch + (ids.index(shared.settings.my_id) - epoch) % len(ids)


# Asking


def ask(group: Group, now_ms: int) -> int:
    """Ask the peers whether the primary is down, and for their votes; returns when to go on."""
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
            at_ms = next_try(since_ms, peer.asked_ms, group.shared.periods.ask_ms)
        if at_ms <= now_ms:
            _ask(group, now_ms, peer)
            at_ms = next_try(since_ms, now_ms, group.shared.periods.ask_ms)
        next_ms = min(next_ms, at_ms)
    return next_ms


def _ask(group: Group, now_ms: int, peer: Peer) -> None:
    peer.asked_ms = now_ms
    if peer.link.is_overloaded:
        return
    shared, primary = group.shared, group.primary
    is_request, epoch = group.failover.is_active, epoch_of(group)
    peer.link.request(
        "SENTINEL",
        "is-master-down-by-addr",
        group.host_of(primary),
        str(primary.port),
        str(epoch if is_request else shared.epoch),
        shared.settings.my_id if is_request else "*",
        on_reply=partial(_answered, group, peer, primary, epoch if is_request else 0),
    )


def _answered(
    group: Group, peer: Peer, primary: object, epoch: int, now_ms: int, reply: Any
) -> None:
    """A peer has said how it sees the primary, and whom it has given its last vote."""
    if primary is not group.primary or not _is_answer(reply):
        return  # it was about another, or says nothing
    is_down, leader, leader_epoch = reply
    peer.answered_ms = now_ms
    peer.says_down = is_down == 1
    peer.answered_epoch = max(peer.answered_epoch, epoch)
    if group.shared.admits_epoch(leader_epoch):
        group.shared.adopt_epoch(leader_epoch)  # our next attempt must exceed it, and saves it
    if leader != b"*":
        ballot = Ballot(leader.decode("latin-1"), leader_epoch)
        if ballot != peer.ballot:
            peer.ballot = ballot
            group.shared.log("warning", f"{peer.run_id} voted for {ballot.leader} {ballot.epoch}")
            group.record(Record(peer.run_id, group.shared.settings.my_id, epoch, ballot))
    group.wake()


def _is_answer(reply: Reply) -> bool:
    return isinstance(reply, list) and list(map(type, reply)) == [int, bytes, int]


# Being asked


def vote(group: Group, now_ms: int, epoch: int, candidate: str) -> Ballot:
    """Answer a request for our vote: by that vote, or by the one given before."""
    shared = group.shared
    if not shared.admits_epoch(epoch):
        return group.ballot
    is_news = shared.adopt_epoch(epoch)
    is_granted = may_grant(group.ballot, epoch_of(group), epoch) and not group.failover.is_leading
    if is_granted:
        cast_vote(group, candidate, epoch)
        wait_for(group, now_ms, candidate)
    if is_news:
        shared.save()
        group.tell("warning", "+new-epoch", str(epoch))
    if is_granted:
        group.tell("warning", "+vote-for-leader", f"{candidate} {epoch}")
        if group.failover.is_active:
            group.failover.not_elected(now_ms)
    group.record(Record(shared.settings.my_id, candidate, epoch, group.ballot))
    group.wake()
    return group.ballot


def cast_vote(group: Group, candidate: str, epoch: int) -> None:
    """Record our vote, and have it saved before it is sent."""
    group.ballot = Ballot(candidate, epoch)
    group.shared.unsaved_votes.append(group)
    group.shared.save()


def withdraw_vote(group: Group) -> None:
    """Take back a vote that could not be saved. Its epoch stays used, as after a restart.

    Differs from Redis: it sends such a vote, and may vote again in that epoch after a restart.
    """
    epoch = group.ballot.epoch
    group.ballot = Ballot("", epoch)
    text = f"The vote for {group.name} in epoch {epoch} is withdrawn: it could not be saved"
    group.shared.log("warning", text)
    group.wake()


def ask_again(group: Group, now_ms: int) -> None:
    """A peer has asked about the primary, so it sees it down as well: ask again what it thinks.

    The time between two questions grows with the time that the matter has lasted, so two Sentinels
    that agree with each other but are too few do not ask each other for ever.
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
    ballots = (group.ballot, *(peer.ballot for peer in group.peers.values()))
    return [each.leader for each in ballots if each.leader and each.epoch == group.failover.epoch]


def count(group: Group, now_ms: int) -> str | None:
    """The leader in the epoch of our failover.

    Returns its id, None while that is open, and "" if there can be none any more.
    """
    epoch, votes, needed = group.failover.epoch, _votes(group), votes_needed(group)
    leader = winner(votes, needed)
    if leader is None:
        outstanding = sum(peer.answered_epoch < epoch for peer in living(group, now_ms))
        return "" if is_split(votes, outstanding, needed) else None
    return leader
