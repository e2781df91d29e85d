"""One entry for each server, however its address is spelled.

A server is identified by its run ID and by its resolved, normalised address (``Instance.is_at``).
A group that listed one server twice would promote one entry and make the other replicate from
it, which leaves the group without a primary. A Sentinel that is listed twice would vote twice.

Duplicates are prevented where possible and merged otherwise:

- A name that another server announces is admitted only after its lookup (``is_usable``).
- Two entries of a data node are merged when a lookup or an INFO shows that they are one server.
  The entry that remains keeps the other address as an alias, and is replaced if only that works.
- A peer or a replica may know the primary by an address that no lookup connects with ours, for
  example that of a second network interface. That address is asked for its run ID (``probe``).
- If the primary is unreachable, and proves to be at the address that a peer gives for the same
  config epoch, the group switches to that address.
- A link to a Sentinel asks for the Sentinel's ID before anything else (``links.py``). An entry that
  leads to this Sentinel itself is removed. One that leads to a different Sentinel stays
  disconnected and counts as a voter, until a hello message corrects it.

Differs from Redis: Redis identifies data nodes by address only.
"""

from __future__ import annotations

from functools import partial
from itertools import combinations
from typing import TYPE_CHECKING, Final

from pyredis.base.timers import NEVER
from pyredis.sentinel.model.events import ReplicaAdded, SwitchReason
from pyredis.sentinel.model.info import Report, read
from pyredis.sentinel.model.names import is_ip
from pyredis.sentinel.rules.switch import switch_primary

if TYPE_CHECKING:
    from pyredis.protocol.client.replies import Reply
    from pyredis.sentinel.model.group import Group
    from pyredis.sentinel.model.instances import Node
    from pyredis.sentinel.model.links import Link

PROBES_MAX: Final = 8  # for each group
PROBE_MS: Final = 10_000  # lifetime of a probe, and so the time between two probes of one address


def is_usable(group: Group, now_ms: int, host: str) -> bool:
    """Return whether a host that another server has announced can be used now.

    Starts the lookup of a name; the rules run again when it ends. Without ``resolve-hostnames`` the
    configuration file can hold addresses only, so a name without an address is not admitted.
    """
    shared = group.shared
    if not shared.names.request(now_ms, host, (group,)):
        return False
    # Differs from Redis: Redis ignores every announced name unless resolve-hostnames is on.
    return shared.settings.resolve_hostnames or bool(shared.names.addresses(host))


def discover(group: Group, now_ms: int) -> None:
    """Add the replicas that the primary lists in its last INFO."""
    for host, port in group.primary.report.replicas:
        if (known := group.find(host, port)) is not None and known.is_down:
            known.aliases.clear()  # it may still be reachable at the address that is listed
        if is_usable(group, now_ms, host) and (replica := group.add_replica(now_ms, host, port)):
            group.shared.save_soon()
            group.emit(ReplicaAdded(group.name, group.as_member(replica)))
            group.schedule_rules()


def merge(group: Group) -> None:
    """Remove the entries of data nodes that duplicate another entry."""
    for first, second in combinations(group.nodes(), 2):
        # A last known address may belong to another server by now, so it proves nothing.
        if first.is_same(second) and all(
            group.shared.names.is_confirmed(each.host) for each in (first, second)
        ):
            kept, duplicate = sorted((first, second), key=partial(_rank, group))
            if duplicate is group.failover.target or _may_be_stale(group, kept, duplicate):
                continue
            group.notify("notice", "-dup-slave", duplicate, f"#same server as {kept.name}")
            kept.aliases |= {(duplicate.ip, duplicate.port), *duplicate.aliases}
            if group.old_primary is duplicate:
                group.old_primary = None if kept is group.primary else kept
            group.drop(duplicate)
            group.shared.save_soon()
            group.schedule_rules()
            merge(group)
            return


def _may_be_stale(group: Group, kept: Node, duplicate: Node) -> bool:
    """Return whether the address of a dead primary may have passed to one of its replicas.

    A DNS cache then leads both names to the replica. Its entry is needed for the failover, and the
    old primary's entry for the demotion when that server returns at a new address.
    """
    if kept is group.primary and not kept.report.is_primary:
        return True
    is_name = not is_ip(duplicate.host)
    return duplicate.was_primary and is_name and duplicate.ip == kept.ip


def _rank(group: Group, node: Node) -> tuple[bool, ...]:
    """Return the sort key for two entries of one server: the smaller one is kept."""
    return (
        node is not group.primary,
        node is not group.failover.target,
        not node.writes_paused,
        node.is_down or not node.link.is_open,
        not node.was_primary,  # clients have been using this address
        (node.host, node.port) not in group.primary.report.replicas,  # it announces this one
    )


def probe(group: Group, now_ms: int, host: str, port: int, epoch: int | None = None) -> None:
    """Find out whether an address that others use for the primary leads to a known server.

    With ``epoch``, a peer names it as the primary of that config epoch while ours is down.
    """
    if (host, port) not in group.probes and len(group.probes) < PROBES_MAX:
        link = group.new_link(now_ms, host, port)
        sections = ("server",) if epoch is None else ()
        link.on_open = lambda: link.request(
            "INFO", *sections, on_reply=partial(_on_probe_reply, group, link, epoch)
        )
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


def _on_probe_reply(group: Group, link: Link, epoch: int | None, now_ms: int, reply: Reply) -> None:
    link.close()
    link.users.clear()
    if not isinstance(reply, bytes):
        return
    report, old = read(reply), group.primary
    for node in group.nodes():
        if report.run_id and node.run_id == report.run_id:
            node.aliases.add((link.ip, link.port))
    is_unknown = group.find(link.host, link.port) is None
    if epoch == group.config_epoch and is_unknown and _has_moved(group, report):
        # Differs from Redis: Redis keeps the old address until the next failover, which may never
        # come, because the peers that know the primary by name see it up.
        old.aliases.clear()
        switch_primary(group, now_ms, link.host, link.port, epoch, SwitchReason.PRIMARY_MOVED)


def _has_moved(group: Group, report: Report) -> bool:
    """Return whether an INFO from another address is that of our unreachable primary.

    It has the same run ID, or all replicas that are up replicate from it. A peer's claim is not
    enough: the primary of another deployment would overwrite the group's data.
    """
    old = group.primary
    if not report.is_primary or not old.is_down or old.link.is_open or group.failover.is_active:
        return False
    followed = {each.report.replids[:1] for each in group.replicas.values() if not each.is_down}
    is_followed = bool(report.replids) and followed == {report.replids[:1]}
    return is_followed or (bool(report.run_id) and report.run_id == old.run_id)


def is_primary_address(group: Group, host: str, port: int) -> bool:
    """Return whether this is the address at which we connect to the primary, not an alias."""
    addresses, primary = group.shared.names.addresses, group.primary
    is_host = host == primary.host or any(ip in addresses(primary.host) for ip in addresses(host))
    return is_host and port == primary.port


def drop_self(group: Group) -> None:
    """Remove peer entries that turn out to be this Sentinel, as after copying a file."""
    for peer in list(group.peers.values()):
        if group.shared.settings.my_id in (peer.run_id, peer.link.reported_id):
            group.notify("warning", "-dup-sentinel", peer, "#this Sentinel itself")
            group.drop(peer)
            group.shared.save()
