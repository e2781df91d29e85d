"""The options that scripts pass to redis-cli. Redis' own program gives the expected results."""

import contextlib
import io
import itertools
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from subprocess import PIPE
from typing import IO

import pytest

from compat.environments import installed_reference
from pyredis import local, testing
from pyredis.base.system.interpreter import python_command
from pyredis.cluster.model.slots import parse
from pyredis.local.cluster import is_converged
from pyredis.protocol.client.blocking import Client, Target
from pyredis.tools import cli, login
from pyredis.tools.cluster.views import query_view

Run = Callable[[str], tuple[int, bytes]]
"""Takes the arguments of redis-cli, and returns its exit status and its output."""

LUA_VALUES = [
    "1", "'a \\\"b\\\" \\n\\1\\200'", "nil", "true", "{}", "{ok='fine'}", "{err='ERR bad'}",
    "{double=1.5}", "{map={a=1}}", "{map={[2]={3}}}", "{set={a=true}}", "{1,{'a',{}},false}",
]  # fmt: skip


@pytest.fixture
def ours(capsysbinary: pytest.CaptureFixture[bytes]) -> Run:
    def run(line: str) -> tuple[int, bytes]:
        return cli.main(shlex.split(line), "redis-cli"), capsysbinary.readouterr().out

    return run


def theirs(line: str, stdin: bytes = b"") -> tuple[int, bytes]:
    program = Path(installed_reference()).with_name("redis-cli")
    ended = subprocess.run([program, *shlex.split(line)], capture_output=True, input=stdin)
    return ended.returncode, ended.stdout


@pytest.mark.usefixtures("reference_server")
def test_lines_of_input_mean_what_they_do_to_redis_cli(
    ours: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    with local.LocalServer() as server, local.LocalServer() as other:
        other.call("SET", "a", "of the other server")
        endings = ["exit", "quit", "QuIt now", '"exit"', "  exit  \r", "MULTI\nexit"]
        no_endings = ['exit "a', "exits", "ECHO exit", "2 exit", ""]
        repeats = ["3 INCR a", "0 INCR a", "-1 INCR a", "2x INCR a", "2"]
        for line in [*endings, *no_endings, *repeats, f"CONNECT 127.0.0.1 {other.target.port}"]:
            stdin = f"SET a 1\n{line}\nGET a\n".encode()
            monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin)))
            options = f"-p {server.target.port}"
            assert ours(options) == theirs(options, stdin), line


@pytest.mark.slow
def test_connect_does_not_reveal_the_password_of_a_local_group(
    ours: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    with local.LocalServer("--requirepass", "secret") as member, local.LocalServer() as other:
        node = member.target._replace(password="secret")
        group = {"kind": "", "targets": {}, "addresses": {}}
        monkeypatch.setattr(
            login, "_member_at", lambda target: (node, group) if target.port == node.port else None
        )
        stdin = f"PING\nconnect 127.0.0.1 {other.target.port}\nPING\n".encode()
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin)))
        assert ours(f"-p {node.port}") == (0, b"PONG\nPONG\n")
        assert "cmdstat_auth" not in other.info("commandstats")


@pytest.mark.usefixtures("reference_server")
def test_output_is_that_of_redis_cli(ours: Run, tmp_path: Path) -> None:
    script = tmp_path / "script.lua"
    script.write_text("return {#KEYS, KEYS, ARGV}")
    lines = [
        f"{form} {protocol} eval {shlex.quote(f'redis.setresp(3) return {value}')} 0"
        for form, protocol, value in itertools.product(
            ("--csv", "--json"), ("", "-2", "-3"), LUA_VALUES
        )
    ]
    lines += [f"--eval {script} {words}" for words in ("", "user:1 b", ", x", "help , x , y")]
    lines += ["-r 3 -i 0.001 ping", "-r 0 ping", "-e -r 2 nosuch", "-r 2 nosuch", "echo --cluster"]
    lines.append("-t 0.2 blpop nothing 0.3")
    with testing.Server(password="secret") as server:
        login = f"-h localhost -p {server.port} -a secret --no-auth-warning"
        found = {line: ours(f"{login} {line}") for line in lines}
        assert found == {line: theirs(f"{login} {line}") for line in lines}


