"""Each checker detects a defect that is injected into the state of a server."""

from collections.abc import Callable
from typing import Any

import pytest

from pyredis.lab.checks.outcome import Violation
from pyredis.lab.clients.ledger import missing_writes
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.world.world import US_PER_S
from pyredis.replication.history import Refusal, ReplicationHistory
from tests.support.scenarios import parse_demanding

BASE = """\
nodes a b c
config {b,c}: replicaof {a}
config *: repl-diskless-sync-delay 0
load w to a rate 20 until 8s mix strings,lists wait 1 100ms
"""


def broken(plant: Callable[[Simulation], None], text: str = "", at_s: int = 4) -> Violation:
    """Return the first violation of a run in which ``plant`` injects a bug at ``at_s`` seconds."""
    simulation = Simulation(parse_demanding(BASE + text + "\nend 12s"), 1)
    simulation.world.at(at_s * US_PER_S, plant, simulation)
    outcome = simulation.run()
    assert outcome.violations, "no check detected the defect"
    return outcome.violations[0]


def test_without_a_defect_there_is_no_violation() -> None:
    text = "at 3s kill b\nat 4s start b\nat 5s power-off a\nat 6s start a\nend 12s"
    assert Simulation(parse_demanding(BASE + text), 1).run().succeeded


def test_different_data_at_one_offset_is_detected() -> None:
    def plant(simulation: Simulation) -> None:
        simulation.nodes["b"].engine.ks.dbs[0].put(b"odd", b"one")

    violation = broken(plant)
    assert violation.kind == "equal-data"
    assert "held different data" in violation.text


def test_different_stream_bytes_are_detected() -> None:
    def plant(simulation: Simulation) -> None:
        backlog: Any = simulation.nodes["c"].parts.replication.primary.backlog
        pieces = backlog._pieces
        pieces[-1] = pieces[-1].swapcase()

    assert broken(plant).kind == "same-stream"


def test_wait_count_that_is_too_high_is_detected() -> None:
    def plant(simulation: Simulation) -> None:
        simulation.network.block("a", "b")
        simulation.network.block("a", "c")
        primary: Any = simulation.nodes["a"].parts.replication.primary
        primary.acks.count_acked = lambda offset: 2

    violation = broken(plant)
    assert violation.kind == "wait"
    assert "replicas that have it: none" in violation.text


def test_unexplained_lost_write_is_detected() -> None:
    def plant(simulation: Simulation) -> None:
        for node in simulation.nodes.values():
            node.engine.ks.dbs[0].data[b"ledger:w"] = b"\x00\xff\xff"

    violation = broken(plant, at_s=9)
    assert violation.kind == "lost-write"
    assert "deleted write 0 of w, but its primary" in violation.text


def test_restart_that_loses_an_early_write_is_detected() -> None:
    def plant(simulation: Simulation) -> None:
        a = simulation.nodes["a"]
        value = bytes(a.engine.ks.dbs[0].data[b"ledger:w"])
        a.engine.ks.dbs[0].data[b"ledger:w"] = b"\x00" + value[1:]
        a.ask_now("SAVE")
        a.engine.ks.dbs[0].data[b"ledger:w"] = value
        a.kill()
        a.boot()

    violation = broken(plant)
    assert violation.kind == "restart"
    assert "lost write 0 of w in a restart, but kept" in violation.text


@pytest.mark.parametrize("fault", ["kill", "power_off"])
def test_restart_that_violates_the_fsync_policy_is_detected(fault: str) -> None:
    def plant(simulation: Simulation) -> None:
        a = simulation.nodes["a"]
        getattr(a, fault)()
        name = "appendonlydir/appendonly.aof.1.incr.aof"
        file = a.disk._names[name]
        del file.data[60:]
        a.boot()

    violation = broken(plant, "config a: appendonly yes\nconfig a: appendfsync always")
    assert violation.kind == "restart"
    assert "acknowledged" in violation.text


def test_replica_without_persistence_may_restart_empty() -> None:
    text = (
        'nodes a b\nconfig b: save ""\nconfig b: repl-diskless-load swapdb\n'
        "config a: repl-diskless-sync-delay 0\nload w to a until 3s\n"
        "at 4s b: REPLICAOF a\nat 6s restart b\nend 9s"
    )
    outcome = Simulation(parse_demanding(text), 1).run()
    assert outcome.succeeded, outcome.violations


def test_unnecessary_full_sync_is_detected() -> None:
    def plant(simulation: Simulation) -> None:
        history: Any = simulation.nodes["a"].parts.replication.history
        simulation.nodes["a"].parts.replication.primary.history = _Refusing(history)
        simulation.network.cut("a", "b")

    violation = broken(plant)
    assert violation.kind == "full-sync"
    assert "a gives b a full sync" in violation.text


class _Refusing:
    """A replication history that refuses every partial resynchronization."""

    def __init__(self, history: ReplicationHistory) -> None:
        self.__dict__["_history"] = history

    def __getattr__(self, name: str) -> Any:
        return getattr(self._history, name)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._history, name, value)

    def why_no_partial_resync(self, backlog: object, replid: str, offset: int) -> Refusal:
        return Refusal.NOT_IN_BACKLOG


@pytest.mark.parametrize(
    "line",
    [
        "config b: loglevel notice",
        "config b: loglevel nothing",
        # A script justifies errors of its own commands only.
        """at 3s a: EVAL "redis.set_repl(redis.REPL_NONE) redis.call('DEL', 'odd')" 0""",
    ],
)
def test_replica_that_rejects_the_stream_is_a_defect(line: str) -> None:
    def plant(simulation: Simulation) -> None:
        simulation.nodes["b"].ask_now("CONFIG", "SET", "replica-read-only", "no")
        simulation.nodes["b"].ask_now("SET", "odd", "1")
        simulation.nodes["a"].ask_now("RPUSH", "odd", "x")

    violation = broken(plant, line)
    assert violation.kind == "defect"
    assert "CRITICAL" in violation.text


# Helpers of the checkers


def test_missing_writes_are_the_zero_bits() -> None:
    assert missing_writes(b"\xa0", [0, 1, 2, 3, 9]) == [1, 3, 9]
    assert missing_writes(b"", [0]) == [0]


def test_violation_text_has_time_and_line() -> None:
    assert str(Violation("wait", "text", 1_500_000)) == "1.500000 wait: text"
    assert str(Violation("wait", "text", 1_500_000, 7)) == "1.500000 wait (line 7): text"
