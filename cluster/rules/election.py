"""The candidate's side of a failover election: how a replica replaces its failed primary.

    the primary is flagged FAIL
        --election delay--> increment the current epoch, request votes from all nodes
        --votes of a majority--> become the primary, with that epoch as config epoch
        --timeout--> try again in a new epoch, with exponential backoff and jitter

**Election delay.** The replica with the most recent data should win, and two requests in one epoch
should not split the vote. So each replica first waits, as in Valkey 9, for

    base + jitter of up to base             base: a thirtieth of the node timeout, 500 ms at most
    + 2 x base for each sibling (replica of the same primary) with a larger replication offset
    + base for each other failed primary with a smaller ID
    + 500 ms if it has no data at all

A replica that ranks first, among the siblings and among the shards, skips the delay as soon as all
siblings have sent their offsets. The delay is recomputed whenever something changes, so a shard
that has completed its failover lets the next one move up.

**Stale data.** A replica that lost contact with its primary long before the failure does not stand
for election (``cluster-replica-validity-factor``).

Start reading at ``run``. The voter's side is in ``votes.py``.

Redis: ``clusterHandleSlaveFailover``. Specification: "Replica election and promotion".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.base.quorum import majority
from pyredis.base.timers import NEVER, next_retry_ms
from pyredis.cluster.model import messages
from pyredis.cluster.model.events import (
    ElectionCanceled,
    ElectionScheduled,
    ElectionStarted,
    ElectionTimedOut,
    ElectionWon,
    Ineligibility,
    RoleReason,
    VoteReceived,
)
from pyredis.cluster.model.failover import Election
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.rules import availability, epochs, heartbeats, open_slots, roles
from pyredis.cluster.rules.health import has_majority

if TYPE_CHECKING:
    from pyredis.cluster.model.messages import Message
    from pyredis.cluster.model.view import Cluster

BASE_MAX_MS: Final = 500
NO_DATA_MS: Final = 500
TIMEOUT_MIN_MS: Final = 200  # shortest election timeout; voters must sync their votes to disk


def run(cluster: Cluster) -> int:
    """Advance the automatic failover: check, wait, campaign. Return the next deadline."""
    if (reason := why_ineligible(cluster)) is not None:
        return cancel(cluster, reason)
    previous, election = cluster.election, prepare(cluster)
    if election is not previous:
        _report_delay(cluster, election)
    if election.epoch is None and cluster.now_ms < (at_ms := delay_end_ms(cluster, election)):
        return at_ms
    return campaign(cluster, election)


# 1. Eligibility


def why_ineligible(cluster: Cluster) -> Ineligibility | None:
    """Return why this node may not replace its primary now; None if it may after its delay."""
    if (reason := why_unable(cluster)) is not None:
        return reason
    primary = cluster.myself.shard
    # PFAIL is only our own opinion, and the voters would refuse (rule 3 of ``votes.py``).
    if primary.health is not Health.FAIL:
        return Ineligibility.PRIMARY_NOT_FAILED
    # Differs from Redis: after a stall of this process, the primary may have recovered long ago.
    if cluster.is_stale:
        return Ineligibility.STALE_VIEW
    if not primary.claimed:
        return Ineligibility.PRIMARY_WITHOUT_SLOTS
    if cluster.settings.cluster_replica_no_failover:
        return Ineligibility.NO_FAILOVER
    # Every write since the last contact would be lost. The operator prefers an outage to that.
    max_age_ms = max_data_age_ms(cluster)
    age_ms = cluster.server.silence_ms()
    if max_age_ms is not None and (age_ms is None or age_ms > max_age_ms):
        return Ineligibility.DATA_TOO_OLD
    return None


def why_unable(cluster: Cluster) -> Ineligibility | None:
    """Return why this node cannot hold any election, whatever the state of its primary."""
    if not cluster.myself.is_replica:
        return Ineligibility.NOT_A_REPLICA
    if cluster.myself.primary is None:
        return Ineligibility.PRIMARY_UNKNOWN
    # Differs from Redis: an election that cannot be won is not started, and uses up no epochs.
    if not has_majority(cluster):
        return Ineligibility.NO_MAJORITY
    if cluster.server.is_loading():
        return Ineligibility.LOADING
    # Differs from Redis: its replicas skip a command that fails, and can then be promoted.
    if cluster.server.has_diverged():
        return Ineligibility.DIVERGED
    return None


def max_data_age_ms(cluster: Cluster) -> int | None:
    """Return how long a candidate may have been out of contact with its primary; None: no limit."""
    settings, timeout_ms = cluster.settings, cluster.node_timeout_ms
    factor = settings.cluster_replica_validity_factor
    if not factor:
        return None
    return timeout_ms + settings.repl_ping_replica_period * 1000 + timeout_ms * factor


def cancel(cluster: Cluster, reason: Ineligibility) -> int:
    """Discard our election and its votes, if there is one. Return when to check again."""
    if cluster.election is not None:
        cluster.election = None
        cluster.emit(ElectionCanceled(reason))
    return cluster.stale_deadline()  # the rules run again when any other reason ends


# 2. The election delay


def prepare(cluster: Cluster) -> Election:
    """Return the election to replace our primary. A new one first asks the siblings' offsets."""
    primary = cluster.myself.shard
    if cluster.election is None or cluster.election.primary is not primary:
        cluster.election = Election(primary, cluster.now_ms, cluster.rng.random())
        for node in siblings(cluster):
            heartbeats.ping(cluster, node)  # PING and PONG both carry the sender's offset
    return cluster.election


