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

The delay is recomputed whenever something changes, so a shard that has completed its failover lets
the next one move up.

**Stale data.** A replica that lost contact with its primary long before the failure does not stand
for election (``cluster-replica-validity-factor``).

Redis: ``clusterHandleSlaveFailover``. Specification: "Replica election and promotion".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import messages
from pyredis.cluster.model.failover import Election
from pyredis.cluster.model.nodes import LONG_AGO, Health, KnownNode
from pyredis.cluster.rules import heartbeats, open_slots, roles
from pyredis.cluster.rules.health import has_majority, reachable_voters
from pyredis.quorum import majority
from pyredis.timers import NEVER, next_retry_ms

if TYPE_CHECKING:
    from pyredis.cluster.model.messages import Message
    from pyredis.cluster.model.view import Cluster

BASE_MAX_MS: Final = 500
NO_DATA_MS: Final = 500
TIMEOUT_MIN_MS: Final = 200  # shortest election timeout; voters must sync their votes to disk


def base_ms(cluster: Cluster) -> int:
    """Return the unit in which election delays are measured."""
    return min(BASE_MAX_MS, cluster.node_timeout_ms // 30)


def why_ineligible(cluster: Cluster) -> str | None:
    """Return why this node may not stand for election, or None if it may after its delay."""
    myself, primary, settings = cluster.myself, cluster.myself.primary, cluster.settings
    if not myself.is_replica:
        return "this node is a primary"
    if primary is None:
        return "its primary is not known"
    # Differs from Redis: an election that cannot be won is not started.
    if not has_majority(cluster):
        count = len(cluster.voters())
        return (
            f"{reachable_voters(cluster)} of {count} voters are alive, {majority(count)} are needed"
        )
    if cluster.server.is_loading():
        return "its data are being loaded"
    if cluster.manual_failover.is_electing:
        return None
    # The remaining checks apply to automatic failovers only, not to CLUSTER FAILOVER.
    if primary.health is not Health.FAIL:
        return "its primary has not failed"
    if cluster.now_ms < cluster.stale_until_ms:
        return "this process was stopped, so the failure of its primary may be over"
    if not primary.claimed:
        return "its primary has no slots"
    if settings.cluster_replica_no_failover:
        return "cluster-replica-no-failover is set"
    oldest_ms = max_data_age_ms(cluster)
    silence_ms = cluster.server.silence_ms()
    if oldest_ms and silence_ms > oldest_ms:
        return (
            f"its data are {silence_ms} ms old, cluster-replica-validity-factor allows {oldest_ms}"
        )
    return None


def max_data_age_ms(cluster: Cluster) -> int:
    """Return how long a candidate may have been out of contact with its primary; 0 is no limit."""
    settings, timeout_ms = cluster.settings, cluster.node_timeout_ms
    factor = settings.cluster_replica_validity_factor
    if not factor:
        return 0
    return timeout_ms + settings.repl_ping_replica_period * 1000 + timeout_ms * factor


# The election delay


def siblings(cluster: Cluster) -> list[KnownNode]:
    """Return the other healthy replicas of our primary that are allowed to fail over."""
    return [
        node
        for node in cluster.replicas(cluster.myself.shard)
        if node is not cluster.myself and node.health is Health.OK and not node.no_failover
    ]


def rank(cluster: Cluster) -> int:
    """Return how many siblings have a larger replication offset; the smaller ID wins a tie.

    Redis: ``clusterGetSlaveRank``, which in 7.4 does not break ties.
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


def delay_end_ms(cluster: Cluster) -> int:
    """Return the time at which the election delay ends; 0 if there is no delay."""
    if cluster.manual_failover.is_electing:
        return 0
    election, base = cluster.election, base_ms(cluster)
    own_rank, shards_ahead = rank(cluster), shard_rank(cluster)
    # Differs from Redis: there is no fixed 500 ms delay. Once every healthy sibling has sent its
    # offset, the ranking is certain and the best replica need not wait.
    if own_rank == shards_ahead == 0 and all(
        node.offset_ms >= election.started_ms for node in siblings(cluster)
    ):
        return 0
    delay_ms = base + int(base * election.jitter) + (2 * own_rank + shards_ahead) * base
    if not cluster.server.offset():
        delay_ms += NO_DATA_MS
    return election.started_ms + delay_ms


def run(cluster: Cluster) -> int:
    """Advance the election: wait, request votes, count them, retry. Return the next deadline."""
    myself, election = cluster.myself, cluster.election
    if why_ineligible(cluster) is not None:
        if election.primary is not None:
            cluster.election = Election()
        return cluster.stale_until_ms if cluster.now_ms < cluster.stale_until_ms else NEVER
    if election.primary is not myself.primary:
        election = _prepare(cluster)
    if not election.epoch:
        at_ms = delay_end_ms(cluster)
        if cluster.now_ms < at_ms:
            return at_ms
        _request_votes(cluster)
    # Votes of different epochs never add up, but late votes can still win an earlier epoch.
    for epoch, voters in election.votes.items():
        if len(voters) >= majority(len(cluster.voters())):
            _win(cluster, epoch)
            return NEVER
    # Differs from Redis: retry after a short backoff, not after four node timeouts.
    end_ms = election.requested_ms + _timeout_ms(cluster)
    if cluster.now_ms >= end_ms:
        cluster.log("warning", f"Failover election for epoch {election.epoch} was not won")
        _request_votes(cluster)
        return cluster.now_ms + TIMEOUT_MIN_MS
    again_ms = next_retry_ms(election.requested_ms, election.resent_ms, NEVER)
    # Ask silent voters again: their link may have been down, or the FAIL message may not have
    # reached them yet. Do not resend FAIL: our flag can be outdated, and would make the voters
    # replace a healthy primary.
    if cluster.now_ms >= again_ms:
        election.resent_ms = cluster.now_ms
        voted = election.votes[election.epoch]
        _send_request(cluster, [node for node in cluster.voters() if node.id not in voted])
        again_ms = next_retry_ms(election.requested_ms, election.resent_ms, NEVER)
    return min(end_ms, again_ms)


def _prepare(cluster: Cluster) -> Election:
    """Start a new election, and ping the siblings to exchange replication offsets."""
    election = cluster.election = Election(cluster.myself.primary)
    election.started_ms = cluster.now_ms
    election.jitter = cluster.rng.random()
    for node in siblings(cluster):
        heartbeats.ping(cluster, node)
    return election


def _timeout_ms(cluster: Cluster) -> int:
    """Return the election timeout, which doubles with each attempt and includes jitter."""
    election = cluster.election
    unit_ms = max(TIMEOUT_MIN_MS, 2 * base_ms(cluster))
    longest_ms = 4 * max(2000, 2 * cluster.node_timeout_ms)
    return min(longest_ms, int(unit_ms * (1 + election.jitter)) << election.attempts - 1)


def _request_votes(cluster: Cluster) -> None:
    """Increment the current epoch and request votes in it (``clusterRequestFailoverAuth``)."""
    election = cluster.election
    cluster.current_epoch += 1
    # Differs from Redis: a candidate uses up its own vote, which is not counted. If it wins, it
    # becomes a voter in place of its primary, which may have voted in this epoch already.
    cluster.last_vote_epoch, cluster.voted_for = cluster.current_epoch, cluster.myself.id
    cluster.save(is_urgent=True)
    election.epoch = cluster.current_epoch
    election.votes[cluster.current_epoch] = set()
    election.attempts += 1
    election.jitter = cluster.rng.random()
    election.requested_ms = election.resent_ms = cluster.now_ms
    cluster.log("warning", f"Starting a failover election for epoch {cluster.current_epoch}.")
    _send_request(cluster, list(cluster.nodes.values()))


def _send_request(cluster: Cluster, nodes: list[KnownNode]) -> None:
    message_flags = messages.FORCEACK if cluster.manual_failover.is_electing else 0
    cluster.send(nodes, messages.AUTH_REQUEST, message_flags=message_flags)


def on_vote(cluster: Cluster, voter: KnownNode, message: Message) -> None:
    """Handle a FAILOVER_AUTH_ACK: count one vote per voter, for the epoch in the message."""
    votes = cluster.election.votes.get(message.current_epoch)
    if votes is not None and voter.is_voter and voter.id not in votes:
        votes.add(voter.id)
        cluster.record(f"{voter.id} voted for this node in epoch {message.current_epoch}")
        cluster.wake()


def _win(cluster: Cluster, epoch: int) -> None:
    cluster.log("warning", "Failover election won: I'm the new master.")
    cluster.log("warning", f"configEpoch set to {epoch} after successful failover")
    # Differs from Redis: skip the rejoin delay (``availability.py``). A majority has just confirmed
    # that no node has a newer claim to these slots.
    cluster.started_ms = cluster.answered_ms = cluster.minority_ms = LONG_AGO
    take_over(cluster, epoch)


def take_over(cluster: Cluster, config_epoch: int) -> None:
    """Become the primary of our shard, and claim its slots with ``config_epoch``.

    Redis: ``clusterFailoverReplaceYourMaster``.
    """
    before = cluster.myself.shard
    # Differs from Redis: a released slot is not inherited. Its keys have left, and our new epoch
    # would make the node that has them delete them.
    roles.become_primary(cluster, before.claimed, config_epoch)
    open_slots.inherit(cluster, before)
    roles.drop_lost_keys(cluster)
    roles.notify_switch(cluster, before, cluster.myself)
    cluster.election = Election()
