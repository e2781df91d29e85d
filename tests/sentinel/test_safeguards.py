"""Every safeguard is needed: without it a check fails, and with it the same run succeeds."""

import re

import pytest

from pyredis.lab.run.safeguards import Safeguard
from pyredis.lab.sentinel.kind import SENTINELS, SimSentinelKind
from pyredis.lab.sentinel.safeguards import SAFEGUARDS
from pyredis.lab.simulator import Runner
from tests.soak import campaign
from tests.support.safeguards import assert_complete, assert_needed
from tests.support.scenarios import parse_demanding

CHECKS = {
    "restart-is-no-promotion": "expectation",
    "persist-vote": "vote",
    "one-vote": "vote",
    "majority": "leader",
    "dead-voters": "leader",
    "quorum": "quorum",
    "tilt": "false-alarm",
    "best-offset": "lost-write",
    "fresh-info": "expectation",
    "never-promote": "choice",
    "new-epoch": "config-epoch",
    "config-order": "config-epoch",
    "config-epoch": "config-epoch",
    "config-updates": "expectation",
    "one-identity": "expectation",
    "corrections": "expectation",
    "diverged-copy": "failover-time",
    "unsaved-vote": "expectation",
    "bounded-wait": "expectation",
}
"""The check that each safeguard's built-in scenario fails without it."""


@pytest.mark.sample(1)
@pytest.mark.parametrize("name", CHECKS)
def test_a_check_fails_without_the_safeguard(name: str) -> None:
    assert_needed(SENTINELS, name, CHECKS[name])


LONE_LEADER = """
nodes a b
config b: replicaof {a}
config *: repl-diskless-sync-delay 0
sentinels s t
monitor mymaster a quorum 1 down-after 300ms
at 3s partition {a,s} from {b,t}
end 4s
"""
ELECTED = "expect events +elected-leader >= 1"


@pytest.mark.parametrize("name", ["dead-voters", "majority"])
def test_a_lone_leader_in_a_minority_fails_a_check(name: str) -> None:
    (violation,) = Runner(SENTINELS, (name,)).run(parse_demanding(LONE_LEADER), 1).violations
    assert violation.kind == "majority"
    assert "only 1 of 2" in violation.text


@pytest.mark.parametrize("command", ["FAILOVER", "RESET"])
def test_an_operator_may_override_the_majority(command: str) -> None:
    scenario = parse_demanding(f"{LONE_LEADER}at 3100ms t: SENTINEL {command} mymaster\n{ELECTED}")
    outcome = Runner(SENTINELS).run(scenario, 1)
    assert outcome.succeeded, outcome.violations[0]


def test_each_has_a_name_a_purpose_and_a_case() -> None:
    assert_complete(SENTINELS, CHECKS)


@pytest.mark.slow
def test_without_each_prints_the_first_failing_seed_of_each_safeguard(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    updates = next(each for each in SAFEGUARDS if each.name == "config-updates")
    no_change = Safeguard(
        "nothing", "None.", SimSentinelKind, "check_config", SimSentinelKind.check_config
    )
    monkeypatch.setattr(SimSentinelKind, "safeguards", (updates, no_change))
    assert campaign.main(["--sentinels", "--without-each", "--seeds", "1..3"]) == 1
    header, found, none = capsys.readouterr().out.splitlines()
    assert header.split() == ["safeguard", "seed", "violation"]
    assert re.match(r"config-updates +\d+  \d+\.\d+ [a-z-]+: ", found)
    assert none.split() == "nothing - none in 3 seeds".split()
