"""The data model of a scenario: servers, clients, timed actions and expectations.

Users write scenarios as text. The README of this package describes the language, and ``parser.py``
reads it. Campaigns build scenarios directly. ``render.py`` converts a scenario back to text.
"""

from dataclasses import dataclass, field
from typing import Final

from pyredis.lab.clients.load import NEVER_US, Load
from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.actions.operator import Command
from pyredis.lab.scenario.conditions import Condition, Count, Down
from pyredis.lab.scenario.network_settings import NetworkSetting
from pyredis.lab.scenario.scope import NodeDirective, ScenarioError
from pyredis.lab.scenario.vocabulary import Deployment

__all__ = [
    "SEED_MAX",
    "Expectation",
    "NodeDirective",
    "RandomFaults",
    "Scenario",
    "ScenarioError",
    "Step",
    "Trigger",
]

SEED_MAX: Final = (1 << 64) - 1


@dataclass(frozen=True, slots=True)
class Step:
    """An action scheduled for a virtual time."""

    time_us: int
    action: Action
    line: int = 0  # in the scenario's file; 0 for a random fault


@dataclass(frozen=True, slots=True)
class Trigger:
    """A ``when`` statement: an action that follows the first entry into a state of a move."""

    node: str
    state: str  # as CLUSTER MIGRATION STATUS shows it
    action: Action
    start_us: int = 0  # of the time in which an entry counts
    end_us: int = NEVER_US
    delay_us: int = 0  # from the entry to the action
    line: int = 0


@dataclass(frozen=True, slots=True)
class RandomFaults:
    """A ``faults random`` statement: which kinds of fault to inject, where, and how often."""

    kinds: tuple[str, ...]
    every_us: tuple[int, int]  # the shortest and the longest time from one fault to the next
    start_us: int
    end_us: int
    duration_us: tuple[int, int]  # how long a fault lasts
    nodes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Expectation:
    """A condition that must hold: at one time, soon (``within_us``), or always (``until_us``).

    Without ``time_us`` it must hold at the end of the run.
    """

    condition: Condition
    time_us: int | None = None
    within_us: int | None = None
    until_us: int | None = None
    line: int = 0

    @property
    def is_exemption(self) -> bool:
        """Whether it exempts a node or a client from the checks at the end of the run."""
        condition = self.condition
        is_about_client = isinstance(condition, Count) and condition.counter == "acked"
        return self.time_us is None and (is_about_client or isinstance(condition, Down))


@dataclass(frozen=True, slots=True)
class Scenario:
    """A parsed scenario: nodes, configuration, clients, steps and expectations."""

    source: str
    title: str = ""
    nodes: tuple[str, ...] = ()  # servers with data
    sentinels: tuple[str, ...] = ()
    config: tuple[NodeDirective, ...] = ()
    network: tuple[NetworkSetting, ...] = ()
    loads: tuple[Load, ...] = ()
    steps: tuple[Step, ...] = ()
    faults: tuple[RandomFaults, ...] = ()
    expectations: tuple[Expectation, ...] = ()
    end_us: int = 0
    is_cluster: bool = False  # the servers are nodes of a cluster
    shards: tuple[tuple[str, ...], ...] = ()  # the cluster's initial shards
    view: tuple[str, ...] = ()  # what its page draws; it has no effect on the run
    is_raft: bool = False  # the servers are the members of a Raft group
    # The machine of each node that a ``host`` statement names. Only the page needs it, since the
    # parser has already replaced each machine by its nodes.
    machines: dict[str, str] = field(default_factory=dict, compare=False)
    triggers: tuple[Trigger, ...] = ()  # A simulation turns each into a step, or drops it.
    # The defaults of ``--seed`` and ``--without``. A runner gets both from its caller.
    seed: int = field(default=1, compare=False)
    without: tuple[str, ...] = field(default=(), compare=False)

    @property
    def kind(self) -> Deployment:
        """The kind of deployment that the scenario describes."""
        if self.is_raft:
            return "raft"
        if self.is_cluster:
            return "cluster"
        return "sentinels" if self.sentinels else "replication"

    @property
    def servers(self) -> tuple[str, ...]:
        """The names of all data nodes and Sentinels."""
        return self.nodes + self.sentinels

    @property
    def replicas(self) -> set[str]:
        """The names of the data nodes that start as replicas."""
        lines = (each for each in self.config if each.text.startswith(("replicaof ", "slaveof ")))
        return {name for shard in self.shards for name in shard[1:]} | {each.node for each in lines}

    @property
    def commands(self) -> list[Command]:
        """The commands that the steps send, in order."""
        return [step.action for step in self.steps if isinstance(step.action, Command)]

    def directives(self, node: str) -> list[str]:
        """Return the scenario's configuration lines for a node."""
        return [each.text for each in self.config if each.node == node]

    def exempt_from_final_checks(self) -> set[str]:
        """Return the nodes and clients that are exempt from the default checks at the end of a run.

        These are the nodes in a ``down`` expectation and the clients in an ``acked`` expectation.
        """
        names: set[str] = set()
        for each in self.expectations:
            match each.condition:
                case Down(server):
                    names.add(server)
                case Count(counter="acked", client=""):
                    names.update(load.name for load in self.loads)
                case Count(counter="acked", client=client):
                    names.add(client)
        return names
