"""What keeps a group safe, each by its name, and what the code is like without it.

    pyredis lab run FILE --without majority
    pyredis lab campaign --sentinels --without majority

The functions below take the place of those that protect. The checks (``checks.py``) notice every
one of them sooner or later: that is the exercise.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.quorum import majority
from pyredis.sim.safeguards import Safeguard
from sentinel import choice, configuration, corrections, election, failover, health, hello, upkeep
from sentinel.failover import Failover
from sentinel.instances import Instance
from sentinel.tilt import Tilt

if TYPE_CHECKING:
    from sentinel.group import Group
    from sentinel.hello import Hello
    from sentinel.instances import Node
    from sentinel.machine import Sentinel
    from sentinel.reports import Report
    from sentinel.votes import Ballot

_write, _agree, _objection = configuration.write, health.agree, choice.objection
_advance_epoch = Failover._advance_epoch


def without_votes(sentinel: Sentinel) -> list[tuple[str, str]]:
    """The file does not tell the epoch of the last vote."""
    return [line for line in _write(sentinel) if line[0] != "sentinel leader-epoch"]


def without_config_epoch(sentinel: Sentinel) -> list[tuple[str, str]]:
    """The file does not tell which election has made the primary."""
    return [line for line in _write(sentinel) if line[0] != "sentinel config-epoch"]


def whoever_asks(last: Ballot, epoch_current: int, epoch_asked: int) -> bool:
    """Everybody gets the vote who asks in the present epoch."""
    return epoch_current <= epoch_asked


def only_the_quorum(group: Group) -> int:
    """As many votes as the quorum says, though there may be two such groups."""
    return group.settings.quorum


def more_than_half_of_the_living(group: Group) -> int:
    """Those who do not answer do not count."""
    living = 1 + sum(not peer.is_down for peer in group.peers.values())
    return max(majority(living), group.settings.quorum)


def in_the_old_epoch(attempt: Failover, steps: int) -> None:
    """Another attempt does not begin another epoch."""
    _advance_epoch(attempt, steps if attempt._group.shared.epoch == 0 else 0)


def the_current_epoch(group: Group) -> int:
    """Votes are requested and granted in the current epoch, which other groups advance."""
    return group.shared.epoch


def always_at_work(group: Group, reply: object) -> bool:
    """A candidate that has given up is waited for, so a lost election stalls its group."""
    return False


def even_after_a_restart(group: Group, node: Node, new: Report, has_restarted: bool) -> bool:
    """Every change of role to primary counts as a promotion."""
    return new.is_primary and group.primary.is_down and node.info_ms is not None


def all_at_once(group: Group, now_ms: int) -> None:
    """Nobody waits for a turn."""
    group.turn.start_ms = now_ms


def at_first_sight(group: Group, now_ms: int) -> int:
    """One Sentinel's own view is enough."""
    quorum, group.settings.quorum = group.settings.quorum, 1
    try:
        return _agree(group, now_ms)
    finally:
        group.settings.quorum = quorum


def no_doubt(tilt: Tilt, now_ms: int, calendar_ms: int, due_ms: int | None) -> bool:
    """Time is never lost."""
    return False


def by_priority_only(group: Group, replica: Node) -> tuple[int, str]:
    """How much of the data it has does not matter."""
    return replica.report.priority, replica.run_id


def at_once(group: Group, now_ms: int, since_ms: int) -> bool:
    """The last INFO is good enough, however old."""
    return True


def even_with_priority_0(
    group: Group, now_ms: int, replica: Node, is_forced: bool = False
) -> str | None:
    """A replica that is never to be promoted is one like the others."""
    reason = _objection(group, now_ms, replica, is_forced)
    return None if reason == "its priority is 0" else reason


def whoever_speaks_last(group: Group, message: Hello) -> bool:
    """Every hello is believed, also one that is older than what we know."""
    return not group.primary.is_at(message.primary_host, message.primary_port)


def nothing_new(group: Group, message: Hello) -> bool:
    """No hello is believed."""
    return False


def nobody_is_sane(group: Group, now_ms: int) -> bool:
    """No server is told that it is wrong."""
    return False


def same_text(instance: Instance, host: str, port: int, run_id: str = "") -> bool:
    """A server is recognised only by the name that it was added with, or by its IP address."""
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
        *(election, "epoch_of", the_current_epoch),
        also=((election, "is_idle", always_at_work),),
    ),
    Safeguard(
        "restart-is-no-promotion",
        "A replica that restarts as a primary was not promoted, and may be empty.",
        *(upkeep, "is_promotion", even_after_a_restart),
    ),
    Safeguard(
        "turns",
        "Sentinels ask for votes one after the other, or each votes for itself.",
        *(election, "draw_turn", all_at_once),
    ),
    Safeguard(
        "quorum",
        "Several Sentinels have to see the primary down, since one may be cut off itself.",
        *(health, "agree", at_first_sight),
    ),
    Safeguard(
        "tilt",
        "A Sentinel that has lost time judges nobody for a while, or all others seem dead to it.",
        *(Tilt, "watch", no_doubt),
    ),
    Safeguard(
        "best-offset",
        "The replica with the most data is promoted, or acknowledged writes are lost.",
        *(choice, "sort_key", by_priority_only),
    ),
    Safeguard(
        "fresh-info",
        "The choice waits for fresh offsets: old ones are alike.",
        *(failover, "is_informed", at_once),
    ),
    Safeguard(
        "never-promote",
        "A replica with priority 0 is never promoted.",
        *(choice, "objection", even_with_priority_0),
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
        *(corrections, "is_sane", nobody_is_sane),
    ),
)
