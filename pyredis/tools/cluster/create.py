"""``pyredis cluster create``: joins empty nodes into a cluster.

The plan depends only on the arguments, and every step is skipped if it has been done. So the same
command completes an interrupted creation, and changes nothing in a finished cluster.
"""

from __future__ import annotations

import socket
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from ipaddress import ip_address
from typing import Final

from pyredis.cluster.model.slots import describe, span
from pyredis.local.cluster import is_converged
from pyredis.local.waiting import WaitTimeoutError, wait_until
from pyredis.protocol.client.blocking import Client, Target, TransportError
from pyredis.protocol.nodes import SLOTS, divide_slots
from pyredis.tools.cluster.views import View, read_view, uncovered
from pyredis.tools.console import ToolError, confirm, format_table

MIN_SHARDS: Final = 3  # with fewer primaries, the loss of one leaves no majority for a failover
POLL_S: Final = 0.2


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
        primary = shard[min(range(len(shard)), key=[ranks[hosts[n]] for n in shard].__getitem__)]
        shard.sort(key=primary.__ne__)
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
        self.ip = _resolve(client.target.host)
        self.slots = (0, -1)  # the first and last slot of a primary
        self.primary: _Node | None = None

    def read_view(self) -> View:
        return read_view(self.client.call("CLUSTER", "NODES").decode("utf-8", "replace"))

    def follows_plan(self) -> bool:
        """Return whether the node is empty, or already has its planned slots or primary."""
        own = self.view.myself
        if self.primary is not None:
            return not own.slots and own.primary_id in ("", self.primary.id)
        return not own.primary_id and own.slots in (0, span(*self.slots))


def create(targets: Sequence[Target], replicas: int, yes: bool, timeout_s: float) -> int:
    """Create a cluster, and return the exit status. Raises ToolError or ClientError.

    ``timeout_s`` limits each wait: for a node to start, and for the nodes to agree.
    """
    place([target.host for target in targets], replicas)  # reject a wrong count before any wait
    with ExitStack() as stack:
        nodes = [_Node(stack.enter_context(_connect(each, timeout_s))) for each in targets]
        _check_unused(nodes)
        shards = [[nodes[n] for n in shard] for shard in place([n.ip for n in nodes], replicas)]
        for (primary, *others), slots in zip(shards, divide_slots(len(shards)), strict=True):
            primary.slots = slots
            for node in others:
                node.primary = primary
        if changed := next((node for node in nodes if not node.follows_plan()), None):
            views = [node.view for node in nodes]
            if uncovered(views) or any(len(view.lines) < len(nodes) for view in views):
                raise ToolError(f"{changed.name} already has other slots or another primary.")
            print("These nodes already form a cluster. Nothing was changed.")
            return 0
        _show(shards)
        if not confirm("Create this cluster?", yes):
            return 1
        _join(nodes, [shard[0] for shard in shards], timeout_s)
    print(f"The cluster is ready: {len(shards)} shards, all {SLOTS} slots covered.")
    return 0


def _resolve(host: str) -> str:
    """Return an IP address of a host; IPv4 if it has both kinds."""
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError as error:
        raise ToolError(f"Cannot resolve {host}: {error.strerror}") from error
    return str(min(found, key=lambda each: each[0] != socket.AF_INET)[4][0])


def _connect(target: Target, timeout_s: float) -> Client:
    """Connect to a node that may still be starting, or loading its data. Raises ClientError."""
    deadline_s = time.monotonic() + timeout_s
    is_first = True
    while True:
        try:
            client = Client(target)
            break
        except TransportError as error:
            is_absent = isinstance(error.__cause__, (ConnectionRefusedError, socket.gaierror))
            if not is_absent or time.monotonic() > deadline_s:
                raise
            if is_first:
                print(f"{error}. Trying for up to {timeout_s:g} seconds.", flush=True)
        is_first = False
        time.sleep(POLL_S)
    while str(client.request("PING")).startswith("LOADING") and time.monotonic() < deadline_s:
        time.sleep(POLL_S)
    return client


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
        rows.append((describe(span(*primary.slots)), primary.name, names))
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
    # Distinct epochs spare the nodes a round of collision resolution.
    for epoch, node in enumerate([*primaries, *(n for n in nodes if n.primary)], 1):
        own = node.view.myself
        if len(node.view.lines) == 1 and not own.config_epoch:
            node.client.call("CLUSTER", "SET-CONFIG-EPOCH", epoch)
        if node.primary is None and not own.slots:
            node.client.call("CLUSTER", "ADDSLOTSRANGE", *node.slots)
    for sender, receiver in introductions([node.ip for node in nodes]):
        node, other = nodes[sender], nodes[receiver]
        if other.id not in node.view.lines:
            own = other.view.myself
            node.client.call("CLUSTER", "MEET", other.ip, own.port, own.bus_port)
    ids = {node.id for node in nodes}
    wait_for(
        lambda: all(node.read_view().lines.keys() == ids for node in nodes),
        timeout_s,
        "all nodes know each other. Can they reach each other's cluster bus ports?",
    )
    for node in nodes:
        if node.primary is not None and not node.view.myself.primary_id:
            node.client.call("CLUSTER", "REPLICATE", node.primary.id)
    wait_for(
        lambda: is_converged([node.client for node in nodes]),
        timeout_s,
        "all nodes agree and the replicas are in sync. Is masterauth set, if there is a password?",
    )


def wait_for(condition: Callable[[], bool], timeout_s: float, what: str) -> None:
    """Poll until ``condition`` holds. Raises ToolError, with ``what`` as the condition."""
    try:
        wait_until(condition, timeout_s, what, POLL_S)
    except WaitTimeoutError as error:
        raise ToolError(str(error)) from error
