"""The vote: one primary's word on who may take the place of a failed one.

A voter grants a request if

1. it has slots itself, and is no replica,
2. the request belongs to an epoch that is not over, and the voter has not voted for another in it,
3. the candidate is a replica, and its primary has failed, or the handover is wanted (FORCEACK),
4. it has not voted for another replica of that primary lately,
5. the candidate knows the newest claims to the slots that it would take; if not, it gets them.

The second rule makes the winner of an epoch unique: two majorities would share a voter. So the vote
is on disk before it is given; a voter that forgot it in a crash could vote twice. A vote that could
not be written is not given at all.

That holds as long as all count the same voters. A primary that was replaced and does not know it
yet still votes, and so does its successor. Then an epoch can have two winners, as by Redis' rules,
and one of them takes the next config epoch when it hears of the other (``epochs.py``).
``tests/cluster/scenarios/two-winners.txt`` shows it, also with ``--real --server redis-server``.

Who asks for votes has none to give in that epoch. If it wins it becomes a voter in the place of its
primary, which may have voted already.

The fourth rule gives a winner the time to inform everybody. Redis' nodes apply it to the same
candidate, too, and so a split vote costs them twice the node timeout. But who asks again in a later
epoch has not won. So it gets another vote, and we are free to vote for any other the next time:
else two rivals could hold half of the voters each for ever.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from cluster import claims, messages
from cluster.nodes import LONG_AGO, Health

if TYPE_CHECKING:
    from cluster.messages import Message
    from cluster.nodes import Node
    from cluster.view import Cluster


def objection(cluster: Cluster, candidate: Node, request: Message) -> str | None:
    """Why we do not vote for a candidate; None if we do."""
    primary, epoch = candidate.primary, request.epoch
    if not cluster.myself.is_voter:
        return "we have no vote"
    if epoch < cluster.epoch:
        return f"reqEpoch ({epoch}) < curEpoch({cluster.epoch})"
    if cluster.vote_epoch == cluster.epoch and cluster.vote != candidate.id:
        return f"already voted for epoch {cluster.epoch}"
    if primary is None:
        return "it is a master node" if not candidate.is_replica else "I don't know its master"
    if primary.health is not Health.FAIL and not request.marks & messages.FORCEACK:
        return "its master is up"
    if primary.voted_for != candidate.id:
        left_ms = primary.voted_ms + 2 * cluster.node_timeout_ms - cluster.now_ms
        if left_ms > 0:
            return f"can't vote about this master before {left_ms} milliseconds"
    profile = request.profile
    for owner in cluster.voters():
        if owner.slots & profile.slots and owner.config_epoch > profile.config_epoch:
            return f"the slots of {owner.id} are claimed with an old epoch"
    return None


def hear(cluster: Cluster, candidate: Node, request: Message) -> None:
    """A replica asks for our vote."""
    reason = objection(cluster, candidate, request)
    if reason is not None:
        claims.correct(cluster, candidate, request.profile.config_epoch, request.profile.slots)
        _log_refusal(cluster, f"Failover auth denied to {candidate.id}: {reason}")
        return
    primary = candidate.primary
    assert primary is not None
    if (cluster.vote_epoch, cluster.vote) == (cluster.epoch, candidate.id):
        _repeat(cluster, candidate)
        return
    is_again = primary.voted_for == candidate.id
    primary.voted_ms = LONG_AGO if is_again else cluster.now_ms
    primary.voted_for = candidate.id
    cluster.vote_epoch, cluster.vote = cluster.epoch, candidate.id
    cluster.save(is_urgent=True)
    text = f"Failover auth granted to {candidate.id} for epoch {cluster.epoch}"
    cluster.log("warning", text)
    cluster.record(text)
    cluster.tell_when_saved(candidate, messages.AUTH_ACK)


def _repeat(cluster: Cluster, candidate: Node) -> None:
    """Give the same vote once more: the candidate has not heard of it. It is on disk already."""
    if cluster.must_sync:  # or about to be
        cluster.tell_when_saved(candidate, messages.AUTH_ACK)
    else:
        cluster.tell([candidate], messages.AUTH_ACK)


def _log_refusal(cluster: Cluster, text: str) -> None:
    """A candidate asks again and again; the log need not."""
    if cluster.myself.is_voter and text != cluster.last_denial:
        cluster.last_denial = text
        cluster.log("warning", text)
        cluster.record(text)
