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

from pyredis.cluster.model import messages
from pyredis.cluster.model.actions import DeferWrites, Follow
from pyredis.cluster.model.attempts import Stall
from pyredis.cluster.model.messages import Extension, Heartbeat, Message
from pyredis.cluster.model.nodes import LONG_AGO, Contact, Handshake, Health, Node
from pyredis.cluster.rules import claims, epochs, gossip, health, internal, members, open_slots
from pyredis.pace import NEVER, next_try

if TYPE_CHECKING:
    from pyredis.cluster.model.bus import Link
    from pyredis.cluster.model.view import Cluster

RANDOM_PING_MS: Final = 1000
NEWS_MS: Final = 100  # replaces RANDOM_PING_MS while there is a new member to announce
ROUND_MAX_MS: Final = 100
RANDOM_CHOICE: Final = 5
STABLE_MS: Final = 1000  # a link that was open for less does not reset the reconnect backoff
GREET_AGAIN_MS: Final = 250  # the interval at which an unanswered handshake is repeated


# Rules


def tend(cluster: Cluster, contact: Contact) -> int:
    """Run the rules for one peer: reconnect, ping, detect failure. Return the next deadline."""
    if isinstance(contact, Handshake):
        if cluster.now_ms >= contact.end_ms:
            members.end_handshake(cluster, contact)
            return NEVER
        return min(contact.end_ms, _keep_link(cluster, contact), _greet(cluster, contact))
    assert isinstance(contact, Node)
    at_ms = _keep_link(cluster, contact)
    if contact.is_connected and contact.owes_since_ms is None:
        ping_ms = _ping_ms(cluster, contact)
        if ping_ms <= cluster.now_ms:
            ping(cluster, contact)
            ping_ms = NEVER
        at_ms = min(at_ms, ping_ms)
    return min(at_ms, health.judge(cluster, contact))


