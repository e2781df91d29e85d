"""``pyredis up -- COMMAND``: the command's environment, its signals, and what remains after it."""

import os
import re
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from pyredis import local
from pyredis.config.config import Config
from pyredis.protocol.client.blocking import Target, is_listening
from pyredis.tools import cli
from pyredis.tools.up import clients, control, layout, programs, wrapper
from tests.tools.up import LIMIT_S, processes_of

pytestmark = pytest.mark.unix("the commands are shell scripts")

UP = (sys.executable, "-m", "pyredis.tools.cli", "up")
PING = """
import os, socket
link = socket.create_connection((os.environ["REDIS_HOST"], os.environ["REDIS_PORT"]))
link.sendall(b"PING\\r\\n")
print(link.recv(7).decode().strip())
"""
PRINT_SIGNALS = """
import signal
awaited = {signal.SIGINT, signal.SIGHUP, signal.SIGQUIT, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
print("ready", flush=True)
while (number := signal.sigwait(awaited)) != signal.SIGTERM:
    print(number.name, flush=True)
raise SystemExit(7)
"""
WORKER = f"""
import signal, sys, time
awaited = [signal.Signals[sys.argv[1]]]
signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
print("ready", flush=True)
signal.sigwait(awaited)
time.sleep(0.5)  # its last job
{PING}
"""


class Ended(NamedTuple):
    status: int
    output: str
    errors: str


