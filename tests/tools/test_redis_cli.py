"""``pyredis cli``: the same output as redis-cli, a prompt, streams, lost connections."""

import os
import subprocess
import sys
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyredis import local, testing
from pyredis.protocol.client.blocking import Target
from pyredis.protocol.client.replies import ReplyReader
from pyredis.tools.cli import main
from pyredis.tools.redis_cli.prompt import completions, hint
from pyredis.tools.redis_cli.reply_format import pretty, raw
from pyredis.tools.redis_cli.session import Session
from tests.support import ROOT, PyredisProcess, free_port
from tests.support.systems import unix_module

fcntl = unix_module("fcntl")
pty = unix_module("pty")
termios = unix_module("termios")

OURS = [sys.executable, "-m", "pyredis.tools.cli", "cli"]


@pytest.fixture(scope="module")
def shared_node() -> Iterator[PyredisProcess]:
    node = PyredisProcess("--save", "")
    yield node
    node.close()


def run(
    program: list[str], *arguments: object, stdin: bytes | None = None
) -> tuple[int, bytes, bytes]:
    """Run a client and return its exit status, stdout and stderr."""
    end = subprocess.run(
        [*program, *map(str, arguments)],
        input=stdin or b"",
        capture_output=True,
        cwd=ROOT,
        timeout=60,
        check=False,
    )
    return end.returncode, end.stdout, end.stderr


@pytest.mark.parametrize(
    ("wire", "at_a_terminal", "in_a_pipe"),
    [
        (b"+OK\r\n", "OK", "OK"),
        (b"-ERR no\r\n", "(error) ERR no", "ERR no\n"),
        (b":-5\r\n", "(integer) -5", "-5"),
        (b'$4\r\na"\r\n\r\n', r'"a\"\r\n"', 'a"\r\n'),
        (b"$-1\r\n", "(nil)", ""),
        (b"*-1\r\n", "(nil)", ""),
        (b"*0\r\n", "(empty array)", ""),
        (
            b"*2\r\n*2\r\n:1\r\n*1\r\n+x\r\n_\r\n",
            "1) 1) (integer) 1\n   2) 1) x\n2) (nil)",
            "1\nx\n",
        ),
        (b"*10\r\n" + b":1\r\n" * 10, None, "\n".join("1" * 10)),
        (b"%1\r\n$1\r\na\r\n*2\r\n#t\r\n,1.5\r\n", '1# "a" => 1) (true)\n   2) (double) 1.5', None),
        (b"~1\r\n(123\r\n", "1~ 123", "123"),
        (b"=8\r\ntxt:a\r\nb\r\n", "a\r\nb", "a\r\nb"),
        (b"|1\r\n+a\r\n:1\r\n#f\r\n", "(false)", "(false)"),
    ],
)
def test_replies_are_formatted_for_terminals_and_pipes(
    wire: bytes, at_a_terminal: str | None, in_a_pipe: str | None
) -> None:
    reader = ReplyReader()
    reader.receive(wire)
    (answer,) = reader.replies()
    if at_a_terminal is not None:
        assert pretty(answer).decode() == at_a_terminal
    if in_a_pipe is not None:
        assert raw(answer).decode() == in_a_pipe


@pytest.mark.needs("redis-cli")
def test_output_matches_redis_cli(shared_node: PyredisProcess) -> None:
    script = "return {1, {2, 'a', {}}, false, {ok = 'fine'}, {err = 'ERR bad'}, 3, 4, 5, 6, 7}"
    commands: list[list[object]] = [
        ["SET", "k", 'x"y\\n é'],
        ["GET", "k"],
        ["GET", "missing"],
        ["NOSUCH", "command"],
        ["EVAL", script, 0],
        ["CONFIG", "GET", "maxmemory-s*"],
        ["-3", "CONFIG", "GET", "maxmemory-s*"],
        ["-3", "EVAL", "redis.setresp(3) return {double = 1.5}", 0],
        ["-e", "NOSUCH"],
        ["-n", 3, "SET", "k", "3"],
        ["-n", 3, "STRLEN", "k"],
        ["LRANGE", "k", 0, -1],
        ["CLIENT", "GETNAME"],
        ["LATENCY", "DOCTOR"],
    ]
    for command in commands:
        for form in ("--raw", "--no-raw"):
            given = "-p", shared_node.port, form, *command
            assert run(OURS, *given)[:2] == run(["redis-cli"], *given)[:2], command
    lines = b'SET a 1\n\nGET a\nNOSUCH\nGET "\nMULTI\nINCR a\nEXEC\nGET a'
    for form in ("--raw", "--no-raw"):
        given = "-p", shared_node.port, form
        expected = run(["redis-cli"], *given, stdin=lines)
        assert run(OURS, *given, stdin=lines)[:2] == expected[:2]


