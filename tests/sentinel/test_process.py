"""A Sentinel as a process: how it starts and ends, its file, its scripts."""

import contextlib
import errno
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import trustme

from pyredis.config.config import Config
from pyredis.config.file import FatalConfigError
from pyredis.local import HOST, free_port
from pyredis.protocol.client.info import parse_pairs
from pyredis.sentinel.server.process import Environment, SentinelProcess
from pyredis.server.launch import launch, load_config
from tests.sentinel.groups import (
    DATA,
    NAME,
    OURS,
    REDIS,
    REDIS_SENTINEL,
    SENTINELS,
    MixedGroup,
    Process,
    new_process,
    until,
)
from tests.support import ROOT, Push, WireClient

OURS_COMMANDS = {
    "pyredis-sentinel": [sys.executable, "-m", "pyredis.sentinel"],
    "--sentinel": [sys.executable, "-m", "pyredis"],
}


def run(*command: str, folder: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        command, capture_output=True, text=True, timeout=30, cwd=folder, check=False,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
    )  # fmt: skip


@pytest.mark.needs("redis-sentinel")
@pytest.mark.parametrize(
    "lines",
    [
        f"sentinel monitor {NAME} {HOST} 7 2\nsentinel bogus x",
        f"sentinel monitor {NAME} {HOST} 7 2\n# a remark\nsentinel down-after-milliseconds other 5",
        f"sentinel monitor {NAME} {HOST} 7 0",
        "port 1\nsentinel monitor",
        "bogus",
    ],
)
def test_a_bad_line_is_reported_as_redis_does(
    lines: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "sentinel.conf"
    path.write_text(lines)
    real = run(REDIS_SENTINEL, str(path), folder=tmp_path)
    assert launch([str(path)], SentinelProcess) == real.returncode == 1
    ours = capsys.readouterr().err
    assert ours.strip().splitlines()[1:] == real.stderr.strip().splitlines()[1:]


@pytest.mark.parametrize("option", ["notification-script", "client-reconfig-script"])
def test_the_path_of_a_script_is_relative_to_dir(option: str, tmp_path: Path) -> None:
    (tmp_path / "script").touch(0o755)
    path = tmp_path / "sentinel.conf"
    lines = f"sentinel monitor {NAME} {HOST} 7 2\nsentinel {option} {NAME} ./script\n"
    path.write_text(f"{lines}dir {tmp_path}\n")
    load_config([str(path)], SentinelProcess)
    path.write_text(lines)
    with pytest.raises(FatalConfigError, match="non existing"):
        load_config([str(path)], SentinelProcess)


@pytest.mark.slow
def test_startup_requires_a_writable_configuration_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for arguments, reason in (
        ([], "A Sentinel keeps its state in its configuration file"),
        (
            ["none.conf"],
            f"Fatal error, can't open config file '{tmp_path}/none.conf': No such file",
        ),
    ):
        end = run(*OURS_COMMANDS["pyredis-sentinel"], *arguments, folder=tmp_path)
        assert end.returncode == 1
        assert f" # {reason}" in end.stdout
        assert ":X " in end.stdout

    def read_only(path: str, flags: int) -> int:
        raise OSError(errno.EROFS, "Read-only file system")

    with monkeypatch.context() as patch:
        patch.setattr(os, "open", read_only)
        reason = SentinelProcess.why_cannot_start("file")
    assert reason == "Sentinel config file file is not writable: Read-only file system. Exiting..."


@pytest.fixture
def sentinel(tmp_path: Path) -> Iterator[Process]:
    """Return a pyredis Sentinel that monitors a closed port, not started yet."""
    lines = [
        f"sentinel monitor {NAME} {HOST} 1 1",
        f"sentinel down-after-milliseconds {NAME} 100",
    ]
    process = new_process(
        OURS_COMMANDS["pyredis-sentinel"], tmp_path / "s", HOST, free_port(), lines
    )
    yield process
    process.close()


@pytest.mark.slow
def test_startup_and_shutdown(sentinel: Process) -> None:
    sentinel.command = [*OURS_COMMANDS["--sentinel"], str(sentinel.config_path), "--sentinel"]
    sentinel.start()
    assert sentinel.info("server")["redis_mode"] == "sentinel"
    my_id = sentinel("SENTINEL", "MYID").decode()
    assert f"sentinel myid {my_id}" in sentinel.config_path.read_text().splitlines()
    assert sentinel("SENTINEL", "CONFIG", "GET", "loglevel") == [b"loglevel", b"notice"]
    assert sentinel("SENTINEL", "CONFIG", "SET", "loglevel", "warning") == b"OK"
    assert "loglevel warning" in sentinel.config_path.read_text().splitlines()
    assert sentinel.stop() == 0
    log = sentinel.read_log()
    for text in (
        "Running mode=sentinel, port=",
        f"+monitor master {NAME} {HOST} 1 quorum 1",
        "Received SIGTERM scheduling shutdown...",
        "Sentinel is now ready to exit",
    ):
        assert log.count(text) == 1
    assert "new configuration saved on disk" in log
    sentinel.start()
    assert sentinel("SENTINEL", "MYID").decode() == my_id
    with pytest.raises(ConnectionError):
        sentinel("SHUTDOWN")
    assert sentinel.wait() == 0


KNOWN = f"""
sentinel myid {"5" * 40}
sentinel monitor {NAME} {HOST} 1 2
sentinel down-after-milliseconds {NAME} 60000
sentinel failover-timeout {NAME} 70000
sentinel parallel-syncs {NAME} 3
sentinel auth-pass {NAME} secret
sentinel auth-user {NAME} someuser
sentinel config-epoch {NAME} 5
sentinel leader-epoch {NAME} 6
sentinel known-replica {NAME} {HOST} 2
sentinel known-replica {NAME} ::1 3
sentinel known-sentinel {NAME} {HOST} 4 {"6" * 40}
sentinel rename-command {NAME} CONFIG other
sentinel monitor second {HOST} 5 1
sentinel current-epoch 7
sentinel config-epoch second 0
sentinel leader-epoch second 0
sentinel announce-ip "192.0.2.1"
sentinel announce-port 7000
sentinel sentinel-user watcher
sentinel sentinel-pass word
"""


@pytest.mark.needs("redis-sentinel")
@pytest.mark.parametrize("first", [OURS, REDIS])
def test_both_programs_read_the_file_of_the_other(first: str, sentinel: Process) -> None:
    commands = {OURS: OURS_COMMANDS["pyredis-sentinel"], REDIS: [REDIS_SENTINEL]}
    sentinel.change(lambda lines: [*lines[:3], *KNOWN.splitlines()])
    files = []
    for kind in (first, OURS if first == REDIS else REDIS):
        sentinel.use(commands[kind])
        sentinel.start()
        assert sentinel("SENTINEL", "FLUSHCONFIG") == b"OK"
        sentinel.stop()
        lines = sentinel.config_path.read_text().splitlines()
        files.append({line for line in lines if line.startswith("sentinel ")})
    assert files[0] == files[1] == {line for line in KNOWN.splitlines() if line}


@pytest.mark.needs("redis-sentinel")
def test_tls_on_all_links(tmp_path: Path) -> None:
    """Servers and Sentinels of both pyredis and Redis work together over TLS only."""
    authority = trustme.CA()
    certificate = authority.issue_cert(HOST)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    certificate.private_key_and_cert_chain_pem.write_to_path(tmp_path / "node.pem")
    files = [
        f"tls-{name}-file {tmp_path}/{file}.pem"
        for name, file in (("ca-cert", "ca"), ("cert", "node"), ("key", "node"))
    ]
    ports = [free_port() for _ in range(3)]
    watched = [
        "tls-replication yes",
        f"sentinel monitor {NAME} {HOST} {ports[0]} 2",
        f"sentinel down-after-milliseconds {NAME} 5000",
    ]
    processes = [
        new_process(
            command, tmp_path / str(port), HOST, free_port(), [f"tls-port {port}", *files, *lines]
        )
        for port, command, lines in zip(
            ports,
            (DATA[OURS], SENTINELS[OURS], SENTINELS[REDIS]),
            ([], watched, watched),
            strict=True,
        )
    ]
    try:
        for each in processes:
            each.start()
        for each in processes[1:]:
            until(lambda node=each: b"OK 2 usable" in node("SENTINEL", "CKQUORUM", NAME), 20)
            (peer,) = each("SENTINEL", "SENTINELS", NAME)
            assert int(peer[5]) in ports
            assert parse_pairs(each("SENTINEL", "MASTER", NAME))["flags"] == "master"
    finally:
        for each in processes:
            each.close()


@pytest.mark.slow
def test_a_primary_that_is_known_by_name_is_replaced() -> None:
    options = ("resolve-hostnames yes",)
    with MixedGroup(
        (OURS, OURS), (OURS,), quorum=1, options=options, hostname="localhost"
    ) as group:
        (sentinel,) = group.sentinels
        for is_announced, host in (("yes", "localhost"), ("no", HOST)):
            sentinel("SENTINEL", "CONFIG", "SET", "announce-hostnames", is_announced)
            assert group.primary_address(sentinel)[0] == host
        old = group.primary()
        old.kill()
        group.wait_for_failover(old)


@pytest.mark.unix("runs shell scripts")
def test_scripts_must_be_executable() -> None:
    around = Environment(Config("/bin"))
    assert around.can_run("sh")
    assert around.can_run("/bin/sh")
    assert not around.can_run("/etc/passwd")
    assert not around.can_run("/none")


# One process for several tests, each of which monitors a group of its own


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Process]:
    lines = ["sentinel deny-scripts-reconfig no", "sentinel resolve-hostnames yes"]
    folder = tmp_path_factory.mktemp("sentinel") / "s"
    process = new_process(SENTINELS[OURS], folder, HOST, free_port(), lines)
    with contextlib.closing(process):
        process.start()
        # A busy machine can cause TILT, which would otherwise suspend the rules for 30 seconds.
        process("SENTINEL", "DEBUG", "tilt-period", 100)
        yield process