@pytest.mark.slow
def test_snapshot_can_be_loaded(ours: Run, tmp_path: Path) -> None:
    with local.LocalServer("--repl-diskless-sync-delay", "0") as server:
        server.call("SET", "key", "value")
        assert ours(f"-p {server.port} --rdb '{tmp_path / 'dump.rdb'}'") == (0, b"")
    with local.LocalServer(folder=tmp_path) as server:
        assert server.call("GET", "key") == b"value"


@contextlib.contextmanager
def empty_nodes(count: int) -> Iterator[list[local.Member]]:
    directives = ("cluster-enabled yes", "cluster-node-timeout 2000", "repl-diskless-sync-delay 0")
    program = (installed_reference(),)
    nodes = [
        local.NodeSpec(program, local.free_cluster_port(), directives=directives)
        for _ in range(count)
    ]
    with local.LocalGroup(nodes) as group:
        yield group.members


def slots_of(nodes: list[local.Member]) -> list[str]:
    """Wait until these nodes agree, and return the ranges of each."""
    with contextlib.ExitStack() as stack:
        links = [stack.enter_context(node.connect()) for node in nodes]
        local.wait_until(lambda: is_converged(links))
        return [" ".join(query_view(link).myself.ranges) for link in links]


@pytest.fixture(params=["pyredis", "redis"])
def succeed(request: pytest.FixtureRequest, ours: Run) -> Callable[[str], bytes]:
    """Runs each of the two programs, so that the expectations are checked as well."""

    def run(line: str) -> bytes:
        status, output = ours(line) if request.param == "pyredis" else theirs(line)
        assert status == 0, output
        return output

    return run


@pytest.mark.usefixtures("reference_server")
def test_cluster_is_created_and_inspected(succeed: Callable[[str], bytes]) -> None:
    with empty_nodes(6) as nodes:
        addresses = " ".join(node.target.name for node in nodes)
        entry = nodes[0].target.name
        covered = b"[OK] All 16384 slots covered."
        assert covered in succeed(
            f"--cluster-replicas 1 --cluster create {addresses} --cluster-yes"
        )
        assert slots_of(nodes) == ["0-5460", "5461-10922", "10923-16383", "", "", ""]
        assert covered in succeed(f"--cluster check {entry}")
        assert b"[OK] 0 keys in 3 masters." in succeed(f"--cluster info {entry}")
        assert succeed(f"--cluster call {entry} ping").count(b": PONG") == 6
        assert (
            succeed(f"--cluster call {entry} role --cluster-only-masters").count(b": master") == 3
        )


@pytest.mark.usefixtures("reference_server")
def test_cluster_grows_and_shrinks(succeed: Callable[[str], bytes]) -> None:
    with empty_nodes(4) as nodes:
        first, second, third, new = (node.target.name for node in nodes)
        first_id, second_id, _, new_id = (node.call("CLUSTER", "MYID").decode() for node in nodes)
        succeed(f"--cluster create {first} {second} {third} --cluster-yes")
        succeed(f"--cluster add-node {new} {first}")
        before = slots_of(nodes)
        succeed(f"--cluster rebalance {first}")
        assert slots_of(nodes) == before
        move = f"--cluster-from {first_id} --cluster-to {second_id} --cluster-slots 2"
        succeed(f"--cluster reshard {first} {move} --cluster-yes")
        assert slots_of(nodes) == ["2-5460", "0-1 5461-10922", "10923-16383", ""]
        succeed(f"--cluster del-node {first} {new_id}")
        assert new_id.encode() not in nodes[0].call("CLUSTER", "NODES")


