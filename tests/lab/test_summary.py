"""The summary of a story: what shares a line, what is left out, and how it is worded."""

from typing import Any

import pytest

from pyredis.lab.story.explanation import explain
from pyredis.lab.story.format import SummaryLine
from pyredis.lab.story.similar import short_command
from pyredis.lab.story.summary import format_line, summarize
from tests.lab.checks.stubs import MS, S


def step(time_us: int, action: str, line: int = 0) -> dict[str, Any]:
    return {"time": time_us, "type": "fault", "text": action, "action": action, "line": line}


def decision(time_us: int, node: str, rule: str = "Elected", **numbers: Any) -> dict[str, Any]:
    event = {"time": time_us, "type": "decision", "node": node, "text": f"{node} {rule}"}
    return event | {"rule": rule, "numbers": numbers}


def other(time_us: int, kind: str, text: str, node: str = "a") -> dict[str, Any]:
    return {"time": time_us, "type": kind, "node": node, "text": text, "command": text}


def story(*events: dict[str, Any], **parts: Any) -> Any:
    usual = {"node": "", "major": True, "cause": None}
    numbered = [usual | each | {"id": number} for number, each in enumerate(events)]
    empty = {name: [] for name in ("outages", "losses", "unavailable", "states", "conditions")}
    return {"events": numbered, "nodes": [{"name": "w", "type": "client"}]} | empty | parts


def summary(story: Any, **totals: Any) -> list[SummaryLine]:
    usual = {
        "acknowledged": 9,
        "has_mix": False,
        "losses_known": True,
        "longest_outage": 0,
        "load_end": 5 * S,
        "caches": [],
    }
    return summarize(story | {"totals": usual | totals})


def lines(story: Any, **totals: Any) -> list[str]:
    """Return the lines after the heading, without their alignment."""
    return [" ".join(format_line(line).split()) for line in summary(story, **totals)[1:]]


def happened(*events: dict[str, Any]) -> list[str]:
    return [line.removeprefix("1.000 s ") for line in lines(story(*events))[:-2]]


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        ([], ["no fault, and no change of role"]),
        ([decision(0, "s"), step(S, "kill a")], ["kill a"]),
        ([step(S, "kill a"), step(S, "kill b")], ["kill a", "kill b"]),
        (
            [step(S, "kill a", 7), step(2 * S, "kill b", 7)],
            ["kill a, kill b (2 similar events, the last at 2.000 s)"],
        ),
        ([decision(S, "s"), decision(1100 * MS - 1, "t")], ["s Elected; similarly t"]),
        (
            [decision(S, "s", epoch=1), decision(1100 * MS, "t", epoch=2)],
            ["s Elected; similarly t in epoch 2 (the last at 1.100 s)"],
        ),
        ([decision(S, "s", group="g"), decision(S, "t", group="h")], ["s Elected", "t Elected"]),
        (
            [step(0, "heal", 1), decision(S, "s"), step(S, "kill a"), decision(S, "t")],
            ["0.000 s heal", "s Elected", "kill a", "t Elected"],
        ),
        (
            [step(0, "heal", 1), decision(S, "s"), step(S, "heal", 1), decision(S, "t")],
            ["0.000 s heal (2 similar events, the last at 1.000 s)", "s Elected; similarly t"],
        ),
        (
            [
                step(0, "heal"),
                decision(S, "s", "Tilt"),
                step(S, "kill a"),
                decision(S, "t", "Tilt"),
            ],
            ["0.000 s heal", "s and t Tilt", "kill a"],
        ),
        (
            [other(S, "command", "SETSLOT 1 NODE"), other(S, "command", "SETSLOT 2 NODE", "b")],
            ["operator to a and b: SETSLOT 1 NODE"],
        ),
        (
            [other(S, "message", "waited 5 ms"), other(S, "message", "waited 1.5 s", "b")],
            ["waited 5 ms; similarly b"],
        ),
    ],
)
def test_similar_events_share_a_line(events: Any, expected: list[str]) -> None:
    assert happened(*events) == expected


RANKED = [
    other(S, "message", "message"),
    other(S, "process", "process"),
    decision(S, "s", "ElectionWon") | {"successor": "s"},
    other(S, "violation", "violation"),
]


@pytest.mark.parametrize(("steps", "kept"), [(8, 4), (9, 3), (10, 2), (11, 1), (12, 1)])
def test_twelve_lines_have_the_most_important_events(steps: int, kept: int) -> None:
    found = happened(*[step(S, "heal")] * steps, *RANKED)
    more = [f"... and {steps - 8} more, which 'pyredis lab explain' lists"] * (steps > 8)
    assert found == ["heal"] * (12 - kept) + [each["text"] for each in RANKED[-kept:]] + more


def test_a_decision_outranks_an_earlier_message() -> None:
    for late in (decision(S, "s"), other(S, "process", "s Elected")):
        assert happened(*[step(S, "heal")] * 11, RANKED[0], late)[11] == "s Elected"


def test_a_full_sync_or_a_refused_replica_outranks_an_earlier_message() -> None:
    for late in (other(S, "link", "late"), other(S, "message", "late") | {"name": "FULLRESYNC"}):
        assert happened(*[step(S, "heal")] * 11, RANKED[0], late)[11] == "late"


def test_migrations_are_counted_in_keys() -> None:
    assert short_command(["MIGRATE b 1 KEYS k"]) == "MIGRATE to b, with 1 key"
    both = ["MIGRATE b 1 KEYS k", "MIGRATE b 1 KEYS m n"]
    assert short_command(both) == "MIGRATE to b, for a total of 3 keys"


