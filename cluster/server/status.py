"""The read-only CLUSTER subcommands. Each handler returns the reply."""

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING

from pyredis.cluster.configuration import describe
from pyredis.cluster.model import slots
from pyredis.cluster.model.messages import TYPE_NAMES
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.rules.health import count_reports
from pyredis.cluster.server.admin import find, find_handshake, slot_number
from pyredis.commands.args import integer, syntax_error
from pyredis.protocol.resp import EncodedReply, Error, Replies, Reply, Verbatim, encode

if TYPE_CHECKING:
    from collections import Counter

    from pyredis.cluster.model.bus import Link
    from pyredis.cluster.model.view import Cluster

Map = dict[bytes, object]


def myid(cluster: Cluster) -> Reply:
    """Return this node's ID: CLUSTER MYID."""
    return cluster.myself.id.encode()


def myshardid(cluster: Cluster) -> Reply:
    """Return the ID of this node's shard: CLUSTER MYSHARDID."""
    return cluster.myself.shard_id.encode()


def nodes(cluster: Cluster, *, is_tls: bool = False) -> Reply:
    """Return one line for each known node and each handshake: CLUSTER NODES."""
    peers = [*cluster.nodes.values(), *cluster.handshakes.values()]
    return Verbatim(
        b"".join(describe(cluster, peer, is_tls=is_tls).encode() + b"\n" for peer in peers)
    )


def replicas(cluster: Cluster, node_id: bytes, *, is_tls: bool = False) -> Reply:
    """Return the CLUSTER NODES lines of a primary's replicas: CLUSTER REPLICAS node-id.

    Raises Error if the node is unknown, or is a replica.
    """
    if find_handshake(cluster, node_id):
        return []
    node = find(cluster, node_id)
    if node.is_replica:
        raise Error("ERR The specified node is not a master")
    return [
        describe(cluster, replica, is_tls=is_tls).encode() for replica in cluster.replicas(node)
    ]


def count_failure_reports(cluster: Cluster, node_id: bytes) -> Reply:
    """Return how many primaries report a node as failing: CLUSTER COUNT-FAILURE-REPORTS node-id."""
    if find_handshake(cluster, node_id):
        return 0
    return count_reports(cluster, find(cluster, node_id))


# Where slots and nodes are


def slot_ranges(cluster: Cluster, *, is_tls: bool = False, resp3: bool | None = None) -> Reply:
    """Return each slot range with the nodes that serve it: CLUSTER SLOTS.

    If ``resp3`` is True or False, the reply is encoded here, each shard only once, because there
    can be 16,384 ranges. None returns plain values, which scripts need.
    """
    found: dict[KnownNode, list[Reply]] = {
        owner: [
            _slots_entry(cluster, node, is_tls=is_tls)
            for node in (owner, *cluster.replicas(owner))
            if node is owner or (node.health is not Health.FAIL and offset(cluster, node))
        ]
        for owner in cluster.voters()
    }
    if resp3 is None:
        return sorted([*run, *found[owner]] for owner in found for run in slots.ranges(owner.slots))
    by_first = {}
    for owner, members in found.items():
        head = b"*%d\r\n" % (2 + len(members))
        tail = encode(Replies(members), resp3=resp3)
        for first, bounds in owner.render_slots(_encoded_runs):
            by_first[first] = head + bounds + tail
    return EncodedReply(
        [b"*%d\r\n" % len(by_first), b"".join([by_first[at] for at in sorted(by_first)])]
    )


def _encoded_runs(owned: int) -> list[tuple[int, bytes]]:
    """Return for each slot range its first slot, and its bounds encoded as RESP integers."""
    return [(first, b":%d\r\n:%d\r\n" % (first, last)) for first, last in slots.ranges(owned)]


def _bounds(owned: int) -> list[int]:
    return [bound for run in slots.ranges(owned) for bound in run]


def _encoded_bounds(owned: int) -> EncodedReply:
    return EncodedReply([encode(_bounds(owned))])


def _slots_entry(cluster: Cluster, node: KnownNode, *, is_tls: bool) -> Reply:
    """Return a node's entry in CLUSTER SLOTS: endpoint, port, ID, and a map of other addresses."""
    kind = cluster.settings.cluster_preferred_endpoint_type
    more = {}
    name = cluster.hostname(node)
    if kind != "ip":
        more[b"ip"] = node.host.encode()
    if kind != "hostname" and name:
        more[b"hostname"] = name.encode()
    endpoint = cluster.endpoint(node)
    port = cluster.client_port(node, is_tls=is_tls)
    return [None if endpoint is None else endpoint.encode(), port, node.id.encode(), more]


