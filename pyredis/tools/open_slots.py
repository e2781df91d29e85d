"""Slots whose move from one node to another was cut off: how far it is, and how to go on.

Who moves a slot by hand sends four kinds of commands, and can be cut off behind each:

    1. the target:  SETSLOT n IMPORTING source
    2. the source:  SETSLOT n MIGRATING target
    3. the source:  MIGRATE, until it has no key of the slot any more
    4. both:        SETSLOT n NODE target

From what the nodes say, and where the keys are, follows what is left to do. No key is ever in two
places, and none is written over. So it is always safe to go on; and as long as no key has arrived,
it is also safe to go back, which is done where only one of the two nodes knows of the move.

A key that has arrived at the target while the source does not know that the slot moves is found by
no client: the source says that there is none. Such moves come first.

A node that does not answer may have keys of the slot, too. If it is the owner, or the target that
the owner names, nothing is done: its keys would be lost, or clients would write them anew.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from pyredis.protocol.nodes import Line
    from pyredis.tools.cluster_views import View


class Step(NamedTuple):
    """A command for a node: SETSLOT with these words. Or all keys of the slot go to ``target``."""

    node: Line
    slot: int
    words: tuple[str, ...] = ()
    target: Line | None = None

    def __str__(self) -> str:
        """The step as a command line."""
        node = self.node
        if self.target is not None:
            return f"move all keys of slot {self.slot} from {node.address} to {self.target.address}"
        words = " ".join(self.words)
        return f"redis-cli -h {node.host} -p {node.port} CLUSTER SETSLOT {self.slot} {words}"


class Diagnosis(NamedTuple):
    """What is the matter with a slot, and what to do, in that order."""

    slot: int
    stage: str
    steps: tuple[Step, ...]


STAGES: Final = {
    "opened": "only one of the two nodes knows of the move, and no key has moved",
    "ready": "both nodes know of the move, and no key has moved",
    "moving": "some keys have moved",
    "moved": "all keys have moved, but the slot still has its old owner",
    "closed": "the new owner has the slot, but another node still has it open",
    "left": "a node has keys of the slot, which belongs to another one",
    "nobody": "no node has the slot",
    "disputed": "several nodes say that they have the slot: they have not agreed yet",
    "silent": "a primary that may have keys of it does not answer: start it, or forget it",
}


def opened(views: Sequence[View]) -> list[int]:
    """The slots that some node has open."""
    found: set[int] = set()
    for view in views:
        found.update(view.myself.migrating, view.myself.importing)
    return sorted(found)


def diagnose(slot: int, views: Sequence[View], counts: Mapping[str, int]) -> Diagnosis:
    """``counts`` has the keys of the slot at each primary, by its id."""
    nodes = [view.myself for view in views]
    owners = [node for node in nodes if node.slots >> slot & 1]
    ends = [node for node in nodes if slot in node.migrating or slot in node.importing]
    if len(owners) > 1:
        return Diagnosis(slot, "disputed", ())
    if _is_one_silent(slot, owners, views):
        return Diagnosis(slot, "silent", ())
    if not owners:
        return _adopt(slot, ends, nodes, counts)
    (owner,) = owners
    others = [node for node in nodes if node is not owner and (node in ends or counts.get(node.id))]
    holders = [node for node in others if counts.get(node.id)]
    target = next((node for node in others if owner.migrating.get(slot) == node.id), None)
    if target is not None and others == [target]:
        return _go_on(slot, owner, target, counts)
    if len(others) == 1 and others[0].importing.get(slot) == owner.id and holders:
        return _go_on(slot, owner, others[0], counts)
    if not holders:
        stage = "opened" if slot in owner.migrating or slot in owner.importing else "closed"
        if any(slot in node.importing for node in others):
            stage = "opened"
        return Diagnosis(slot, stage, tuple(Step(node, slot, ("STABLE",)) for node in ends))
    rest = [node for node in ends if node not in holders]
    return Diagnosis(slot, "left", (*_bring_home(slot, owner, holders), *_close(slot, rest)))


def _is_one_silent(slot: int, owners: Sequence[Line], views: Sequence[View]) -> bool:
    """Whether the owner, or the target that it names, is a primary that has not answered."""
    named = [
        view.lines.get(view.myself.migrating.get(slot, "") if owners else view.owner_of(slot))
        for view in views
        if not owners or view.myself in owners
    ]
    answering = {view.myself.id for view in views}
    return any(line and line.is_primary and line.id not in answering for line in named)


def _go_on(slot: int, source: Line, target: Line, counts: Mapping[str, int]) -> Diagnosis:
    """The move can be finished: open what is not open, move the rest, tell the target first."""
    left, arrived = counts.get(source.id, 0), counts.get(target.id, 0)
    is_known = slot in source.migrating and slot in target.importing
    if not arrived and not is_known:
        ends = [node for node in (source, target) if slot in (*node.migrating, *node.importing)]
        return Diagnosis(slot, "opened", tuple(Step(node, slot, ("STABLE",)) for node in ends))
    steps: list[Step] = []
    if slot not in source.migrating:
        steps.append(Step(source, slot, ("MIGRATING", target.id)))
    if slot not in target.importing:
        steps.append(Step(target, slot, ("IMPORTING", source.id)))
    if left:
        steps.append(Step(source, slot, target=target))
    steps += [Step(node, slot, ("NODE", target.id)) for node in (target, source)]
    stage = "moving" if left and arrived else "ready" if left else "moved"
    return Diagnosis(slot, stage, tuple(steps))


def _bring_home(slot: int, owner: Line, holders: Sequence[Line]) -> list[Step]:
    """Keys that are not with the owner go there. A node gives keys away only of an open slot."""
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
    """Nobody has the slot: it goes to the node with the most keys of it, or that was to get it."""
    ranked = sorted(nodes, key=lambda node: (-counts.get(node.id, 0), node not in ends, node.id))
    chosen, *others = ranked
    holders = [node for node in others if counts.get(node.id)]
    first = Step(chosen, slot, ("NODE", chosen.id))
    rest = [node for node in ends if node is not chosen and node not in holders]
    steps = (first, *_bring_home(slot, chosen, holders), *_close(slot, rest))
    return Diagnosis(slot, "nobody", steps)
