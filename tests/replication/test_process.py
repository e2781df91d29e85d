"""Replication between real processes: pyredis and redis-server, each in both roles.

For a longer run: python -m tests.soak real-scenarios --mixed --kind replication
"""

import itertools
import random
import re
import socket
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
import trustme

from pyredis import local
from pyredis.base.interfaces.machine import Address
from pyredis.server.net.connection import Connection, enable_nagle
from tests.replication.servers import HOST, Load, Server, Servers, wait_until
from tests.support import free_port, new_node

pytestmark = pytest.mark.needs("redis-server")

DIRECTIONS = [("ours", "real"), ("real", "ours")]
PAIRS = pytest.mark.parametrize("kinds", DIRECTIONS, ids=lambda kinds: " from ".join(kinds[::-1]))


@pytest.fixture(scope="module")
def shared() -> Iterator[Servers]:
    """One server of each kind, shared by the tests that leave them usable."""
    servers = Servers()
    servers.start("ours")
    servers.start("real")
    yield servers
    servers.close()


@pytest.fixture
def servers() -> Iterator[Servers]:
    """Servers that a test may kill or reconfigure."""
    servers = Servers()
    yield servers
    servers.close()


@pytest.fixture
def pair(shared: Servers, kinds: tuple[str, str]) -> tuple[Server, Server]:
    """A redis-server and a pyredis, empty and not replicating; the first is to be the primary."""
    by_kind = {each.kind: each for each in shared.servers}
    for each in shared.servers:
        each("REPLICAOF", "NO", "ONE")
        each("FLUSHALL")
        each("FUNCTION", "FLUSH")
        each("CONFIG", "SET", "repl-diskless-sync", "yes", "repl-diskless-load", "disabled")
        each("CONFIG", "SET", "repl-ping-replica-period", 10)
        each("CONFIG", "RESETSTAT")
    return by_kind[kinds[0]], by_kind[kinds[1]]


def full_and_partial(*servers: Server) -> tuple[int, int]:
    """Return the numbers of full and partial syncs that these servers have served."""
    stats = [each.info("stats") for each in servers]
    return (
        sum(int(each["sync_full"]) for each in stats),
        sum(int(each["sync_partial_ok"]) for each in stats),
    )


@PAIRS
@pytest.mark.parametrize("send", ["yes", "no"])
@pytest.mark.parametrize("load", ["disabled", "swapdb"])
def test_full_sync_transfers_all_data(
    pair: tuple[Server, Server], shared: Servers, send: str, load: str
) -> None:
    primary, replica = pair
    primary("CONFIG", "SET", "repl-diskless-sync", send)
    replica("CONFIG", "SET", "repl-diskless-load", load)
    Load(primary).some(400)
    replica("SET", "old", "1")
    replica.follow(primary)
    shared.wait_in_sync(primary, replica)
    assert replica("EXISTS", "old") == 0


@PAIRS
def test_replica_converges_after_link_losses_under_load(
    pair: tuple[Server, Server], shared: Servers
) -> None:
    primary, replica = pair
    replica.follow(primary)
    shared.wait_links(replica)
    load = Load(primary)
    for turn in range(2):
        load.run(0.4)
        if turn % 2:
            primary("CLIENT", "KILL", "TYPE", "replica")
        else:
            replica("CLIENT", "KILL", "TYPE", "master")
    load.run(0.3)
    shared.wait_in_sync(primary, replica)
    full, partly = full_and_partial(primary)
    assert full <= 1, "no full sync if they already share a history"
    assert full + partly >= 2


@PAIRS
def test_replica_survives_transfers_interrupted_at_random_points(
    pair: tuple[Server, Server], shared: Servers
) -> None:
    primary, replica = pair
    for number in range(30):
        primary("SET", f"big{number}", random.Random(number).randbytes(30_000))
    replica("SET", "old", "1")
    old = replica.digest()
    proxy = shared.proxy(primary, cut_after=random.Random(5).randrange(200, 900_000))
    replica.follow(proxy)
    wait_until(lambda: proxy.has_cut)
    if replica.kind == "ours":
        wait_until(lambda: "LOADING" not in str(replica("GET", "old")))
        assert replica.digest() == old or replica.link_up, (
            "the replica has either the old data or the new"
        )
    shared.wait_in_sync(primary, replica)
    replica("REPLICAOF", "NO", "ONE")


