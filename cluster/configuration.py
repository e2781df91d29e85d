"""``nodes.conf``: the cluster state that a node keeps across restarts.

    id host:port@busport,hostname,more flags primary ping pong epoch link slots
    vars currentEpoch 7 lastVoteEpoch 6

There is one line per node, as in CLUSTER NODES, with extra fields after the host name. The format
is that of Redis, so either server can start from the other's file. It is not meant to be edited.

Votes and epochs must not be lost; the rest could be learned again.
"""

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import messages, slots
from pyredis.cluster.model.actions import DropKeys, ReplicateFrom
from pyredis.cluster.model.nodes import Handshake, Health, KnownNode, Peer
from pyredis.cluster.model.packets import EPOCH_END
from pyredis.cluster.rules import epochs, gossip, health, members
from pyredis.protocol.nodes import BUS_PORT_OFFSET

if TYPE_CHECKING:
    from pyredis.cluster.model.view import Cluster

SECRET_VARIABLE: Final = "internalSecret"
_ADDRESS: Final = re.compile(r"(.*):(\d{1,5})(?:@(\d{1,5}))?")
_EPOCH_MAX: Final = EPOCH_END - 1  # the limits of the fields in a packet
_PORT_MAX: Final = 65535
_OPEN_SLOT: Final = re.compile(r"\[(\d{1,5})-([<>])-([0-9a-z]{40})\]")
_FLAGS: Final = {
    "myself": 0,
    "master": messages.PRIMARY,
    "slave": messages.REPLICA,
    "fail?": messages.PFAIL,
    "fail": messages.FAILED,
    "handshake": messages.HANDSHAKE,
    "noaddr": messages.NOADDR,
    "nofailover": messages.NOFAILOVER,
    "noflags": 0,
}


class ConfigurationError(ValueError):
    """``nodes.conf`` is invalid. The message says where and why."""


# Writing


def write(cluster: Cluster) -> str:
    """Return the text of ``nodes.conf`` for the current view."""
    lines = [describe(cluster, node, is_file=True) for node in cluster.nodes.values()]
    lines.append(
        f"vars currentEpoch {cluster.current_epoch} lastVoteEpoch {cluster.last_vote_epoch}"
    )
    # Only pyredis has the further variables. Redis logs and skips them when it reads the file.
    bitmaps = {"transitSlots": cluster.transit_slots, "unheardSlots": cluster.unheard_slots}
    for name, bitmap in bitmaps.items():
        if bitmap:
            lines[-1] += f" {name} " + slots.describe(bitmap).replace(" ", ",")
    if _keeps_secret(cluster):
        lines[-1] += f" {SECRET_VARIABLE} {cluster.internal_secret.hex()}"
    return "\n".join(lines) + "\n"


def _keeps_secret(cluster: Cluster) -> bool:
    """Return whether a member may need the secret after a restart (``server/bus_access.py``)."""
    settings = cluster.settings
    may_be_asked = settings.cluster_bus_port_protected_mode and not settings.tls_cluster
    return len(cluster.nodes) > 1 and (may_be_asked or bool(settings.cluster_secret))


def describe(cluster: Cluster, peer: Peer, *, is_tls: bool = False, is_file: bool = False) -> str:
    """Return a node's line for CLUSTER NODES (with TLS ports if ``is_tls``), or for the file."""
    shift_ms = cluster.wall_clock_offset_ms()
    node = peer if isinstance(peer, KnownNode) else None
    pending_ms = peer.ping_pending_since_ms
    pong_ms = node.pong_ms if node is not None else None
    is_connected = peer.is_connected or node is cluster.myself
    primary = node.primary if node is not None else None
    return " ".join(
        [
            peer.id,
            _address(cluster, peer, is_tls=is_tls, is_file=is_file),
            ",".join(flags(cluster, peer)),
            "-" if primary is None else primary.id,
            str(0 if pending_ms is None else pending_ms + shift_ms),
            str(0 if pong_ms is None else pong_ms + shift_ms),
            str(0 if node is None else node.shard.config_epoch),
            "connected" if is_connected else "disconnected",
            *_slots(cluster, node, is_file=is_file),
        ]
    )


def flags(cluster: Cluster, peer: Peer) -> list[str]:
    """Return a node's flags as CLUSTER NODES shows them, such as ``["myself", "master"]``."""
    if isinstance(peer, Handshake):
        return ["handshake"]
    assert isinstance(peer, KnownNode)
    found = gossip.flags(peer)
    if peer is cluster.myself:
        found &= ~(messages.NOADDR | messages.NOFAILOVER)
        if cluster.settings.cluster_replica_no_failover:
            found |= messages.NOFAILOVER
    words = [word for word, flag in _FLAGS.items() if found & flag]
    return ["myself", *words] if peer is cluster.myself else words


