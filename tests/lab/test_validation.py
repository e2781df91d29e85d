"""Invalid ``config`` lines are reported with their scenario line before the run starts."""

import pytest

from pyredis.lab.run.validation import check_config
from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.scenario.parser import parse_scenario


def check(text: str) -> None:
    scenario = parse_scenario(f"nodes a b\nconfig *: hz 20\n{text}\n", "some.txt")
    check_config(scenario, scenario.nodes)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("maxmemry 1", "Bad directive or wrong number of arguments"),
        ("maxmemory lots", "argument must be a memory value"),
        ("replicaof a", "wrong number of arguments"),
        ("rename-command NOSUCH x", "No such command in rename-command"),
        ("rename-command GET SET", "Target command name already exists"),
        ("user bob on +nonsense", "The user 'bob' has the invalid ACL rule '+nonsense'"),
        ("user bob on (+get", "Unmatched parenthesis"),
    ],
)
def test_the_line_and_the_reason_are_named(text: str, message: str) -> None:
    with pytest.raises(ScenarioError) as caught:
        check(f"config a: maxmemory 1mb\nconfig b: {text}")
    assert str(caught.value).startswith(f"some.txt, line 4: {text}: ")
    assert message in str(caught.value)


def test_valid_directives_pass() -> None:
    check(
        'config b: replicaof {a}\nconfig *: save ""\nconfig a: rename-command GET G\n'
        "config *: user bob on >secret ~* +@all\nconfig b: repl-diskless-sync-delay 0"
    )


@pytest.mark.parametrize(
    ("servers", "line"),
    [
        ("nodes a", "auto-failover-on-shutdown yes"),
        ("raft a b c", "appendonly yes"),
        ("cluster 1 x 2", "replicaof localhost 7000"),
    ],
)
def test_a_line_that_does_not_fit_the_kind_of_group_is_named(servers: str, line: str) -> None:
    scenario = parse_scenario(f"{servers}\nconfig *: hz 5\nconfig *: {line}\nconfig *: hz 6\n")
    with pytest.raises(ScenarioError, match=f"line 3: {line}: "):
        check_config(scenario, scenario.nodes)


def test_a_cluster_accepts_a_directive_that_needs_one() -> None:
    scenario = parse_scenario("cluster 1 x 2\nconfig *: auto-failover-on-shutdown yes\n")
    check_config(scenario, scenario.nodes)
