"""The CLUSTER subcommands that change the configuration.

Each function applies the change and returns the reply, or raises Redis' error and changes nothing.
Any write of ``nodes.conf`` that is due happens before the reply is sent.
"""

import ipaddress
from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import slots
from pyredis.cluster.model.actions import ReplicateFrom
from pyredis.cluster.model.events import FailoverMode, RoleReason, SlotImported
from pyredis.cluster.model.nodes import Handshake, Health, KnownNode
from pyredis.cluster.model.packets import EPOCH_END
from pyredis.cluster.rules import (
    claims,
    epochs,
    manual_failover,
    members,
    roles,
)
from pyredis.commands.args import c_string, integer, syntax_error
from pyredis.commands.server.cluster import is_no_one
from pyredis.protocol.nodes import BUS_PORT_OFFSET
from pyredis.protocol.resp import OK, Error, Reply, Simple

if TYPE_CHECKING:
    from collections.abc import Iterator

    from pyredis.cluster.model.view import Cluster

PORT_MAX: Final = 65535


def find(cluster: Cluster, node_id: bytes, error: str = "ERR Unknown node {}") -> KnownNode:
    """Return the node with this ID, or raise ``error`` with the ID filled in."""
    node = cluster.nodes.get(node_id.decode("latin-1"))
    if node is None:
        raise Error(error.format(c_string(node_id).decode("utf-8", "surrogateescape")))
    return node


def find_handshake(cluster: Cluster, node_id: bytes) -> Handshake | None:
    """Return the handshake that CLUSTER NODES lists with this temporary ID, if any."""
    return cluster.handshakes.get(node_id.decode("latin-1"))


def slot_number(arg: bytes) -> int:
    """Parse a slot number. Raises Error if it is invalid or out of range."""
    error = "ERR Invalid or out of range slot"
    number = integer(arg, error)
    if not 0 <= number < slots.SLOTS:
        raise Error(error)
    return number


# Slots


def _slot_list(arguments: tuple[bytes, ...]) -> list[int]:
    return [slot_number(arg) for arg in arguments]


def _slot_pairs(arguments: tuple[bytes, ...]) -> Iterator[tuple[int, int]]:
    """Parse an even number of arguments as ``(first, last)`` slots. Raises Error."""
    for first, last in zip(arguments[::2], arguments[1::2], strict=True):
        yield slot_number(first), slot_number(last)


def _slot_ranges(name: str, arguments: tuple[bytes, ...]) -> list[int]:
    if len(arguments) % 2:
        raise Error(f"ERR wrong number of arguments for 'cluster|{name}' command")
    found: list[int] = []
    for first, last in _slot_pairs(arguments):
        if first > last:
            raise Error(f"ERR start slot number {first} is greater than end slot number {last}")
        found += range(first, last + 1)
    return found


def slot_set(name: str, arguments: tuple[bytes, ...]) -> int:
    """Parse the ranges of the subcommand ``name`` as a bitmap. Raises Error, as for an overlap."""
    if len(arguments) % 2:
        raise Error(f"ERR wrong number of arguments for 'cluster|{name}' command")
    found = 0
    for first, last in list(_slot_pairs(arguments)):
        if first > last:
            raise Error(f"ERR start slot number {first} is greater than end slot number {last}")
        if repeated := found & slots.span(first, last):
            raise Error(f"ERR Slot {next(slots.members(repeated))} specified multiple times")
        found |= slots.span(first, last)
    return found


def _add_slots(cluster: Cluster, chosen: list[int]) -> Reply:
    """Assign the ``chosen`` slots to this node. Raises Error if one has an owner."""
    wanted = 0
    for slot in chosen:
        if cluster.table.owners[slot] is not None:
            raise Error(f"ERR Slot {slot} is already busy")
        wanted = _add_once(wanted, slot)
    for slot in chosen:
        cluster.importing.pop(slot, None)
    cluster.assign(wanted, cluster.myself)
    return OK


