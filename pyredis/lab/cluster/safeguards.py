"""The cluster's safety mechanisms, each with a broken replacement that disables it.

    pyredis lab run FILE --without majority
    pyredis lab campaign --cluster --without majority

``--without`` patches in the functions below. The checks (``checks.py``) eventually catch every one
of them, which shows what each mechanism is for.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from pyredis.cluster import configuration
from pyredis.cluster.model.actions import PauseWrites
from pyredis.cluster.model.events import Ineligibility, Refusal, VoteRefused
from pyredis.cluster.model.messages import Update
from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.rules import (
    availability,
    claims,
    election,
    epochs,
    health,
    heartbeats,
    manual_failover,
    open_slots,
    votes,
)
from pyredis.cluster.server.migration.component import Migration
from pyredis.cluster.server.migration.tasks import IMPORT
from pyredis.cluster.server.shutdown_failover import ClusterShutdownFailover
from pyredis.lab.run.safeguards import Safeguard

if TYPE_CHECKING:
    from pyredis.cluster.model.messages import Header, Message
    from pyredis.cluster.model.view import Cluster

_write, _why_refused, _why_ineligible = (
    configuration.write,
    votes.why_refused,
    election.why_ineligible,
)
_accept, _on_header, _on_update = claims.accept, claims.on_header, claims.on_update


def without_votes(cluster: Cluster) -> str:
    """Return a ``nodes.conf`` that omits the epoch of the last vote."""
    return re.sub(r"lastVoteEpoch \d+", "lastVoteEpoch 0", _write(cluster))


def without_epochs(cluster: Cluster) -> str:
    """Return a ``nodes.conf`` in which the current epoch and all config epochs are 0."""
    text = re.sub(r"currentEpoch \d+", "currentEpoch 0", _write(cluster))
    return re.sub(r"(?m)^(\w{40}(?: \S+){5}) \d+", r"\1 0", text)


def whoever_asks(cluster: Cluster, candidate: KnownNode, request: Message) -> VoteRefused | None:
    """Check a vote request without the limits of one vote per epoch and per failed primary."""
    refusal = _why_refused(cluster, candidate, request)
    if refusal and refusal.reason in (Refusal.ALREADY_VOTED, Refusal.VOTED_FOR_SIBLING):
        return None
    return refusal


def one_is_enough(voters: int) -> int:
    """Return a majority of 1, so that the first vote wins an election."""
    return 1


def by_one_opinion(cluster: Cluster, node: KnownNode) -> int:
    """Count all voters as reporting the node, so that one PFAIL becomes FAIL."""
    return len(cluster.voters())


def always_a_majority(cluster: Cluster) -> bool:
    """Report a majority always, so that a minority partition keeps serving clients."""
    return True


def at_once(cluster: Cluster) -> int:
    """Return no rejoin delay, so that a primary serves as soon as it sees a majority."""
    return 0


def as_if_awake(cluster: Cluster, since_ms: int) -> None:
    """Ignore a process stall, so that a replaced primary keeps accepting writes."""


def nobody_first(cluster: Cluster) -> int:
    """Give every replica rank 0, whatever its replication offset."""
    return 0


def however_old(cluster: Cluster) -> int | None:
    """Return no limit on data age, so that a stale replica can request votes."""
    return None


def even_if_never(cluster: Cluster) -> Ineligibility | None:
    """Check whether a replica may stand for election, ignoring ``cluster-replica-no-failover``."""
    reason = _why_ineligible(cluster)
    return None if reason is Ineligibility.NO_FAILOVER else reason


def side_by_side(cluster: Cluster, other: KnownNode) -> None:
    """Ignore a config epoch collision, so that two primaries keep equal epochs."""


def whoever_speaks_last(
    cluster: Cluster, claimant: KnownNode, config_epoch: int, claimed: int
) -> None:
    """Accept every slot claim, even one with an older config epoch than the owner's."""
    _accept(cluster, claimant, 1 << 62, claimed)


def nobody_is_corrected(
    cluster: Cluster, sender: KnownNode, config_epoch: int, claimed: int
) -> bool:
    """Send no UPDATE, so that a node with an outdated claim is not corrected."""
    return False


def replicas_claim_too(cluster: Cluster, sender: KnownNode, header: Header) -> bool:
    """Treat a replica's header as its primary's claim, including released slots."""
    if header.is_replica:
        claims.on_update(cluster, Update(header.primary_id, header.config_epoch, header.slots))
    return _on_header(cluster, sender, header)


def without_confirmation(cluster: Cluster, update: Update) -> None:
    """Apply an UPDATE and delete keys at once, without the new owner's own claim."""
    _on_update(cluster, update)
    if update.node_id in cluster.nodes:
        claims.confirm(cluster, cluster.nodes[update.node_id])


