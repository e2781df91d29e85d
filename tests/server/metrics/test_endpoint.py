"""The metrics port of real processes: HTTP, names, and the record of failovers."""

import socket
import subprocess
import sys
import urllib.error
from collections.abc import Iterator
from contextlib import ExitStack
from http import HTTPStatus
from types import SimpleNamespace

import pytest

from pyredis import local
from pyredis.protocol.client.blocking import ResponseError
from pyredis.server.metrics.endpoint import MAX_CONNECTIONS, MetricsEndpoint, exposition
from pyredis.server.metrics.samples import Sample
from tests.server.metrics.conftest import (
    Scrape,
    http_get,
    listening,
    metered,
    metrics_port,
    scrape,
    sentinel_group,
)


@pytest.fixture(scope="module")
def server() -> Iterator[local.Member]:
    with local.Member(metered(local.PYREDIS)) as server:
        yield server


def test_commands_are_counted(server: local.Member) -> None:
    server.call("CONFIG", "RESETSTAT")  # Without /proc, the wait for the start has sent INFO.
    server.call("SET", "a", "1", "EX", 100)
    server.call("MGET", "a", "b", "c")
    with pytest.raises(ResponseError):
        server.call("LPOP", "a")
    found = scrape(server)
    assert found.value("redis_keyspace_hits_total") == 1
    assert found.value("redis_keyspace_misses_total") == 2
    assert found.value("redis_db_keys_expiring", db="db0") == 1
    assert found.value("redis_commands_failed_calls_total", cmd="lpop") == 1
    assert found.value("redis_errors_total", err="WRONGTYPE") == 1
    assert found.value("redis_commands_total", cmd="info") is None  # a scrape is no command


def test_other_requests_get_an_error(server: local.Member) -> None:
    with pytest.raises(urllib.error.HTTPError, match="404") as error:
        http_get(metrics_port(server), "/")
    error.value.close()
    for request, response in (
        (b"PING\r\n\r\n", b"HTTP/1.1 400"),
        (b"POST /metrics HTTP/1.1\r\n\r\n", b"HTTP/1.1 501"),
        (b"x" * 16385, b""),
    ):
        with socket.create_connection((local.HOST, metrics_port(server)), 20) as connection:
            connection.sendall(request)
            assert connection.recv(12) == response


def test_idle_connections_do_not_lock_out_a_scrape(server: local.Member) -> None:
    with ExitStack() as stack:
        idle = [
            stack.enter_context(socket.create_connection((local.HOST, metrics_port(server)), 5))
            for _ in range(MAX_CONNECTIONS)
        ]
        assert scrape(server).value("redis_up") == 1
        assert idle[0].recv(1) == b""


def test_protected_mode_refuses_other_hosts() -> None:
    endpoint = MetricsEndpoint.__new__(MetricsEndpoint)
    endpoint._is_local = False
    user = SimpleNamespace(nopass=True)
    endpoint.server = SimpleNamespace(  # type: ignore[assignment]
        config=SimpleNamespace(protected_mode=True),
        node=SimpleNamespace(acl=SimpleNamespace(default=user)),
    )
    assert endpoint.respond(b"GET / HTTP/1.1", "10.0.0.2")[0] is HTTPStatus.FORBIDDEN
    named = b"GET / HTTP/1.1\r\nHost: redis.example:9121\r\n\r\n"
    assert endpoint.respond(named, "127.0.0.1")[0] is HTTPStatus.FORBIDDEN
    user.nopass = False
    assert endpoint.respond(named, "10.0.0.2")[0] is HTTPStatus.NOT_FOUND


def test_a_web_site_cannot_read_a_local_port(server: local.Member) -> None:
    own = "localhost:1", "127.0.0.1", "[::1]:1", "redis-1:1", "host.docker.internal:1"
    foreign = "evil.example:1", "localhost.evil.example", "127.0.0.1.example", "example.:1"
    with server.connect() as client:
        client.call("CONFIG", "SET", "protected-mode", "no")  # the address alone keeps it local
    for host in own + foreign:
        with socket.create_connection((local.HOST, metrics_port(server)), 20) as connection:
            connection.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
            assert connection.recv(12) == (b"HTTP/1.1 404" if host in own else b"HTTP/1.1 403")


