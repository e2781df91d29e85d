"""What a server asks of its operating system, tested without starting a server."""

import asyncio
import contextlib
import faulthandler
import os
import signal
import socket
import socketserver
import sys
import time
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock, call, patch

import pytest

from pyredis.base.system import limits, private_socket, processes, sockets
from pyredis.base.system.watchdog import Watchdog
from pyredis.config.config import Config, ConfigError
from pyredis.server.process import process
from pyredis.server.process.host import ProcessHost, TcpConnection
from pyredis.server.process.programs import Programs
from tests.support.systems import unix_module

resource = unix_module("resource")

WAITS = ["sh", "-c", "exec sleep 100"]


def new_host(log: Any = print, **more: Any) -> ProcessHost:
    return ProcessHost(log, os.getcwd(), MagicMock(), **more)


def test_cpu_times_are_told_apart(monkeypatch: pytest.MonkeyPatch) -> None:
    thread = getattr(resource, "RUSAGE_THREAD", None)
    times = {
        thread: MagicMock(ru_utime=5, ru_stime=6),
        resource.RUSAGE_SELF: MagicMock(ru_utime=1, ru_stime=2),
        resource.RUSAGE_CHILDREN: MagicMock(ru_utime=3, ru_stime=4),
    }
    monkeypatch.setattr(resource, "getrusage", times.get)
    use = new_host().cpu()
    assert (use.user_s, use.system_s, use.user_children_s, use.system_children_s) == (1, 2, 3, 4)
    expected = (1, 2) if thread is None else (5, 6)
    assert (use.user_main_thread_s, use.system_main_thread_s) == expected


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_the_host_describes_this_process(monkeypatch: pytest.MonkeyPatch) -> None:
    host = new_host()
    assert host.memory_total_bytes == 1024 * int(Path("/proc/meminfo").read_text().split()[1])
    assert (host.arch_bits, host.multiplexing_api) == (sys.maxsize.bit_length() + 1, "epoll")
    assert sys.version.endswith(f"[{host.compiler}]")
    monkeypatch.setattr(os, "pread", lambda fd, size, at: b"900 70 20 5 0 60 0\n"[at:size])
    use, page = host.memory(), resource.getpagesize()
    assert (use.resident_bytes, use.private_bytes) == (70 * page, 50 * page)


@pytest.mark.parametrize(
    ("how", "exits", "reason", "end"),
    [
        ("segfault", True, "crashed by signal: 11", signal.SIGSEGV),
        ("panic", False, "Guru Meditation", signal.SIGABRT),
        ("assert", False, "DEBUG ASSERT", signal.SIGABRT),
        ("oom", True, "Out Of Memory", 1),
    ],
)
def test_a_crash_is_logged_before_the_process_ends(
    monkeypatch: pytest.MonkeyPatch, how: str, exits: bool, reason: str, end: int
) -> None:
    log, handle = MagicMock(), MagicMock()
    monkeypatch.setattr(os, "_exit", sys.exit)
    monkeypatch.setattr(signal, "raise_signal", sys.exit)
    monkeypatch.setattr(signal, "signal", handle)
    monkeypatch.setattr(faulthandler, "is_enabled", lambda: how == "assert")
    with pytest.raises(SystemExit) as ended:
        new_host(log, exit_on_panic=lambda: exits).crash(how)
    monkeypatch.undo()
    assert ended.value.code == end
    assert "BUG REPORT START" in log.mock_calls[0].args[1]
    assert reason in log.mock_calls[-1].args[1]
    assert handle.mock_calls == ([call(end, signal.SIG_DFL)] if how in "segfault panic" else [])


@pytest.mark.unix("replaces the process")
def test_a_restart_waits_and_starts_where_the_first_process_did(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    host, system = new_host(), MagicMock()
    for module, name in ((time, "sleep"), (os, "chdir"), (os, "execv")):
        monkeypatch.setattr(module, name, getattr(system, name))
    system.execv.side_effect = SystemExit
    host.restart(500, orderly=True)
    host.sleep(-1)
    with pytest.raises(SystemExit):
        host.restart(250, orderly=False)
    again = call.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])
    sleeps = map(call.sleep, [0, 0.1, 0.1, 0.05])
    assert system.mock_calls == [*sleeps, call.chdir(os.getcwd()), again]


def test_a_peer_has_one_step_of_time_for_each_64_kb_and_each_line() -> None:
    sock, sent = MagicMock(), []
    sock.sendall = lambda view: sent.append(len(view))
    line = TcpConnection(sock, 3)
    line.send(bytes(65537))
    assert (sent, sock.settimeout.mock_calls) == ([65536, 1], [call(3)])
    sock.recv.side_effect = [b"\r\n+OK\r", b"\n", b"x" * 65536, b"\r\n", b"x" * 65537]
    assert [line.read_line() for _ in range(3)] == [b"", b"+OK", b"x" * 65536]
    with pytest.raises(TimeoutError):
        line.read_line()
    sock.reset_mock()
    sock.recv.side_effect = lambda size: b"x"
    with patch("time.monotonic", side_effect=range(9)), pytest.raises(TimeoutError):
        TcpConnection(sock, 3).read_line()
    assert sock.settimeout.mock_calls == [call(2), call(1)]


@pytest.mark.unix("Wine sends the reset, but reports a received one as the end of the stream")
def test_a_connection_ends_with_a_reset_so_that_its_port_is_free_at_once() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        line = new_host().dial(*listener.getsockname(), 10_000)
        with listener.accept()[0] as peer:
            line.close()
            with pytest.raises(ConnectionResetError):
                peer.recv(1)


