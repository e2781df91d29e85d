"""Links and heartbeats (PING, PONG, MEET): how nodes learn that others are alive.

Every node keeps a link to every other node, and pings it when its last PONG is half a node timeout
old. A PONG that gossip reports counts too (``gossip.py``). A healthy cluster therefore sends
little, yet every node has an unanswered ping to a dead node within that time. Pings that are due at
about the same time are sent slightly early, in one *round*, so that the process wakes once.

Once a second, a node also picks five nodes at random and pings the one with the oldest PONG. This
spreads gossip; while there is a new member to announce, it happens ten times a second.

A lost link is reconnected at once, then with backoff. A silent link is closed and reopened before
its node is flagged PFAIL, in case only the connection is broken.

Specification: "Heartbeat and gossip messages".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.base.timers import NEVER, next_retry_ms
from pyredis.cluster.model import messages
from pyredis.cluster.model.actions import AWAIT_ADDRESS, DeferWrites
from pyredis.cluster.model.failover import Stall
from pyredis.cluster.model.messages import Extension, Heartbeat, Message
from pyredis.cluster.model.nodes import Handshake, Health, KnownNode, Peer
from pyredis.cluster.rules import (
    availability,
    claims,
    epochs,
    gossip,
    health,
    members,
    open_slots,
)

if TYPE_CHECKING:
    from pyredis.cluster.model.bus import Link
    from pyredis.cluster.model.view import Cluster

RANDOM_PING_MS: Final = 1000
NEW_MEMBER_PING_MS: Final = 100  # replaces RANDOM_PING_MS while there is a new member to announce
ROUND_MAX_MS: Final = 100  # the longest round: how early a PING may be sent
RANDOM_CHOICE: Final = 5  # the size of the sample from which the random PING picks a node
STABLE_MS: Final = 1000  # a link that was open for less does not reset the reconnect backoff
HANDSHAKE_RETRY_MS: Final = 250  # the interval at which an unanswered handshake is repeated


# Rules


def run_rules(cluster: Cluster, peer: Peer) -> int:
    """Run the rules for one peer: reconnect, ping, detect failure. Return the next deadline."""
    if isinstance(peer, Handshake):
        if cluster.now_ms >= peer.end_ms:
            members.end_handshake(cluster, peer)
            return NEVER
        return min(peer.end_ms, _maintain_link(cluster, peer), _repeat_handshake(cluster, peer))
    assert isinstance(peer, KnownNode)
    at_ms = _maintain_link(cluster, peer)
    if peer.is_connected and peer.ping_pending_since_ms is None:
        ping_ms = _ping_ms(cluster, peer)
        if ping_ms <= cluster.now_ms:
            ping(cluster, peer)
            ping_ms = NEVER
        at_ms = min(at_ms, ping_ms)
    return min(at_ms, health.check(cluster, peer))


def _ping_ms(cluster: Cluster, node: KnownNode) -> int:
    """Return when the next PING is due for a node that has answered the last one."""
    if node.pong_ms is None:
        return cluster.now_ms
    return _round_before(cluster, node.pong_ms + cluster.node_timeout_ms // 2)


def _round_before(cluster: Cluster, at_ms: int) -> int:
    """Return the start of the last ping round at or before ``at_ms``; each node has its phase."""
    round_ms = min(ROUND_MAX_MS, cluster.node_timeout_ms // 10)
    return at_ms - (at_ms + cluster.phase_ms) % round_ms


def _maintain_link(cluster: Cluster, peer: Peer) -> int:
    """Close an unresponsive link, and reconnect with backoff. Return the next deadline."""
    now_ms, half_timeout_ms, link = cluster.now_ms, cluster.node_timeout_ms // 2, peer.link
    if link is not None:
        at_ms = link.since_ms + half_timeout_ms  # the limit for a connection attempt
        if link.is_open:
            silent_ms = peer.silent_since_ms()
            if silent_ms is None:
                return now_ms + half_timeout_ms
            # Reconnect halfway to PFAIL, in case only this connection is broken. As in Redis, a
            # link that is younger than a node timeout is kept.
            at_ms = max(link.since_ms + 2 * half_timeout_ms, silent_ms + half_timeout_ms)
        if now_ms < at_ms:
            return at_ms
        on_link_lost(cluster, link)
        cluster.bus.close(link)
    # A node that cannot even be pinged must be flagged too, such as one without an address.
    if peer.ping_pending_since_ms is None:
        peer.ping_pending_since_ms = now_ms
    if not peer.host:
        return NEVER
    if peer.link_lost_ms is None:
        peer.link_lost_ms = now_ms
    elif peer.last_attempt_ms is not None:
        longest_ms = max(RANDOM_PING_MS, half_timeout_ms // 2)
        at_ms = next_retry_ms(peer.link_lost_ms, peer.last_attempt_ms, longest_ms)
        if now_ms < at_ms:
            return at_ms
    peer.last_attempt_ms = now_ms
    cluster.bus.open(now_ms, peer, _connect_host(cluster, peer), cluster.settings.tls_cluster)
    return now_ms + half_timeout_ms


def _connect_host(cluster: Cluster, peer: Peer) -> str:
    """Return the host to connect to: the node's IP address or its announced host name.

    Differs from Redis: after a node timeout without an answer, every second attempt uses the name.
    Nodes then find each other even if all addresses have changed at once.
    """
    if not isinstance(peer, KnownNode) or not peer.hostname:
        return peer.host
    by_name, pending_ms = peer.uses_hostname, peer.ping_pending_since_ms
    is_late = pending_ms is not None and cluster.now_ms - pending_ms >= cluster.node_timeout_ms
    peer.uses_hostname = is_late and not by_name
    return peer.hostname if by_name else peer.host


def _repeat_handshake(cluster: Cluster, handshake: Handshake) -> int:
    """Send the PING or MEET of an unanswered handshake again. Return the next deadline."""
    if not handshake.is_connected:
        return NEVER
    last_ms = handshake.last_ping_ms
    if last_ms is not None and cluster.now_ms < last_ms + HANDSHAKE_RETRY_MS:
        return last_ms + HANDSHAKE_RETRY_MS
    ping(cluster, handshake)
    return cluster.now_ms + HANDSHAKE_RETRY_MS


def ping_at_random(cluster: Cluster) -> int:
    """Ping the node with the oldest PONG in a random sample. Return the next deadline."""
    if cluster.now_ms >= cluster.next_random_ping_ms:
        pause_ms = NEW_MEMBER_PING_MS if cluster.new_members else RANDOM_PING_MS
        cluster.next_random_ping_ms = _round_before(cluster, cluster.now_ms + pause_ms)
        nodes = list(cluster.nodes.values())
        sample = [cluster.rng.choice(nodes) for _ in range(RANDOM_CHOICE)]
        candidates = [
            node for node in sample if node.is_connected and node.ping_pending_since_ms is None
        ]
        if candidates:
            ping(
                cluster, min(candidates, key=lambda node: (node.pong_ms is not None, node.pong_ms))
            )
    return cluster.next_random_ping_ms


# Links


def on_connected(cluster: Cluster, link: Link) -> None:
    """Send the first PING or MEET on an outbound link that has just connected."""
    assert link.peer is not None
    link.since_ms = cluster.now_ms
    ping(cluster, link.peer)
    cluster.schedule_rules_for(link.peer)


def on_link_lost(cluster: Cluster, link: Link) -> None:
    """Handle a link that has closed or could not be opened."""
    peer = link.peer
    if peer is None:
        return
    if link.is_open and cluster.now_ms - link.since_ms >= STABLE_MS:
        peer.link_lost_ms = cluster.now_ms
    # Differs from Redis: the node timeout runs from the loss of the link, not from the next ping. A
    # killed process is flagged PFAIL exactly one node timeout later.
    if peer.ping_pending_since_ms is None:
        peer.ping_pending_since_ms = cluster.now_ms
    cluster.schedule_rules_for(peer)


def on_stall(cluster: Cluster, since_ms: int) -> None:
    """Reconnect to all nodes after a process stall that was long enough for a failover.

    The silence was ours, so it counts against no other node. A primary holds back writes until a
    majority has answered (``availability.end_stall``).
    """
    now_ms = cluster.now_ms
    cluster.log("warning", f"This process was stalled for {now_ms - since_ms} milliseconds")
    cluster.stale_until_ms = now_ms + cluster.node_timeout_ms
    for node in cluster.nodes.values():
        if node is cluster.myself:
            continue
        if node.link is not None:
            cluster.bus.close(node.link)  # a PONG waiting in it could be older than a failover
        if node.health is Health.OK:
            node.ping_pending_since_ms = now_ms
        if node.pong_ms is not None:
            node.pong_ms = min(node.pong_ms, since_ms)
        node.reset_backoff(now_ms)
        cluster.schedule_rules_for(node)
    if cluster.myself.is_voter:
        earlier = cluster.stall or Stall(now_ms, cluster.current_epoch)
        cluster.stall = earlier._replace(resumed_ms=now_ms)
        cluster.actions.append(DeferWrites(True))
        cluster.schedule_rules()


# Sending


def ping(cluster: Cluster, peer: Peer) -> None:
    """Send a PING (or a MEET, for CLUSTER MEET) with gossip, and start waiting for the PONG."""
    if peer.ping_pending_since_ms is None:
        peer.ping_pending_since_ms = cluster.now_ms
    kind = messages.PING
    if isinstance(peer, Handshake):
        peer.last_ping_ms = cluster.now_ms
        kind = messages.MEET if peer.sends_meet else messages.PING
    if peer.link is not None and peer.link.is_open:
        with_extensions = isinstance(peer, KnownNode) and peer.supports_extensions
        _send(cluster, peer.link, peer, kind, with_extensions)


def announce(cluster: Cluster, nodes: list[KnownNode]) -> None:
    """Send ``nodes`` an unsolicited PONG with our current header (``clusterBroadcastPong``)."""
    for node in nodes:
        if node.link is not None and node.link.is_open:
            _send(cluster, node.link, node, messages.PONG, node.supports_extensions)


def announce_changes(cluster: Cluster) -> int:
    """Broadcast a PONG if our role, slots, config epoch or address have changed.

    Differs from Redis, where most changes wait for the next regular ping. A change of
    ``cluster_state`` alone is not announced: each node computes its own.
    """
    header = cluster.header()._replace(is_ok=True)
    if header != cluster.announced:
        cluster.announced = header
        announce(cluster, list(cluster.nodes.values()))
    return NEVER


def _send(cluster: Cluster, link: Link, peer: Peer | None, kind: int, with_extensions: int) -> None:
    """Send a heartbeat (``clusterSendPing``), with extensions if ``with_extensions`` is true."""
    entries = gossip.collect(cluster, None if peer is None else peer.id)
    extensions = _extensions(cluster) if with_extensions else ()
    if with_extensions and isinstance(peer, KnownNode):
        announced = open_slots.extension_for(cluster, peer)
        extensions += () if announced is None else (announced,)
    body = Heartbeat(entries, extensions)
    cluster.bus.send([link], cluster.message(kind, body))


def _extensions(cluster: Cluster) -> tuple[Extension, ...]:
    """Return the ping extensions for all peers: names, forgotten nodes and the shard ID."""
    settings, found = cluster.settings, []
    if settings.cluster_announce_hostname:
        found.append(messages.text_extension(messages.HOSTNAME, settings.cluster_announce_hostname))
    if settings.cluster_announce_human_nodename:
        found.append(
            messages.text_extension(messages.HUMAN_NAME, settings.cluster_announce_human_nodename)
        )
    for node_id, until_ms in cluster.forgotten.items():
        left_s = (until_ms - cluster.now_ms) // 1000
        if left_s > 0:
            data = node_id.encode() + left_s.to_bytes(8, "big")
            found.append(messages.extension(messages.FORGOTTEN, data))
    found.append(messages.extension(messages.SHARD_ID, cluster.myself.shard_id.encode()))
    return tuple(found)


# Receiving


def on_heartbeat(cluster: Cluster, link: Link, sender: KnownNode | None, message: Message) -> None:
    """Handle a PING, PONG or MEET. ``sender`` is None if the node ID is unknown."""
    header, body, peer = message.header, message.body, link.peer
    assert isinstance(body, Heartbeat)
    if message.type != messages.PONG:
        _send_pong(cluster, link, sender, message)
    if isinstance(peer, Handshake):
        sender = members.complete_handshake(cluster, peer, header)
        if sender is None:
            return
        epochs.adopt(cluster, message.current_epoch)
        sender.supports_extensions = bool(message.message_flags & messages.EXT_DATA)
        peer = sender
    elif peer is not None and peer.id != header.node_id:
        _on_wrong_node_id(cluster, peer)
        return
    # Only a PONG on our outbound link answers a ping: it proves that both directions work.
    if peer is not None and message.type == messages.PONG:
        assert isinstance(peer, KnownNode)
        peer.pong_ms, peer.ping_pending_since_ms = cluster.now_ms, None
        if availability.awaits_answers(cluster):
            cluster.schedule_rules()
        if peer.health is Health.OK:  # nothing is due before the next PING
            cluster.timers.reschedule(_ping_ms(cluster, peer), peer)
        else:
            cluster.schedule_rules_for(peer)
    if sender is None:
        if message.type == messages.MEET:
            gossip.on_gossip(cluster, None, body.gossip)
        return
    if sender is cluster.myself:
        return
    before, sender.extensions = sender.extensions, body.extensions  # its claim depends on them
    apply_header(cluster, sender, message)
    gossip.on_gossip(cluster, sender, body.gossip)
    if body.extensions != before:
        _apply_extensions(cluster, sender, before)


def _send_pong(cluster: Cluster, link: Link, sender: KnownNode | None, message: Message) -> None:
    """Reply with a PONG. On an inbound link, also learn addresses and accept a MEET."""
    if link.peer is None:
        header = message.header
        if link.local_host and (
            message.type == messages.MEET or _has_own_address_changed(cluster, link)
        ):
            cluster.myself.host = cluster.settings.cluster_announce_ip or link.local_host
        host = header.host or link.host
        if sender is not None:
            members.update_address(
                cluster, sender, host, header.port, header.other_port, header.bus_port
            )
        elif message.type == messages.MEET:
            members.start_handshake(cluster, host, header.port, header.bus_port)
    _send(cluster, link, sender, messages.PONG, message.message_flags & messages.EXT_DATA)


def _has_own_address_changed(cluster: Cluster, link: Link) -> bool:
    """Return whether our own address is unknown or outdated, judging by the inbound links."""
    host = cluster.myself.host
    if host in (link.local_host, cluster.settings.cluster_announce_ip):
        return not host
    return not host or all(each.local_host != host for each in cluster.bus.links.values())


def _on_wrong_node_id(cluster: Cluster, peer: Peer) -> None:
    """Handle a reply with the wrong node ID: try the host name, or drop the address (NOADDR)."""
    cluster.log("debug", f"The node at {peer.host}:{peer.port} is no longer {peer.id}")
    name, host = peer.hostname if isinstance(peer, KnownNode) else "", ""
    if peer.link is not None:
        host = peer.link.host
        on_link_lost(cluster, peer.link)
        cluster.bus.close(peer.link)
    if isinstance(peer, KnownNode) and name not in ("", host):
        peer.uses_hostname = True
        return
    peer.host, peer.port, peer.bus_port = "", 0, 0
    if peer is cluster.myself.primary:
        cluster.actions.append(AWAIT_ADDRESS)  # the other node's data must not replace ours
    cluster.changed()


def apply_header(cluster: Cluster, sender: KnownNode, message: Message) -> None:
    """Apply the role and slot claim in a message header, unless it is unchanged or outdated."""
    header = message.header
    # Equal bytes decode to the same object (``packets.py``), so most heartbeats stop here.
    if header is sender.header and sender.checked_version == cluster.version:
        return
    if message.current_epoch < sender.current_epoch:
        return  # overtaken by a later one on the other link
    sender.header = header
    sender.no_failover = bool(header.flags & messages.NOFAILOVER)
    has_agreed = claims.on_header(cluster, sender, header)
    sender.checked_version = cluster.version if has_agreed else None
    # It owns slots but says that it is a replica. Ask for a fresh header (``roles.apply_role``).
    if sender.demotion_seen_ms is not None and sender.ping_pending_since_ms is None:
        ping(cluster, sender)


def _apply_extensions(cluster: Cluster, sender: KnownNode, before: tuple[Extension, ...]) -> None:
    """Apply a node's ping extensions, which differ from its previous ones, ``before``."""
    extensions = sender.extensions
    # Differs from Redis: a restarted node sends no extensions until it knows that we support
    # them. Its names are kept meanwhile, so that clients are not redirected to "?". Only Redis 7.0,
    # which has no shard IDs, removes its host name by sending no extensions.
    is_withheld = not extensions and any(e.type == messages.SHARD_ID for e in before)
    texts = {each.type: each.text for each in extensions if messages.is_word(each.text)}
    if not is_withheld:
        sender.hostname = texts.get(messages.HOSTNAME, "")
        sender.human_name = texts.get(messages.HUMAN_NAME, "")
    sender.shard_id = texts.get(messages.SHARD_ID, sender.shard_id)
    if sender is cluster.myself.primary:  # it may not have been known when we began to follow
        cluster.myself.shard_id = sender.shard_id or cluster.myself.shard_id
    for each in extensions:
        if each.type == messages.FORGOTTEN and len(each.data) == 48:  # an ID, then the seconds left
            ban_ms = 1000 * int.from_bytes(each.data[40:], "big")
            members.on_ban(cluster, each.data[:40].decode("latin-1"), ban_ms)
    cluster.changed()
