"""The candidate's side of a failover election: how a replica replaces its failed primary.

    the primary is flagged FAIL
        --500 ms + up to 500 ms at random + 1 s x rank--> increment the epoch, request votes
        --votes of a majority--> become the primary, with that epoch as config epoch
        --no majority in 2 node timeouts--> give up, and begin again 2 node timeouts later

The *voters* are the primaries with slots. Each has one vote per *epoch*, the number of an election.
It votes for the first replica that asks, if it flags that replica's primary FAIL and has not voted
to replace that primary in the last two node timeouts. A *config epoch* is the version of a
primary's claim to its slots. All nodes accept the newest claim, which is the winner's.

The fixed delay lets the FAIL message reach all voters. The random delay makes it unlikely that two
replicas ask at once and split the vote. The *rank* is the number of *siblings* (replicas of the
same primary) with more data. Voters (``votes.py``) do not compare offsets, so only the delay by
rank favors the best replica.

An operator's CLUSTER FAILOVER starts a *manual* failover. It ``is_running`` from that command on,
and ``is_electing`` once the replica has caught up with its primary, or at once with FORCE.

Redis: ``clusterHandleSlaveFailover``. Specification: "Replica election and promotion".
"""

from typing import Final

from pyredis.base.quorum import majority
from pyredis.cluster.model import events, messages
from pyredis.cluster.model.events import Ineligibility
from pyredis.cluster.model.failover import Election
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import epochs, heartbeats, roles

FIXED_DELAY_MS: Final = 500
RANDOM_DELAY_MS: Final = 500
RANK_DELAY_MS: Final = 1000


def run(cluster: Cluster) -> None:
    """Advance the election by one step: schedule it, wait, request votes, or count them.

    An election waits until ``start_ms``, collects votes until ``end_ms``, and has then expired.
    After ``retry_ms``, a new one replaces it.
    """
    if why_ineligible(cluster) is not None:
        return
    # A manual failover has no delay, even if the primary has failed before it could answer.
    is_manual = cluster.manual_failover.is_running
    election = cluster.election
    if election is None or cluster.now_ms > retry_ms(cluster, election):
        delay_ms = FIXED_DELAY_MS + cluster.rng.randrange(RANDOM_DELAY_MS)
        delay_ms += RANK_DELAY_MS * rank(cluster)
        election = schedule(cluster, 0 if is_manual else delay_ms)
    if election.epoch is None and not is_manual:
        _update_rank(cluster, election)
    end_ms = election.start_ms + timeout_ms(cluster)
    if cluster.now_ms < election.start_ms or cluster.now_ms > end_ms:
        return
    if election.epoch is None:  # An election gets its epoch when the votes are requested.
        request_votes(cluster, election)
    elif election.primary is cluster.myself.primary:  # The votes are for replacing that primary.
        count_votes(cluster, election, election.epoch)


def timeout_ms(cluster: Cluster) -> int:
    """Return for how long a candidate waits for votes."""
    return max(2 * cluster.node_timeout_ms, 2000)


def retry_ms(cluster: Cluster, election: Election) -> int:
    """Return the time before which this node holds no other election, not even a manual one."""
    return election.start_ms + 2 * timeout_ms(cluster)


# 1. Eligibility


def why_ineligible(cluster: Cluster) -> Ineligibility | None:
    """Return why this node may not stand for election now, or None if it may."""
    primary = cluster.myself.primary
    if not cluster.myself.is_replica:
        return Ineligibility.NOT_A_REPLICA
    if primary is None:
        return Ineligibility.PRIMARY_UNKNOWN
    if cluster.server.is_loading():
        return Ineligibility.LOADING
    if not primary.slots:
        return Ineligibility.PRIMARY_WITHOUT_SLOTS
    # CLUSTER FAILOVER skips the next three checks.
    if not cluster.manual_failover.is_electing:
        # PFAIL is only our own opinion, and the voters would refuse.
        if primary.health is not Health.FAIL:
            return Ineligibility.PRIMARY_NOT_FAILED
        if cluster.settings.cluster_replica_no_failover:
            return Ineligibility.NO_FAILOVER
        # Every write since the last contact would be lost. The operator prefers an outage to that.
        if is_data_too_old(cluster):
            return Ineligibility.DATA_TOO_OLD
    # A late winner could not tell its primary before that resumes its writes, which would be lost.
    elif cluster.manual_failover.is_pause_ending(cluster) and primary.health is not Health.FAIL:
        return Ineligibility.PAUSE_ENDING
    return None


