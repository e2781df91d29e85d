"""Cluster nodes as real processes: with redis-server and redis-cli, TLS, and ``nodes.conf``."""

import contextlib
import errno
import os
import re
import socket
import ssl
import threading
from pathlib import Path
from typing import Any

import pytest
import redis
import trustme
from redis.cluster import ClusterNode, RedisCluster

from pyredis.base.system import files
from pyredis.cluster.server.process import InUseError, NodesFile, is_exposed
from pyredis.local import HOST, free_cluster_port
from pyredis.local.cluster import is_served
from pyredis.protocol.nodes import BUS_PORT_OFFSET
from pyredis.server.net.listeners import Listener
from pyredis.tools.cli import main
from tests.cluster.groups import cli, create, is_agreed, my_id, nodes, settle
from tests.sentinel.groups import OURS, REDIS, Process, until
from tests.support import WireClient

needs_redis = pytest.mark.needs("redis-server", "redis-cli")


ALONE = """\
SET a 1 | GET a | MSET a 1 b 2 | MSET {a}b 1 {a}c 2 | MGET a {a}b | DEL a b | READONLY | READWRITE
ASKING | SELECT 0 | SELECT 1 | MOVE a 1 | SWAPDB 0 1 | COPY a {a}d | CLUSTER SAVECONFIG
SORT a BY nosort | REPLICAOF NO ONE | FAILOVER | CLUSTER KEYSLOT {x}y
MULTI | GET a | GET b | EXEC | MULTI | GET a | GET {a}b | EXEC
EVAL return(redis.call('get','b')) 1 a | EVAL return(1) 2 a b | CLUSTER COUNTKEYSINSLOT 15495
CLUSTER GETKEYSINSLOT 3300 10 | DEL a | CLUSTER COUNTKEYSINSLOT 15495 | CLUSTER FLUSHSLOTS
SPUBLISH a b | PUBLISH a b | CLUSTER DELSLOTS 3300 | GET b | GET a | CLUSTER NOPE | CLUSTER MEET x 1
"""
BOTH = "redis.call('get', 'a') return redis.call('get', 'b')"
SCRIPTS = [
    ("EVAL", BOTH, 0),
    ("EVAL", f"#!lua\n{BOTH}", 0),
    ("EVAL", f"#!lua flags=allow-cross-slot-keys\n{BOTH}", 1, "c"),
    ("EVAL", "#!lua\nreturn redis.call('get', 'b')", 1, "a"),
    ("EVAL", "#!lua\nredis.call('ping') return redis.call('get', '{a}b')", 1, "a"),
    ("FUNCTION", "LOAD", f"#!lua name=l\nredis.register_function('f', function() {BOTH} end)"),
    ("FCALL", "f", 0),
]


