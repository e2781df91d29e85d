"""The process as scripts and tools see it: arguments, startup text, signals and files."""

import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyredis.config.config import Config, ConfigError
from pyredis.server.process.process import OomScore
from tests.support import ROOT, PyredisProcess, WireClient, free_port

pytestmark = pytest.mark.ci  # Each test starts a process.


@contextlib.contextmanager
def running(*options: str, stdin: bytes | None = None) -> Iterator[PyredisProcess]:
    server = PyredisProcess(*options, stdin=stdin)
    try:
        yield server
    finally:
        server.close()


def run(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "pyredis", *arguments],
        capture_output=True,
        text=True,
        timeout=30,
        cwd=ROOT,
        check=False,
    )


@pytest.mark.slow
def test_version_and_help_are_printed() -> None:
    version = run("--version")
    assert version.returncode == 0
    assert version.stdout.startswith("Redis server v=8.12.")
    usage = run("--help")
    assert usage.returncode == 0
    assert "Usage: pyredis-server" in usage.stdout


@pytest.mark.slow
def test_only_the_first_argument_can_be_a_flag() -> None:
    assert run("-v", "and", "more").returncode == 0
    assert run("--port", "0", "--version").returncode == 1


@pytest.mark.slow
def test_startup_text_is_logged_once() -> None:
    """The startup message appears once: as a log line, or as a banner if the logo is enabled."""
    for logo, first in (("no", "Running mode=standalone, port="), ("yes", "Running in standalone")):
        with running("--save", "", "--always-show-logo", logo) as node:
            for text in (first, "Server initialized", "Ready to accept connections"):
                assert node.log.count(text) == 1
            assert node.log.count(f" PID: {node.process.pid}\n") == (logo == "yes")
            if logo == "no":
                stamp = rf"{node.process.pid}:[CM] \d\d \w{{3}} \d{{4}} [\d:]{{8}}\.\d{{3}} [*#] \S"
                assert all(re.match(stamp, line) for line in node.log.splitlines())


@pytest.mark.sample(1)
@pytest.mark.parametrize("options", [["--port", "0"], ["--bind", ""], ["--bind", "-192.0.2.1"]])
def test_server_does_not_start_without_a_listener(options: list[str], tmp_path: Path) -> None:
    end = run("--port", str(free_port()), "--dir", str(tmp_path), "--pidfile", "pid", *options)
    assert end.returncode == 1
    assert end.stdout.endswith(" # Configured to not listen anywhere, exiting.\n")
    assert "initialized" not in end.stdout
    assert not list(tmp_path.iterdir())


def test_missing_config_file_is_reported_in_the_log(tmp_path: Path) -> None:
    """A missing configuration file is reported on standard output, which test harnesses watch."""
    path = tmp_path / "redis.conf"
    for missing in (path, tmp_path / "included.conf"):
        end = run(str(path))
        name = missing.as_posix()
        text = f" # Fatal error, can't open config file '{name}': No such file or directory\n"
        assert (end.returncode, end.stderr) == (1, "")
        assert end.stdout.replace("\\", "/").endswith(text)
        assert ":C " in end.stdout
        path.write_text(f"include {tmp_path}/included.conf\n")


def test_empty_config_file_name_is_ignored() -> None:
    """An empty configuration file name, as from an unset shell variable, is ignored."""
    end = run("", "--port", "0")
    assert "Configured to not listen anywhere" in end.stdout


INTERRUPTED = """
import os, signal, sys
class Interrupt:
    def find_spec(self, name, path, target=None):
        if name == "pyredis.server.launch":
            os.kill(os.getpid(), signal.SIGINT)
sys.meta_path.insert(0, Interrupt())
from pyredis.__main__ import main
main(["--port", "0"])
"""


@pytest.mark.unix("sends signals")
def test_interrupt_during_startup_is_silent() -> None:
    end = subprocess.run(
        [sys.executable, "-c", INTERRUPTED], capture_output=True, cwd=ROOT, timeout=30, check=False
    )
    assert (end.returncode, end.stdout, end.stderr) == (-signal.SIGINT, b"", b"")


def test_small_maxmemory_still_holds_data() -> None:
    with running("--save", "", "--maxmemory", "2mb", "--maxmemory-policy", "allkeys-lru") as node:
        client = node.client()
        for number in range(30):
            client("SETRANGE", f"k{number}", 100_000, "x")
        assert 10 < client("DBSIZE") < 20


@pytest.mark.unix("sends signals")
def test_sigalrm_logs_the_stacks() -> None:
    with running("--save", "") as node:
        os.kill(node.process.pid, signal.SIGALRM)
        node.wait_for("Received SIGALRM")
        node.wait_for("most recent call first")
        assert node.client()("PING") == b"PONG"