def _delete_slots(cluster: Cluster, chosen: list[int]) -> Reply:
    """Unassign the ``chosen`` slots in this node's view. Raises Error if one has no owner."""
    unwanted = 0
    for slot in chosen:
        if cluster.table.owners[slot] is None:
            raise Error(f"ERR Slot {slot} is already unassigned")
        unwanted = _add_once(unwanted, slot)
    cluster.assign(unwanted, None)
    return OK


def _add_once(found: int, slot: int) -> int:
    if slots.contains(found, slot):
        raise Error(f"ERR Slot {slot} specified multiple times")
    return found | 1 << slot


def addslots(cluster: Cluster, *arguments: bytes) -> Reply:
    """Assign unowned slots to this node: CLUSTER ADDSLOTS slot [slot ...].

    Raises Error if a slot is invalid, is repeated or has an owner.
    """
    return _add_slots(cluster, _slot_list(arguments))


def addslotsrange(cluster: Cluster, *arguments: bytes) -> Reply:
    """Assign ranges of unowned slots to this node: CLUSTER ADDSLOTSRANGE start end [...].

    Raises Error if a slot is invalid, is repeated or has an owner.
    """
    return _add_slots(cluster, _slot_ranges("addslotsrange", arguments))


def delslots(cluster: Cluster, *arguments: bytes) -> Reply:
    """Unassign slots in this node's view: CLUSTER DELSLOTS slot [slot ...].

    Raises Error if a slot is invalid, is repeated or has no owner.
    """
    return _delete_slots(cluster, _slot_list(arguments))


def delslotsrange(cluster: Cluster, *arguments: bytes) -> Reply:
    """Unassign slot ranges in this node's view: CLUSTER DELSLOTSRANGE start end [...].

    Raises Error if a slot is invalid, is repeated or has no owner.
    """
    return _delete_slots(cluster, _slot_ranges("delslotsrange", arguments))


def flushslots(cluster: Cluster) -> Reply:
    """Unassign all slots of this node, which must have no keys: CLUSTER FLUSHSLOTS.

    Raises Error if it has keys.
    """
    if cluster.server.slots_with_keys():
        raise Error("ERR DB must be empty to perform CLUSTER FLUSHSLOTS.")
    cluster.assign(cluster.myself.slots, None)
    return OK


# Moving slots


def setslot(cluster: Cluster, slot_text: bytes, action: bytes, *arguments: bytes) -> Reply:
    """Open, close or assign a slot: CLUSTER SETSLOT slot IMPORTING|MIGRATING|NODE id, or STABLE.

    Raises Error on a replica, for an invalid argument, or if the slot's state forbids the change.
    """
    if cluster.myself.is_replica:
        raise Error("ERR Please use SETSLOT only with masters.")
    slot = slot_number(slot_text)
    word = action.upper()
    if word == b"STABLE" and not arguments:
        cluster.migrating.pop(slot, None)
        cluster.importing.pop(slot, None)
    elif word == b"MIGRATING" and len(arguments) == 1:
        if not slots.contains(cluster.myself.slots, slot):
            raise Error(f"ERR I'm not the owner of hash slot {slot}")
        cluster.migrating[slot] = _migration_peer(cluster, arguments[0])
        # If a power failure lost this mark, clients would recreate the keys that have left.
        cluster.save(is_urgent=cluster.server.count_keys(slot) > 0)
    elif word == b"IMPORTING" and len(arguments) == 1:
        if slots.contains(cluster.myself.slots, slot):
            raise Error(f"ERR I'm already the owner of hash slot {slot}")
        cluster.importing[slot] = _migration_peer(cluster, arguments[0])
        # The keys that arrive from now on are moved, so this node has the original and no copy.
        cluster.end_transit(1 << slot)
    elif word == b"NODE" and len(arguments) == 1:
        _set_owner(cluster, slot, _primary(find(cluster, arguments[0])))
    else:
        raise Error("ERR Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP")
    cluster.routing_changed()
    return OK


def _migration_peer(cluster: Cluster, node_id: bytes) -> KnownNode:
    return _primary(find(cluster, node_id, "ERR I don't know about node {}"))


def _primary(node: KnownNode) -> KnownNode:
    if node.is_replica:
        raise Error("ERR Target node is not a master")
    return node


