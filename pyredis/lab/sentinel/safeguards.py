"""Sentinel's safeguards, which can be switched off by name to show why each is needed.

    pyredis lab run FILE --without majority
    pyredis lab hunt sentinels/majority --bare --without majority

Each function here is a deliberately faulty replacement for one in the product; ``SAFEGUARDS``
says which. With any of them in place, the simulator's checks eventually report a violation.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from pyredis.lab.run.safeguards import Safeguard
from pyredis.replication import copies
from pyredis.sentinel import configuration, toolkit
from pyredis.sentinel.model import freshness
from pyredis.sentinel.model.events import Ineligibility
from pyredis.sentinel.model.instances import Instance
from pyredis.sentinel.model.votes import Refusal, Vote
from pyredis.sentinel.rules import detection, election, epochs, hello, reconfigure, selection
from pyredis.sentinel.rules.tilt import Tilt

if TYPE_CHECKING:
    from pyredis.sentinel.machine import Sentinel
    from pyredis.sentinel.model.group import Group
    from pyredis.sentinel.model.instances import MonitoredNode
    from pyredis.sentinel.model.messages import Hello

# The original functions, which their replacements call while they are patched out.
_write = configuration.write
_check_odown = detection.check_odown
_why_refused = election.why_refused
_why_ineligible = selection.why_ineligible
_vote = election.vote
_wait_for = copies.wait_for

_YEAR_MS: Final = 365 * 86_400_000


def without_votes(sentinel: Sentinel) -> list[tuple[str, str]]:
    """Return the configuration lines without ``leader-epoch``, so a restart forgets the vote."""
    return [(name, line) for name, line in _write(sentinel) if name != "sentinel leader-epoch"]


def without_config_epoch(sentinel: Sentinel) -> list[tuple[str, str]]:
    """Return the configuration lines without ``config-epoch``, so a restart resets it to 0."""
    return [(name, line) for name, line in _write(sentinel) if name != "sentinel config-epoch"]


def grant_repeatedly(last: Vote, current_epoch: int, epoch: int) -> Refusal | None:
    """Ignore the previous vote, so that a Sentinel can vote twice in one epoch."""
    return _why_refused(Vote(), current_epoch, epoch)


def quorum_only(voters: int, quorum: int) -> int:
    """Require only ``quorum`` votes, so two disjoint sets of Sentinels can each elect a leader."""
    return quorum


def count_reachable(group: Group) -> int:
    """Count as voters only those Sentinels that are not SDOWN."""
    return 1 + sum(not peer.is_down for peer in group.peers.values())


def reuse_epoch(group: Group) -> int:
    """Reuse the current epoch for every failover attempt after the first."""
    return max(1, group.shared.current_epoch)


def restart_as_promotion(group: Group, node: MonitoredNode) -> bool:
    """Treat a replica that restarts as a primary as if it had been promoted."""
    return node.report.is_primary


def odown_without_quorum(group: Group, now_ms: int) -> None:
    """Declare ODOWN on this Sentinel's own SDOWN, as if the quorum were 1."""
    quorum, group.settings.quorum = group.settings.quorum, 1
    try:
        _check_odown(group, now_ms)
    finally:
        group.settings.quorum = quorum


def never_tilt(tilt: Tilt, now_ms: int, wall_ms: int, due_ms: int | None) -> bool:
    """Ignore stalls and clock jumps, and so never enter TILT mode."""
    return False


def by_priority_only(replica: MonitoredNode) -> tuple[int, str]:
    """Rank replicas by priority and run ID only, ignoring how much data they have."""
    return replica.report.priority, replica.run_id


def accept_stale_info(group: Group, now_ms: int) -> None:
    """Select a replica without waiting for a fresh INFO."""


def allow_priority_0(group: Group, now_ms: int, replica: MonitoredNode) -> Ineligibility | None:
    """Treat a replica with priority 0 as eligible for promotion."""
    reason = _why_ineligible(group, now_ms, replica)
    return None if reason is Ineligibility.PRIORITY_ZERO else reason


def adopt_any_config(group: Group, message: Hello) -> bool:
    """Adopt the primary in any hello message, even one with an older config epoch."""
    return not group.primary.is_at(message.primary_host, message.primary_port)


def adopt_no_config(group: Group, message: Hello) -> bool:
    """Never adopt the configuration in a hello message."""
    return False


def never_sane(group: Group, now_ms: int) -> bool:
    """Never consider the primary healthy, so no server is reconfigured outside a failover."""
    return False


def compare_address_text(instance: Instance, host: str, port: int, run_id: str = "") -> bool:
    """Recognize a server only by the name that it was added with, or by its IP address."""
    return port == instance.port and host.lower() in (instance.host.lower(), instance.ip)


