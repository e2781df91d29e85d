"""``addresses``: follow the server, not its address.

**In Redis** a server is its address. Container platforms give a dead replica's address to any new
server, and Sentinel makes that one a replica, which erases its data. And a Sentinel that knows the
primary by an IP address that has changed names the old one until the next failover. Scenario:
``addresses.txt``.

**Here** a new process at a replica's address is left alone if nothing links it to the group and
something speaks against it. An unreachable primary is followed to the address that a peer gives for
it, if the server there proves to be the same.

**The price:** a former primary that restarts during a DNS outage is demoted only afterwards.
"""

from functools import partial

from pyredis.base.timers import NEVER
from pyredis.sentinel import toolkit
from pyredis.sentinel.model import identity
from pyredis.sentinel.model.attachment import Extension
from pyredis.sentinel.model.events import Ineligibility, SwitchReason
from pyredis.sentinel.model.failover import Selection
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.histories import follows_external, shares_history
from pyredis.sentinel.model.info import Report
from pyredis.sentinel.model.instances import MonitoredNode
from pyredis.sentinel.model.messages import Hello
from pyredis.sentinel.rules.hello import switch_primary


class Addresses(Extension):
    """The checks of who answers at one group's addresses."""

    name = "addresses"

    def act(self, now_ms: int) -> int:
        for node in self.group.nodes():  # a new connection may lead to a new process
            toolkit.refresh(self.group, now_ms, node)
        return NEVER

    def admits(self, node: MonitoredNode) -> bool:
        # An unrelated server's Sentinels may use our group's name. If hello messages were exchanged
        # with them, both groups would adopt one primary, and the other's data would be erased.
        is_suspect = self.group.shared.names.has_failed(node.host) and not node.has_reported(0)
        return not is_suspect and not is_unrelated(self.group, node)

    def revise(self, now_ms: int, selection: Selection) -> None:
        primary = self.group.primary
        for node in self.group.replicas.values():
            if is_unrelated(self.group, node):
                selection.exclude(node, Ineligibility.UNRELATED)
            elif primary.report.is_primary and node.is_same(primary):
                selection.exclude(node, Ineligibility.IS_PRIMARY)

    def on_hello(self, now_ms: int, hello: Hello) -> None:
        # One config epoch has one primary, so another address for it may be its new one.
        group = self.group
        address = (hello.primary_host, hello.primary_port)
        is_new = group.primary.is_down and not _is_primary_address(group, *address)
        if is_new and identity.names_unknown_address(group, now_ms, hello):
            identity.probe(group, now_ms, *address, partial(self._on_probe, hello))

    def _on_probe(self, hello: Hello, now_ms: int, report: Report) -> None:
        group = self.group
        address = (hello.primary_host, hello.primary_port)
        if identity.names_unknown_address(group, now_ms, hello) and _has_moved(group, report):
            group.primary.aliases.clear()
            new = group.new_node(now_ms, *address)
            switch_primary(group, now_ms, new, group.config_epoch, SwitchReason.PRIMARY_MOVED)


def is_unrelated(group: Group, node: MonitoredNode) -> bool:
    """Return whether an unrelated server seems to have taken over a replica's address.

    Nothing links such a server to this group, and either the host name that led to its address
    no longer resolves, or its replication ID belongs to another group.
    """
    report = node.report
    if node is group.primary or node.has_shared_history or not (report.replids and group.replids):
        return False
    if shares_history(group, node) or (report.primary_host and not follows_external(group, node)):
        return False
    return group.shared.names.has_failed(node.host) or any(
        shares_history(other, node) and set(other.replids).isdisjoint(group.replids)
        for other in group.shared.groups
    )


def _has_moved(group: Group, report: Report) -> bool:
    """Return whether an INFO from another address is that of our unreachable primary.

    It has the same run ID, or all replicas that are up replicate from it. A peer's claim is not
    enough: the primary of another deployment would overwrite the group's data.
    """
    old = group.primary
    if not report.is_primary or not old.is_down or old.link.is_open or group.failover.is_active:
        return False
    followed = {
        replica.report.replids[:1] for replica in group.replicas.values() if not replica.is_down
    }
    is_followed = bool(report.replids) and followed == {report.replids[:1]}
    return is_followed or (bool(report.run_id) and report.run_id == old.run_id)


def _is_primary_address(group: Group, host: str, port: int) -> bool:
    """Return whether this is the address at which we connect to the primary, not an alias."""
    addresses, primary = group.shared.names.addresses, group.primary
    is_host = host == primary.host or any(ip in addresses(primary.host) for ip in addresses(host))
    return is_host and port == primary.port
