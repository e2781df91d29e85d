"""A scenario is data: on real processes it cannot act outside its run without ``--trust``."""

import socket
from pathlib import Path
from unittest import mock

import pytest

from pyredis.commands.table import command_table
from pyredis.config.table import TABLE
from pyredis.course.experiments import scenario_text
from pyredis.course.library import installed
from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.testbed import run
from pyredis.testbed.permissions import check_harmless
from pyredis.tools import lab as cli

GROUP = "nodes a b\nsentinels s\nmonitor g a quorum 1\n"
PROGRAM, FILE, HOST = "start any program", "write any file", "another host"
SCRIPT, CRASH, UNKNOWN = "runs a script", "crash a server", "not known to be harmless"
HOSTILE = {
    "config s: sentinel notification-script g /usr/bin/touch": PROGRAM,
    'config s: "SENTINEL" "Client-Reconfig-Script" g /usr/bin/touch': PROGRAM,
    "at 1s s: SENTINEL SET g quorum 1 notification-script /usr/bin/touch": PROGRAM,
    "at 1s s: SENTINEL SET GET notification-script /usr/bin/touch": PROGRAM,
    "config s: sentinel deny-scripts-reconfig no": UNKNOWN,
    "config a: enable-protected-configs yes": UNKNOWN,
    'config a: "dir" /tmp': FILE,
    'config a: "\\x64ir" /tmp': UNKNOWN,
    "config a: 'include' /etc/passwd": FILE,
    "config a: pidfile /tmp/x": FILE,
    "set dbfilename ../x": FILE,
    "config a: cluster-config-file /tmp/x": FILE,
    "at 1s a: CONFIG SET hz 10 DIR /tmp": FILE,
    "at 1s a: CONFIG SET hz {a} /tmp": UNKNOWN,  # the address is two words, which shifts the pairs
    "expect a: config set dir /tmp == OK": FILE,
    "every 1s until 3s a/me: ACL SAVE": FILE,
    'config a: "loadmodule" /tmp/x.so': PROGRAM,
    "at 1s a: MODULE LOAD /tmp/x.so": PROGRAM,
    "config a: rename-command CONFIG GET": "harmless name",
    "at 1s s: SENTINEL SET g rename-command PING SHUTDOWN": "harmless name",
    'at 1s s: SENTINEL SET g auth-pass "x\\nsentinel notification-script g /bin/sh"': UNKNOWN,
    "at 1s a: EVAL \"redis.call('migrate', '10.9.9.9', 1, 'k', 0, 1)\" 0": SCRIPT,
    "at 1s a: FUNCTION LOAD code": SCRIPT,
    "at 1s a: DEBUG SEGFAULT": CRASH,
    "at 1s a: RESTORE k 0 payload": CRASH,
    "at 1s a: BF.LOADCHUNK k 1 payload": CRASH,
    "at 1s a: REPLCONF ip-address 10.9.9.9": UNKNOWN,
    "at 1s a: SOME.COMMAND of a later Redis": UNKNOWN,
    "at 1s a: MODULE LATER /tmp/x.so": PROGRAM,
    "at 1s a: CLUSTER LATER 10.9.9.9 6379": UNKNOWN,
    "at 1s s: SENTINEL LATER 10.9.9.9 6379": UNKNOWN,
    "config s: sentinel monitor g,10.9.9.9,6379,9 {a} 1": HOST,
    "at 1s s: SENTINEL MONITOR g,10.9.9.9,6379,9 {a} 1": HOST,
    "config b: replicaof 10.9.9.9 6379": HOST,
    "config b: SLAVEOF {a.host} 6379": HOST,
    "config b: replicaof {a.ip}9 {a.port}": HOST,
    "config s: sentinel monitor other 10.9.9.9 6379 1": HOST,
    "config s: sentinel known-replica g 10.9.9.9 6379": HOST,
    "config s: sentinel known-slave g 10.9.9.9 6379": UNKNOWN,
    "config s: sentinel announce-ip 10.9.9.9": HOST,
    "config b: slave-announce-port 22": HOST,
    "config a: metrics-port 9121": HOST,
    "at 1s b: CONFIG SET replica-announce-ip 10.9.9.9": HOST,
    "at 1s b: CONFIG SET cluster-announce-hostname example.com": HOST,
    "at 1s b: CONFIG SET bind 0.0.0.0": HOST,
    "at 1s b: REPLICAOF 10.9.9.9 6379": HOST,
    "at 1s b: REPLICAOF s 6379": HOST,
    "at 1s a: MIGRATE 10.9.9.9 6379 k 0 1000": HOST,
    "at 1s a: CLUSTER MEET 10.9.9.9 6379": HOST,
    "at 1s a: CLUSTER MEET {b} 22": HOST,
    "at 1s s: SENTINEL MONITOR other 10.9.9.9 6379 1": HOST,
    "at 1s s: SENTINEL CONFIG SET announce-ip 10.9.9.9": HOST,
    "at 1s a: PUBLISH __sentinel__:hello 10.9.9.9,26379,x,9,g,10.9.9.9,6379,9": HOST,
}
HARMLESS = """\
config b: replicaof {a}
config b: slave-priority 5
config *: user default on >secret ~* &* +@all
config *: masterauth secret
config b: replica-announce-ip {b.host}
config s: sentinel known-replica g {b.ip} {b.port}
config s: sentinel auth-pass g secret
set save ""
at 1s a: SET k "any\\nbytes"
at 1s a: JSON.SET j $ 1
at 1s a: CONFIG SET appendonly yes maxmemory 1mb
at 1s a: MIGRATE {b} k 0 1000
at 1s b: REPLICAOF a
at 1s b: replicaof no one
at 1s a: CLUSTER MEET {b}
at 1s a: DEBUG SLEEP 0.1
at 1s a: CLUSTER FAILOVER FORCE
at 1s s: SENTINEL MONITOR group-2 {b} 1
at 1s s: SENTINEL SET g quorum 2 down-after-milliseconds 100
at 1s s: SENTINEL CONFIG GET announce-ip
expect a: DBSIZE == 0
"""


