"""``pyredis doctor`` finds each pitfall, and its verdict is what a crash of the primary shows."""

import json
import re
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from pyredis import local
from pyredis.protocol.client.blocking import Client, Target
from pyredis.tools.cli import main
from pyredis.tools.doctor import copies, pitfalls, survey
from pyredis.tools.doctor.facts import Finding, Server
from tests.soak import verdicts
from tests.support import ROOT
from tests.tools.helpers import GB, HEALTHY, SOUND


def group() -> list[Server]:
    """Return a sound primary and its two replicas, each on its own machine."""
    info = {name: str(value) for name, value in HEALTHY.items()}
    info |= {"master_link_status": "up", "connected_slaves": "2"}
    return [
        Server(f"h{host}:{role}", f"h{host}", info | {"role": role}, dict(SOUND))
        for host, role in enumerate(("master", "slave", "slave"), 1)
    ]


def warnings(nodes: list[Server]) -> list[Finding]:
    return [*copies.examine("g", nodes[0], nodes), *pitfalls.examine(nodes, [])]


def test_a_guarded_primary_with_a_replica_that_runs_redis_gets_a_warning() -> None:
    nodes = group()
    for node in nodes[:2]:
        node.config.update({"appendonly": "no", "save": "60 1", "startup-guard": "yes"})
    (finding,) = warnings(nodes)
    assert f"only partly protects {nodes[2].name}." in str(finding)


def test_a_sound_group_gets_no_warning() -> None:
    assert warnings(group()) == []


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"appendonly": "no"}, "empty-restart"),
        ({"appendonly": "no", "save": "60 1"}, ""),
        ({"appendonly": "no", "startup-guard": "yes"}, ""),
        ({"startup_guard": "copying"}, "empty-restart"),
        ({"role": "master"}, "split-brain"),
        ({"rdb_last_bgsave_status": "err"}, "empty-restart"),
        ({"master_link_status": "down"}, "wrong-address"),
        ({"master_replid": "of another primary"}, "wrong-address"),
        ({"tcp-keepalive": "0"}, "client-timeouts"),
        ({"tcp-keepalive": "0", "timeout": "300"}, ""),
        ({"maxmemory": 4 * GB}, "maxmemory"),
        ({"maxmemory": GB}, "maxmemory"),
        ({"maxmemory": GB, "maxmemory_policy": "allkeys-lru"}, ""),
        ({"connected_clients": 801}, "maxclients"),
        ({"total_connections_received": 9000, "uptime_in_seconds": 60}, "eager-retries"),
        ({"total_connections_received": 9000, "uptime_in_seconds": 9000}, ""),
    ],
)
def test_setting_of_one_replica(changes: dict[str, object], expected: str) -> None:
    nodes = group()
    for name, value in changes.items():
        nodes[1].config[name] = nodes[1].info[name] = str(value)
    assert {each.pitfall for each in warnings(nodes)} == set(expected.split())


@pytest.mark.parametrize(
    ("name", "last_sound", "others"),
    [
        ("maxmemory", 760, {"total_system_memory": 1000, "used_memory": 0, "used_memory_rss": 0}),
        ("used_memory", 900, {"maxmemory": 1000}),
        ("connected_clients", 800, {}),
        ("rejected_connections", 0, {}),
        ("total_connections_received", 500, {}),
        ("total_connections_received", 600, {"uptime_in_seconds": 60}),
        ("total_connections_received", 600, {"total_commands_processed": 3000}),
        ("master_last_io_seconds_ago", 12, {}),
    ],
)
def test_limit_of_one_number(name: str, last_sound: int, others: dict[str, int]) -> None:
    nodes = group()
    replica, counts = nodes[1], []
    for value in (last_sound, last_sound + 1):
        changes = {field: str(each) for field, each in (others | {name: value}).items()}
        replica.info |= changes
        replica.config |= changes
        counts.append(len(warnings(nodes)))
    assert counts == [0, 1]


def test_numbers_that_a_server_does_not_report_cause_no_finding() -> None:
    nodes = group()
    for each in nodes:
        each.info |= {"total_system_memory": "", "maxclients": ""}
    nodes[0].info["unexpected_error_replies"] = "1"  # they matter only on replicas
    assert warnings(nodes) == []
    for each in nodes:
        each.config["maxclients"] = "150"
    assert warnings(nodes) == []
    nodes[0].config["maxclients"] = "149"
    [finding] = warnings(nodes)
    assert finding.seen == "g has 300 clients; without one node it can take 299."


