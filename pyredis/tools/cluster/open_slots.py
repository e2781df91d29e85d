"""Diagnoses interrupted slot migrations ("open slots"), and plans the steps that repair them.

A manual slot migration has four steps, and can be interrupted after any of them:

    1. the target:  SETSLOT n IMPORTING source
    2. the source:  SETSLOT n MIGRATING target
    3. the source:  MIGRATE, until it has no keys left in the slot
    4. both:        SETSLOT n NODE target

The remaining steps follow from the nodes' slot states and from where the keys are. No key is ever
on both nodes, and none is overwritten, so finishing the migration is always safe. As long as no key
has moved, rolling back is safe too; that is done if only the target knows of the migration. If only
the source does, the target may have had a failover, and have keys although it counts none: Redis 8
hides the keys of a slot that it neither owns nor imports.

If keys have reached the target while the source is not MIGRATING, clients cannot find them: the
source replies that they do not exist. Setting that state is therefore the first step of the repair.

An unreachable node may also hold keys of the slot. If it is the owner, or the target that the owner
names, nothing is done: its keys would be lost, or clients would create them again elsewhere.
"""

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from pyredis.protocol.nodes import Line
    from pyredis.tools.cluster.views import View


class Step(NamedTuple):
    """One repair step on ``node``: CLUSTER SETSLOT with ``words``, or moving keys to ``target``."""

    node: Line
    slot: int
    words: tuple[str, ...] = ()
    target: Line | None = None

    def __str__(self) -> str:
        """Return the step as a redis-cli command line, or as a description if it moves keys."""
        node = self.node
        if self.target is not None:
            return f"move all keys of slot {self.slot} from {node.address} to {self.target.address}"
        words = " ".join(self.words)
        return f"redis-cli -h {node.host} -p {node.port} CLUSTER SETSLOT {self.slot} {words}"


class Diagnosis(NamedTuple):
    """The stage at which a slot's migration was interrupted, and the repair steps in order."""

    slot: int
    stage: str  # a key of ``STAGES``
    steps: tuple[Step, ...]


STAGES: Final = {
    "opened": "only one of the two nodes knows of the migration, and no key has moved",
    "forgotten": "the target does not know of the migration, but may have some keys",
    "ready": "both nodes know of the migration, and no key has moved",
    "moving": "some keys have moved",
    "moved": "all keys have moved, but the slot still has its old owner",
    "closed": "the new owner has the slot, but another node still has it open",
    "stray": "a node other than the owner has keys of the slot",
    "unowned": "no node owns the slot",
    "disputed": "several nodes claim the slot, and have not converged yet",
    "unreachable": "a primary that may have its keys is down: start it, or CLUSTER FORGET it",
}


def migration(slot: int, source: Line, target: Line, primaries: Sequence[Line]) -> list[Step]:
    """Return all steps of a slot's migration.

    The target becomes the owner before the source gives up the slot, so that it always has one. The
    other primaries would learn of it by gossip; informing them saves clients a redirection.
    """
    others = [node for node in primaries if node.id not in (source.id, target.id)]
    return [
        Step(target, slot, ("IMPORTING", source.id)),
        Step(source, slot, ("MIGRATING", target.id)),
        Step(source, slot, target=target),
        *(Step(node, slot, ("NODE", target.id)) for node in (target, source, *others)),
    ]


def opened(views: Sequence[View]) -> list[int]:
    """Return the sorted slots that some node is importing or migrating."""
    found: set[int] = set()
    for view in views:
        found.update(view.myself.migrating, view.myself.importing)
    return sorted(found)