def always_hands_over(successor: ClusterShutdownFailover) -> bool:
    """Enable failover on shutdown always, whatever the replica has on disk."""
    return True


def for_no_time(duration_ms: int) -> PauseWrites:
    """Return a pause of 0 ms, so that the primary accepts writes during a manual failover."""
    return PauseWrites(0)


def forget_them(cluster: Cluster, primary: KnownNode) -> None:
    """Inherit no open slots, so that a failover forgets a migration in progress."""


def one_in_each_direction(migration: Migration, operation: str) -> bool:
    """Report busy per direction only, so that a node can import and export at once."""
    end = migration.import_driver if operation == IMPORT else migration.export_driver
    return end.task is not None


def never_frozen(cluster: Cluster) -> bool:
    """Never freeze the config epoch, so that it can change during a slot handoff."""
    return False


SAFEGUARDS: Final = (
    Safeguard(
        "persist-vote",
        "A vote is on disk before it is given, or a voter that crashes votes twice in an epoch.",
        *(configuration, "write", without_votes),
    ),
    Safeguard(
        "persist-epoch",
        "Epochs are on disk, or a primary that was away forgets how new its claim is.",
        *(configuration, "write", without_epochs),
    ),
    Safeguard(
        "one-vote",
        "A voter has one vote in an epoch, so there are never two majorities.",
        *(votes, "why_refused", whoever_asks),
    ),
    Safeguard(
        "majority",
        "A replica needs the votes of a majority, or an epoch has several winners.",
        *(election, "majority", one_is_enough),
    ),
    Safeguard(
        "quorum",
        "A majority has to see a primary down, since one node may be cut off itself.",
        *(health, "count_failure_votes", by_one_opinion),
    ),
    Safeguard(
        "minority-stops",
        "Primaries that see no majority serve nobody: others may have been elected.",
        *(availability, "has_majority", always_a_majority),
    ),
    Safeguard(
        "rejoin-delay",
        "A primary that was cut off waits until the others could tell it who has its slots.",
        *(availability, "ready_ms", at_once),
    ),
    Safeguard(
        "suspension",
        "A process that was stopped asks for a majority before it serves anybody.",
        *(heartbeats, "on_stall", as_if_awake),
    ),
    Safeguard(
        "best-offset",
        "The replica with the most data asks for votes first, or acknowledged writes are lost.",
        *(election, "rank", nobody_first),
    ),
    Safeguard(
        "validity",
        "A replica that was cut off for long does not take over with its old data.",
        *(election, "max_data_age_ms", however_old),
    ),
    Safeguard(
        "never-leads",
        "A replica with cluster-replica-no-failover is never elected.",
        *(election, "why_ineligible", even_if_never),
    ),
    Safeguard(
        "collisions",
        "Of two primaries with the same config epoch one takes the next.",
        *(epochs, "resolve_collision", side_by_side),
    ),
    Safeguard(
        "claim-order",
        "Of two claims to a slot the later one is right, in whatever order they are heard.",
        *(claims, "accept", whoever_speaks_last),
    ),
    Safeguard(
        "updates",
        "Whoever claims slots that he has lost is told who has them.",
        *(claims, "send_updates", nobody_is_corrected),
    ),
    Safeguard(
        "first-hand-claims",
        "Keys are deleted only on the new owner's own claim: other nodes may be out of date.",
        *(claims, "on_header", replicas_claim_too),
        also=(
            (claims, "on_update", without_confirmation),
            (KnownNode, "claimed", property(lambda node: node.slots)),
        ),
    ),
    Safeguard(
        "no-shutdown-failover",
        "A shutdown promotes no replica without files, or a restart empties the old primary.",
        *(ClusterShutdownFailover, "is_enabled", always_hands_over),
        also=((ClusterShutdownFailover, "needs_disk", lambda successor: False),),
    ),
    Safeguard(
        "pause",
        "A primary that hands over stops writing first, or what it writes last is lost.",
        *(manual_failover, "PauseWrites", for_no_time),
    ),
    Safeguard(
        "open-slots",
        "A new primary goes on with the slots that were on their way, or writes their keys anew.",
        *(open_slots, "inherit", forget_them),
    ),
    Safeguard(
        "one-migration",
        "A node imports or exports slots, never both, or its import outbids its own handoff.",
        *(Migration, "is_busy", one_in_each_direction),
    ),
    Safeguard(
        "frozen-epoch",
        "A node keeps its config epoch during a slot handoff, or it outbids the new owner.",
        *(epochs, "is_frozen", never_frozen),
    ),
)
