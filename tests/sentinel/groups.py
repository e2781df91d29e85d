"""Groups of real processes: a primary, its replicas, and Sentinels, each of ours or of Redis.

with Group(data=[OURS, REDIS, OURS], sentinels=[OURS, OURS, REDIS]) as group:
    old = group.primary()
    old.kill()
    new = group.wait_for_switch(old)      # all Sentinels name it, and it is a primary
    old.start()
    group.wait_until_whole()              # everybody is where the Sentinels want them

All processes are gone and all files removed when the block ends, however it ends. Whatever is
waited for has a limit; when that is over the logs are shown.
"""

from __future__ import annotations

import contextlib
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from types import TracebackType
from typing import Any, Final

from tests.support import REDIS_SERVER, ROOT, ReplyError, WireClient

OURS: Final = "ours"
REDIS: Final = "redis"
NAME: Final = "mymaster"
HOST: Final = "127.0.0.1"
REDIS_SENTINEL: Final = shutil.which("redis-sentinel")

DATA: Final = {OURS: (sys.executable, "-m", "pyredis"), REDIS: (REDIS_SERVER or "",)}
SENTINELS: Final = {
    OURS: (sys.executable, "-m", "pyredis.sentinel"),
    REDIS: (REDIS_SENTINEL or "",),
}
_PORTS: Final = range(10_000, 32_000)  # below those that outgoing connections take
_ATTEMPTS_FOR_PORT: Final = 100
_given: Final[set[int]] = set()
_LOOK_S: Final = 0.02
_ATTEMPTS: Final = 4


class TookTooLongError(AssertionError):
    """Something did not come about in time."""


def until(is_so: Callable[[], object], limit_s: float, what: str = "") -> None:
    """Return when the condition is met. Raises TookTooLongError."""
    end_s = time.monotonic() + limit_s
    while not is_so():
        if time.monotonic() > end_s:
            raise TookTooLongError(what or is_so.__name__)
        time.sleep(_LOOK_S)


def quiet_port(hosts: Iterable[str] = (HOST,)) -> int:
    """A port that is free at all of these addresses, and that no connection will take.

    No port is given twice, since a server takes its own only when it starts. Raises OSError if
    there is none, as when this machine lacks one of the addresses.
    """
    for _ in range(_ATTEMPTS_FOR_PORT):
        port = random.choice(_PORTS)
        if port in _given:
            continue
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError):
            for host in hosts:
                stack.enter_context(socket.socket()).bind((host, port))
            _given.add(port)
            return port
    raise OSError(f"no port is free at {hosts}")


@contextlib.contextmanager
def redis_sentinel(path: Path, port: int) -> Iterator[WireClient]:
    """A client of a Sentinel of Redis, which runs with exactly that file."""
    log_path = path.with_suffix(".log")
    with open(log_path, "wb") as log:
        command = [*SENTINELS[REDIS], path]
        process = subprocess.Popen(command, stdout=log, stderr=log, cwd=path.parent)

    def listens() -> bool:
        assert process.poll() is None, f"it has ended:\n{log_path.read_text()}"
        with socket.socket() as probe:
            return probe.connect_ex((HOST, port)) == 0

    try:
        until(listens, 30)
        with contextlib.closing(WireClient(port)) as client:
            yield client
    finally:
        process.kill()
        process.wait()