def test_last_argument_can_come_from_stdin(shared_node: PyredisProcess) -> None:
    value = bytes(range(256))
    assert run(OURS, "-p", shared_node.port, "-x", "SET", "bytes", stdin=value)[1] == b"OK\n"
    assert shared_node.client()("GET", "bytes") == value


@pytest.mark.slow
def test_node_can_be_addressed_in_several_ways(shared_node: PyredisProcess, tmp_path: Path) -> None:
    uri = f"redis://127.0.0.1:{shared_node.port}/7"
    assert run(OURS, "-u", uri, "CLIENT", "INFO")[1].count(b" db=7 ") == 1
    node = PyredisProcess(
        "--save", "", "--unixsocket", str(tmp_path / "s"), "--requirepass", "secret"
    )
    try:
        assert run(OURS, "-s", tmp_path / "s", "-a", "secret", "PING")[1] == b"PONG\n"
        assert run(OURS, "-s", tmp_path / "s", "PING")[1].startswith(b"NOAUTH")
        status, output, errors = run(OURS, "-s", tmp_path / "s", "-a", "wrong", "PING")
        assert (status, output[:6]) == (0, b"NOAUTH")
        assert errors.startswith(b"AUTH failed: WRONGPASS")
    finally:
        node.close()


def test_push_messages_appear_between_replies(shared_node: PyredisProcess) -> None:
    """With RESP3 an invalidation comes before the reply of the command that caused it."""
    lines = b"CLIENT TRACKING ON\nSET k 1\nGET k\nSET k 2\nGET k\n"
    output = run(OURS, "-p", shared_node.port, "-3", "--raw", stdin=lines)[1]
    assert sorted(output.split()) == [b"1", b"2", b"OK", b"OK", b"OK", b"invalidate", b"k"]


def test_a_shutdown_needs_no_reply() -> None:
    node = PyredisProcess("--save", "")
    try:
        assert run(OURS, "-p", node.port, "SHUTDOWN") == (0, b"", b"")
        assert node.finish() == 0
    finally:
        node.close()


def test_h_alone_prints_help(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="0"):
        main(["cli", "-h"], "pyredis")
    assert "usage: pyredis cli" in capsys.readouterr().out


def test_help_needs_no_server(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["cli", "-p", "1", "help", "config", "get"], "pyredis") == 0
    assert capsys.readouterr().out.startswith("CONFIG GET parameter [parameter ...]\n")
    assert main(["cli", "-p", "1", "HELP"], "pyredis") == 0
    assert "usage: pyredis cli" in capsys.readouterr().out


def test_connection_failure_is_reported() -> None:
    port = free_port()
    text = f"Could not connect to Redis at 127.0.0.1:{port}: Connection refused\n".encode()
    assert run(OURS, "-p", port, "PING") == (1, b"", text)
    assert run(OURS, "-p", port, stdin=b"PING\nPING\n") == (1, b"", text)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["-h", "a..b"], "Could not connect to Redis at a..b:6379: "),
        (["-u", "redis://h:abc"], "The URL is wrong: Port could not be cast"),
        (["-u", "redis://h:99999"], "The URL is wrong: Port out of range"),
        (["-u", "redis://[::1"], "The URL is wrong: Invalid IPv6 URL"),
        (["-u", "http://h"], "A URL begins with redis://, rediss:// or unix://"),
        (["--tls", "--cacert", "/no/ca"], "Could not connect to Redis at {}: /no/ca: No such file"),
        (["--tls", "--cert", "/no/cert"], "Could not connect to Redis at {}: /no/cert: No such"),
    ],
)
def test_mistakes_are_reported_in_a_line(
    shared_node: PyredisProcess,
    arguments: list[str],
    message: str,
    capsys: pytest.CaptureFixture[str],
) -> None:
    port = ["-p", str(shared_node.port)] if "--tls" in arguments else []
    assert main(["cli", *port, *arguments, "PING"], "pyredis") == 1
    place = f"127.0.0.1:{shared_node.port}"
    assert capsys.readouterr().err.startswith(message.replace("{}", place))


