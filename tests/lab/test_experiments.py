"""Settings, hosts, ``primary``, ``outage`` and client options; ``lab compare`` and ``lab new``."""

import re
from pathlib import Path

import pytest

from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.compare import ASCII_BARS, Measurement, chart, statistics
from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.actions.network import Hold, Partition
from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import Runner
from pyredis.lab.story.recorder import record
from pyredis.lab.story.summary import summary_text
from pyredis.tools.lab import SHIPPED, main

PAIR = "nodes a b\nconfig b: replicaof {a}\nconfig *: repl-diskless-sync-delay 0\n"
GROUP = f"{PAIR}sentinels s\nmonitor m a quorum 1 down-after 500ms\nload x to m\n"
RESTART = "nodes a\nload w to a\nat 2s kill a\nat 3s start a\nend 6s\n"


def run(text: str) -> Outcome:
    """Run a scenario, and check that it is unchanged by printing and parsing it again."""
    scenario = parse_scenario(text)
    assert render(parse_scenario(render(scenario))) == render(scenario)
    return Runner().run(parse_scenario(render(scenario)), 1)


def test_an_outage_can_be_expected() -> None:
    bounds = "expect at 1900ms outage <= 0s\nexpect outage >= 1s\nexpect outage of w < 1.2s\n"
    assert run(RESTART + bounds).succeeded
    (violation,) = run(f"{RESTART}expect outage < 1s").violations
    assert violation.text.startswith("expect outage < 1s: the longest outage lasted 1.")


def test_an_outage_without_an_end_counts_and_one_without_a_client_fails() -> None:
    assert run("nodes a\nload w to a\nat 2s kill a\nend 5s\nexpect outage >= 3s").succeeded
    assert "no client runs" in run("nodes a\nend 1s\nexpect outage < 1s").violations[0].text


@pytest.mark.parametrize(
    ("options", "low", "high"),
    [("", "1s", "1400ms"), ("timeout 200ms", "200ms", "600ms"), ("retry 2s", "3s", "3400ms")],
)
def test_timeout_and_retry_determine_the_outage(options: str, low: str, high: str) -> None:
    text = f"{PAIR}load w to primary {options}\nat 2s power-off a\nat 2s b: REPLICAOF NO ONE\n"
    assert not run(f"{text}end 7s\nexpect outage > {low}\nexpect outage < {high}").violations


@pytest.mark.parametrize(
    "text",
    [
        f"{PAIR}at 1s a: FAILOVER\nat 2s kill primary\nexpect down b\nexpect up a",
        f"{GROUP}at 500ms s: SENTINEL FAILOVER m\nat 2s kill primary\nexpect down b\nexpect up a",
        f"{PAIR}at 1s a: FAILOVER\nat 2s primary: SHUTDOWN\nexpect down b\nexpect up a",
        "cluster 3 x 1\nat 2s kill primary of slot 6000\nexpect down b1\nexpect up a1",
    ],
)
def test_primary_is_resolved_when_the_step_runs(text: str) -> None:
    assert not run(f"{text}\nend 2100ms").violations


def test_release_delivers_held_bytes_at_once_in_one_direction() -> None:
    text = f"""{PAIR}at 1s partition a from b
at 1s a/me: SET k v
at 3s release a -> b
expect at 2999ms b: GET k == (nil)
expect at 3010ms b: GET k == v
at 3s a/me: WAIT 1 500 -> acknowledged
expect reply acknowledged == 0
end 4s"""
    assert not run(text).violations


def test_a_cache_shields_its_database_until_it_fails() -> None:
    text = """nodes a
load w to a rate 50 cache 5 ttl 1h database 40ms
expect at 3s database-queries >= 5
expect at 3s database-queries < 12
at 3s kill a
at 5s start a
expect database-queries of w > 105
end 6s"""
    assert not run(text).violations
    line = summary_text(record(parse_scenario(text), 1).story)[-1]
    # For 2 s, 50 queries a second reach a database that answers 25.
    assert re.fullmatch(r"Cache of w: hits \d+, .* bypassed 10\d; .* took [23]\.\d s, at .*", line)