def test_copies_and_voters_need_several_machines() -> None:
    nodes = group()
    assert not [*copies.shared_voters(nodes, 2, "voters")]
    nodes[1].machine = "h1"
    [finding] = copies.shared_voters(nodes, 2, "voters")
    assert finding.seen == "2 of the 3 voters are on h1."
    assert [each.seen for each in warnings(nodes[:2])] == [
        "All copies of g are on h1.",
        "maxmemory on h1 adds up to 6.0G of 4.0G RAM.",
    ]


def test_replica_that_has_skipped_commands() -> None:
    nodes = group()
    nodes[1].info["unexpected_error_replies"] = "1"
    [finding] = warnings(nodes)
    assert finding.seen == "Replicated commands have failed on h2:slave."


@pytest.mark.parametrize(("lag_s", "is_in_sync"), [(3, True), (4, False)])
def test_a_replica_that_does_not_acknowledge_is_not_in_sync(lag_s: int, is_in_sync: bool) -> None:
    primary, replica, other = group()
    replica.name = "h2:6379"
    primary.info["slave0"] = f"ip=h2,port=6379,state=online,offset=1,lag={lag_s}"
    assert copies.is_in_sync(replica, primary) is is_in_sync
    assert copies.is_in_sync(other, primary)


@pytest.mark.parametrize(
    ("own", "of_primary", "errors"), [(GB, 0, 0), (GB - 1, 0, 1), (1, 2, 1), (1, 1, 0), (0, 1, 0)]
)
def test_a_successor_needs_room_for_the_data(own: int, of_primary: int, errors: int) -> None:
    primary, replica, _ = group()
    primary.config = replica.config = {}
    primary.info["maxmemory"], replica.info["maxmemory"] = str(of_primary), str(own)
    findings = copies.examine_successor(survey.Survey(Target(), ""), primary, replica, [replica])
    assert len([*findings]) == errors


def test_a_lag_of_0_turns_the_required_replicas_off() -> None:
    node = group()[0]
    assert copies.required_replicas(node) == 1
    node.config["min-replicas-max-lag"] = "0"
    assert copies.required_replicas(node) == 0


def test_addresses_are_read_from_the_place_of_the_node() -> None:
    replicas = {"slave0": "ip=127.0.0.1,port=2,state=online", "slave1": "ip=h,port=0,state=online"}
    assert survey.neighbors(Server("h:1", "10.0.0.1", replicas)) == [("10.0.0.1", 2)]
    outward = survey._source_address("198.51.100.1") or "::1"
    assert survey._machine(outward) == survey._machine("127.0.0.1")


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
        assert status == (report["verdict"] != "yes")
        return {
            each["pitfall"] if each["level"] == "warning" else each["level"]
            for each in report["findings"]
        }

    return run


@pytest.mark.slow
def test_single_server(programs: tuple[local.Program, ...], doctor: Doctor) -> None:
    with (
        local.LocalServer("--maxmemory", "50mb", program=programs[0]) as server,
        ExitStack() as stack,
    ):
        before = server.call("CONFIG", "GET", "*"), server.info()["rdb_changes_since_last_save"]
        assert doctor(server) == {"error"}  # nothing would replace it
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
            assert doctor(server) == {"error", *expected}
            server.call("CONFIG", "SET", *(word for pair in old for word in pair))
        server.call("ACL", "SETUSER", "admin", "on", ">secret", "+@all", "&*")
        server.call("CONFIG", "SET", "protected-mode", "no", "bind", "*")
        with Client(server.target._replace(user="admin", password="secret")) as admin:
            admin.call("ACL", "SETUSER", "default", "-@dangerous")  # it can still read and write
            assert "open-server" in doctor(server, "--user", "admin", "--pass", "secret")
            admin.call("ACL", "SETUSER", "default", "+@all")
            admin.call("CONFIG", "SET", "bind", local.HOST)
        for _ in range(700):
            with server.connect() as client:
                client.call("PING")
        server.call("CONFIG", "SET", "maxclients", 20)
        for _ in range(16):
            stack.enter_context(server.connect()).call("PING")
        assert doctor(server) == {"error", "eager-retries", "maxclients"}