def test_labels_may_contain_any_bytes() -> None:
    text = exposition([Sample("x", "", 1, {"name": 'a"\n\udcff'})])
    assert text.endswith(b'x{name="a\\"\\n\\\\xff"} 1.0\n')


@pytest.mark.slow
def test_taken_port_stops_the_start_and_leaves_the_data(server: local.Member) -> None:
    other = local.LocalServer("--metrics-port", str(metrics_port(server)))
    (other.folder / "dump.rdb").write_bytes(b"not read, and not overwritten")
    with pytest.raises(local.StartError, match=r"port \d+ \(metrics\), aborting"):
        other.start()
    assert (other.folder / "dump.rdb").read_bytes() == b"not read, and not overwritten"
    assert "Traceback" not in other.read_log()
    other.close()


@pytest.mark.slow
def test_missing_library_is_named() -> None:
    code = "import sys; sys.modules['prometheus_client'] = None; import pyredis.__main__ as m; "
    program = (sys.executable, "-c", code + "sys.exit(m.main(sys.argv[1:]))")
    with (
        pytest.raises(local.StartError, match="pip install prometheus-client"),
        local.LocalServer("--metrics-port", str(local.free_port()), program=program),
    ):
        pass


@pytest.mark.slow
def test_port_is_free_while_a_child_outlives_the_server() -> None:
    with local.Member(metered(local.PYREDIS)) as server:
        server.call("CONFIG", "SET", "rdb-key-save-delay", 2_000_000)
        server.call("SET", "a", "1")
        server.call("BGSAVE")
        local.wait_until(lambda: list(server.folder.glob("temp-*")))
        server.popen.kill()
        server.wait()
        server.start()
        assert scrape(server).value("redis_up") == 1


@pytest.mark.slow
def test_sentinels_report_failovers_and_a_lost_quorum() -> None:
    with sentinel_group() as group:
        first, *others = group.sentinels
        assert scrape(first).value("pyredis_failovers_total") == 0
        old = group.primary()
        old.kill()
        new = group.wait_for_failover(old)
        group.wait_until_stable()  # The leader counts a failover when it has ended.
        servers = {"old_primary": old.node.endpoint, "new_primary": new.node.endpoint}
        found = [scrape(each) for each in group.sentinels]
        assert [each.value("pyredis_last_failover_info", **servers) for each in found] == [1] * 3
        witnesses = [
            each
            for each in found
            if each.value("pyredis_last_failover_info", reason="no_valid_reply")
        ]
        assert len(witnesses) >= 2  # the quorum; the third may learn of it before its own timeout
        for each in witnesses:
            assert 1 <= (each.value("pyredis_last_failover_duration_seconds") or 0) < 60

        first.call("SENTINEL", "FAILOVER", local.GROUP_NAME)
        group.wait_for_failover(new)
        local.wait_until(lambda: "failover-state" not in group.primary_state(first))
        assert scrape(first).value("pyredis_failovers_total") == 2
        assert scrape(first).value("pyredis_last_failover_info", reason="forced") == 1

        assert scrape(first).value("redis_sentinel_master_ckquorum_status") == 1
        for each in others:
            each.kill()
        local.wait_until(lambda: scrape(first).value("redis_sentinel_master_ckquorum_status") == 0)
        assert scrape(first).value("redis_sentinel_master_ok_sentinels") == 1


@pytest.mark.slow
def test_promoted_cluster_node_reports_the_failover() -> None:
    shards = [[metered(local.PYREDIS), metered(local.PYREDIS)], [local.PYREDIS], [local.PYREDIS]]
    with local.LocalCluster(shards) as cluster:  # type: ignore[arg-type]
        shard = cluster.shards[0]
        old, new = shard.primary, shard.replica
        shard.fail_over()
        found = scrape(new)
        servers = {"old_primary": old.node.endpoint, "new_primary": new.node.endpoint}
        assert found.value("pyredis_last_failover_info", reason="no_valid_reply", **servers) == 1
        assert 1 <= (found.value("pyredis_last_failover_duration_seconds") or 0) < 60
        shard.restore()
        cluster.wait_until_stable()
        old.call("CLUSTER", "FAILOVER")
        local.wait_until(lambda: scrape(old).value("pyredis_last_failover_info", reason="manual"))
        assert scrape(old).value("pyredis_failovers_total") == 1


