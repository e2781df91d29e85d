"""Sentinel's safeguards, which can be switched off by name to show why each is needed.

    pyredis lab run FILE --without majority
    pyredis lab campaign --sentinels --without majority

Each function here is a deliberately faulty replacement for one in the real code; ``SAFEGUARDS``
says which. With any of them in place, the simulator's checks eventually report a violation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.lab.run.safeguards import Safeguard
from pyredis.quorum import majority
from pyredis.sentinel import configuration
from pyredis.sentinel.model.instances import Instance
from pyredis.sentinel.rules import (
    detection,
    election,
    failover,
    hello,
    monitoring,
    reconfigure,
    selection,
)
from pyredis.sentinel.rules.failover import Failover
from pyredis.sentinel.rules.tilt import Tilt

if TYPE_CHECKING:
    from pyredis.sentinel.machine import Sentinel
    from pyredis.sentinel.model.group import Group
    from pyredis.sentinel.model.info import Report
    from pyredis.sentinel.model.instances import Node
    from pyredis.sentinel.model.votes import Vote
    from pyredis.sentinel.rules.hello import Hello

_write, _agree, _objection = configuration.write, detection.check_odown, selection.why_ineligible
_advance_epoch = Failover._advance_epoch


def without_votes(sentinel: Sentinel) -> list[tuple[str, str]]:
    """Return the configuration lines without ``leader-epoch``, so a restart forgets the vote."""
    return [line for line in _write(sentinel) if line[0] != "sentinel leader-epoch"]


def without_config_epoch(sentinel: Sentinel) -> list[tuple[str, str]]:
    """Return the configuration lines without ``config-epoch``, so a restart resets it to 0."""
    return [line for line in _write(sentinel) if line[0] != "sentinel config-epoch"]


def whoever_asks(last: Vote, known_epoch: int, requested_epoch: int) -> bool:
    """Grant every vote request that is not from an older epoch, even after voting in this one."""
    return known_epoch <= requested_epoch


def only_the_quorum(group: Group) -> int:
    """Require only ``quorum`` votes, so two disjoint sets of Sentinels can each elect a leader."""
    return group.settings.quorum


def more_than_half_of_the_living(group: Group) -> int:
    """Require a majority of only those Sentinels that are not SDOWN, and the quorum."""
    living = 1 + sum(not peer.is_down for peer in group.peers.values())
    return max(majority(living), group.settings.quorum)


def in_the_old_epoch(attempt: Failover, steps: int) -> None:
    """Reuse the current epoch for every failover attempt after the first."""
    _advance_epoch(attempt, steps if attempt._group.shared.current_epoch == 0 else 0)


def the_current_epoch(group: Group) -> int:
    """Request and grant votes in the current epoch, which other groups' elections advance."""
    return group.shared.current_epoch


def always_at_work(group: Group, reply: object) -> bool:
    """Keep waiting for a candidate that has given up, so a lost election stalls its group."""
    return False


def even_after_a_restart(group: Group, node: Node, new: Report, has_restarted: bool) -> bool:
    """Treat a replica that restarts as a primary as if it had been promoted."""
    return new.is_primary and group.primary.is_down and node.info_ms is not None


def all_at_once(group: Group, now_ms: int) -> None:
    """Skip the election delay, so that all Sentinels become candidates at once."""
    group.schedule.start_ms = now_ms


def at_first_sight(group: Group, now_ms: int) -> int:
    """Declare ODOWN on this Sentinel's own SDOWN, as if the quorum were 1."""
    quorum, group.settings.quorum = group.settings.quorum, 1
    try:
        return _agree(group, now_ms)
    finally:
        group.settings.quorum = quorum


def no_doubt(tilt: Tilt, now_ms: int, wall_ms: int, due_ms: int | None) -> bool:
    """Ignore stalls and clock jumps, and so never enter TILT mode."""
    return False


def by_priority_only(group: Group, replica: Node) -> tuple[int, str]:
    """Rank replicas by priority and run ID only, ignoring how much data they have."""
    return replica.report.priority, replica.run_id


def at_once(group: Group, now_ms: int, since_ms: int) -> bool:
    """Select a replica without waiting for a fresh INFO."""
    return True


