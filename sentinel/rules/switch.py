"""The switch of a group to a new primary, on the leader and on every Sentinel that learns of it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.sentinel.model.events import PrimarySwitched, ReplicaAdded, SwitchReason
from pyredis.sentinel.model.votes import ElectionSchedule
from pyredis.sentinel.rules import epochs

if TYPE_CHECKING:
    from pyredis.sentinel.model.group import Group

HELLO_DELAY_MS: Final = 200
"""Delay before a new primary is announced to Redis' Sentinels; ``hello.py`` gives the reason."""


def switch_primary(
    group: Group, now_ms: int, host: str, port: int, config_epoch: int, reason: SwitchReason
) -> None:
    """Make the server at that address the primary, as decided in the epoch ``config_epoch``.

    The old primary becomes a replica. The change is saved, published as ``+switch-master``,
    announced in hello messages and passed to the ``client-reconfig-script``.

    Differs from Redis: ``sentinelResetMasterAndChangeAddress`` recreates the instances. Here they
    keep their connections and their last INFO.
    """
    old, new = group.primary, group.find(host, port) or group.new_node(now_ms, host, port)
    old_config_epoch = group.config_epoch
    group.replicas.pop(new.name, None)
    group.primary, group.replicas[old.name] = new, old
    epochs.set_config_epoch(group, config_epoch)
    group.old_primary, group.switched_ms = old, now_ms
    if old.is_down and not all(peer.link.is_pyredis for peer in group.peers.values()):
        group.hello_delay_end_ms = now_ms + HELLO_DELAY_MS

    # Failure detection starts afresh: the new primary gets a full down-after-milliseconds.
    if new.link.ping_pending_since_ms is not None:
        new.link.ping_pending_since_ms = now_ms
    for node in (old, new):
        node.down_since_ms = node.rebooted_ms = None
        node.role_since_ms = node.follows_since_ms = now_ms
        node.was_primary = node.awaits_demotion = node is old
        node.report = node.report._replace(is_primary=node is new)
    for node in group.nodes():
        node.expect_change(now_ms)
        node.promoted_while_down = False
    for peer in group.peers.values():  # their SDOWN reports were about the old primary
        peer.reports_sdown = False
        peer.ask_now()
    group.odown_since_ms = None
    group.schedule = ElectionSchedule()

    # Save first: a restart must not bring back the old primary once clients know the new one.
    group.shared.save()
    members = group.as_member(old), group.as_member(new)
    group.emit(PrimarySwitched(group.name, *members, old_config_epoch, config_epoch, reason))
    for node in group.replicas.values():
        group.emit(ReplicaAdded(group.name, group.as_member(node)))
    group.send_hello_now()
    if script := group.settings.client_reconfig_script:
        role = "leader" if reason is SwitchReason.OWN_FAILOVER else "observer"
        addresses = [word for each in members for word in (each.host, str(each.port))]
        group.shared.scripts.schedule(script, group.name, role, "start", *addresses)