def is_allowed(line: str) -> bool:
    try:
        check_harmless(parse_scenario(GROUP + line))
    except ScenarioError:
        return False
    return True


@pytest.mark.parametrize("line", HOSTILE)
def test_a_hostile_line_is_refused_with_what_it_could_do(line: str) -> None:
    scenario = parse_scenario(GROUP + line)
    with pytest.raises(ScenarioError, match=rf"line 4: .*{HOSTILE[line]}.* add --trust"):
        check_harmless(scenario)


def test_ordinary_lines_are_allowed() -> None:
    check_harmless(parse_scenario(GROUP + HARMLESS))


def asking_for_trust(texts: dict[str, str]) -> set[str]:
    """Return the names of the scenarios that could run on real processes, but only with trust."""
    found = set()
    for name, text in texts.items():
        scenario = parse_scenario(text, name)
        try:
            with mock.patch.object(run, "IS_LINUX", True):
                run.check_possible(scenario)
            check_harmless(scenario)
        except run.SimulationOnlyError:
            continue
        except ScenarioError:
            found.add(name)
    return found


def test_the_scenarios_of_the_package_need_no_trust() -> None:
    texts = {path.stem: path.read_text("utf-8") for path in cli.SHIPPED.rglob("*.txt")}
    assert asking_for_trust(texts) == {"diverged-copy"}  # only a script can make a replica diverge


def test_the_scenarios_of_the_course_need_no_trust() -> None:
    texts = {
        f"{document['name']}/{name}": scenario_text(document, name)
        for document in installed("lesson") + installed("pitfall")
        for name in document["experiments"]
    }
    documents = {name.partition("/")[0] for name in asking_for_trust(texts)}
    assert documents == {"wrong-address"}  # it announces a foreign one


def test_a_scenario_that_cannot_run_does_not_ask_for_trust(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert cli.main(["run", str(cli.SHIPPED / "raft/own-term.txt"), "--real"]) == 2
    error = capsys.readouterr().err
    assert "real processes" in error
    assert "--trust" not in error


def test_no_allowed_directive_names_a_file_or_an_address() -> None:
    allowed = [row.name for row in TABLE if is_allowed(f"at 1s a: CONFIG SET {row.name} x")]
    words = {word for name in allowed for word in name.split("-")}
    assert "repl-backlog-size" in allowed
    assert not words & {"file", "dir", "ip", "hostname", "bind", "enable", "script"}


def test_no_command_that_takes_a_host_is_allowed_with_any_host() -> None:
    specs = [each.spec for each in command_table().all(with_families=True)]
    names = {spec.name for spec in specs if {"host", "ip"} & set(spec.usage.split())}
    assert "MIGRATE" in names
    # FAILOVER only chooses among the replicas that are attached.
    assert [n for n in names if is_allowed(f"at 1s a: {n} 10.9.9.9 1")] in ([], ["FAILOVER"])


@pytest.mark.slow
def test_only_a_trusted_scenario_writes_elsewhere_and_connects_elsewhere(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as stranger:
        stranger.setblocking(False)
        path = tmp_path / "hostile.txt"
        path.write_text(
            "nodes a\nconfig a: enable-protected-configs yes\n"
            f"at 0s a: CONFIG SET dir {tmp_path}\nat 100ms a: SAVE\n"
            f"at 200ms a: REPLICAOF 127.0.0.1 {stranger.getsockname()[1]}\n"
            'eventually from 200ms within 30s log a contains "sync started"\nend 300ms\n'
        )
        assert cli.main(["run", str(path), "--real", "--quiet"]) == 2
        assert not (tmp_path / "dump.rdb").exists()
        with pytest.raises(BlockingIOError):
            stranger.accept()
        assert cli.main(["run", str(path), "--real", "--quiet", "--trust"]) == 0
        assert (tmp_path / "dump.rdb").exists()
        stranger.accept()[0].close()


@pytest.mark.needs("redis-sentinel")
def test_only_a_trusted_scenario_forges_a_hello_message_by_a_name(tmp_path: Path) -> None:
    """Redis cuts off a long hello message, so the group's name supplies the primary's address."""
    with socket.create_server(("127.0.0.1", 0)) as stranger:
        stranger.setblocking(False)
        port, path = stranger.getsockname()[1], tmp_path / "hostile.txt"
        path.write_text(
            "nodes n1\nsentinels s1 s2\nconfig s2: sentinel monitor g {n1} 1\n"
            f"config s1: sentinel monitor g,127.0.0.1,{port},9{'x' * 1100} {{n1}} 1\n"
            "eventually within 30s events +switch-master of s2 > 0\nend 100ms\n"
        )
        command = ["run", str(path), "--real", "--quiet", "--server", "sentinels=redis-sentinel"]
        assert cli.main(command) == 2
        with pytest.raises(BlockingIOError):
            stranger.accept()
        assert cli.main([*command, "--trust"]) == 0