@pytest.mark.linux("only Linux has an OOM score")
def test_the_oom_score_follows_its_directives(tmp_path: Path) -> None:
    file, lines = tmp_path / "score", []
    file.write_text("7")
    config = Config()
    score = OomScore(config, lambda level, text: lines.append(text), str(file))
    assert score.apply(score.PRIMARY)
    assert file.read_text() == "7"
    config.set([("oom-score-adj-values", "10 20 -2000")])
    assert file.read_text() == "7", "the score is left unchanged"
    config.set([("oom-score-adj", "yes")])
    assert file.read_text() == "17"
    assert score.apply(score.REPLICA)
    config.set([("oom-score-adj-values", "10 25 -2000")])
    assert file.read_text() == "32"
    config.set([("oom-score-adj", "absolute")])
    assert file.read_text() == "25"
    assert score.apply(score.CHILD)
    assert file.read_text() == "-1000"
    config.set([("oom-score-adj", "no")])
    assert file.read_text() == "7", "the original score is restored"
    file.unlink()
    (tmp_path / "score").mkdir()
    with pytest.raises(ConfigError, match=r"Failed to set current oom_score_adj\. Check"):
        config.set([("oom-score-adj", "relative")])
    assert config.oom_score_adj == "no"
    assert lines == ["Unable to write oom_score_adj: Is a directory"]


def test_commands_are_renamed_and_removed(tmp_path: Path) -> None:
    conf = tmp_path / "redis.conf"
    conf.write_text('save ""\nrename-command GET fetch\nrename-command FLUSHALL ""\n')
    with running(str(conf)) as node:
        client = node.client()
        client("SET", "a", "1")
        assert client("Fetch", "a") == b"1"
        assert client("GET", "a").startswith(b"ERR unknown command 'GET'")
        assert client("FLUSHALL").startswith(b"ERR unknown command 'FLUSHALL'")
        assert client("COMMAND", "INFO", "get", "flushall") == [None, None]
        assert client("COMMAND", "INFO", "fetch")[0][0] == b"get"


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("rename-command NOPE x", "No such command in rename-command"),
        ("rename-command GET set", "Target command name already exists"),
        ("loadmodule /x.so", "cannot be loaded"),
    ],
)
def test_unsupported_settings_are_rejected_at_startup(
    tmp_path: Path, line: str, reason: str
) -> None:
    conf = tmp_path / "redis.conf"
    conf.write_text(f"{line}\n")
    end = run(str(conf), "--port", "0")
    assert end.returncode == 1
    assert reason in end.stderr


def test_config_file_stdin_and_arguments_apply_in_order(tmp_path: Path) -> None:
    path = tmp_path / "redis.conf"
    path.write_text("maxmemory 1gb\ntimeout 7\n# a comment\ntcp-keepalive 11\n")
    with running(str(path), "--timeout", "9", "--maxmemory 700mb", "-", stdin=b"hz 50\n") as node:
        client = node.client()
        for name, value in (
            ("maxmemory", b"734003200"),
            ("timeout", b"9"),
            ("tcp-keepalive", b"11"),
            ("hz", b"50"),
        ):
            assert client("CONFIG", "GET", name)[1] == value


def test_a_bad_directive_names_file_and_line(tmp_path: Path) -> None:
    path = tmp_path / "redis.conf"
    path.write_text("port 0\nno-such-thing 1\n")
    result = run(str(path))
    assert result.returncode == 1
    assert "*** FATAL CONFIG FILE ERROR" in result.stderr
    assert "at line 2" in result.stderr
    assert ">>> 'no-such-thing 1'" in result.stderr


def test_rewrite_keeps_the_file_and_adds_what_changed(tmp_path: Path) -> None:
    path = tmp_path / "redis.conf"
    path.write_text("# mine\ntimeout 3\n")
    with running(str(path), "--save", "") as node:
        client = node.client()
        assert client("CONFIG", "SET", "timeout", "5", "maxmemory", "5mb") == b"OK"
        assert client("CONFIG", "REWRITE") == b"OK"
    text = path.read_text()
    assert text.startswith("# mine\ntimeout 5\n")
    assert "maxmemory 5mb" in text


@pytest.mark.unix("sends signals")
@pytest.mark.parametrize("name", ["SIGTERM", "SIGINT"])
def test_signals_shut_down_gracefully(name: str) -> None:
    with running("--save", "") as node:
        node.process.send_signal(getattr(signal, name))
        assert node.finish() == 0
        assert f"{node.process.pid}:signal-handler (" in node.log
        assert f") Received {name} scheduling shutdown..." in node.log
        assert "ready to exit, bye bye" in node.log


