"""Unusual input to the scenario language is either understood as it is meant, or refused."""

import pytest

from pyredis.course.document import parse_document
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.conditions import InfoField
from pyredis.lab.scenario.expect import check_condition
from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.tokenizer import quote, split_words
from pyredis.lab.simulator import Runner

MONITOR = "nodes a\nsentinels s\nmonitor g a"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("cluster {a1,a2", "a shard such as"),
        ("cluster {a1} xyz", "a shard such as"),
        ("cluster {a1} b1}", "a shard such as"),
        ("cluster {a1} {}", "1 to 50 nodes in a shard"),
        ("cluster {" + ",".join(f"n{n}" for n in range(51)) + "}", "1 to 50 nodes in a shard"),
        ("cluster " + " ".join(f"{{n{n}}}" for n in range(27)), "at most 26 shards"),
        (f"{MONITOR} quorum 1 quorum 2", "each option only once"),
        (f"{MONITOR} down-after 1s quorum 1 down-after 2s", "each option only once"),
        ("cluster 3 x 1\nsentinels s", "a cluster or Sentinels"),
        ("sentinels s\ncluster 3 x 1", "a cluster or Sentinels"),
        ("raft 3\nsentinels s", "a Raft group alone"),
        ("cluster\nraft 3", "a Raft group alone"),
        ("nodes a\nexpect luck", "a condition .* settled, not,"),
        ("cluster 3 x 1\nexpect luck", "a condition .* served, owner,"),
    ],
)
def test_the_error_names_the_offending_line(text: str, expected: str) -> None:
    line = len(text.splitlines())
    with pytest.raises(ScenarioError, match=f"line {line}: expected {expected}"):
        parse_scenario(f"{text}\nend 5s\n")


@pytest.mark.parametrize("value", ["x\\", '\\"', "\\\\", "a # b", '" # b', "\\ # b\\"])
def test_a_comment_can_follow_any_string(value: str) -> None:
    assert split_words(f'GET {quote(value)} 1 # a "note') == ["GET", quote(value), "1"]


def test_a_lesson_tells_lines_apart_that_differ_after_a_quoted_hash_sign() -> None:
    first = 'at 1s a: SET k "no #1"\n'
    second = 'at 1s a: SET k "no #2"\n'
    text = f"# T\nS\n```scenario x\n{first}{second}```\n```scenario y from x\n- {second}```\n"
    assert parse_document(text, "lesson")["experiments"]["y"]["text"] == first


@pytest.mark.parametrize("name", ["locks", "not", "confirmed", "linearizable"])
def test_a_node_can_have_the_name_of_a_condition(name: str) -> None:
    scenario = parse_scenario(f"nodes {name}\nexpect {name} INFO server hz == 10")
    assert isinstance(scenario.expectations[0].condition, InfoField)


@pytest.mark.parametrize("counter", ["full-syncs", "checks of wait"])
@pytest.mark.parametrize("zero", ["0.0", "00", "-0"])
def test_counters_are_compared_as_numbers(counter: str, zero: str) -> None:
    lines = [f"expect {counter} {start}{zero}" for start in ("== ", "in 1|", "!= ")]
    scenario = parse_scenario("\n".join(["nodes a", *lines]))
    run = Simulation(scenario, seed=1)
    run.start()
    reasons = [check_condition(each.condition, run) for each in scenario.expectations]
    assert reasons == ["", "", "found '0'"]


@pytest.mark.parametrize("comparison", ["== none", "!= a1"])
def test_a_silent_node_reports_no_owner_not_even_none(comparison: str) -> None:
    text = f"cluster 1 x 1\nat 1ms pause a1\nexpect at 2ms owner 0 {comparison}\nend 3ms"
    outcome = Runner().run(parse_scenario(text), 1)
    assert [each.text for each in outcome.violations] == [
        f"expect at 2ms owner 0 {comparison}: a1 does not reply"
    ]