def test_a_cache_without_a_query_has_no_slowest_one() -> None:
    text = "nodes a\nload w to a from 1s cache 5 ttl 1h database 40ms\nexpect at 1ms down a\nend 2s"
    line = summary_text(record(parse_scenario(text), 1).story)[-1]
    assert line == "Cache of w: hits 0, misses 0, bypassed 0"


@pytest.mark.parametrize(
    ("line", "expected"),
    [("expect at 100ms down a", "'expectation' failed"), ("network delay 300ms..300ms", "(SDOWN)")],
)
def test_a_summary_shows_trouble_before_the_first_step(line: str, expected: str) -> None:
    scenario = parse_scenario(f"{GROUP}{line}\nat 2s kill s\nend 2001ms")
    summary = summary_text(record(scenario, 1, Runner(keeps_going=True)).story)
    assert expected in summary[1]


def test_a_cache_client_follows_its_slot() -> None:
    text = """cluster 3 x 1
load w to slot 0 rate 50 from 2s cache 3 ttl 1h database 1ms
at 3s reshard 0-0 to b1
expect database-queries < 12
expect owner 0 == b1
end 4s"""
    assert not run(text).violations


@pytest.mark.parametrize(
    ("text", "action"),
    [
        (f"{GROUP}at 1s partition {{primary,x}}", "partition {a,x} from {b,s}"),
        (f"{GROUP}at 1s partition s from primary", "partition {s} from {a}"),
        (f"{PAIR}at 1s hold b to primary", "hold {b} -> {a}"),
        (f"{PAIR}at 0s b: REPLICAOF a\nat 1s delay primary -> b 1s", "delay {a} -> {b} 1s"),
        ("cluster 3 x 1\nat 1s partition primary of slot 6000", "partition {b1} from {a1,c1}"),
    ],
)
def test_primary_can_be_a_side_of_a_network_fault(text: str, action: str) -> None:
    scenario = parse_scenario(f"{text}\nend 1100ms")
    assert render(parse_scenario(render(scenario))) == render(scenario)
    steps = [each for each in record(scenario, 1).story["events"] if each["type"] == "fault"]
    assert steps[-1]["action"] == action


def test_a_step_without_a_primary_is_reported() -> None:
    outcome = run(f"{PAIR}at 1s kill primary\nat 2s kill primary\nend 3s")
    assert outcome.remarks == ["at 2s kill primary: no effect, because no such primary runs"]


def test_an_action_on_a_host_acts_on_its_members() -> None:
    text = f"{GROUP}host h: a s x\nat 1s partition h\nat 2s clock h +1s\nat 3s power-off h"
    assert [str(step.action) for step in parse_scenario(text).steps] == [
        "partition {a,s,x} from {b}",
        "clock a +1s",
        "clock s +1s",
        "power-off a",
        "power-off s",
    ]


def test_set_overrides_earlier_statements() -> None:
    lines = (
        "set quorum 2\nset down-after 5s\nset rate 10\nset client-timeout 2s\nset appendonly yes"
    )
    scenario = parse_scenario(GROUP + lines)
    assert scenario.directives("s")[0] == "sentinel monitor m {a} 2"
    assert scenario.directives("s")[-1] == "sentinel down-after-milliseconds m 5000"
    assert scenario.directives("b")[-1] == "appendonly yes"
    assert (scenario.loads[0].interval_us, scenario.loads[0].timeout_us) == (100_000, 2_000_000)
    cluster = parse_scenario("cluster 3 x 1\nset node-timeout 2s")
    assert cluster.directives("c1") == ["cluster-node-timeout 2000"]


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("set quorum 2", "a monitored group for 'quorum'"),
        ("set node-timeout 2s", "a cluster for 'node-timeout'"),
        ("set rate 5", "a client for 'rate'"),
        ("host h: a a", "a node that is not on a host yet"),
        ("load w to a cache 9 ttl 1s database 1ms mix lists", "either 'cache' or 'mix'"),
        ("host a: b", "an unused name"),
        ("host h: a\nat 1s kill h now", "the end of the line"),
        ("expect outage == 1s", "one of < <= > >="),
        ("expect outage < 1", "a time such as"),
        ("expect outage of nobody < 1s", "a client"),
    ],
)
def test_mistakes_are_reported(line: str, expected: str) -> None:
    with pytest.raises(ScenarioError) as error:
        parse_scenario(PAIR + line)
    assert f": expected {expected}" in str(error.value)


