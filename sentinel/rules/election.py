"""Leader election: the Sentinels choose at most one of them per epoch to run the failover.

An *epoch* numbers an election, like a term in Raft. A Sentinel that sees ODOWN becomes a candidate
in a new epoch and asks the others. Each has one vote per group and epoch, and gives it to the first
that asks. Whoever has started an attempt or voted for one starts none for twice
``failover-timeout`` (6 minutes by default), whatever becomes of that attempt.
"""

from collections import Counter
from functools import partial
from typing import Any

from pyredis.base.quorum import majority
from pyredis.sentinel.model import events
from pyredis.sentinel.model.failover import Mode, Transition
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Node, Peer
from pyredis.sentinel.model.votes import NO_CANDIDATE, Refusal, Tally, Vote, is_down_reply
from pyredis.sentinel.rules import epochs

DESYNC_MS = 1000  # random addition to the waits, so that Sentinels do not retry together


# 1. Becoming a candidate


def next_attempt_ms(group: Group) -> int:
    """Return the earliest time at which this Sentinel may become a candidate."""
    if group.attempt_ms is None:
        return 0
    return group.attempt_ms + 2 * group.settings.failover_timeout_ms


def start_if_needed(group: Group, now_ms: int) -> None:
    """Become a candidate if the primary is ODOWN. Redis: ``sentinelStartFailoverIfNeeded``."""
    if group.odown_since_ms is None or group.failover.is_active:
        return
    if now_ms < next_attempt_ms(group):  # another leader may be at work
        group.log_delay(now_ms, next_attempt_ms(group))
        return
    start(group, now_ms, Mode.AUTOMATIC)
    ask_peers(group, now_ms, at_once=True)


def start(group: Group, now_ms: int, mode: Mode) -> None:
    """Start an attempt. SENTINEL FAILOVER enters here. Redis: ``sentinelStartFailover``."""
    attempt = group.failover
    attempt.mode, attempt.started_ms, attempt.old_primary = mode, now_ms, group.primary
    attempt.epoch = new_epoch(group)
    epochs.advance(group, attempt.epoch)
    group.attempt_ms = now_ms + group.shared.rng.randrange(DESYNC_MS)
    primary, voters = group.as_member(group.primary), len(group.peers) + 1
    needed = votes_needed(group)
    group.emit(events.ElectionStarted(group.name, attempt.epoch, mode, primary, voters, needed))
    group.take(now_ms, Transition.STARTED)


def new_epoch(group: Group) -> int:
    """Return an epoch that keeps this attempt's votes apart from those for any earlier one."""
    return group.shared.current_epoch + 1


# 2. Asking the peers


def ask_peers(group: Group, now_ms: int, at_once: bool = False) -> None:
    """Ask each peer once a second, while the primary is SDOWN, whether it sees the same.

    Redis: ``sentinelAskMasterStateToOtherSentinels``.
    """
    if group.primary.is_down:
        for peer in group.peers.values():
            if at_once or now_ms - peer.asked_ms >= group.shared.periods.ask_ms:
                ask(group, now_ms, peer)


def ask(group: Group, now_ms: int, peer: Peer) -> None:
    """Send IS-MASTER-DOWN-BY-ADDR. With our ID in place of ``*``, it also requests a vote."""
    if not peer.link.is_open or peer.link.is_overloaded:
        return
    attempt, primary = group.failover, group.primary
    # A Sentinel that has promoted a replica needs no more votes.
    candidate = group.my_id if attempt.is_undecided else NO_CANDIDATE
    epoch = attempt.epoch if attempt.is_undecided else group.shared.current_epoch
    peer.asked_ms, peer.asked_epoch = now_ms, epoch if attempt.is_undecided else 0
    words = group.host_of(primary), str(primary.port), str(epoch), candidate
    on_reply = partial(_on_reply, group, peer, primary, peer.asked_epoch)
    peer.link.request("SENTINEL", "is-master-down-by-addr", *words, on_reply=on_reply)


def _on_reply(group: Group, peer: Peer, primary: Node, epoch: int, now_ms: int, reply: Any) -> None:
    """Record ``[is_down, the ID that the peer last voted for or "*", the epoch of that vote]``."""
    if primary is group.primary and is_down_reply(reply):
        peer.answered_ms, peer.answered_epoch = now_ms, max(peer.answered_epoch, epoch)
        peer.reports_sdown = reply[0] == 1
        group.record_peer_vote(peer, epoch, Vote(reply[1].decode("latin-1"), reply[2]))
        group.schedule_rules()


# 3. Voting


def why_refused(last: Vote, current_epoch: int, epoch: int) -> Refusal | None:
    """Return why a voter whose previous vote is ``last`` refuses one in ``epoch``, or None."""
    if epoch <= last.epoch:  # two votes in an epoch could make two majorities
        return Refusal.ALREADY_VOTED
    if epoch < current_epoch:  # the candidate has missed a later election
        return Refusal.STALE_EPOCH
    return None


def vote(group: Group, now_ms: int, epoch: int, candidate: str) -> Vote:
    """Vote for ``candidate`` if we may, and return our latest vote. Redis: ``sentinelVoteLeader``.

    There is no explicit "no", and a voter need not see the primary as down.
    """
    epochs.advance(group, epoch)
    if refusal := why_refused(group.vote, group.shared.current_epoch, epoch):
        group.record_refusal(candidate, epoch, refusal)
        return group.vote
    # The vote is saved before it is sent, or a restarted Sentinel could vote again in this epoch.
    epochs.cast_vote(group, now_ms, candidate, epoch)
    if candidate != group.my_id:  # an attempt of our own would only disturb the candidate's
        group.attempt_ms = now_ms + group.shared.rng.randrange(DESYNC_MS)
    return group.vote


# 4. Counting the votes


def votes_needed(group: Group) -> int:
    """Return how many votes elect a leader: a majority of all known Sentinels, at least ``quorum``.

    Any two majorities share a voter, who votes once per epoch, so an epoch has at most one leader.
    Unreachable Sentinels count too; if not, each side of a partition would be a majority of itself.
    """
    return max(majority(len(group.peers) + 1), group.settings.quorum)


def tally(group: Group) -> Tally:
    """Count the known votes in the epoch of our attempt."""
    known = (group.vote, *(peer.reported_vote for peer in group.peers.values()))
    votes = (each.leader for each in known if each.leader and each.epoch == group.failover.epoch)
    return Tally(tuple(votes), votes_needed(group))


def cast_own_vote(group: Group, now_ms: int) -> None:
    """Vote for the candidate that is ahead, or for ourselves. Redis: ``sentinelGetLeader``."""
    # Votes are granted in the current epoch only, which the elections of all groups advance.
    epoch = group.failover.epoch = group.shared.current_epoch
    if group.vote.epoch < epoch:
        ahead = Counter(tally(group).votes).most_common(1)
        vote(group, now_ms, epoch, ahead[0][0] if ahead else group.my_id)
