"""The recorded events of a run (its story): content, summary, file format and ``lab explain``."""

import copy
import json
import re
from collections.abc import Callable
from enum import Enum
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from pyredis.base.interfaces.machine import Decision
from pyredis.cluster.migration import outcomes
from pyredis.cluster.model import events as cluster_events
from pyredis.cluster.model.events import Ineligibility
from pyredis.cluster.server.explain import Wait
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import KINDS, Runner
from pyredis.lab.story.conditions import failover_conditions
from pyredis.lab.story.counterfactual import add_causes
from pyredis.lab.story.explanation import explain
from pyredis.lab.story.format import Event, Story, StoryError, dumps, loads
from pyredis.lab.story.queries import causes, states_at
from pyredis.lab.story.recorder import record
from pyredis.lab.story.summary import summary_text
from pyredis.sentinel.model import events as sentinel_events
from pyredis.sentinel.server.explain import Requirement
from pyredis.tools.lab import SHIPPED, main
from tests.lab.campaigns import GENERATORS

GROUP = """nodes a b
config b: replicaof {a}
config *: repl-diskless-sync-delay 0
"""
SENTINELS = f"""{GROUP}sentinels s t u
monitor m a quorum 2 down-after 1s
load x to m
"""
FAILOVER = f"{SENTINELS}at 3s kill a\nend 6s"
TILT = f"{SENTINELS}at 2500ms clock s +1h\nat 2500ms clock t +1h\nat 3s power-off a\nend 34s"
NO_MAJORITY = f"""{GROUP}sentinels s t
monitor m a quorum 1 down-after 1s
load x to m
at 3s power-off a
at 3s power-off s
end 6s"""
CLUSTER = "cluster 3 x 2\nconfig *: cluster-node-timeout 500\nload w to slot 0 from 2s\n"
PROMOTION = f"""{GROUP}load w to primary
at 2s partition a from b
at 3s kill a
at 4s b: REPLICAOF NO ONE
end 5s"""


@cache
def story_of(text: str) -> Story:
    outcome, story = record(parse_scenario(text), 1)
    assert outcome.succeeded, outcome.violations
    return story


def story_with_causes(text: str) -> Story:
    recording = record(parse_scenario(text), 1)
    add_causes(recording, Runner())
    return recording.story


def find(story: Story, **keys: Any) -> list[Event]:
    return [each for each in story["events"] if keys.items() <= each.items()]


def phases(story: Story) -> dict[str, int]:
    """Return the length of each phase of a run's only outage; assert that they cover all of it."""
    (outage,) = story["outages"]
    found = outage["phases"]
    assert [outage["from"], *(each["until"] for each in found)] == [
        *(each["from"] for each in found),
        outage["until"],
    ]
    return {each["name"]: each["until"] - each["from"] for each in found}


@pytest.mark.slow
@pytest.mark.parametrize("path", sorted(SHIPPED.glob("*.txt")), ids=lambda path: path.stem)
def test_recording_changes_no_trace(path: Path) -> None:
    scenario = parse_scenario(path.read_text())
    outcome, story = record(scenario, 1)
    assert outcome == Runner().run(scenario, 1)
    assert loads(dumps(story)) == story


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_recording_changes_no_random_run(kind: str) -> None:
    runner = Runner(KINDS[kind])
    scenario = GENERATORS[kind](1)
    outcome, story = record(scenario, 1)
    assert outcome == runner.run(scenario, 1)
    assert loads(dumps(story)) == story


@pytest.mark.parametrize(
    ("kind", "modules"), [("sentinels", [sentinel_events]), ("cluster", [cluster_events, outcomes])]
)
def test_every_typed_event_has_a_sentence(kind: str, modules: list[object]) -> None:
    values = [value for module in modules for value in vars(module).values()]
    types = {each for each in values if isinstance(each, type) and issubclass(each, Decision)}
    bases = {base for each in types for base in each.__bases__}
    assert {each.__name__ for each in types - bases} == set(KINDS[kind].narrator.sentences)


def test_a_failover_is_split_into_phases() -> None:
    story = story_of(FAILOVER)
    lengths = phases(story)
    assert list(lengths) == ["detect", "agree", "elect", "promote", "reconnect"]
    assert 900_000 <= lengths["detect"] <= 1_100_000
    assert "because" not in story["outages"][0]  # no experiment was made