def even_with_priority_0(
    group: Group, now_ms: int, replica: Node, is_forced: bool = False
) -> str | None:
    """Treat a replica with priority 0 as eligible for promotion."""
    reason = _objection(group, now_ms, replica, is_forced)
    return None if reason == "its priority is 0" else reason


def whoever_speaks_last(group: Group, message: Hello) -> bool:
    """Adopt the primary in any hello message, even one with an older config epoch."""
    return not group.primary.is_at(message.primary_host, message.primary_port)


def nothing_new(group: Group, message: Hello) -> bool:
    """Never adopt the configuration in a hello message."""
    return False


def nobody_is_sane(group: Group, now_ms: int) -> bool:
    """Never consider the primary healthy, so no server is reconfigured outside a failover."""
    return False


def same_text(instance: Instance, host: str, port: int, run_id: str = "") -> bool:
    """Recognize a server only by the name that it was added with, or by its IP address."""
    return port == instance.port and host.lower() in (instance.host.lower(), instance.ip)


SAFEGUARDS: Final = (
    Safeguard(
        "persist-vote",
        "A vote is on disk before it is told, or a Sentinel that crashes votes twice in an epoch.",
        *(configuration, "write", without_votes),
    ),
    Safeguard(
        "one-vote",
        "A Sentinel has one vote in an epoch, so there are never two majorities.",
        *(election, "may_grant", whoever_asks),
    ),
    Safeguard(
        "majority",
        "A leader needs more than half of all votes, even if the quorum is smaller.",
        *(election, "votes_needed", only_the_quorum),
    ),
    Safeguard(
        "dead-voters",
        "Sentinels that are down count as voters, or each side of a partition elects a leader.",
        *(election, "votes_needed", more_than_half_of_the_living),
    ),
    Safeguard(
        "new-epoch",
        "Each attempt has an epoch of its own, so that its votes are not mixed up with older ones.",
        *(Failover, "_advance_epoch", in_the_old_epoch),
    ),
    Safeguard(
        "own-epoch",
        "An election keeps its epoch, or the elections of other groups invalidate its votes.",
        *(election, "election_epoch", the_current_epoch),
        also=((election, "is_idle", always_at_work),),
    ),
    Safeguard(
        "restart-is-no-promotion",
        "A replica that restarts as a primary was not promoted, and may be empty.",
        *(monitoring, "is_promotion", even_after_a_restart),
    ),
    Safeguard(
        "turns",
        "Sentinels ask for votes one after the other, or each votes for itself.",
        *(election, "set_election_delay", all_at_once),
    ),
    Safeguard(
        "quorum",
        "Several Sentinels have to see the primary down, since one may be cut off itself.",
        *(detection, "check_odown", at_first_sight),
    ),
    Safeguard(
        "tilt",
        "A Sentinel that has lost time judges nobody for a while, or all others seem dead to it.",
        *(Tilt, "check", no_doubt),
    ),
    Safeguard(
        "best-offset",
        "The replica with the most data is promoted, or acknowledged writes are lost.",
        *(selection, "sort_key", by_priority_only),
    ),
    Safeguard(
        "fresh-info",
        "The choice waits for fresh offsets: old ones are alike.",
        *(failover, "has_fresh_info", at_once),
    ),
    Safeguard(
        "never-promote",
        "A replica with priority 0 is never promoted.",
        *(selection, "why_ineligible", even_with_priority_0),
    ),
    Safeguard(
        "config-order",
        "The later election is right, in whatever order the news arrive.",
        *(hello, "is_newer", whoever_speaks_last),
    ),
    Safeguard(
        "config-epoch",
        "The epoch of the present primary is on disk, or a restart brings an old one back.",
        *(configuration, "write", without_config_epoch),
    ),
    Safeguard(
        "config-updates",
        "Sentinels learn of a new primary from each other, or only the leader knows it.",
        *(hello, "is_newer", nothing_new),
    ),
    Safeguard(
        "one-identity",
        "A server has one entry under all its names, or it is told to replicate from itself.",
        *(Instance, "is_at", same_text),
    ),
    Safeguard(
        "corrections",
        "A former primary is told to follow the new one, or it goes on taking writes.",
        *(reconfigure, "primary_looks_sane", nobody_is_sane),
    ),
)
