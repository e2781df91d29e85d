"""``pyredis.local``: processes, and each kind of group."""

import signal
import socket
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from pyredis import local
from pyredis.local import NodeSpec, State, layout
from pyredis.local.ports import EPHEMERAL_PORT_MIN, RESERVED_MAX, SENTINEL_PORT_OFFSET
from pyredis.protocol.client.blocking import ResponseError, Target, TransportError, is_listening
from pyredis.protocol.nodes import BUS_PORT_OFFSET, read_line
from tests.support.systems import descriptors

DRAW_FROM_EACH_PORT = """
import contextlib, sys
from pyredis.local import ports
for port in map(int, sys.argv[1:]):
    ports._PORTS = range(port, port + 1)
    with contextlib.suppress(OSError):
        print(ports.free_port())
"""


def test_ports_are_not_ephemeral_and_not_handed_out_twice() -> None:
    ports = [local.free_port() for _ in range(500)]
    for _ in range(100):
        port = local.free_cluster_port()
        ports += [port, port + BUS_PORT_OFFSET]
        port = local.free_group_port()
        ports += [port, port + BUS_PORT_OFFSET, port + SENTINEL_PORT_OFFSET]
    assert len(set(ports)) == len(ports)
    assert max(ports) < EPHEMERAL_PORT_MIN


def test_another_process_does_not_get_a_port_that_is_not_bound_yet() -> None:
    alone, node, group = local.free_port(), local.free_cluster_port(), local.free_group_port()
    drawn = alone, node, node + BUS_PORT_OFFSET, group, group + SENTINEL_PORT_OFFSET
    command = [sys.executable, "-c", DRAW_FROM_EACH_PORT, *map(str, drawn)]
    assert subprocess.check_output(command, text=True) == ""


def test_a_reserved_port_can_be_bound_without_any_socket_option() -> None:
    port = local.free_port()
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
        with socket.socket(type=kind) as server:
            server.bind((local.HOST, port))
            assert server.getsockname() == (local.HOST, port)


def test_reservations_hold_a_bounded_number_of_descriptors() -> None:
    before = descriptors()
    for _ in range(3 * RESERVED_MAX):
        local.free_port()
    assert descriptors() <= before + RESERVED_MAX


def test_the_bus_port_of_a_single_server_is_not_ephemeral(tmp_path: Path) -> None:
    servers = [local.LocalServer("--cluster-enabled", "yes", folder=tmp_path) for _ in range(50)]
    assert max(server.port for server in servers) + BUS_PORT_OFFSET < EPHEMERAL_PORT_MIN


def test_a_timeout_names_its_condition() -> None:
    with pytest.raises(local.WaitTimeoutError, match="waiting until the replica is in sync"):
        local.wait_until(lambda: False, 0, "the replica is in sync")


def test_a_cluster_layout_may_have_shards_of_different_sizes() -> None:
    a, b, c = (NodeSpec(local.PYREDIS, port) for port in (7000, 7001, 7002))
    nodes = layout.clustered([[a], [b, c]], 1000)
    assert [(node.port, node.stage) for node in nodes] == [(7000, 0), (7001, 0), (7002, 1)]
    lines = [read_line(line) for line in nodes[2].nodes_conf.splitlines()[:-1]]
    assert [line.ranges for line in lines] == [("0-8191",), ("8192-16383",), ()]
    assert (lines[2].flags, lines[2].primary_id) == ({"myself", "slave"}, nodes[1].run_id)


def test_a_missing_program_leaves_nothing_behind() -> None:
    server = local.LocalServer(program=("no-such-server",))
    with pytest.raises(local.StartError, match="cannot run no-such-server"), server:
        pass
    assert not server.folder.exists()


def test_a_failed_start_shows_the_log() -> None:
    server = local.LocalServer(program=(sys.executable, "-S", "-c", "exit_with_a_name_error"))
    with pytest.raises(local.StartError, match="NameError"), server:
        pass
    assert server.state is State.EXITED


@pytest.mark.linux("the kernel tells who owns a port")
def test_another_server_on_the_port_gets_not_even_a_password() -> None:
    with socket.create_server((local.HOST, 0)) as stranger:
        target = Target(*stranger.getsockname(), password="secret")
        with closing(local.Process(["sleep", "1000"], target)) as process:
            process.launch()
            assert not process.is_ready()
        with stranger.accept()[0] as connection:
            assert connection.recv(1) == b""


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--requirepass", "unknown")])
def test_the_answer_of_another_server_does_not_count(options: tuple[str, ...]) -> None:
    with local.LocalServer(*options) as first:
        second = local.Process(first.command, first.target)
        with pytest.raises(local.StartError, match=f":{first.port} is in use"), second:
            pass


@pytest.mark.slow
def test_a_script_may_start_the_server_as_its_child() -> None:
    program = ("sh", "-c", '"$@"; exit', "sh", *local.PYREDIS)
    with local.LocalServer(program=program) as server, server.connect() as client:
        with pytest.raises(TransportError):
            client.call("SHUTDOWN", "NOSAVE")
        assert server.wait() == 0


@pytest.mark.slow
def test_the_life_of_a_server(tmp_path: Path) -> None:
    options = "--appendonly", "yes", "--appendfsync", "always"  # so that the kill loses no write
    with local.LocalServer(*options, folder=tmp_path) as server:
        server.call("SET", "a", 1)
        with pytest.raises(ResponseError, match="WRONGTYPE"):
            server.call("LPOP", "a")
        with server.paused(), server.connect(0.05) as client:
            assert (server.state, server.can_answer) == (State.PAUSED, False)
            with pytest.raises(TransportError, match="timed out"):
                client.call("PING")
        server.kill()
        assert (server.state, server.wait()) == (State.KILLED, -signal.SIGKILL)
        server.start()
        assert server.call("GET", "a") == b"1"
        server.call("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "no")
        assert server.info("server")["tcp_port"] == str(server.port)
        server.pause()
        assert server.stop() == 0
    assert (tmp_path / "appendonlydir").exists()


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux lists the children of a process")
def test_no_child_is_still_writing_after_a_kill() -> None:
    with local.LocalServer("--rdb-key-save-delay", "100000") as server:
        server.call("MSET", *range(2000))
        server.call("BGSAVE")
        local.wait_until(lambda: any(server.folder.glob("temp-*")))
        server.kill()
        assert not any(server.folder.glob("temp-*"))


@pytest.mark.slow
def test_replication() -> None:
    with local.LocalReplicationGroup() as group:
        primary, replica = group.servers
        assert replica.info("replication")["master_link_status"] == "up"
        primary.call("SET", "a", 1)
        local.wait_until(lambda: replica.call("GET", "a") == b"1")
    assert not group.folder.exists()
    assert not is_listening(primary.target)


@pytest.mark.slow
def test_sentinel_failover() -> None:
    with local.LocalSentinelGroup([local.PYREDIS] * 2, [local.PYREDIS_SENTINEL]) as group:
        old = group.primary()
        old.kill()
        assert group.wait_for_failover(old).call("SET", "a", 1) == "OK"


@pytest.mark.needs("redis-server")
def test_failover_in_a_mixed_cluster() -> None:
    with local.LocalCluster([(local.PYREDIS, local.REDIS)] * 3) as cluster:
        for member in cluster.members:
            assert [len(servers) for _, _, *servers in member.call("CLUSTER", "SLOTS")] == [2] * 3
        shard = cluster.shards[1]
        shard.fail_over()
        assert shard.primary.node.program == local.REDIS
        shard.restore()
        cluster.wait_until_stable()
        assert shard.primary.call("GET", shard.key) == b"written"