def test_a_decision_has_numbers_a_source_and_causes_back_to_the_fault() -> None:
    story = story_with_causes(FAILOVER)
    suspicion = find(story, rule="MarkedSdown")[0]
    assert (suspicion["numbers"]["member"], suspicion["numbers"]["down_after_ms"]) == ("a", 1000)
    assert suspicion["file"] == "pyredis/sentinel/rules/detection.py"
    source = story["sources"][f"{suspicion['file']}:{suspicion['function']}"]
    assert "mark_down(" in source["text"].splitlines()[suspicion["line"] - source["line"]]
    chain = causes(story, find(story, rule="ReplicaPromoted")[0])
    assert chain[0]["action"] == "kill a"
    steps = [each.get("rule") or each.get("name") for each in chain]
    assert {"MarkedSdown", "SENTINEL is-master-down-by-addr", "reply", "Elected"} <= set(steps)
    assert steps.index("ReplicaSelected") < steps.index("SLAVEOF") < steps.index("ReplicaPromoted")


def test_messages_are_decoded_timed_and_paired() -> None:
    story = story_of(FAILOVER)
    vote = next(each for each in find(story, name="reply") if each["fields"].get("epoch") == 1)
    request = story["events"][vote["reply_to"]]
    assert request["text"] == f"{vote['to']} asked {vote['node']} for a vote in epoch 1"
    assert request["arrived"] is not None
    assert 200 <= request["arrived"] - request["time"] <= 2000
    assert request["arrived"] <= vote["time"]
    assert not find(story, name="PING")
    assert ("s", "a", "PING") in {(it["from"], it["to"], it["name"]) for it in story["heartbeats"]}


def test_a_message_behind_a_partition_never_arrives() -> None:
    (stream,) = (each for each in story_of(PROMOTION)["heartbeats"] if each["name"] == "stream")
    lost = [sent for sent, delay in zip(stream["sent"], stream["delay"], strict=True) if delay < 0]
    assert lost == [sent for sent in stream["sent"] if sent >= 2_000_000] != []


def test_states_show_beliefs_and_deadlines() -> None:
    story = story_of(FAILOVER)
    waiting, after = states_at(story, 3_500_000), states_at(story, 6_000_000)
    assert (waiting["a"]["status"], waiting["b"]["primary"]) == ("down", "a")
    assert waiting["s"]["deadline"]["name"] == "down-after of a"
    marked_us = find(story, rule="MarkedSdown", node="s")[0]["time"]
    assert 0 <= marked_us - waiting["s"]["deadline"]["at"] <= 100_000  # at its next tick
    assert (after["b"]["role"], after["x"]["server"]) == ("primary", "b")
    assert [after["s"][key] for key in ("primary", "epoch")] == ["b", 1]


def test_a_sentinel_that_has_removed_its_group_says_so() -> None:
    story = story_of(f"{SENTINELS}at 1s s: SENTINEL REMOVE m\nend 1500ms")
    told = "\n".join(explain(story, 1_500_000))
    assert re.search(r"names no server as the primary\n.* does not monitor this group", told)


def test_the_summary_names_a_missing_permission() -> None:
    story = story_of("nodes a\nload w to a\nat 1200ms a: ACL SETUSER default -@write\nend 2s")
    assert "a replied to w: NOPERM" in summary_text(story)[2]


@pytest.mark.slow
def test_an_outage_names_what_keeps_a_cluster_replica_from_failing_over() -> None:
    setting = "cluster-replica-no-failover"
    story = story_of(f"{CLUSTER}config a2: {setting} yes\nat 2500ms kill a1\nend 4s")
    assert setting in story["outages"][0]["phases"][-1]["reasons"][-1]["text"]


@pytest.mark.slow
def test_the_summary_blames_tilt_for_a_slow_failover() -> None:
    story = story_of(TILT)
    assert re.search(
        r"for 2\d\.\d s from [\d.]+ s, [st] was in TILT mode", "".join(summary_text(story))
    )
    assert len(summary_text(story)) <= 20


@pytest.mark.slow
@pytest.mark.parametrize(
    ("steps", "rule", "action"),
    [
        ("at 2s kill a\nat 2s a: PING\nat 2500ms partition a from x", "MarkedSdown", "kill a"),
        ("at 2s delay a -> s 2s\nat 2500ms a: GET k", "MarkedSdown", "delay {a} -> {s} 2s"),
        ("at 1s delay a -> s 9ms\nat 2s pause a", "MarkedSdown", "pause a"),
    ],
)
def test_the_cause_of_a_suspicion_is_the_step_that_had_the_effect(
    steps: str, rule: str, action: str
) -> None:
    story = story_with_causes(f"{SENTINELS}{steps}\nend 4200ms")
    assert causes(story, find(story, rule=rule, node="s")[0])[0]["action"] == action