@PAIRS
def test_promotion_and_failback_use_partial_resyncs(
    pair: tuple[Server, Server], shared: Servers
) -> None:
    primary, replica = pair
    # A PING or an expiry that the promoted replica misses would make the two histories diverge.
    for each in pair:
        each("CONFIG", "SET", "repl-ping-replica-period", 3600)
    replica.follow(primary)
    Load(primary, expires=False).some(100)
    shared.wait_in_sync(primary, replica)
    replica("REPLICAOF", "NO", "ONE")
    Load(replica, 2, expires=False).some(100)
    primary.follow(replica)
    shared.wait_in_sync(replica, primary)
    primary("REPLICAOF", "NO", "ONE")
    Load(primary, 3, expires=False).some(100)
    replica.follow(primary)
    shared.wait_in_sync(primary, replica)
    full, partly = full_and_partial(primary, replica)
    assert full <= 1
    assert full + partly == 3


@PAIRS
def test_failover_swaps_the_roles(pair: tuple[Server, Server], shared: Servers) -> None:
    primary, replica = pair
    replica.follow(primary)
    Load(primary).some(100)
    shared.wait_in_sync(primary, replica)
    assert primary("FAILOVER", "TO", HOST, replica.port, "TIMEOUT", 10_000) == b"OK"
    wait_until(
        lambda: primary.info()["role"] == "slave" and primary.link_up, 15, shared.describe_logs
    )
    assert replica.info()["role"] == "master"
    assert primary.info()["master_failover_state"] == "no-failover"
    Load(replica, 2).some(100)
    shared.wait_in_sync(replica, primary)
    full, partly = full_and_partial(primary, replica)
    assert full <= 1
    assert full + partly == 2


@PAIRS
def test_wait_returns_as_soon_as_the_replica_acknowledges(
    pair: tuple[Server, Server], shared: Servers
) -> None:
    primary, replica = pair
    replica.follow(primary)
    shared.wait_in_sync(primary, replica)
    # If each WAIT took until the acknowledgement that comes once a second, the test would time out.
    for number in range(300):
        primary("SET", "a", number)
        assert primary("WAIT", 1, 5000) == 1
    with replica.paused():
        primary("SET", "a", 1)
        assert primary("WAIT", 1, 100) == 0


