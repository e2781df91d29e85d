"""The actions of a cluster's operator. ``lab/cluster/operator.py`` has their procedures."""

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final, Self

from pyredis.lab.scenario.actions.base import (
    SCENARIOS_ONLY,
    BaseAction,
    Spec,
)
from pyredis.lab.scenario.actions.targets import (
    Replacements,
    Target,
)
from pyredis.lab.scenario.tokenizer import Words

if TYPE_CHECKING:
    from pyredis.lab.scenario.scope import Scope

_COMMANDS_MAX: Final = 999


@dataclass(frozen=True)
class Operation(BaseAction):
    """An action of many commands. ``... steps 3`` ends it after three, as if it were killed."""

    commands_max: int | None = field(default=None, kw_only=True)

    @classmethod
    def is_available(cls, scope: Scope) -> bool:
        return scope.is_cluster

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        operation = cls._parse_arguments(scope, words)
        if not words.accept("steps"):
            return operation
        return replace(operation, commands_max=scope.count(words.next("a number"), _COMMANDS_MAX))

    @classmethod
    def _parse_arguments(cls, scope: Scope, words: Words) -> Self:
        return cls()

    def __str__(self) -> str:
        text = f"{self.spec.verb} {self._show_arguments()}".rstrip()
        return text if self.commands_max is None else f"{text} steps {self.commands_max}"

    def _show_arguments(self) -> str:
        return ""


@dataclass(frozen=True)
class NodeOperation(Operation):
    """An operation that names a node."""

    node: str

    @classmethod
    def _parse_arguments(cls, scope: Scope, words: Words) -> Self:
        return cls(scope.node(words.next("a node")))

    def _show_arguments(self) -> str:
        return self.node

    def hosts(self) -> tuple[Target, ...]:
        return (self.node,)

    def with_hosts(self, replacements: Replacements) -> Self | None:
        node = replacements.get(self.node, self.node)
        return None if node is None else replace(self, node=node)


@dataclass(frozen=True)
class Reshard(NodeOperation):
    """Moves slots, key by key, to the shard of a node."""

    spec = Spec("reshard SLOTS to NODE", runs_on=SCENARIOS_ONLY, undone_by=(), disturbs=True)

    slots: range

    @classmethod
    def _parse_arguments(cls, scope: Scope, words: Words) -> Self:
        slots = parse_slots(scope, words)
        words.require("to")
        return cls(scope.node(words.next("a node")), slots)

    def _show_arguments(self) -> str:
        return f"{show_slots(self.slots)} to {self.node}"


@dataclass(frozen=True)
class Abort(Operation):
    """Cancels an atomic move of slots, or one by keys in which no key has moved yet."""

    spec = Spec("abort SLOTS", runs_on=SCENARIOS_ONLY, undone_by=(), disturbs=True)

    slots: range

    @classmethod
    def _parse_arguments(cls, scope: Scope, words: Words) -> Self:
        return cls(parse_slots(scope, words))

    def _show_arguments(self) -> str:
        return show_slots(self.slots)


class Fix(Operation):
    """Closes the slots that a migration has left open, as ``redis-cli --cluster fix`` does."""

    spec = Spec("fix", runs_on=SCENARIOS_ONLY, undone_by=(), disturbs=True)


class AddNode(NodeOperation):
    """Introduces a node as a primary without slots."""

    spec = Spec("add-node NODE", runs_on=SCENARIOS_ONLY, undone_by=(), disturbs=True)


@dataclass(frozen=True)
class AddReplica(NodeOperation):
    """Introduces a node as a replica in the shard of another."""

    spec = Spec("add-replica NODE to NODE", runs_on=SCENARIOS_ONLY, undone_by=(), disturbs=True)

    shard_of: str

    @classmethod
    def _parse_arguments(cls, scope: Scope, words: Words) -> Self:
        node = scope.node(words.next("a node"))
        words.require("to")
        return cls(node, scope.node(words.next("a node")))

    def _show_arguments(self) -> str:
        return f"{self.node} to {self.shard_of}"

    def hosts(self) -> tuple[Target, ...]:
        return self.node, self.shard_of

    def with_hosts(self, replacements: Replacements) -> Self | None:
        node = replacements.get(self.node, self.node)
        shard_of = replacements.get(self.shard_of, self.shard_of)
        if node is None or shard_of is None:
            return None
        return replace(self, node=node, shard_of=shard_of)


class DeleteNode(NodeOperation):
    """Has all nodes forget a node without slots, and resets it."""

    spec = Spec("del-node NODE", runs_on=SCENARIOS_ONLY, undone_by=(), disturbs=True)


class Repair(Operation):
    """Waits for the liveness checks, and then fixes what the cluster cannot fix by itself."""

    spec = Spec("repair", runs_on=SCENARIOS_ONLY, undone_by=(), disturbs=False)


ClusterAction = Reshard | Abort | Fix | AddNode | AddReplica | DeleteNode | Repair


def parse_slots(scope: Scope, words: Words) -> range:
    """Parse one slot, or a range such as ``0-99``, which includes both ends."""
    first, _, last = words.next("a slot range such as 0-99").partition("-")
    slots = range(scope.slot(first), scope.slot(last or first) + 1)
    if not slots:
        scope.fail("the smaller slot first", last)
    return slots


def show_slots(slots: range) -> str:
    """Format a range of slots as ``0-99``, or a single one as ``0``."""
    return f"{slots[0]}-{slots[-1]}" if len(slots) > 1 else str(slots[0])
