"""Raft groups in scenarios: the language, the checks, the safeguards and the story."""

import pytest

from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.nodes.node import OnReply
from pyredis.lab.raft.kind import RAFT
from pyredis.lab.raft.process import RaftProgram
from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import Runner
from pyredis.lab.story.explanation import explain
from pyredis.lab.story.queries import states_at
from pyredis.lab.story.recorder import record
from pyredis.tools.lab import SHIPPED
from tests.support.safeguards import assert_needed

CHECKS = {
    "one-vote": "election-safety",
    "saved-vote": "election-safety",
    "election-restriction": "leader-completeness",
    "own-term": "leader-completeness",
    "keep-matching": "state-machine-safety",
    "commit-known": "state-machine-safety",
    "current-reply": "election-safety",
    "sync": "leader-completeness",
    "checksum": "defect",
    "full-disk": "leader-completeness",
    "snapshot-order": "defect",
    "committed-snapshot": "equal-data",
    "opening-entry": "equal-data",
    "held-output": "lost-write",
    "read-index": "expectation",
    "unknown-outcome": "expectation",
    "rebuild": "equal-data",
    "recovery": "leader-completeness",
    "pre-vote": "needless-election",
    "check-quorum": "lonely-leader",
    "backpressure": "unbounded-queue",
    "long-request": "expectation",
    "long-batch": "expectation",
    "hang-limit": "expectation",
    "own-stall": "expectation",
    "log-tail": "expectation",
    "snapshot-threshold": "expectation",
    "missed-messages": "expectation",
    "ready-successor": "expectation",
    "last-address": "expectation",
    "rollback": "false-match",
    "fork-stop": "commit-kept",
    "fork-vote": "expectation",
    "snapshot-repair": "expectation",
}
ERASE_ALL = "at 2s kill {n1,n2,n3}; at 2s erase {n1,n2,n3}"
FORK = (
    "at 0.5s copy-disk n2; at 0.5s kill n3; "
    "at 2s kill {n1,n2}; at 2s restore-disk n2; at 2s start {n2,n3}"
)
WRITES = "raft 3; load w to primary rate 10 until 1.55s; "


def run(lines: str, *without: str) -> Outcome:
    return Runner(RAFT, without).run(parse_scenario(lines.replace("; ", "\n")), 1)


@pytest.mark.sample(6)
@pytest.mark.parametrize("name", [each.name for each in RAFT.safeguards])
def test_each_safeguard_has_a_scenario_that_needs_it(name: str) -> None:
    assert_needed(RAFT, name, CHECKS[name])


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ("raft 4", "1, 3, 5 or 7 members"),
        ("raft a b", "1, 3, 5 or 7 members"),
        ("raft 3; nodes a", "a Raft group alone"),
        ("nodes a; raft 3", "a Raft group alone"),
        ("raft 3; sentinels s1", "a Raft group alone"),
        ("raft 3; config n1: raft-nodes n1:6379", "does not set itself"),
        ("raft 3; faults random every 1s..2s until 5s: promote", "elects its leader"),
        ("nodes a; set election-timeout 1s", "a Raft group for"),
        ("nodes a; at 1s time-out a", "an action"),
    ],
)
def test_errors_in_a_scenario(lines: str, expected: str) -> None:
    with pytest.raises(ScenarioError, match=expected):
        parse_scenario(lines.replace("; ", "\n"))


def test_a_scenario_can_be_written_back() -> None:
    scenario = parse_scenario("raft 5\nset election-timeout 300ms\nat 1s time-out n2")
    assert render(parse_scenario(render(scenario))) == render(scenario)
    assert parse_scenario(render(scenario)).kind == "raft"


@pytest.mark.parametrize("seed", range(1, 6))
def test_the_first_member_leads_first(seed: int) -> None:
    text = "raft 5\nnetwork delay 1ms..60ms\nexpect n1 INFO raft raft_role == leader\nend 1s"
    assert Runner(RAFT).run(parse_scenario(text), seed).violations == []