@PAIRS
def test_only_the_primary_expires_keys(pair: tuple[Server, Server], shared: Servers) -> None:
    primary, replica = pair
    replica.follow(primary)
    shared.wait_in_sync(primary, replica)
    primary("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    primary("SET", "a", "1", "PX", 50)
    wait_until(lambda: primary("WAIT", 1, 1000) == 1)
    wait_until(lambda: replica("GET", "a") is None)
    assert replica("DBSIZE") == 1
    primary("DEBUG", "SET-ACTIVE-EXPIRE", 1)
    wait_until(lambda: replica("DBSIZE") == 0)
    shared.wait_in_sync(primary, replica)


@PAIRS
def test_primary_can_be_changed_during_a_full_sync(
    pair: tuple[Server, Server], shared: Servers
) -> None:
    primary, replica = pair
    Load(primary).some(200)
    for _ in range(5):
        replica("REPLICAOF", HOST, 1)
        replica.follow(primary)
    replica("REPLICAOF", "localhost", primary.port)
    shared.wait_in_sync(primary, replica)


INFO_VARIES = {
    *("master_replid", "master_replid2", "master_port", "slave0", "master_repl_offset"),
    *("second_repl_offset", "repl_backlog_first_byte_offset", "repl_backlog_histlen"),
    *("slave_repl_offset", "slave_read_repl_offset", "master_last_io_seconds_ago"),
}
INFO_SINCE_8 = {  # the installed Redis may lack these; tests/compat/behavior/ compares them
    *("replica_full_sync_buffer_size", "replica_full_sync_buffer_peak", "master_client_io_thread"),
    *("master_current_sync_attempts", "master_total_sync_attempts"),
    *("master_link_up_since_seconds", "total_disconnect_time_sec"),
}


def comparable(server: Server) -> dict[str, str]:
    """Return INFO replication without the fields that necessarily differ."""
    info = {name: value for name, value in server.info().items() if name not in INFO_SINCE_8}
    info.pop("data_position", None)  # Redis has no such field.
    if "slave0" in info:
        info["slave0 fields"] = " ".join(
            each.partition("=")[0] for each in info["slave0"].split(",")
        )
        assert f"ip={HOST}" in info["slave0"]
        assert "state=online" in info["slave0"]
    order = " ".join(info)
    return {name: value for name, value in info.items() if name not in INFO_VARIES} | {
        "order": order
    }


def test_info_replication_matches_redis_field_by_field(shared: Servers) -> None:
    """Compare the two servers in the same role, with each as the replica of the other."""
    seen: dict[tuple[str, str], dict[str, str]] = {}
    ours, real = shared.servers
    for primary, replica in ((ours, real), (real, ours)):
        for each in shared.servers:
            each("REPLICAOF", "NO", "ONE")
            each("CONFIG", "SET", "min-replicas-to-write", "0")
        primary("CONFIG", "SET", "min-replicas-to-write", "1")
        replica.follow(primary)
        shared.wait_in_sync(primary, replica)
        seen["primary", primary.kind] = comparable(primary)
        seen["replica", replica.kind] = comparable(replica)
        replica("REPLICAOF", HOST, 1)
        wait_until(lambda: primary.info()["connected_slaves"] == "0", 10, shared.describe_logs)  # noqa: B023
        seen["orphan", replica.kind] = comparable(replica)
        seen["alone", primary.kind] = comparable(primary)
        primary("CONFIG", "SET", "min-replicas-to-write", "0")
        replica("REPLICAOF", "NO", "ONE")
    for part in ("primary", "replica", "orphan", "alone"):
        assert seen[part, "ours"] == seen[part, "real"], part


@PAIRS
def test_client_list_and_role_match_redis(pair: tuple[Server, Server], shared: Servers) -> None:
    primary, replica = pair
    replica.follow(primary)
    shared.wait_in_sync(primary, replica)
    role, own = primary("ROLE"), replica("ROLE")
    assert role[0] == b"master"
    assert role[2][0][:2] == [HOST.encode(), b"%d" % replica.port]
    assert own[:4] == [b"slave", HOST.encode(), primary.port, b"connected"]
    assert b" flags=S " in primary("CLIENT", "LIST", "TYPE", "replica")
    line = replica("CLIENT", "LIST", "TYPE", "master")
    assert b" flags=M " in line
    assert re.search(rb" addr=127.0.0.1:%d laddr=127.0.0.1:\d+ fd=\d+ " % primary.port, line)


# Tools that act as temporary replicas


def same_data(one: Server, other: Server) -> bool:
    return one.digest() == other.digest()


def cli(server: Server, *words: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(
        ["redis-cli", "-p", str(server.port), *words], capture_output=True, timeout=20, check=False
    )


def test_redis_cli_takes_a_snapshot(servers: Servers, tmp_path: Path) -> None:
    ours = servers.start("ours")
    Load(ours).some(200)
    code = "#!lua name=lib\nredis.register_function('f', function() return 1 end)"
    ours("FUNCTION", "LOAD", "REPLACE", code)
    for number, sends in enumerate(("yes", "no")):
        ours("CONFIG", "SET", "repl-diskless-sync", sends)
        folder = tmp_path / str(number)
        folder.mkdir()
        assert cli(ours, "--rdb", str(folder / "dump.rdb")).returncode == 0
        reader = Server("real", folder=folder)
        servers.servers.append(reader)
        assert reader("FUNCTION", "LIST") == ours("FUNCTION", "LIST")
        # Keys of the workload that have a TTL expire within half a second.
        wait_until(partial(same_data, ours, reader))
        assert cli(ours, "--functions-rdb", str(folder / "functions.rdb")).returncode == 0
        file = (folder / "functions.rdb").read_bytes()
        assert b"register_function" in file
        assert len(file) < 1000


def test_redis_cli_receives_the_replication_stream(servers: Servers) -> None:
    ours = servers.start("ours")
    ours("SET", "before", "1")
    process = subprocess.Popen(
        ["redis-cli", "-p", str(ours.port), "--replica"],
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    )
    try:
        wait_until(lambda: "state=online" in ours.info().get("slave0", ""))
        ours("SET", "heard", "1")
        assert process.stdout is not None
        while b"heard" not in (line := process.stdout.readline()):
            assert line
    finally:
        process.kill()
        process.communicate()


# Servers that are killed or reconfigured


@PAIRS
def test_replication_recovers_from_sigkill_and_sigstop(
    servers: Servers, kinds: tuple[str, str]
) -> None:
    # A PING or an expiry between SAVE and the kill would put the replica ahead of the file.
    settings = "--save", "3600 1", "--repl-ping-replica-period", "3600"
    primary, replica = (servers.start(kind, *settings) for kind in kinds)
    replica.follow(primary)
    load = Load(primary, expires=False)
    load.some(200)
    servers.wait_in_sync(primary, replica)
    with replica.paused():
        load.some(200)
    replica.kill()
    load.some(100)
    replica.start("--replicaof", f"{HOST} {primary.port}")
    servers.wait_in_sync(primary, replica)
    primary("SAVE")
    primary.kill()
    primary.start()
    load.some(100)
    servers.wait_in_sync(primary, replica)
    assert full_and_partial(primary) == (0, 1), "the RDB file holds the replication ID and offset"


def test_chain_of_pyredis_and_redis_nodes_converges(servers: Servers) -> None:
    nodes = [servers.start(kind) for kind in ("ours", "real", "ours", "real")]
    for above, below in itertools.pairwise(nodes):
        below.follow(above)
        servers.wait_links(below)
    load = Load(nodes[0])
    load.some(300)
    nodes[0]("CLIENT", "KILL", "TYPE", "replica")
    load.some(100)
    servers.wait_in_sync(nodes[0], *nodes[1:])
    assert full_and_partial(*nodes) == (3, 1)
    nodes[0].kill()
    nodes[1]("REPLICAOF", "NO", "ONE")
    Load(nodes[1], 2).some(100)
    servers.wait_in_sync(nodes[1], *nodes[2:])
    assert full_and_partial(*nodes[1:])[0] == 2


@PAIRS
def test_stream_is_buffered_on_the_primary_while_a_snapshot_loads(
    servers: Servers, kinds: tuple[str, str]
) -> None:
    primary = servers.start(kinds[0], "--client-output-buffer-limit", "replica 0 0 0")
    replica = servers.start("ours", "--loading-process-events-interval-bytes", "4096")
    primary("CONFIG", "SET", "repl-diskless-sync", "no")
    Load(primary, expires=False).some(2000)
    replica("CONFIG", "SET", "key-load-delay", "5000")
    replica.follow(primary)
    wait_until(lambda: replica.info("persistence")["loading"] == "1", 10, servers.describe_logs)
    for _ in range(60):
        primary("SET", "big", b"x" * 500_000)
    waiting = re.search(rb" omem=(\d+)", primary("CLIENT", "LIST", "TYPE", "replica"))
    assert waiting is not None
    assert int(waiting[1]) > 10_000_000, (
        "only the kernel buffers and one read have left the primary"
    )
    assert replica.info("persistence")["loading"] == "1"
    replica("CONFIG", "SET", "key-load-delay", "0")
    servers.wait_in_sync(primary, replica)
    assert full_and_partial(primary) == (1, 0)


@PAIRS
def test_replication_works_with_passwords(servers: Servers, kinds: tuple[str, str]) -> None:
    primary, replica = (servers.start(kind) for kind in kinds)
    primary("ACL", "SETUSER", "follower", "on", ">secret", "+psync", "+replconf", "+ping")
    primary("ACL", "SETUSER", "default", "off")
    replica.follow(primary)
    wait_until(lambda: "NOAUTH" in replica.read_log())
    assert not replica.link_up
    replica("CONFIG", "SET", "masteruser", "follower", "masterauth", "wrong")
    wait_until(lambda: "Unable to AUTH to MASTER" in replica.read_log())
    assert not replica.link_up
    replica("CONFIG", "SET", "masterauth", "secret")
    servers.wait_links(replica)


@PAIRS
def test_replication_works_over_tls(
    servers: Servers, kinds: tuple[str, str], tmp_path: Path
) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    certificate = authority.issue_cert("node.example", HOST)
    certificate.private_key_and_cert_chain_pem.write_to_path(tmp_path / "cert.pem")
    options = (
        *("--tls-ca-cert-file", str(tmp_path / "ca.pem"), "--tls-replication", "yes"),
        *("--tls-cert-file", str(tmp_path / "cert.pem")),
        *("--tls-key-file", str(tmp_path / "cert.pem")),
    )
    ports = [free_port(), free_port()]
    primary, replica = (
        servers.start(kind, *options, "--tls-port", str(port))
        for kind, port in zip(kinds, ports, strict=True)
    )
    Load(primary).some(100)
    replica("REPLICAOF", HOST, ports[0])
    servers.wait_links(replica)
    Load(primary).some(100)
    servers.wait_in_sync(primary, replica)
    assert f"port={ports[1]}" in primary.info()["slave0"]


def test_output_to_a_replica_is_coalesced() -> None:
    with socket.create_server((HOST, 0)) as listener:
        sock = socket.create_connection(listener.getsockname())
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        engine = new_node()[0].engine
        session = engine.connect(Address(f"{HOST}:1", f"{HOST}:2"))
        session.connection = Connection(sock, session)
        enable_nagle(session)
        assert not sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
        sock.close()


@pytest.mark.parametrize("extensions", ["", "all"])
def test_the_startup_guard_lets_an_empty_group_serve_after_a_full_stop(extensions: str) -> None:
    """The replica returns from its AOF without a replication ID, as one with keys would."""
    lines = ["startup-guard yes", "appendonly yes", "min-replicas-to-write 1"]
    with local.LocalSentinelGroup(
        [local.PYREDIS] * 2, [local.PYREDIS_SENTINEL], down_after_ms=30_000, directives=lines
    ) as group:
        if extensions:
            group.sentinels[0].call("SENTINEL", "CONFIG", "SET", "ha-extensions", extensions)
        for each in reversed(group.members):
            each.stop()
        for each in group.members:
            each.start()
        group.wait_until_stable()
        primary = group.primary()
        wait_until(lambda: primary.info()["min_slaves_good_slaves"] == "1", 20)
        primary.call("SET", "k", 1)
