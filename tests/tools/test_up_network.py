"""The addresses of ``pyredis up``, as clients see them. Each machine is a network namespace."""

import contextlib
import os
import shlex
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest
from redis.crc import key_slot

from compat.deploy import application
from compat.nemesis.network import Network, private_network
from pyredis.local import PYREDIS, Member, NodeSpec
from pyredis.local.ports import can_bind
from pyredis.protocol.client.blocking import Client, Target, is_listening
from pyredis.tools import cli
from tests.sentinel.groups import until
from tests.tools.up import LIMIT_S, Start, run

pytestmark = [
    pytest.mark.ci,
    pytest.mark.linux("network namespaces"),
    pytest.mark.root("creates network namespaces"),
    pytest.mark.needs("ip", "unshare", "mount"),
    pytest.mark.timeout(300),
]
Capture = pytest.CaptureFixture[str]

PASSWORD: Final = "open-sesame"
NAME: Final = "group.test"  # Only the applications can resolve it.
IPV6_FIRST: Final = "::1 localhost\n127.0.0.1 localhost\n"  # a hosts file
KEY_COUNT: Final = len(application.KEYS)
ALL_KEYS: Final = [f"{prefix}:{n}" for prefix in ("key", "item") for n in range(KEY_COUNT)]


class Machines:
    """The machine of the group, on which the test runs, and another one."""

    def __init__(self, network: Network) -> None:
        self._network = network
        self.own = network.add_host()
        self.other = network.add_host()

    def on_other(self) -> contextlib.AbstractContextManager[None]:
        """Let the sockets and the processes of a ``with`` block be those of the other machine."""
        return self._network.on(self.other)

    def stranger_gets(self, port: int, *words: str) -> str:
        """Return the reply to a command from the other machine, without a login."""
        with self.on_other(), Client(Target(self.own, port)) as client:
            return str(client.request(*words))

    def open_ports(self) -> set[int]:
        """Return all TCP ports that accept a connection from the other machine."""
        found = set()
        with self.on_other():
            for port in range(1, 1 << 16):
                with socket.socket() as probe:
                    if probe.connect_ex((self.own, port)) == 0:
                        found.add(port)
        return found


@pytest.fixture
def machines() -> Iterator[Machines]:
    with private_network() as network:
        found = Machines(network)
        with network.on(found.own):
            yield found


def with_hosts(folder: Path, hosts: str, exports: str = "") -> list[str]:
    """Return the start of a command that runs the rest with a hosts file of its own."""
    path = folder / "hosts"
    path.write_text(hosts)
    script = f'mount --bind {shlex.quote(str(path))} /etc/hosts\n{exports}\nexec "$@"'
    return ["unshare", "--mount", "sh", "-ec", script, "sh"]


