"""``pyredis up --production`` with real processes, and with the code that it prints."""

import json
import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest
from redis.cluster import LoadBalancingStrategy, RedisCluster

from pyredis.caching import Cache
from pyredis.protocol.client.blocking import Client, ClientError, Target
from pyredis.tools import cli
from tests.sentinel.groups import until
from tests.support import ROOT
from tests.support.transcripts import code_blocks, matches
from tests.tools.up import LIMIT_S, Start, Up, homes, pasted, processes_of

pytestmark = pytest.mark.timeout(300)
Capture = pytest.CaptureFixture[str]


def run(capsys: Capture, *words: str) -> str:
    status, output = cli.main(words, "pyredis"), "".join(capsys.readouterr())
    assert status == 0, output
    return output


def application(capsys: Capture) -> Target:
    """Return the login that ``pyredis up env`` prints."""
    values = dict(each.partition("=")[::2] for each in shlex.split(run(capsys, "up", "env")))
    user, password = values["REDIS_USER"], values["REDIS_PASSWORD"]
    return Target(user=user, password=password, tls=True, ca_file=values["REDIS_CA"])


def reply(target: Target, *words: str) -> str:
    """Return a reply or an error, as text."""
    try:
        with Client(target) as client:
            return str(client.call(*words))
    except ClientError as error:
        return str(error)


def proxy(group: Up, login: Target) -> list[Target]:
    """Return HAProxy's addresses for writes and for reads."""
    (line,) = re.findall("HAProxy: .*", group.text)
    return [login._replace(port=int(port)) for port in re.findall(r"\d:(\d+)", line)]


def check_common(group: Up, node_project: Path, capsys: Capture) -> None:
    """Check what holds for all kinds of groups."""
    assert pasted(group, "from redis.")["r"].set("a", "1")  # type: ignore[attr-defined]
    (code,) = re.findall(r"(?s)const Redis .*?\n\n", group.text)
    code += 'r.incr("a").then(console.log).finally(() => r.disconnect())'
    printed = subprocess.check_output(["node", "-e", code], cwd=node_project, timeout=LIMIT_S)
    assert printed == b"2\n"
    assert run(capsys, "cli", "GET", "a") == "2\n"
    assert ": no findings." in run(capsys, "doctor")
    assert "did not answer" not in run(capsys, "why")

    login = application(capsys)
    writes, reads = proxy(group, login)
    until(lambda: "master" in reply(writes, "ROLE") and "slave" in reply(reads, "ROLE"), LIMIT_S)
    node = login._replace(port=group.port)
    assert "NOPERM" in reply(node, "FLUSHALL")
    assert "NOAUTH" in reply(node._replace(password=""), "PING")
    assert "PONG" not in reply(node._replace(tls=False), "PING")


def check_that_no_user_lacked_a_right(capsys: Capture, *names: str) -> None:
    for name in names:
        refused = re.findall(
            r"object\n(.*)\nusername\n(.*)", run(capsys, "cli", name, "ACL", "LOG")
        )
        tried = ("flushall", "sentinel|reset", "raft|ping")  # by the tests
        assert set(refused) <= {(command, "app") for command in tried}


@pytest.mark.needs("prometheus", "haproxy", "node", "npm")
@pytest.mark.timeout(300)
def test_sentinel_group(start: Start, node_project: Path, capsys: Capture) -> None:
    blocks = dict(code_blocks((ROOT / "docs/up.md").read_text()))
    up, kill, logs = map(shlex.split, blocks["sh"].splitlines())
    arguments = [word for word in up[2:] if word != "-d"]
    group = start(*arguments, "--down-after", "3s")
    check_common(group, node_project, capsys)
    cache = Cache(pasted(group, "from redis.")["r"], namespace="n", ttl=60)  # type: ignore[arg-type]
    cache.write_behind("k", 1)  # it needs the most rights, and refuses some eviction policies
    login = application(capsys)
    writes, reads = proxy(group, login)
    assert "NOPERM" in reply(login._replace(port=group.port + 20_000), "SENTINEL", "RESET", "*")
    assert "dump.rdb: " in run(capsys, "backup", "sentinel-1", str(group.folder / "backup"))

    assert run(capsys, *kill[1:]) == "node-1 is killed\n"
    until(lambda: reply(writes, "SET", "a", "3") == "OK", LIMIT_S)
    group.wait_for("RedisFailover fires")
    shown = blocks["text"].splitlines()[:-1]  # the last alert takes long; its rule has own tests
    assert matches("\n".join([*shown, "...\n"]), run(capsys, *logs[1:-1]))
    assert "Alerts: " in run(capsys, "up", "status")

    replica = "node-2" if "slave" in run(capsys, "cli", "node-2", "ROLE") else "node-3"
    run(capsys, "up", "switch", replica)
    check_that_no_user_lacked_a_right(capsys, "node-2", "node-3", "sentinel-1", "sentinel-2")

    # A primary without replicas serves reads on both ports, and refuses only writes.
    def is_marked(state: str) -> bool:
        log = run(capsys, "up", "logs", "haproxy")
        return re.findall(rf" primary/{replica} is (UP|DOWN)", log)[-1:] == [state]

    until(lambda: is_marked("UP"), LIMIT_S)
    run(capsys, "up", "kill", "node-3" if replica == "node-2" else "node-2")
    until(lambda: is_marked("DOWN"), LIMIT_S)
    until(lambda: [reply(each, "GET", "a") for each in (writes, reads)] == ["b'3'"] * 2, LIMIT_S)
    until(lambda: "NOREPLICAS" in reply(writes, "SET", "a", "4"), LIMIT_S)

    assert group.end() == 0
    assert not processes_of(group.folder)
    assert not homes(group.folder)