@pytest.mark.slow
def test_sentinel_group_is_found_from_any_member(
    programs: tuple[local.Program, ...], doctor: Doctor
) -> None:
    def secured(program: local.Program, password: str) -> local.NodeSpec:
        directives, login = (f"requirepass {password}",), Target(password=password)
        return local.NodeSpec(program, local.free_port(), directives=directives, login=login)

    with local.LocalSentinelGroup(
        [secured(programs[0], "one") for _ in range(2)],
        [secured(programs[1], "two") for _ in range(2)],
        down_after_ms=5000,
        directives=["masterauth one", "maxmemory 50mb"],
        options=["auth-pass mymaster one"],
    ) as group:
        expected = {"too-few-sentinels", "shared-host", "split-brain"}
        if programs[0] != local.PYREDIS:  # which has the startup guard
            expected.add("empty-restart")
        login = "--pass", "one", "--sentinel-pass", "two"
        for member in (group.servers[1], group.sentinels[0]):
            assert doctor(member, *login, servers=4) == expected

        # The manual's rules suffice. With fewer, the doctor must not claim that no Sentinel exists.
        manual = (ROOT / "docs/reference/tools.md").read_text("utf-8")
        [rules] = re.findall(r"`doctor` needs `(.*?)`", manual)
        for words, servers in (
            (rules.split(), 4),
            (["+@all", "resetchannels"], 2),
            (["-pubsub"], 2),
        ):
            for each in group.servers:
                each.call("ACL", "SETUSER", "doctor", "on", ">one", *words)
            found = doctor(group.servers[1], *login, "--user", "doctor", servers=servers)
            assert "error" not in found
            assert ("not checked" in found) == (servers == 2)

        options = "--masterauth", "one", "--repl-diskless-sync-delay", "0", "--replicaof"
        with local.LocalServer(
            *options, *map(str, group.servers[1].address), program=programs[0]
        ) as chained:
            assert doctor(chained, *login, servers=5) >= expected

        group.sentinels[1].kill()
        local.wait_until(lambda: "error" in doctor(group.sentinels[0], *login, servers=3))


@pytest.mark.slow
def test_sentinel_that_cannot_log_in(
    programs: tuple[local.Program, ...], capsys: pytest.CaptureFixture[str]
) -> None:
    with local.LocalServer("--requirepass", "one", program=programs[0]) as server:
        lines = (
            f"sentinel monitor g {server.host} {server.port} 1",
            "sentinel down-after-milliseconds g 100",
        )
        with local.Member(
            local.NodeSpec(programs[1], local.free_port(), directives=lines)
        ) as sentinel:
            local.wait_until(lambda: "down" in sentinel.info()["master0"])
            assert main(["doctor", sentinel.target.name, "--pass", "one"]) == 1
            assert (
                f"{server.target.name} answers the doctor, but is down" in capsys.readouterr().out
            )


@pytest.mark.slow
def test_cluster(programs: tuple[local.Program, ...], doctor: Doctor) -> None:
    with local.LocalCluster(
        [programs[:1]] * 2, directives=["maxmemory 50mb", "save 60 1"]
    ) as cluster:
        first, second = cluster.members
        assert doctor(first, servers=2) == {"error", "shared-host"}
        first.call("CLUSTER", "SETSLOT", 0, "MIGRATING", second.node.run_id)
        assert "cut-migration" in doctor(second, servers=2)


def test_the_experiment_tries_every_mistake_and_sound_groups() -> None:
    cases = [verdicts.draw(seed) for seed in range(1, 65)]
    tried = {(case.kind, mistake) for case in cases for mistake in case.mistakes}
    assert tried == {(kind, each) for each in verdicts.MISTAKES for kind in each.kinds}
    assert {case.kind for case in cases if case.is_sound} == {"sentinel", "cluster"}


@pytest.mark.slow
@pytest.mark.parametrize("seed", [2, 4, 13, 25])
def test_the_verdict_is_what_a_crash_shows(seed: int) -> None:
    result = verdicts.run(verdicts.draw(seed))
    assert result.report.verdict == ("no" if result.failure else "yes"), result
    assert not result.why_is_wrong


@pytest.mark.slow
def test_report_and_errors(capsys: pytest.CaptureFixture[str]) -> None:
    with local.LocalServer("--rename-command", "CONFIG", "") as server:
        assert main(["doctor", server.target.name]) == 1
        out = capsys.readouterr().out
        assert "See:  pyredis lab lesson pitfall/maxmemory\n" in out
        assert f"2. Not checked: The settings of {server.target.name}. CONFIG GET was" in out
        assert "Examined 1 node: 3 findings.\nNo, if a primary failed" in out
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


@pytest.mark.slow
def test_sentinels_with_a_copied_id_get_the_right_cure(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ExitStack() as stack:
        primary = stack.enter_context(local.LocalServer("--save", ""))
        for number in range(2):
            file = tmp_path / f"sentinel-{number}.conf"
            monitor = f"sentinel monitor mymaster {local.HOST} {primary.port} 2"
            file.write_text(f"{monitor}\nsentinel myid {'a' * 40}\n")
            stack.enter_context(local.LocalServer(str(file), "--sentinel"))
        local.wait_until(lambda: primary.call("PUBSUB", "NUMSUB", "__sentinel__:hello")[1] == 2)
        assert main(["doctor", primary.target.name]) == 1
    report = " ".join(capsys.readouterr().out.split())
    assert "have the same ID, and count as one voter." in report
    assert "remove the line 'sentinel myid'" in report