@needs_redis
def test_a_single_node_replies_as_redis_does(tmp_path: Path) -> None:
    with nodes(tmp_path, [OURS, REDIS]) as both:
        for each in both:
            each("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        until(lambda: all(map(is_served, both)), 20)
        for request in SCRIPTS:
            ours, theirs = (each(*request) for each in both)
            assert ours == theirs, request
        for line in ALONE.replace("\n", " | ").strip(" |").split(" | "):
            ours, theirs = (each(*line.split()) for each in both)
            assert ours == theirs, line


@pytest.mark.needs("redis-server")
def test_a_migrating_slot_is_served_as_by_redis(tmp_path: Path) -> None:
    ours = move_a_slot(tmp_path / "ours", OURS)
    assert ours == move_a_slot(tmp_path / "redis", REDIS)


def move_a_slot(folder: Path, kind: str) -> list[Any]:
    """Migrate a slot, and return the replies to clients, with the ports replaced by A and B."""
    with nodes(folder, [kind, kind]) as (one, other):
        one("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        one("CLUSTER", "MEET", HOST, other.port)
        settle([one, other])
        one_id, other_id = one("CLUSTER", "MYID"), other("CLUSTER", "MYID")
        waits, listens, client = (WireClient(each.port) for each in (one, one, other))
        found = [one("SET", "{a}1", 1), listens("SSUBSCRIBE", "a")]
        waits.send("BLPOP", "a", 0)
        until(lambda: one.info("clients")["blocked_clients"] == "1", 9)
        other("CLUSTER", "SETSLOT", SLOT, "IMPORTING", one_id)
        one("CLUSTER", "SETSLOT", SLOT, "MIGRATING", other_id)
        found += [one(*line.split()) for line in ("GET {a}1", "GET {a}2", "MGET {a}1 {a}2")]
        found += [client(*line.split()) for line in MOVING.split(" | ")]
        found.append(one("MIGRATE", HOST, other.port, "", 0, 2000, "KEYS", "{a}1"))
        other("CLUSTER", "SETSLOT", SLOT, "NODE", other_id)
        one("CLUSTER", "SETSLOT", SLOT, "NODE", other_id)
        found += [one("GET", "{a}1"), other("GET", "{a}1"), waits.read(), listens.read()]
        for each in (waits, listens, client):
            each.close()
        ports = {str(one.port): "A", str(other.port): "B"}
        return [re.sub(r"\d{5}(?=')", lambda port: ports[port[0]], repr(reply)) for reply in found]


SLOT = 15495
MOVING = (
    "GET {a}1 | ASKING | GET {a}2 | GET {a}2 | ASKING | MULTI | SET {a}2 5 | GET {a}2 | EXEC | "
    "GET {a}2 | ASKING | MGET {a}2 {a}1"
)


class Writer:
    """A client thread that keeps writing to many keys, and counts its errors."""

    def __init__(self, node: Process) -> None:
        places = [ClusterNode(HOST, node.port)]
        self.client = RedisCluster(startup_nodes=places, decode_responses=True)
        self.written: dict[str, int] = {}
        self.errors = 0
        self.count = 0
        self._ends = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self) -> Writer:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ends.set()
        self._thread.join()
        self.client.close()

    def _run(self) -> None:
        while not self._ends.is_set():
            key = f"key:{self.count % 500}"
            self.count += 1
            try:
                self.client.set(key, self.count)
                self.written[key] = self.count
            except redis.RedisError, OSError:
                self.written.pop(key, None)  # may have been written or not
                self.errors += 1
                self._ends.wait(0.02)

    def wait_for_writes(self, count: int = 600) -> None:
        """Wait until ``count`` more writes have been acknowledged."""
        goal = self.count - self.errors + count
        until(lambda: self.count - self.errors >= goal, 30, "writes are acknowledged")


@needs_redis
@pytest.mark.parametrize(
    "kinds", [[OURS] * 6, [OURS, REDIS, OURS, REDIS, OURS, REDIS]], ids=["ours", "mixed"]
)
def test_a_cluster_survives_a_reshard_a_crash_and_a_manual_failover(
    tmp_path: Path, kinds: list[str]
) -> None:
    # A client's first COMMAND keeps a node busy, which must not cause a failover on a slow machine.
    with nodes(tmp_path, kinds, "cluster-node-timeout 5000") as group:
        places = [f"{HOST}:{each.port}" for each in group]
        create(group, replicas=1)
        settle(group)
        first, second = group[0], group[1]
        first_id, second_id = my_id(first), my_id(second)
        with Writer(second) as writer:
            writer.wait_for_writes()
            cli("reshard", places[0], "--cluster-from", first_id, "--cluster-to", second_id,
                "--cluster-slots", "100", "--cluster-yes")  # fmt: skip
            writer.wait_for_writes()
            assert writer.errors == 0
            settle(group)
            successor = next(each for each in group[3:] if each("ROLE")[2] == first.port)
            synced = first.info("replication")["master_repl_offset"]
            until(
                lambda: int(successor.info("replication")["slave_repl_offset"]) >= int(synced), 20
            )
            first.kill()
            for each in group[1:]:
                assert each("CONFIG", "SET", "cluster-node-timeout", 1500) == b"OK"
            until(lambda: successor("ROLE")[0] == b"master", 20, "its replica takes over")
            until(lambda: is_served(second), 20)
            writer.wait_for_writes()
            first.start()
            settle(group)
            assert first("CLUSTER", "FAILOVER") == b"OK"
            until(lambda: first("ROLE")[0] == b"master", 20, "it is the primary again")
            writer.wait_for_writes()
        assert len(writer.written) > 400
        until(lambda: is_agreed(second), 20, "all nodes agree")


@pytest.mark.slow
def test_messages_reach_subscribers_at_other_nodes(tmp_path: Path) -> None:
    with nodes(tmp_path, [OURS, OURS]) as (one, other):
        one("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        one("CLUSTER", "MEET", HOST, other.port)
        settle([one, other])
        listener = redis.Redis(HOST, other.port).pubsub(ignore_subscribe_messages=True)
        listener.subscribe("news")
        listener.get_message(timeout=5)
        one("PUBLISH", "news", "hello")
        found: list[Any] = []
        until(lambda: found.append(listener.get_message(timeout=0.1)) or found[-1], 10)
        assert found[-1]["data"] == b"hello"
        listener.close()


@pytest.mark.slow
def test_a_bus_with_tls_and_replicas_without(tmp_path: Path) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    authority.issue_cert(HOST).private_key_and_cert_chain_pem.write_to_path(tmp_path / "node.pem")
    lines = [
        "tls-cluster yes",
        "tls-auth-clients no",
        f"tls-ca-cert-file {tmp_path}/ca.pem",
        f"tls-cert-file {tmp_path}/node.pem",
        f"tls-key-file {tmp_path}/node.pem",
    ]
    with contextlib.ExitStack() as stack:
        ports = [free_cluster_port(), free_cluster_port()]
        one, other = (
            stack.enter_context(nodes(tmp_path / str(port), [OURS], *lines, f"tls-port {port}"))[0]
            for port in ports
        )
        one("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        one("CLUSTER", "MEET", HOST, ports[1])
        settle([one, other])
        one("SET", "a", 1)
        assert one("MIGRATE", HOST, other.port, "a", 0, 500).startswith(b"IOERR"), "no TLS there"
        assert b"replied with error: MOVED" in one("MIGRATE", HOST, ports[1], "a", 0, 20_000)
        other("CLUSTER", "REPLICATE", one("CLUSTER", "MYID"))
        until(lambda: other.info("replication")["master_link_status"] == "up", 20)
        files = {"--cacert": "ca.pem", "--cert": "node.pem", "--key": "node.pem"}
        login = [word for name, file in files.items() for word in (name, f"{tmp_path}/{file}")]
        doctor = ["cluster", "doctor", f"{HOST}:{ports[1]}", "--tls", *login]
        until(lambda: main(doctor, "pyredis") == 0, 20, "both nodes can be asked")
        assert main(["cluster", "doctor", f"{HOST}:{one.port}"], "pyredis") == 0
        assert other("CLUSTER", "SLOTS")[0][2][1] == one.port
        until(lambda: one.info("clients")["cluster_connections"] == "2", 20)
        assert "restart the node" in str(one("CONFIG", "SET", "tls-cluster", "no"))
        stranger = ssl.create_default_context(cafile=tmp_path / "ca.pem")
        with (
            socket.create_connection((HOST, ports[0] + BUS_PORT_OFFSET), 20) as plain,
            contextlib.suppress(ssl.SSLError, ConnectionError),
            stranger.wrap_socket(plain, server_hostname=HOST) as link,
        ):
            assert link.recv(1) == b"", "without a certificate the link ends"


def test_only_a_bus_without_tls_beyond_loopback_is_exposed() -> None:
    for host, tls in ("0.0.0.0", False), ("0.0.0.0", True), (HOST, False):
        with socket.socket() as sock:  # it never listens
            sock.bind((host, 0))
            assert is_exposed(Listener(sock, tls=tls)) == (host != HOST and not tls)


@pytest.mark.slow
def test_all_nodes_resume_after_a_restart(tmp_path: Path) -> None:
    with nodes(tmp_path, [OURS, OURS], "save 900 1") as (one, other):
        one("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        one("CLUSTER", "MEET", HOST, other.port)
        settle([one, other])
        other("CLUSTER", "REPLICATE", one("CLUSTER", "MYID"))
        until(lambda: other.info("replication")["master_link_status"] == "up", 20)
        one("SET", "a", 1)
        until(lambda: other("DBSIZE") == 1, 20)
        assert (other.stop(), one.stop()) == (0, 0)
        one.start()
        other.start()
        until(lambda: is_served(one), 20)
        until(lambda: other.info("replication")["master_link_status"] == "up", 20)
        assert one("GET", "a") == b"1"
        assert one("CLUSTER", "GETKEYSINSLOT", SLOT, 5) == [b"a"]
        assert one.info("stats")["sync_full"] == "0"  # the replica has resynchronized partially


def names_in(folder: Path) -> list[str]:
    """Return the names of the files in a folder, except that of the lock file on Windows."""
    return [name for name in os.listdir(folder) if not name.endswith(".lock")]


def test_nodes_conf_is_locked_by_one_process(tmp_path: Path) -> None:
    path = tmp_path / "nodes.conf"
    one, other = NodesFile(str(path)), NodesFile(str(path))
    assert one.open() == ""
    one.write("a\n")
    with pytest.raises(InUseError):
        other.open()
    assert path.read_text() == "a\n"
    assert names_in(tmp_path) == ["nodes.conf"]
    one.close()
    assert other.open() == "a\n"
    other.close()


@pytest.mark.parametrize("is_synced", [False, True])
def test_a_mounted_nodes_conf_is_written_in_place(
    is_synced: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*paths: str) -> None:
        raise OSError(errno.EBUSY, "Device or resource busy")

    monkeypatch.setattr(files, "rename", refuse)
    path = tmp_path / "nodes.conf"
    file = NodesFile(str(path))
    file.open()
    for text in ("a\n", "long" * 5000, "b\n"):
        file.write(text, is_synced=is_synced)
        assert path.read_text().strip() == text.strip()
    assert names_in(tmp_path) == ["nodes.conf"]
    with pytest.raises(InUseError):
        NodesFile(str(path)).open()
    file.close()


@pytest.mark.unix("file modes")
def test_nodes_conf_keeps_its_symbolic_link_and_its_mode(tmp_path: Path) -> None:
    real, link = tmp_path / "volume.conf", tmp_path / "nodes.conf"
    real.touch(0o600)
    link.symlink_to(real)
    file = NodesFile(str(link))
    file.open()
    file.write("a\n")
    file.close()
    assert (real.read_text(), real.stat().st_mode & 0o777) == ("a\n", 0o600)


@pytest.mark.parametrize("is_synced", [False, True])
def test_a_durable_nodes_conf_is_synced_before_and_after_its_rename(
    is_synced: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "nodes.conf"
    file = NodesFile(str(path))
    file.open()
    file.write("the old text\n")
    syncs: list[tuple[str, str]] = []
    monkeypatch.setattr(files, "sync", lambda _: syncs.append(("file", path.read_text())))
    monkeypatch.setattr(
        files, "sync_directory", lambda _: syncs.append(("directory", path.read_text()))
    )
    file.write("new\n", is_synced=is_synced)
    file.close()
    assert syncs == ([("file", "the old text\n"), ("directory", "new\n")] if is_synced else [])
    assert path.read_text() == "new\n"


def test_a_temporary_file_left_by_a_crash_is_reused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = NodesFile(str(tmp_path / "nodes.conf"))
    file.open()

    def crash(*paths: str) -> None:
        raise OSError

    with monkeypatch.context() as patch:
        patch.setattr(os, "getpid", lambda: 1)
        patch.setattr(files, "rename", crash)
        patch.setattr(os, "unlink", crash)
        with pytest.raises(OSError):
            file.write("a longer text\n")
    assert len(names_in(tmp_path)) == 2
    file.write("a\n")
    assert names_in(tmp_path) == ["nodes.conf"]
    assert Path(file.path).read_text() == "a\n"
    file.close()


def test_a_node_that_cannot_write_nodes_conf_logs_it_and_continues(tmp_path: Path) -> None:
    with nodes(tmp_path, [OURS], "ha-extensions full-disk") as (node,):
        path = node.folder / "nodes.conf"
        path.unlink()
        path.mkdir()
        (path / "x").touch()  # nothing can be renamed to this
        assert node("CLUSTER", "ADDSLOTS", 1) == b"OK"
        until(lambda: "configuration file cannot be written" in node.read_log(), 20)
        assert node("CLUSTER", "SLOTS")[0][:2] == [1, 1]


@pytest.mark.slow
def test_our_cli_follows_moved_and_ask(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    with nodes(tmp_path, [OURS, OURS]) as (one, other):
        one("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        one("CLUSTER", "MEET", HOST, other.port)
        settle([one, other])
        other("CLUSTER", "SETSLOT", SLOT, "IMPORTING", my_id(one))
        one("CLUSTER", "SETSLOT", SLOT, "MIGRATING", my_id(other))
        main(["cli", "-c", "--no-raw", "-p", str(other.port), "SET", "a", "1"], "pyredis")
        redirect = f"-> Redirected to slot [{SLOT}] located at {HOST}"
        assert capfd.readouterr().out == f"{redirect}:{one.port}\n{redirect}:{other.port}\nOK\n"
        assert other("DBSIZE") == 1
