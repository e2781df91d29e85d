"""Scenarios, planted bugs and assertions for the tests of the causes of lost writes."""

from collections.abc import Callable

from pyredis.lab.checks.losses import Cause
from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.clients.ledger import LEDGER
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.simulator import KINDS
from pyredis.lab.world.world import US_PER_S
from tests.support.scenarios import parse_demanding

Plant = Callable[[Simulation], None]
SYNC = 'config *: repl-diskless-sync-delay 0\nconfig *: save ""\n'
SINGLE = "nodes a\nload w to a until 3s mix none\n"
PAIR = f"nodes a b\nconfig b: replicaof {{a}}\n{SYNC}load w to a until 5s mix none\n"
GROUP = f"""\
nodes a b c
config {{b,c}}: replicaof {{a}}
{SYNC}sentinels s
monitor mymaster a quorum 1 down-after 1s failover-timeout 5s
load w to a until 5s mix none
"""
CLUSTER = """\
cluster {a1,a2} {b1} {c1}
config *: cluster-node-timeout 1000
load w to slot 0 from 2500ms until 6s mix none
"""


def run(text: str, *plants: tuple[float, Plant]) -> Outcome:
    scenario = parse_demanding(text)
    kind = KINDS[scenario.kind]
    simulation = Simulation(scenario, scenario.seed, kind=kind)
    for time_s, plant in plants:
        simulation.world.at(round(time_s * US_PER_S), plant, simulation)
    return simulation.run()


def causes(outcome: Outcome) -> set[Cause]:
    assert outcome.succeeded, outcome.violations[0]
    return {Cause(each.cause) for each in outcome.lost}


def violation(outcome: Outcome, kind: str = "lost-write") -> str:
    assert kind in [each.kind for each in outcome.violations], outcome.lost
    return next(each.text for each in outcome.violations if each.kind == kind)


def deletes(name: str) -> Plant:
    """Return an injectable bug: a server deletes the clients' writes and propagates that."""

    def plant(simulation: Simulation) -> None:
        node = simulation.nodes[name]
        ks = node.engine.ks

        def delete() -> None:
            for key in [key for key in ks.dbs[0].data if key.startswith(LEDGER)]:
                ks.dbs[0].remove(key)
                ks.propagate(0, (b"DEL", key), is_side_effect=True)
            node.engine.close_unit()

        node.later(delete)

    return plant


def follows(name: str, primary: str | None) -> Plant:
    """Return an injectable bug: a server changes its role without a command."""

    def plant(simulation: Simulation) -> None:
        node = simulation.nodes[name]
        if primary is None:
            node.later(node.parts.replication.unfollow)
        else:
            node.later(node.parts.replication.follow, primary, 6379)

    return plant


def transaction(name: str, *commands: str) -> Plant:
    """Return an action: an operator sends the commands to a server, between MULTI and EXEC."""

    def plant(simulation: Simulation) -> None:
        for command in ("MULTI", *commands, "EXEC"):
            simulation.nodes[name].ask(command.encode().split(), lambda reply: None, "operator")

    return plant
