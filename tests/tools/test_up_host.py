"""``pyredis up --host``, ``--bind`` and ``--name`` on one machine; see also test_up_network.py."""

import shlex
import sys
from pathlib import Path

import pytest
from redis.cluster import RedisCluster

from pyredis.local import addresses, free_port
from pyredis.protocol.client.blocking import Client, Target
from pyredis.tools import cli
from pyredis.tools.console import ToolError
from pyredis.tools.up import clients, command, layout, options
from pyredis.tools.up.layout import Layout
from tests.sentinel.groups import until
from tests.tools.up import LIMIT_S, Start, consecutive_ports, pasted, run

Capture = pytest.CaptureFixture[str]
OWN = "198.51.100.7"
FOREIGN = "198.51.100.8"
NAMES = {"box": OWN, "laptop": "127.0.0.1", "gateway": FOREIGN, "localhost": "127.0.0.1"}


@pytest.fixture
def _machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Pretend that this machine has the address OWN, knows only NAMES, and forwards nothing."""

    def resolve(host: str) -> list[str]:
        ip = NAMES.get(host, host)
        return [ip] if addresses.is_ip(ip) else []

    monkeypatch.setattr(layout, "resolve", resolve)
    monkeypatch.setattr(layout, "is_own", lambda ip: ip in (OWN, "127.0.0.1", "0.0.0.0", "::"))
    monkeypatch.setattr(layout, "is_forwarded", lambda *_: False)
    monkeypatch.setattr(command, "address_in_use", lambda _: "")
    monkeypatch.setattr(command, "_run", lambda *_: 0)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.chdir(tmp_path)


pretended = pytest.mark.usefixtures("_machine")


def up(arguments: str) -> None:
    """Do all that ``pyredis up`` does before it starts a process."""
    command.main(shlex.split(arguments), "up")


def group_of(arguments: str) -> Layout:
    words = shlex.split(arguments)
    kind = "" if words[0].startswith("-") else words.pop(0)
    return options.parse("up", kind, words, "")[0].layout()


@pretended
@pytest.mark.parametrize(
    ("kind", "ports"),
    [
        ("", [6379]),
        ("sentinel", [6379, 6380, 6381, 26379, 26380, 26381]),
        ("cluster", [*range(7000, 7006)]),
        ("cluster --port 6379", [*range(6379, 6385)]),
        ("raft", [6379, 6380, 6381]),
    ],
)
def test_nodes_have_the_usual_ports(kind: str, ports: list[int]) -> None:
    group = group_of(f"{kind} --host 127.0.0.1")
    assert [node.client_endpoint for node in group.nodes] == [f"127.0.0.1:{n}" for n in ports]


@pretended
@pytest.mark.parametrize(
    ("arguments", "bind", "bus_ip", "hostname"),
    [
        (f"--host {OWN}", OWN, OWN, ""),
        ("--host BOX", OWN, OWN, "box"),
        ("--host box --bind 0.0.0.0", "0.0.0.0", OWN, "box"),
        ("--host 127.0.0.1 --bind '* -::*'", "* -::*", "127.0.0.1", ""),
        (f"--host unknown --bind {OWN}", OWN, OWN, "unknown"),
        (f"--host {FOREIGN} --bind 0.0.0.0", "0.0.0.0", "127.0.0.1", FOREIGN),
    ],
)
def test_a_cluster_has_its_bus_at_an_own_address(
    arguments: str, bind: str, bus_ip: str, hostname: str
) -> None:
    node = group_of(f"cluster {arguments} --requirepass x").nodes[0]
    assert {f"bind {bind}", f"cluster-announce-ip {bus_ip}"} <= {*node.directives}
    assert (f"cluster-announce-hostname {hostname}" in node.directives) == bool(hostname)
    assert f" {bus_ip}:7005@17005,{hostname}".rstrip(",") + " slave" in node.nodes_conf


@pretended
@pytest.mark.parametrize("kind", ["", "sentinel", "cluster", "raft"])
@pytest.mark.parametrize(
    "address",
    ["--host box", "--host localhost --bind 0.0.0.0", "--host laptop --bind localhost ::"],
)
def test_nothing_is_open_by_accident(kind: str, address: str, capsys: Capture) -> None:
    for insufficient in "", "--protected-mode yes", "--requirepass x --requirepass ''":
        with pytest.raises(ToolError, match=r"Add --requirepass PASSWORD.*--protected-mode no"):
            up(f"{kind} {address} {insufficient}")
    up(f"{kind} {address} --requirepass x")
    up(f"{kind} {address} --production" if kind else "--host 127.0.0.1")
    assert not capsys.readouterr().err
    up(f"{kind} {address} --protected-mode no")
    assert "there is no password" in capsys.readouterr().err


@pretended
def test_metrics_stay_on_loopback() -> None:
    (node,) = group_of("--host box --requirepass x --metrics-port 9121").nodes
    assert "metrics-bind 127.0.0.1" in node.directives


@pretended
@pytest.mark.parametrize(
    ("arguments", "warning"),
    [
        (f"cluster --host box --server {shlex.quote(sys.executable)}", "the cluster bus is open"),
        ("cluster --host gateway --bind 0.0.0.0", "gateway is not an address of the nodes"),
        ("sentinel --host laptop", "laptop is 127.0.0.1 here, which other machines cannot reach"),
    ],
)
def test_warnings(arguments: str, warning: str, capsys: Capture) -> None:
    up(f"{arguments} --requirepass x")
    assert warning in capsys.readouterr().err


@pretended
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (f"--host {FOREIGN}", "is not an address of this machine"),
        ("cluster --host gateway", "is not an address of this machine"),
        ("cluster --host unknown", "does not resolve here"),
        (f"cluster --host box --bind {FOREIGN}", "is not an IP address of this machine"),
        ("cluster --host box --bind ::", "needs an IPv4 address"),
        ("cluster --host box --bind", "needs a value"),
        ("cluster --host 0.0.0.0", "and add --bind 0.0.0.0"),
        ("cluster --host box:7000", "the port goes into --port"),
        ("cluster --host ::1", "neither an IPv4 address nor a name"),
        ("cluster --bind 0.0.0.0", "--bind needs --host"),
        ("cluster --host box --port 55531", "Not enough ports"),
        ("cluster --host box --metrics-port 9121", "all servers would share that port"),
        ("sentinel --host unknown --bind 0.0.0.0", "Add the line '127.0.0.1 unknown' to the hosts"),
        ("raft --host gateway --bind 0.0.0.0", "gateway:6379 does not lead to 0.0.0.0:6379"),
        ("cluster --name a", "--name is an option of: pyredis up sentinel or raft"),
        ("sentinel --name 'a b'", "is not a word"),
        ("raft --name a --raft-group-name b", "remove one"),
    ],
)
def test_mistakes_leave_nothing_behind(arguments: str, message: str, tmp_path: Path) -> None:
    with pytest.raises(ToolError) as raised:
        up(f"{arguments} --requirepass x --keep data")
    assert message in str(raised.value)
    assert not [*tmp_path.iterdir()]


@pretended
@pytest.mark.parametrize("changed", ["--name a", "--host 127.0.0.1 --name a", "--host box"])
def test_a_kept_group_refuses_another_host_or_name(changed: str) -> None:
    up("sentinel --host box --name a --requirepass x --keep data")
    before = {path: path.stat().st_mtime_ns for path in Path().rglob("*")}
    with pytest.raises(ToolError, match=r"To start that group: .* --host box --name a --keep"):
        up(f"sentinel {changed} --requirepass x --keep data")
    assert {path: path.stat().st_mtime_ns for path in Path().rglob("*")} == before


@pretended
@pytest.mark.parametrize("host", ["box", "127.0.0.1"])
def test_the_command_for_a_kept_group_has_a_place_for_the_password(host: str) -> None:
    up(f"sentinel --host {host} --name a --requirepass hunter2 --keep data")
    with pytest.raises(ToolError) as raised:
        up(f"sentinel --host {host} --requirepass hunter2 --keep data")
    _, suggestion = str(raised.value).split("To start that group: pyredis up ")
    assert suggestion.endswith(" --requirepass PASSWORD")
    up(suggestion)


@pretended
@pytest.mark.parametrize(
    "arguments", ["sentinel --name a", "raft --name a", "raft --raft-group-name a"]
)
def test_clients_get_the_host_and_the_name(arguments: str) -> None:
    group = group_of(f"{arguments} --host box --requirepass x")
    variables = clients.variables(group, group.servers[0])
    assert variables["REDIS_MASTER_NAME"] == "a"
    snippets = str(clients.lines(group, group.servers[0]))
    assert snippets.count('"a"') == snippets.count('"box"') == 2
    assert OWN not in snippets + str(variables)
    assert "mymaster" not in str([node.directives for node in group.nodes])


@pytest.mark.linux("127.0.0.2")
def test_a_trial_shows_whether_a_host_leads_here() -> None:
    port = free_port(["127.0.0.1", "127.0.0.2"])
    assert addresses.is_forwarded("localhost", port, "127.0.0.1")
    assert not addresses.is_forwarded("127.0.0.2", port, "127.0.0.1")
    assert [*map(addresses.is_own, ["127.0.0.2", FOREIGN, "224.0.0.1"])] == [True, False, False]


@pytest.mark.slow
def test_sentinels_with_names_are_partitioned_and_kept(
    start: Start, tmp_path: Path, capsys: Capture
) -> None:
    arguments = ["sentinel", "--host=localhost", "--name=shop", f"--keep={tmp_path / 'data'}"]
    group = start(*arguments, "--down-after=1s", "--load", port=consecutive_ports(3))
    assert cli.main(["service", "ready"], "pyredis") == 0
    run(capsys, "up partition primary of shop")
    group.wait_for("+switch-master to node-")
    group.wait_for("had no service for")
    run(capsys, "up kill node-1")
    until(lambda: f"REDIS_PORT={group.port}\n" not in run(capsys, "up env"), LIMIT_S, "replaced")
    run(capsys, "cli SET kept yes")
    assert group.end() == 0
    group = start(*arguments, port=group.port)
    assert pasted(group, "from redis.")["r"].get("kept") == "yes"  # type: ignore[attr-defined]


@pytest.mark.slow
@pytest.mark.linux("127.0.0.2")
def test_a_kept_cluster_moves_to_another_address(
    start: Start, tmp_path: Path, capsys: Capture
) -> None:
    arguments = ["cluster", "--replicas=0", "--host=localhost", f"--keep={tmp_path / 'data'}"]
    group = start(*arguments, "--production", port=consecutive_ports(3))
    run(capsys, "cli SET a kept")
    assert group.end() == 0
    group = start(*arguments, "--production", "--bind=127.0.0.2", port=group.port)
    assert "ca.pem is replaced, for a new address" in group.text
    assert run(capsys, "cli GET a") == "kept\n"


@pytest.mark.slow
def test_the_snippet_for_a_cluster_outlasts_its_first_node(start: Start, capsys: Capture) -> None:
    group = start("cluster", "--host=127.0.0.1", "--node-timeout=1s", port=consecutive_ports(6))
    run(capsys, "up kill node-1")
    group.wait_for("is a primary now")
    client = pasted(group, "from redis.")["r"]
    assert isinstance(client, RedisCluster)
    with client:
        assert len(client.get_primaries()) == 3


@pytest.mark.slow
def test_every_node_of_a_ready_cluster_lists_the_replicas(start: Start) -> None:
    # With these settings, no routine PING reveals a replica during the test.
    rare_pings = "--repl-ping-replica-period=600", "--node-timeout=600s"
    group = start("cluster", "--host=127.0.0.1", *rare_pings, port=consecutive_ports(6))
    for port in range(group.port, group.port + 6):
        with Client(Target(port=port)) as node:
            assert [len(servers) for _, _, *servers in node.call("CLUSTER", "SLOTS")] == [2] * 3
            assert node.config("cluster-ping-interval") == "0"
            assert node.info("persistence")["aof_current_size"] == node.info()["aof_base_size"]


@pytest.mark.slow
def test_a_cluster_that_cannot_list_its_replicas_says_so(start: Start) -> None:
    no_traffic = "--repl-ping-replica-period=600", "--rename-command", "WAIT", "SECRET"
    group = start("cluster", *no_traffic, port=consecutive_ports(6))
    group.wait_for("may not list its replicas in CLUSTER SLOTS yet")