def _set_owner(cluster: Cluster, slot: int, owner: KnownNode) -> None:
    """Assign a slot to ``owner``, which completes or aborts a migration: SETSLOT NODE."""
    myself = cluster.myself
    was_mine = slots.contains(cluster.myself.slots, slot)
    if was_mine and owner is not myself and cluster.server.count_keys(slot):
        raise Error(
            f"ERR Can't assign hashslot {slot} to a different node "
            "while I still hold keys for this hash slot."
        )
    if slot in cluster.migrating and not cluster.server.count_keys(slot):
        del cluster.migrating[slot]
    cluster.assign(1 << slot, owner)
    # If the move is given up, the target stays importing: ASK must still reach the keys it has.
    if owner is myself and (source := cluster.importing.pop(slot, None)) is not None:
        epochs.bump(cluster)  # The new config epoch makes our claim beat the source's claim.
        cluster.must_announce = True
        cluster.emit(SlotImported(slot, source.id))
    # A primary that has given away its last slot becomes a replica of the new owner.
    if (
        was_mine
        and cluster.settings.cluster_allow_replica_migration
        and claims.may_follow(cluster, owner)
    ):
        cluster.log("warning", f"Configuration change detected: following {owner.id} now")
        roles.become_replica(cluster, owner, RoleReason.LOST_LAST_SLOT)


# Epochs


def bumpepoch(cluster: Cluster) -> Reply:
    """Take a new config epoch without a vote, unless ours is the largest: CLUSTER BUMPEPOCH.

    As in Redis 7.4, only the next heartbeats announce it. ``redis-cli --cluster fix`` sends this
    command before it makes the old owner release a slot. Redis 8.8 broadcasts the claim at once,
    and the old owner then deletes the keys that have not moved yet.
    """
    word = "BUMPED" if epochs.bump(cluster) else "STILL"
    return Simple(f"{word} {cluster.myself.config_epoch}".encode())


def set_config_epoch(cluster: Cluster, text: bytes) -> Reply:
    """Set the config epoch of a new node: CLUSTER SET-CONFIG-EPOCH config-epoch.

    Raises Error for an invalid epoch, or if this node has one already or knows another node.
    """
    epoch = integer(text)
    if not 0 <= epoch < EPOCH_END // 2:  # leave headroom for later increments
        raise Error(f"ERR Invalid config epoch specified: {epoch}")
    if len(cluster.nodes) > 1:
        raise Error(
            "ERR The user can assign a config epoch only when the node "
            "does not know any other node."
        )
    if cluster.myself.config_epoch:
        raise Error("ERR Node config epoch is already non-zero")
    epochs.set_own_config_epoch(cluster, epoch)
    return OK


# Members


def meet(
    cluster: Cluster, host: bytes, port_text: bytes, bus_port_text: bytes | None = None
) -> Reply:
    """Start a handshake with another node: CLUSTER MEET ip port [cluster-bus-port].

    Raises Error for an invalid address.
    """
    port = integer(port_text, f"ERR Invalid base port specified: {_printable(port_text)}")
    bus_port = port + BUS_PORT_OFFSET
    if bus_port_text is not None:
        error = f"ERR Invalid bus port specified: {_printable(bus_port_text)}"
        bus_port = integer(bus_port_text, error)
    try:
        address = str(ipaddress.ip_address(host.decode("latin-1")))
    except ValueError:
        address = ""
    if not address or "%" in address or not 0 < port <= PORT_MAX or not 0 < bus_port <= PORT_MAX:
        raise Error(
            f"ERR Invalid node address specified: {_printable(host)}:{_printable(port_text)}"
        )
    members.start_handshake(cluster, address, port, bus_port, sends_meet=True)
    return OK


def _printable(text: bytes) -> str:
    return c_string(text).decode("utf-8", "surrogateescape")


