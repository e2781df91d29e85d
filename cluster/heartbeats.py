"""Links and pings: how nodes learn that others are alive.

Every node keeps a link to every other, and pings it when it has had no good answer for half the
node timeout; one that answers somebody else counts as well (``gossip.py``). So in a healthy cluster
next to nothing is sent, and still a node that dies owes an answer to all others within that time.
If its link breaks, as when its process ends, it owes one from that instant on, and is suspected
exactly one node timeout later. Pings that are due about the same time leave in one *round*, a
little early, so that the node wakes once for all of them.

Once a second, whatever their times, one node more is pinged: of five at random, the one that we
have not heard of for longest. By this, news get around; as long as there are any, it happens ten
times a second.

Lost links are opened again at once, then ever more slowly. A link that brings nothing is given up
and opened anew before its node is suspected: perhaps it was the link alone.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cluster import claims, epochs, gossip, health, internal, members, messages, open_slots
from cluster.actions import DeferWrites, Follow
from cluster.attempts import Stall
from cluster.messages import Extension, Heartbeat, Message
from cluster.nodes import LONG_AGO, Contact, Handshake, Health, Node
from pyredis.pace import NEVER, next_try

if TYPE_CHECKING:
    from cluster.bus import Link
    from cluster.view import Cluster

RANDOM_PING_MS: Final = 1000
NEWS_MS: Final = 100  # the same while there is a new member to mention
ROUND_MAX_MS: Final = 100
RANDOM_CHOICE: Final = 5
STABLE_MS: Final = 1000  # a link that was open for less counts as never open
GREET_AGAIN_MS: Final = 250  # a handshake repeats itself until it is answered


# Keeping in touch: rules


def tend(cluster: Cluster, contact: Contact) -> int:
    """Do what is due for somebody; returns when to look again."""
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
    """When the next PING is due for a node that owes no answer."""
    return _round_before(cluster, node.pong_ms + cluster.node_timeout_ms // 2)


def _round_before(cluster: Cluster, at_ms: int) -> int:
    """When the last round of pings begins that is not later. Each node has its own times."""
    round_ms = min(ROUND_MAX_MS, cluster.node_timeout_ms // 10)
    return at_ms - (at_ms + cluster.phase_ms) % round_ms


def _keep_link(cluster: Cluster, contact: Contact) -> int:
    """Open a link that is closed, give up one that is dead."""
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
    """The address of a node; every other time its name, if it has not answered there for long.

    So nodes that announce names find each other even if all addresses have changed at once.
    """
    if not isinstance(contact, Node) or not contact.hostname:
        return contact.host
    by_name, owes_ms = contact.is_sought_by_name, contact.owes_since_ms
    is_late = owes_ms is not None and cluster.now_ms - owes_ms >= cluster.node_timeout_ms
    contact.is_sought_by_name = is_late and not by_name
    return contact.hostname if by_name else contact.host


def _greet(cluster: Cluster, handshake: Handshake) -> int:
    if not handshake.is_connected or handshake.owes_since_ms is None:
        return NEVER
    at_ms = handshake.greeted_ms + GREET_AGAIN_MS
    if cluster.now_ms < at_ms:
        return at_ms
    ping(cluster, handshake)
    return cluster.now_ms + GREET_AGAIN_MS


def ping_at_random(cluster: Cluster) -> int:
    """Ping one more node; returns when to do so again."""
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
    """A link of ours is open: say who we are."""
    assert link.contact is not None
    link.since_ms = cluster.now_ms
    ping(cluster, link.contact)
    cluster.wake_for(link.contact)


def lost(cluster: Cluster, link: Link) -> None:
    """A link has ended, or could not be opened: its node owes an answer from now on."""
    contact = link.contact
    if contact is None:
        return
    if link.is_open and cluster.now_ms - link.since_ms >= STABLE_MS:
        contact.lost_ms = cluster.now_ms
    if contact.owes_since_ms is None:
        contact.owes_since_ms = cluster.now_ms
    cluster.wake_for(contact)


def was_suspended(cluster: Cluster, since_ms: int) -> None:
    """Ask all nodes again: this process was stopped for long enough to have been replaced.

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


# Speaking


def ping(cluster: Cluster, contact: Contact) -> None:
    """Ask for a sign of life, and send news."""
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
    """Inform these at once that something about us has changed; they need not answer."""
    for node in nodes:
        if node.link is not None and node.link.is_open:
            _send(cluster, node.link, node, messages.PONG, node.knows_extensions)


def announce_changes(cluster: Cluster) -> int:
    """Announce a change of our own role, slots, epoch or address to everybody, at once.

    Not that of the state we see: the others see it themselves.
    """
    profile = cluster.profile()._replace(is_ok=True)
    if profile != cluster.announced:
        cluster.announced = profile
        announce(cluster, list(cluster.nodes.values()))
    return NEVER


def _send(cluster: Cluster, link: Link, contact: Contact | None, kind: int, speaks: int) -> None:
    """``speaks``: whether the other side understands extensions."""
    about = gossip.collect(cluster, contact.id if contact is not None else "")
    extensions = _extensions(cluster) if speaks else ()
    if speaks and isinstance(contact, Node):
        told = open_slots.tell(cluster, contact)
        extensions += () if told is None else (told,)
        extensions += internal.extensions_for(cluster, contact)
    body = Heartbeat(about, extensions)
    cluster.bus.send([link], cluster.message(kind, body))


def _extensions(cluster: Cluster) -> tuple[Extension, ...]:
    """What there is to say of us that has no place in a profile."""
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


# Listening


def hear(cluster: Cluster, link: Link, sender: Node | None, message: Message) -> None:
    """A PING, PONG or MEET has come."""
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
    """Give a sign of life, and get to know who asks."""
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
    """Whether we are reached by that link, and not at the address that we take for ours."""
    host = cluster.myself.host
    if host in (link.local_host, cluster.settings.cluster_announce_ip):
        return not host
    return not host or all(each.local_host != host for each in cluster.bus.links.values())


def _somebody_else(cluster: Cluster, contact: Contact) -> None:
    """Another node has taken the address of the one we look for, or its name."""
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
    """Compare what a node says of itself with what we believe, if there is anything new."""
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
    """A node has sent other extensions than before."""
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
