"""How a replica takes the place of its failed primary.

    the primary has failed
        --our turn--> a new epoch, a request to everybody
        --votes of a majority--> primary of its slots, with that epoch as config epoch
        --too few in time--> a new epoch, after a longer time

**Turns.** The replica with the most recent data should win, and two requests in one epoch should
not split the votes. So each waits for

    base + a random time up to base         base: a thirtieth of the node timeout, 500 ms at most
    + 2 x base for each sibling that knows more
    + base for each other failed primary with a smaller id
    + 500 ms if it has no data at all

which is the rule of Valkey 9. Offsets decide on the second term; so the siblings are asked for
theirs first. As soon as all that are alive have answered, nothing is left to wait for, and whoever
is the first by both terms asks at once. All terms are calculated again whenever something changes:
a shard that is served again lets the next one move up.

**Requests.** A voter that does not answer is asked again: its link may have been down, or the FAIL
message may not have reached it yet. The candidate does not repeat that message. Its own FAIL flag
can be out of date, and would make the voters replace a healthy primary.

**Fresh data.** A replica that has not heard from its primary for much longer than the failure
explains does not ask for votes: ``cluster-replica-validity-factor``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cluster import heartbeats, messages, open_slots, roles
from cluster.attempts import Election
from cluster.health import has_majority, living_voters
from cluster.nodes import LONG_AGO, Health, Node
from pyredis.pace import NEVER, next_try
from pyredis.quorum import majority

if TYPE_CHECKING:
    from cluster.messages import Message
    from cluster.view import Cluster

BASE_MAX_MS: Final = 500
NO_DATA_MS: Final = 500
PATIENCE_MIN_MS: Final = 200  # for the votes: they are written to disk first


def base_ms(cluster: Cluster) -> int:
    """The unit of all delays."""
    return min(BASE_MAX_MS, cluster.node_timeout_ms // 30)


def objection(cluster: Cluster) -> str | None:
    """Why we ask for no votes; None if we do, or will when it is our turn."""
    myself, primary, settings = cluster.myself, cluster.myself.primary, cluster.settings
    if not myself.is_replica:
        return "this node is a primary"
    if primary is None:
        return "its primary is not known"
    if not has_majority(cluster):
        count = len(cluster.voters())
        return f"{living_voters(cluster)} of {count} voters are alive, {majority(count)} are needed"
    if cluster.server.is_loading():
        return "its data are being loaded"
    if cluster.handover.is_electing:
        return None
    if primary.health is not Health.FAIL:
        return "its primary has not failed"
    if cluster.now_ms < cluster.unsure_until_ms:
        return "this process was stopped, so the failure of its primary may be over"
    if not primary.claimed:
        return "its primary has no slots"
    if settings.cluster_replica_no_failover:
        return "cluster-replica-no-failover is set"
    oldest_ms = oldest_data_ms(cluster)
    silence_ms = cluster.server.silence_ms()
    if oldest_ms and silence_ms > oldest_ms:
        return (
            f"its data are {silence_ms} ms old, cluster-replica-validity-factor allows {oldest_ms}"
        )
    return None


def oldest_data_ms(cluster: Cluster) -> int:
    """For how long a replica may have heard nothing from its primary; 0 if for any time."""
    settings, timeout_ms = cluster.settings, cluster.node_timeout_ms
    factor = settings.cluster_replica_validity_factor
    if not factor:
        return 0
    return timeout_ms + settings.repl_ping_replica_period * 1000 + timeout_ms * factor


# Turns


def siblings(cluster: Cluster) -> list[Node]:
    """The other replicas that could take the place as well."""
    return [
        node
        for node in cluster.replicas(cluster.myself.shard)
        if node is not cluster.myself and node.health is Health.OK and not node.never_leads
    ]


def rank(cluster: Cluster) -> int:
    """How many siblings know more than we do; of equals the smaller id goes first."""
    mine = (-cluster.server.offset(), cluster.myself.id)
    return sum((-node.offset, node.id) < mine for node in siblings(cluster))


def shard_rank(cluster: Cluster) -> int:
    """How many other shards have lost their primary, or are about to, and go first."""
    mine = cluster.myself.shard.id
    silent_ms = cluster.now_ms - cluster.node_timeout_ms // 2
    return sum(
        node.id < mine
        for node in cluster.voters()
        if node.owes_since_ms is not None
        and node.owes_since_ms <= silent_ms
        and any(each.health is Health.OK for each in cluster.replicas(node))
    )


def turn_ms(cluster: Cluster) -> int:
    """When it is our turn."""
    if cluster.handover.is_electing:
        return 0
    election, base = cluster.election, base_ms(cluster)
    place, shard_place = rank(cluster), shard_rank(cluster)
    if place == shard_place == 0 and all(
        node.offset_ms >= election.since_ms for node in siblings(cluster)
    ):
        return 0
    delay_ms = base + int(base * election.random_part) + (2 * place + shard_place) * base
    if not cluster.server.offset():
        delay_ms += NO_DATA_MS
    return election.since_ms + delay_ms


def run(cluster: Cluster) -> int:
    """Ask for votes when it is our turn, and count them; returns when to look again."""
    myself, election = cluster.myself, cluster.election
    if objection(cluster) is not None:
        if election.primary is not None:
            cluster.election = Election()
        return cluster.unsure_until_ms if cluster.now_ms < cluster.unsure_until_ms else NEVER
    if election.primary is not myself.primary:
        election = _prepare(cluster)
    if not election.epoch:
        at_ms = turn_ms(cluster)
        if cluster.now_ms < at_ms:
            return at_ms
        _ask_for_votes(cluster)
    for epoch, voters in election.votes.items():
        if len(voters) >= majority(len(cluster.voters())):
            _win(cluster, epoch)
            return NEVER
    end_ms = election.asked_ms + _patience_ms(cluster)
    if cluster.now_ms >= end_ms:
        cluster.log("warning", f"Failover election for epoch {election.epoch} was not won")
        _ask_for_votes(cluster)
        return cluster.now_ms + PATIENCE_MIN_MS
    again_ms = next_try(election.asked_ms, election.again_ms, NEVER)
    if cluster.now_ms >= again_ms:
        election.again_ms = cluster.now_ms
        given = election.votes[election.epoch]
        _request(cluster, [node for node in cluster.voters() if node.id not in given])
        again_ms = next_try(election.asked_ms, election.again_ms, NEVER)
    return min(end_ms, again_ms)


def _prepare(cluster: Cluster) -> Election:
    """The primary has failed: send the siblings our offset, and ask for theirs."""
    election = cluster.election = Election(cluster.myself.primary)
    election.since_ms = cluster.now_ms
    election.random_part = cluster.rng.random()
    for node in siblings(cluster):
        heartbeats.ping(cluster, node)
    return election


def _patience_ms(cluster: Cluster) -> int:
    """For how long we wait for votes: ever longer, with a random part."""
    election = cluster.election
    unit_ms = max(PATIENCE_MIN_MS, 2 * base_ms(cluster))
    longest_ms = 4 * max(2000, 2 * cluster.node_timeout_ms)
    return min(longest_ms, int(unit_ms * (1 + election.random_part)) << election.attempts - 1)


def _ask_for_votes(cluster: Cluster) -> None:
    election = cluster.election
    cluster.epoch += 1
    cluster.vote_epoch, cluster.vote = cluster.epoch, cluster.myself.id  # see votes.py
    cluster.save(is_urgent=True)
    election.epoch = cluster.epoch
    election.votes[cluster.epoch] = set()
    election.attempts += 1
    election.random_part = cluster.rng.random()
    election.asked_ms = election.again_ms = cluster.now_ms
    cluster.log("warning", f"Starting a failover election for epoch {cluster.epoch}.")
    _request(cluster, list(cluster.nodes.values()))


def _request(cluster: Cluster, nodes: list[Node]) -> None:
    marks = messages.FORCEACK if cluster.handover.is_electing else 0
    cluster.tell(nodes, messages.AUTH_REQUEST, marks=marks)


def hear_vote(cluster: Cluster, voter: Node, message: Message) -> None:
    """A voter has given us its vote, for the epoch in its message."""
    votes = cluster.election.votes.get(message.epoch)
    if votes is not None and voter.is_voter and voter.id not in votes:
        votes.add(voter.id)
        cluster.record(f"{voter.id} voted for this node in epoch {message.epoch}")
        cluster.wake()


def _win(cluster: Cluster, epoch: int) -> None:
    cluster.log("warning", "Failover election won: I'm the new master.")
    cluster.log("warning", f"configEpoch set to {epoch} after successful failover")
    # Nobody has a newer claim to our slots, so there is nothing to wait for.
    cluster.started_ms = cluster.answered_ms = cluster.minority_ms = LONG_AGO
    take_over(cluster, epoch)


def take_over(cluster: Cluster, config_epoch: int) -> None:
    """Be the primary of our shard."""
    before = cluster.myself.shard
    # Differs from Redis: a released slot is not inherited. Its keys have left, and our new epoch
    # would make the node that has them delete them.
    roles.lead(cluster, before.claimed, config_epoch)
    open_slots.inherit(cluster, before)
    roles.drop_lost_keys(cluster)
    roles.tell_switch(cluster, before, cluster.myself)
    cluster.election = Election()
