"""What counts as a fault, and until when."""

from __future__ import annotations

from pyredis.lab.checks.fault_timeline import FaultTimeline
from tests.lab.checks.stubs import DOWN, NOW, PAUSED, Changes, Run, names, table


def history(changes: Changes) -> tuple[Run, FaultTimeline]:
    run = Run()
    run.apply(changes)
    return run, FaultTimeline(run.servers, run.network)


@table(
    ({}, False),
    ({"network.settings.loss_ppm": 1}, True),
    ({"network.settings.rate_bytes_s": 1}, True),
    ({"network.settings.delay_max_us": 50_000}, False),
    ({"network.settings.delay_max_us": 50_001}, True),
)
def test_lossy_network(changes: Changes, expected: bool) -> None:
    assert history(changes)[1].is_lossy is expected


@table(
    ({"a.fault_free_us": NOW, "a>b.fault_free_us": NOW}, True),
    ({"b.state": PAUSED}, False),
    ({"b.state": DOWN}, False),
    ({"a>b.blocked": True, "b>a.blocked": False}, False),
    ({"a>b.lag_us": 1}, False),
)
def test_only_current_faults_count_for_fault_free(changes: Changes, expected: bool) -> None:
    assert history(changes)[1].is_fault_free is expected


@table(
    ({}, 0),
    ({"b.fault_free_us": 7}, 7),
    ({"b.last_command_us": 7}, 7),
    ({"b.host.resolver.changed_us": 7}, 7),
    ({"a>b.fault_free_us": 7, "c.fault_free_us": 6}, 7),
)
def test_last_change(changes: Changes, expected: int) -> None:
    assert history(changes)[1].changed_us() == expected


@table(
    ({}, (0, 0)),
    ({"a.state": PAUSED}, (NOW, NOW)),
    ({"a.fault_free_us": 7}, (7, 7)),
    ({"a>b.fault_free_us": 7}, (7, 7)),
    ({"b>a.fault_free_us": 7}, (7, 7)),
    ({"b>a.lag_us": 1}, (NOW, NOW)),
    ({"b>a.late_us": 7, "a.fault_free_us": 6}, (6, 7)),
    ({"b.state": DOWN, "a>c.blocked": True, "a>c.late_us": 7}, (0, 0)),
)
def test_fault_free_and_reliable_since(changes: Changes, expected: tuple[int, int]) -> None:
    run, faults = history(changes)
    assert (
        faults.fault_free_since_us(run.a, [run.b]),
        faults.reliable_since_us(run.a, [run.b]),
    ) == expected


@table(
    ({"a>b.lag_us": 1}, "a b c"),
    ({"b.state": PAUSED}, "a c"),
    ({"a>b.blocked": True, "b>a.blocked": False}, "a c"),
    ({"c>a.blocked": True}, "a b"),
)
def test_reached_nodes(changes: Changes, expected: str) -> None:
    run, faults = history(changes)
    assert names(faults.reached(run.a, run.nodes.values())) == expected


@table(
    ({"a.host.resolver.changed_us": 7}, 7),
    ({"a.host.resolver.fails": True}, NOW),
    ({"a.host.resolver.delay_us": 1}, NOW),
)
def test_resolves_since(changes: Changes, expected: int) -> None:
    run, faults = history(changes)
    assert faults.resolves_since_us(run.a) == expected


@table(
    ({"a.fault_free_us": 7, "b.last_command_us": 7, "a>c.fault_free_us": 7}, "a b c"),
    ({"a.fault_free_us": 8}, "b c"),
    ({"b.last_command_us": 8}, "a c"),
    ({"c.host.resolver.changed_us": 8}, "a b"),
    ({"b.state": PAUSED}, "a c"),
    ({"c>b.fault_free_us": 8}, "a c"),
    ({"a>c.blocked": True, "c>b.blocked": True}, "a b"),
)
def test_nodes_that_are_stable_since_a_time(changes: Changes, expected: str) -> None:
    assert history(changes)[1].stable(7) == set(expected.split())