@pytest.mark.slow
def test_a_primary_that_answers_with_an_error_is_not_called_silent() -> None:
    scenario = parse_scenario(f"{SENTINELS}set appendonly yes\nat 2s fill-disk a\nend 5s")
    story = record(scenario, 1).story
    assert "(answering PING with MISCONF for 1." in find(story, rule="MarkedSdown")[0]["text"]
    on_the_error = [event["text"] for event in story["events"] if "MISCONF" in event["text"]]
    assert [text for text in on_the_error if "silent" in text] == []


@pytest.mark.slow
def test_causes_stay_within_their_group() -> None:
    story = story_of((SHIPPED / "split-brain.txt").read_text())
    for promotion in find(story, rule="ReplicaPromoted"):
        groups = {each.get("numbers", {}).get("group") for each in causes(story, promotion)}
        assert groups - {None} == {promotion["numbers"]["group"]}


@pytest.mark.parametrize(
    ("kind", "names"), [("sentinels", [*Requirement]), ("cluster", [*Ineligibility, *Wait])]
)
def test_each_condition_points_at_its_rule_or_at_the_branch_of_its_reason_code(
    kind: str, names: list[Enum]
) -> None:
    conditions, sources = failover_conditions(KINDS[kind].narrator)
    assert [each["name"] for each in conditions] == [each.name for each in names]
    for each in conditions:
        source = sources[f"{each['file']}:{each['function']}"]
        first, *rest = source["text"].splitlines()[each["line"] - source["line"] :]
        if each["name"] in Ineligibility.__members__:
            assert first.split()[0] in ("if", "elif"), each
            assert next(line for line in rest if "return" in line).endswith(each["name"]), each
        else:
            assert first.lstrip().startswith(f"def {each['function']}("), each


def test_explain_names_the_first_unmet_condition() -> None:
    lines = "\n".join(explain(story_of(NO_MAJORITY), 6_000_000))
    assert "first unmet condition: it has counted the votes of a majority of all" in lines


def test_the_summary_says_why_there_is_no_failover() -> None:
    summary = "\n".join(summary_text(story_of(NO_MAJORITY)))
    assert ", t was a candidate, and had not won" in summary
    assert re.search(
        r"Lost: none of (\d+) .*\nUnavailable: \1 writes of x, held only by b", summary
    )


@pytest.mark.slow
def test_the_summary_lists_the_commands_of_a_reshard() -> None:
    summary = "\n".join(summary_text(story_of(f"{CLUSTER}at 3s reshard 0-0 to b1\nend 4s")))
    steps = (
        "IMPORTING a1",
        "MIGRATING b1",
        "a1: MIGRATE",
        "0 NODE b1",
        "MOVED 0 b1",
        "Outage: none",
    )
    places = [summary.index(each) for each in steps]
    assert places == sorted(places)


@pytest.mark.slow
def test_a_cluster_election_is_decoded() -> None:
    story = story_of(f"{CLUSTER}at 3s kill a1\nend 6s")
    assert list(phases(story)) == ["detect", "agree", "elect", "reconnect"]
    chain = causes(story, find(story, rule="ElectionWon")[0])
    assert chain[0]["rule"] == "MarkedPfail"
    assert {"AUTH_REQUEST", "AUTH_ACK"} <= {each.get("name") for each in chain}
    assert states_at(story, story["end"])["a2"]["slots"] == [[0, 5460]]


def test_losses_say_where_the_copies_were() -> None:
    story = story_of(PROMOTION)
    assert [(each["reached"], each["count"]) for each in story["losses"]] == [([], 20)]
    assert summary_text(story)[-2].startswith("Lost: 20 of ")


@pytest.mark.parametrize("options", ["", "rate 1", "rate 7 mix none", "busy 300ms of 1s"])
def test_a_healthy_client_has_no_outage(options: str) -> None:
    assert "Outage: none" in summary_text(story_of(f"nodes a\nload w to a {options}\nend 6s"))


@pytest.mark.slow
def test_the_summary_gives_the_time_of_a_much_later_suspicion() -> None:
    (line,) = (
        each
        for each in summary_text(story_of(TILT))
        if "u marked a" in each and "similarly" in each
    )
    assert re.search(r"similarly [st] and [st] \(the last at 3\d\.\d+ s\)$", line)