@pytest.mark.unix("runs a shell, and sends signals")
def test_programs_report_their_status_or_their_signal() -> None:
    ends: dict[int, tuple[int, int]] = {}

    def on_end(job: int, status: int, number: int) -> None:
        ends[job] = status, number
        programs.kill(job)  # it has ended, so nothing happens
        programs.kill(2)
        if len(ends) == 2:
            loop.stop()

    with contextlib.closing(asyncio.SelectorEventLoop()) as loop:
        programs = Programs(loop, on_end)
        programs.start(1, ["sh", "-c", "exit 3"])
        programs.start(2, WAITS)
        loop.run_forever()
    assert ends == {1: (3, 0), 2: (0, signal.SIGKILL)}


@pytest.mark.parametrize(
    ("soft", "hard", "raised", "clients"),
    [(64, 9999, 2180, 100), (131, 132, 132, 100), (64, 131, 131, 99), (8, 9, 9, 1)],
)
def test_maxclients_leaves_32_descriptors_below_the_limit(
    monkeypatch: pytest.MonkeyPatch, soft: int, hard: int, raised: int, clients: int
) -> None:
    def set_limit(kind: int, wanted: tuple[int, int]) -> None:
        if wanted[1] > hard:
            raise ValueError("not allowed to raise maximum limit")
        limit[:] = wanted

    limit, config, log = [soft, hard], Config(), MagicMock()
    monkeypatch.setattr(resource, "getrlimit", lambda kind: tuple(limit))
    monkeypatch.setattr(resource, "setrlimit", set_limit)
    config.maxclients = 100
    process.raise_open_files_limit(config, log)
    assert (limit, config.maxclients, log.called) == ([raised, hard], clients, clients < 100)
    process.check_maxclients(config)
    config.maxclients = 10000
    with pytest.raises(ConfigError, match=f"try with {max(1, hard - 32)}$"):
        process.check_maxclients(config)


def test_a_process_limits_itself_as_far_as_it_can(monkeypatch: pytest.MonkeyPatch) -> None:
    def set_limit(kind: int, wanted: tuple[int, int]) -> None:
        found[kind] = wanted
        if kind == resource.RLIMIT_AS:
            raise ValueError

    found: dict[int, tuple[int, int]] = {}
    monkeypatch.setattr(resource, "setrlimit", set_limit)
    monkeypatch.setattr(limits, "_can_confine", lambda: False)  # nothing could undo it
    assert limits.limit_self(5, 3) == limits.Restrictions(
        has_memory_limit=False, is_confined=False, can_import_all=True
    )
    assert found.pop(resource.RLIMIT_CPU) == (5, 6)
    assert found.pop(resource.RLIMIT_AS) == (3 << 20, 3 << 20)
    assert list(found.values()) == [(0, 0)] * 3
    ends = (-signal.SIGXCPU, -signal.SIGKILL)
    assert [limits.exceeded_cpu_limit(MagicMock(returncode=each)) for each in ends] == [True, False]


@pytest.mark.unix("runs a shell, and sends signals")
def test_a_detached_process_can_be_suspended_and_killed(tmp_path: Path) -> None:
    with (tmp_path / "errors").open("wb") as errors:
        child = processes.start_detached(WAITS, errors)
    try:
        assert os.getsid(child.pid) == child.pid
        processes.suspend(child)
        assert os.WIFSTOPPED(os.waitpid(child.pid, os.WUNTRACED)[1])
        processes.resume(child)
        assert os.WIFCONTINUED(os.waitpid(child.pid, os.WCONTINUED)[1])
    finally:
        limits.kill_session(child)
    assert child.returncode == -signal.SIGKILL


@pytest.mark.unix("runs a shell, and sends signals")
def test_the_watchdog_removes_its_processes_and_its_directory(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    watchdog = Watchdog(tmp_path / "data")
    with processes.spawn(WAITS, process_group=watchdog.process_group) as child:
        watchdog.close()
        assert not list(tmp_path.iterdir())
    assert child.returncode == -signal.SIGKILL


@pytest.mark.unix("Unix sockets")
def test_a_private_socket_is_only_for_its_owner(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)  # the length of the path is limited
    path = Path("s")
    server = private_socket.PrivateServer(path, socketserver.BaseRequestHandler)
    with server, private_socket.connect(path) as link:
        assert link.getpeername() == "s"
    with pytest.raises(ConnectionRefusedError):
        private_socket.connect(path)
    monkeypatch.setattr(os, "getuid", lambda: -1)
    with pytest.raises(PermissionError):
        private_socket.connect(path)


def test_only_the_wanted_readiness_is_reported() -> None:
    one, two = socket.socketpair()
    with one, two:
        one.send(b"x")
        idle, readable = both = [one.fileno(), two.fileno()]
        assert sockets.select_ready(both, []) == ([readable], [])
        assert sockets.select_ready([idle], [readable]) == ([], [readable])
        assert sockets.select_ready([], [idle]) == ([], [idle])


@pytest.mark.unix("poll")
def test_asking_for_readiness_does_not_wait() -> None:
    # A slow script asks between its instructions, so each wait would hold it up.
    with socket.socket() as idle, patch("selectors.PollSelector.select", return_value=[]) as select:
        assert sockets.select_ready([idle.fileno()], []) == ([], [])
    select.assert_called_once_with(0)