def test_a_run_without_outages_names_a_step_that_came_too_late() -> None:
    assert lines(story(step(5 * S, "heal")))[-2] == "Outage: none"
    assert lines(story(step(5 * S + 1, "heal")), longest_outage=7 * MS)[-2] == (
        "Outage: none of 200 ms or more; the longest was 7 ms; "
        "the load ended at 5.000 s, before 'heal'"
    )


def outage(client: str, *lengths_ms: int) -> dict[str, Any]:
    phases, end_us = [], 0
    for name, length_ms in zip("pqrs", lengths_ms, strict=False):
        start_us, end_us = end_us, end_us + length_ms * MS
        times = {"from": start_us, "until": end_us}
        phases.append({"name": name, "text": "text", "reasons": [], **times})
    return {"client": client, "ended": True, "phases": phases, "from": 0, "until": end_us}


def test_the_longest_outages_of_three_clients_are_shown() -> None:
    outages = [outage("w", 5), outage("w", 49, 0, 50, 901), outage("w", 6)]
    outages += [outage("x", 1), outage("y", 3), outage("z", 2)]
    assert lines(story(outages=outages))[1:-1] == [
        "Outage: w had no service for 1.0 s from 0.000 s; also 2 shorter outages, together 11 ms",
        "50 ms r: text",
        "901 ms s: text",
        "the rest p 49 ms",
        "Outage: y had no service for 3 ms from 0.000 s",
        "3 ms p: text",
        "Outage: z had no service for 2 ms from 0.000 s",
        "2 ms p: text",
        "Outage: shorter ones also for x",
    ]


PRIMARY = {"role": "primary", "status": "up", "primary": None}
FOLLOWER = {"role": "replica", "status": "up", "primary": "a"}


@pytest.mark.parametrize(
    ("changes", "is_open"),
    [
        ([("a", PRIMARY), ("b", FOLLOWER), ("b", PRIMARY)], True),
        ([("a", PRIMARY), ("b", FOLLOWER), ("a", {"status": "paused"}), ("b", PRIMARY)], True),
        ([("a", PRIMARY), ("b", FOLLOWER), ("a", {"status": "down"}), ("b", PRIMARY)], False),
        ([("a", PRIMARY), ("b", PRIMARY)], False),
        ([("a", PRIMARY | {"slots": [[0, 5]]}), ("b", PRIMARY | {"slots": [[5, 9]]})], True),
        ([("a", PRIMARY | {"slots": [[0, 4]]}), ("b", PRIMARY | {"slots": [[5, 9]]})], False),
        ([("a", PRIMARY | {"log": []}), ("b", FOLLOWER), ("b", PRIMARY | {"log": []})], False),
    ],
)
def test_two_primaries_of_the_same_data_leave_the_outcome_open(changes: Any, is_open: bool) -> None:
    states = [{"time": 0, "node": node, "set": values} for node, values in changes]
    total, *rest = lines(story(states=states))[2:]
    assert total.endswith("so far") == is_open
    assert [each.startswith("The outcome is open: a and b") for each in rest] == [True] * is_open


def test_losses_and_unavailable_writes() -> None:
    one = {"client": "x", "count": 1, "node": "a", "from": S, "until": S, "reached": None}
    losses = [one, one | {"count": 2, "until": 2 * S, "reached": ["b", "c"]}]
    unavailable = [{"client": "y", "count": 4, "where": "b"}]
    assert lines(story(losses=losses, unavailable=unavailable))[2:] == [
        "Lost: 3 of 9 acknowledged writes",
        "2 of x, acknowledged by a from 1.000 s to 2.000 s, and copied to b and c",
        "1 of x, acknowledged by a at 1.000 s",
        "Unavailable: 4 writes of y, held only by b",
    ]


@pytest.mark.parametrize(
    ("time_us", "expected"),
    [
        (0, "no service for 0 ms"),
        (2 * MS, "no service for 2 ms"),
        (5 * MS, "not served yet"),
        (6 * MS, "last served by a"),
    ],
)
def test_a_moment_says_nothing_of_how_its_outage_ends(time_us: int, expected: str) -> None:
    states = [{"time": 6 * MS, "node": "w", "set": {"server": "a"}}]
    run = story(outages=[outage("v", 9), outage("w", 2, 3)], states=states)
    assert list(explain(run, time_us))[1:] == [f"  w: client; {expected}"]


@pytest.mark.parametrize(
    ("totals", "expected"),
    [
        ({"losses_known": False}, "unknown, since no primary could be asked at the end"),
        (
            {"acknowledged": 0},
            "nothing to count, since no client has counted an acknowledged write",
        ),
        ({"has_mix": True}, "none of 9 acknowledged writes; the commands of a mix are not counted"),
    ],
)
def test_the_count_of_losses_states_its_limits(totals: dict[str, Any], expected: str) -> None:
    assert lines(story(), **totals)[-1] == f"Lost: {expected}"


@pytest.mark.parametrize(
    ("holds", "kind"), [(True, "guarantee"), (None, "guarantee"), (False, "broken-guarantee")]
)
def test_each_line_has_its_kind(holds: bool | None, kind: str) -> None:
    history = {"verdicts": [{"holds": holds, "headline": "linearizable", "culprits": []}]}
    kinds = [line["kind"] for line in summary(story(outages=[outage("w", 5)], history=history))]
    assert kinds == ["heading", "event", "outage", "phase", "loss-total", kind]


def test_the_deletions_of_two_nodes_do_not_share_a_line() -> None:
    """One of them may be the target after a failed attempt, and the other the source."""
    deletions = (decision(S, node, "SlotsTrimmed") for node in "ba")
    assert happened(*deletions) == ["b SlotsTrimmed", "a SlotsTrimmed"]
