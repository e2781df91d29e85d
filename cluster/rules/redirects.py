"""Redirection: whether a command is served here, or which error sends the client elsewhere.

A slot is *open* while it moves: MIGRATING on its owner, and IMPORTING on the target. The first
matching line decides:

    the command has no key                           served
    the slot has no owner                            CLUSTERDOWN Hash slot not served
    the keys are in different slots                  CROSSSLOT
    the cluster is down                              CLUSTERDOWN, unless such reads are allowed
    the slot is open, and the command is MIGRATE     served
    MIGRATING, and some of the keys are missing      TRYAGAIN
    MIGRATING, and all of the keys are missing       ASK <slot> <target>; LOADING after a crash
    IMPORTING, and the client has sent ASKING        served; TRYAGAIN if one of several is missing
    a READONLY read on a replica of the owner        served
    another node owns the slot                       MOVED <slot> <owner>

ASK redirects one command; MOVED tells the client to update its slot map. A transaction is checked
as one command with all of its keys.

Redis: ``getNodeByQuery``. Specification: "Redirection and resharding".
"""

from collections.abc import Callable, Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.model.slots import of, slot_of, without
from pyredis.cluster.model.view import Cluster
from pyredis.protocol.resp import Error

CROSSSLOT: Final = "CROSSSLOT Keys in request don't hash to the same slot"
TRYAGAIN: Final = "TRYAGAIN Multiple keys request during rehashing of slot"
MAY_RETURN: Final = "LOADING startup-guard: a replica may have this key, which a restart has lost"
UNOWNED: Final = "CLUSTERDOWN Hash slot not served"
DOWN: Final = "CLUSTERDOWN The cluster is down"
READS_ONLY: Final = "CLUSTERDOWN The cluster is down and only accepts read commands"


class Route(Enum):
    """What a node does with a command whose keys are all in one slot."""

    SERVE = auto()  # This node runs the command.
    MOVED = auto()  # The client must use the slot's owner from now on.
    ASK = auto()  # The client must use the importing node, for this command only.
    TRYAGAIN = auto()  # No node can run the command safely now.


class Request(NamedTuple):
    """The properties of a command and its client that decide about redirection."""

    keys: Sequence[bytes]  # the keys, or the sharded channels
    is_write: bool = False
    is_asking: bool = False  # The client has just sent ASKING.
    is_readonly: bool = False  # The client has sent READONLY.
    is_migrate: bool = False
    is_sharded: bool = False  # The keys are sharded channels, which cannot be missing.
    is_tls: bool = False  # Redirections must name the TLS port.


def redirect(
    cluster: Cluster, request: Request, count_missing: Callable[[Sequence[bytes]], int]
) -> Error | None:
    """Return the redirection or error for a request, or None if it is served here.

    ``count_missing`` returns how many of the given keys do not exist here. It is called only for
    open slots.
    """
    keys = request.keys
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
    is_migrating = slot in cluster.migrating
    is_importing = slot in cluster.importing
    is_open = is_migrating or is_importing
    if is_open and request.is_migrate:
        return None
    keys = list(dict.fromkeys(keys))  # A transaction may repeat a key.
    missing = count_missing(keys) if is_open and not request.is_sharded else 0
    is_owner = owner is cluster.myself
    match route(is_owner, is_migrating, is_importing, request.is_asking, len(keys), missing):
        case Route.TRYAGAIN:
            return Error(TRYAGAIN)
        case Route.ASK if cluster.server.guard_state():
            return Error(MAY_RETURN)  # The target would create a second copy.
        case Route.ASK:
            return _redirection(cluster, "ASK", slot, cluster.migrating[slot], request)
        case Route.MOVED if not _may_read(cluster, request, owner):
            return _redirection(cluster, "MOVED", slot, owner, request)
    return None


def route(
    is_owner: bool, is_migrating: bool, is_importing: bool, is_asking: bool, keys: int, missing: int
) -> Route:
    """Decide where a command runs. It has ``keys`` keys in one slot, and we lack ``missing``."""
    # A missing key may have moved already, and new keys must be created on the target. If only
    # some are missing, neither node can run the command until the rest have moved.
    if is_migrating and missing:
        return Route.ASK if missing == keys else Route.TRYAGAIN
    # ASKING shows that the source has sent the client here. Without it the key may still be on
    # the source, and a write here would create a second copy.
    if is_importing and is_asking:
        return Route.TRYAGAIN if keys > 1 and missing else Route.SERVE
    return Route.SERVE if is_owner else Route.MOVED


def stable_slots(cluster: Cluster, *, for_reads: bool = False) -> int:
    """Return the slots in which every single-slot request is served without further checks.

    ``for_reads`` considers only reads of READONLY clients. Every change of the result is
    accompanied by a ``RoutesChanged`` action.
    """
    myself = cluster.myself
    if not cluster.is_ok:
        return 0
    if myself.is_replica:
        return myself.shard.slots if for_reads and myself.primary is not None else 0
    return without(myself.slots, of([*cluster.migrating, *cluster.importing]))


def foreign_slots(cluster: Cluster) -> int:
    """Return the slots that another shard owns, and that this node is not moving."""
    if cluster.myself.is_replica:
        return 0  # A replica may not know which slots its primary is moving.
    owned = 0
    for node in cluster.nodes.values():
        owned |= node.slots
    moving = of([*cluster.migrating, *cluster.importing])
    return without(owned, cluster.myself.slots | moving)


def _refusal(cluster: Cluster, request: Request) -> str | None:
    """Return the error for a request while the cluster is down; None if it is allowed."""
    settings = cluster.settings
    if request.is_sharded:
        return None if settings.cluster_allow_pubsubshard_when_down else DOWN
    if not settings.cluster_allow_reads_when_down:
        return DOWN
    return READS_ONLY if request.is_write else None


def _may_read(cluster: Cluster, request: Request, owner: KnownNode) -> bool:
    """Return whether this replica serves the request: a READONLY read, or a sharded channel."""
    may_read = request.is_sharded or (request.is_readonly and not request.is_write)
    return may_read and cluster.myself.primary is owner


def _redirection(
    cluster: Cluster, word: str, slot: int, node: KnownNode, request: Request
) -> Error:
    """Return the error ``word`` (ASK or MOVED), which sends the client to ``node``."""
    port = cluster.client_port(node, is_tls=request.is_tls)
    return Error(f"{word} {slot} {cluster.endpoint(node) or ''}:{port}")
