"""What a story says about the servers' data and votes, compared with their own replies."""

import random
from typing import Any

import pytest

from pyredis.course.document import parse_document
from pyredis.course.experiments import scenario_text
from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.story.data import set_bits
from pyredis.lab.story.recorder import record
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.client.replies import text
from tests.lab.samples import FORK

QUESTIONS = {"info": "INFO everything", "ledger": "GET ledger:w1", "keys": "DBSIZE"}


def state(story: Any, node: str, time_us: int) -> dict[str, Any]:
    changes = (each for each in story["states"] if each["node"] == node and each["time"] <= time_us)
    return {key: value for each in changes for key, value in each["set"].items()}


def ones(bits: bytes) -> list[int]:
    return [at for at in range(8 * len(bits)) if bits[at // 8] & 0x80 >> at % 8]


def numbers(ranges: list[list[int]]) -> list[int]:
    return [number for first, last in ranges for number in range(first, last + 1)]


def test_runs_of_ones_are_those_of_the_bitmap() -> None:
    for bits in (b"", b"\0", b"\xff", *(random.Random(n).randbytes(n % 5) for n in range(100))):
        assert numbers(set_bits(bits)) == ones(bits)
    assert set_bits(b"\xff\xc1") == [[0, 9], [15, 15]]


@pytest.mark.sample(1)
@pytest.mark.parametrize(("needed", "lag_s"), [(2, 1), (1, 1), (2, 3)])
def test_a_primary_stops_within_a_second_after_its_lease(needed: int, lag_s: int) -> None:
    scenario = f"""nodes n1 n2 n3
    config {{n2,n3}}: replicaof {{n1}}
    config *: repl-diskless-sync-delay 0
    config *: min-replicas-to-write {needed}
    config *: min-replicas-max-lag {lag_s}
    load w1 to n1 rate 10 mix none
    at 2s partition n1 from n2
    at 4s partition n1 from n3
    end 8s"""
    story = record(parse_scenario(scenario), 1).story
    end_us = state(story, "n1", story["end"])["lease"]["at"]
    last_write_us = story["acks"][-1]["times"][-1]
    period_us = 100_000  # of the writes
    assert end_us - period_us <= last_write_us <= end_us + 1_000_000
    assert state(story, "n2", story["end"]).get("lease") is None


def test_streams_agree_with_info_and_the_ledgers() -> None:
    moments = [(node, time_ms) for node in ("n1", "n2", "n3") for time_ms in (1550, 5550, 7550)]
    steps = "".join(
        f"at {time_ms}ms {node}: {command} -> {label}-{node}-{time_ms}\n"
        for node, time_ms in moments
        for label, command in QUESTIONS.items()
    )
    runs: list[Any] = []
    story = record(parse_scenario(FORK + steps), 1, on_start=runs.append).story
    for node, time_ms in moments:
        raw, ledger, size = (runs[0].replies[f"{each}-{node}-{time_ms}"] for each in QUESTIONS)
        info, drawn = parse_info(text(raw)), state(story, node, 1000 * time_ms + 10_000)
        fork = [info["master_replid2"][:8], int(info["second_repl_offset"]) - 1]
        assert drawn["replid"] == info["master_replid"][:8]
        assert drawn["offset"] == int(info["master_repl_offset"])
        assert drawn["fork"] == (fork if fork[0] != "0" * 8 else None)
        assert drawn["backlog"] == int(info["repl_backlog_first_byte_offset"])
        assert drawn["unsaved"] == int(info["rdb_changes_since_last_save"])
        assert drawn["key_count"] == size
        assert numbers(drawn["writes"]["w1"]) == ones(ledger)
    promoted = state(story, "n2", story["end"])
    assert promoted["fork"]
    assert promoted["backlog"] > 1
    assert ["color", "red"] in promoted["keys"]
    (lost,) = story["losses"]
    beyond = [
        number
        for series in story["acks"]
        for number, offset in zip(series["numbers"], series["offsets"], strict=True)
        if offset > promoted["fork"][1]
    ]
    assert beyond == numbers(lost["ranges"])


def test_a_power_cut_loses_no_write_that_is_shown_as_fsynced() -> None:
    scenario = """nodes n1
    config n1: appendonly yes
    config n1: aof-load-corrupt-tail-max-size 65536
    load w1 to n1 rate 20 until 3s mix none
    at 2700ms power-off n1
    at 3s start n1
    end 4s"""
    story = record(parse_scenario(scenario), 1).story
    synced, series = state(story, "n1", 2_700_000)["synced"], story["acks"][0]
    safe = {n for n, at in zip(series["numbers"], series["offsets"], strict=True) if at <= synced}
    assert set() < safe < set(series["numbers"])
    assert safe <= set(numbers(state(story, "n1", story["end"])["writes"]["w1"]))


@pytest.mark.slow
@pytest.mark.parametrize(
    "group",
    [
        "nodes a1 a2\nconfig a2: replicaof {a1}\nconfig *: repl-diskless-sync-delay 0\n"
        "sentinels s1 s2 s3\nmonitor m a1 quorum 2 down-after 1s",
        "cluster 3 x 2\nset node-timeout 1s",
    ],
    ids=["sentinels", "cluster"],
)
def test_votes_on_a_candidate_were_granted_to_it(group: str) -> None:
    story: Any = record(parse_scenario(f"{group}\nat 5s kill a1\nend 9s"), 1).story
    decisions = [each for each in story["events"] if each["type"] == "decision"]
    ballots = [each for each in story["states"] if each["set"].get("ballot")]
    assert any(each["set"]["ballot"]["voters"] for each in ballots)
    for change in ballots:
        ballot = change["set"]["ballot"]
        granted = {
            each["node"]
            for each in decisions
            if each["rule"] == "VoteGranted" and each["time"] <= change["time"]
            if {change["node"], ballot["epoch"]} <= set(each["numbers"].values())
        }
        assert set(ballot["voters"]) <= granted
        assert ballot["needed"] == 2
    reports = [each["set"]["reports"] for each in story["states"] if each["set"].get("reports")]
    assert {"about": "a1", "count": 1, "needed": 2} in reports


def test_a_lesson_chooses_the_view_of_the_scenarios_that_follow() -> None:
    blocks = ["scenario one\nnodes n1", "view\nkeys\nvotes", "scenario two from one"]
    document = parse_document("# T\n\nS.\n\n" + "".join(f"```{b}\n```\n" for b in blocks), "t")
    one, two = (parse_scenario(scenario_text(document, name)) for name in ("one", "two"))
    assert (one.view, two.view) == ((), ("keys", "votes"))
    assert parse_scenario(render(two)).view == two.view
    with pytest.raises(ScenarioError, match="one of streams, logs, backlog"):
        parse_scenario("nodes n1\nview colors")


def test_a_story_has_the_facts_of_its_scenario_as_fields() -> None:
    scenario = parse_scenario(
        """
        nodes a
        view keys commands
        load w to a wait 0 10ms
        load r to a register read,write
        at 1s a/alice: PING
        end 2s
        expect up a
        """
    )
    story = record(scenario, 1).story
    assert story["view"] == ["keys", "commands"]
    assert story["actors"] == ["alice"]
    assert story["has_expectations"]
    assert story["nodes"][1:] == [
        {"name": "w", "type": "client", "wait_replicas": 0},
        {"name": "r", "type": "client", "process": "r", "functions": ["read", "write"]},
    ]


def test_a_replica_is_syncing_when_its_primary_answers_psync() -> None:
    scenario = """nodes n1 n2
    config n2: replicaof {n1}
    config *: repl-diskless-sync-delay 0
    at 500ms n1: SET k v
    at 600ms cut n1 n2
    at 1500ms kill n1
    end 2s"""
    story: Any = record(parse_scenario(scenario), 1).story
    replies = [each for each in story["events"] if each.get("name") in ("FULLRESYNC", "CONTINUE")]
    assert [each["name"] for each in replies] == ["FULLRESYNC", "CONTINUE"]
    assert all(state(story, "n2", each["time"])["syncing"] for each in replies)
    for time_us, has_link in ((500_000, True), (2_000_000, False)):
        replica = state(story, "n2", time_us)
        assert (replica["link"], replica["syncing"]) == (has_link, False)
