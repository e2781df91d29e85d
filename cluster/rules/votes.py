"""The voter's side of a failover election: when a vote is granted, and when it is refused.

A node grants a FAILOVER_AUTH_REQUEST only if

1. it is a voter: a primary with at least one slot,
2. the request's epoch is not older than its current epoch, and it has not voted in that epoch,
3. the candidate is a replica whose primary is flagged FAIL, or this is a manual failover,
4. it has not voted for a replica of that primary in the last two node timeouts,
5. none of the requested slots has an owner with a larger config epoch than the request carries.

Rule 2 gives an epoch at most one winner, because any two majorities share a voter. A voter that
forgot its vote in a crash could vote twice, so the vote is synced to disk before it is sent.

That argument assumes that all nodes count the same voters. A primary that was replaced and does not
know it yet still votes, and so does its successor. An epoch can then have two winners, as in Redis,
and one of them takes the next config epoch when it learns of the other (``epochs.py``).
The scenarios ``two-winners`` and ``winner-votes`` in ``tests/cluster/scenarios/`` show this, also
with ``--real --server redis-server``.

Redis: ``clusterSendFailoverAuthIfNeeded``. Specification: "Masters reply to replica vote request".
"""

from pyredis.cluster.model import messages
from pyredis.cluster.model.events import Refusal, VoteGranted, VoteRefused
from pyredis.cluster.model.messages import Message
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import epochs


def why_refused(cluster: Cluster, candidate: KnownNode, request: Message) -> VoteRefused | None:
    """Return the refusal of ``candidate``'s request, with its reason; None to grant the vote."""
    primary, epoch = candidate.primary, request.current_epoch

    def refuse(
        reason: Refusal, wait_ms: int | None = None, owner_id: str | None = None
    ) -> VoteRefused:
        return VoteRefused(candidate.id, epoch, reason, cluster.current_epoch, wait_ms, owner_id)

    # Rule 1. The majority is counted among the primaries with slots.
    if not cluster.myself.is_voter:
        return refuse(Refusal.NOT_A_VOTER)
    # Rule 2. ``dispatch.py`` has already adopted the request's epoch if it was the larger one.
    if epoch < cluster.current_epoch:
        return refuse(Refusal.OLD_EPOCH)
    if cluster.last_vote_epoch == epoch:
        return refuse(Refusal.ALREADY_VOTED)
    # Rule 3. A replica that is merely cut off from its primary must not replace it. A manual
    # failover sets FORCEACK, because it replaces a healthy primary on purpose.
    if primary is None:
        return refuse(Refusal.PRIMARY_UNKNOWN if candidate.is_replica else Refusal.NOT_A_REPLICA)
    is_manual = bool(request.message_flags & messages.FORCEACK)
    if primary.health is not Health.FAIL and not is_manual:
        return refuse(Refusal.PRIMARY_NOT_FAILED)
    # Rule 4. The winner needs time to announce itself, or another replica could replace it.
    if primary.voted_ms is not None:
        wait_ms = primary.voted_ms + 2 * cluster.node_timeout_ms - cluster.now_ms
        if wait_ms > 0:
            return refuse(Refusal.VOTED_FOR_SIBLING, wait_ms=wait_ms)
    # Rule 5. The winner gets the largest config epoch. If its list of slots is outdated, it would
    # take slots back from their newer owner.
    for owner in cluster.voters():
        if owner.outranks(request.header.config_epoch, request.header.slots):
            return refuse(Refusal.OUTDATED_CLAIM, owner_id=owner.id)
    return None


def on_vote_request(cluster: Cluster, candidate: KnownNode, request: Message) -> None:
    """Handle a FAILOVER_AUTH_REQUEST. A refusal is not sent: the candidate times out."""
    refusal = why_refused(cluster, candidate, request)
    if refusal is not None:
        cluster.emit(refusal)
        return
    epochs.record_vote(cluster, candidate)
    candidate.shard.voted_ms = cluster.now_ms  # Rule 4 needs this time.
    cluster.emit(VoteGranted(candidate.id, cluster.current_epoch))
    cluster.send_after_save(candidate, messages.AUTH_ACK)