@pytest.mark.usefixtures("reference_server")
@pytest.mark.linux("the writer of a pipe asks how much of it is unread")
@pytest.mark.parametrize("program", ["pyredis", "redis"])
def test_reshard_asks_for_what_its_options_omit(program: str) -> None:
    command = python_command("-m", "pyredis", "cli")
    if program == "redis":
        command = (str(Path(installed_reference()).with_name("redis-cli")),)
    with local.LocalCluster([(local.PYREDIS,)] * 3) as cluster:
        nodes = cluster.members
        a, b, c = (node.call("CLUSTER", "MYID").decode() for node in nodes)

        def counts() -> list[int]:
            return [parse(ranges).bit_count() for ranges in slots_of(nodes)]

        def gains(options: str, answers: str) -> list[int]:
            """Return the sign of each node's change. The programs round the shares differently."""
            before = counts()
            words = [*command, "--cluster", "reshard", nodes[0].target.name, *options.split()]
            with subprocess.Popen(words, stdin=PIPE, stdout=PIPE, bufsize=0) as process:
                for answer in answers.split():
                    # redis-cli takes all input that has arrived for one answer.
                    process.stdin.write(f"{answer}\n".encode())
                    local.wait_until(lambda: not unread_bytes(process.stdin))
                process.communicate()
            return [(new > old) - (new < old) for old, new in zip(before, counts(), strict=True)]

        assert gains("", f"many 6 {b} all no") == [0, 0, 0]
        assert gains("", f"6 {b} all yes") == [-1, 1, -1]
        assert gains("--cluster-slots 6", f"{a} {b} done yes") == [1, -1, 0]
        assert gains(f"--cluster-from {a},{b} --cluster-to {c}", "12 yes") == [-1, -1, 1]


@pytest.mark.usefixtures("reference_server")
@pytest.mark.parametrize("program", ["pyredis", "redis"])
def test_import_moves_each_key_to_its_primary(program: str, ours: Run) -> None:
    run = ours if program == "pyredis" else theirs
    with local.LocalCluster([(local.PYREDIS,)] * 3) as cluster, testing.Server() as server:
        nodes = cluster.members
        first, second, _ = nodes
        command = f"--cluster import {first.target.name} --cluster-from"
        assert run(f"{command} {second.target.name}")[0] == 1

        def imported() -> int:
            return sum(node.call("DBSIZE") for node in nodes)

        with Client(Target(port=server.port)) as source:
            source.pipeline(("SET", f"key:{number}", number) for number in range(249))
            source.call("SET", "hello", "old")
            source.call("ACL", "SETUSER", "ada", "on", ">secret", "~*", "+@all")
            source.call("CONFIG", "SET", "requirepass", "other")
            command += f" {source.target.name} --cluster-from-user ada --cluster-from-pass secret"

            slot = first.call("CLUSTER", "KEYSLOT", "hello")
            first.call("CLUSTER", "SETSLOT", slot, "MIGRATING", second.call("CLUSTER", "MYID"))
            assert run(command)[0] == 1
            assert imported() == 0
            first.call("CLUSTER", "SETSLOT", slot, "STABLE")

            assert run(f"{command} --cluster-copy")[0] == 0
            assert (source.call("DBSIZE"), imported()) == (250, 250)

            source.call("SET", "hello", "new")
            assert run(command)[0] == 1
            assert (source.call("DBSIZE"), first.call("GET", "hello")) == (250, b"old")

            assert run(f"{command} --cluster-replace")[0] == 0
            assert (source.call("DBSIZE"), imported()) == (0, 250)
            assert first.call("GET", "hello") == b"new"


def unread_bytes(pipe: IO[bytes]) -> int:
    import fcntl
    import termios

    return int.from_bytes(fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)), sys.byteorder)


def test_reshard_ends_with_its_input(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO("\n0\n16385\n"))
    words = "--cluster reshard 127.0.0.1:1 --cluster-from all --cluster-to a".split()
    assert cli.main(words, "redis-cli") == 1
    output = capsys.readouterr()
    assert output.out.count("Number of slots") == 4
    assert "no slot was moved" in output.err