@pytest.mark.needs("prometheus-redis-exporter")
def test_names_labels_and_values_are_those_of_the_exporter() -> None:
    port = local.free_port()
    command = ["prometheus-redis-exporter", "-web.listen-address", f"{local.HOST}:{port}"]
    command += ["-redis.addr", "", "-include-system-metrics"]
    with (
        sentinel_group("appendonly yes", "maxmemory 50mb") as group,
        local.LocalCluster([[metered(local.PYREDIS)]]) as cluster,
        listening(command, port),
    ):
        group.primary().call("SET", "a", "1", "EX", 1000)
        group.primary().call("MGET", "a", "b")
        for member in (*group.servers[:2], group.sentinels[0], *cluster.members):
            path = f"/scrape?target={member.node.endpoint}"
            Scrape(port, path)  # its own commands appear from the second scrape on
            before, theirs, after = scrape(member), Scrape(port, path), scrape(member)
            own: tuple[str, ...] = ("redis_exporter_", "redis_target_", "redis_last_key_groups")
            own += ("redis_db_keys_cached",)  # it mistakes subexpiry for a field of KeyDB
            if member.node.is_sentinel:
                own += ("redis_db_keys",)  # it reports empty databases
            keys = [key for key in theirs if not key[0].startswith(own)]
            assert " ".join({key[0] for key in keys if key not in after}) == ""
            # Sizes and averages can go up and down again between the three scrapes.
            varying = (
                "mem",
                "allocator",
                "latency",
                "client",
                "_lag_",
                "_ago",
                "ttl",
                "start_time",
            )
            compared = [
                key for key in keys if key in before and not any(w in key[0] for w in varying)
            ]
            assert len(compared) > 40
            for key in compared:
                low, high = sorted((before[key], after[key]))
                assert low - 1e-6 <= theirs[key] <= high + 1e-6, key


@pytest.mark.needs("promtool")
def test_promtool_objects_only_to_the_exporters_names(server: local.Member) -> None:
    server.call("PING")
    text = http_get(metrics_port(server), "/metrics")
    done = subprocess.run(
        ["promtool", "check", "metrics"], input=text, capture_output=True, text=True
    )
    assert "quantile=" in text
    assert not [line for line in done.stderr.splitlines() if "abbreviated units" not in line]


@pytest.mark.slow
def test_a_group_starts_afresh_after_a_reset_or_a_removal() -> None:
    with (
        local.LocalServer("--repl-diskless-sync-delay", "0") as primary,
        local.LocalServer("--replicaof", *map(str, primary.address)) as replica,
        local.Member(metered(local.PYREDIS_SENTINEL)) as sentinel,
        sentinel.connect() as client,
    ):

        def monitor(port: int) -> None:
            client.request("SENTINEL", "REMOVE", "g")
            sentinel.call("SENTINEL", "MONITOR", "g", local.HOST, port, 2)

        monitor(local.free_port())
        sentinel.call("SENTINEL", "SET", "g", "down-after-milliseconds", 100)
        local.wait_until(lambda: "sdown" in sentinel.info()["master0"])
        local.wait_until(lambda: replica.info()["master_link_status"] == "up")
        monitor(primary.port)
        local.wait_until(lambda: client.request("SENTINEL", "FAILOVER", "g") == "OK")
        local.wait_until(lambda: scrape(sentinel).value("pyredis_failovers_total"))
        assert scrape(sentinel).value("pyredis_last_failover_info", reason="forced") == 1
        monitor(replica.port)
        assert scrape(sentinel).value("pyredis_failovers_total") == 0