def forget(cluster: Cluster, node_id: bytes) -> Reply:
    """Remove a node and ban its ID for a while: CLUSTER FORGET node-id.

    Bans spread between nodes, so an ID that is already banned is not an error. The ID of a
    handshake ends that handshake.

    Raises Error for an unknown node, for this node itself, and for its primary.
    """
    if handshake := find_handshake(cluster, node_id):
        members.end_handshake(cluster, handshake)
        members.ban(cluster, handshake.id)
        return OK
    if members.is_forgotten(cluster, node_id.decode("latin-1")):
        return OK
    node = find(cluster, node_id)
    if node is cluster.myself:
        raise Error("ERR I tried hard but I can't forget myself...")
    if node is cluster.myself.primary:
        raise Error("ERR Can't forget my master!")
    members.forget(cluster, node)
    return OK


def kill_links(cluster: Cluster, direction: bytes, node_id: bytes) -> None:
    """Close bus links: DEBUG CLUSTERLINK KILL TO|FROM|ALL node-id|ALL.

    Raises Error for an unknown direction or node.
    """
    word = direction.upper()
    if word not in (b"TO", b"FROM", b"ALL"):
        raise Error(f"ERR Unknown direction {_printable(direction)}")
    is_all = node_id.upper() == b"ALL"
    for node in cluster.nodes.values() if is_all else [find(cluster, node_id)]:
        for name, link in ((b"TO", node.link), (b"FROM", node.inbound)):
            if link is not None and word in (name, b"ALL"):
                cluster.drop_link(link)


def replicate(cluster: Cluster, node_id: bytes, *more: bytes) -> Reply:
    """Make this node a replica, or an empty primary again: CLUSTER REPLICATE node-id|NO ONE.

    Raises Error unless the ID is that of another primary, or if this is a primary with slots or
    keys.
    """
    if is_no_one(node_id, *more):
        if cluster.myself.is_replica:
            members.leave_shard(cluster)
        return OK
    node = find(cluster, node_id)
    myself = cluster.myself
    if node is myself:
        raise Error("ERR Can't replicate myself")
    if node.is_replica:
        raise Error("ERR I can only replicate a master, not a replica.")
    if not myself.is_replica and (myself.slots or cluster.server.slots_with_keys()):
        raise Error("ERR To set a master the node must be empty and without assigned slots.")
    if myself.primary is not node:
        roles.become_replica(cluster, node)
    else:  # This reconnects a replica that has stopped after an error.
        cluster.actions.append(ReplicateFrom(*cluster.data_address(node)))
        cluster.manual_failover.end(cluster)
    return OK


def reset(cluster: Cluster, *arguments: bytes) -> Reply:
    """Leave the cluster, unless this is a primary with keys: CLUSTER RESET [HARD|SOFT].

    Raises Error on such a primary, or for an unknown option.
    """
    word = _option("RESET", arguments) or b"SOFT"
    if word not in (b"HARD", b"SOFT"):
        syntax_error()
    if not cluster.myself.is_replica and cluster.server.slots_with_keys():
        raise Error("ERR CLUSTER RESET can't be called with master nodes containing keys")
    members.reset(cluster, is_hard=word == b"HARD")
    return OK


def _option(command: str, arguments: tuple[bytes, ...]) -> bytes:
    """Return a subcommand's single optional argument in upper case; empty if there is none."""
    if len(arguments) > 1:
        raise Error(
            f"ERR unknown subcommand or wrong number of arguments for '{command}'. "
            "Try CLUSTER HELP."
        )
    return arguments[0].upper() if arguments else b""


# Failover


def failover(cluster: Cluster, *arguments: bytes) -> Reply:
    """Make this replica replace its primary: CLUSTER FAILOVER [FORCE|TAKEOVER].

    Raises Error for an unknown option, or if this node has no known primary. Without an option, the
    primary must also be reachable.
    """
    word = _option("FAILOVER", arguments)
    if word not in (b"", b"FORCE", b"TAKEOVER"):
        syntax_error()
    myself, primary = cluster.myself, cluster.myself.primary
    if not myself.is_replica:
        raise Error("ERR You should send CLUSTER FAILOVER to a replica")
    if primary is None:
        raise Error("ERR I'm a replica but my master is unknown to me")
    if not word and (primary.health is Health.FAIL or primary.link is None):
        raise Error("ERR Master is down or failed, please use CLUSTER FAILOVER FORCE")
    manual_failover.request(cluster, primary, FailoverMode[word.decode() or "DEFAULT"])
    return OK