class Wrapper:
    """Runs ``pyredis up`` with a working directory that is also its temporary one."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.started: list[subprocess.Popen[str]] = []

    def start(self, *arguments: str) -> subprocess.Popen[str]:
        process = subprocess.Popen(
            [*UP, *arguments],
            cwd=self.folder,
            env={**os.environ, "TMPDIR": str(self.folder)},
            text=True,
            start_new_session=True,
            preexec_fn=_restore_signals,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        self.started.append(process)
        return process

    def run(self, *arguments: str, stdin: str = "") -> Ended:
        process = self.start(*arguments)
        output, errors = process.communicate(stdin, LIMIT_S)
        errors = re.sub(".*another server listens.*\n", "", errors)  # the developer's own Redis
        return Ended(process.returncode, output, errors)

    def has_left_nothing(self) -> bool:
        return not processes_of(self.folder) and not any(self.folder.glob("pyredis-*"))


def _restore_signals() -> None:
    """Undo what nohup, or a shell that runs the tests in the background, has done."""
    for number in (signal.SIGINT, signal.SIGQUIT, signal.SIGHUP):
        signal.signal(number, signal.SIG_DFL)


@pytest.fixture
def up() -> Iterator[Wrapper]:
    with tempfile.TemporaryDirectory(prefix="a b") as folder:  # short enough for a Unix socket
        up = Wrapper(Path(folder))
        yield up
        for process in up.started:
            with process:
                process.kill()
        local.wait_until(up.has_left_nothing)


def test_command_has_a_server_and_keeps_its_input_output_and_status(up: Wrapper) -> None:
    program = PING + "import sys; print(input(), *sys.argv[1:]); sys.exit(3)"
    ended = up.run("--", sys.executable, "-c", program, "--port", "--", "-h", stdin="typed")
    assert ended == Ended(3, "+PONG\ntyped --port -- -h\n", "")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--", "a command must follow"),
        ("-d -- true", "remove --detach"),
        ("raft --keep x -- true", "needs --port"),
    ],
)
def test_impossible_options_are_refused(
    arguments: str, message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert cli.main(["up", *arguments.split()]) == 1
    assert message in capsys.readouterr().err


def test_url_has_the_quoted_password() -> None:
    group = layout.single(7000).configured([], password="a/b@c")
    url = clients.variables(group, group.nodes[0])["REDIS_URL"]
    assert url == "redis://default:a%2Fb%40c@127.0.0.1:7000"


@pytest.mark.parametrize(
    ("port", "is_taken", "is_meant"),
    [(6379, False, True), (6379, True, False), (6380, False, False)],
)
def test_only_the_commands_own_server_on_6379_replaces_the_group_as_the_default(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, port: int, is_taken: bool, is_meant: bool
) -> None:
    monkeypatch.setattr(programs, "is_listening", lambda _: is_taken)
    config = Config()
    config.port = port
    monkeypatch.setattr(programs, "run_server", lambda _, on_config, stands_in: on_config(config))
    programs._serve(tmp_path, [], programs.NEWEST)
    assert (tmp_path / control.DEFAULT_PORT_FILE).exists() == is_meant


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "status"), [("no-such-program", 127), ("/", 126), ("sh -c 'kill -9 $$'", 137)]
)
def test_failures_have_the_status_that_a_shell_gives(
    up: Wrapper, command: str, status: int
) -> None:
    assert up.run("--", *shlex.split(command)).status == status


GROUPS = ["", "sentinel --replicas 1 --sentinels 2", "cluster --shards 1", "raft"]


@pytest.mark.slow
@pytest.mark.parametrize("group", GROUPS)
def test_a_healthy_group_prints_nothing(up: Wrapper, group: str) -> None:
    assert up.run(*group.split(), "--", sys.executable, "-c", PING) == Ended(0, "+PONG\n", "")


def test_another_server_on_the_default_port_is_named(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    with socket.create_server((local.HOST, 0)) as other:
        _, port = other.getsockname()
        monkeypatch.setattr(wrapper, "DEFAULT_PORT", port)
        wrapper._warn_of_other_server(layout.single(1))
        assert f"listens on 127.0.0.1:{port}" in capsys.readouterr().err
        wrapper._warn_of_other_server(layout.single(port))
        with monkeypatch.context() as nested:
            nested.setenv(control.HOME_VARIABLE, "outer")
            wrapper._warn_of_other_server(layout.single(1))
    wrapper._warn_of_other_server(layout.single(1))
    assert capsys.readouterr().err == ""


def test_url_with_tls_has_no_options() -> None:
    group = layout.single(1)._replace(logins={"app": Target(tls=True, ca_file="ca.pem")})
    assert clients.variables(group, group.nodes[0])["REDIS_URL"] == "rediss://127.0.0.1:1"


@pytest.mark.slow
def test_two_runs_never_share_a_port(up: Wrapper) -> None:
    port = str(local.free_port())
    runs = [up.start("--port", port, "--", "sh", "-c", "echo ran; read line") for _ in range(2)]
    by_output = {each.stdout.readline(): each for each in runs}
    assert f":{port} is in use" in by_output[""].stderr.read()
    assert by_output[""].wait(LIMIT_S) == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("script", "ending", "status"),
    [
        ("kill -9 $(cat pid)", "died (SIGKILL)", 1),
        ("kill -9 $(cat pid); exit 5", "died (SIGKILL)", 5),
        ("kill $(cat pid); while redis-cli ping; do :; done", "was shut down", 1),
        ("redis-cli shutdown", "was shut down", 1),
    ],
)
def test_death_of_the_server_fails_the_run(
    up: Wrapper, script: str, ending: str, status: int
) -> None:
    ended = up.run("--pidfile", "pid", "--", "sh", "-c", script)
    (log,) = up.folder.glob("pyredis-node-1-*.log")
    assert "Ready to accept" in log.read_text()
    log.unlink()
    assert all(text in ended.errors for text in (ending, "Ready to accept", str(log)))
    assert ended.status == status


@pytest.mark.slow
@pytest.mark.parametrize("command", ["pyredis up stop node-1", "pyredis up kill primary"])
def test_requested_end_of_the_server_is_no_failure(up: Wrapper, command: str) -> None:
    assert up.run("--", *command.split()).status == 0


@pytest.mark.slow
@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM"])
def test_a_worker_can_use_the_server_while_it_shuts_down(up: Wrapper, name: str) -> None:
    process = up.start(
        "--", "sh", "-c", '"$@" & read line', "sh", sys.executable, "-c", WORKER, name
    )
    assert process.stdout.readline() == "ready\n"
    if name == "SIGINT":
        os.killpg(process.pid, signal.SIGINT)
    else:
        process.stdin.close()
    assert process.stdout.read() == "+PONG\n"


@pytest.mark.slow
def test_the_default_port_is_suggested_if_no_client_has_connected(up: Wrapper) -> None:
    for group in ("", "sentinel --replicas 1 --sentinels 1"):
        assert "no client has connected" in up.run(*group.split(), "--", "false").errors
    assert up.run("--", "true").errors == ""


@pytest.mark.slow
def test_a_colon_in_the_temporary_directory_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "a:b").mkdir()
    command = [sys.executable, "-m", "pyredis.tools.cli", "up", "--", "true"]
    monkeypatch.setenv("TMPDIR", str(tmp_path / "a:b"))
    ended = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S, check=False)
    assert (ended.returncode, "choose another TMPDIR" in ended.stderr) == (1, True)


@pytest.mark.slow
def test_standalone_server_has_the_given_port_and_no_other_client(up: Wrapper) -> None:
    port = str(local.free_port())
    ended = up.run("--port", port, "--", "redis-cli", "-p", port, "client", "list")
    assert len(ended.output.splitlines()) == 1


@pytest.mark.slow
def test_valkey_server_announces_valkey(up: Wrapper) -> None:
    port = local.free_port()
    script = f"""
        valkey-server --port {port} --save '' > /dev/null &
        until valkey-cli -p {port} info server; do :; done
        valkey-cli -p {port} shutdown
    """
    assert "valkey_version:9.2." in up.run("--", "sh", "-c", script).output


@pytest.mark.slow
def test_actions_find_the_commands_own_group_among_several(up: Wrapper) -> None:
    inner = "TMPDIR=/ pyredis up kill primary; redis-cli ping"
    script = f"pyredis up -- sh -c '{inner}'; redis-cli ping; pyredis up stop"
    ended = up.run("--", "sh", "-c", script)
    assert ended.output == "node-1 is killed\nPONG\n"
    assert "This group ends with its command" in ended.errors


@pytest.mark.slow
def test_a_command_can_stop_a_group_that_it_has_started_as_the_message_says(up: Wrapper) -> None:
    inner = f"pyredis up -d --port {local.free_port()}"
    script = f"$({inner} | sed -n 's/.*To end it: //p'); redis-cli ping"
    ended = up.run("--", "sh", "-c", script)
    assert ended.output == "The group has stopped; its files are deleted\nPONG\n"


@pytest.mark.slow
def test_stop_ends_a_command_that_ignores_sigterm(up: Wrapper) -> None:
    process = up.start("--", "sh", "-c", "trap '' TERM; echo ready; read line")
    assert process.stdout.readline() == "ready\n"
    assert up.run("stop").status == 0
    assert process.wait(LIMIT_S) == 128 + signal.SIGKILL


@pytest.mark.slow
@pytest.mark.parametrize("name", ["SIGINT", "SIGHUP", "SIGQUIT"])
def test_each_signal_arrives_once(up: Wrapper, name: str) -> None:
    process = up.start("--", sys.executable, "-c", PRINT_SIGNALS)
    assert process.stdout.readline() == "ready\n"
    for send in (os.kill, os.killpg):  # A terminal signals the whole process group.
        send(process.pid, signal.Signals[name])
        assert process.stdout.readline() == f"{name}\n"
    process.terminate()
    assert process.stdout.read() == ""
    assert process.wait(LIMIT_S) == 7


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["exit", "terminate", "kill"])
def test_daemons_end_with_the_command(up: Wrapper, ending: str) -> None:
    port = local.free_port()
    script = f"""
        env -i PATH="$PATH" redis-server --port {port} --bind 127.0.0.1 \
            --daemonize yes --pidfile pid >log
        sleep 1000 &
        until redis-cli -p {port} ping; do :; done
        read line
    """
    process = up.start("--", "sh", "-c", script)
    assert process.stdout.readline() == "PONG\n"
    {"exit": process.stdin.close, "terminate": process.terminate, "kill": process.kill}[ending]()
    process.wait(LIMIT_S)
    local.wait_until(up.has_left_nothing)
    assert not is_listening(Target(port=port))