@pytest.mark.unix("sends signals")
def test_signal_after_shutdown_does_nothing() -> None:
    """A signal has no effect on a process that has shut down and is waiting to restart."""
    with running("--save", "") as node:
        node.client().send("DEBUG", "RESTART", 100_000)
        node.wait_for("bye bye")
        node.process.terminate()
        assert node.finish() == 0
        assert node.log.endswith("bye bye...\n")


@pytest.mark.unix("sends signals")
def test_server_survives_sigstop_and_sigcont() -> None:
    with running("--save", "") as node:
        client = node.client()
        client("SET", "a", "1")
        node.process.send_signal(signal.SIGSTOP)
        client.send("GET", "a")
        node.process.send_signal(signal.SIGCONT)
        assert client.read() == b"1"


def test_shutdown_ends_the_process_without_a_reply() -> None:
    with running("--save", "") as node:
        client = node.client()
        client.send("SHUTDOWN", "NOSAVE")
        with pytest.raises(ConnectionError):
            client.read()
        with pytest.raises(ConnectionRefusedError):
            WireClient(node.port)
        assert node.finish() == 0


@pytest.mark.unix("sends signals")
def test_log_file_is_relative_to_dir_and_pid_file_is_written(tmp_path: Path) -> None:
    with running(
        "--dir", str(tmp_path), "--pidfile", "node.pid", "--save", "", "--loglevel", "verbose"
    ) as node:
        pid_file = tmp_path / "node.pid"
        assert pid_file.read_text() == f"{node.process.pid}\n"
        node.process.send_signal(signal.SIGTERM)
        assert node.finish() == 0
        assert not pid_file.exists()


@pytest.mark.unix("forks")
def test_daemonize_detaches_the_server(tmp_path: Path) -> None:
    port = free_port()
    result = run(
        "--port", str(port), "--daemonize", "yes", "--dir", str(tmp_path), "--logfile", "log",
        "--pidfile", str(tmp_path / "pid"), "--save", "", "--bind", "127.0.0.1",
    )  # fmt: skip
    assert result.returncode == 0
    client = WireClient(port)  # The command has waited for the start.
    info = client("INFO", "server")
    pid = int((tmp_path / "pid").read_text())
    assert f"process_id:{pid}\r\n".encode() in info
    assert "Ready to accept connections" in (tmp_path / "log").read_text()
    client.send("SHUTDOWN", "NOSAVE")
    with pytest.raises(ConnectionError):
        client.read()


@pytest.mark.unix("forks")
@pytest.mark.parametrize(
    ("options", "reason"),
    [
        (["--bind", "127.0.0.1", "--loglevel", "nothing"], "Failed listening on port"),
        (["--port", "0", "--unixsocket", "s", "--logfile", "log"], "Fatal error loading the DB"),
        (["--cluster-enabled", "yes"], "invalid line: vars currentEpoch x"),
    ],
    ids=["port", "snapshot", "nodes.conf"],
)
def test_a_refused_daemon_says_why(tmp_path: Path, options: list[str], reason: str) -> None:
    (tmp_path / "dump.rdb").write_text("damaged")
    myself = f"{'a' * 40} :0@0 myself,master - 0 0 0 connected"
    (tmp_path / "nodes.conf").write_text(f"{myself}\nvars currentEpoch x internalSecret 616263\n")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        common = "--daemonize", "yes", "--dir", str(tmp_path), "--pidfile", "pid"
        result = run("--port", port, *common, *options)
    assert result.returncode == 1
    assert reason in result.stderr
    assert "616263" not in result.stderr