def _address(cluster: Cluster, peer: Peer, *, is_tls: bool, is_file: bool) -> str:
    port = peer.port
    other_port = 0
    bus_port = peer.bus_port
    hostname = human_name = shard_id = ""
    if isinstance(peer, KnownNode):
        other_port, hostname = peer.other_port, peer.hostname
        human_name, shard_id = peer.human_name, peer.shard_id
    if peer is cluster.myself:
        port, other_port, bus_port = cluster.ports()
        hostname = cluster.settings.cluster_announce_hostname
        human_name = cluster.settings.cluster_announce_human_nodename
    if isinstance(peer, KnownNode) and not is_file:
        port = cluster.client_port(peer, is_tls=is_tls)
    address = f"{peer.host}:{port}@{bus_port}"
    if not is_file:
        return f"{address},{hostname}" if hostname else address
    other = "tcp-port" if cluster.settings.tls_cluster else "tls-port"
    fields = [address, hostname, f"{other}={other_port}"]
    if human_name:
        fields.append(f"nodename={human_name}")
    if shard_id:
        fields.append(f"shard-id={shard_id}")
    return ",".join(fields)


def _slots(cluster: Cluster, node: KnownNode | None, *, is_file: bool) -> Iterator[str]:
    if node is None or node.is_replica:
        return
    if is_file and node.released:
        # The file cannot mark a slot as released; read back, it would be claimed with this epoch.
        yield from slots.describe(node.claimed).split()
    elif node.slots:
        yield node.render_slots(slots.describe)
    if node is cluster.myself:
        for slot, target in sorted(cluster.migrating.items()):
            yield f"[{slot}->-{target.id}]"
        for slot, source in sorted(cluster.importing.items()):
            yield f"[{slot}-<-{source.id}]"


# Reading


def read(cluster: Cluster, text: str) -> None:
    """Load the text of ``nodes.conf`` into a new view (``clusterLoadConfig``).

    The node takes its ID from the file. Raises ConfigurationError.
    """
    # A file that was extended before a power cut can end with zero bytes.
    lines = [line.partition("\0")[0].split() for line in text.split("\n")]
    # The ID of a handshake is temporary, so its line is skipped.
    rows = [words for words in lines if words and "handshake" not in _flag_words(words)]
    _find_myself(cluster, [words for words in rows if words[0] != "vars"])
    current_epoch = last_vote_epoch = 0
    config_epochs: dict[str, int] = {}
    for words in rows:
        try:
            if words[0] == "vars":
                current_epoch, last_vote_epoch = _read_vars(cluster, words)
            else:
                config_epochs[words[0]] = _read_node(cluster, words)
        except (ValueError, KeyError) as error:
            line = " ".join(words).partition(f" {SECRET_VARIABLE} ")[0]
            raise ConfigurationError(f"invalid line: {line}") from error
    epochs.restore(cluster, current_epoch, last_vote_epoch, config_epochs)


def _read_vars(cluster: Cluster, words: list[str]) -> tuple[int, int]:
    """Load the ``vars`` line, and return ``(currentEpoch, lastVoteEpoch)``."""
    values = dict(zip(words[1::2], words[2::2], strict=False))
    cluster.begin_transit(slots.parse(values.get("transitSlots", "").replace(",", " ")))
    cluster.unheard_slots = slots.parse(values.get("unheardSlots", "").replace(",", " "))
    if SECRET_VARIABLE in values:
        secret = bytes.fromhex(values[SECRET_VARIABLE])
        if len(secret) != len(cluster.internal_secret):
            raise ValueError(SECRET_VARIABLE)
        cluster.internal_secret = secret
    return (
        _number(values.get("currentEpoch", "0"), _EPOCH_MAX),
        _number(values.get("lastVoteEpoch", "0"), _EPOCH_MAX),
    )


def _flag_words(words: list[str]) -> list[str]:
    return words[2].split(",") if len(words) > 2 else []


def _number(text: str, largest: int) -> int:
    if not 0 <= int(text) <= largest:
        raise ValueError(text)
    return int(text)


def _node_by_id(cluster: Cluster, node_id: str) -> KnownNode:
    """Return the node that a line refers to. As in Redis, an unknown ID creates a node."""
    if not messages.is_id(node_id):
        raise ValueError(node_id)
    if node_id not in cluster.nodes:
        members.add(cluster, KnownNode(node_id))
    return cluster.nodes[node_id]


def _find_myself(cluster: Cluster, rows: list[list[str]]) -> None:
    """Create all nodes first, including this node, since a line may refer to a later node."""
    found = [words[0] for words in rows if "myself" in _flag_words(words)]
    if len(found) != 1:
        raise ConfigurationError("exactly one node must be flagged 'myself'")
    del cluster.nodes[cluster.myself.id]
    cluster.myself = KnownNode(found[0])
    for words in rows:
        if not messages.is_id(words[0]):
            raise ConfigurationError(f"'{words[0]}' is not a node ID")
        node = cluster.myself if words[0] == found[0] else KnownNode(words[0])
        cluster.nodes[node.id] = node


