"""The action ``switch``, and the vocabulary that scenarios share with ``pyredis up``."""

import re

import pytest

from pyredis.base.system import IS_LINUX
from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.scenario.actions import ACTION_TYPES
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import Runner
from pyredis.testbed.run import Setup, check_possible, run_real
from pyredis.tools.up.command import HELP
from tests.support.scenarios import parse_demanding

NODES = "nodes a b c\nconfig {b,c}: replicaof {a}\nconfig *: repl-diskless-sync-delay 0\n"
GROUP = f"{NODES}config a: hz 10\nsentinels s\nmonitor m a quorum 1\n"
KINDS = {
    "replication": f"""{NODES}load w to primary mix none
at 200ms switch c
eventually from 200ms within 2s c INFO replication connected_slaves == 2""",
    "sentinels": f"""{GROUP}load w to m mix none
config c: replica-priority 200
at 200ms switch c
eventually from 200ms within 5s primary m == c
expect c: CONFIG GET replica-priority contains 200""",
    "cluster": """cluster {a,c} {b}
load w to slot 0 by {a,b} mix none
at 200ms switch c
eventually from 200ms within 5s owner 0 == c""",
}


def run(text: str) -> Outcome:
    return Runner().run(parse_demanding(render(parse_demanding(text))), 1)


@pytest.mark.parametrize("kind", KINDS)
def test_a_switch_promotes_the_named_replica_and_loses_nothing(kind: str) -> None:
    outcome = run(f"{KINDS[kind]}\nexpect lost-writes == 0\nend 3s")
    assert (outcome.violations, outcome.remarks) == ([], [])


def test_a_switch_promotes_the_named_replica_even_if_that_answers_slowly() -> None:
    outcome = run(
        f"""{GROUP}config c: replica-priority 200
at 500ms delay c -> s 400ms
at 500ms switch c
eventually from 500ms within 3s primary m == c
end 4s"""
    )
    assert (outcome.violations, outcome.remarks) == ([], [])


@pytest.mark.parametrize(
    ("steps", "problem"),
    [
        ("at 1s switch a", "a is already a primary"),
        ("at 1s kill b\nat 1s switch b", "b is down"),
        ("at 1s a: ACL SETUSER default -failover\nat 1s switch b", "at a: FAILOVER TO"),
    ],
)
def test_a_switch_that_fails_says_why(steps: str, problem: str) -> None:
    (remark,) = run(f"{NODES}{steps}\nend 1100ms").remarks
    assert f"stopped: {problem}" in remark


def test_a_refused_switch_restores_the_priority() -> None:
    outcome = run(
        f"""{GROUP}at 0s s: ACL SETUSER default -sentinel|failover
at 1s switch b
expect b: CONFIG GET replica-priority contains 100
end 2s"""
    )
    assert outcome.succeeded
    assert "SENTINEL FAILOVER m COORDINATED: (error) NOPERM" in outcome.remarks[0]


@pytest.mark.slow
@pytest.mark.skipif(not IS_LINUX, reason="real processes need Linux")
def test_switch_and_release_work_on_real_processes() -> None:
    scenario = parse_demanding(
        """nodes a b
config b: replicaof {a}
config *: repl-diskless-sync-delay 0
at 0s switch b
eventually from 0s within 500ms b INFO replication connected_slaves == 1
at 600ms hold primary to a
at 600ms primary: SET k v
expect at 800ms a: EXISTS k == 0
at 900ms release primary to a
expect a: GET k == v
end 1s"""
    )
    outcome = run_real(scenario, 1, Setup(patience_s=30))
    assert not outcome.violations


@pytest.mark.parametrize(
    ("setup", "primary"), [(NODES, "primary"), ("cluster {a,b}\n", "primary of slot 7")]
)
def test_every_action_in_the_help_of_up_is_a_line_of_a_scenario(setup: str, primary: str) -> None:
    forms = re.findall(r"pyredis up (.+?)(?:  |\n)", HELP.partition("The actions are")[2])
    assert forms == [each.spec.syntax for each in ACTION_TYPES if each.spec.runs_on.up_command]
    for form in forms:
        if "SLOTS" in form and "cluster" not in setup:
            continue
        line = re.sub(r"[][]", "", form).replace("TIME", "1s").replace("COMMAND", "PING")
        line = line.replace("SLOTS", "0-99")
        line = re.sub("NODES?", "b" if "switch" in line else primary, line, count=1)
        scenario = parse_demanding(f"{setup}at 1s {re.sub('NODES?', 'b', line)}")
        assert parse_demanding(render(scenario)).steps[0].action == scenario.steps[0].action
        if IS_LINUX:
            check_possible(scenario)