class Process:
    """A server with a configuration file of its own. It is started again with what is there."""

    def __init__(
        self, command: Sequence[str], folder: Path, host: str, port: int, lines: Iterable[str]
    ) -> None:
        self.host, self.port = host, port
        self.folder = folder
        self.path = folder / "server.conf"
        self.become(command)
        self.is_frozen = False
        self._process: subprocess.Popen[bytes] | None = None
        self._client: WireClient | None = None
        folder.mkdir(parents=True)
        common = [f"port {port}", f"bind {host}", f"dir {folder}"]
        self.path.write_text("\n".join([*common, *lines, ""]))

    def __repr__(self) -> str:
        return f"{self.kind}@{self.host}:{self.port}"

    def become(self, command: Sequence[str]) -> None:
        """Be run by this program from the next start on."""
        self.kind = OURS if command[0] == sys.executable else REDIS
        self.command = [*command, str(self.path)]

    @property
    def address(self) -> tuple[str, int]:
        return self.host, self.port

    @property
    def is_up(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def answers(self) -> bool:
        """Whether it can be asked for anything."""
        return self.is_up and not self.is_frozen

    def start(self) -> None:
        """Run it, and return when it answers."""
        self.launch()
        until(self.is_responsive, 30, f"{self!r} starts")

    def launch(self) -> None:
        """Run it; others can be started meanwhile."""
        with open(self.folder / "log", "ab") as log:
            self._process = subprocess.Popen(
                self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.folder,
                env={**os.environ, "PYTHONPATH": str(ROOT)},
            )  # fmt: skip

    def is_responsive(self) -> bool:
        """Whether it answers PING; raises AssertionError if it has ended."""
        assert self.is_up, f"{self!r} has ended:\n{self.log()[-2000:]}"
        with contextlib.suppress(OSError):
            return bool(self("PING") == b"PONG")
        return False

    def __call__(self, *argv: Any) -> Any:
        """The reply to a command. Raises OSError.

        It is sent again if the connection ends: Sentinels disconnect all clients of who changes his
        part.
        """
        for _ in range(_ATTEMPTS - 1):
            with contextlib.suppress(ConnectionError):
                return self._ask(*argv)
        return self._ask(*argv)

    def _ask(self, *argv: Any) -> Any:
        try:
            if self._client is None:
                self._client = WireClient(self.port, 5, self.host)
            return self._client(*argv)
        except OSError:
            self.hang_up()
            raise

    def hang_up(self) -> None:
        """Forget the connection."""
        if self._client is not None:
            self._client.close()
        self._client = None

    def info(self, section: str) -> dict[str, str]:
        lines = self("INFO", section).decode().splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)

    def kill(self) -> None:
        """SIGKILL, and wait for the end."""
        self.signal_kill()
        self.wait()

    def signal_kill(self) -> None:
        """Send SIGKILL without waiting."""
        assert self._process is not None
        self._process.kill()

    def end(self) -> int:
        """SIGTERM, and wait for the end; returns the exit status."""
        assert self._process is not None
        self._process.terminate()
        return self.wait()

    def wait(self, limit_s: float = 20) -> int:
        """Wait for the end; returns the exit status."""
        assert self._process is not None
        status = self._process.wait(limit_s)
        self.hang_up()
        return status

    def freeze(self) -> None:
        """SIGSTOP."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)
        self.is_frozen = True

    def thaw(self) -> None:
        """SIGCONT."""
        assert self._process is not None
        self._process.send_signal(signal.SIGCONT)
        self.is_frozen = False

    def log(self) -> str:
        path = self.folder / "log"
        return path.read_text("utf-8", "replace") if path.exists() else ""

    def change(self, edit: Callable[[list[str]], list[str]]) -> None:
        """Rewrite the configuration file."""
        self.path.write_text("\n".join(edit(self.path.read_text().splitlines())) + "\n")

    def close(self) -> None:
        """End it, if it runs."""
        if self._process is not None and self.is_up:
            self._process.kill()
            self._process.wait()
        self.hang_up()


class Group:
    """Servers with data, the first of them the primary, and Sentinels that watch them."""

    def __init__(
        self,
        data: Sequence[str] = (OURS, OURS, OURS),
        sentinels: Sequence[str] = (OURS, OURS, OURS),
        quorum: int = 2,
        down_after_ms: int = 500,
        failover_timeout_ms: int = 5000,
        called: str = "",
        options: Iterable[str] = (),
        settings: Iterable[str] = (),
        one_port: bool = False,
    ) -> None:
        """``options`` are lines of Sentinel's, without the first word; ``settings`` of the others.
        ``called`` is a name for the host, by which Sentinels are told of the nodes.

        With ``one_port`` the servers with data listen on one port of several addresses.
        """
        self.folder = Path(tempfile.mkdtemp(prefix="pyredis-group-"))
        self.quorum, self.called = quorum, called
        self.down_after_ms, self.failover_timeout_ms = down_after_ms, failover_timeout_ms
        self.options, self.settings = list(options), list(settings)
        hosts = [f"127.0.0.{1 + number * one_port}" for number in range(len(data))]
        port = quiet_port(set(hosts)) if one_port else 0
        self.data: list[Process] = []
        for kind, host in zip(data, hosts, strict=True):
            self._add_data(kind, host, port or quiet_port())
        self.sentinels: list[Process] = []
        ids = [f"{random.getrandbits(160):040x}" for _ in sentinels]
        ports = [quiet_port() for _ in sentinels]
        for number, kind in enumerate(sentinels):
            peers = [
                f"known-sentinel {NAME} {HOST} {ports[other]} {ids[other]}"
                for other in range(len(sentinels))
                if other != number
            ]
            self.add_sentinel(kind, ports[number], [f"myid {ids[number]}", *peers])

    def _add_data(self, kind: str, host: str, port: int) -> None:
        lines = ['save ""', "repl-diskless-sync-delay 0", "enable-debug-command yes"]
        lines += [f"replica-announce-ip {host}", *self.settings]
        if self.data:
            lines.append(f"replicaof {self.data[0].host} {self.data[0].port}")
        folder = self.folder / f"data-{len(self.data)}"
        self.data.append(Process(DATA[kind], folder, host, port, lines))

    def add_sentinel(self, kind: str, port: int = 0, known: Iterable[str] = ()) -> Process:
        """Another Sentinel, not started yet. ``known`` are lines of what it knows already."""
        first = self.data[0]
        lines = [
            f"monitor {NAME} {self.called or first.host} {first.port} {self.quorum}",
            f"down-after-milliseconds {NAME} {self.down_after_ms}",
            f"failover-timeout {NAME} {self.failover_timeout_ms}",
            *(
                f"known-replica {NAME} {self.called or each.host} {each.port}"
                for each in self.data[1:]
            ),
            *known,
            *self.options,
        ]
        folder = self.folder / f"sentinel-{len(self.sentinels)}"
        lines = [f"sentinel {line}" for line in lines]
        process = Process(SENTINELS[kind], folder, HOST, port or quiet_port(), lines)
        self.sentinels.append(process)
        return process

    def __enter__(self) -> Group:
        try:
            for each in self.data:
                each.launch()
            for each in self.data:
                until(each.is_responsive, 30, f"{each!r} starts")
            for each in self.sentinels:
                each.launch()
            for each in self.sentinels:
                until(each.is_responsive, 30, f"{each!r} starts")
            self.wait_until_whole()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        at: TracebackType | None,
    ) -> None:
        try:
            if isinstance(error, AssertionError):
                error.add_note(self.story())
        finally:
            self.close()

    def close(self) -> None:
        """End all processes and remove all files."""
        for each in [*self.sentinels, *self.data]:
            each.close()
        shutil.rmtree(self.folder, ignore_errors=True)

    def story(self) -> str:
        """What everybody says of himself and of others, and the ends of all logs."""
        told = []
        for each in [*self.sentinels, *self.data]:
            told.append(f"--- {each!r}")
            if each.answers:
                with contextlib.suppress(OSError, AssertionError):
                    told += self._views(each) if each in self.sentinels else [str(each("ROLE"))]
            told += each.log().splitlines()[-25:]
        return "\n".join(told)

    def _views(self, sentinel: Process) -> Iterator[str]:
        for what in ("REPLICAS", "SENTINELS"):
            for member in [self.state(sentinel), *self.states(sentinel, what)]:
                yield f"{member['name']} {member['flags']} {member.get('master-link-status', '')}"

    # What Sentinels say

    def living(self) -> list[Process]:
        """The Sentinels that can be asked."""
        return [each for each in self.sentinels if each.answers]

    def knows(self, sentinel: Process) -> tuple[str, int]:
        """Whom a Sentinel names as the primary."""
        host, port = sentinel("SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAME)
        return host.decode(), int(port)

    def member(self, address: tuple[str, int]) -> Process:
        """The server with data at that address."""
        host = socket.gethostbyname(address[0])
        return next(each for each in self.data if each.address == (host, address[1]))

    def primary(self) -> Process:
        """Whom the first living Sentinel names."""
        return self.member(self.knows(self.living()[0]))

    def state(self, sentinel: Process, what: str = "MASTER") -> dict[str, str]:
        """What a Sentinel says of the primary."""
        return fields(sentinel("SENTINEL", what, NAME))

    def states(self, sentinel: Process, what: str) -> list[dict[str, str]]:
        """What it says of the REPLICAS or SENTINELS."""
        return [fields(each) for each in sentinel("SENTINEL", what, NAME)]

    def epochs(self) -> set[int]:
        """The config epochs that the Sentinels know; one of them if they agree."""
        return {int(self.state(each)["config-epoch"]) for each in self.living()}

    def wait_for_switch(self, old: Process, limit_s: float = 20) -> Process:
        """Return the new primary, when it is one and all Sentinels agree on it."""
        found = old

        def is_switched() -> bool:
            nonlocal found
            named = {self.knows(each) for each in self.living()}
            if len(named) != 1 or named == {old.address}:
                return False
            found = self.member(named.pop())
            return found.answers and found("ROLE")[0] == b"master"

        until(is_switched, limit_s, f"another primary than {old!r}")
        return found

    def wait_until_whole(self, limit_s: float = 30) -> None:
        """Return when all who live follow the primary, and the Sentinels see it so."""
        until(self.is_full, limit_s, "everybody is in his place")

    def is_full(self) -> bool:
        primary = self.primary()
        data = [each for each in self.data if each.answers]
        if primary not in data or primary("ROLE")[0] != b"master":
            return False
        for each in data:
            role = each("ROLE")
            if each is not primary and role[:4] != [
                b"slave",
                primary.host.encode(),
                primary.port,
                b"connected",
            ]:
                return False
        return all(self._sees_all(each, len(data) - 1) for each in self.living())

    def _sees_all(self, sentinel: Process, replicas: int) -> bool:
        if (
            self.knows(sentinel) != self.primary().address
            or self.state(sentinel)["flags"] != "master"
        ):
            return False
        linked = [each for each in self.states(sentinel, "REPLICAS") if each["flags"] == "slave"]
        peers = [each for each in self.states(sentinel, "SENTINELS") if each["flags"] == "sentinel"]
        is_linked = all(each["master-link-status"] == "ok" for each in linked)
        return len(linked) == replicas and is_linked and len(peers) == len(self.living()) - 1


def fields(reply: Any) -> dict[str, str]:
    """A flat reply of names and values."""
    assert not isinstance(reply, ReplyError), reply
    words = [word.decode() for word in reply]
    return dict(zip(words[::2], words[1::2], strict=True))
