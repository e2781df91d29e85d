"""``pyredis doctor`` finds each pitfall, on pyredis and on Redis, and nothing in a sound group."""

from __future__ import annotations

import json
import re
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from pyredis import local
from pyredis.protocol.client.blocking import Client, Target
from pyredis.tools.cli import main
from pyredis.tools.doctor import discovery
from pyredis.tools.doctor.checks import examine
from pyredis.tools.doctor.facts import Deployment, Group, Server
from tests.support import ROOT
from tests.tools.helpers import GB, HEALTHY, SOUND


def node(host: int, role: str) -> Server:
    info = {name: str(value) for name, value in HEALTHY.items()} | {"role": role}
    return Server(f"h{host}:{role}", f"h{host}", info, dict(SOUND))


def sentinel_group() -> Deployment:
    nodes = [node(1, "master"), node(2, "slave"), node(3, "slave")]
    sentinels = [Server(f"h{n}:26379", f"h{n}", {}) for n in (1, 2, 3)]
    return Deployment([Group("g", nodes, sentinels, 3, 2)])


def cluster() -> Deployment:
    groups = [Group(f"s{n}", [node(n, "master"), node(n + 3, "slave")]) for n in range(3)]
    return Deployment(groups, is_cluster=True)


def pitfalls(deployment: Deployment) -> set[str]:
    return {each.pitfall for each in examine(deployment)}


def test_sound_deployments_have_no_findings() -> None:
    assert examine(sentinel_group()) == examine(cluster()) == []


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"appendonly": "no"}, "empty-restart"),
        ({"appendonly": "no", "save": "60 1"}, ""),
        ({"appendonly": "no", "startup-guard": "yes"}, ""),
        ({"min-replicas-max-lag": "0"}, "split-brain"),
        ({"role": "master"}, "split-brain"),
        ({"min-replicas-to-write": "2"}, "split-brain"),
        ({"rdb_last_bgsave_status": "err"}, "empty-restart"),
        ({"master_link_status": "down", "master_sync_in_progress": "0"}, "wrong-address"),
        ({"master_link_status": "down", "master_sync_in_progress": "1"}, ""),
        ({"slave_priority": "0"}, ""),
        ({"tcp-keepalive": "0"}, "client-timeouts"),
        ({"tcp-keepalive": "0", "timeout": "300"}, ""),
        ({"maxmemory": 4 * GB}, "maxmemory"),
        ({"used_memory_rss": GB // 2}, "maxmemory"),
        ({"used_memory_rss": 3 * GB}, "maxmemory"),
        ({"maxmemory": GB}, "maxmemory"),
        ({"maxmemory": GB, "maxmemory_policy": "allkeys-lru"}, ""),
        ({"connected_clients": 801}, "maxclients"),
        ({"total_connections_received": 9000, "uptime_in_seconds": 60}, "eager-retries"),
        ({"total_connections_received": 9000, "uptime_in_seconds": 9000}, ""),
    ],
)
def test_setting_of_one_replica(changes: dict[str, object], expected: str) -> None:
    deployment = sentinel_group()
    for name, value in changes.items():
        deployment.nodes[1].config[name] = deployment.nodes[1].info[name] = str(value)
    assert pitfalls(deployment) == set(expected.split())


@pytest.mark.parametrize(
    ("known", "alive", "quorum", "is_sound"),
    [(0, 0, 0, False), (1, 1, 1, False), (2, 2, 1, False), (3, 3, 3, False), (3, 2, 2, False),
     (4, 4, 2, False), (5, 4, 3, True), (5, 5, 2, True)],
)  # fmt: skip
def test_number_of_sentinels(known: int, alive: int, quorum: int, is_sound: bool) -> None:
    deployment = sentinel_group()
    group = deployment.groups[0]
    group.sentinels = [Server(f"s{n}", f"s{n}", {}) for n in range(alive)]
    group.known_sentinels, group.quorum = known, quorum
    assert pitfalls(deployment) == (set() if is_sound else {"too-few-sentinels"})


