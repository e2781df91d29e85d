"""The server runs the designs that the task allows, also under loads that the grader leaves out."""

from typing import Any, cast

import pytest

from pyredis.lab.raft.kind import SimRaftKind
from pyredis.lab.raft.process import SimRaftNode
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.world.world import US_PER_S
from pyredis.raft.adapter import adapted
from pyredis.raft.server.dataset import ID_LENGTH
from pyredis.raft.server.service import Service
from tests.course.exercises.algorithms.raft.solutions import SOLUTIONS, VARIANTS

pytestmark = pytest.mark.slow

END_S = 8


def services_after(source: str, lines: list[str]) -> list[Service]:
    """Run three members with these rules and these lines of a scenario."""
    names: dict[str, Any] = {"__name__": "rules"}
    exec(source, names)
    text = "\n".join(["raft 3", "set election-timeout 1s", *lines, f"end {END_S}s"])
    simulation = Simulation(parse_scenario(text), 1, kind=SimRaftKind(adapted(names["Raft"])))
    simulation.start()
    simulation.advance(END_S * US_PER_S)
    assert not simulation.outcome.violations
    return [cast("SimRaftNode", node).service for node in simulation.nodes.values()]


def test_steady_writes_do_not_postpone_the_heartbeat_that_carries_them() -> None:
    writes = [f"at {time_ms}ms primary: INCR x" for time_ms in range(3000, 5000, 50)]
    for service in services_after(SOLUTIONS["rounds"], writes):
        assert service.raft.commit_index == 1 + len(writes)


def test_the_requests_of_one_call_do_not_displace_each_other() -> None:
    for service in services_after(VARIANTS["separate heartbeats"], ["at 3s primary: INCR x"]):
        assert service.raft.commit_index == service.raft.log.last_index > 1


def test_a_group_has_an_id_although_its_first_entry_is_empty() -> None:
    services = services_after(VARIANTS["an empty entry before the first requests"], [])
    (group_id,) = {service.group_id for service in services}
    assert len(group_id) == ID_LENGTH


def test_the_server_follows_a_leader_that_resigns_during_a_read() -> None:
    reads = [f"at {time_ms}ms primary: GET x" for time_ms in range(3000, 3900, 50)]
    lines = ["at 3s partition n1 from {n2,n3}", "at 3s partition n2 from n3", *reads, "at 4s heal"]
    services = services_after(VARIANTS["a leader that resigns early"], lines)
    assert sum(service.is_serving for service in services) == 1
