"""``set defaults``: a scenario under Redis' rules, or under those of pyredis."""

import pytest

from pyredis.config.config import Config
from pyredis.config.redis_values import REDIS_VALUES
from pyredis.config.table import BY_NAME
from pyredis.lab.run.validation import check_config
from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import KINDS, Runner
from pyredis.testbed.permissions import check_harmless

GROUPS = {
    "replication": "nodes n1 n2\nconfig n2: replicaof {n1}",
    "sentinels": "nodes n1\nsentinels s1\nmonitor mymaster n1 quorum 1",
    "cluster": "cluster {n1} {n2} {n3}",
    "raft": "raft 3",
}


def settings(text: str) -> dict[str, object]:
    """Return the values with which the server n1 runs, of the directives that Redis differs in."""
    with Runner().simulation(parse_scenario(f"{text}\nend 10ms"), 1) as run:
        run.run()
        config = run.nodes["n1"].engine.config
    return {name: getattr(config, BY_NAME[name].attribute) for name in REDIS_VALUES}


@pytest.mark.parametrize("kind", GROUPS)
def test_the_servers_get_the_defaults_of_a_real_one(kind: str) -> None:
    text = f"{GROUPS[kind]}\nset defaults pyredis"
    real = Config("/")
    assert settings(text) == {each: getattr(real, BY_NAME[each].attribute) for each in REDIS_VALUES}
    scenario = parse_scenario(text)
    check_config(scenario, scenario.servers, KINDS[scenario.kind])
    check_harmless(scenario)
    assert render(parse_scenario(render(scenario))) == render(scenario)


def test_the_last_choice_counts_and_own_directives_win() -> None:
    own = "nodes n1\nconfig n1: startup-guard no\nset defaults pyredis"
    assert settings(own)["startup-guard"] is False
    assert settings(own) != settings("nodes n1")
    assert settings(f"{own}\nset defaults redis") == settings("nodes n1")


def test_sentinels_get_the_extensions_too() -> None:
    scenario = parse_scenario(f"{GROUPS['sentinels']}\nset defaults pyredis")
    assert scenario.directives("s1")[0].startswith("ha-extensions ")


def test_other_defaults_are_refused() -> None:
    with pytest.raises(ScenarioError, match="line 2: expected redis or pyredis"):
        parse_scenario("nodes n1\nset defaults valkey")
