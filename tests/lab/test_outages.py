"""How a story finds outages and their phases, in events that are built by hand."""

from __future__ import annotations

from typing import Any

import pytest

from pyredis.lab.clients.client import Load, ReplyPosition
from pyredis.lab.clients.outages import Gap, outages
from pyredis.lab.story.phases import describe_outage, find_outages
from tests.lab.checks.stubs import MS, S, Stub

LOAD = Load("w", ("a", "b"), finds_primary=True, interval_us=100 * MS)
ENDED, UNENDED = Gap(5 * S, 9 * S, "a", "b"), Gap(5 * S, 9 * S, "a", "")


def events(text: str) -> list[Any]:
    """Parse events such as "4.5 kill a; 6 MarkedSdown a; 7 error a; 8 why s REASON; 8 down s"."""
    found = []
    for number, line in enumerate(filter(None, text.split("; "))):
        time, what, *words = line.split()
        event = {
            "id": number,
            "time": round(float(time) * S),
            "cause": None,
            "text": what,
            "node": "b",
        }
        event["major"] = True
        if what[0].isupper():
            numbers = dict(zip(("member", "group"), words, strict=False))
            event |= {"type": "decision", "rule": what, "numbers": numbers}
        elif what == "error":
            event |= {"type": "message", "node": words[0], "to": "w", "name": "READONLY"}
            event["fields"] = {"error": "READONLY"}
        elif what == "why":
            reason = " ".join(words[1:])
            event |= {"type": "why", "node": words[0], "text": reason, "lines": [reason]}
            event["unmet"] = "QUORUM"
        elif what in ("up", "down"):
            event |= {"type": "process", "node": words[0], "status": what}
        else:
            nodes = [what[:-1]] if what.endswith(":") else words[:1]
            event |= {"type": "fault", "action": " ".join([what, *words]), "nodes": nodes}
        found.append(event)
    return found


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("", ""),
        ("1 kill a; 2 kill b; 3 kill c; 4 a: GET k", ", after 'kill b', 'kill c' and 'a: GET k'"),
        ("5.1 kill a", ", after 'kill a'"),
        ("5.100001 kill a", ""),
    ],
)
def test_without_an_experiment_an_outage_has_no_cause(text: str, words: str) -> None:
    outage = describe_outage(LOAD, ENDED, events(text), [])
    assert outage["text"] == f"w had no service for 4.0 s from 5.000 s{words}"
    assert outage["cause"] is None


FAILOVER = "4.9 kill a; 6 MarkedSdown a; 6.5 MarkedOdown a; 7 Elected; 8 ReplicaPromoted"


@pytest.mark.parametrize(
    ("text", "phases"),
    [
        (FAILOVER, "detect 1, agree 2, elect 3, promote 4, reconnect"),
        (
            f"{FAILOVER}; 8.5 start a; 8.6 Elected",
            "detect 1, agree 2, elect 3, promote 4, reconnect",
        ),
        (
            "5 MarkedPfail a; 6 MarkedPfail a; 7 MarkedFail a; 8 MarkedFail a",
            "detect 0, agree 2, reconnect",
        ),
        ("4 kill a; 4.5 MarkedSdown a; 6 MarkedOdown a", "agree 2, reconnect"),
        ("6 MarkedSdown c; 7 MarkedOdown c", "wait"),
        ("6 MarkedSdown a other", "wait"),
        ("6 MarkedSdown a g", "detect 0, reconnect"),
        ("6 Elected; 7 Elected", "elect 0, reconnect"),
        ("6 ElectionWon; 7 ElectionWon; 8 heal", "elect 1, reconnect"),
        (
            "6 Elected; 6.5 ReplicaPromoted; 7 Elected; 8 ReplicaPromoted",
            "elect 2, promote 3, reconnect",
        ),
        (
            "6 TiltExited; 6.5 TiltExited; 7 MarkedOdown a; 8 TiltExited",
            "tilt 1, agree 2, reconnect",
        ),
        ("6 TiltExited", "wait"),
        ("6 TiltExited; 6 MarkedSdown a; 7 MarkedOdown a", "tilt 0, agree 2, reconnect"),
        ("6 TiltExited; 6 MarkedSdown a", "tilt 0, reconnect"),
        ("6 TiltExited; 7 MarkedSdown a", "detect 1, reconnect"),
        ("5 a: DEBUG SLEEP; 6 kill c", "wait"),
    ],
)
def test_each_phase_ends_with_an_event(text: str, phases: str) -> None:
    found = describe_outage(LOAD._replace(group="g"), ENDED, events(text), [])["phases"]
    assert ", ".join(f"{each['name']} {each['event']}" for each in found) == f"{phases} None"
    assert [each["from"] for each in found] + [9 * S] == [5 * S] + [each["until"] for each in found]


def test_a_step_that_the_end_needed_ends_a_wait() -> None:
    told = events(f"{FAILOVER}; 8.5 heal; 8.6 kill c")
    changes = states((1, "", {"blocked": [["w", "b"]]}))
    tested, untested = (
        describe_outage(LOAD, ENDED, told, changes, None, each)["phases"] for each in ([5], None)
    )
    assert tested[-2]["text"] == "w could not reach b until 'heal'"
    assert untested[-1]["text"] == (
        "w could not reach b until b acknowledged a write of w, after 'heal' and 'kill c'"
    )