@pytest.mark.unix("uses a Unix socket")
@pytest.mark.sample(1)
@pytest.mark.parametrize("mode", ["systemd", "auto"])
def test_systemd_is_notified(mode: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "notify"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
        channel.bind(str(path))
        channel.settimeout(10)
        monkeypatch.setenv("NOTIFY_SOCKET", str(path))
        with running("--supervised", mode, "--save", "900 1") as node:
            assert channel.recv(4096) == b"STATUS=Redis is loading...\n"
            assert channel.recv(4096) == b"STATUS=Ready to accept connections\n"
            assert channel.recv(4096) == b"READY=1\n"
            assert b"process_supervised:systemd" in node.client()("INFO", "server")
            node.client()("SET", "a", "1")
            node.process.terminate()
            assert channel.recv(4096) == b"STOPPING=1\n"
            assert channel.recv(4096) == b"STATUS=Saving the final RDB snapshot\n"
            assert node.finish() == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize("mode", ["systemd", "upstart", "auto"])
def test_missing_supervisor_is_tolerated(mode: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("NOTIFY_SOCKET", raising=False)
    monkeypatch.delenv("UPSTART_JOB", raising=False)
    with running("--supervised", mode, "--save", "") as node:
        assert b"process_supervised:no" in node.client()("INFO", "server")
        assert ("supervision requested, but" in node.log) == (mode != "auto")


@pytest.mark.unix("sends signals")
def test_upstart_sees_the_server_stop(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("UPSTART_JOB", "redis")
    with running("--supervised", "auto", "--save", "") as node:
        _, status = os.waitpid(node.process.pid, os.WUNTRACED)
        assert os.WIFSTOPPED(status)
        node.process.send_signal(signal.SIGCONT)
        assert node.client()("PING") == b"PONG"


@pytest.mark.unix("sends signals")
@pytest.mark.sample(1)
@pytest.mark.parametrize("second", ["SIGTERM", "SHUTDOWN"])
def test_the_final_save_is_made_once(second: str) -> None:
    with running("--save", "900 1") as node:
        client = node.client()
        client("MSET", *(word for number in range(100) for word in (number, number)))
        client("CONFIG", "SET", "rdb-key-save-delay", 5_000)
        if second == "SHUTDOWN":
            client.send("SHUTDOWN")
        else:
            node.process.terminate()
        node.wait_for("Saving the final RDB snapshot")
        node.process.terminate()
        assert node.finish() == 0
        assert node.log.count("User requested shutdown") == 1
        assert node.log.count("DB saved on disk") == 1


@pytest.mark.unix("sends signals")
def test_a_crash_leaves_a_report_with_a_stack_trace(tmp_path: Path) -> None:
    with running("--save", "") as node:
        os.kill(node.process.pid, signal.SIGSEGV)
        assert node.finish() != 0
        assert "Segmentation fault" in node.log
        assert "serve" in node.log


@pytest.mark.unix("sends signals")
def test_second_interrupt_kills_at_once() -> None:
    with running("--save", "", "--busy-reply-threshold", "10") as node:
        client = node.client()
        node.client().send("EVAL", "while true do end", "0")
        while not client("PING").startswith(b"BUSY"):
            pass  # the server has not reached that point yet
        node.process.send_signal(signal.SIGINT)
        # Simultaneous signals would be merged. The reply shows that the handler has returned.
        node.wait_for("Received SIGINT")
        assert client("PING").startswith(b"BUSY")
        node.process.send_signal(signal.SIGINT)
        assert node.finish() == 1
        assert "You insist" in node.log


@pytest.mark.unix("sends signals")
def test_a_second_interrupt_leaves_no_temporary_file() -> None:
    with running("--save", "900 1") as node:
        client = node.client()
        client("MSET", *(word for number in range(100) for word in (number, number)))
        client("CONFIG", "SET", "rdb-key-save-delay", 100_000)
        file = Path(node.folder, f"temp-{node.process.pid}.rdb")
        node.process.send_signal(signal.SIGINT)
        while not file.exists():
            assert node.process.poll() is None
        node.process.send_signal(signal.SIGINT)
        assert node.finish() == 1
        assert not file.exists()


@pytest.mark.unix("sends signals")
def test_interrupt_after_an_aborted_shutdown_counts_as_the_first() -> None:
    with running("--save", "") as node:
        client, replica = node.client(), node.client()
        replica.send("PSYNC", "?", "-1")
        while client("ROLE")[2] == [] and b"slave" not in client("CLIENT", "LIST", "TYPE", "slave"):
            pass
        client("SET", "a", "1")
        for _ in range(2):
            node.process.send_signal(signal.SIGINT)
            node.wait_for("Waiting for replicas before shutting down.")
            assert client("SHUTDOWN", "ABORT") == b"OK"
            node.log = ""
        assert client("PING") == b"PONG"


FLOODED = """
import signal, sys
from pyredis.server.data_node import DataServer
from pyredis.server.launch import launch
from pyredis.server.process.log import Log

def from_signal(log, text):
    print(text)
    signal.raise_signal(signal.{0})

Log.from_signal = from_signal
DataServer.ready = lambda program: signal.raise_signal(signal.{0})
sys.exit(launch(sys.argv[1:], DataServer))
"""


@pytest.mark.unix("sends signals")
@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM"])
def test_signals_do_not_interrupt_their_handler(name: str) -> None:
    """A flood of signals, in which the next one always arrives while the handler writes the log."""
    command = [sys.executable, "-c", FLOODED.format(name), "--port", str(free_port()), "--save", ""]
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, cwd=ROOT, check=True)
    assert done.stdout.count(f"Received {name}") == 1
