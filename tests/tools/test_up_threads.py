"""The work of the threads of ``pyredis up``, one step at a time: writes, polls and events."""

from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pyredis.protocol.client import blocking
from pyredis.testbed.probes.hub import Report
from pyredis.testbed.routes import Routes
from pyredis.tools.console import ToolError
from pyredis.tools.up import group as group_module
from pyredis.tools.up import layout, load, watch
from pyredis.tools.up.events import Event
from pyredis.tools.up.group import WatchedGroup
from pyredis.tools.up.session import Session
from pyredis.tools.up.watch import ClusterStatus, SentinelStatus, ServerStatus
from tests.tools.peers import Peers, encode, info
from tests.tools.shell import START_S, Time


class Rig:
    """Scripted nodes on the ports 1, 2, ... (Sentinels: 20001, ...), a clock, and a hub."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.clock, self.log, self.routes = Time(), [], Routes()
        self.names = SimpleNamespace(named=lambda text: text.removeprefix("127.0.0."))
        self.peers = Peers(self._event, blocking._connect)
        monkeypatch.setattr(blocking, "_connect", self.peers.connect)
        monkeypatch.setattr(layout, "has_addresses", lambda count: False)
        for module in (group_module, load, watch):
            monkeypatch.setattr(module, "time", self.clock)

    def _event(self, kind: str, text: str) -> None:
        self.log.append(text.partition(" ")[2] if kind == "send" else f"{kind} {text[10:]}")

    def report(self, kind: str, name: str, **data: Any) -> None:
        self.log.append(" ".join(map(str, [kind, *data.values()])))

    def script(self, port: int, command: str, *replies: object) -> None:
        self.peers.script(f"127.0.0.1:{port} {command} -> *replies", {"replies": replies})

    def write(self, writer: load.Writer, count: int, interval_s: float = 0.5) -> list[str]:
        """Let a writer make some attempts. Return a line with the events of each."""
        lines: list[str] = []

        def wait(seconds: float) -> bool:
            self.clock.sleep(seconds)
            if self.log or writer.error:
                lines.append(", ".join([*self.log, *filter(None, [writer.error])]))
            self.log = []
            return len(lines) == count

        writer._stopped, writer._ledger = SimpleNamespace(wait=wait), "k"
        writer._run(interval_s)
        return lines


@pytest.fixture
def rig(monkeypatch: pytest.MonkeyPatch) -> Rig:
    return Rig(monkeypatch)


# The load


def test_writer_compares_its_ledger_once_a_second_and_after_reconnecting(rig: Rig) -> None:
    (writer,) = load.new_writers(layout.single(1), rig)
    rig.script(1, "STRLEN", "-LOADING data", 1)
    rig.script(1, "SETBIT", 0, 0, 0, "-OOM full", b"", 0)
    ledgers = [b"$2\r\n\0%c\r\n" % bits for bits in (0x80, 0xA0)]
    rig.script(1, "GET", *ledgers, b"", "-BUSY", None)
    assert rig.write(writer, 8) == [
        "connect 1 timeout=1.0, STRLEN k, node-1: LOADING",
        "STRLEN k, SETBIT k 8 1, GET k, ack 8 node-1",
        "SETBIT k 9 1, ack 9 node-1",
        "SETBIT k 10 1, GET k, ack 10 node-1, lost [9] node-1",
        "SETBIT k 11 1, node-1: OOM",
        "SETBIT k 12 1, GET k, close 1, 1:1: connection closed",
        "connect 1 timeout=1.0, SETBIT k 13 1, GET k, ack 13 node-1",
        "SETBIT k 14 1, GET k, ack 14 node-1, lost [8, 9, 10, 13, 14] node-1",
    ]
    assert (rig.log, rig.clock.elapsed_ms) == (["close 1"], 4000)


def test_writer_asks_one_sentinel_after_another(rig: Rig) -> None:
    (writer,) = load.new_writers(layout.monitored(1, 1, 2, 2, 1000), rig)
    ask = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"
    rig.script(20002, ask, None, ["127.0.0.1", "2"])
    rig.script(2, "STRLEN", "-READONLY replica")
    refused = "connect 20001 timeout=1.0, 1:20001: Connection refused"
    asked = f"connect 20002 timeout=1.0, {ask}, close 20002"
    assert rig.write(writer, 5) == [
        refused,
        f"{asked}, sentinel-2 knows no primary",
        refused,
        f"{asked}, connect 2 timeout=1.0, STRLEN k, close 2, node-2: READONLY",
        refused,
    ]


def test_writer_of_a_cluster_follows_a_redirection_and_feels_the_network(rig: Rig) -> None:
    writers = load.new_writers(layout.clustered(1, 3, 0, 1000), rig)
    assert [each._slot for each in writers] == [2730, 8191, 13652]
    writer = writers[0]
    rig.script(1, "STRLEN", "-MOVED 2730 127.0.0.1:3")
    rig.script(3, "STRLEN", lambda: writer.cut("node-1") or "-BUSY", lambda: cut() or "-BUSY")

    def cut() -> None:
        writer.cut("node-3")

    assert rig.write(writer, 4) == [
        "connect 1 timeout=1.0, STRLEN k, close 1, node-1: MOVED",
        "connect 3 timeout=1.0, STRLEN k, node-3: BUSY",
        "STRLEN k, node-3: BUSY",
        "close 3, connect 3 timeout=1.0, STRLEN k, node-3: BUSY",
    ]
    node, writer._stopped = writer._server, SimpleNamespace(wait=rig.clock.sleep)
    rig.clock.elapsed_ms, rig.routes = 0, SimpleNamespace(delays=lambda *_: (0.5, 0.499))
    writer._await_round_trip(node)
    for back_s in (0.5, 9):
        rig.routes = SimpleNamespace(delays=lambda *_, back_s=back_s: (0.5, back_s))
        with pytest.raises(blocking.TransportError, match="node-3: timed out"):
            writer._await_round_trip(node)
    assert rig.clock.elapsed_ms == 2999


# The polls


def polled(rig: Rig, loop: Any, node: Any, seen: Any, count: int) -> list[tuple[object, float]]:
    """Run a loop of ``Watch`` until its ``count``-th sleep. Return the state at each."""
    states = []

    def sleep(seconds: float) -> None:
        states.append((seen(), seconds))
        if len(states) == count:
            raise KeyboardInterrupt

    rig.clock.sleep = sleep
    with suppress(KeyboardInterrupt):
        loop(node)
    return states


def test_poll_reconnects_at_once_and_only_then_reports_silence(rig: Rig) -> None:
    group = layout.clustered(1, 1, 1, 1000)
    watcher = watch.Watch(group, print)
    watcher.seen["node-1"] = ServerStatus("", 10, None, "", 0)
    link = {"master_link_status": "up", "master_sync_in_progress": 0, "slave_repl_offset": 7}
    state = info(role="slave", master_host="127.0.0.1", master_port=1, **link)
    rig.script(2, "INFO replication", "-LOADING", b"", state, b"")
    rig.script(2, "INFO keyspace", "")
    rig.script(2, "CLUSTER", "")
    status = ServerStatus("127.0.0.1:1", 7, 3, "up", 0, ClusterStatus((), 0, False, ()))
    states = polled(rig, watcher._poll_forever, group.nodes[1], lambda: watcher.seen["node-2"], 3)
    assert states == [("LOADING", 0.5), (status, 0.5), ("", 0.1)]
    connections = [each for each in rig.log if each.startswith(("connect", "close"))]
    assert connections == ["connect 2 timeout=1.0", "close 2"] * 3


def test_sentinel_is_polled_and_its_messages_are_passed_on(rig: Rig) -> None:
    group, messages = layout.monitored(1, 0, 1, 1, 1000), []
    watcher, node = watch.Watch(group, lambda _, *rest: messages.append(rest)), group.nodes[1]
    rig.script(20001, "SENTINEL", [])
    rig.script(20001, "SENTINEL MASTER", {"ip": "h", "port": "1", "config-epoch": "2", "flags": ""})
    rig.script(20001, "PSUBSCRIBE '*'", b"+OK\r\n" + encode(["pmessage", "*", "sdown", "text"]))
    [(seen, _)] = polled(rig, watcher._poll_forever, node, lambda: watcher.seen[node.name], 1)
    assert seen == SentinelStatus("h:1", 2, (), False)
    assert (
        polled(rig, watcher._subscribe_forever, node, messages.pop, 2)
        == [(("sdown", "text"), 0.1)] * 2
    )


# The events


@pytest.fixture
def group(rig: Rig, tmp_path: Path) -> Iterator[WatchedGroup]:
    """A cluster of two nodes that has become ready at time 100, but has no processes."""
    with closing(WatchedGroup(layout.clustered(1, 1, 1, 1000), tmp_path, None)) as group:
        group._ready_us = 100
        group.is_observed = True
        yield group


def queued(group: WatchedGroup) -> list[str]:
    events = [group._events.get() for _ in range(group._events.qsize())]
    return [f"{each.subject} {each.text}" for each in events]


def test_events_wait_for_earlier_ones_and_for_equal_ones(rig: Rig, group: WatchedGroup) -> None:
    for age_s, text, by in (0.25, "young", "a"), (0.375, "same", "b"), (0.5, "same", "a"):
        group._events.put(Event(START_S - age_s, "node-1", text, (by,)))
    assert group.take_events() == []
    group._events.put(Event(START_S - 0.625, "node-1", "old"))
    assert [(each.text, each.by) for each in group.take_events()] == [
        ("old", ()),
        ("same", ("a", "b")),
    ]
    rig.clock.sleep(-3600)
    assert [each.text for each in group.take_events()] == ["young"]
    assert group.take_events() == []


def test_only_changes_after_the_start_are_events(rig: Rig, group: WatchedGroup) -> None:
    for kind, name, data in [
        ("state", "node-2", {"primary": "node-1"}),
        ("state", "node-2", {"offset": 1}),
        ("state", "", {}),
        ("status", "node-1", {}),
        ("state", "node-2", {"primary": None}),
    ]:
        group._compare_roles(Report(0, kind, name, data))
    for time_us, rule in (99, "PfailCleared"), (100, "MarkedPfail"), (101, "ClaimWon"):
        decision = {"time": time_us, "node": "node-2", "rule": rule, "numbers": {"node_id": "x"}}
        group._on_recorded(decision)
    for channel in ("+tilt", "+new-epoch"):
        group._on_message(group.layout.nodes[0], channel, "1")
    group._ready_us = None
    group._on_message(group.layout.nodes[0], "+early", "1")
    group._on_recorded(decision | {"rule": "MarkedPfail"})
    assert queued(group) == ["node-2 is a primary now", "x is suspected (PFAIL)", "node-1 +tilt 1"]


def test_state_of_a_server_without_a_probe_comes_from_its_polls(group: WatchedGroup) -> None:
    reports: list[dict[str, Any]] = []
    group.hub.report = lambda *_, **state: reports.append(state)
    member = ClusterStatus(("0-5", "7"), 4, True, ())
    seen = ServerStatus("127.0.0.1:1", 9, 0, "up", 0, member)
    failed = member._replace(down=("127.0.0.1:1",), failed=("127.0.0.1:1",))
    for each in (seen, seen, seen._replace(primary="", link="", member=failed)):
        group._compare_polls("node-2", each)
    first = {"role": "replica", "primary": "node-1", "offset": 9, "link": True, "ok": True}
    first |= {"slots": [[0, 5], [7, 7]], "config_epoch": 4, "suspects": [], "failed": []}
    changes = {"role": "primary", "primary": None, "link": False}
    assert reports == [first, first | changes | {"suspects": ["node-1"], "failed": ["node-1"]}]
    assert queued(group) == ["node-1 has failed (FAIL)"]


def test_the_story_leaves_out_the_suspicions_of_the_start(group: WatchedGroup) -> None:
    group.is_observed = False
    group.observe()
    failure = {"rule": "MarkedFail", "text": "", "numbers": {"reports": 1, "needed": 1}}
    reports = [Report(0, "state", "node-1", {}), Report(0, "status", "node-1", {"change": "up"})]
    for time_us, name in (99, "early"), (100, "late"):
        numbers = failure["numbers"] | {"node_id": name}
        reports.append(Report(time_us, "decision", "node-1", failure | {"numbers": numbers}))
    for event in group._recorder.advance(reports, 100):
        group._on_recorded(event)
    assert [each["time"] for each in group.story()["events"] if each["major"]] == [100]


def test_cluster_is_ready_when_no_node_misses_another(group: WatchedGroup) -> None:
    group.hub.names.addresses["h:1"] = "node-2"

    def is_served(seen: Any) -> bool:
        group._watch.seen["node-1"] = seen
        return group._is_served(group.layout.nodes[0])

    states = [(False, ()), (True, ("h:1",)), (True, ("stranger:1",))]
    seen = [ServerStatus("", 0, None, "", 0, ClusterStatus((), 0, *each)) for each in states]
    assert list(map(is_served, ["", *seen])) == [False, False, False, True]


def test_kept_cluster_starts_although_a_node_stays_down(tmp_path: Path) -> None:
    """After ``cluster forget``, for example, it must run so that it can be repaired."""
    home, kept = tmp_path / "home", tmp_path / "kept"
    home.mkdir()
    with closing(WatchedGroup(layout.clustered(1, 1, 1, 1000), home, kept)) as group:
        group.loop.time = iter(range(1000)).__next__
        group.is_polled = True
        group.sleep = lambda seconds: None
        group._after_stage(max(node.stage for node in group.layout.nodes))
        assert group.is_ready


def test_outages_and_losses_of_a_client_are_reported_once(group: WatchedGroup) -> None:
    history = SimpleNamespace(
        due_us=1,
        load=SimpleNamespace(interval_us=50_000),
        acknowledged=9,
        lost=[1, 2],
        outages=[{"from": 0, "until": 2_000_000}],
        gap=lambda now_us: SimpleNamespace(start_us=now_us - 7),
    )
    group._recorder = SimpleNamespace(now_us=10, clients={"client-1": history})
    for _ in range(2):
        group._compare_clients()
    assert group.view.clients == {"client-1": (20, 9, 2, (2_000_000,), 7, "")}
    history.due_us, history.gap, history.lost = None, lambda _: None, [1, 2, 3]
    group._compare_clients()
    assert group.view.clients == {"client-1": (0, 9, 3, (2_000_000,), 0, "")}
    assert queued(group) == [
        "client-1 had no service for 2.0 s",
        "client-1 lost 2 acknowledged writes",
        "client-1 lost 1 acknowledged write",
    ]


def test_times_of_events_follow_only_a_step_of_the_clock(rig: Rig, group: WatchedGroup) -> None:
    hub, group.hub = group.hub, SimpleNamespace(now_us=4_000_000)
    times_s = [rig.clock.sleep(step) or group._wall_s(1_000_000) for step in (0, 0.5, 0.25)]
    group.hub = hub
    assert [each - START_S for each in times_s] == [-3, -3, -2.25]


def test_requests_for_logs_continue_at_a_position(group: WatchedGroup, tmp_path: Path) -> None:
    session = Session(group, None, "")
    group.add(group.layout.nodes[0], has_probe=False)
    with pytest.raises(ToolError, match=r"^No such file or directory$"):
        session.answer("log", "node-1", 0, 80, False)
    group.processes["node-1"].log_path.write_text("old new")
    assert session.answer("log", "node-1", 4, 80, False) == ("new", "node-1", 7)
    session._recent_events += enumerate([Event(0, "", "old"), Event(0, "", "new")], 1)
    text, _, position = session.answer("log", "", 1, 80, False)
    assert (text.partition(" ")[2], position) == (" > new\n", 2)
    assert session.answer("log", "", 2, 80, False) == ("", "", 2)
    with pytest.raises(ToolError, match="another version"):
        session.answer("unknown")
    group._ready_us = None
    with pytest.raises(ToolError, match="still starting"):
        session.answer("act", "node-1:", "PING")
