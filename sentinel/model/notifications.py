"""Redis' notifications, such as ``+sdown``, derived from the typed events of ``events.py``.

A notification goes to the log, to the clients that subscribe to its channel and, at the level
"warning", to the notification script. Clients parse these texts, so they are exactly those of
Redis: see "Pub/Sub messages" in the Sentinel documentation. Notifications that report no decision,
such as ``+set``, have no typed event; the rules publish them directly with ``Group.notify``.
"""

from typing import Final, NamedTuple

from pyredis.base.log_levels import LogLevel
from pyredis.sentinel.model import events
from pyredis.sentinel.model.events import (
    AbortReason,
    GroupEvent,
    Member,
    ReconfigurationReason,
    Role,
)
from pyredis.sentinel.model.failover import Mode, Transition


class Notification(NamedTuple):
    """A log line and Pub/Sub message. Redis: the arguments of ``sentinelEvent``."""

    level: LogLevel
    channel: str
    text: str


_STATE_CHANNELS: Final = {
    Transition.ELECTED: "+failover-state-select-slave",
    Transition.REPLICA_SELECTED: "+failover-state-send-slaveof-noone",
    Transition.PROMOTION_SENT: "+failover-state-wait-promotion",
    Transition.PROMOTED: "+failover-state-reconf-slaves",
}
_ABORT_CAUSES: Final = {
    AbortReason.NOT_ELECTED: "not-elected",
    AbortReason.NO_ELIGIBLE_REPLICA: "no-good-slave",
}
_RECONFIGURATION_CHANNELS: Final = {
    ReconfigurationReason.NEW_PRIMARY: "+slave-reconf-sent",
    ReconfigurationReason.FAILOVER_TIMEOUT: "+slave-reconf-sent-be",
    ReconfigurationReason.WRONG_ROLE: "+convert-to-slave",
    ReconfigurationReason.WRONG_PRIMARY: "+fix-slave-config",
}


def describe(member: Member, group: str, primary: Member) -> str:
    """Return ``<type> <name> <ip> <port> @ <group> <ip> <port>``, Redis' description of a member.

    A primary is just ``master <group> <ip> <port>``.
    """
    tail = f"{group} {primary.host} {primary.port}"
    if member.role is Role.PRIMARY:
        return f"master {tail}"
    return f"{member.role.value} {member.name} {member.host} {member.port} @ {tail}"


def notification(event: GroupEvent, primary: Member, old_primary: Member) -> Notification | None:  # noqa: C901
    """Return Redis' notification for an event, or None if it has none.

    ``old_primary`` is the one that a failover in progress replaces, which Redis' notifications
    about the leader's reconfiguration of replicas name.
    """

    def about(level: LogLevel, channel: str, member: Member, tail: str = "") -> Notification:
        return Notification(level, channel, describe(member, event.group, primary) + tail)

    match event:
        case events.MonitoringStarted():
            return about("warning", "+monitor", primary, f" quorum {event.quorum}")
        case events.GroupReset():
            return about("warning", "+reset-master", primary)
        case events.ReplicaAdded():
            return about("notice", "+slave", event.replica)
        case events.MarkedSdown():
            return about("warning", "+sdown", event.member)
        case events.ClearedSdown():
            return about("warning", "-sdown", event.member)
        case events.MarkedOdown():
            tail = f" #quorum {len(event.agreeing)}/{event.quorum}"
            return about("warning", "+odown", primary, tail)
        case events.ClearedOdown():
            return about("warning", "-odown", primary)
        case events.EpochAdvanced():
            return Notification("warning", "+new-epoch", str(event.epoch))
        case events.ElectionStarted():
            return about("warning", "+try-failover", primary)
        case events.VoteGranted():
            return Notification("warning", "+vote-for-leader", f"{event.candidate} {event.epoch}")
        case events.Elected():
            return about("warning", "+elected-leader", primary)
        case events.ReplicaSelected():
            return about("warning", "+selected-slave", _as_replica(event.replica))
        case events.ReplicaPromoted():
            return about("warning", "+promoted-slave", _as_replica(event.replica))
        case events.FailoverStateChanged() if event.transition in _STATE_CHANNELS:
            channel = _STATE_CHANNELS[event.transition]
            if event.target is None or event.transition is Transition.PROMOTED:
                return about("warning", channel, primary)
            return about("notice", channel, _as_replica(event.target))
        case events.FailoverAborted() if event.reason is not AbortReason.SUPERSEDED:
            # Redis reports every failed promotion as a timeout.
            timeout = "master-timeout" if event.mode is Mode.COORDINATED else "slave-timeout"
            cause = _ABORT_CAUSES.get(event.reason, timeout)
            return about("warning", f"-failover-abort-{cause}", primary)
        case events.PrimarySwitched(old=old, new=new):
            text = f"{event.group} {old.host} {old.port} {new.host} {new.port}"
            return Notification("warning", "+switch-master", text)
        case events.ReconfigurationSent():
            channel = _RECONFIGURATION_CHANNELS[event.reason]
            named = old_primary if channel.startswith("+slave-reconf") else primary
            return Notification("notice", channel, describe(event.server, event.group, named))
    return None


def _as_replica(target: Member) -> Member:
    """Return the target in a replica's format, even if it is our primary, which was demoted."""
    return target._replace(role=Role.REPLICA)