def base_ms(cluster: Cluster) -> int:
    """Return the unit in which election delays are measured."""
    return min(BASE_MAX_MS, cluster.node_timeout_ms // 30)


def siblings(cluster: Cluster) -> list[KnownNode]:
    """Return the other healthy replicas of our primary that are allowed to fail over."""
    return [
        node
        for node in cluster.replicas(cluster.myself.shard)
        if node is not cluster.myself and node.health is Health.OK and not node.no_failover
    ]


def rank(cluster: Cluster) -> int:
    """Return how many siblings have a larger replication offset; the smaller ID wins a tie.

    Redis: ``clusterGetSlaveRank``. Differs from Redis: 7.4 does not break ties, so two replicas
    with equal offsets can split the vote.
    """
    mine = (-cluster.server.offset(), cluster.myself.id)
    return sum((-node.offset, node.id) < mine for node in siblings(cluster))


def shard_rank(cluster: Cluster) -> int:
    """Return how many other shards are about to hold an election and go before ours.

    A shard counts if its primary has a smaller ID, has left a ping unanswered for half a node
    timeout, and has a healthy replica. A voter has one vote per epoch, so simultaneous elections in
    different shards would split the vote.
    """
    mine = cluster.myself.shard.id
    silent_ms = cluster.now_ms - cluster.node_timeout_ms // 2
    return sum(
        node.id < mine
        for node in cluster.voters()
        if node.ping_pending_since_ms is not None
        and node.ping_pending_since_ms <= silent_ms
        and any(each.health is Health.OK for each in cluster.replicas(node))
    )


def delay_end_ms(cluster: Cluster, election: Election) -> int:
    """Return the time at which the election delay ends."""
    own_rank, shards_ahead, base = rank(cluster), shard_rank(cluster), base_ms(cluster)
    # Differs from Redis: there is no fixed 500 ms delay. Once every healthy sibling has sent its
    # offset, the ranking is certain and the best replica need not wait.
    if own_rank == shards_ahead == 0 and all(
        node.offset_ms is not None and node.offset_ms >= election.scheduled_ms
        for node in siblings(cluster)
    ):
        return election.scheduled_ms
    delay_ms = base + int(base * election.jitter) + (2 * own_rank + shards_ahead) * base
    if not cluster.server.offset():  # any sibling with data should win, even an unknown one
        delay_ms += NO_DATA_MS
    return election.scheduled_ms + delay_ms


def _report_delay(cluster: Cluster, election: Election) -> None:
    cluster.emit(
        ElectionScheduled(
            primary_id=election.primary.id,
            offset=cluster.server.offset(),
            rank=rank(cluster),
            shard_rank=shard_rank(cluster),
            delay_ms=delay_end_ms(cluster, election) - cluster.now_ms,
        )
    )


# 3. Requesting and counting votes


def campaign(cluster: Cluster, election: Election, message_flags: int = 0) -> int:
    """Request votes, count them, and retry. Return the next deadline.

    ``message_flags`` are sent with every request; a manual failover passes ``FORCEACK``.
    """
    if election.epoch is None:
        _request_votes(cluster, election, message_flags)
    assert election.epoch is not None
    needed = majority(len(cluster.voters()))
    # Votes of different epochs never add up, but late votes can still win an earlier epoch.
    for epoch, voter_ids in election.votes.items():
        if len(voter_ids) >= needed:
            cluster.emit(ElectionWon(election.primary.id, epoch, tuple(sorted(voter_ids)), needed))
            cluster.last_win = _describe_win(cluster, election, epoch)
            _win(cluster, epoch)
            return NEVER
    voted = election.votes[election.epoch]
    # The vote may be split, and a voter has only one vote per epoch, so a retry needs a new one.
    # Differs from Redis: retry after a short backoff, not after four node timeouts.
    end_ms = election.requested_ms + _timeout_ms(cluster, election)
    if cluster.now_ms >= end_ms:
        cluster.emit(ElectionTimedOut(election.epoch, len(voted), needed))
        _request_votes(cluster, election, message_flags)
        return cluster.now_ms + TIMEOUT_MIN_MS
    # Differs from Redis: ask silent voters again. Their link may have been down, or the FAIL
    # message may not have reached them yet. Do not resend FAIL: our flag can be outdated, and would
    # make the voters replace a healthy primary.
    if cluster.now_ms >= next_retry_ms(election.requested_ms, election.resent_ms, NEVER):
        election.resent_ms = cluster.now_ms
        silent = [node for node in cluster.voters() if node.id not in voted]
        cluster.send(silent, messages.AUTH_REQUEST, message_flags=message_flags)
    return min(end_ms, next_retry_ms(election.requested_ms, election.resent_ms, NEVER))


def _request_votes(cluster: Cluster, election: Election, message_flags: int) -> None:
    """Increment the current epoch and request votes in it (``clusterRequestFailoverAuth``)."""
    epoch = election.epoch = epochs.start_election(cluster)
    election.votes[epoch] = set()
    election.attempts += 1
    election.jitter = cluster.rng.random()
    election.requested_ms = election.resent_ms = cluster.now_ms
    needed = majority(len(cluster.voters()))
    cluster.emit(ElectionStarted(election.primary.id, epoch, election.attempts, needed))
    cluster.send(cluster.nodes.values(), messages.AUTH_REQUEST, message_flags=message_flags)


def _timeout_ms(cluster: Cluster, election: Election) -> int:
    """Return the election timeout, which doubles with each attempt and includes jitter."""
    unit_ms = max(TIMEOUT_MIN_MS, 2 * base_ms(cluster))
    # Twice the time after which Redis retries, which is four node timeouts and at least 4 s.
    longest_ms = 4 * max(2000, 2 * cluster.node_timeout_ms)
    return min(longest_ms, int(unit_ms * (1 + election.jitter)) << election.attempts - 1)


def on_vote(cluster: Cluster, voter: KnownNode, message: Message) -> None:
    """Handle a FAILOVER_AUTH_ACK: count one vote per voter, for the epoch in the message."""
    if cluster.election is None:
        return
    votes = cluster.election.votes.get(message.current_epoch)
    # A node without slots is not part of the electorate: two majorities need not share it.
    if votes is not None and voter.is_voter and voter.id not in votes:
        votes.add(voter.id)
        needed = majority(len(cluster.voters()))
        vote = VoteReceived(voter.id, message.current_epoch, len(votes), needed)
        cluster.emit(vote)
        cluster.vote_history.append(vote)
        cluster.schedule_rules()


# 4. Promotion


def _describe_win(cluster: Cluster, election: Election, epoch: int) -> str:
    """Say how long a failover has taken, for CLUSTER WHY."""
    primary, since_ms, since = election.primary, election.requested_ms, "it asked for votes"
    if primary.health is Health.FAIL and primary.ping_pending_since_ms is not None:
        since_ms, since = primary.ping_pending_since_ms, "that primary stopped answering"
    return (
        f"this node replaced {primary.host}:{primary.port} in epoch {epoch}, "
        f"{cluster.now_ms - since_ms} ms after {since}"
    )


def _win(cluster: Cluster, epoch: int) -> None:
    cluster.log("warning", f"configEpoch set to {epoch} after successful failover")
    # Differs from Redis: serve at once. A majority has just confirmed that no node has a newer
    # claim to these slots.
    availability.skip_rejoin_delay(cluster)
    take_over(cluster, epoch, RoleReason.ELECTED)


def take_over(cluster: Cluster, config_epoch: int, reason: RoleReason) -> None:
    """Become the primary of our shard, and claim its slots with ``config_epoch``.

    Redis: ``clusterFailoverReplaceYourMaster``.
    """
    old = cluster.myself.shard
    # Differs from Redis: a released slot is not inherited. Its keys have left, and our new epoch
    # would make the node that has them delete them.
    roles.become_primary(cluster, old.claimed, config_epoch, reason)
    open_slots.inherit(cluster, old)
    roles.drop_lost_keys(cluster)
    roles.notify_switch(cluster, old, cluster.myself)
    cluster.election = None
