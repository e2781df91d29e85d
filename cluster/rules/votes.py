"""The voter's side of a failover election: when a vote is granted, and when it is refused.

A node grants a FAILOVER_AUTH_REQUEST only if

1. it is a voter: a primary with at least one slot,
2. the request's epoch is not older than its current epoch, and it has not voted for another
   candidate in that epoch,
3. the candidate is a replica whose primary is flagged FAIL, or this is a manual failover,
4. it has not voted for another replica of that primary in the last two node timeouts,
5. none of the requested slots has an owner with a larger config epoch than the request carries.

Rule 2 gives an epoch at most one winner, because any two majorities share a voter. A voter that
forgot its vote in a crash could vote twice, so the vote is synced to disk before it is sent. A vote
that cannot be written is not sent.

That argument assumes that all nodes count the same voters. A primary that was replaced and does not
know it yet still votes, and so does its successor. An epoch can then have two winners, as in Redis,
and one of them takes the next config epoch when it learns of the other (``epochs.py``).
``tests/cluster/scenarios/two-winners.txt`` shows this, also with ``--real --server redis-server``.

Redis: ``clusterSendFailoverAuthIfNeeded``. Specification: "Masters reply to replica vote request".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.cluster.model import messages
from pyredis.cluster.model.nodes import LONG_AGO, Health
from pyredis.cluster.rules import claims

if TYPE_CHECKING:
    from pyredis.cluster.model.messages import Message
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster


def why_refused(cluster: Cluster, candidate: KnownNode, request: Message) -> str | None:
    """Return why this node refuses to vote for ``candidate``, or None if it grants the vote."""
    primary, epoch = candidate.primary, request.current_epoch
    # Rule 1. The majority is counted among the primaries with slots.
    if not cluster.myself.is_voter:
        return "we have no vote"
    # Rule 2. A larger epoch was adopted on receipt, so past this check the two are equal.
    if epoch < cluster.current_epoch:
        return f"reqEpoch ({epoch}) < curEpoch({cluster.current_epoch})"
    if cluster.last_vote_epoch == cluster.current_epoch and cluster.voted_for != candidate.id:
        return f"already voted for epoch {cluster.current_epoch}"
    # Rule 3. A manual failover sets FORCEACK, because it replaces a healthy primary.
    if primary is None:
        return "it is a master node" if not candidate.is_replica else "I don't know its master"
    if primary.health is not Health.FAIL and not request.message_flags & messages.FORCEACK:
        return "its master is up"
    # Rule 4. Give the winner time to announce itself before a sibling replaces it in turn.
    # Differs from Redis: the same candidate is exempt. If it asks again it has not won, and
    # refusing it would make a split vote cost two node timeouts.
    if primary.voted_for != candidate.id:
        left_ms = primary.voted_ms + 2 * cluster.node_timeout_ms - cluster.now_ms
        if left_ms > 0:
            return f"can't vote about this master before {left_ms} milliseconds"
    # Rule 5. The winner gets the largest config epoch. With an outdated slot set, it would take
    # slots back from their newer owner.
    header = request.header
    for owner in cluster.voters():
        if owner.slots & header.slots and owner.config_epoch > header.config_epoch:
            return f"the slots of {owner.id} are claimed with an old epoch"
    return None


def on_vote_request(cluster: Cluster, candidate: KnownNode, request: Message) -> None:
    """Handle a FAILOVER_AUTH_REQUEST: send the vote once it is on disk, or log the refusal."""
    reason = why_refused(cluster, candidate, request)
    if reason is not None:
        # The protocol has no negative reply. An outdated candidate (rule 5) gets an UPDATE.
        claims.send_updates(cluster, candidate, request.header.config_epoch, request.header.slots)
        _log_refusal(cluster, f"Failover auth denied to {candidate.id}: {reason}")
        return
    primary = candidate.primary
    assert primary is not None
    if (cluster.last_vote_epoch, cluster.voted_for) == (cluster.current_epoch, candidate.id):
        _resend(cluster, candidate)
        return
    # A second vote for the same candidate lifts rule 4 for its siblings. Otherwise two rivals could
    # each hold half of the voters forever.
    is_again = primary.voted_for == candidate.id
    primary.voted_ms = LONG_AGO if is_again else cluster.now_ms
    primary.voted_for = candidate.id
    cluster.last_vote_epoch, cluster.voted_for = cluster.current_epoch, candidate.id
    cluster.save(is_urgent=True)
    text = f"Failover auth granted to {candidate.id} for epoch {cluster.current_epoch}"
    cluster.log("warning", text)
    cluster.record(text)
    cluster.send_after_save(candidate, messages.AUTH_ACK)


def _resend(cluster: Cluster, candidate: KnownNode) -> None:
    """Resend this epoch's vote, which the candidate has not received."""
    if cluster.must_sync:  # the vote may not be on disk yet
        cluster.send_after_save(candidate, messages.AUTH_ACK)
    else:
        cluster.send([candidate], messages.AUTH_ACK)


def _log_refusal(cluster: Cluster, text: str) -> None:
    """Log a refusal unless it equals the previous one: candidates repeat their requests."""
    if cluster.myself.is_voter and text != cluster.last_refusal:
        cluster.last_refusal = text
        cluster.log("warning", text)
        cluster.record(text)
