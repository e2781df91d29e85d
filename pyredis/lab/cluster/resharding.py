"""The simulated administrator's procedures to migrate slots and repair interrupted migrations.

``reshard`` and ``fix`` send the commands that ``redis-cli --cluster`` 7 sends, in its order, and
stop where it stops. ``close_open_slots`` is what a careful operator does by hand.
"""

from collections.abc import Generator, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final

from pyredis.cluster.model.slots import span
from pyredis.lab.cluster.operator_context import send_to_all
from pyredis.lab.scenario.procedure import Procedure, ProcedureError, Request
from pyredis.protocol.client import error_texts
from pyredis.protocol.client.replies import Reply, text

if TYPE_CHECKING:
    from pyredis.lab.cluster.operator_context import NodeView, OperatorContext

_KEYS_AT_ONCE: Final = 10
_ALL_KEYS: Final = 1_000_000


def open_slots(views: Mapping[str, NodeView]) -> list[int]:
    """Return the slots that any of these nodes is migrating or importing, in order."""
    return sorted({slot for view in views.values() for slot in (*view.migrating, *view.importing)})


def _owners(views: Mapping[str, NodeView], slot: int) -> list[str]:
    return [name for name, view in views.items() if view.slots >> slot & 1]


# Moving


def reshard(context: OperatorContext, slots: Iterable[int], node: str) -> Procedure:
    """Move slots with their keys to the shard of a node, one slot after the other."""
    target = context.primary_of(node)
    for slot in slots:
        views = context.primaries()
        owners = _owners(views, slot)
        if any(slot in view.importing for name, view in views.items() if name != target):
            context.run.remark(f"reshard: slot {slot} is migrating to another node, and is skipped")
        elif len(owners) == 1 and owners != [target]:
            yield from _move_slot(context, slot, owners[0], target)


def abort(context: OperatorContext, slots: range) -> Procedure:
    """Give up interrupted moves: tell all primaries that the owner keeps the slot.

    An atomic move is canceled. A slot of which keys have already moved is left to ``fix``.
    """
    if (yield from _cancel_atomic_moves(context, span(slots[0], slots[-1]))):
        return
    for slot in slots:
        views = context.primaries()
        owners = _owners(views, slot)
        others = [name for name in views if name not in owners]
        if len(owners) != 1 or any(views[name].count_keys(slot) for name in others):
            continue
        for name in (*owners, *others):
            yield name, f"CLUSTER SETSLOT {slot} NODE {views[owners[0]].id}"


def _cancel_atomic_moves(context: OperatorContext, slots: int) -> Generator[Request, Any, bool]:
    """Cancel the tasks that overlap the bitmap ``slots``, and return whether there was one.

    The target comes first, because it would take a cancellation on the source for a failure.
    """
    views = context.primaries()
    targets = [name for name, view in views.items() if view.atomic_import & slots]
    sources = [name for name, view in views.items() if view.atomic_export & slots]
    for name in (*targets, *sources):
        yield name, "CLUSTER MIGRATION CANCEL ALL"
    return bool(targets or sources)


def _move_slot(
    context: OperatorContext, slot: int, source: str, target: str, *, replaces: bool = False
) -> Procedure:
    """Mark a slot as migrating, move its keys, then assign it on all primaries, target first."""
    source_id = context.view(source).id
    target_id = context.view(target).id
    yield target, f"CLUSTER SETSLOT {slot} IMPORTING {source_id}"
    yield source, f"CLUSTER SETSLOT {slot} MIGRATING {target_id}"
    yield from _move_keys(context, slot, source, target, replaces=replaces)
    command = f"CLUSTER SETSLOT {slot} NODE {target_id}"
    yield target, command
    yield from send_to_all([source], command)  # it is a replica by now if that was its last slot
    for name in context.primaries():
        if name not in (source, target):
            yield name, command


def _move_keys(
    context: OperatorContext, slot: int, source: str, target: str, *, replaces: bool = False
) -> Procedure:
    """Move all keys of a slot. Without ``replaces``, conflicting values raise ProcedureError."""
    migrate = f'MIGRATE {context.run.ip_and_port(target)} "" 0 1000'
    while keys := (yield from _keys(source, slot, _KEYS_AT_ONCE)):
        names = " ".join(keys)
        if not replaces:
            try:
                yield source, f"{migrate} KEYS {names}"
                continue
            except ProcedureError as error:
                if error_texts.KEY_ON_TARGET not in error.reply:
                    raise
            yield from _compare_values(source, target, names)
        yield source, f"{migrate} REPLACE KEYS {names}"


def _keys(node: str, slot: int, count: int) -> Generator[Request, Any, list[str]]:
    keys = yield node, f"CLUSTER GETKEYSINSLOT {slot} {count}"
    return [key.decode() for key in keys]


def _compare_values(source: str, target: str, names: str) -> Procedure:
    """Raise ProcedureError if a key exists on both nodes with different values."""
    ours = yield source, f"DEBUG DIGEST-VALUE {names}"
    theirs = yield target, f"DEBUG DIGEST-VALUE {names}"
    for one, other in zip(ours, theirs, strict=True):
        if one != other and _is_of_existing_key(one) and _is_of_existing_key(other):
            raise ProcedureError(f"{source} and {target} have different values for a key")