def veto_diverged(group: Group, now_ms: int, replica: MonitoredNode) -> Ineligibility | None:
    """Treat a replica that has diverged like one with priority 0."""
    if replica.report.has_diverged:
        return Ineligibility.PRIORITY_ZERO
    return _why_ineligible(group, now_ms, replica)


def veto_unsaved(group: Group, now_ms: int, epoch: int, candidate: str) -> Vote:
    """Give no vote in an epoch that has not been saved."""
    is_saved = epoch <= group.shared.current_epoch and not group.shared.save_error
    epochs.advance(group, epoch)
    if not is_saved:
        return Vote("", 0)
    return _vote(group, now_ms, epoch, candidate)


def wait_without_end(
    best: copies.Copy, holders: Mapping[str, int], failed_ms: int, limit_ms: int, now_ms: int
) -> copies.Wait | None:
    """Wait for a server that has the data, however long it stays away."""
    return _wait_for(best, holders, failed_ms, _YEAR_MS, now_ms)


SAFEGUARDS: Final = (
    Safeguard(
        "persist-vote",
        "A vote is on disk before it is sent, or a restarted Sentinel can vote twice in an epoch.",
        place=configuration,
        function="write",
        unprotected=without_votes,
    ),
    Safeguard(
        "one-vote",
        "A Sentinel has one vote in an epoch, so there are never two majorities.",
        place=election,
        function="why_refused",
        unprotected=grant_repeatedly,
    ),
    Safeguard(
        "majority",
        "A leader needs more than half of all votes, even if the quorum is smaller.",
        place=election,
        function="votes_needed",
        unprotected=quorum_only,
    ),
    Safeguard(
        "dead-voters",
        "Sentinels that are down count as voters, or each side of a partition elects a leader.",
        place=election,
        function="count_voters",
        unprotected=count_reachable,
    ),
    Safeguard(
        "new-epoch",
        "Each attempt has an epoch of its own, so that its votes are not mixed up with older ones.",
        place=election,
        function="new_epoch",
        unprotected=reuse_epoch,
    ),
    Safeguard(
        "restart-is-no-promotion",
        "A replica that restarts as a primary was not promoted, and may be empty.",
        place=freshness,
        function="has_taken_over",
        unprotected=restart_as_promotion,
    ),
    Safeguard(
        "quorum",
        "ODOWN needs a quorum, because a single Sentinel may itself be cut off.",
        place=detection,
        function="check_odown",
        unprotected=odown_without_quorum,
    ),
    Safeguard(
        "tilt",
        "After a stall a Sentinel enters TILT mode, or it marks healthy servers as SDOWN.",
        place=Tilt,
        function="check",
        unprotected=never_tilt,
    ),
    Safeguard(
        "best-offset",
        "The replica with the most data is promoted, or acknowledged writes are lost.",
        place=selection,
        function="sort_key",
        unprotected=by_priority_only,
        also=((freshness, "useful_offset", lambda group, node: 0),),
    ),
    Safeguard(
        "fresh-info",
        "Replica selection waits for fresh offsets; old ones do not show which replica is ahead.",
        place=toolkit,
        function="await_offsets",
        unprotected=accept_stale_info,
    ),
    Safeguard(
        "never-promote",
        "A replica with priority 0 is never promoted.",
        place=selection,
        function="why_ineligible",
        unprotected=allow_priority_0,
    ),
    Safeguard(
        "config-order",
        "The greater config epoch wins, in whatever order hello messages arrive.",
        place=hello,
        function="is_newer",
        unprotected=adopt_any_config,
    ),
    Safeguard(
        "config-epoch",
        "The config epoch is on disk, or a restarted Sentinel can adopt an old primary.",
        place=configuration,
        function="write",
        unprotected=without_config_epoch,
    ),
    Safeguard(
        "config-updates",
        "Sentinels learn of a new primary from each other, or only the leader knows it.",
        place=hello,
        function="is_newer",
        unprotected=adopt_no_config,
    ),
    Safeguard(
        "one-identity",
        "A server has one entry under all its names, or it is made a replica of itself.",
        place=Instance,
        function="is_at",
        unprotected=compare_address_text,
    ),
    Safeguard(
        "corrections",
        "A former primary is made a replica of the new one, or it keeps accepting writes.",
        place=reconfigure,
        function="primary_looks_sane",
        unprotected=never_sane,
    ),
    Safeguard(
        "diverged-copy",
        "A replica that has stopped at a failed command can be promoted, or its group stays down.",
        place=selection,
        function="why_ineligible",
        unprotected=veto_diverged,
    ),
    Safeguard(
        "unsaved-vote",
        "A Sentinel whose disk is full still votes, or such disks prevent every failover.",
        place=election,
        function="vote",
        unprotected=veto_unsaved,
    ),
    Safeguard(
        "bounded-wait",
        "The wait for a better copy ends, or a host that never returns keeps the others down.",
        place=copies,
        function="wait_for",
        unprotected=wait_without_end,
    ),
)
