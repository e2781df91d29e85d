"""An endless Lua script ends a simulated run, in which no timeout can end the script."""

import pytest

from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.simulator import Runner
from tests.support.scenarios import parse_demanding


@pytest.fixture(autouse=True)
def low_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyredis.lab.nodes.scripts.INSTRUCTIONS_MAX", 200_000)
    monkeypatch.setattr("pyredis.lab.nodes.scripts.COMMANDS_MAX", 1000)


def run(line: str) -> Outcome:
    return Runner().run(parse_demanding(f"nodes a\n{line}\nend 1s"), 1)


@pytest.mark.parametrize(
    ("command", "work"),
    [
        ('EVAL "while true do end" 0', "200,000 instructions"),
        ('EVAL "while true do pcall(function() while true do end end) end" 0', "instructions"),
        ("EVAL \"while true do redis.call('INCR', 'n') end\" 0", "1,000 commands"),
        ('FUNCTION LOAD "#!lua name=f\\nwhile true do end"', "instructions"),
    ],
)
def test_an_endless_script_fails_the_run_in_the_same_way_each_time(command: str, work: str) -> None:
    first, second = (run(f"at 5ms a: {command}") for _ in range(2))
    (violation,) = first.violations
    assert str(violation).startswith("0.005000 script: a: a Lua script was still running after")
    assert work in violation.text
    assert not first.remarks
    assert first.trace_hash == second.trace_hash


def test_the_work_of_scripts_at_different_times_is_not_added() -> None:
    assert run('every 100ms from 0s until 900ms a: EVAL "for i = 1, 1e5 do end" 0').succeeded
