"""``pyredis up`` without processes: the layout of a group, and its display."""

import io
import re
import sys
from pathlib import Path
from typing import Any, cast
from unittest import mock

import pytest
from rich.console import Console, RenderableType

from pyredis.lab.scenario.settings import GROUP_DIRECTIVES, GROUP_OPTIONS
from pyredis.local import State
from pyredis.tools import cli
from pyredis.tools.console import ToolError
from pyredis.tools.up import clients, control, events, layout, options, screen
from pyredis.tools.up.events import Event
from pyredis.tools.up.watch import (
    ClientStatus,
    ClusterStatus,
    Observation,
    SentinelStatus,
    ServerStatus,
    parse_member,
    parse_sentinel,
    parse_server,
)
from tests.support import free_port

AS_ON_LINUX = mock.patch.object(layout, "has_addresses", mock.Mock(return_value=True))
with AS_ON_LINUX:
    GROUP = layout.monitored(6379, replicas=2, sentinels=3, quorum=2, down_after_ms=2000)


def shown(renderable: RenderableType, width: int = 80) -> list[str]:
    text = io.StringIO()
    Console(file=text, width=width).print(renderable)
    return [line.rstrip() for line in text.getvalue().splitlines()]


def test_nodes_share_a_port_if_several_addresses_are_available(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for has_many, addresses in (
        (True, "127.0.0.1:7000 127.0.0.2:7000 127.0.0.1:27000 127.0.0.2:27000"),
        (False, "127.0.0.1:7000 127.0.0.1:7001 127.0.0.1:27000 127.0.0.1:27001"),
    ):
        monkeypatch.setattr(layout, "has_addresses", lambda _, has_many=has_many: has_many)
        group = layout.monitored(7000, 1, 2, 2, 1000)
        assert [node.endpoint for node in group.nodes] == addresses.split()
        for lines in clients.lines(group, group.servers[0])[1:]:
            assert all(re.search(rf"\b{node.port}\b", "\n".join(lines)) for node in group.sentinels)


def test_directives_go_to_the_data_servers_and_the_password_to_all() -> None:
    words = "--maxmemory 10mb --set down-after=1.5s --save 60 1 --requirepass=x".split()
    description, _ = options.parse("up", "sentinel", words, "")
    group = description.layout()
    wanted = {'maxmemory "10mb"', 'save "60" "1"', 'masterauth "x"'}
    assert all(wanted <= {*node.directives} for node in group.servers)
    wanted = {'sentinel auth-pass mymaster "x"', "sentinel down-after-milliseconds mymaster 1500"}
    assert all(wanted <= {*node.directives} for node in group.sentinels)
    assert all('requirepass "x"' in node.directives for node in group.nodes)
    assert [node.target.password for node in group.nodes] == ["x"] * 6
    _, python, javascript = map("\n".join, clients.lines(group, group.servers[0]))
    assert "sentinel_kwargs=login" in python
    assert 'sentinelPassword: "x"' in javascript


@pytest.mark.parametrize("is_pyredis", [True, False])
def test_sentinels_get_the_directives_for_failovers_and_the_log(is_pyredis: bool) -> None:
    words = "--ha-extensions none --ha-data-wait 500 --loglevel debug --maxclients 9".split()
    words += [] if is_pyredis else ["--server", sys.executable]
    group = options.parse("up", "sentinel", words, "")[0].layout()
    own, log = {'ha-extensions "none"', 'ha-data-wait "500"'}, {'loglevel "debug"'}
    given = own | log | {'maxclients "9"'}
    for node in group.sentinels:
        assert given & {*node.directives} == own | log
    for node in group.servers:  # Redis would not start with a directive of pyredis
        assert given & {*node.directives} == (given if is_pyredis else given - own)


@pytest.mark.parametrize("name", GROUP_OPTIONS)
def test_settings_of_a_scenario_are_options(name: str) -> None:
    value, written = ("3s", 3000) if name in ("down-after", "failover-timeout") else ("3", 3)
    description, _ = options.parse("up", "sentinel", ["--set", f"{name}={value}"], "")
    if name == "quorum":
        wanted = "sentinel monitor mymaster 127.0.0.1 6379"
    else:
        wanted = f"sentinel {GROUP_DIRECTIVES[name]} mymaster"
    assert f"{wanted} {written}" in description.layout().sentinels[0].directives


def test_a_high_port_leaves_room_for_sentinels() -> None:
    group = layout.monitored(layout.PORT_MAX, 0, 1, 1, 1000)
    assert group.sentinels[0].port == layout.PORT_MAX - layout.SENTINEL_PORT_OFFSET


@pytest.mark.parametrize(
    ("channel", "message", "line"),
    [
        ("+sdown", "master mymaster 127.0.0.1 6379", "node-1 +sdown"),
        ("+odown", "master mymaster 127.0.0.1 6379 #quorum 2/2", "node-1 +odown quorum 2/2"),
        ("+sdown", "slave 127.0.0.2:6379 127.0.0.2 6379 @ mymaster 127.0.0.1 6379",
         "node-2 +sdown"),
        ("+sdown", f"sentinel {'a' * 40} 127.0.0.3 26379 @ mymaster 127.0.0.1 6379",
         "sentinel-3 +sdown"),
        ("+switch-master", "mymaster 127.0.0.1 6379 127.0.0.2 6379",
         "node-1 +switch-master to node-2"),
        ("+vote-for-leader", f"{GROUP.sentinels[1].run_id} 7",
         "sentinel-2 +vote-for-leader in epoch 7"),
        ("+slave-reconf-sent", "slave x:6379 127.0.0.2 6379 @ mymaster 127.0.0.1 6379", None),
        ("+tilt", "#tilt mode entered", "sentinel-1 +tilt #tilt mode entered"),
        ("+sdown", "slave 10.0.0.1:7 10.0.0.1 7 @ mymaster 127.0.0.1 6379", "10.0.0.1:7 +sdown"),
    ],
)  # fmt: skip
def test_messages_of_sentinels_name_nodes(channel: str, message: str, line: str | None) -> None:
    event = events.of_sentinel(GROUP, 0.0, "sentinel-1", channel, message)
    assert (None if event is None else f"{event.subject} {event.text}") == line


def test_same_message_from_several_sentinels_is_one_event() -> None:
    on_message = [Event(at_s, "node-1", "+sdown", (f"sentinel-{at_s}",)) for at_s in (3, 1, 2)]
    other = Event(2.5, "node-1", "killed")
    assert events.merged([on_message[0], other, *on_message[1:], other]) == [
        Event(3, "node-1", "+sdown", ("sentinel-1", "sentinel-2", "sentinel-3")),
        other,
        other,
    ]


def test_a_change_of_role_is_an_event() -> None:
    states = [{"primary": "node-3"}, {"primary": None}, {"primary": None, "config_epoch": 4}]
    assert [events.of_role(0, "node-2", state).text for state in states] == [
        "follows node-3",
        "is a primary now",
        "is a primary now, config epoch 4",
    ]


def test_decisions_of_cluster_nodes_are_events() -> None:
    def decided(node: str, rule: str, **numbers: object) -> Event | None:
        return events.of_decision(0, cast(Any, {"node": node, "rule": rule, "numbers": numbers}))

    vote = decided("b", "VoteGranted", candidate_id="d", epoch=4)
    assert vote == Event(0, "d", "gets a vote in epoch 4", ("b",))
    assert decided("b", "ClaimWon") is None
    pairs = ("ab", "ac", "ad", "ba", "ca")  # a is cut off from the others
    found = [decided(node, "MarkedPfail", node_id=other) for node, other in pairs]
    assert events.summarized(events.merged(filter(None, found))) == [
        Event(0, "a", "suspects 3 nodes (PFAIL)"),
        Event(0, "a", "is suspected (PFAIL)", ("b", "c")),
    ]


def test_view_of_a_cluster_node_is_parsed() -> None:
    lines = [
        "a 127.0.0.1:6379@16379,,shard-id=x master,fail - 1 2 1 disconnected",
        "b 127.0.0.2:6379@16379 myself,master - 0 0 4 connected 0-5 7 [9->-a]",
        "c 127.0.0.3:6379@16379 slave,fail? b 1 2 4 connected",
    ]
    seen = parse_member("\n".join(lines), "cluster_state:ok\r\n")
    down = ("127.0.0.1:6379", "127.0.0.3:6379")
    assert seen == ClusterStatus(("0-5", "7"), 4, is_served=True, down=down, failed=down[:1])
    old = ServerStatus("", 0, None, "", 0, seen)
    new = old._replace(member=seen._replace(down=(down[0], "127.0.0.2:6379")))
    on_message = [(event.subject, event.text) for event in events.of_flags(GROUP, 0, "x", old, new)]
    assert on_message == [("node-2", "is suspected (PFAIL)"), ("node-3", "is back")]


@AS_ON_LINUX
def test_screen_shows_a_cluster() -> None:
    group = layout.clustered(7000, shards=2, replicas=1, timeout_ms=2000)
    names = [node.name for node in group.nodes]
    assert names == ["node-1", "node-2", "node-3", "node-4"]
    states = dict.fromkeys(names, State.RUNNING) | {"node-1": State.KILLED}
    member = ClusterStatus(("8192-16383",), 2, is_served=False, down=("127.0.0.1:7000",))
    split = member._replace(slots=("1", "3"), is_served=True, down=())
    seen: dict[str, Observation] = {
        "node-1": "",
        "node-2": ServerStatus("", 14, None, "", 1, member),
        "node-3": ServerStatus("", 14, None, "", 1, split),
        "node-4": ServerStatus("127.0.0.2:7000", 14, 0, "up", 1, member),
    }
    assert shown(screen.status(screen.View(group, states, seen))) == [
        "   NODE    ADDRESS         ROLE                EPOCH  KEYS  OFFSET  LAG  LINK",
        "○  node-1  127.0.0.1:7000  killed",
        "●  node-2  127.0.0.2:7000  primary 8192-16383      2     1      14",
        "●  node-3  127.0.0.3:7000  primary 2 ranges        2     1      14",
        "●  node-4  127.0.0.4:7000  replica of node-2       2     1      14    0  up",
        "",
        "node-1 is PFAIL for node-2, 4",
        "The cluster is down for node-2, 4",
    ]


def test_replica_lag_is_relative_to_the_primary_offset() -> None:
    fields = {"role": "slave", "master_host": "h", "master_port": "1", "slave_repl_offset": "90",
              "master_sync_in_progress": "0", "master_link_status": "up"}  # fmt: skip
    keyspace = {"db0": "keys=2,expires=0", "db3": "keys=1,expires=1"}
    assert parse_server(fields, keyspace, {"h:1": 100}) == ServerStatus("h:1", 90, 10, "up", 3)
    assert parse_server(fields, {}, {"h:1": 80}).lag == 0
    assert parse_server(fields, {}, {}).lag is None
    assert parse_server({**fields, "master_sync_in_progress": "1"}, {}, {}).link == "sync"


def test_sentinel_state_lists_the_nodes_that_are_down() -> None:
    def member(port: int, flags: str) -> list[bytes]:
        return f"ip h port {port} config-epoch 4 flags {flags}".encode().split()

    primary = member(1, "s_down,o_down,master")
    seen = parse_sentinel(primary, [member(2, "slave")], [member(3, "s_down,sentinel")])
    assert seen == SentinelStatus("h:1", 4, ("h:1", "h:3"), is_odown=True)


def test_screen_shows_a_group() -> None:
    states = dict.fromkeys((node.name for node in GROUP.nodes), State.RUNNING)
    states |= {"node-1": State.KILLED, "sentinel-3": State.PAUSED}
    view = SentinelStatus("127.0.0.1:6379", 2, ("127.0.0.1:6379", "127.0.0.3:26379"), True)
    seen: dict[str, Observation] = {
        "node-1": "",
        "node-2": ServerStatus("", 1234567, None, "", 1000),
        "node-3": ServerStatus("127.0.0.2:6379", 1234560, 7, "up", 999),
        "sentinel-1": view,
        "sentinel-2": "",
        "sentinel-3": view,
    }
    assert shown(screen.status(screen.View(GROUP, states, seen))) == [
        "   NODE        ADDRESS          ROLE                KEYS     OFFSET  LAG  LINK",
        "○  node-1      127.0.0.1:6379   killed",
        "●  node-2      127.0.0.2:6379   primary            1,000  1,234,567",
        "●  node-3      127.0.0.3:6379   replica of node-2    999  1,234,560    7  up",
        "",
        "   SENTINEL    ADDRESS          PRIMARY    EPOCH  SEES DOWN",
        "●  sentinel-1  127.0.0.1:26379  node-1         2  node-1 (ODOWN), sentinel-3",
        "●  sentinel-2  127.0.0.2:26379  no answer",
        "●  sentinel-3  127.0.0.3:26379  paused",
    ]


def test_screen_shows_the_load_and_the_network() -> None:
    states = dict.fromkeys((node.name for node in GROUP.nodes), State.RUNNING)
    seen: dict[str, Observation] = dict.fromkeys(states, "")
    seen["node-1"] = ServerStatus("", 100, None, "", 1)
    seen["node-2"] = ServerStatus("127.0.0.1:6379", 150, 0, "up", 1)  # it was polled later
    client = ClientStatus(20, 1200, 3, (300_000, 2_100_000), 1_500_000, "node-1: OOM")
    step = Event(0, "", "partition node-3")
    view = screen.View(GROUP, states, seen, {"client": client}, [step.text], step)
    lines = shown(screen.panel(view))
    assert lines[2].endswith(" 150")
    assert lines[-4:-1] == [
        "Load: 20 writes/s, 1,200 acknowledged, 3 lost, longest outage 2.1 s",
        "No service for client for 1.5 s (node-1: OOM)",
        "Network: partition node-3",
    ]
    assert lines[-1].endswith(": partition node-3")


def test_screen_shows_events() -> None:
    by_all = tuple(node.name for node in GROUP.sentinels)
    on_message = [
        Event(0.25, "node-1", "+sdown", by_all),
        Event(1, "sentinel-2", "+vote-for-leader in epoch 1", by_all[:2]),
        Event(2, "node-3", "has ended", details=("last words",)),
    ]
    lines = [line for event in on_message for line in shown(screen.event_line(GROUP, event))]
    assert [re.sub(r"^\S{8}\.", "", line) for line in lines] == [
        "250  node-1      +sdown                         all Sentinels",
        "000  sentinel-2  +vote-for-leader in epoch 1    sentinel-1, 2",
        "000  node-3      has ended",
        "    last words",
    ]


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        ("kill node-1", "No group is running. To start one: pyredis up [KIND] [--keep DIR]"),
        ("status", "No group is running. To start one: pyredis up [KIND] [--keep DIR]"),
        ("status node-1", "pyredis up status shows all nodes: remove node-1"),
        ("kill", "pyredis up kill: name a node, as in: pyredis up kill node-1"),
        ("--server nowhere", "Program not found: nowhere"),
        ("node-1", "pyredis up: unknown command 'node-1'; see pyredis up --help"),
        ("find -x", "pyredis up: unknown command 'find'; "
         "to run that program, write: pyredis up -- find -x"),
        ("clock node-1 +1h",
         "pyredis up: only the lab's scenarios have 'clock'; see pyredis lab --help"),
        ("--port x", "pyredis up: argument --port: 'x' is not a number from 1 to 65535"),
        ("--replicas 2", "pyredis up: --replicas is an option of: pyredis up sentinel"),
        ("--maxmemroy 1mb", "pyredis up: --maxmemroy is neither an option nor a directive; "
         "did you mean --maxmemory?"),
        ("--maxmemory much", "pyredis up: --maxmemory: argument must be a memory value"),
        ("--maxmemory", "pyredis up: --maxmemory needs a value"),
        ("--slaveof a 1",
         "pyredis up: --slaveof cannot be set here; remove it, or run pyredis-server instead"),
        ("sentinel three", "pyredis up sentinel: unrecognized argument: three"),
        ("sentinel --down-after 2000",
         "pyredis up sentinel: argument --down-after: '2000' is not a time such as 2s or 500ms"),
        ("hold node-1 -",
         "The shell took '->' for a redirection, and made a file; write 'to' instead"),
        ("--port x kill primary", "pyredis up: --port needs the port of a running group"),
        ("stop --port x", "pyredis up: --port needs the port of a running group"),
        ("sentinel --quorum 0",
         "pyredis up sentinel: argument --quorum: '0' is not a number from 1 to 50"),
        ("sentinel --quorum 4", "A quorum of 4 needs --sentinels 4 or more"),
        pytest.param("--port PORT --keep /dev/null",
                     "/dev/null is a file; give --keep the directory of the data",
                     marks=pytest.mark.unix("/dev/null")),
    ],
)  # fmt: skip
def test_bad_input_gets_one_sentence(
    words: str,
    sentence: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    assert cli.main(["up", *words.replace("PORT", str(free_port())).split()], "pyredis") == 1
    assert capsys.readouterr().err == f"{sentence}\n"


@pytest.mark.parametrize("line", [b"{", b"[]", b"[7]", b'{"a": 1}', b"\xff"])
def test_malformed_control_request_gets_one_sentence(line: bytes) -> None:
    with pytest.raises(ToolError, match="must be a JSON list"):
        control._parse(line)
