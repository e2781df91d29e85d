"""What every action declares about itself, and the base classes of actions.

A *server* is a data node or a Sentinel; the syntax of actions calls both NODE. A *host* is a server
or a client. A *target* stands for a host: it is a name, or ``primary``, which is resolved to a name
when the step is due.
"""

import inspect
from collections.abc import Collection
from dataclasses import KW_ONLY, dataclass, replace
from typing import TYPE_CHECKING, ClassVar, Final, Self

from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.scenario.actions.targets import Replacements, Target, name_of, parse_target
from pyredis.lab.scenario.tokenizer import Words, show_time

if TYPE_CHECKING:
    from pyredis.lab.scenario.scope import Scope

UP: Final = ProcessState.UP
PAUSED: Final = ProcessState.PAUSED
DOWN: Final = ProcessState.DOWN
ANY_STATE: Final = frozenset(ProcessState)


@dataclass(frozen=True)
class Backends:
    """Where an action can run besides the simulator, which has them all."""

    real_runs: bool  # ``pyredis lab run --real``
    up_command: bool  # ``pyredis up``
    why_not_real: str = ""  # the reason that the user is given if ``real_runs`` is false


EVERYWHERE: Final = Backends(real_runs=True, up_command=True)
SCENARIOS_ONLY: Final = Backends(real_runs=True, up_command=False)
"""In the simulator and with ``--real``. Most such actions need a host that the lab controls."""


def simulator_only(reason: str) -> Backends:
    """Return the backends of an action that real processes cannot have, for this reason."""
    return Backends(real_runs=False, up_command=False, why_not_real=reason)


class SameVerb:
    """In ``undone_by``, stands for the class that is being defined, which cannot name itself."""


@dataclass(frozen=True)
class Spec:
    """The facts about one verb. No field has a default, so that none can be forgotten."""

    syntax: str
    """The verb and its arguments, as help texts show them."""
    _: KW_ONLY
    runs_on: Backends
    undone_by: tuple[type[BaseAction | SameVerb], ...]
    """The repairs of this fault. The shrinker removes a fault together with its repair."""
    disturbs: bool
    """Whether the servers may need time to settle afterwards, so that a deadline for their recovery
    begins anew. This holds for every fault, and for most repairs too: after ``heal``, for example,
    the nodes have yet to reconnect."""

    @property
    def verb(self) -> str:
        """The first word of the action."""
        return self.syntax.partition(" ")[0]


@dataclass(frozen=True, kw_only=True)
class ServerSpec(Spec):
    """The facts about a verb that acts on one server."""

    acts_on: Collection[ProcessState]
    """The states in which the process must be. In any other, the executors skip the action, and
    ``pyredis up`` refuses it."""
    leads_to: tuple[ProcessState, ...]
    """The states that the process enters, in order. The story names the action as their cause, and
    ``pyredis up`` waits for the last."""
    stalls: bool
    """Whether the process may see its clock jump, which justifies TILT mode in a Sentinel."""

    @property
    def stops_replies(self) -> bool:
        """Whether the process ends or is suspended, so that its counters must be read before."""
        return DOWN in self.leads_to or PAUSED in self.leads_to


@dataclass(frozen=True)
class BaseAction:
    """The interface of all actions. The methods here suit one without arguments."""

    spec: ClassVar[Spec]

    @classmethod
    def description(cls) -> str:
        """Return the first paragraph of the docstring, as it follows the syntax in a help text."""
        paragraph = inspect.cleandoc(cls.__doc__ or "").partition("\n\n")[0].replace("\n", " ")
        return paragraph[:1].lower() + paragraph[1:]

    @classmethod
    def is_available(cls, scope: Scope) -> bool:
        """Return whether the scenario's kind of deployment has this action."""
        return True

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        """Parse the words after the verb. Raises ScenarioError."""
        return cls()

    def __str__(self) -> str:
        """Return the action as a scenario file spells it."""
        return self.spec.verb

    def hosts(self) -> tuple[Target, ...]:
        """Return the servers and clients that the action targets, in the order of its text."""
        return ()

    def with_hosts(self, replacements: Replacements) -> Self | None:
        """Return a copy with some hosts replaced or removed; None if it needs a removed one."""
        return self

    def is_undone_by(self, later: BaseAction) -> bool:
        """Return whether ``later`` repairs this fault, on the same hosts or everywhere."""
        repairs = tuple(type(self) if each is SameVerb else each for each in self.spec.undone_by)
        is_repair = isinstance(later, repairs)
        return is_repair and (not later.hosts() or later.hosts() == self.hosts())


@dataclass(frozen=True)
class NodeAction(BaseAction):
    """An action whose first argument is one node."""

    node: Target

    @property
    def name(self) -> str:
        """The name of the node. Raises ValueError for a primary that has not been resolved."""
        return name_of(self.node)

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        return cls(parse_target(scope, words, scope.server))

    def __str__(self) -> str:
        return f"{self.spec.verb} {self.node}"

    def hosts(self) -> tuple[Target, ...]:
        return (self.node,)

    def with_hosts(self, replacements: Replacements) -> Self | None:
        node = replacements.get(self.node, self.node)
        return None if node is None else replace(self, node=node)


class ServerAction(NodeAction):
    """``VERB NODES``: a fault of a server or its repair. A set gives one action for each member."""

    spec: ClassVar[ServerSpec]


@dataclass(frozen=True)
class TimedServerAction(ServerAction):
    """``VERB NODES TIME``: a fault of a server with a duration."""

    duration_us: int

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        return cls(parse_target(scope, words, scope.server), words.time())

    def __str__(self) -> str:
        return f"{super().__str__()} {show_time(self.duration_us)}"
