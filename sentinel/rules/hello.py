"""Hello messages: how Sentinels discover each other, and how the result of a failover spreads.

Every two seconds, each Sentinel publishes this on the ``__sentinel__:hello`` channel of each data
node, and directly to each peer:

    its own address and ID, its current epoch,
    the group's name, the primary's address, the config epoch

A receiver can learn of a new Sentinel, a later epoch and a newer primary. The greater config epoch
wins. An epoch has at most one leader, and so at most one new primary; all Sentinels therefore
converge, in whatever order the messages arrive. See "Configuration propagation" in the Sentinel
documentation.

A peer that announces a known ID from a new address has moved, and its entry is updated. A new ID at
a known address (a Sentinel that restarted without its file) replaces the old entry.

Differs from Redis: a new primary is announced to Redis' Sentinels 200 ms later than to ours. They
connect to a new address no earlier than a second after their last attempt at the old one. If that
attempt was just now, and ``down-after-milliseconds`` is also a second, they see the new primary as
SDOWN. They still count their peers' reports about the old one, so they would start another
failover.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.sentinel.model.events import SwitchReason
from pyredis.sentinel.model.instances import node_name
from pyredis.sentinel.model.messages import Hello
from pyredis.sentinel.rules import epochs, identity, transitions
from pyredis.sentinel.rules.detection import is_responsive
from pyredis.sentinel.rules.switch import switch_primary

if TYPE_CHECKING:
    from pyredis.sentinel.model.group import Group
    from pyredis.sentinel.model.instances import Peer
    from pyredis.sentinel.model.links import Link
    from pyredis.sentinel.model.shared import Shared

DEFERRED_MAX: Final = 64  # for each group; a message that is dropped is repeated by its sender
UNKNOWN_PORT: Final = 0  # of a Sentinel whose address another one has taken, as in Redis


def build_payload(group: Group, link: Link) -> bytes:
    """Return the payload of our hello message for ``link`` (Redis: ``sentinelSendHello``).

    Without ``announce-ip``, the announced address is the local address of that link.
    """
    shared, settings = group.shared, group.shared.settings
    message = Hello(
        settings.announce_ip or link.local_ip,
        settings.announce_port or settings.port,
        settings.my_id,
        shared.current_epoch,
        group.name,
        group.host_of(group.primary),
        group.primary.port,
        group.config_epoch,
    )
    shared.announced.add((message.host, message.port))
    return message.payload()


def check_duplicate_id(shared: Shared, hello: Hello) -> None:
    """Warn if a message with our ID comes from an address that we have never announced.

    Differs from Redis: Redis takes it for its own, so a copied file goes unnoticed.
    """
    if not shared.duplicate_id_address and (hello.host, hello.port) not in shared.announced:
        shared.duplicate_id_address = node_name(hello.host, hello.port)
        shared.log(
            "warning",
            f"WARNING: the Sentinel at {shared.duplicate_id_address} uses the same ID as this one. "
            "They count as one voter. Remove the line 'sentinel myid' from one of the files and "
            "restart it.",
        )


def receive(group: Group, now_ms: int, hello: Hello) -> None:
    """Process another Sentinel's hello message for this group.

    Add or update the sender, and adopt a later epoch and a newer configuration. A message with a
    host name that must be resolved first is deferred. Redis: ``sentinelProcessHelloMessage``.
    """
    if not epochs.admit(group.shared, max(hello.epoch, hello.config_epoch)):
        return  # Differs from Redis: an implausibly large epoch is not adopted
    # An unresolved name cannot be compared with the known members, and might duplicate one.
    is_primary_usable = identity.is_usable(group, now_ms, hello.primary_host)
    if not identity.is_usable(group, now_ms, hello.host) or (
        is_newer(group, hello) and not is_primary_usable
    ):
        if len(group.deferred) < DEFERRED_MAX:
            group.deferred[hello.run_id] = hello
        return
    group.deferred.pop(hello.run_id, None)
    peer = group.peers.get(hello.run_id)
    if peer is not None and peer.is_at(hello.host, hello.port):
        peer.announced_ms = now_ms
    elif peer is None or _has_moved(group, now_ms, peer):
        peer = _add_sender(group, now_ms, hello, peer)
    # Our next election must come after every one that the sender knows of.
    epochs.advance(group, max(hello.epoch, hello.config_epoch))
    if is_newer(group, hello):
        # No agreement is needed here: the election in that epoch has already provided it.
        _adopt(group, now_ms, hello, peer)
    elif is_primary_usable and hello.config_epoch == group.config_epoch:
        # Differs from Redis: one config epoch has one primary, so an unknown address may be an
        # alias of ours, or its new address. A probe finds out.
        address = hello.primary_host, hello.primary_port
        if group.find(*address) is None:
            if group.primary.is_down and not identity.is_primary_address(group, *address):
                identity.probe(group, now_ms, *address, group.config_epoch)
            elif not group.primary.is_at(*address):
                identity.probe(group, now_ms, *address)
    peer.last_hello_ms = now_ms


def is_newer(group: Group, hello: Hello) -> bool:
    """Return whether the message's configuration comes from a later election than ours."""
    return hello.config_epoch > group.config_epoch


def _has_moved(group: Group, now_ms: int, peer: Peer) -> bool:
    """Return whether a peer that announces another address has given up the one that we use.

    Differs from Redis: Redis switches at once. A Sentinel with two addresses announces, on each
    link, the one of that link; switching at every hello message would drop the requests in flight.
    """
    is_announced = now_ms - peer.announced_ms < 2 * group.shared.periods.hello_ms
    return not (is_announced and is_responsive(group, now_ms, peer))


def _add_sender(group: Group, now_ms: int, hello: Hello, known: Peer | None) -> Peer:
    """Add and return the sender of a hello message. ``known`` is its old entry if it has moved."""
    if known is not None:
        group.drop(known)
        address = f"ip {hello.host} port {hello.port} for {hello.run_id}"
        group.notify("notice", "+sentinel-address-switch", group.primary, address)
    for peer in list(group.peers.values()):
        if peer.is_at(hello.host, hello.port):
            group.notify("notice", "+sentinel-invalid-addr", peer)
            group.drop(peer)
            # The displaced Sentinel still counts toward the majority. Its address is marked as
            # unknown, so that the sender's replies are not counted for both.
            if known is not None:
                group.add_peer(now_ms, peer.run_id, peer.host, UNKNOWN_PORT)
    peer = group.add_peer(now_ms, hello.run_id, hello.host, hello.port)
    group.shared.save_soon()
    if known is None:
        group.notify("notice", "+sentinel", peer)
    else:
        peer.reported_vote, peer.last_hello_ms = known.reported_vote, known.last_hello_ms
    group.schedule_rules()
    return peer


def _adopt(group: Group, now_ms: int, hello: Hello, peer: Peer) -> None:
    """Adopt a hello message's newer configuration, and abandon a failover that it supersedes."""
    if group.primary.is_at(hello.primary_host, hello.primary_port):
        epochs.set_config_epoch(group, hello.config_epoch)
        group.primary.expect_change(now_ms)  # it may have been promoted again
        group.schedule_rules()
        group.shared.save()
        if group.failover.epoch <= hello.config_epoch:  # our result would not be newer
            transitions.abandon(group, now_ms)
        return
    group.notify("warning", "+config-update-from", peer)
    transitions.abandon(group, now_ms)
    address = hello.primary_host, hello.primary_port
    switch_primary(group, now_ms, *address, hello.config_epoch, SwitchReason.NEWER_CONFIG)
