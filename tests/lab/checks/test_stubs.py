"""The stubs have the attributes and the roles of the servers for which they stand."""

from collections.abc import Iterator

from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.parser import parse_scenario
from tests.lab.checks.stubs import Stub, StubRun
from tests.lab.losses import SYNC


def differences(stub: Stub, real: object, path: str) -> Iterator[str]:
    """Yield the attributes of a stub whose flag or word differs from that of the real object."""
    for name, value in vars(stub).items():
        real_value = getattr(real, name)
        if isinstance(value, Stub):
            yield from differences(value, real_value, f"{path}.{name}")
        elif isinstance(real_value, bool | str) and name != "replid" and value != real_value:
            yield f"{path}.{name} is {value!r}, not {real_value!r}"


def test_a_stubbed_primary_and_replica_are_like_simulated_ones() -> None:
    scenario = parse_scenario(f"nodes a b\nconfig b: replicaof {{a}}\n{SYNC}end 2s")
    simulation = Simulation(scenario, 1)
    simulation.run()
    stubs = StubRun("a b")
    stubs.b.follow(stubs.a)
    for name, stub in stubs.nodes.items():
        assert list(differences(stub.parts, simulation.nodes[name].parts, name)) == []
