"""The cluster's safety mechanisms, each with a broken replacement that disables it.

    pyredis lab run FILE --without majority
    pyredis lab hunt cluster/majority --bare --without majority

``--without`` patches in the functions below. The checks (``checks.py``) eventually catch every one
of them, which shows what each mechanism is for.
"""

import re
from typing import TYPE_CHECKING, Any, Final

from pyredis.cluster import configuration
from pyredis.cluster.extensions.open_slots import OpenSlots
from pyredis.cluster.migration.source import Source
from pyredis.cluster.model.actions import PauseWrites
from pyredis.cluster.model.events import ClaimReason, Ineligibility, Refusal, VoteRefused
from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.rules import (
    availability,
    claims,
    election,
    epochs,
    health,
    manual_failover,
    votes,
)
from pyredis.cluster.server.shutdown_failover import ShutdownFailover
from pyredis.lab.cluster.moves.sentences import WITHOUT_PAUSE
from pyredis.lab.cluster.narrator import ClusterNarrator
from pyredis.lab.run.safeguards import Safeguard

if TYPE_CHECKING:
    from pyredis.cluster.model.messages import Message
    from pyredis.cluster.model.view import Cluster

# The original functions, which their replacements call while they are patched out.
_write = configuration.write
_why_refused = votes.why_refused
_why_ineligible = election.why_ineligible


def omit_last_vote(cluster: Cluster) -> str:
    """Return a ``nodes.conf`` that omits the epoch of the last vote."""
    return re.sub(r"lastVoteEpoch \d+", "lastVoteEpoch 0", _write(cluster))


def omit_epochs(cluster: Cluster) -> str:
    """Return a ``nodes.conf`` in which the current epoch and all config epochs are 0."""
    text = re.sub(r"currentEpoch \d+", "currentEpoch 0", _write(cluster))
    return re.sub(r"(?m)^(\w{40}(?: \S+){5}) \d+", r"\1 0", text)


def vote_repeatedly(cluster: Cluster, candidate: KnownNode, request: Message) -> VoteRefused | None:
    """Check a vote request without the limits of one vote per epoch and per failed primary."""
    refusal = _why_refused(cluster, candidate, request)
    if refusal and refusal.reason in (Refusal.ALREADY_VOTED, Refusal.VOTED_FOR_SIBLING):
        return None
    return refusal


def majority_of_one(voters: int) -> int:
    """Return a majority of 1, so that the first vote wins an election."""
    return 1


def fail_without_reports(is_pfail: bool, *evidence: object) -> bool:
    """Ignore what the voters report, so that one node's PFAIL becomes FAIL."""
    return is_pfail


def assume_majority(cluster: Cluster) -> bool:
    """Report a majority always, so that a minority partition keeps serving clients."""
    return True


def no_rejoin_delay(cluster: Cluster) -> int:
    """Return no rejoin delay, so that a primary serves as soon as it sees a majority."""
    return 0


def equal_ranks(cluster: Cluster, rivals: object = None) -> int:
    """Give every replica rank 0, whatever its replication offset."""
    return 0


def no_data_age_limit(cluster: Cluster) -> int | None:
    """Return no limit on data age, so that a stale replica can request votes."""
    return None


def ignore_no_failover(cluster: Cluster) -> Ineligibility | None:
    """Check whether a replica may stand for election, ignoring ``cluster-replica-no-failover``."""
    reason = _why_ineligible(cluster)
    return None if reason is Ineligibility.NO_FAILOVER else reason


def ignore_collision(cluster: Cluster, other: KnownNode) -> None:
    """Ignore a config epoch collision, so that two primaries keep equal epochs."""


def accept_any_claim(config_epoch: int, owner_epoch: int | None, is_released: bool) -> ClaimReason:
    """Accept every slot claim, even one with an older config epoch than the owner's."""
    return ClaimReason.LARGER_EPOCH


def send_no_update(cluster: Cluster, sender: KnownNode, config_epoch: int, claimed: int) -> bool:
    """Send no UPDATE, so that a node with an outdated claim is not corrected."""
    return False


def always_fail_over(successor: ShutdownFailover) -> bool:
    """Enable failover on shutdown always, whatever the replica has on disk."""
    return True


def no_write_pause(duration_ms: int) -> PauseWrites:
    """Return a pause of 0 ms, so that the primary accepts writes during a manual failover."""
    return PauseWrites(0)


def no_handoff_pause(source: Source) -> None:
    """Pause no writes, so that the source of an atomic move accepts them after STREAM-EOF."""
    source._end_stream()  # A target that follows a running stream might never have all of it.


