"""Whether a command is served here, or where it belongs.

The first line that fits decides:

    no key in the command                            served
    the slot has no owner                            CLUSTERDOWN Hash slot not served
    the keys are in different slots                  CROSSSLOT
    the cluster is down                              CLUSTERDOWN, unless such reads are allowed
    the slot is moving, and MIGRATE moves it         served
    it is leaving, and some of the keys have left    TRYAGAIN
    it is leaving, and all of them have              ASK <slot> <where it goes>
    it is coming, and ASKING was sent before         served; TRYAGAIN if one of several is missing
    we are a replica of its owner, for READONLY      served
    somebody else owns it                            MOVED <slot> <its owner>

ASK is for this one command, MOVED for all that follow. A transaction is judged as one command with
all of its keys.

``settled`` are the slots for which all this comes to *served*, whatever else is asked.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from cluster.slots import of, slot_of
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from cluster.nodes import Node
    from cluster.view import Cluster

CROSSSLOT: Final = "CROSSSLOT Keys in request don't hash to the same slot"
TRYAGAIN: Final = "TRYAGAIN Multiple keys request during rehashing of slot"
UNOWNED: Final = "CLUSTERDOWN Hash slot not served"
DOWN: Final = "CLUSTERDOWN The cluster is down"
READS_ONLY: Final = "CLUSTERDOWN The cluster is down and only accepts read commands"


class Request(NamedTuple):
    """What a command wants, as far as slots are concerned."""

    keys: Sequence[bytes]  # or sharded channels
    is_write: bool = False
    is_asking: bool = False  # ASKING was sent just before
    is_readonly: bool = False  # the client has sent READONLY
    is_migrate: bool = False
    is_sharded: bool = False  # it is about channels: there is nothing to be missing
    is_tls: bool = False  # the client wants the port for TLS


def redirect(
    cluster: Cluster, request: Request, count_missing: Callable[[Sequence[bytes]], int]
) -> Error | None:
    """The error that answers a request; None if it is served here.

    ``count_missing`` returns how many of some keys do not exist here. It is called for moving slots
    only.
    """
    keys, myself = request.keys, cluster.myself
    if not keys:
        return None
    slot = slot_of(keys[0])
    owner = cluster.table.owners[slot]
    if owner is None:
        return Error(UNOWNED)
    if any(slot_of(key) != slot for key in keys[1:]):
        return Error(CROSSSLOT)
    if not cluster.is_ok and (text := _refusal(cluster, request)):
        return Error(text)
    target, is_coming = cluster.migrating.get(slot), slot in cluster.importing
    if target is not None or is_coming:
        if request.is_migrate:
            return None
        missing = 0 if request.is_sharded else count_missing(keys)
        if target is not None and missing:
            is_mixed = missing < len(keys)
            return Error(TRYAGAIN) if is_mixed else _point(cluster, "ASK", slot, target, request)
        if is_coming and request.is_asking:
            is_one = all(key == keys[0] for key in keys)  # which a transaction may name often
            return Error(TRYAGAIN) if missing and not is_one else None
    if owner is myself or _may_read(cluster, request, owner):
        return None
    return _point(cluster, "MOVED", slot, owner, request)


def settled(cluster: Cluster, for_reads: bool = False) -> int:
    """The slots in which any request is served that has all of its keys in one of them.

    ``for_reads``: any that only reads, of a client that has sent READONLY. For each change of the
    result there is a ``RoutesChanged``.
    """
    myself = cluster.myself
    if not cluster.is_ok:
        return 0
    if myself.is_replica:
        return myself.shard.slots if for_reads and myself.primary is not None else 0
    return myself.slots & ~of(cluster.migrating) & ~of(cluster.importing) & ~cluster.held


def _refusal(cluster: Cluster, request: Request) -> str:
    """Why a request has to wait until the cluster is ok."""
    settings = cluster.settings
    if request.is_sharded:
        return "" if settings.cluster_allow_pubsubshard_when_down else DOWN
    if not settings.cluster_allow_reads_when_down:
        return DOWN
    return READS_ONLY if request.is_write else ""


def _may_read(cluster: Cluster, request: Request, owner: Node) -> bool:
    """Whether a replica serves this: reads for those who want them, and its shard's channels."""
    may_read = request.is_sharded or (request.is_readonly and not request.is_write)
    return may_read and cluster.myself.primary is owner


def _point(cluster: Cluster, word: str, slot: int, node: Node, request: Request) -> Error:
    port = client_port(cluster, node, request.is_tls)
    return Error(f"{word} {slot} {endpoint(cluster, node) or ''}:{port}")


def endpoint(cluster: Cluster, node: Node) -> str | None:
    """What clients are to connect to: an address or a name, None for the one they use already."""
    kind = cluster.settings.cluster_preferred_endpoint_type
    if kind == "hostname":
        is_self = node is cluster.myself
        return (cluster.settings.cluster_announce_hostname if is_self else node.hostname) or "?"
    return node.host if kind == "ip" else None


def client_port(cluster: Cluster, node: Node, is_tls: bool) -> int:
    """The port for clients of that kind; the other one if there is none."""
    port, other_port = (
        cluster.ports()[:2] if node is cluster.myself else (node.port, node.other_port)
    )
    wants_other = is_tls != cluster.settings.tls_cluster
    return (other_port or port) if wants_other else port


def data_address(cluster: Cluster, node: Node) -> tuple[str, int]:
    """Where a replica gets the data of a node: as a client, with TLS if tls-replication is set."""
    return node.host, client_port(cluster, node, cluster.settings.tls_replication)