class Terminal:
    """``pyredis cli`` running on a pseudo-terminal."""

    def __init__(self, home: Path, *arguments: object, kind: str = "dumb") -> None:
        self._terminal, inner = pty.openpty()
        self.process = subprocess.Popen(
            [*OURS, *map(str, arguments)],
            stdin=inner,
            stdout=inner,
            stderr=inner,
            cwd=ROOT,
            env={**os.environ, "HOME": str(home), "TERM": kind},
            start_new_session=True,
            preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),
        )
        os.close(inner)

    def until(self, text: str) -> str:
        """Return the output up to and including a text."""
        shown = ""
        try:
            while text not in shown:
                shown += os.read(self._terminal, 1 << 16).decode()
        except BaseException as error:  # such as the test's timeout
            error.add_note(f"Waiting for {text!r}, the terminal has shown {shown!r}")
            raise
        return shown.replace("\r\n", "\n")

    def type(self, text: str) -> None:
        os.write(self._terminal, text.encode())

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        os.close(self._terminal)


@pytest.mark.slow
def test_interactive_session_works(shared_node: PyredisProcess, tmp_path: Path) -> None:
    place = f"127.0.0.1:{shared_node.port}"
    terminal = Terminal(tmp_path, "-p", shared_node.port)
    try:
        terminal.until(f"{place}> ")
        for typed, shown, prompt in (
            ("SET greeting hello", "OK", ""),
            ("GET greeting", '"hello"', ""),
            ("SELECT 5", "OK", "[5]"),
            ("MULTI", "OK", "[5](TX)"),
            ("SELECT 3", "QUEUED", "[3](TX)"),
            ("DISCARD", "OK", "[5]"),
            ("MULTI", "OK", "[5](TX)"),
            ("SELECT 4", "QUEUED", "[4](TX)"),
            ("RESET", "RESET", ""),
            ("SELECT 5", "OK", "[5]"),
            ("AUTH secret", "(error) ERR AUTH", "[5]"),
            ("MIGRATE 127.0.0.1 1 absent 0 10 AUTH2 user secret", "NOKEY", "[5]"),
            ("help get", "GET key\n", "[5]"),
            ("SUBSCRIBE news", "Reading messages", None),
            ("\x03", "", "[5]"),
        ):
            terminal.type(typed if typed == "\x03" else f"{typed}\n")
            assert shown in terminal.until(shown if prompt is None else f"{place}{prompt}> ")
        terminal.type("quit\n")
        assert terminal.process.wait(20) == 0
    finally:
        terminal.close()
    history = (tmp_path / ".pyredis_history").read_text()
    assert "GET greeting" in history
    assert "secret" not in history


@pytest.mark.slow
def test_the_prompt_outlives_the_server(tmp_path: Path) -> None:
    node = PyredisProcess("--save", "")
    terminal = Terminal(tmp_path, "-p", node.port)
    try:
        terminal.until("> ")
        node.close()
        terminal.type("PING\n")
        assert f"\n127.0.0.1:{node.port}: " in terminal.until("not connected> ")
        terminal.type("PING\n")
        assert "Connection refused" in terminal.until("not connected> ")
        terminal.type("exit\n")
        assert terminal.process.wait(20) == 0
    finally:
        terminal.close()


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("get", " key"),
        ("GET k ", ""),
        ("nonsense ", ""),
        ('set "unfinished ', ""),
        ('expire "two words" ', "seconds [NX|XX|GT|LT]"),
        ("expire nx 5 ", "[NX|XX|GT|LT]"),
        ("set k v ex 10 nx ", "[GET]"),
        ("zadd k nx ch ", "[GT | LT] [INCR] score member [score member ...]"),
        ("scan 0 match count ", "[COUNT count] [TYPE type]"),
        ("config get ", "parameter [parameter ...]"),
    ],
)
def test_hint_shows_the_missing_arguments(line: str, expected: str) -> None:
    assert hint(line) == expected


def test_completions_cover_all_kinds_of_server() -> None:
    assert {"GET", "SENTINEL", "CLUSTER"} <= set(completions([]))
    assert "CKQUORUM" in completions(["SENTINEL"])
    assert "REWRITE" in completions(["HELP", "CONFIG"])
    assert completions(["EXPIRE", "K", "5"]) == ["GT", "LT", "NX", "XX"]