def diagnose(slot: int, views: Sequence[View], counts: Mapping[str, int]) -> Diagnosis:
    """Return the state of an open slot and the steps that repair it.

    ``counts`` maps each primary's node ID to its number of keys in the slot.
    """
    nodes = [view.myself for view in views]
    owners = [node for node in nodes if node.slots >> slot & 1]
    ends = [node for node in nodes if slot in node.migrating or slot in node.importing]
    if len(owners) > 1:
        return Diagnosis(slot, "disputed", ())
    if _is_peer_unreachable(slot, owners, views):
        return Diagnosis(slot, "unreachable", ())
    if not owners:
        return _adopt(slot, ends, nodes, counts)
    (owner,) = owners
    target_id = _target_id(slot, views[nodes.index(owner)])
    others = [
        node
        for node in nodes
        if node is not owner and (node in ends or counts.get(node.id) or node.id == target_id)
    ]
    holders = [node for node in others if counts.get(node.id)]
    if [node.id for node in others] == [target_id]:
        return _complete(slot, owner, others[0], counts)
    if len(others) == 1 and others[0].importing.get(slot) == owner.id and holders:
        return _complete(slot, owner, others[0], counts)
    if not holders:
        is_opened = owner in ends or any(slot in node.importing for node in others)
        return Diagnosis(slot, "opened" if is_opened else "closed", tuple(_close(slot, ends)))
    rest = [node for node in ends if node not in holders]
    return Diagnosis(slot, "stray", (*_return_to_owner(slot, owner, holders), *_close(slot, rest)))


def _target_id(slot: int, view: View) -> str:
    """Return the ID of the primary to which a node is migrating a slot, or "".

    After a failover of the target, Redis goes on naming the node that is now a replica.
    """
    named = view.myself.migrating.get(slot, "")
    line = view.lines.get(named)
    return line.primary_id if line and line.primary_id else named


def _is_peer_unreachable(slot: int, owners: Sequence[Line], views: Sequence[View]) -> bool:
    """Return whether the slot's owner, or its migration target, is an unreachable primary."""
    if owners:
        named = [view.lines.get(_target_id(slot, view)) for view in views if view.myself in owners]
    else:
        named = [view.lines.get(view.owner_of(slot)) for view in views]
    reachable = {view.myself.id for view in views}
    return any(line and line.is_primary and line.id not in reachable for line in named)


def _complete(slot: int, source: Line, target: Line, counts: Mapping[str, int]) -> Diagnosis:
    """Plan the rest of a migration: set missing states, move the keys, assign the slot.

    The target learns of the new owner first.
    """
    left = counts.get(source.id, 0)
    arrived = counts.get(target.id, 0)
    steps: list[Step] = []
    if source.migrating.get(slot) != target.id:
        steps.append(Step(source, slot, ("MIGRATING", target.id)))
    if slot not in target.importing:
        steps.append(Step(target, slot, ("IMPORTING", source.id)))
    if left:
        steps.append(Step(source, slot, target=target))
    steps += [Step(node, slot, ("NODE", target.id)) for node in (target, source)]
    if not arrived and slot not in target.importing:
        stage = "forgotten"
    elif not left:
        stage = "moved"
    elif arrived:
        stage = "moving"
    else:
        stage = "ready"
    return Diagnosis(slot, stage, tuple(steps))


def _return_to_owner(slot: int, owner: Line, holders: Sequence[Line]) -> list[Step]:
    """Return the steps that move stray keys from ``holders`` to the slot's owner.

    The slot is opened on each holder first, because a node migrates keys only of an open slot.
    """
    steps = []
    for node in holders:
        if slot not in node.importing and slot not in node.migrating:
            steps.append(Step(node, slot, ("IMPORTING", owner.id)))
        steps.append(Step(node, slot, target=owner))
        steps.append(Step(node, slot, ("STABLE",)))
    return steps


def _close(slot: int, ends: Sequence[Line]) -> list[Step]:
    return [Step(node, slot, ("STABLE",)) for node in ends]


def _adopt(
    slot: int, ends: Sequence[Line], nodes: Sequence[Line], counts: Mapping[str, int]
) -> Diagnosis:
    """Plan to give an unowned slot to the node with most of its keys, or else one migrating it."""
    ranked = sorted(nodes, key=lambda node: (-counts.get(node.id, 0), node not in ends, node.id))
    chosen, *others = ranked
    holders = [node for node in others if counts.get(node.id)]
    first = Step(chosen, slot, ("NODE", chosen.id))
    rest = [node for node in ends if node is not chosen and node not in holders]
    steps = (first, *_return_to_owner(slot, chosen, holders), *_close(slot, rest))
    return Diagnosis(slot, "unowned", steps)