@pytest.mark.parametrize(
    ("name", "last_sound", "others"),
    [
        ("maxmemory", 760, {"total_system_memory": 1000, "used_memory": 0, "used_memory_rss": 0}),
        ("used_memory", 900, {"maxmemory": 1000}),
        ("used_memory", 1500 + (100 << 20), {"used_memory_rss": 1000}),
        ("used_memory_rss", 2 * GB, {}),
        ("connected_clients", 800, {}),
        ("rejected_connections", 0, {}),
        ("total_connections_received", 500, {}),
        ("total_connections_received", 600, {"uptime_in_seconds": 60}),
        ("total_connections_received", 600, {"total_commands_processed": 3000}),
        ("min-replicas-to-write", 1, {}),
    ],
)
def test_limit_of_one_number(name: str, last_sound: int, others: dict[str, int]) -> None:
    deployment = sentinel_group()
    replica, counts = deployment.nodes[1], []
    for value in (last_sound, last_sound + 1):
        changes = {field: str(each) for field, each in (others | {name: value}).items()}
        replica.info |= changes
        replica.config |= changes
        counts.append(len(examine(deployment)))
    assert counts == [0, 1]


def test_numbers_that_a_server_does_not_report_cause_no_finding() -> None:
    deployment = sentinel_group()
    for each in deployment.nodes:
        each.info |= {"total_system_memory": "", "maxclients": ""}
    deployment.nodes[0].info["unexpected_error_replies"] = "1"  # they matter only on replicas
    assert examine(deployment) == []
    for each in deployment.nodes:
        each.config["maxclients"] = "150"
    assert examine(deployment) == []
    deployment.nodes[0].config["maxclients"] = "149"
    [finding] = examine(deployment)
    assert finding.seen == "g has 300 clients; without one node it can take 299."


def test_advice_depends_on_how_many_sentinels_are_left() -> None:
    def advice(known: int, alive: int, quorum: int) -> list[str]:
        deployment = sentinel_group()
        group = deployment.groups[0]
        group.sentinels = [Server(f"s{n}", f"s{n}", {}) for n in range(alive)]
        group.known_sentinels, group.quorum = known, quorum
        return [f"{each.risk} {each.cure.split()[0]}" for each in examine(deployment)]

    assert [advice(*each) for each in [(3, 3, 3), (3, 1, 2), (4, 4, 2), (3, 0, 2)]] == [
        ["If one fails together with the primary, there is no failover. Run"],
        ["If the primary fails, there is no failover. Restart"],
        ["They survive no more failures than 3, and two halves have no majority. Run"],
        [],
    ]


def test_full_coverage_matters_in_a_cluster_and_copies_need_two_machines() -> None:
    group, shards = sentinel_group(), cluster()
    for each in (group, shards):
        each.nodes[0].config["cluster-require-full-coverage"] = "no"
    assert (pitfalls(group), pitfalls(shards)) == (set(), {"lost-majority"})
    shards = cluster()
    shards.nodes[1].machine = "h0"
    assert [each.seen for each in examine(shards)] == [
        "All copies of s0 are on h0.",
        "maxmemory on h0 adds up to 6.0G of 4.0G RAM.",
    ]


