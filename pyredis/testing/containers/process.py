"""The server of a ``RedisContainer``, with the methods of a container of the Docker SDK.

It is a process of its own, as in a container. So a test's mocks, its frozen clock and its event
loop do not affect it, and it can be paused and killed.
"""

from __future__ import annotations

import secrets
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePosixPath
from typing import Literal, NamedTuple

from pyredis import local
from pyredis.base.system.interpreter import child_environment, python_command
from pyredis.base.system.watchdog import Watchdog
from pyredis.protocol.client.blocking import Target, is_listening
from pyredis.testing.containers.image import DATA, Mounts, Volume, split_command
from pyredis.testing.errors import UsageError


class ExecResult(NamedTuple):
    """The exit status of a program, and all that it has printed."""

    exit_code: int
    output: bytes


class ContainerProcess:
    """A server that keeps its port and its files until ``remove``, or until this program ends."""

    def __init__(
        self,
        arguments: Sequence[str],
        variables: Mapping[str, str],
        volumes: Sequence[Volume],
        *,
        container_port: int,
        host_port: int,
        name: str,
    ) -> None:
        """Prepare the server, without starting it. Raises OSError."""
        self.id = secrets.token_hex(32)
        self.short_id = self.id[:12]
        self.name = name or f"pyredis-{self.short_id}"
        self.host_port = host_port
        self._container_port = container_port
        self._variables = variables
        folder = Path(tempfile.mkdtemp(prefix="pyredis-container-"))
        self._watchdog = Watchdog(folder)
        try:
            self._mounts = Mounts(volumes, folder)
        except OSError:
            self._watchdog.close()
            raise
        # These come last, so that they override the container's own.
        place = ["--port", str(host_port), "--bind", local.HOST, "--daemonize", "no"]
        self._server = local.Process(
            [*local.STAND_IN, *map(self._mounts.translate, arguments), *place],
            Target(local.HOST, host_port),
            folder,
            self.name,
            cwd=self._mounts.translate(DATA),
            env=variables,
            process_group=self._watchdog.process_group,
        )

    @property
    def status(self) -> Literal["running", "paused", "exited"]:
        """The state in Docker's words."""
        if not self._server.is_up:
            return "exited"
        return "running" if self._server.can_answer else "paused"

    def reload(self) -> None:
        """Do nothing, since ``status`` is always current."""

    def logs(self) -> bytes:
        """Return the server's output so far."""
        return self._server.read_log().encode()

    def start(self) -> None:
        """Start the server unless it runs, and wait until it answers. Raises UsageError."""
        if self._server.is_up:
            return
        # Some systems would let our server take over 127.0.0.1 from one on all addresses.
        if is_listening(self._server.target):
            raise UsageError(f"The port {self.host_port} is in use.")
        try:
            self._server.start()
        except (local.StartError, local.WaitTimeoutError) as error:
            raise UsageError(str(error)) from None

    def stop(self, timeout: float = 10) -> None:
        """Shut the server down, and kill it after ``timeout`` seconds."""
        self._server.terminate()
        self._server.wait(timeout)

    def restart(self, timeout: float = 10) -> None:
        """Call ``stop`` and ``start``. The server loads what it has saved."""
        self.stop(timeout)
        self.start()

    def kill(self) -> None:
        """Crash the server."""
        self._server.kill()

    def pause(self) -> None:
        """Suspend the server. Its connections stay open."""
        self._server.pause()

    def unpause(self) -> None:
        """Let a paused server continue."""
        self._server.resume()

    def remove(self) -> None:
        """Kill the server, and delete its files."""
        self._server.close()
        self._watchdog.close()

    def exec_run(self, cmd: str | Sequence[str]) -> ExecResult:
        """Run redis-cli on this server. Raises UsageError for any other program."""
        program, *arguments = split_command(cmd)
        if PurePosixPath(program).name not in ("redis-cli", "valkey-cli"):
            raise UsageError(f"A RedisContainer can run only redis-cli, not {program!r}.")
        if self.status != "running":
            raise UsageError(f"The container is {self.status}.")
        words = ["-p", str(self.host_port)]
        for word in arguments:
            words.append(self._on_host(words[-1], word))
        ended = subprocess.run(
            python_command("-m", "pyredis.tools.cli", "cli", *words),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            cwd=self._mounts.translate(DATA),
            env=child_environment({"REDISCLI_AUTH": "", **self._variables}),
        )
        return ExecResult(ended.returncode, ended.stdout)

    def _on_host(self, option: str, value: str) -> str:
        """Translate an argument of redis-cli, given the one before it. Raises UsageError."""
        if option == "-p" and value == str(self._container_port):
            return str(self.host_port)
        if option in ("-p", "-u", "-s", "--cluster"):
            # On this host, that address may belong to the developer's own Redis.
            raise UsageError(f"redis-cli reaches only its own container; remove {option}.")
        return self._mounts.translate(value) if option in ("--eval", "--rdb") else value