@pytest.mark.slow
def test_the_summary_does_not_show_two_leaders_in_one_epoch() -> None:
    text = SENTINELS.replace("down-after 1s", "down-after 1s failover-timeout 1s")
    story = record(parse_scenario(f"{text}at 3s kill b\nat 3s kill a\nend 9s"), 1).story
    first, *later = find(story, rule="Elected")
    other = next(each for each in later if each["node"] != first["node"])
    (line,) = (each for each in summary_text(story) if "similarly" in each and "the leader" in each)
    assert f"similarly {other['node']} in epoch {other['numbers']['epoch']}" in line


def test_the_summary_names_each_step_of_a_host() -> None:
    summary = summary_text(story_of(f"{GROUP}host h: a b\nat 1s kill h\nend 2s"))
    assert summary[1] == "     1.000 s  kill a, kill b"


def test_the_summary_says_that_the_load_ended_before_the_fault() -> None:
    summary = summary_text(story_of("nodes a\nload w to a until 2s\nat 3s kill a\nend 4s"))
    assert "Outage: none; the load ended at 2.000 s, before 'kill a'" in summary


def test_explain_shows_one_moment() -> None:
    lines = "\n".join(explain(story_of(NO_MAJORITY), 5_000_000))
    assert "  a: down\n  b: replica of a, link up" in lines
    assert "only 1 of 2 Sentinels can vote" in lines
    assert "  x: client; no service for 2.0 s" in lines


def test_a_story_of_version_4_opens_although_its_scenes_mark_no_terms() -> None:
    stored = json.loads((Path(__file__).parents[1] / "stored/lab-2.0/story.json").read_text())
    scene = {"time": 0, "event": None, "nodes": ["a"], "parts": [], "text": "This is a server."}
    story = loads(json.dumps({**stored, "introduction": [scene]}))
    assert story["introduction"] == [scene]
    assert json.loads(dumps(story))["pyredis-story"] == 5


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (lambda it: it.pop("pyredis-story"), 'not a story: the key "pyredis-story" is missing'),
        (lambda it: it.update({"pyredis-story": 1}), "unsupported story version 1, expected 5"),
        (lambda it: it.pop("events"), "damaged story: events is missing"),
        (lambda it: it["events"][1].update(time="1"), "events[1].time has the wrong type"),
        (lambda it: it["events"][0].pop("status"), "events[0].status is missing"),
        (lambda it: it["events"][2].update(cause=2), "events[2] has an invalid ID or cause"),
        (lambda it: it["states"][0]["set"].update(deadline={}), "set.deadline.name is missing"),
        (
            lambda it: it["outages"][0]["phases"][0].update(event=10**6),
            "refers to an unknown event",
        ),
    ],
)
def test_a_damaged_story_is_rejected(damage: Callable[[Any], object], message: str) -> None:
    found = copy.deepcopy({"pyredis-story": 5, **story_of(PROMOTION)})
    damage(found)
    with pytest.raises(StoryError) as error:
        loads(json.dumps(found))
    assert str(error.value).endswith(message)


@pytest.mark.slow
def test_a_story_is_saved_and_explained(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    scenario, story = tmp_path / "s.txt", tmp_path / "s.json"
    scenario.write_text(PROMOTION)
    assert main(["run", str(scenario), "--story", str(story)]) == 0
    assert capsys.readouterr().out.endswith(
        "\n".join(summary_text(story_with_causes(PROMOTION))) + "\n"
    )
    for path in (scenario, story):
        assert main(["explain", str(path), "--at", "2.5s"]) == 0
        assert "blocked: a -> b, b -> a" in capsys.readouterr().out
    assert main(["explain", str(story)]) == 0
    assert "wait: until b served w" in capsys.readouterr().out
    assert main(["explain", str(story), "--at", "9s"]) == 2
    story.write_text(story.read_text()[:-9])
    assert main(["explain", str(story)]) == 2
    assert capsys.readouterr().err.splitlines() == [
        "pyredis lab: --at 9s: the run ends at 5s",
        f"pyredis lab: {story}: not a story: it is not valid JSON",
    ]


def test_a_sentinels_answer_follows_its_discovery_of_peers() -> None:
    text = "nodes a b\nconfig b: replicaof {a}\nsentinels s t\nmonitor m a quorum 2\nend 4s\n"
    events = record(parse_scenario(text), 1).story["events"]
    answers = [event["text"] for event in events if event["type"] == "why" and event["node"] == "s"]
    assert "can get 1 of the 2 votes" in answers[0]
    assert "votes" not in answers[-1]