def is_data_too_old(cluster: Cluster) -> bool:
    """Return whether this replica's last contact with its primary is too old."""
    max_age_ms = max_data_age_ms(cluster)
    age_ms = cluster.server.silence_ms()  # None if there has been no contact since the start
    return max_age_ms is not None and (age_ms is None or age_ms > max_age_ms)


def max_data_age_ms(cluster: Cluster) -> int | None:
    """Return how long a candidate may have been out of contact with its primary; None: no limit."""
    factor = cluster.settings.cluster_replica_validity_factor
    # Even a healthy link is silent between two pings, and the failure takes a timeout to detect.
    expected_ms = cluster.settings.repl_ping_replica_period * 1000 + cluster.node_timeout_ms
    return expected_ms + factor * cluster.node_timeout_ms if factor else None


# 2. The election delay


def siblings(cluster: Cluster) -> list[KnownNode]:
    """Return the other replicas of our primary that are allowed to fail over, even failed ones."""
    # ``shard`` is the primary of a node: the same as ``primary`` on a replica, but never None.
    others = cluster.replicas(cluster.myself.shard)
    return [node for node in others if node is not cluster.myself and not node.no_failover]


def rank(cluster: Cluster) -> int:
    """Return how many siblings have a larger replication offset."""
    own_offset = cluster.server.offset()
    return sum(node.offset > own_offset for node in siblings(cluster))


def _update_rank(cluster: Cluster, election: Election) -> None:
    """Wait longer if we have heard of more siblings with a larger offset since ``schedule``."""
    new_rank = rank(cluster)
    if new_rank > election.rank:
        added_ms = (new_rank - election.rank) * RANK_DELAY_MS
        election.start_ms += added_ms
        election.rank = new_rank
        text = f"Replica rank updated to #{new_rank}, added {added_ms} milliseconds of delay."
        cluster.log("notice", text)


def schedule(cluster: Cluster, delay_ms: int) -> Election:
    """Plan to request votes after ``delay_ms``, and tell the siblings our offset."""
    primary = cluster.myself.shard
    election = cluster.election = Election(primary, cluster.now_ms, delay_ms, rank(cluster))
    cluster.emit(
        events.ElectionScheduled(primary.id, cluster.server.offset(), election.rank, delay_ms)
    )
    heartbeats.announce(cluster, cluster.replicas(primary))
    return election


# 3. Requesting and counting votes


def votes_needed(cluster: Cluster) -> int:
    """Return how many votes win: those of a majority of all voters, reachable or not."""
    return majority(len(cluster.voters()))


def request_votes(cluster: Cluster, election: Election) -> None:
    """Increment the current epoch and request votes in it (``clusterRequestFailoverAuth``)."""
    election.primary = cluster.myself.shard
    election.epoch = epochs.start_election(cluster)
    needed = votes_needed(cluster)
    cluster.emit(events.ElectionStarted(election.primary.id, election.epoch, needed))
    # FORCEACK asks the voters to agree although they do not flag our primary FAIL.
    flags = messages.FORCEACK if cluster.manual_failover.is_running else 0
    # The replicas hear of the epoch first, so that a candidate among them takes the next one.
    receivers = sorted(cluster.nodes.values(), key=lambda node: not node.is_replica)
    cluster.send(receivers, messages.AUTH_REQUEST, message_flags=flags)


def on_vote(cluster: Cluster, voter: KnownNode, epoch: int) -> None:
    """Handle a FAILOVER_AUTH_ACK: record a vote that was given in ``epoch``."""
    election = cluster.election
    # Votes of different epochs must not add up, and only voters make up the majority.
    if election is not None and epoch == election.epoch and voter.is_voter:
        election.votes.add(voter.id)
        needed = votes_needed(cluster)
        cluster.emit(events.VoteReceived(voter.id, epoch, len(election.votes), needed))
        cluster.schedule_rules()


def count_votes(cluster: Cluster, election: Election, epoch: int) -> None:
    """Replace our primary if a majority of the voters has agreed."""
    needed = votes_needed(cluster)
    if len(election.votes) >= needed:
        voter_ids = tuple(sorted(election.votes))
        election.votes.clear()  # The same votes must not win a later election.
        cluster.emit(events.ElectionWon(election.primary.id, epoch, voter_ids, needed))
        cluster.log("warning", f"configEpoch set to {epoch} after successful failover")
        roles.replace_primary(cluster, epoch, events.RoleReason.ELECTED)