def inherit_no_open_slots(open_slots: OpenSlots, primary: KnownNode) -> None:
    """Inherit no migrating or importing slots, so that a failover forgets a migration."""


def veto_diverged(cluster: Cluster) -> Ineligibility | None:
    """Hold no election on a replica that has stopped at a command of its primary."""
    server: Any = cluster.server
    has_diverged = server.node.replication.divergence.is_detected
    return Ineligibility.DATA_TOO_OLD if has_diverged else _why_ineligible(cluster)


SAFEGUARDS: Final = (
    Safeguard(
        "persist-vote",
        "A vote is saved before it is sent; otherwise a voter that crashes can vote twice.",
        place=configuration,
        function="write",
        unprotected=omit_last_vote,
    ),
    Safeguard(
        "persist-epoch",
        "Epochs are saved; otherwise a restarted primary forgets how recent its slot claim is.",
        place=configuration,
        function="write",
        unprotected=omit_epochs,
    ),
    Safeguard(
        "one-vote",
        "A voter grants one vote per epoch; otherwise two candidates can both get a majority.",
        place=votes,
        function="why_refused",
        unprotected=vote_repeatedly,
    ),
    Safeguard(
        "majority",
        "A replica needs the votes of a majority; otherwise an epoch can have several winners.",
        place=election,
        function="majority",
        unprotected=majority_of_one,
    ),
    Safeguard(
        "quorum",
        "FAIL needs reports from a majority, because a single node may itself be cut off.",
        place=health,
        function="has_failed",
        unprotected=fail_without_reports,
    ),
    Safeguard(
        "minority-stops",
        "A primary that reaches no majority stops serving, because it may have been replaced.",
        place=availability,
        function="has_majority",
        unprotected=assume_majority,
    ),
    Safeguard(
        "rejoin-delay",
        "After a partition, a primary waits for updates about its slots before it serves again.",
        place=availability,
        function="ready_ms",
        unprotected=no_rejoin_delay,
    ),
    Safeguard(
        "best-offset",
        "The replica with the largest offset requests votes first; otherwise more writes are lost.",
        place=election,
        function="rank",
        unprotected=equal_ranks,
    ),
    Safeguard(
        "validity",
        "A replica that has been disconnected for too long does not start an election.",
        place=election,
        function="max_data_age_ms",
        unprotected=no_data_age_limit,
    ),
    Safeguard(
        "no-failover",
        "A replica with cluster-replica-no-failover is never elected.",
        place=election,
        function="why_ineligible",
        unprotected=ignore_no_failover,
    ),
    Safeguard(
        "collisions",
        "If two primaries have the same config epoch, one of them takes a new one.",
        place=epochs,
        function="resolve_collision",
        unprotected=ignore_collision,
    ),
    Safeguard(
        "claim-order",
        "The slot claim with the greater config epoch wins, in whatever order claims arrive.",
        place=claims,
        function="judge",
        unprotected=accept_any_claim,
    ),
    Safeguard(
        "updates",
        "A node that claims slots it has lost gets an UPDATE that names their owner.",
        place=claims,
        function="send_update",
        unprotected=send_no_update,
    ),
    Safeguard(
        "no-shutdown-failover",
        "A shutdown promotes no replica without persistence, whose restart would empty the shard.",
        place=ShutdownFailover,
        function="is_enabled",
        unprotected=always_fail_over,
        also=((ShutdownFailover, "needs_disk", lambda successor: False),),
    ),
    Safeguard(
        "pause",
        "A primary pauses writes during a manual failover; otherwise its last writes are lost.",
        place=manual_failover,
        function="PauseWrites",
        unprotected=no_write_pause,
    ),
    Safeguard(
        "handoff-pause",
        "The source of an atomic move pauses writes at its end; otherwise the last ones are lost.",
        place=Source,
        function="_pause_writes",
        unprotected=no_handoff_pause,
        also=((ClusterNarrator, "sentences", {**ClusterNarrator.sentences, **WITHOUT_PAUSE}),),
    ),
    Safeguard(
        "open-slots",
        "A new primary inherits migrating slots; otherwise it recreates keys that have moved.",
        place=OpenSlots,
        function="on_promotion",
        unprotected=inherit_no_open_slots,
    ),
    Safeguard(
        "diverged-copy",
        "A replica that has stopped at a failed command can be elected, or its shard stays down.",
        place=election,
        function="why_ineligible",
        unprotected=veto_diverged,
    ),
)