def test_events_reach_subscribers(running: Process) -> None:
    with WireClient(running.port) as client:
        client("HELLO", 3)
        assert client("PSUBSCRIBE", "+mon*") == Push([b"psubscribe", b"+mon*", 1])
        running("SENTINEL", "MONITOR", "new", HOST, 1, 2)
        assert client.read()[2:] == [b"+monitor", f"master new {HOST} 1 quorum 2".encode()]


def test_a_host_name_is_resolved(running: Process) -> None:
    assert running("SENTINEL", "MONITOR", "named", "localhost", 1, 2) == b"OK"
    host, _ = running("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "named")
    assert host in (b"127.0.0.1", b"::1")


def test_a_server_that_accepts_connections_but_never_answers_is_down(running: Process) -> None:
    """Its silence counts only while the process reports that it reads its links in time."""
    with socket.create_server((HOST, 0)) as listener:
        running("SENTINEL", "MONITOR", "silent", *listener.getsockname(), 2)
        running("SENTINEL", "SET", "silent", "down-after-milliseconds", 300)
        until(lambda: "+sdown master silent" in running.read_log(), 30)
        running("SENTINEL", "REMOVE", "silent")


SCRIPT = """#!/bin/sh
echo "$1" "$2" >> {folder}/output
test "$1" != +odown || exit 3
"""


@pytest.mark.unix("runs shell scripts")
def test_scripts_are_run_for_events(running: Process) -> None:
    script = running.folder / "notify"
    script.write_text(SCRIPT.format(folder=running.folder))
    script.chmod(0o755)
    running("SENTINEL", "MONITOR", NAME, HOST, 1, 1)
    options = "notification-script", str(script), "down-after-milliseconds", 100
    running("SENTINEL", "SET", NAME, *options)
    output = running.folder / "output"
    expected = {f"+sdown master {NAME} {HOST} 1", f"+odown master {NAME} {HOST} 1 #quorum 1/1"}
    until(
        lambda: output.exists() and expected <= set(output.read_text().splitlines()), 20, "it runs"
    )
    until(lambda: f"-script-error {script} 0 3" in running.read_log(), 20, "its end is noticed")


def run_script(sentinel: Process, name: str, text: str) -> None:
    """Have the Sentinel run a new script once, for the notification ``+set``."""
    script = sentinel.folder / name
    script.write_text(text)
    script.chmod(0o755)
    sentinel("SENTINEL", "MONITOR", name, HOST, 1, 2)
    option = "notification-script"
    assert sentinel("SENTINEL", "SET", name, option, name, option, "") == b"OK"


@pytest.mark.unix("runs shell scripts")
def test_a_script_with_a_bare_name_runs_from_dir(running: Process) -> None:
    run_script(running, "bare.sh", "#!/bin/sh\ntouch ran\n")
    until((running.folder / "ran").exists, 30)


@pytest.mark.unix("runs shell scripts")
def test_a_script_that_cannot_be_started_ends_with_status_2(running: Process) -> None:
    run_script(running, "broken.sh", "#!/no/such/interpreter\n")
    until(lambda: "-script-error broken.sh 0 2" in running.read_log(), 30)


@pytest.mark.unix("runs shell scripts")
def test_a_script_that_hangs_is_killed_and_waits_for_its_retry(running: Process) -> None:
    def flags() -> list[bytes]:
        jobs = running("SENTINEL", "PENDING-SCRIPTS")
        return [flag for _, argv, _, flag, *_ in jobs if argv[0] == b"hanging.sh"]

    run_script(running, "hanging.sh", "#!/bin/sh\nexec sleep 60\n")
    assert flags() == [b"running"]
    running("SENTINEL", "DEBUG", "script-max-runtime", 1, "script-retry-delay", 3_600_000)
    try:
        until(lambda: flags() == [b"scheduled"], 30)
    finally:
        running("SENTINEL", "DEBUG", "script-max-runtime", 60_000)