def test_a_setting_changes_the_run(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "s.txt"
    path.write_text(f"{RESTART}expect lost-writes == 0")
    assert main(["run", str(path), "--quiet"]) == 1
    assert main(["run", str(path), "--quiet", "--set", "appendonly=yes"]) == 0
    for setting in ("appendonly=maybe", "nonsense=1", "rate=fast"):
        assert main(["run", str(path), "--set", setting]) == 2
        (line,) = capsys.readouterr().err.splitlines()
        assert line.startswith(f"pyredis lab: {setting}: ")


@pytest.mark.slow
def test_compare_measures_each_value(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "s.txt"
    path.write_text(f"{GROUP}at 2s kill primary\nend 7s\nexpect at 6500ms outage < 1s")
    assert (
        main(
            [
                "compare",
                str(path),
                "--vary",
                "down-after=1s,2s,9s",
                "--seeds",
                "2",
                "--set",
                "ha-extensions=all",
            ]
        )
        == 0
    )
    rows = [line.split() for line in capsys.readouterr().out.splitlines()[1:4]]
    assert [row[0] for row in rows] == ["down-after=1s", "down-after=2s", "down-after=9s"]
    assert [(int(float(row[3])), row[8]) for row in rows] == [(2, "0"), (3, "0"), (5, "2")]


def test_servers_have_the_rules_of_redis_unless_the_scenario_asks_for_more() -> None:
    question = "expect a: CONFIG GET ha-extensions contains"
    assert not run(f"nodes a\n{question} none\nend 1ms").violations
    assert not run(f"nodes a\nset ha-extensions all\n{question} all\nend 1ms").violations


def test_compare_needs_a_client(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "s.txt"
    path.write_text("nodes a\nat 1s kill a\nend 2s")
    assert main(["compare", str(path), "--vary", "appendonly=yes,no", "--seeds", "1"]) == 2
    assert "has no client" in capsys.readouterr().err


def test_statistics_and_chart() -> None:
    slow = [Measurement(seed, seed * 1_000_000, seed == 3, seed - 1, "") for seed in (1, 2, 3)]
    assert statistics(slow) == ("1.0 s", "2.0 s", "3.0 s", 3, 1, 2, 2, 0)
    quick = [Measurement(1, 0, False, 0, "")]
    assert [*chart({"a": quick})] == ["No run had an outage."]
    _, none, spread, axis = chart({"a": quick, "b": slow}, ASCII_BARS)
    assert none == f"a |{'@':60}|"
    assert spread == f"b |{'-':>20}{'-':>20}{'-':>20}|"
    assert axis.split() == ["0", "1.5", "s", "3.0", "s"]


def test_new_copies_a_scenario_and_overwrites_nothing(tmp_path: Path) -> None:
    path = tmp_path / "mine.txt"
    assert main(["new", str(tmp_path / "mine"), "--from", "split-brain"]) == 0
    assert main(["new", str(path)]) == 2
    assert path.read_text() == (SHIPPED / "split-brain.txt").read_text()


def test_sets_hold_and_to_are_shorthands() -> None:
    def steps(*actions: str) -> list[Action]:
        text = "\n".join(["nodes a b c", *(f"at 1s {each}" for each in actions)])
        return [step.action for step in parse_scenario(text).steps]

    assert steps("kill {a,c}") == steps("kill a", "kill c")
    assert steps("partition a to b") == steps("partition a -> b")
    assert steps("partition a -> b") == [Partition(("a",), ("b",), is_one_way=True)]
    assert steps("hold a -> b") == [Hold(("a",), ("b",))]
    assert steps("delay a to {b,c} 1s") == steps("delay a -> {b,c} 1s")
