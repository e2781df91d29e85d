"""How a story finds outages and their phases, in events that are built by hand."""

from typing import Any

import pytest

from pyredis.lab.clients.connection import ReplyPosition
from pyredis.lab.clients.load import Load
from pyredis.lab.clients.outages import Gap, outages
from pyredis.lab.story.phases import describe_outage, find_outages
from tests.lab.checks.stubs import MS, S, Stub

LOAD = Load("w", ("a", "b"), finds_primary=True, interval_us=100 * MS)
ENDED, UNENDED = Gap(5 * S, 9 * S, "a", "b"), Gap(5 * S, 9 * S, "a", "")


CONDITIONS = [{"name": each, "waiting": each, "automatic": True} for each in ("idle", "x", "y")]


def story(text: str, *changes: tuple[float, str, dict[str, Any]]) -> Any:
    """Parse events such as "6 detect a; 7 agree @g; 8 promote >b; 8 why s x; 8 down s; 9 error a".

    A decision has its phase, and perhaps a subject, a @group and a >successor. The node s makes it.
    """
    events = []
    for number, line in enumerate(filter(None, text.split("; "))):
        time, what, *words = line.split()
        event: Any = {"id": number, "time": round(float(time) * S), "text": what, "type": what}
        if what == "error":
            event |= {"node": words[0], "to": "w", "fields": {"error": "CLUSTERDOWN"}}
        elif what == "why":
            event |= {"node": words[0], "unmet": words[1], "group": ""}
        elif what in ("up", "down", "paused"):
            event |= {"type": "process", "node": words[0], "status": what}
        else:
            event |= {"node": "s", "phase": what, "numbers": {}}
            for word in words:
                if word[0] == "@":
                    event["numbers"]["group"] = word[1:]
                else:
                    event["successor" if word[0] == ">" else "subject"] = word.lstrip(">")
        events.append(event)
    watchers = ((0, "s", {"primary": "a"}), (0, "t", {"primary": "a"}), (0, "u", {"primary": "c"}))
    states = [{"time": at * S, "node": node, "set": new} for at, node, new in (*watchers, *changes)]
    return {"events": events, "states": states, "conditions": CONDITIONS}


FAILOVER = "6 detect a @g; 6.5 agree @g; 7 elect @g; 8 promote @g >b"


@pytest.mark.parametrize(
    ("text", "phases"),
    [
        (FAILOVER, "detect 0, agree 1, elect 2, promote 3, reconnect"),
        (f"{FAILOVER}; 8.5 detect a @g", "detect 0, agree 1, elect 2, promote 3, reconnect"),
        ("5 detect a; 6 detect a; 7 agree a; 8 agree a", "detect 0, agree 2, wait"),
        ("4.999999 detect a; 6 agree a", "agree 1, wait"),
        ("6 agree a; 7 detect a", "agree 0, wait"),
        ("6 detect c; 7 agree c; 8 elect c >b", "wait"),
        ("6 agree @g; 7 elect @g", "wait"),
        ("6 detect a @g; 7 agree @h", "detect 0, wait"),
        ("6 detect a @g; 7 elect @g; 8 elect @g", "detect 0, elect 2, wait"),
        ("6 elect a >c; 7 detect c; 8 elect c >b", "elect 0, detect 1, elect 2, reconnect"),
        ("6 elect a >c", "elect 0, wait"),
        ("9.000001 detect a", "wait"),
    ],
)
def test_each_phase_ends_with_an_event(text: str, phases: str) -> None:
    found = describe_outage(LOAD, ENDED, story(text))["phases"]
    assert ", ".join(f"{each['name']} {each['event']}" for each in found) == f"{phases} None"
    assert [each["from"] for each in found] + [9 * S] == [5 * S] + [each["until"] for each in found]


@pytest.mark.parametrize(
    ("load", "gap"),
    [(LOAD._replace(finds_primary=False), ENDED), (LOAD, ENDED._replace(after="a"))],
)
def test_a_failover_that_does_not_concern_the_client_gives_no_phase(load: Load, gap: Gap) -> None:
    (phase,) = describe_outage(load, gap, story("6 detect a; 7 agree a"))["phases"]
    assert phase["name"] == "wait"


REFUSING = (6, "a", {"status": "up", "refuses": "refused"}), (8, "a", {"status": "down"})


@pytest.mark.parametrize(
    ("text", "reasons"),
    [
        ("", ""),
        ("4 why s x; 6 why s x; 7 why s y", "s x 5-7, s y 7-9"),
        ("4 why s x; 6 why t y; 7 why u y", "t y 6-9"),
        ("4 why s x; 6 paused s; 7 up s", "s x 5-6, s x 7-9"),
        ("4 why s x; 6 down s; 7 up s", "s x 5-6"),
        ("8.8 why s x", "s x 8.8-9"),
        ("8.800001 why s x", ""),
        ("4 why s idle; 4 why t y; 6 why s x; 9 detect a", "s x 6-9"),
        ("4 why s x; 6 elect a >b", "s x 5-6"),
        ("4 why s idle; 7 error a", "a refused 6-8"),
    ],
)
def test_a_phase_has_the_reasons_of_the_deciding_node(text: str, reasons: str) -> None:
    phases = describe_outage(LOAD, UNENDED, story(text, *REFUSING))["phases"]
    found = (each for phase in phases for each in phase["reasons"])
    told = (f"{r['node']} {r['text']} {r['from'] / S:g}-{r['until'] / S:g}" for r in found)
    assert ", ".join(told) == reasons


def test_no_node_is_said_to_wait_once_the_next_primary_is_promoted() -> None:
    """The old leader a is elected again, so its follower s goes on waiting for its timer."""
    events = story("6 why s x; 7 elect >a")
    (phase,) = describe_outage(LOAD, ENDED._replace(after="a"), events)["phases"]
    assert phase["reasons"] == [{"node": "s", "from": 6 * S, "until": 7 * S, "text": "x"}]


def client(load: Load, *times_ms: int) -> Any:
    marks = [ReplyPosition("a", at * MS, "", 0) for at in times_ms]
    return Stub(name="w", load=load, served=marks)


@pytest.mark.parametrize(
    ("load", "times_ms", "gaps_ms"),
    [
        (LOAD, (1101, 1201, 1400), []),
        (LOAD, (1101, 1201, 1401), [(1300, 1401)]),
        (LOAD, (1201, 1301, 1401), [(1100, 1201)]),
        (LOAD._replace(end_us=1301 * MS), (1101,), [(1200, 1301)]),
        (LOAD._replace(mix=("strings",)), (1400,), []),
        (LOAD._replace(lock_us=S), (1401,), [(1100, 1401)]),
        (LOAD._replace(cache=Stub()), (1400,), [(1100, 1400)]),
        (LOAD._replace(busy_us=(200 * MS, 350 * MS)), (1101, 1500), []),
        (LOAD._replace(busy_us=(200 * MS, 350 * MS)), (1101, 1501), [(1400, 1501)]),
    ],
)
def test_an_outage_is_a_missed_operation(load: Load, times_ms: Any, gaps_ms: Any) -> None:
    found = outages(client(load, *times_ms), 1500 * MS)
    assert [(gap.start_us // MS, gap.end_us // MS) for gap in found] == gaps_ms


@pytest.mark.parametrize(("end_us", "count"), [(1400 * MS - 1, 0), (1400 * MS, 1)])
def test_a_story_has_the_outages_of_200_ms(end_us: int, count: int) -> None:
    assert len(find_outages([client(LOAD, 1101)], story("") | {"end": end_us})) == count