@pytest.mark.slow
def test_terminal_completes_hints_and_recalls(shared_node: PyredisProcess, tmp_path: Path) -> None:
    for keys in (
        ("ech\t", "echo", " ", "message", "recalled\n"),
        ("\x1b[A\x1b[A", "recalled", "\n"),
    ):
        terminal = Terminal(tmp_path, "-p", shared_node.port, kind="xterm")
        try:
            terminal.until(f"{shared_node.port}>")
            for typed, shown in zip(keys[::2], (*keys[1::2], '"recalled"'), strict=True):
                terminal.type(typed)
                terminal.until(shown[-1] if typed.endswith("\t") else shown)
            terminal.type("clear\n")
            terminal.until("\x1b[2J")
        finally:
            terminal.close()
    assert (tmp_path / ".pyredis_history").stat().st_mode & 0o777 == 0o600


@pytest.mark.slow
def test_pipe_loads_keys_and_scan_lists_them(shared_node: PyredisProcess) -> None:
    place = "-p", shared_node.port, "-n", 9
    data = b"".join(b"SET bulk:%d %s\r\n" % (n, b"x" * 200) for n in range(3000))
    data += b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2\r\n\r\n\r\nINCR k\n"
    status, out, error = run(OURS, *place, "--pipe", stdin=data)
    assert (status, out) == (1, b"errors: 1, replies: 3002\n")
    assert error.startswith(b"ERR value is not an integer")
    out = run(OURS, *place, "--scan", "--pattern", "bulk:*", "--count", 100)[1]
    assert sorted(out.split()) == sorted(b"bulk:%d" % n for n in range(3000))
    for data in (b"*2\r\n$3\r\nGET\r\n", b"*x\r\n", b"CLIENT REPLY OFF\n"):
        status, out, error = run(OURS, *place, "--pipe", stdin=b"PING\n" + data)
        assert (status, out) == (1, b"errors: 0, replies: 1\n")
        assert error.startswith(b"Stopped before command 2: ")
    assert run(OURS, *place, "-n", 99, "--pipe", stdin=b"SET misplaced 1\n")[:2] == (1, b"")


def test_no_command_runs_in_a_database_that_was_not_asked_for(
    capsys: pytest.CaptureFixture[str],
) -> None:
    with testing.Server() as server, server.client() as client:
        client.set("k", 1)
        assert main(["cli", "-p", str(server.port), "-n", "99", "FLUSHDB"]) == 1
        assert "out of range" in capsys.readouterr().err
        assert client.exists("k")
        # At the prompt the user can go on, for example with AUTH, but must see the true database.
        options = Namespace(
            show=raw, connect_s=None, errors_fail=False, follows=False, protocol="", database="99"
        )
        session = Session(Target(port=server.port), options)
        session.connect(is_interactive=True).close()
        assert session.prompt == f"127.0.0.1:{server.port}> "


@pytest.mark.slow
def test_pipe_follows_the_redirections_of_a_cluster() -> None:
    with local.LocalCluster([[local.PYREDIS]] * 2) as cluster:
        source, target = cluster.members
        target.call("CLUSTER", "SETSLOT", 0, "IMPORTING", source.node.run_id)
        source.call("CLUSTER", "SETSLOT", 0, "MIGRATING", target.node.run_id)
        keys = [b"{3560}open", *(b"k%d" % n for n in range(20))]
        data = b"".join(b"RPUSH %b %d\n" % (key, n) for n in range(3) for key in keys)
        for member in cluster.members:
            outcome = run(OURS, "-p", member.port, "-c", "--pipe", stdin=data)
            assert outcome == (0, b"errors: 0, replies: 63\n", b"")
        reads = b"".join(b"LRANGE %b 0 -1\n" % key for key in keys)
        assert run(OURS, "-p", source.port, "-c", stdin=reads)[1] == b"0\n1\n2\n" * 2 * len(keys)
        # The other node would run the commands of a transaction one by one.
        status, out, error = run(
            OURS, "-p", source.port, "-c", "--pipe", stdin=b"MULTI\nDEL a\nEXEC\n"
        )
        assert (status, out, error[:6]) == (1, b"errors: 2, replies: 3\n", b"MOVED ")