def _ping_ms(cluster: Cluster, node: Node) -> int:
    """Return when the next PING is due for a node that has answered the last one."""
    return _round_before(cluster, node.pong_ms + cluster.node_timeout_ms // 2)


def _round_before(cluster: Cluster, at_ms: int) -> int:
    """Return the start of the last ping round at or before ``at_ms``; each node has its phase."""
    round_ms = min(ROUND_MAX_MS, cluster.node_timeout_ms // 10)
    return at_ms - (at_ms + cluster.phase_ms) % round_ms


def _keep_link(cluster: Cluster, contact: Contact) -> int:
    """Close an unresponsive link, and reconnect with backoff. Return the next deadline."""
    now_ms, patience_ms, link = cluster.now_ms, cluster.node_timeout_ms // 2, contact.link
    if link is not None:
        at_ms = link.since_ms + patience_ms
        if link.is_open:
            if contact.owes_since_ms is None:
                return now_ms + patience_ms
            heard_ms = contact.heard_ms if isinstance(contact, Node) else 0
            at_ms = max(at_ms + patience_ms, max(contact.owes_since_ms, heard_ms) + patience_ms)
        if now_ms < at_ms:
            return at_ms
        lost(cluster, link)
        cluster.bus.close(link)
    if contact.owes_since_ms is None:  # also a node from nodes.conf, and one without an address
        contact.owes_since_ms = now_ms
    if not contact.host:
        return NEVER
    longest_ms = max(RANDOM_PING_MS, patience_ms // 2)
    at_ms = next_try(contact.lost_ms, contact.tried_ms, longest_ms)
    if now_ms < at_ms:
        return at_ms
    if contact.lost_ms == LONG_AGO:
        contact.lost_ms = now_ms
    contact.tried_ms = now_ms
    cluster.bus.open(now_ms, contact, _whereabouts(cluster, contact), cluster.settings.tls_cluster)
    return now_ms + patience_ms


def _whereabouts(cluster: Cluster, contact: Contact) -> str:
    """Return the host to connect to: the node's IP address or its announced host name.

    Differs from Redis: after a node timeout without an answer, every second attempt uses the name.
    Nodes then find each other even if all addresses have changed at once.
    """
    if not isinstance(contact, Node) or not contact.hostname:
        return contact.host
    by_name, owes_ms = contact.is_sought_by_name, contact.owes_since_ms
    is_late = owes_ms is not None and cluster.now_ms - owes_ms >= cluster.node_timeout_ms
    contact.is_sought_by_name = is_late and not by_name
    return contact.hostname if by_name else contact.host


def _greet(cluster: Cluster, handshake: Handshake) -> int:
    if not handshake.is_connected:
        return NEVER
    at_ms = handshake.greeted_ms + GREET_AGAIN_MS
    if cluster.now_ms < at_ms:
        return at_ms
    ping(cluster, handshake)
    return cluster.now_ms + GREET_AGAIN_MS


def ping_at_random(cluster: Cluster) -> int:
    """Ping the node with the oldest PONG in a random sample. Return the next deadline."""
    if cluster.now_ms >= cluster.next_random_ping_ms:
        pause_ms = NEWS_MS if cluster.news else RANDOM_PING_MS
        cluster.next_random_ping_ms = _round_before(cluster, cluster.now_ms + pause_ms)
        nodes = list(cluster.nodes.values())
        some = [cluster.rng.choice(nodes) for _ in range(RANDOM_CHOICE)]
        able = [node for node in some if node.is_connected and node.owes_since_ms is None]
        if able:
            ping(cluster, min(able, key=lambda node: node.pong_ms))
    return cluster.next_random_ping_ms


# Links


def opened(cluster: Cluster, link: Link) -> None:
    """Send the first PING or MEET on an outbound link that has just connected."""
    assert link.contact is not None
    link.since_ms = cluster.now_ms
    ping(cluster, link.contact)
    cluster.wake_for(link.contact)


def lost(cluster: Cluster, link: Link) -> None:
    """Handle a link that has closed or could not be opened."""
    contact = link.contact
    if contact is None:
        return
    # Differs from Redis: the node timeout runs from the loss of the link, not from the next ping. A
    # killed process is flagged PFAIL exactly one node timeout later.
    if link.is_open and cluster.now_ms - link.since_ms >= STABLE_MS:
        contact.lost_ms = cluster.now_ms
    if contact.owes_since_ms is None:
        contact.owes_since_ms = cluster.now_ms
    cluster.wake_for(contact)


def was_suspended(cluster: Cluster, since_ms: int) -> None:
    """Reconnect to all nodes after a process stall that was long enough for a failover.

    The silence was ours, so it counts against no other node. A primary holds back writes until a
    majority has answered (``state.end_stall``).
    """
    now_ms = cluster.now_ms
    cluster.log("warning", f"No time passed here for {now_ms - since_ms} milliseconds")
    cluster.unsure_until_ms = now_ms + cluster.node_timeout_ms
    for node in cluster.nodes.values():
        if node is cluster.myself:
            continue
        if node.link is not None:
            cluster.bus.close(node.link)  # a PONG waiting in it could be older than a failover
        if node.health is Health.OK:
            node.owes_since_ms = now_ms
        node.pong_ms = min(node.pong_ms, since_ms)
        node.lost_ms, node.tried_ms = now_ms, LONG_AGO
        cluster.wake_for(node)
    if cluster.myself.is_voter:
        earlier = cluster.stall or Stall(now_ms, cluster.epoch)
        cluster.stall = earlier._replace(resumed_ms=now_ms)
        cluster.actions.append(DeferWrites(True))
        cluster.wake()


# Sending


def ping(cluster: Cluster, contact: Contact) -> None:
    """Send a PING (or a MEET, for CLUSTER MEET) with gossip, and start waiting for the PONG."""
    if contact.owes_since_ms is None:
        contact.owes_since_ms = cluster.now_ms
    kind = messages.PING
    if isinstance(contact, Handshake):
        contact.greeted_ms = cluster.now_ms
        kind = messages.MEET if contact.is_invited else messages.PING
    if contact.link is not None and contact.link.is_open:
        speaks = isinstance(contact, Node) and contact.knows_extensions
        _send(cluster, contact.link, contact, kind, speaks)


def announce(cluster: Cluster, nodes: list[Node]) -> None:
    """Send ``nodes`` an unsolicited PONG with our current header (``clusterBroadcastPong``)."""
    for node in nodes:
        if node.link is not None and node.link.is_open:
            _send(cluster, node.link, node, messages.PONG, node.knows_extensions)


def announce_changes(cluster: Cluster) -> int:
    """Broadcast a PONG if our role, slots, config epoch or address have changed.

    Differs from Redis, where most changes wait for the next regular ping. A change of
    ``cluster_state`` alone is not announced: each node computes its own.
    """
    profile = cluster.profile()._replace(is_ok=True)
    if profile != cluster.announced:
        cluster.announced = profile
        announce(cluster, list(cluster.nodes.values()))
    return NEVER


def _send(cluster: Cluster, link: Link, contact: Contact | None, kind: int, speaks: int) -> None:
    """Send a heartbeat (``clusterSendPing``), with extensions if ``speaks`` is true."""
    about = gossip.collect(cluster, contact.id if contact is not None else "")
    extensions = _extensions(cluster) if speaks else ()
    if speaks and isinstance(contact, Node):
        told = open_slots.tell(cluster, contact)
        extensions += () if told is None else (told,)
        extensions += internal.extensions_for(cluster, contact)
    body = Heartbeat(about, extensions)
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


def hear(cluster: Cluster, link: Link, sender: Node | None, message: Message) -> None:
    """Handle a PING, PONG or MEET. ``sender`` is None if the node ID is unknown."""
    profile, body, contact = message.profile, message.body, link.contact
    assert isinstance(body, Heartbeat)
    if message.type != messages.PONG:
        _answer(cluster, link, sender, message)
    if isinstance(contact, Handshake):
        sender = members.identify(cluster, contact, profile)
        if sender is None:
            return
        epochs.adopt(cluster, message.epoch)
        sender.knows_extensions = bool(message.marks & messages.EXT_DATA)
        contact = sender
    elif contact is not None and contact.id != profile.node_id:
        _somebody_else(cluster, contact)
        return
    # Only a PONG on our outbound link answers a ping: it proves that both directions work.
    if contact is not None and message.type == messages.PONG:
        assert isinstance(contact, Node)
        contact.pong_ms, contact.owes_since_ms = cluster.now_ms, None
        if cluster.answered_ms == NEVER or cluster.stall is not None:
            cluster.wake()
        if contact.health is Health.OK:  # nothing is due before the next PING
            cluster.agenda.move(_ping_ms(cluster, contact), contact)
        else:
            cluster.wake_for(contact)
    if sender is None:
        if message.type == messages.MEET:
            gossip.hear(cluster, None, body.gossip)
        return
    if sender is cluster.myself:
        return
    before, sender.extensions = sender.extensions, body.extensions  # its claim depends on them
    judge_profile(cluster, sender, message)
    gossip.hear(cluster, sender, body.gossip)
    if body.extensions != before:
        _learn(cluster, sender, before)


def _answer(cluster: Cluster, link: Link, sender: Node | None, message: Message) -> None:
    """Reply with a PONG. On an inbound link, also learn addresses and accept a MEET."""
    if link.contact is None:
        profile = message.profile
        if link.local_host and (message.type == messages.MEET or _have_moved(cluster, link)):
            cluster.myself.host = cluster.settings.cluster_announce_ip or link.local_host
        host = profile.host or link.host
        if sender is not None:
            members.move(cluster, sender, host, profile.port, profile.other_port, profile.bus_port)
        elif message.type == messages.MEET:
            members.shake_hands(cluster, host, profile.port, profile.bus_port)
    _send(cluster, link, sender, messages.PONG, message.marks & messages.EXT_DATA)


def _have_moved(cluster: Cluster, link: Link) -> bool:
    """Return whether our own address is unknown or outdated, judging by the inbound links."""
    host = cluster.myself.host
    if host in (link.local_host, cluster.settings.cluster_announce_ip):
        return not host
    return not host or all(each.local_host != host for each in cluster.bus.links.values())


def _somebody_else(cluster: Cluster, contact: Contact) -> None:
    """Handle a reply with the wrong node ID: try the host name, or drop the address (NOADDR)."""
    cluster.log("debug", f"At {contact.host}:{contact.port} there is no {contact.id} any more")
    name, host = contact.hostname if isinstance(contact, Node) else "", ""
    if contact.link is not None:
        host = contact.link.host
        lost(cluster, contact.link)
        cluster.bus.close(contact.link)
    if isinstance(contact, Node) and name not in ("", host):
        contact.is_sought_by_name = True
        return
    contact.host, contact.port, contact.bus_port = "", 0, 0
    if contact is cluster.myself.primary:
        cluster.actions.append(Follow("", 0))  # the other node's data must not replace ours
    cluster.changed()


def judge_profile(cluster: Cluster, sender: Node, message: Message) -> None:
    """Apply the role and slot claim in a message header, unless it is unchanged or outdated."""
    profile = message.profile
    if profile is sender.profile and sender.agreed == cluster.version:
        return
    if message.epoch < sender.epoch:
        return  # overtaken by a later one on the other link
    sender.profile = profile
    sender.never_leads = bool(profile.flags & messages.NOFAILOVER)
    has_agreed = claims.hear(cluster, sender, profile)
    sender.agreed = cluster.version if has_agreed else -1
    if sender.doubted_ms is not None and sender.owes_since_ms is None:
        ping(cluster, sender)


def _learn(cluster: Cluster, sender: Node, before: tuple[Extension, ...]) -> None:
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
        if each.type == messages.FORGOTTEN and len(each.data) == 48:
            ban_ms = 1000 * int.from_bytes(each.data[40:], "big")
            members.hear_ban(cluster, each.data[:40].decode("latin-1"), min(ban_ms, members.BAN_MS))
    cluster.changed()
