"""One entry for each server, however its address is spelled.

Redis identifies data nodes by address only. While each server has one address, nothing here changes
what the rules do, so a reader who wants the failover algorithm can skip this module.

A server is identified by its run ID and by its resolved, normalised address (``Instance.is_at``).
A group that listed one server twice would promote one entry and make the other replicate from
it, which leaves the group without a primary. A Sentinel that is listed twice would vote twice.

Duplicates are prevented where possible and merged otherwise:

- A name that another server announces is admitted only after its lookup (``is_usable``).
- Two entries of a data node are merged when a lookup or an INFO shows that they are one server.
  The entry that remains keeps the other address as an alias, and is replaced if only that works.
- A peer or a replica may know the primary by an address that no lookup connects with ours, for
  example that of a second network interface. That address is asked for its run ID (``probe``).
- A link to a Sentinel asks for the Sentinel's ID before anything else (``links.py``). An entry that
  leads to this Sentinel itself is removed. One that leads to a different Sentinel stays
  disconnected and counts as a voter, until a hello message corrects it.

Two servers can also look like one, if one has restarted at the other's last known address. So an
entry whose name is gone gives that address up (``release_addresses``), and its run ID counts only
while its name leads to the server that reported it (``Instance.has_moved``).
"""

from collections.abc import Callable
from functools import partial
from itertools import combinations, permutations
from typing import Final

from pyredis.base.timers import NEVER
from pyredis.protocol.client.replies import Reply
from pyredis.sentinel.model import histories
from pyredis.sentinel.model.events import ReplicaAdded
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.info import Report, read
from pyredis.sentinel.model.instances import MonitoredNode, Peer, node_name
from pyredis.sentinel.model.links import Link
from pyredis.sentinel.model.messages import Hello
from pyredis.sentinel.model.names import is_ip
from pyredis.sentinel.model.shared import Shared

PROBES_MAX: Final = 8  # for each group
PROBE_MS: Final = 10_000  # lifetime of a probe, and so the time between two probes of one address
DEFERRED_MAX: Final = 64  # for each group; a message that is dropped is repeated by its sender
# As in Redis, a Sentinel gets this port when another Sentinel has taken its address.
UNKNOWN_PORT: Final = 0


# Data nodes


def is_usable(group: Group, now_ms: int, host: str) -> bool:
    """Return whether a host that another server has announced can be used now.

    Starts the lookup of a name; the rules run again when it ends. Without ``resolve-hostnames`` the
    configuration file can hold addresses only, so a name without an address is not admitted.
    """
    shared = group.shared
    if not shared.names.request(now_ms, host, (group,)):
        return False
    # Redis ignores every announced name unless resolve-hostnames is on.
    return shared.settings.resolve_hostnames or bool(shared.names.addresses(host))


def on_info(group: Group, now_ms: int, node: MonitoredNode) -> None:
    """Update the list of members by the INFO that a server has just sent."""
    histories.record(group, node)
    group.shared.names.request(now_ms, node.report.primary_host, (group,))
    if node is group.primary:
        discover(group, now_ms)
    # A replica that has our data but follows an unknown address may be using a second address of
    # the primary. While the primary is down, only hello messages start such a probe.
    is_stray = histories.follows_external(group, node) and histories.shares_history(group, node)
    if is_stray and node is not group.primary and not group.primary.is_down:
        probe(group, now_ms, *node.report.primary)
    release_addresses(group, now_ms)
    merge(group)


def discover(group: Group, now_ms: int) -> None:
    """Add the replicas that the primary lists in its last INFO."""
    for host, port in group.primary.report.replicas:
        if (known := group.find(host, port)) and known.is_down:
            # The server may still be reachable at the address that is listed.
            known.aliases.clear()
        if is_usable(group, now_ms, host) and (replica := group.add_replica(now_ms, host, port)):
            group.shared.save_soon()
            group.emit(ReplicaAdded(group.name, group.as_member(replica)))
            group.schedule_rules()


def release_addresses(group: Group, now_ms: int) -> None:
    """Disconnect each entry whose name is gone, if another entry's name leads to its address.

    The last known address bridges a DNS outage. But a container platform gives it to the next
    server that starts, which would be monitored, and even promoted, under the dead server's name.
    """
    names = group.shared.names
    for node, other in permutations(group.nodes(), 2):
        if names.has_failed(node.host) and node.port == other.port:
            is_resolved = not is_ip(other.host) and not names.has_failed(other.host)
            if is_resolved and node.ip in names.addresses(other.host):
                names.forget(node.host)
                node.link.reconnect(now_ms)


def merge(group: Group) -> None:
    """Remove the entries of data nodes that duplicate another entry."""
    for first, second in combinations(group.nodes(), 2):
        if first.is_same(second) and _is_current(group, first) and _is_current(group, second):
            kept, duplicate = sorted((first, second), key=partial(_rank, group))
            if duplicate is group.failover.target or _may_be_stale(group, kept, duplicate):
                continue
            group.notify("notice", "-dup-slave", duplicate, f"#same server as {kept.name}")
            kept.aliases |= {(duplicate.ip, duplicate.port), *duplicate.aliases}
            group.drop(duplicate)
            group.shared.save_soon()
            group.schedule_rules()
            merge(group)
            return


def _is_current(group: Group, node: MonitoredNode) -> bool:
    """Return whether an entry's address and run ID are up to date, and so can be compared.

    A host name may lead to another server by now, so its lookup must have been confirmed.
    """
    is_checked = not node.run_id or is_ip(node.host) or node.is_down or node.has_reported(0)
    return group.shared.names.is_confirmed(node.host) and is_checked