@pytest.mark.parametrize(
    ("lines", "causes"),
    [
        ("at 2s switch n3; expect n3 INFO raft raft_role == leader; expect offsets n1 n2 n3", []),
        ("at 2s kill primary; expect settled; expect unavailable-writes == 0", []),
        ("at 2s kill {n1,n2}; expect unavailable-writes == 5", []),
        ("at 2s n1: FLUSHALL", ["ordered"]),
        ("at 2s n1: DEL ledger:w", ["ordered"]),
        ("at 2s n1: MULTI; at 2.1s n1: DEL ledger:w; at 2.2s n1: EXEC", ["ordered"]),
        (FORK, ["not-persisted"]),
        (ERASE_ALL, ["not-persisted"]),
        (f"{ERASE_ALL}; at 3s start {{n1,n2,n3}}", ["not-persisted"]),
        ("at 0.5s kill n3; at 2s kill {n1,n2}; at 2s erase {n1,n2}", ["not-persisted"]),
        (
            "at 0.5s kill n3; at 2s kill {n1,n2}; at 2s erase {n1,n2}; at 3s start {n1,n2}",
            ["not-persisted"],
        ),
    ],
)
def test_only_an_operator_can_lose_writes(lines: str, causes: list[str]) -> None:
    outcome = run(f"{WRITES}{lines}; end 6s")
    assert outcome.violations == []
    assert [each.cause for each in outcome.lost] == causes


@pytest.mark.parametrize(
    ("lines", "without", "check"),
    [
        ("at 5s partition {primary,w}; at 7s heal", "held-output", "lost-write"),
        ("at 5s partition {primary,w}; at 7s heal", "rebuild", "equal-data"),
        ("at 5s power-off {n1,n2,n3}; at 5s start {n1,n2,n3}", "sync", "state-machine-safety"),
    ],
)
@pytest.mark.sample(3)
def test_a_fork_excuses_no_later_fault(lines: str, without: str, check: str) -> None:
    start = "raft 3; set election-timeout 300ms; load w to primary rate 10 until 6s"
    scenario = f"{start}; {FORK}; at 3s erase n1; at 3s start n1; {lines}; end 8s"
    outcome = run(scenario)
    assert outcome.violations == []
    assert {each.cause for each in outcome.lost} == {"not-persisted"}
    assert run(scenario, without).violations[0].kind == check


def test_a_write_on_no_disk_is_reported_even_without_a_leader() -> None:
    blackout = "at 2s power-off {n1,n2,n3}; at 2s partition n1; at 2s partition n2"
    scenario = f"{WRITES}{blackout}; at 2s start {{n1,n2,n3}}; end 3s"
    assert run(scenario).violations == []
    (violation,) = run(scenario, "sync").violations
    assert "no disk that had it was changed" in violation.text


@pytest.mark.parametrize("command", ["GET ledger:w", "DEL other"])
def test_a_command_that_deletes_no_ledger_justifies_no_loss(
    command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    execute = RaftProgram.command

    def flush_too(
        program: RaftProgram, argv: list[bytes], on_reply: OnReply, connection: str
    ) -> None:
        execute(program, argv, on_reply, connection)
        if argv == command.encode().split():
            program.engine.feed(program._local[connection], b"FLUSHALL\r\n")

    monkeypatch.setattr(RaftProgram, "command", flush_too)
    outcome = run(f"{WRITES}at 2s n1: {command}; end 3s")
    assert [each.kind for each in outcome.violations] == ["lost-write"]


def test_a_group_without_a_leader_fails_only_if_it_could_have_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("pyredis.raft.rules.Raft.count_vote", lambda raft, voter: None)
    lines = "raft 3; set election-timeout 100ms; at 0.5s kill n1; "
    assert [each.kind for each in run(f"{lines}end 1.6s").violations] == ["liveness"]
    assert run(f"{lines}end 1.4s").succeeded
    assert run(f"{lines}at 0.5s kill n2; end 3s").succeeded


def test_a_sentinel_group_fails_the_check_of_histories_that_raft_passes() -> None:
    faults = (
        "load w to n1 register write rate 5 until 5s; load r to primary of {n2,n3} register read; "
        "at 2s partition {n1,w}; end 7s; "
    )
    group = (
        "nodes n1 n2 n3; config {n2,n3}: replicaof {n1}; set repl-diskless-sync-delay 0; "
        "sentinels s1 s2 s3; monitor mymaster n1 quorum 2 down-after 1s; "
    )
    assert run(f"raft 3; {faults}expect linearizable").violations == []
    assert run(f"{group}{faults}expect not linearizable").violations == []


def test_the_story_has_logs_held_replies_and_the_reason_for_no_leader() -> None:
    scenario = parse_scenario((SHIPPED / "raft-failover.txt").read_text())
    story = record(scenario, 1).story
    cut_off = states_at(story, 2_600_000)["n1"]
    assert (cut_off["held"], cut_off["log"]) == (1, [[1, 1, cut_off["commit"] + 1]])
    assert "1 of 3 members would vote for this one" in "\n".join(explain(story, 5_400_000))
    assert [each["name"] for each in story["outages"][0]["phases"]] == [
        "detect",
        "agree",
        "elect",
        "reconnect",
    ]