def states(*changes: tuple[float, str, dict[str, Any]]) -> Any:
    return [{"time": round(at * S), "node": node, "set": new} for at, node, new in changes]


CUT_OFF = {"blocked": [["w", "a"]]}


@pytest.mark.parametrize(
    ("text", "changes", "start"),
    [
        (
            "7 MarkedSdown a",
            states((4, "", CUT_OFF), (6, "a", {"status": "down"})),
            "w could not reach a; a was down (1.0 s of this time) until MarkedSdown",
        ),
        ("7 MarkedSdown a", states((5.1, "a", {"status": "down"})), "until MarkedSdown"),
        (
            "",
            states((4, "a", {"status": "paused"}), (6, "a", {"status": "up"}), (6, "", CUT_OFF)),
            "a was paused (1.0 s of this time); w could not reach a (3.0 s of this time);",
        ),
        ("", states((8.9, "", CUT_OFF), (9.5, "a", {"status": "down"})), "plain replication"),
        ("8 error a", [], "w got READONLY from a (first at 8.000 s);"),
    ],
)
def test_a_phase_names_each_of_overlapping_obstacles(text: str, changes: Any, start: str) -> None:
    phase = describe_outage(LOAD, UNENDED, events(text), changes)["phases"][0]
    assert phase["text"].startswith(start)


@pytest.mark.parametrize(
    ("role", "text"),
    [("primary", "w did not reach the new primary"), ("replica", "no failover, according to s: x")],
)
def test_a_failover_can_precede_the_outage(role: str, text: str) -> None:
    told = events("1 up s; 4 ElectionWon a; 6 why s x")
    changes = states((4.5, "b", {"status": "up", "role": role}))
    (phase,) = describe_outage(LOAD._replace(group="g"), UNENDED, told, changes)["phases"]
    assert phase["text"] == text


def test_a_client_that_stays_with_the_old_primary_is_shown_with_its_error() -> None:
    told = events("5.1 error a; 6 ElectionWon a")
    *_, phase = describe_outage(LOAD._replace(group="g"), UNENDED, told, [])["phases"]
    assert phase["text"] == "w got READONLY from a; w did not reach the new primary"


WHY = "1 up s; 1 up t; 6 why s state: fail, a reason; 7 why t another"
PLAIN = "plain replication has no automatic failover"


@pytest.mark.parametrize(
    ("load", "text", "reason"),
    [
        (LOAD, "6 heal", PLAIN),
        (LOAD, "4.899999 error a; 4.9 error b", f"w got READONLY from b; {PLAIN}"),
        (LOAD._replace(finds_primary=False), FAILOVER, "w writes only to a or b"),
        (LOAD._replace(group="g"), "", "no node has given a reason"),
        (LOAD._replace(group="g"), WHY, "s reported the cluster state fail, a reason"),
        (LOAD._replace(group="g"), f"{WHY}; 8 down s", "no failover, according to t: another"),
        (
            LOAD._replace(group="g"),
            f"{WHY}; 8 down s; 8 down t",
            "no running node could start a failover",
        ),
    ],
)
def test_why_an_outage_has_not_ended(load: Load, text: str, reason: str) -> None:
    (phase,) = describe_outage(load, UNENDED, events(text), [])["phases"]
    assert (phase["name"], phase["text"]) == ("wait", reason)


def client(load: Load, *times_ms: int) -> Any:
    marks = {at: ReplyPosition("a", at * MS, "", 0) for at in times_ms}
    return Stub(name="w", load=load, acknowledged=marks)


@pytest.mark.parametrize(
    ("load", "times_ms", "gaps_ms"),
    [
        (LOAD, (1101, 1201, 1400), []),
        (LOAD, (1101, 1201, 1401), [(1300, 1401)]),
        (LOAD, (1201, 1301, 1401), [(1100, 1201)]),
        (LOAD._replace(end_us=1301 * MS), (1101,), [(1200, 1301)]),
        (LOAD._replace(mix=("strings",)), (1400,), []),
        (LOAD._replace(lock_us=S), (1401,), [(1200, 1401)]),
        (LOAD._replace(cache=Stub()), (1400,), []),
        (LOAD._replace(busy_us=(200 * MS, 350 * MS)), (1101, 1500), []),
        (LOAD._replace(busy_us=(200 * MS, 350 * MS)), (1101, 1501), [(1400, 1501)]),
    ],
)
def test_an_outage_is_a_missed_write(load: Load, times_ms: Any, gaps_ms: Any) -> None:
    found = outages(client(load, *times_ms), 1500 * MS)
    assert [(gap.start_us // MS, gap.end_us // MS) for gap in found] == gaps_ms


@pytest.mark.parametrize(
    ("end_us", "blocked", "texts"),
    [
        (1400 * MS - 1, [], []),
        (1400 * MS, [["w", "b"]], [PLAIN]),
        (1400 * MS, [["w", "a"]], [f"w could not reach a; {PLAIN}"]),
        (1400 * MS, [["a", "w"]], [f"w could not reach a; {PLAIN}"]),
    ],
)
def test_a_story_has_the_outages_of_200_ms(end_us: int, blocked: Any, texts: list[str]) -> None:
    changes = states((1, "", {"blocked": blocked}), (end_us / S, "", {"blocked": []}))
    found = find_outages([client(LOAD, 1101)], [], changes, end_us)
    assert [each["phases"][0]["text"] for each in found] == texts