def _may_be_stale(group: Group, kept: MonitoredNode, duplicate: MonitoredNode) -> bool:
    """Return whether the address of a dead primary may have passed to one of its replicas.

    A DNS cache then leads both names to the replica. Its entry is needed for the failover, and the
    old primary's entry for the demotion when that server returns at a new address.
    """
    if kept is group.primary and not kept.report.is_primary:
        return True
    is_name = not is_ip(duplicate.host)
    return duplicate.was_primary and is_name and duplicate.ip == kept.ip


def _rank(group: Group, node: MonitoredNode) -> tuple[bool, ...]:
    """Return the sort key for two entries of one server: the smaller one is kept."""
    return (
        node is not group.primary,
        node is not group.failover.target,
        not node.writes_paused,
        node.is_down or not node.link.is_open,
        not node.was_primary,  # clients have been using this address
        # The replica announces this address.
        (node.host, node.port) not in group.primary.report.replicas,
    )


def probe(
    group: Group,
    now_ms: int,
    host: str,
    port: int,
    then: Callable[[int, Report], None] | None = None,
) -> None:
    """Find out whether an address that others use for the primary leads to a known server.

    ``then`` gets the time and the INFO of the server at that address.
    """
    if (host, port) not in group.probes and len(group.probes) < PROBES_MAX:
        link = group.new_link(now_ms, host, port)
        on_reply = partial(_on_probe_reply, group, link, then)
        link.on_open = lambda: link.request("INFO", on_reply=on_reply)
        group.probes[host, port] = (link, now_ms + PROBE_MS)
        group.schedule_rules()


def run_probes(group: Group, now_ms: int) -> int:
    """Connect the pending probes and remove the expired ones. Return the next deadline."""
    at_ms = NEVER
    for address, (link, end_ms) in list(group.probes.items()):
        if now_ms >= end_ms:
            link.close()
            del group.probes[address]
        elif link.users:  # not answered yet
            at_ms = min(at_ms, link.maintain(now_ms, PROBE_MS))
    return at_ms


def _on_probe_reply(
    group: Group, link: Link, then: Callable[[int, Report], None] | None, now_ms: int, reply: Reply
) -> None:
    link.close()
    link.users.clear()
    if not isinstance(reply, bytes):
        return
    report = read(reply)
    for node in group.nodes():
        if report.run_id and node.run_id == report.run_id:
            node.aliases.add((link.ip, link.port))
    if then is not None:
        then(now_ms, report)


# Sentinels


def is_ready(group: Group, now_ms: int, hello: Hello) -> bool:
    """Return whether a hello message can be processed. If not, it waits for a DNS lookup.

    An unresolved name cannot be compared with the known members, and might duplicate one.
    """
    is_needed = hello.config_epoch > group.config_epoch
    has_primary = is_usable(group, now_ms, hello.primary_host) or not is_needed
    if is_usable(group, now_ms, hello.host) and has_primary:
        group.deferred.pop(hello.run_id, None)
        return True
    if len(group.deferred) < DEFERRED_MAX:
        group.deferred[hello.run_id] = hello
    return False


def names_unknown_address(group: Group, now_ms: int, hello: Hello) -> bool:
    """Return whether a hello names no replica as the primary of our own config epoch."""
    host, port = hello.primary_host, hello.primary_port
    is_same_epoch = hello.config_epoch == group.config_epoch
    return is_same_epoch and is_usable(group, now_ms, host) and group.find(host, port) is None


def sender_of(group: Group, now_ms: int, hello: Hello) -> Peer:
    """Return the entry of the Sentinel that has sent a hello message, added or updated as needed.

    A known ID at a new address has moved. A new ID at a known address, such as a Sentinel that has
    restarted without its file, replaces the old entry.
    """
    peer = group.peers.get(hello.run_id)
    if peer is not None and peer.is_at(hello.host, hello.port):
        peer.announced_ms = now_ms
    elif peer is None or _has_moved(group, now_ms, peer):
        peer = _add_sender(group, now_ms, hello, peer)
    peer.last_hello_ms = now_ms
    return peer


def _has_moved(group: Group, now_ms: int, peer: Peer) -> bool:
    """Return whether a peer that announces another address has given up the one that we use.

    A Sentinel with two addresses announces, on each link, the one of that link. Switching at every
    hello message would drop the requests in flight.
    """
    is_announced = now_ms - peer.announced_ms < 2 * group.shared.periods.hello_ms
    return not (is_announced and group.is_responsive(now_ms, peer))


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
        peer.reported_vote = known.reported_vote
        peer.last_hello_ms = known.last_hello_ms
    group.schedule_rules()
    return peer


def check_duplicate_id(shared: Shared, hello: Hello) -> None:
    """Warn if a message with our ID comes from an address that we have never announced.

    Redis takes it for its own, so a copied file goes unnoticed.
    """
    if not shared.duplicate_id_address and (hello.host, hello.port) not in shared.announced:
        shared.duplicate_id_address = node_name(hello.host, hello.port)
        shared.log(
            "warning",
            f"WARNING: the Sentinel at {shared.duplicate_id_address} uses the same ID as this one. "
            "They count as one voter. Remove the line 'sentinel myid' from one of the files and "
            "restart it.",
        )


def drop_self(group: Group) -> None:
    """Remove peer entries that turn out to be this Sentinel, as after copying a file."""
    for peer in list(group.peers.values()):
        if group.shared.settings.my_id in (peer.run_id, peer.link.reported_id):
            group.notify("warning", "-dup-sentinel", peer, "#this Sentinel itself")
            group.drop(peer)
            group.shared.save()