def _read_node(cluster: Cluster, words: list[str]) -> int:
    """Load the line of one node, and return its config epoch."""
    node_id, address, flag_words, primary_id, ping, pong, epoch, _link, *rest = words
    node = cluster.nodes[node_id]
    # Only the presence of these times matters: ``resume`` sets them to the start time.
    node.ping_pending_since_ms = 0 if int(ping) else None
    node.pong_ms = 0 if int(pong) else None
    _read_address(node, address, is_tls=cluster.settings.tls_cluster)
    bits = sum(_FLAGS[word] for word in flag_words.split(","))
    node.is_replica = bool(bits & messages.REPLICA)
    node.no_failover = bool(bits & messages.NOFAILOVER)
    if bits & messages.NOADDR:
        node.host = ""
    if node is not cluster.myself and node.health is Health.OK:
        health.adopt_flags(cluster, node, bits)
    if node.is_replica and primary_id not in ("-", node_id):
        node.primary = _node_by_id(cluster, primary_id)
        node.primary.had_replicas = True
    owned = slots.parse(" ".join(word for word in rest if word[0] != "["))
    # Slots in the line of a replica are ignored. Its primary claims them.
    if not node.is_replica:
        cluster.table.assign(owned & ~cluster.table.owned, node)
    for word in rest:
        if word[0] == "[":
            _read_open_slot(cluster, node, word)
    if node is not cluster.myself:
        members.add(cluster, node)
    config_epoch = _number(epoch, _EPOCH_MAX)
    # A replica's line has its primary's config epoch.
    return config_epoch if node.primary is None else 0


def _read_open_slot(cluster: Cluster, node: KnownNode, word: str) -> None:
    """Load ``[slot->-target]`` or ``[slot-<-source]``, if ``node`` is this node and a primary."""
    match = _OPEN_SLOT.fullmatch(word)
    if match is None:
        raise ValueError(word)
    slot_text, arrow, other_id = match.groups()
    slot = _number(slot_text, slots.SLOTS - 1)
    other = _node_by_id(cluster, other_id)
    if node is not cluster.myself or node.is_replica:
        return
    if arrow == "<":
        cluster.importing[slot] = other
    elif slots.contains(node.slots, slot):  # Redis keeps the mark of a lost slot, and ignores it.
        cluster.migrating[slot] = other


def _read_address(node: KnownNode, text: str, *, is_tls: bool) -> None:
    """Parse a node's address field. ``is_tls`` is the ``tls-cluster`` setting.

    The port before the ``@`` is the TLS port if a ``tcp-port`` field follows, and vice versa.
    """
    address, *fields = text.split(",")
    found = _ADDRESS.fullmatch(address)
    if found is None:
        raise ValueError(text)
    node.host = found[1]
    node.port = _number(found[2], _PORT_MAX)
    node.bus_port = int(found[3] or node.port + BUS_PORT_OFFSET)
    if node.bus_port > _PORT_MAX:
        raise ValueError(text)
    node.hostname = fields[0] if fields else ""
    for field in fields[1:]:
        name, _, value = field.partition("=")
        if name == "shard-id":
            node.shard_id = value
        elif name == "nodename":
            node.human_name = value
        elif name == ("tcp-port" if is_tls else "tls-port"):
            node.other_port = _number(value, _PORT_MAX)
        elif name in ("tcp-port", "tls-port") and int(value) not in (0, node.port):
            node.port, node.other_port = _number(value, _PORT_MAX), node.port


# Startup


def resume(cluster: Cluster) -> None:
    """Resume the saved role at startup: reconnect to our primary, and save the node ID."""
    myself = cluster.myself
    myself.shard_id = myself.shard_id or cluster.new_id()
    if cluster.settings.cluster_announce_ip:
        myself.host = cluster.settings.cluster_announce_ip
    for node in cluster.nodes.values():
        node.health_since_ms = cluster.now_ms
        if node.ping_pending_since_ms is not None:
            node.ping_pending_since_ms = cluster.now_ms
        if node.pong_ms is not None:
            node.pong_ms = cluster.now_ms
    if myself.primary is not None and myself.primary.host:
        cluster.actions.append(ReplicateFrom(*cluster.data_address(myself.primary)))
    cluster.save(is_urgent=True)  # the ID must survive a restart


def check_data(cluster: Cluster) -> None:
    """Reconcile the loaded keys with the slot table (``verifyClusterConfigWithData``).

    A primary claims unassigned slots in which it has keys. Those in another node's slot are
    deleted, and so is the copy that an atomic migration has left.
    """
    myself = cluster.myself
    if myself.is_replica:
        return
    cluster.drop_transit_keys()
    served = myself.slots | slots.of(cluster.importing)
    foreign = cluster.server.slots_with_keys() & ~served & ~cluster.transit_slots
    unowned = foreign & ~cluster.table.owned
    if unowned:
        cluster.log(
            "warning",
            f"I have keys for unassigned slots {slots.describe(unowned)}. Taking responsibility.",
        )
        cluster.assign(unowned, myself)
    stale = foreign & ~unowned
    for extension in cluster.extensions:
        stale = extension.on_loaded(stale)
    for slot in slots.members(stale):
        cluster.log(
            "warning",
            f"Slot {slot} belongs to another node, although some of its keys are here. "
            "Deleting keys in the slot.",
        )
    if stale:
        cluster.actions.append(DropKeys(stale))
    if foreign:
        cluster.changed(is_urgent=True)