class Applications(contextlib.ExitStack):
    """One process with redis-py and one with ioredis."""

    def __init__(self, launcher: list[str], node_project: Path) -> None:
        super().__init__()
        source = Path(application.__file__)
        self._processes = []
        for command in [sys.executable, "-P", source], ["node", source.with_suffix(".js")]:
            process = subprocess.Popen(
                [*launcher, *map(str, command)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                env={**os.environ, "NODE_PATH": str(node_project / "node_modules")},
                text=True,
            )
            self._processes.append(self.enter_context(process))
            self.callback(process.kill)

    def results(self) -> list[str]:
        """Wait for the end of the current round, and return what each process says."""
        return [each.stdout.readline() for each in self._processes if each.stdout]

    def check_next_round(self) -> None:
        """Check that both clients find their keys, and can write them."""
        for process in self._processes:
            print(file=process.stdin, flush=True)
        assert self.results() == [f"found {KEY_COUNT} keys\n"] * 2


def on_other(machines: Machines, exports: str, node_project: Path, folder: Path) -> Applications:
    """Start the applications on the other machine, where NAME means that of the group."""
    launcher = with_hosts(folder, f"{machines.own} {NAME}\n", exports)
    with machines.on_other():
        return Applications(launcher, node_project)


def key_counts(capsys: Capture, *numbers: int) -> list[int]:
    return [int(run(capsys, f"up node-{number}: DBSIZE")) for number in numbers]


@pytest.mark.needs("npm")
def test_clients_follow_sentinels_that_strangers_cannot_command(
    node_project: Path, machines: Machines, start: Start, capsys: Capture, tmp_path: Path
) -> None:
    start("sentinel", "--host", machines.own, "--name=shop", "--requirepass", PASSWORD, port=6379)
    with on_other(machines, run(capsys, "up env"), node_project, tmp_path) as applications:
        assert applications.results() == ["found 0 keys\n"] * 2
        until(lambda: key_counts(capsys, 2, 3) == [2 * KEY_COUNT] * 2, LIMIT_S, "replicated")
        run(capsys, "up kill node-1")
        applications.check_next_round()
    assert run(capsys, "why").startswith("Group shop: ")
    for port in 6380, 6381:
        assert machines.stranger_gets(port, "GET", "key:0").startswith("NOAUTH")
    for port in 26379, 26380, 26381:
        assert machines.stranger_gets(port, "SENTINEL", "FAILOVER", "shop").startswith("NOAUTH")


@pytest.mark.needs("npm")
def test_clients_follow_a_cluster_that_strangers_cannot_join(
    node_project: Path, machines: Machines, start: Start, capsys: Capture, tmp_path: Path
) -> None:
    start("cluster", "--host", NAME, "--bind", machines.own, "--requirepass", PASSWORD, port=7000)
    with on_other(machines, run(capsys, "up env"), node_project, tmp_path) as applications:
        assert applications.results() == ["found 0 keys\n"] * 2
        (before,) = key_counts(capsys, 2)
        run(capsys, "cluster reshard --slots 0-299 --to node-2 --yes")
        moved = [key for key in ALL_KEYS if key_slot(key.encode()) < 300]
        assert {key.partition(":")[0] for key in moved} == {"key", "item"}
        assert key_counts(capsys, 2) == [before + len(moved)]
        applications.check_next_round()
        until(lambda: key_counts(capsys, 1) == key_counts(capsys, 4), LIMIT_S, "replicated")
        run(capsys, f"up kill {NAME}:7000")
        applications.check_next_round()
    # Our own client follows the redirections, although the name does not resolve for it.
    assert {run(capsys, f"cli GET key:{number}") for number in range(8)} == {"written\n"}
    for port in range(7001, 7006):
        assert machines.stranger_gets(port, "GET", "key:0").startswith("NOAUTH")

    def is_known() -> bool:
        return machines.other in run(capsys, "up node-2: CLUSTER NODES")

    with meeting(machines, tmp_path / "stranger"):
        until(lambda: "has no secret" in run(capsys, "up logs node-2"), LIMIT_S, "refused")
        assert not is_known()
    with meeting(machines, tmp_path / "friend", PASSWORD):
        until(is_known, LIMIT_S, "the same steps succeed with the password")


@contextlib.contextmanager
def meeting(machines: Machines, folder: Path, password: str = "") -> Iterator[None]:
    """Run a cluster node on the other machine, which asks node-2 to let it join."""
    directives = ("cluster-enabled yes", "protected-mode no", f'requirepass "{password}"')
    login = Target(password=password)
    node = Member(NodeSpec(PYREDIS, 8000, machines.other, directives, login), folder)
    with contextlib.closing(node):
        with machines.on_other():
            node.start()
            node.call("CLUSTER", "MEET", machines.own, 7001)
        yield


def test_strangers_cannot_pose_as_members_of_a_raft_group(machines: Machines, start: Start) -> None:
    start("raft", "--host", machines.own, "--requirepass", PASSWORD, port=6379)
    for port in 6379, 6380, 6381:
        for words in ("GET", "key"), ("RAFT", "WHY"), ("SENTINEL", "MASTERS"):
            assert machines.stranger_gets(port, *words).startswith("NOAUTH")


@pytest.mark.needs("prometheus", "haproxy")
@pytest.mark.parametrize(
    ("kind", "port", "others"), [("sentinel", 6379, 26379), ("cluster", 7000, 17000)]
)
def test_a_scan_finds_only_the_ports_of_the_nodes(
    machines: Machines, start: Start, capsys: Capture, kind: str, port: int, others: int
) -> None:
    size = ["--replicas=0"] if kind == "cluster" else []
    host = NAME if kind == "cluster" else machines.own
    address = "--host", host, "--bind", "0.0.0.0"
    group = start(kind, *size, *address, "--production", "--web", "--load", port=port)
    group.wait_for("In a browser")
    assert "HAProxy:" in group.text
    assert "Prometheus:" in group.text
    assert machines.open_ports() == {*range(port, port + 3), *range(others, others + 3)}
    assert run(capsys, f"cli -h {host} -p {port} PING") == "PONG\n"
    cli.main(["doctor"], "pyredis")
    assert "Examined 3 nodes" in capsys.readouterr().out


@pytest.mark.needs("npm")
@pytest.mark.usefixtures("machines")
@pytest.mark.parametrize(
    ("arguments", "port", "variable"),
    [
        ("cluster", 7000, "REDIS_NODES=localhost:7000"),
        ("cluster --host 127.0.0.1", 7000, "REDIS_NODES=localhost:7000"),
        ("cluster --host localhost", 7000, "REDIS_NODES=localhost:7000"),
        ("sentinel --host localhost", 6379, "REDIS_SENTINELS=localhost:26379"),
    ],
)
def test_clients_of_localhost_follow_a_failover_where_it_means_ipv6(
    node_project: Path,
    start: Start,
    capsys: Capture,
    tmp_path: Path,
    arguments: str,
    port: int,
    variable: str,
) -> None:
    start(*arguments.split(), port=port, launcher=with_hosts(tmp_path, IPV6_FIRST))
    exports = f"{run(capsys, 'up env')}\nexport {variable}"
    replica = 4 if arguments.startswith("cluster") else 2
    with Applications(with_hosts(tmp_path, IPV6_FIRST, exports), node_project) as applications:
        assert applications.results() == ["found 0 keys\n"] * 2
        until(lambda: key_counts(capsys, 1) == key_counts(capsys, replica), LIMIT_S, "replicated")
        run(capsys, "up kill node-1")
        applications.check_next_round()


@pytest.mark.usefixtures("machines")
@pytest.mark.parametrize(
    ("arguments", "ports"),
    [
        ("sentinel", {6379, 26379}),
        ("raft --host localhost", {6379, 6380, 6381}),
        ("cluster --replicas=0 --host 127.0.0.1 --production", {6379, 6380, 6381}),
        ("raft --host 127.0.0.1 --bind 127.0.0.1", set()),
    ],
)
def test_nodes_at_localhost_listen_on_ipv6_too(
    start: Start, tmp_path: Path, arguments: str, ports: set[int]
) -> None:
    start(*arguments.split(), port=6379, launcher=with_hosts(tmp_path, IPV6_FIRST))
    login = Target("::1")
    for ca_file in tmp_path.glob("*/ca.pem"):
        login = login._replace(tls=True, ca_file=str(ca_file))
    candidates = 6379, 6380, 6381, 26379
    assert {port for port in candidates if is_listening(Target("::1", port))} == ports
    for port in ports:
        with Client(login._replace(port=port)) as client:
            assert str(client.request("PING")).startswith(("PONG", "NOAUTH"))


@pytest.mark.usefixtures("machines")
@pytest.mark.parametrize(
    "arguments",
    ["--host 127.0.0.1", "sentinel --host localhost", "cluster", "raft --host localhost"],
)
def test_a_group_starts_without_ipv6(
    start: Start, capsys: Capture, tmp_path: Path, arguments: str
) -> None:
    Path("/proc/sys/net/ipv6/conf/all/disable_ipv6").write_text("1")  # only in this namespace
    assert not can_bind("::1")
    # Docker gives a container this hosts file even if it has no IPv6.
    group = start(*arguments.split(), port=6379, launcher=with_hosts(tmp_path, IPV6_FIRST))
    assert "::1" not in group.text
    assert run(capsys, "cli SET key value") == "OK\n"


@pytest.mark.usefixtures("machines")
@pytest.mark.parametrize(
    ("arguments", "port"),
    [("sentinel", 27000), ("cluster --host 127.0.0.1", 7005), ("cluster --host localhost", 17001)],
)
def test_a_port_that_is_taken_on_ipv6_is_named(capsys: Capture, arguments: str, port: int) -> None:
    with socket.create_server(("::1", port), family=socket.AF_INET6):
        assert cli.main(["up", *arguments.split(), "--port=7000", "--", "true"], "pyredis") == 1
    assert capsys.readouterr().err.startswith(f"[::1]:{port} is in use. This port is free: ")
