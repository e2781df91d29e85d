"""The simulator's liveness checks detect a cluster that does not recover, unless it cannot."""

from collections.abc import Callable
from typing import cast

import pytest

from pyredis.base.timers import NEVER
from pyredis.cluster.model.events import Ineligibility
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import availability, election
from pyredis.lab.cluster.kind import CLUSTERS
from pyredis.lab.cluster.liveness import bounds_ms
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.world.world import US_PER_S
from tests.cluster.scenes import CLUSTER, run
from tests.support.scenarios import parse_demanding

ERASED = "at 3s kill a1\nat 3s erase a1\nat 3100ms start a1\nat 4s repair\n"
REPAIRED = "eventually within 20s checks of repair == 1\nexpect served\nend 5s\n"


def failure(text: str, **defects: Callable[[Cluster], object]) -> str:
    """Inject defects into the named nodes at 3.5 s, and return the resulting violation."""
    simulation = Simulation(parse_demanding(f"{CLUSTER}{text}end 30s\n"), 1, kind=CLUSTERS)

    def inject_fault() -> None:
        for name, defect in defects.items():
            defect(cast(SimClusterNode, simulation.nodes[name]).cluster)

    simulation.world.at(7 * US_PER_S // 2, inject_fault)
    (violation,) = simulation.run().violations
    return f"{violation.kind}: {violation.text}"


def give_slot_0_to_b1(cluster: Cluster) -> None:
    cluster.assign(1, cluster.table.owners[5461])


@pytest.mark.parametrize(("extension", "served_ms"), [("none", 26_250), ("fast-detection", 23_750)])
def test_the_bounds_are_those_of_the_documentation(extension: str, served_ms: int) -> None:
    settings = f"config *: cluster-node-timeout 5000\nconfig *: ha-extensions {extension}\n"
    simulation = run("end 1s\n", cluster=f"cluster 1 x 1\n{settings}")
    bounds = bounds_ms(simulation.nodes["a1"].engine.config)
    assert bounds == {"one-owner": 13_750, "served": served_ms, "agreement": served_ms + 61_000}


def test_repair_cannot_hide_a_slot_that_its_owner_has_dropped() -> None:
    found = failure("at 3500ms heal\nat 3500ms repair\n", a1=give_slot_0_to_b1)
    assert found.startswith("one-owner: for 4.")
    assert found.endswith("(the bound is 4.100 s): no node claims the slots 0")


@pytest.mark.slow
def test_delslots_exempts_its_own_slots_only() -> None:
    found = failure("at 3s a1: CLUSTER DELSLOTS 1 2\n", a1=give_slot_0_to_b1)
    assert found.endswith("no node claims the slots 0")
    run(f"at 3s a1: CLUSTER DELSLOTSRANGE 0 9\nat 3s repair\n{REPAIRED}")


def test_an_exemption_ends_when_the_slot_has_an_owner_again() -> None:
    text = "at 2s a1: CLUSTER DELSLOTS 0\nat 2s a1: CLUSTER ADDSLOTS 0\n"
    assert failure(text, a1=give_slot_0_to_b1).endswith("no node claims the slots 0")


def test_two_nodes_that_name_different_owners_are_found() -> None:
    def freeze_a_wrong_view(cluster: Cluster) -> None:
        give_slot_0_to_b1(cluster)
        cluster.assign = lambda slots, node: None  # type: ignore[method-assign]

    assert failure("", c2=freeze_a_wrong_view).endswith("a1 and c2 disagree about slots 0")


@pytest.mark.slow
def test_an_ask_circle_is_a_violation_unless_the_operator_made_it() -> None:
    opened = "at 3s reshard 0 to b1 steps 2\n"
    found = failure(opened, b1=lambda cluster: cluster.importing.clear())
    assert found.endswith("slot 0: a1 replies ASK, b1 replies MOVED")
    run(f"{opened}at 3500ms b1: CLUSTER SETSLOT 0 STABLE\nend 11s\n")


@pytest.mark.slow
def test_a_cluster_that_does_not_serve_again_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    def never_ready(cluster: Cluster) -> None:
        monkeypatch.setattr(availability, "ready_ms", lambda cluster: NEVER)

    found = failure("at 4s kill a1\nat 4s start a1\n", a1=never_ready)
    assert found.startswith("served: ")
    assert found.endswith("(the bound is 7.600 s): a1 is not in the state ok")


@pytest.mark.slow
def test_an_erased_primary_has_to_be_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(election, "why_ineligible", lambda cluster: Ineligibility.NO_FAILOVER)
    settings = "set ha-extensions addresses\nset cluster-replica-validity-factor 0\n"
    found = failure(settings + ERASED)
    assert found.startswith("one-owner: ")
    assert found.endswith("no node claims the slots 0-5460")


def test_repair_promotes_a_replica_that_cannot_be_elected() -> None:
    run(
        f"config a2: cluster-replica-no-failover yes\n{ERASED}{REPAIRED}expect a2: ROLE lacks slave"
    )
