"""Hello messages: how Sentinels discover each other, and how the result of a failover spreads.

Every two seconds, each Sentinel publishes its address, its ID and its view of the group on the
``__sentinel__:hello`` channel of each data node, and directly to each peer. The view carries the
*config epoch*: the epoch of the election that produced this primary. The view with the greater
config epoch wins. An epoch has at most one leader, so all Sentinels end up with the same primary,
in whatever order the messages arrive.
"""

from pyredis.sentinel.model import events, identity
from pyredis.sentinel.model.events import SwitchReason
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Instance, MonitoredNode
from pyredis.sentinel.model.links import HELLO_CHANNEL, OnReply
from pyredis.sentinel.model.messages import Hello
from pyredis.sentinel.rules import epochs


def send(group: Group, now_ms: int, member: Instance, on_reply: OnReply | None = None) -> None:
    """Send our hello message to a server or a peer. Redis: ``sentinelSendHello``."""
    member.hello_due_ms = now_ms + group.shared.periods.hello_ms
    if not group.may_send_hello(now_ms, member):
        return
    host, port = group.shared.own_address(member.link)
    hello = Hello(
        host=host,
        port=port,
        run_id=group.my_id,
        epoch=group.shared.current_epoch,
        group=group.name,
        primary_host=group.host_of(group.announced_primary),
        primary_port=group.announced_primary.port,
        config_epoch=group.config_epoch,
    )
    member.link.request("PUBLISH", HELLO_CHANNEL, hello.payload(), on_reply=on_reply)


def is_newer(group: Group, hello: Hello) -> bool:
    """Return whether the message's configuration comes from a later election than ours."""
    return hello.config_epoch > group.config_epoch


def receive(group: Group, now_ms: int, hello: Hello) -> None:
    """Learn of a peer, a later epoch or a newer primary. Redis: ``sentinelProcessHelloMessage``."""
    peer = identity.sender_of(group, now_ms, hello)  # An unknown sender becomes a peer.
    # Our next election must get a greater number than every election that the sender knows of.
    epochs.advance(group, max(hello.epoch, hello.config_epoch))
    # A newer configuration is adopted without a vote: the election in its epoch has decided.
    if not is_newer(group, hello):
        return
    if group.failover.epoch <= hello.config_epoch:
        # Our own attempt is no newer than this configuration, so its result would be ignored.
        group.abandon(now_ms)
    if group.is_primary_at(hello.primary_host, hello.primary_port):  # Only the epoch is new.
        epochs.set_config_epoch(group, hello.config_epoch)
        group.shared.save()
        return
    group.notify("warning", "+config-update-from", peer)
    group.abandon(now_ms)  # Even an attempt in a later epoch ends: its primary has been replaced.
    old = group.primary
    new = group.node_at(now_ms, hello.primary_host, hello.primary_port)
    switch_primary(group, now_ms, new, hello.config_epoch, SwitchReason.NEWER_CONFIG)
    group.run_reconfig_script("observer", old, new)


def switch_primary(
    group: Group, now_ms: int, new: MonitoredNode, epoch: int, reason: SwitchReason
) -> None:
    """Monitor ``new`` as the primary of config epoch ``epoch``, and the old primary as a replica.

    Redis: ``sentinelResetMasterAndChangeAddress``.
    """
    old, old_epoch = group.primary, group.config_epoch
    group.exchange_primary(now_ms, new)
    epochs.set_config_epoch(group, epoch)
    # Failure detection starts afresh, and the next failover need not wait.
    group.odown_since_ms = group.last_attempt_ms = None
    group.shared.save()  # A restart must not bring back the old primary.
    old_member, new_member = group.as_member(old), group.as_member(new)
    group.emit(events.PrimarySwitched(group.name, old_member, new_member, old_epoch, epoch, reason))
    for node in group.replicas.values():  # As in Redis, each replica is announced again.
        group.emit(events.ReplicaAdded(group.name, group.as_member(node)))