def offset(cluster: Cluster, node: KnownNode) -> int:
    """Return a node's replication offset, as last reported if it is another node."""
    return cluster.server.offset() if node is cluster.myself else node.offset


def shards(cluster: Cluster, *, is_encoded: bool = False) -> Reply:
    """Return each shard with its slots and nodes: CLUSTER SHARDS.

    With ``is_encoded`` the slots are already encoded as RESP, which scripts cannot use.
    """
    # A primary without slots is listed with the node that has replaced it: same shard id.
    serving = {node.shard_id: node for node in cluster.voters() if node.shard_id}
    found: dict[KnownNode, list[KnownNode]] = {}
    for node in sorted(cluster.nodes.values(), key=lambda node: (not node.slots, node.is_replica)):
        primary = node.shard
        if not primary.slots and primary.shard_id:
            primary = serving.setdefault(primary.shard_id, primary)
        found.setdefault(primary, []).append(node)
    return [
        {
            b"slots": primary.render_slots(_encoded_bounds)
            if is_encoded
            else _bounds(primary.slots),
            b"nodes": [_shard_member(cluster, node) for node in members],
        }
        for primary, members in found.items()
    ]


def _shard_member(cluster: Cluster, node: KnownNode) -> Map:
    if node is cluster.myself:
        port, tls_port, _ = cluster.ports()
    else:
        port, tls_port = node.port, node.other_port
    if cluster.settings.tls_cluster:  # The first port of a node is then its TLS port.
        port, tls_port = tls_port, port
    data_offset = offset(cluster, node)
    health = b"online"
    if node.health is Health.FAIL:
        health = b"fail"
    elif node.is_replica and not data_offset:
        health = b"loading"
    found: Map = {b"id": node.id.encode()}
    if port:
        found[b"port"] = port
    if tls_port:
        found[b"tls-port"] = tls_port
    found[b"ip"] = node.host.encode()
    found[b"endpoint"] = (cluster.endpoint(node) or "").encode()
    if name := cluster.hostname(node):
        found[b"hostname"] = name.encode()
    found[b"role"] = b"replica" if node.is_replica else b"master"
    found[b"replication-offset"] = data_offset
    found[b"health"] = health
    return found


# The state


def info(cluster: Cluster, migration: Mapping[str, int] = MappingProxyType({})) -> Verbatim:
    """Return the cluster state, slot counts, epochs and counters: CLUSTER INFO.

    ``migration`` has the fields about atomic slot migration, without their common prefix.
    """
    by_health = dict.fromkeys(Health, 0)
    for node in cluster.voters():
        by_health[node.health] += node.slots.bit_count()
    sent, received = cluster.bus.sent, cluster.bus.received
    lines = [
        f"cluster_state:{'ok' if cluster.is_ok else 'fail'}",
        f"cluster_slots_assigned:{cluster.table.owned.bit_count()}",
        f"cluster_slots_ok:{by_health[Health.OK]}",
        f"cluster_slots_pfail:{by_health[Health.PFAIL]}",
        f"cluster_slots_fail:{by_health[Health.FAIL]}",
        f"cluster_known_nodes:{len(cluster.nodes) + len(cluster.handshakes)}",
        f"cluster_size:{len(cluster.voters())}",
        f"cluster_current_epoch:{cluster.current_epoch}",
        f"cluster_my_epoch:{cluster.myself.shard.config_epoch}",
        *_counts(sent, "sent"),
        *_counts(received, "received"),
        f"total_cluster_links_buffer_limit_exceeded:{cluster.bus.overflows}",
        *(f"cluster_slot_migration_{name}:{value}" for name, value in migration.items()),
    ]
    return Verbatim("".join(line + "\r\n" for line in lines).encode())


def _counts(counter: Counter[int], word: str) -> list[str]:
    lines = [
        f"cluster_stats_messages_{name}_{word}:{counter[kind]}"
        for kind, name in enumerate(TYPE_NAMES)
        if counter[kind]
    ]
    return [*lines, f"cluster_stats_messages_{word}:{sum(counter.values())}"]


