"""Hello messages: how Sentinels discover each other, and how the result of a failover spreads.

Every two seconds, each Sentinel publishes its address, its ID and its view of the group on the
``__sentinel__:hello`` channel of each data node, and directly to each peer. The view carries the
*config epoch*: the epoch of the election that produced this primary. The greater one wins. An epoch
has at most one leader, so all Sentinels converge, in whatever order the messages arrive.
"""

from pyredis.sentinel.model import events, identity
from pyredis.sentinel.model.events import SwitchReason
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Instance, Node
from pyredis.sentinel.model.links import HELLO_CHANNEL, OnReply
from pyredis.sentinel.model.messages import Hello
from pyredis.sentinel.rules import epochs


def send(group: Group, now_ms: int, member: Instance, on_reply: OnReply | None = None) -> None:
    """Send our hello message to a member. Redis: ``sentinelSendHello``."""
    shared, primary = group.shared, group.announced_primary
    member.hello_due_ms = now_ms + shared.periods.hello_ms
    if group.takes_hello(now_ms, member):
        sender = *shared.own_address(member.link), group.my_id, shared.current_epoch
        view = group.name, group.host_of(primary), primary.port, group.config_epoch
        payload = Hello(*sender, *view).payload()
        member.link.request("PUBLISH", HELLO_CHANNEL, payload, on_reply=on_reply)


def is_newer(group: Group, hello: Hello) -> bool:
    """Return whether the message's configuration comes from a later election than ours."""
    return hello.config_epoch > group.config_epoch


def receive(group: Group, now_ms: int, hello: Hello) -> None:
    """Learn of a Sentinel, a later epoch or a newer primary. ``sentinelProcessHelloMessage``."""
    peer = identity.sender_of(group, now_ms, hello)  # a new one counts as a voter from now on
    # Our next election must come after every one that the sender knows of.
    epochs.advance(group, max(hello.epoch, hello.config_epoch))
    if not is_newer(group, hello):
        return
    # No agreement is needed here: the election in that epoch has provided it.
    if group.failover.epoch <= hello.config_epoch:  # our own result would not be newer
        group.abandon(now_ms)
    if group.primary.is_at(hello.primary_host, hello.primary_port):
        epochs.set_config_epoch(group, hello.config_epoch)
        group.shared.save()
        return
    group.notify("warning", "+config-update-from", peer)
    group.abandon(now_ms)
    old, new = group.primary, group.node_at(now_ms, hello.primary_host, hello.primary_port)
    switch_primary(group, now_ms, new, hello.config_epoch, SwitchReason.NEWER_CONFIG)
    group.run_reconfig_script("observer", old, new)


def switch_primary(group: Group, now_ms: int, new: Node, epoch: int, reason: SwitchReason) -> None:
    """Monitor ``new`` as the primary of config epoch ``epoch``, and the old primary as a replica.

    Redis: ``sentinelResetMasterAndChangeAddress``.
    """
    old, old_epoch = group.primary, group.config_epoch
    group.exchange_primary(now_ms, new)
    epochs.set_config_epoch(group, epoch)
    # Failure detection starts afresh, and the next failover need not wait.
    group.odown_since_ms = group.attempt_ms = None
    for peer in group.peers.values():
        peer.reports_sdown = False
    group.shared.save()  # first: a restart must not bring back the old primary
    members = group.as_member(old), group.as_member(new)
    group.emit(events.PrimarySwitched(group.name, *members, old_epoch, epoch, reason))
    for node in group.replicas.values():
        group.emit(events.ReplicaAdded(group.name, group.as_member(node)))
