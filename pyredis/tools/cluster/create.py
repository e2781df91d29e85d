"""``pyredis cluster create``: joins empty nodes into a cluster.

The plan depends only on the arguments, and every step is skipped if it has been done. So the same
command completes an interrupted creation, and changes nothing in a finished cluster. If nodes of
that cluster have lost their files, it adds them again as replicas.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from ipaddress import ip_address
from typing import Final

from pyredis.cluster.model.slots import describe, of
from pyredis.local.cluster import is_converged
from pyredis.protocol.client.blocking import Client, Target
from pyredis.protocol.nodes import SLOTS
from pyredis.tools.cluster.inspector import Inspector
from pyredis.tools.cluster.joining import connect, resolve, wait_for, wait_until_met
from pyredis.tools.cluster.members import add_node, forget_everywhere, wait_for_failover
from pyredis.tools.cluster.views import View, read_view, uncovered
from pyredis.tools.console import ToolError, confirm, format_table, reading_replies

MIN_SHARDS: Final = 3  # with fewer primaries, the loss of one leaves no majority for a failover


def place(hosts: Sequence[str], replicas: int) -> list[list[int]]:
    """Divide nodes into shards. Return each shard's indexes into ``hosts``, the primary first.

    The nodes are sorted by host and dealt to the shards in turn. So two nodes of one host share a
    shard only if the host has more nodes than there are shards. Raises ToolError for a wrong count.
    """
    count, rest = divmod(len(hosts), replicas + 1)
    if rest or not MIN_SHARDS <= count <= SLOTS:
        raise ToolError(
            f"With --replicas {replicas}, the number of nodes must be a multiple of {replicas + 1} "
            f"and at least {MIN_SHARDS * (replicas + 1)}, but it is {len(hosts)}."
        )
    order = sorted(range(len(hosts)), key=lambda node: hosts.index(hosts[node]))
    shards = [order[first::count] for first in range(count)]
    primaries: Counter[str] = Counter()
    remaining = Counter(hosts)
    for shard in shards:
        copies = Counter(hosts[node] for node in shard)
        # Prefer a host without a replica of this shard, then one with few primaries, then one that
        # has few later chances to get a primary.
        ranks = {host: (copies[host], primaries[host], remaining[host]) for host in copies}
        primary = min(shard, key=lambda node: ranks[hosts[node]])
        shard.remove(primary)
        shard.insert(0, primary)
        primaries[hosts[primary]] += 1
        remaining -= copies
    return shards


class _Node:
    """A future member: its connection, its state at the start, and its place in the plan."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.name = client.target.name
        self.view = self.read_view()
        self.id = self.view.myself.id
        # CLUSTER MEET takes no host names.
        self.ip = resolve(client.target.host)
        self.slots = range(0)  # those of a primary
        self.primary: _Node | None = None

    def read_view(self) -> View:
        with reading_replies(self.name):
            return read_view(self.client.call("CLUSTER", "NODES").decode("utf-8", "replace"))

    def follows_plan(self) -> bool:
        """Return whether the node is empty, or already has its planned slots or primary."""
        own = self.view.myself
        if self.primary is not None:
            return not own.slots and own.primary_id in ("", self.primary.id)
        return not own.primary_id and own.slots in (0, of(self.slots))


def create(targets: Sequence[Target], replicas: int, timeout_s: float, *, yes: bool) -> int:
    """Create a cluster, and return the exit status. Raises ToolError or ClientError.

    ``timeout_s`` limits each wait: for a node to start, and for the nodes to agree.
    """
    place([target.host for target in targets], replicas)  # reject a wrong count before any wait
    with ExitStack() as stack:
        nodes = [_Node(stack.enter_context(connect(each, timeout_s))) for each in targets]
        if lost := _lost_ids(nodes):
            return _repair(nodes, lost, timeout_s, yes=yes)
        _check_unused(nodes)
        shards = _plan(nodes, replicas)
        if changed := next((node for node in nodes if not node.follows_plan()), None):
            views = [node.view for node in nodes]
            if uncovered(views) or any(len(view.lines) < len(nodes) for view in views):
                raise ToolError(f"{changed.name} already has other slots or another primary.")
            print("These nodes already form a cluster. Nothing was changed.")
            return 0
        _show(shards)
        if not confirm("Create this cluster?", yes=yes):
            return 1
        _join(nodes, [shard[0] for shard in shards], timeout_s)
    print(f"The cluster is ready: {len(shards)} shards, all {SLOTS} slots covered.")
    return 0


def _plan(nodes: Sequence[_Node], replicas: int) -> list[list[_Node]]:
    """Give each node its slots or its primary. Return the shards, each with its primary first."""
    placement = place([node.ip for node in nodes], replicas)
    shards = [[nodes[index] for index in indexes] for indexes in placement]
    share = SLOTS / len(shards)
    for number, (primary, *others) in enumerate(shards):
        # Rounding gives the ranges of redis-cli, which the tests of client libraries expect.
        primary.slots = range(round(number * share), round((number + 1) * share))
        for node in others:
            node.primary = primary
    return shards