def links(cluster: Cluster) -> Reply:
    """Return the inbound and outbound bus links to known nodes: CLUSTER LINKS."""
    found = []
    for node in cluster.nodes.values():
        if node.link is not None:
            found.append(_link(cluster, b"to", node, node.link))
        if node.inbound is not None:
            found.append(_link(cluster, b"from", node, node.inbound))
    return found


def _link(cluster: Cluster, direction: bytes, node: KnownNode, link: Link) -> Map:
    allocated, used = cluster.server.send_buffer(link.number)
    return {
        b"direction": direction,
        b"node": node.id.encode(),
        b"create-time": link.created_wall_ms,
        b"events": b"rw" if used else b"r",
        b"send-buffer-allocated": allocated,
        b"send-buffer-used": used,
    }


# Keys by slot


def counted_slot(text: bytes) -> int:
    """Parse the argument of CLUSTER COUNTKEYSINSLOT. Raises Error for an invalid slot."""
    slot = integer(text)
    if not 0 <= slot < slots.SLOTS:
        raise Error("ERR Invalid slot")
    return slot


def getkeysinslot(cluster: Cluster, slot_text: bytes, count_text: bytes) -> Reply:
    """Return local keys of a slot: CLUSTER GETKEYSINSLOT slot count.

    Raises Error for an invalid slot or count.
    """
    slot = integer(slot_text)
    count = integer(count_text)
    if not 0 <= slot < slots.SLOTS or count < 0:
        raise Error("ERR Invalid slot or number of keys")
    return cluster.server.keys_in_slot(slot, count)


Metrics = Mapping[bytes, Callable[[int], int]]


def slot_stats(
    cluster: Cluster, *arguments: bytes, measured: Metrics = MappingProxyType({})
) -> Reply:
    """Return statistics for the slots of this shard: CLUSTER SLOT-STATS.

    The arguments are SLOTSRANGE start-slot end-slot, or ORDERBY metric [LIMIT n] [ASC|DESC]. The
    metrics are KEY-COUNT and those in ``measured``.

    Raises Error for invalid arguments.
    """
    metrics: Metrics = {b"key-count": cluster.server.count_keys, **measured}
    word = arguments[0].upper()
    if word == b"SLOTSRANGE" and len(arguments) == 3:
        first, last = slot_number(arguments[1]), slot_number(arguments[2])
        if first > last:
            raise Error(f"ERR Start slot number {first} is greater than end slot number {last}")
        return _stats(metrics, list(slots.members(slots.span(first, last) & _own_slots(cluster))))
    if word == b"ORDERBY" and len(arguments) >= 2:
        metric = metrics.get(arguments[1].lower())
        if metric is None:
            raise Error("ERR Unrecognized sort metric for ORDERBY.")
        limit, is_ascending = _order(arguments)
        # The sort is stable, so slots with equal values stay in ascending order.
        chosen = sorted(slots.members(_own_slots(cluster)), key=metric, reverse=not is_ascending)
        return _stats(metrics, chosen[:limit])
    raise Error(
        "ERR unknown subcommand or wrong number of arguments for 'SLOT-STATS'. Try CLUSTER HELP."
    )


def _own_slots(cluster: Cluster) -> int:
    return cluster.myself.shard.slots


def _stats(metrics: Metrics, chosen: list[int]) -> Reply:
    return [[slot, {name: metric(slot) for name, metric in metrics.items()}] for slot in chosen]


def _order(arguments: tuple[bytes, ...]) -> tuple[int, bool]:
    """Parse the arguments of ORDERBY into ``(limit, is_ascending)``."""
    limit = None
    is_ascending = None
    rest = list(arguments[2:])
    while rest:
        word = rest.pop(0).upper()
        if word == b"LIMIT" and rest:
            if limit is not None:
                raise Error("ERR Multiple filters of the same type are disallowed.")
            error = "ERR Limit has to lie in between 1 and 16384 (maximum number of slots)."
            limit = integer(rest.pop(0), error)
            if not 1 <= limit <= slots.SLOTS:
                raise Error(error)
        elif word in (b"ASC", b"DESC"):
            if is_ascending is not None:
                raise Error("ERR Multiple filters of the same type are disallowed.")
            is_ascending = word == b"ASC"
        else:
            syntax_error()
    return limit or slots.SLOTS, bool(is_ascending)