@pytest.mark.needs("prometheus", "haproxy", "node", "npm")
def test_cluster(start: Start, node_project: Path, capsys: Capture) -> None:
    group = start("cluster", "--production", "--node-timeout", "3s")
    check_common(group, node_project, capsys)
    # A client can start at HAProxy, and read from replicas.
    login = pasted(group, "from redis.")["login"]
    port, strategy = proxy(group, Target())[1].port, LoadBalancingStrategy.ROUND_ROBIN_REPLICAS

    def is_read_from_replica() -> bool:
        # A new client each time: CLUSTER SLOTS lists a replica only once gossip has its offset.
        with RedisCluster("127.0.0.1", port, load_balancing_strategy=strategy, **login) as reader:  # type: ignore[arg-type]
            is_current = reader.get("a") == b"2"
        return is_current and "cmdstat_get:" in run(capsys, "cli", "node-6", "INFO", "commandstats")

    until(is_read_from_replica, LIMIT_S)

    run(capsys, "up", "kill", "node-1")
    group.wait_for("RedisFailover fires: pyredis has a new primary.")
    check_that_no_user_lacked_a_right(capsys, "node-2", "node-3", "node-4")


@pytest.mark.needs("prometheus", "haproxy", "node", "npm")
def test_raft_group(start: Start, node_project: Path, capsys: Capture) -> None:
    group = start("raft", "--production")
    check_common(group, node_project, capsys)
    assert "dump.rdb: 1 keys" in run(capsys, "backup", str(group.folder / "backup"))
    writes, _ = proxy(group, application(capsys))
    assert "NOPERM" in reply(writes, "RAFT", "PING")
    assert "RedisFailover" not in group.text
    old = run(capsys, "up", "kill", "primary").split()[0]
    until(lambda: reply(writes, "SET", "a", "3") == "OK", LIMIT_S)
    group.wait_for("RedisFailover fires: pyredis has a new primary.")
    run(capsys, "up", "start")
    run(capsys, "up", "switch", old)
    assert run(capsys, "cli", old, "GET", "a") == "3\n"
    check_that_no_user_lacked_a_right(capsys, "node-1", "node-2", "node-3")


@pytest.mark.slow
def test_secrets_are_kept_and_the_programs_are_optional(
    start: Start, tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", os.devnull)
    kept = tmp_path / "kept here"
    options = "cluster", "--production", "--shards=1", "--replicas=0", f"--keep={kept}"
    group = start(*options, "--maxmemory", "7mb")
    assert "For Prometheus and HAProxy: apt install prometheus haproxy" in group.text
    assert not kept.stat().st_mode & 0o077
    node = application(capsys)._replace(port=group.port)
    assert json.loads((kept / "passwords.json").read_text())["app"] == node.password
    assert not any((kept / n).stat().st_mode & 0o077 for n in ("passwords.json", "server.pem"))
    assert "NOPERM" in reply(node, "PUBLISH", "__sentinel__:hello", "another primary")
    assert {reply(node, "PUBLISH", each, "") for each in ("a", "_a", "__sent__:hello")} == {"0"}
    assert reply(node, "SET", "a", "1") == "OK"
    assert group.end() == 0
    start(*options, "--maxmemory", "7mb", port=group.port)
    assert reply(node, "GET", "a") == "b'1'"
    assert run(capsys, "cli", "CONFIG", "GET", "maxmemory") == f"maxmemory\n{7 << 20}\n"
