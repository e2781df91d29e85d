"""The actions by which a scenario plays an operator or a client: commands, failovers, moves."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Self

from pyredis.lab.scenario.actions.base import (
    EVERYWHERE,
    SCENARIOS_ONLY,
    BaseAction,
    NodeAction,
    Spec,
    simulator_only,
)
from pyredis.lab.scenario.actions.cluster import parse_slots, show_slots
from pyredis.lab.scenario.actions.targets import (
    parse_target,
)
from pyredis.lab.scenario.tokenizer import Words, quote, unquote
from pyredis.lab.scenario.vocabulary import ADDRESS_COMMANDS

if TYPE_CHECKING:
    from pyredis.lab.scenario.scope import Scope


@dataclass(frozen=True)
class Command(NodeAction):
    """Sends a command to a server.

    The full form is ``NODE/ACTOR: COMMAND -> LABEL``.
    """

    spec = Spec("NODE: COMMAND", runs_on=EVERYWHERE, undone_by=(), disturbs=True)

    argv: tuple[str, ...]
    actor: str = ""  # The commands of one actor to one server share a connection.
    label: str = ""  # Conditions refer to the reply by this name.

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        """Parse the whole action, since it has no verb. Raises ScenarioError."""
        actor = ""
        words.split_colon()
        if words.is_at("primary"):
            node = parse_target(scope, words, scope.server)
        else:
            name, _, actor = words.next("a node").partition("/")
            node = scope.server(name)
        words.require(":")
        if actor:
            scope.actors.add(actor)
        argv = words.rest()
        label = ""
        if "->" in argv:
            if argv.index("->") != len(argv) - 2:
                scope.fail("one label at the end, after '->'")
            *argv, _, label = argv
            scope.labels.add(label)
        if not argv:
            scope.fail("a command")
        if argv[0].upper() in ADDRESS_COMMANDS:
            argv = [
                scope.spelled(word) if scope.spelled(word) in scope.nodes else word for word in argv
            ]
        return cls(node, tuple(unquote(argv)), actor, label)

    def __str__(self) -> str:
        actor = f"/{self.actor}" if self.actor else ""
        label = f" -> {self.label}" if self.label else ""
        return f"{self.node}{actor}: {' '.join(map(quote, self.argv))}{label}"


class Switch(NodeAction):
    """Promotes a replica without losing a write; Redis' Sentinel lacks this."""

    spec = Spec("switch NODE", runs_on=EVERYWHERE, undone_by=(), disturbs=True)

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        return cls(scope.node(words.next("a replica")))


@dataclass(frozen=True)
class Move(NodeAction):
    """Begins to move slots of a cluster atomically to the shard of a node."""

    spec = Spec("move SLOTS to NODE", runs_on=EVERYWHERE, undone_by=(), disturbs=True)

    slots: range

    @classmethod
    def is_available(cls, scope: Scope) -> bool:
        return scope.is_cluster

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        slots = parse_slots(scope, words)
        words.require("to")
        return cls(parse_target(scope, words, scope.node), slots)

    def __str__(self) -> str:
        return f"move {show_slots(self.slots)} to {self.node}"


class TimeOut(NodeAction):
    """Makes the election timer of a member of a Raft group expire."""

    spec = Spec(
        "time-out NODE",
        runs_on=simulator_only("the timers of a process cannot be set"),
        undone_by=(),
        disturbs=True,
    )

    @classmethod
    def is_available(cls, scope: Scope) -> bool:
        return scope.is_raft

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        return cls(scope.node(words.next("a member")))


@dataclass(frozen=True)
class ActorAction(BaseAction):
    """An action on an *actor*: a client that the scenario plays itself, as in ``n1/w1: GET k``.

    It appears in the story, but leaves the executors nothing to do.
    """

    actor: str

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        return cls(scope.spelled(words.next("an actor")))

    def __str__(self) -> str:
        return f"{self.spec.verb} {self.actor}"


class PauseActor(ActorAction):
    """Suspends an actor. The parser refuses its commands until it is resumed."""

    spec = Spec("pause ACTOR", runs_on=SCENARIOS_ONLY, undone_by=(), disturbs=True)


class ResumeActor(ActorAction):
    """Lets a suspended actor continue."""

    spec = Spec("resume ACTOR", runs_on=SCENARIOS_ONLY, undone_by=(), disturbs=True)


OperatorAction = Switch | Move | TimeOut | Command | PauseActor | ResumeActor
