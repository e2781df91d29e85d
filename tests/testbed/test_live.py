"""Partitions inside real processes, and the story that is built from their reports."""

import asyncio
import json
import re
import socket
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, cast

import pytest

from pyredis import local
from pyredis.base.interfaces.machine import (
    Close,
    Connect,
    Connected,
    Decision,
    Hold,
    Lost,
    Received,
    Resume,
    Send,
)
from pyredis.base.system import IS_LINUX
from pyredis.lab.clients.load import Load
from pyredis.lab.scenario.actions import network
from pyredis.lab.scenario.actions.network import Delay, Heal, Partition, Release
from pyredis.lab.story import format as story_format
from pyredis.lab.story.queries import causes, states_at
from pyredis.testbed.probes.hub import HUB_VARIABLE, Directory, Hub, Report, probed
from pyredis.testbed.probes.links import FaultyLinks
from pyredis.testbed.recorder import LiveRecorder
from pyredis.testbed.route_changes import routes_after
from pyredis.testbed.routes import BLOCKED, Routes
from pyredis.tools.lab import main


class Wire:
    """A ``FaultyLinks`` with a manual event loop."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self._passed: list[Any] = []
        self.delays = (0.0, 0.0)
        self._timers: list[tuple[float, Callable[[], None]]] = []
        self.links = FaultyLinks(
            cast(asyncio.AbstractEventLoop, self),
            self._passed.extend,
            self._passed.append,
            lambda host, _: host,
            lambda _: self.delays,
        )

    def take(self) -> str:
        """Return the actions and events that have passed since the last call, as words."""
        words = [type(each).__name__ + getattr(each, "data", b"").decode() for each in self._passed]
        self._passed.clear()
        return " ".join(words)

    def time(self) -> float:
        return self.now_s

    def call_at(self, at_s: float, callback: Callable[[], None]) -> None:
        self._timers.append((at_s, callback))

    def call_soon(self, callback: Callable[[], None]) -> None:
        self.call_at(self.now_s, callback)

    def advance(self, until_s: float) -> None:
        self.now_s, timers, self._timers = until_s, self._timers, []
        for at_s, callback in timers:
            callback() if at_s <= until_s else self.call_at(at_s, callback)

    def set(self, there_s: float, back_s: float) -> None:
        self.delays = there_s, back_s
        self.links.flush()


@pytest.fixture
def wire() -> Wire:
    """A wire with one open link."""
    wire = Wire()
    wire.links.perform([Connect(1, "peer", 1)])
    wire.links.deliver(Connected(1))
    assert wire.take() == "Connect Connected"
    return wire


def test_partition_holds_both_directions_and_loses_nothing(wire: Wire) -> None:
    wire.set(BLOCKED, BLOCKED)
    wire.links.perform([Send(1, b"A"), Send(1, b"B")])
    wire.links.deliver(Received(1, b"C"))
    wire.links.deliver(Lost(1))
    assert wire.take() == "Hold"
    wire.set(0, BLOCKED)
    assert wire.take() == "SendA SendB"
    wire.set(0, 0)
    assert wire.take() == "Resume ReceivedC Lost"
    assert not wire.links.numbers("peer")


def test_closed_link_gets_no_events_and_its_peer_notices_after_the_partition(wire: Wire) -> None:
    wire.set(BLOCKED, 0)
    wire.links.perform([Close(1)])
    wire.links.deliver(Received(1, b"late"))
    assert not wire.take()
    wire.set(0, 0)
    assert wire.take() == "Close"


@pytest.mark.parametrize("delays", [(BLOCKED, 0), (0, BLOCKED)])
def test_connecting_needs_both_directions(wire: Wire, delays: tuple[float, float]) -> None:
    wire.set(*delays)
    wire.links.perform([Connect(2, "peer", 1), Close(2), Connect(3, "peer", 1)])
    assert not wire.take()
    wire.set(0, 0)
    assert wire.take() == "Connect"
    assert wire.links.numbers("peer") == [1, 3]


def test_delay_applies_to_each_event(wire: Wire) -> None:
    wire.set(0, 1)
    wire.links.deliver(Received(1, b"A"))
    wire.advance(0.5)
    wire.links.deliver(Received(1, b"B"))
    for until_s, passed in ((0.9, ""), (1, "ReceivedA"), (1.4, ""), (1.5, "ReceivedB")):
        wire.advance(until_s)
        assert wire.take().replace("Resume", "").strip() == passed


def test_healing_does_not_resume_a_link_that_its_owner_holds(wire: Wire) -> None:
    wire.set(0, BLOCKED)
    wire.links.deliver(Received(1, b"A"))
    wire.links.perform([Hold(1)])
    wire.set(0, 0)
    assert wire.take() == "Hold Hold"
    wire.links.perform([Resume(1)])
    assert wire.take() == "Resume"  # no event inside the batch
    wire.advance(0)
    assert wire.take().endswith("ReceivedA")


def test_routes_follow_the_steps() -> None:
    routes = routes_after(Routes(), Delay(("a",), ("a", "b"), 500000))
    routes = routes_after(routes, Partition(("a",), ("b", "c")))
    assert routes.delays("a", "b") == routes.delays("c", "a") == (BLOCKED, BLOCKED)
    assert routes.delays("b", "c") == routes.delays("a", "a") == (0, 0)
    routes = routes_after(routes, Release(("a", "c"), ("b", "a")))
    routes = routes_after(routes, network.Hold(("b",), ("c",)))
    assert routes.delays("a", "b") == (0.5, BLOCKED)
    assert routes.state() == {
        "blocked": [["a", "c"], ["b", "a"], ["b", "c"]],
        "slow": [["a", "b", 500_000]],
    }
    assert routes_after(routes, Heal()) == Routes()


def test_directory_names_addresses_bus_ports_and_ids() -> None:
    names = Directory({"10.0.0.1:6379": "a"}, {"1" * 40: "a"})
    assert [names.host("10.0.0.1", port) for port in (6379, 16379, 1)] == ["a", "a", "10.0.0.1:1"]
    text = f"{'1' * 40} (10.0.0.1:6379): run ID {'2' * 40}, 10.0.0.1:63790"
    assert names.named(text) == "a: run ID 22222222, 10.0.0.1:63790"


@pytest.fixture
def hub() -> Iterator[Hub]:
    hub = Hub(Directory())
    yield hub
    hub.close()


def test_hub_answers_only_probes_with_its_token(hub: Hub) -> None:
    port, token = hub.environment[HUB_VARIABLE].split()
    routes = Routes(blocked=frozenset({("a", "b")}), lags_us={("b", "a"): 7})
    hub.set_routes(routes)

    def first_line(hello: object) -> bytes:
        with socket.create_connection(("127.0.0.1", int(port)), 10) as link:
            link.sendall(json.dumps(hello).encode() + b"\n")
            return link.makefile("rb").readline()

    assert first_line(["guess", "a", ""]) == first_line(7) == b""
    assert Routes.of(json.loads(first_line([token, "a", "ID"]))["routes"]) == routes
    assert hub.names.ids == {"ID": "a"}


@pytest.mark.parametrize("kind", ["data", "sentinel", "cluster", "raft"])
def test_a_probed_node_imports_only_its_own_kind(hub: Hub, tmp_path: Path, kind: str) -> None:
    (tmp_path / "node.conf").touch()
    environment = {**hub.environment, "PYTHONPROFILEIMPORTTIME": "1"}  # logs each import
    node = local.LocalServer("node.conf", program=probed("a"), folder=tmp_path, env=environment)
    node.command += {
        "data": [],
        "sentinel": ["--sentinel"],
        "cluster": ["--cluster-enabled", "yes"],
        "raft": ["--raft-nodes", f"{node.host}:{node.port}"],
    }[kind]
    with node:
        imported = set(re.findall(r"\| +pyredis\.(\S+)", node.read_log()))
    assert kind in imported
    assert imported & {"sentinel", "cluster", "raft", "lab.scenario"} <= {kind}


class Reports:
    """A recorder with a client that writes every 50 ms."""

    def __init__(self) -> None:
        nodes: Any = [{"name": name, "type": "data"} for name in "abc"]
        self.recorder = LiveRecorder("title", "cluster", nodes)
        for name in "abc":
            self.add(0, "status", name, change="up")
        self.add(0, "load", "w", load=Load("w", ("a", "b"), finds_primary=True, slot=0))

    def add(self, time_ms: int, kind: str, node: str, /, **data: Any) -> None:
        self.recorder.advance([Report(time_ms * 1000, kind, node, data)], 0)

    def decide(self, time_ms: int, node: str, rule: str, **numbers: Any) -> None:
        origin = Decision().origin
        self.add(time_ms, "decision", node, rule=rule, text="", numbers=numbers, origin=origin)

    def story(self) -> story_format.Story:
        return story_format.loads(story_format.dumps(self.recorder.story()))


def test_story_of_a_failover_has_causes_phases_and_losses() -> None:
    reports = Reports()
    for number in range(10):
        reports.add(50 * number, "ack", "w", number=number, server="a")
    reports.add(460, "fault", "", action="kill a", nodes=["a"])
    reports.decide(1500, "c", "MarkedPfail", node_id="a", silence_ms=1000)
    (ongoing,) = reports.story()["outages"]
    assert not ongoing["ended"]
    assert reports.recorder.last_failover() == []

    reports.decide(1510, "c", "MarkedFail", node_id="a")
    reports.decide(1511, "b", "FailReceived", node_id="a", sender_id="c")
    reports.decide(1520, "b", "ElectionStarted", primary_id="a", epoch=4)
    reports.decide(1530, "b", "ElectionWon", primary_id="a", epoch=4)
    reports.add(1600, "ack", "w", number=12, server="b")
    reports.add(1600, "lost", "w", numbers=[8, 9], server="b")
    story = reports.story()
    *chain, loss = story["events"][4:]
    assert loss["text"] == "w found that b lacks 2 acknowledged writes"
    assert [each["cause"] for each in chain[1:]] == [each["id"] for each in chain[:-1]]
    (outage,) = story["outages"]
    assert (outage["from"], outage["until"]) == (500_000, 1_600_000)
    assert [each["name"] for each in outage["phases"]] == ["detect", "agree", "elect", "reconnect"]
    (writes,) = story["losses"]
    assert (writes["ranges"], writes["from"], writes["until"]) == ([[8, 9]], 400_000, 450_000)
    assert (writes["node"], writes["reached"]) == ("a", None)
    assert reports.recorder.last_failover() == [
        "b replaced a in epoch 4, 1.0 s after a stopped answering "
        "(detect 1.0 s, agree 10 ms, elect 20 ms)",
        "w had no service for 1.1 s",
    ]
    reports.add(1700, "lost", "w", numbers=[], server="a")  # the writes are served again
    assert not reports.story()["losses"]


def test_stopped_client_has_no_outage() -> None:
    reports = Reports()
    reports.add(50, "ack", "w", number=0, server="a")
    reports.add(100, "load", "w", load=None)
    reports.add(9000, "load", "w", load=Load("w", ("a",)))
    reports.add(9010, "ack", "w", number=1, server="a")
    assert not reports.story()["outages"]


def test_long_story_keeps_all_roles_but_not_all_offsets() -> None:
    reports = Reports()
    for step in range(10_000):
        reports.add(step, "state", "a", offset=step, role="primary" if step < 77 else "replica")
    states = reports.recorder.story()["states"]
    assert len(states) < 3500
    assert [each["time"] for each in states if "role" in each["set"]] == [0, 77_000]
    assert states[-1]["set"] == {"offset": 9999}


def test_long_story_merges_the_samples_of_a_raft_log() -> None:
    reports = Reports()
    for step in range(10_000):
        reports.add(step, "state", "a", commit=step, log=[[1, 1, min(step, 78)]])
    changes = [each["set"] for each in reports.recorder.story()["states"]]
    assert len(changes) < 3500
    assert [each["log"] for each in changes if "log" in each][-1] == [[1, 1, 78]]


@pytest.mark.slow
@pytest.mark.skipif(not IS_LINUX, reason="real processes need Linux")
def test_run_on_real_processes_has_a_story(tmp_path: Path) -> None:
    (tmp_path / "s.txt").write_text(
        "nodes a b\nconfig b: replicaof {a}\nsentinels s\nmonitor g a quorum 1 down-after 1s\n"
        "expect at 500ms b INFO replication master_link_status == up\n"
        'expect at 500ms log s contains "+slave"\n'
        "load w to g from 0s until 4s\nat 1s kill a\nexpect at 3s primary g == b\nend 4s\n"
    )
    options = ["--real", "--patience", "30", "--story", f"{tmp_path}/s.json"]
    assert main(["run", f"{tmp_path}/s.txt", *options]) == 0
    story = story_format.loads((tmp_path / "s.json").read_text())
    promotion = next(each for each in story["events"] if each.get("rule") == "ReplicaPromoted")
    assert causes(story, promotion)[0]["rule"] == "MarkedSdown"
    (step,) = (each for each in story["events"] if each["type"] == "fault")
    assert (step["text"], round(step["time"], -5)) == ("kill a", 1_000_000)
    states = states_at(story, story["end"])
    assert (states["a"]["status"], states["b"]["role"]) == ("down", "primary")
    assert story["outages"]
    assert not any("because" in outage for outage in story["outages"])
    assert "because" not in story_format.dumps({**story, "sources": {}})