def _lost_ids(nodes: Sequence[_Node]) -> set[str]:
    """Return the IDs that listed nodes had before they lost their files.

    Such a node knows no other, and the others know a member that is not listed. If the numbers of
    these two kinds differ, there is another explanation, and the result is empty.
    """
    alone = {node.id for node in nodes if len(node.view.lines) == 1}
    lines = [line for node in nodes for line in node.view.lines.values()]
    known = {line.id for line in lines if "handshake" not in line.flags}
    strangers = known - {node.id for node in nodes}
    return strangers if len(strangers) == len(alone) else set()


def _repair(nodes: Sequence[_Node], lost: set[str], timeout_s: float, *, yes: bool) -> int:
    entry = next(node.client.target for node in nodes if len(node.view.lines) > 1)
    alone = [node for node in nodes if len(node.view.lines) == 1]
    with closing(Inspector(entry)) as inspector:
        if running := [view.myself for view in inspector.views if view.myself.id in lost]:
            raise ToolError(f"{entry.name} is already in a cluster with {running[0].address}.")
        names = ", ".join(node.name for node in alone)
        if not confirm(f"Add {names} again, in place of {', '.join(sorted(lost))}?", yes=yes):
            return 1
        for line in inspector.absent():
            if line.id in lost:
                wait_for_failover(inspector, line, timeout_s)
                forget_everywhere(inspector, line)
    for node in alone:
        add_node(entry, node.client.target, timeout_s, yes=True)
    return 0


def _check_unused(nodes: Sequence[_Node]) -> None:
    """Raise ToolError if a node is listed twice, knows a stranger, or has keys but no slots."""
    by_id = {node.id: node for node in nodes}
    for node in nodes:
        if by_id[node.id] is not node:
            raise ToolError(f"{node.name} and {by_id[node.id].name} are the same node.")
        for line in node.view.lines.values():
            if line.id not in by_id and "handshake" not in line.flags:
                raise ToolError(f"{node.name} is already in a cluster with {line.address}.")
        if len(node.view.lines) == 1 and node.client.call("DBSIZE"):
            raise ToolError(f"{node.name} has keys; a new cluster needs empty nodes.")


def _show(shards: Sequence[Sequence[_Node]]) -> None:
    rows = [("slots", "primary", "replicas")]
    for primary, *others in shards:
        names = " ".join(node.name for node in others) or "none"
        rows.append((describe(of(primary.slots)), primary.name, names))
    print(format_table(rows, "<<<"))
    exposed = [first.name for first, *others in shards if any(n.ip == first.ip for n in others)]
    if exposed:
        print(f"Warning: too few hosts. A replica is on its primary's host: {', '.join(exposed)}")


def introductions(ips: Sequence[str]) -> Iterator[tuple[int, int]]:
    """Yield, for each pair of nodes, the index of the one that sends MEET and that of the other.

    Introducing every pair is faster than waiting for gossip. A node that this program reaches at a
    loopback address is the sender, since that address means something else on other hosts.
    """
    is_loopback = [ip_address(ip).is_loopback for ip in ips]
    for later in range(len(ips)):
        for earlier in range(later):
            is_reversed = is_loopback[earlier] and not is_loopback[later]
            yield (earlier, later) if is_reversed else (later, earlier)


def _join(nodes: Sequence[_Node], primaries: Sequence[_Node], timeout_s: float) -> None:
    replicas = [node for node in nodes if node.primary]
    # Distinct epochs spare the nodes a round of collision resolution.
    for epoch, node in enumerate([*primaries, *replicas], 1):
        own = node.view.myself
        if len(node.view.lines) == 1 and not own.config_epoch:
            node.client.call("CLUSTER", "SET-CONFIG-EPOCH", epoch)
        if node.primary is None and not own.slots:
            node.client.call("CLUSTER", "ADDSLOTSRANGE", node.slots[0], node.slots[-1])
    for sender, receiver in introductions([node.ip for node in nodes]):
        node = nodes[sender]
        other = nodes[receiver]
        if other.id not in node.view.lines:
            own = other.view.myself
            node.client.call("CLUSTER", "MEET", other.ip, own.port, own.bus_port)
    ids = {node.id for node in nodes}
    wait_until_met(
        lambda: all(node.read_view().lines.keys() == ids for node in nodes),
        [node.client for node in nodes],
        timeout_s,
    )
    for node in nodes:
        if node.primary is not None and not node.view.myself.primary_id:
            node.client.call("CLUSTER", "REPLICATE", node.primary.id)
    wait_for(
        lambda: is_converged([node.client for node in nodes]),
        timeout_s,
        "all nodes agree and the replicas are in sync. Is masterauth set, if there is a password?",
    )