def test_voters_on_one_machine_and_missing_capacity() -> None:
    group, shards = sentinel_group(), cluster()
    group.sentinels[1].machine = "h1"
    for each in (shards.nodes[0], shards.nodes[2]):
        each.machine, each.info["maxmemory"] = "h0", str(GB + GB // 4)
    assert pitfalls(group) == pitfalls(shards) == {"shared-host"}
    busy = sentinel_group()
    for each in busy.nodes:
        each.info["connected_clients"] = "700"
    assert pitfalls(busy) == {"maxclients"}


def test_sentinels_without_a_replica_to_promote() -> None:
    alone, excluded = sentinel_group(), sentinel_group()
    del alone.groups[0].nodes[1:]
    for each in excluded.nodes:
        each.info["slave_priority"] = "0"
    assert pitfalls(alone) == pitfalls(excluded) == {"wrong-address"}


def test_replica_that_has_skipped_commands() -> None:
    deployment = sentinel_group()
    deployment.nodes[1].info["unexpected_error_replies"] = "1"
    [finding] = examine(deployment)
    assert finding.seen == "Replicated commands have failed on h2:slave."


def test_addresses_are_read_from_the_place_of_the_node() -> None:
    replicas = {"slave0": "ip=127.0.0.1,port=2,state=online", "slave1": "ip=h,port=0,state=online"}
    assert discovery._neighbors(Server("h:1", "10.0.0.1", replicas)) == [("10.0.0.1", 2)]
    outward = discovery._source_address("198.51.100.1") or "::1"
    assert discovery._machine(outward) == discovery._machine("127.0.0.1")


Doctor = Callable[..., set[str]]


@pytest.fixture(params=["pyredis", "redis"])
def programs(request: pytest.FixtureRequest) -> tuple[local.Program, local.Program]:
    if request.param == "pyredis":
        return local.PYREDIS, local.PYREDIS_SENTINEL
    request.getfixturevalue("redis_server")
    return local.REDIS, local.REDIS_SENTINEL


@pytest.fixture
def doctor(capsys: pytest.CaptureFixture[str]) -> Doctor:
    def run(server: local.Process, *options: str, servers: int = 1) -> set[str]:
        status = main(["doctor", server.target.name, "--json", *options])
        report = json.loads(capsys.readouterr().out)
        assert len(report["nodes"] + report["sentinels"]) == servers
        assert status == bool(report["findings"])
        return {each["pitfall"] for each in report["findings"]}

    return run


@pytest.mark.slow
def test_single_server(programs: tuple[local.Program, ...], doctor: Doctor) -> None:
    with (
        local.RealServer("--maxmemory", "50mb", program=programs[0]) as server,
        ExitStack() as stack,
    ):
        before = server.call("CONFIG", "GET", "*"), server.info()["rdb_changes_since_last_save"]
        assert doctor(server) == set()
        assert (server.call("CONFIG", "GET", "*"), "0") == before
        for settings, expected in (
            ({"save": ""}, {"cold-cache"}),
            ({"maxmemory": "0"}, {"maxmemory"}),
            ({"tcp-keepalive": "0"}, {"client-timeouts"}),
            ({"protected-mode": "no"}, set()),  # it listens on loopback only
            ({"bind": "*"}, set()),  # protected mode
            ({"protected-mode": "no", "bind": "*"}, {"open-server"}),
        ):
            old = [server.call("CONFIG", "GET", name) for name in settings]
            server.call("CONFIG", "SET", *(word for pair in settings.items() for word in pair))
            assert doctor(server) == expected
            server.call("CONFIG", "SET", *(word for pair in old for word in pair))
        server.call("ACL", "SETUSER", "admin", "on", ">secret", "+@all", "&*")
        server.call("CONFIG", "SET", "protected-mode", "no", "bind", "*")
        with Client(server.target._replace(user="admin", password="secret")) as admin:
            admin.call("ACL", "SETUSER", "default", "-@dangerous")  # it can still read and write
            assert doctor(server, "--user", "admin", "--pass", "secret") == {"open-server"}
            admin.call("ACL", "SETUSER", "default", "+@all")
            admin.call("CONFIG", "SET", "bind", local.HOST)
        for _ in range(700):
            with server.connect() as client:
                client.call("PING")
        server.call("CONFIG", "SET", "maxclients", 20)
        for _ in range(16):
            stack.enter_context(server.connect()).call("PING")
        assert doctor(server) == {"eager-retries", "maxclients"}


@pytest.mark.slow
def test_sentinel_group_is_found_from_any_member(
    programs: tuple[local.Program, ...], doctor: Doctor
) -> None:
    def secured(program: local.Program, password: str) -> local.Node:
        directives, login = (f"requirepass {password}",), Target(password=password)
        return local.Node(program, local.free_port(), directives=directives, login=login)

    with local.RealSentinelGroup(
        [secured(programs[0], "one") for _ in range(2)],
        [secured(programs[1], "two") for _ in range(2)],
        down_after_ms=5000,
        directives=["masterauth one", "maxmemory 50mb"],
        options=["auth-pass mymaster one"],
    ) as group:
        expected = {"too-few-sentinels", "shared-host", "empty-restart", "split-brain"}
        login = "--pass", "one", "--sentinel-pass", "two"
        for member in (group.servers[1], group.sentinels[0]):
            assert doctor(member, *login, servers=4) == expected

        # The manual's rules suffice. With fewer, the doctor must not claim that no Sentinel exists.
        [rules] = re.findall(r"`(\+info .*?)`", (ROOT / "docs" / "tools.md").read_text("utf-8"))
        for words, servers in (
            (rules.split(), 4),
            (["+@all", "resetchannels"], 2),
            (["-pubsub"], 2),
        ):
            for each in group.servers:
                each.call("ACL", "SETUSER", "doctor", "on", ">one", *words)
            found = doctor(group.servers[1], *login, "--user", "doctor", servers=servers)
            assert ("too-few-sentinels" in found) == (servers == 4)

        options = "--masterauth", "one", "--repl-diskless-sync-delay", "0", "--replicaof"
        with local.RealServer(
            *options, *map(str, group.servers[1].address), program=programs[0]
        ) as chained:
            assert doctor(chained, *login, servers=5) >= expected

        group.sentinels[1].kill()
        assert doctor(group.sentinels[0], *login, servers=3) >= {"wrong-address"}


@pytest.mark.slow
def test_sentinel_that_cannot_log_in(
    programs: tuple[local.Program, ...], capsys: pytest.CaptureFixture[str]
) -> None:
    with local.RealServer("--requirepass", "one", program=programs[0]) as server:
        lines = (
            f"sentinel monitor g {server.host} {server.port} 1",
            "sentinel down-after-milliseconds g 100",
        )
        with local.Member(local.Node(programs[1], local.free_port(), directives=lines)) as sentinel:
            local.wait_until(lambda: "down" in sentinel.info()["master0"])
            assert main(["doctor", sentinel.target.name, "--pass", "one"]) == 1
            assert f"Sentinel reports {server.target.name} as down" in capsys.readouterr().out


@pytest.mark.slow
def test_cluster(programs: tuple[local.Program, ...], doctor: Doctor) -> None:
    with local.RealCluster(
        [programs[:1]] * 2, directives=["maxmemory 50mb", "save 60 1"]
    ) as cluster:
        first, second = cluster.members
        assert doctor(first, servers=2) == {"lost-majority", "shared-host"}
        first.call("CLUSTER", "SETSLOT", 0, "MIGRATING", second.node.run_id)
        assert "cut-migration" in doctor(second, servers=2)


@pytest.mark.slow
def test_report_and_errors(capsys: pytest.CaptureFixture[str]) -> None:
    with local.RealServer("--rename-command", "CONFIG", "") as server:
        assert main(["doctor", server.target.name]) == 1
        out = capsys.readouterr().out
        assert "See:  pyredis lab lesson pitfall/maxmemory\n" in out
        assert "Examined 1 node: 1 finding.\nCONFIG GET was refused" in out
        server.call("ACL", "SETUSER", "default", ">secret")
        for login, message in (([], "NOAUTH"), (["--pass", "wrong"], "WRONGPASS")):
            assert main(["doctor", server.target.name, *login]) == 1
            assert message in capsys.readouterr().err
    assert main(["doctor", server.target.name]) == 1
    assert capsys.readouterr().err.startswith("Could not connect")


@pytest.mark.parametrize("reply", [b"HTTP/1.1 400\r\n", b"+OK\r\n", b":1\r\n", b"$3\r\na:b\r\n"])
def test_another_kind_of_server(reply: bytes, capsys: pytest.CaptureFixture[str]) -> None:
    def answer() -> None:
        with listener.accept()[0] as connection:
            while connection.recv(100):
                connection.sendall(reply)

    with socket.create_server((local.HOST, 0)) as listener, ThreadPoolExecutor() as pool:
        pool.submit(answer)
        assert main(["doctor", f"{local.HOST}:{listener.getsockname()[1]}"]) == 1
    assert "is not a Redis server" in capsys.readouterr().err