def _is_of_existing_key(digest: Reply) -> bool:
    """Return whether a digest is that of a value. A missing key has a digest of zeros."""
    return text(digest).strip("0") != ""


# redis-cli --cluster fix


def fix(context: OperatorContext) -> Procedure:
    """Repair interrupted slot migrations as ``redis-cli --cluster fix`` does.

    The operator answers "no" when the tool offers to assign uncovered slots: that would hide a lost
    owner from the liveness checks. ``repair`` assigns them after these checks.
    """
    views = context.primaries()  # the tool loads the configuration once
    running = {view.id for view in context.members().values()}
    for view in views.values():
        if any(slots and node_id not in running for node_id, slots in view.known.items()):
            raise ProcedureError("a primary is unreachable")
    for slot in open_slots(views):
        yield from _fix_slot(context, views, slot)


def _fix_slot(context: OperatorContext, views: Mapping[str, NodeView], slot: int) -> Procedure:
    counts: dict[str, int] = {}
    for name in views:
        counts[name] = yield name, f"CLUSTER COUNTKEYSINSLOT {slot}"
    # The tool treats every node with keys as an owner.
    owners = [name for name, view in views.items() if view.slots >> slot & 1 or counts[name]]
    migrating = [name for name, view in views.items() if slot in view.migrating]
    importing = [name for name, view in views.items() if slot in view.importing]
    owner = owners[0] if len(owners) == 1 else max(views, key=counts.__getitem__)
    owner_id = views[owner].id
    if len(owners) != 1:
        yield from _reassign(slot, owner, owner_id, owners)
        migrating = [name for name in migrating if name not in (owner, *owners)]
        importing = [name for name in dict.fromkeys((*importing, *owners)) if name != owner]
    if importing and not migrating:
        for name in importing:
            if name != owner:
                yield from _move_keys(context, slot, name, owner)
                yield name, f"CLUSTER SETSLOT {slot} STABLE"
        for name in views:
            if name != owner:
                yield name, f"CLUSTER SETSLOT {slot} NODE {owner_id}"
    elif len(migrating) == 1:
        yield from _finish_move(context, views, slot, migrating[0], importing)
    else:
        raise ProcedureError(f"redis-cli cannot fix slot {slot}")


def _reassign(slot: int, owner: str, owner_id: str, claimants: Iterable[str]) -> Procedure:
    """Give a slot to one node with a new epoch, and have the other claimants import it."""
    delete = f"CLUSTER DELSLOTS {slot}"
    yield owner, f"CLUSTER SETSLOT {slot} STABLE"
    yield owner, "MULTI", delete, f"CLUSTER ADDSLOTS {slot}", "CLUSTER BUMPEPOCH", "EXEC"
    for name in claimants:
        if name != owner:
            yield from send_to_all([name], delete)
            yield name, f"CLUSTER SETSLOT {slot} NODE {owner_id}"
            yield name, f"CLUSTER SETSLOT {slot} IMPORTING {owner_id}"


def _finish_move(
    context: OperatorContext,
    views: Mapping[str, NodeView],
    slot: int,
    source: str,
    importing: list[str],
) -> Procedure:
    """Complete the migration of a slot from ``source``, or cancel it if no target is importing."""
    targets = importing
    if len(importing) > 1:
        if any(views[name].count_keys(slot) for name in importing):
            raise ProcedureError(f"redis-cli cannot fix slot {slot}")
        targets = [name for name in importing if views[name].id == views[source].migrating[slot]]
    if targets:
        yield from _move_slot(context, slot, source, targets[0])
    else:
        yield source, f"CLUSTER SETSLOT {slot} STABLE"
    for name in importing:
        if name not in targets:
            yield name, f"CLUSTER SETSLOT {slot} STABLE"


# Manual repair


def close_open_slots(context: OperatorContext) -> Procedure:
    """End all interrupted migrations. Of a key on two nodes, keep the copy that clients use."""
    for slot in open_slots(context.primaries()):
        yield from _cancel_atomic_moves(context, 1 << slot)  # They would block CLUSTER SETSLOT.
        views = context.primaries()
        owners = _owners(views, slot)
        if len(owners) != 1:
            continue  # the nodes have not agreed yet
        (owner,) = owners
        non_owners = [
            name
            for name, view in views.items()
            if name != owner and (slot in view.importing or view.count_keys(slot))
        ]
        if len(non_owners) == 1 and slot in views[owner].migrating:
            yield from _move_slot(context, slot, owner, non_owners[0], replaces=True)
            continue
        yield owner, f"CLUSTER SETSLOT {slot} STABLE"  # a migrating node accepts no keys
        for name in non_owners:
            yield name, f"CLUSTER SETSLOT {slot} IMPORTING {views[owner].id}"
            yield from _drop_duplicates(slot, name, owner)
            yield from _move_keys(context, slot, name, owner, replaces=True)
            yield name, f"CLUSTER SETSLOT {slot} STABLE"


def _drop_duplicates(slot: int, non_owner: str, owner: str) -> Procedure:
    """Delete from ``non_owner`` each key of the slot that the owner also has."""
    theirs = yield from _keys(non_owner, slot, _ALL_KEYS)
    used = yield from _keys(owner, slot, _ALL_KEYS)
    for key in sorted(set(theirs) & set(used)):
        yield non_owner, "ASKING", f"DEL {key}"
