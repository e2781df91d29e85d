"""One server process, across restarts: start it, send it commands, pause it, kill it.

``Process`` runs any command line. ``LocalServer`` builds the command line from options, and
``Member`` writes a configuration file, which the server may rewrite and reads at each restart.
"""

import contextlib
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from enum import StrEnum
from pathlib import Path
from typing import Any, Final, Self

from pyredis.base.system import linux, processes
from pyredis.base.system.interpreter import child_environment
from pyredis.base.system.replacing import PRIVATE, replace_file
from pyredis.config.kinds import encode, quoted
from pyredis.local.foreign import bus_options
from pyredis.local.layout import PYREDIS, NodeSpec, Program
from pyredis.local.ports import HOST, free_cluster_port
from pyredis.local.waiting import WaitTimeoutError, wait_until
from pyredis.protocol.client.blocking import (
    Client,
    Target,
    TransportError,
    is_listening,
)
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.client.replies import Failure, Reply
from pyredis.protocol.client.tls import CONNECTION_LOST

START_S: Final = 60.0
STOP_S: Final = 20.0  # a primary waits for its replicas for ten seconds
REPLY_S: Final = 60.0
_BIND_S: Final = 3.0  # A server whose port is taken exits within this time.
_ORPHAN_S: Final = 3.0  # how long ``kill`` waits for the children of the killed process
_CALL_ATTEMPTS: Final = 4
_LOG_LINES_SHOWN: Final = 20


class StartError(Exception):
    """A server could not be started. The message includes the end of its log."""


class State(StrEnum):
    """The lifecycle state of a process."""

    NEW = "new"
    STARTING = "starting"
    RUNNING = "running"
    PAUSED = "paused"
    KILLED = "killed"
    STOPPED = "stopped"
    EXITED = "exited"  # by itself


class Process:
    """A server process with its own working directory.

    As a context manager it is started on entry, and killed and cleaned up on exit.
    """

    def __init__(
        self,
        command: Sequence[str],
        target: Target,
        folder: Path | None = None,
        name: str = "",
        **popen_options: Any,
    ) -> None:
        """Prepare a process, without starting it. Its output goes to ``log`` in its directory.

        Args:
            command: The program and its arguments.
            target: The address at which the server will listen, and the credentials for it.
            folder: The working directory. By default a temporary one, which ``close`` removes.
            name: What messages call the process; by default its address.
            **popen_options: Arguments of ``subprocess.Popen``. Unlike there, ``env`` is added to
                the current environment.

        Raises:
            OSError: The directory cannot be created.
        """
        self.command = list(command)
        self.target = target
        self.name = name or target.name
        self.folder = (folder or Path(tempfile.mkdtemp(prefix="pyredis-"))).absolute()
        self.folder.mkdir(parents=True, exist_ok=True)
        self.log_path = self.folder / "log"
        self.is_stopping = False  # set by a caller that has sent SHUTDOWN
        self._owns_folder = folder is None
        self._popen_options = popen_options
        self._popen: subprocess.Popen[bytes] | None = None
        self._client: Client | None = None
        self._state = State.NEW
        self._first_answer_s: float | None = None  # of a server that has not proved to be ours

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name} port={self.port}>"

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        if isinstance(error, Exception):
            error.add_note(f"The log of {self.name} ends with:\n{self.log_tail()}")
        self.close()

    # State

    @property
    def host(self) -> str:
        """The IP address that the server listens on."""
        return self.target.host

    @property
    def port(self) -> int:
        """The port that the server listens on."""
        return self.target.port

    @property
    def address(self) -> tuple[str, int]:
        """The (host, port) pair that client libraries take."""
        return self.host, self.port

    @property
    def popen(self) -> subprocess.Popen[bytes]:
        """The current or most recent operating system process.

        Raises:
            StartError: The process has never been started.
        """
        if self._popen is None:
            raise StartError(f"{self.name} has not been started")
        return self._popen

    @property
    def state(self) -> State:
        """The current state."""
        is_expected = self._state in (State.STARTING, State.RUNNING, State.PAUSED)
        if not is_expected or self.is_up:
            return self._state
        return State.STOPPED if self.is_stopping and not self.popen.returncode else State.EXITED

    @property
    def has_failed(self) -> bool:
        """Whether the process has exited by itself, with a status other than 0."""
        return self.state is State.EXITED and self.popen.returncode != 0

    @property
    def is_up(self) -> bool:
        """Whether the process exists, even if it is paused."""
        return self._popen is not None and self._popen.poll() is None

    @property
    def can_answer(self) -> bool:
        """Whether the process exists and is not paused."""
        return self.is_up and self._state is not State.PAUSED

    def read_log(self) -> str:
        """Return the output of all runs so far."""
        try:
            return self.log_path.read_text("utf-8", "replace")
        except FileNotFoundError:
            return ""

    def log_tail(self, lines: int = _LOG_LINES_SHOWN) -> str:
        """Return the last lines of the output.

        Args:
            lines: How many lines; at least 1.
        """
        return "\n".join(self.read_log().splitlines()[-lines:])

    # Starting

    def start(self) -> None:
        """Start the process, and wait until it is ready.

        Raises:
            StartError: The program cannot be run, or has exited.
            WaitTimeoutError: It is not ready after 60 seconds.
        """
        self.launch()
        self.wait_until_ready()

    def launch(self) -> None:
        """Start the process without waiting, so that several can start at once.

        Raises:
            StartError: The program cannot be run.
        """
        program, *arguments = self.command
        if os.path.dirname(program):
            program = os.path.abspath(program)  # the process has another working directory
        options = {"cwd": self.folder, "stdin": subprocess.DEVNULL, **self._popen_options}
        options["env"] = child_environment(options.get("env", {}))
        options.setdefault("stderr", subprocess.STDOUT)
        try:
            with contextlib.ExitStack() as stack:
                if "stdout" not in options:
                    options["stdout"] = stack.enter_context(self.log_path.open("ab"))
                self._popen = processes.spawn([program, *arguments], **options)
        except OSError as error:
            raise StartError(f"cannot run {program}: {error.strerror}") from error
        self._disconnect()
        self._state = State.STARTING
        self._first_answer_s = None
        self.is_stopping = False

    def is_ready(self, *, may_be_loading: bool = False) -> bool:
        """Return whether this process, and not another one on its port, answers and has its data.

        Args:
            may_be_loading: Whether a server counts as ready while it still loads its data.

        Raises:
            StartError: The process has exited, or has never been started.
        """
        if not self.is_up:
            raise self.start_error()
        try:
            with Client(self.target._replace(password=""), REPLY_S) as client:
                if self._state is State.STARTING and not self._is_peer_of(client):
                    return False
                reply = self._request_with_login(client, "PING")
        except TransportError:
            return False
        if isinstance(reply, Failure) and reply.startswith("LOADING") and not may_be_loading:
            return False
        if self._state is State.STARTING:
            self._state = State.RUNNING
        return True

    def _is_peer_of(self, client: Client) -> bool:
        """Return whether a new connection leads to this process. Raises TransportError."""
        if not self.target.unix_path:
            owns_port = linux.owns_port(self.popen.pid, self.port)
            if owns_port is not None:
                return owns_port
        reply = self._request_with_login(client, "INFO", "server")
        if isinstance(reply, bytes) and parse_info(reply).get("process_id") == str(self.popen.pid):
            return True
        # It may still be ours: with a password that we do not know, or as the child of a script.
        if self._first_answer_s is None:
            self._first_answer_s = time.monotonic()
        return time.monotonic() - self._first_answer_s > _BIND_S and self.is_up

    def _request_with_login(self, client: Client, *command: str) -> Reply:
        """Send a command, and log in if the server demands it. A wrong password is no error."""
        reply = client.request(*command)
        if isinstance(reply, Failure) and reply.startswith("NOAUTH") and self.target.password:
            client.request(*self.target.auth_command)
            return client.request(*command)
        return reply

    def start_error(self) -> StartError:
        """Return the error for a start that has failed."""
        advice = "correct the setting or the file that its log names, and try again"
        if not self.is_up and is_listening(self.target):
            advice = f"{self.target.name} is in use. Choose another port, or stop that server"
        return StartError(
            f"{self.name} cannot start: {advice}. The end of its log:\n{self.log_tail()}"
        )

    def wait_until_ready(self, timeout_s: float = START_S, poll_s: float = 0.005) -> None:
        """Wait until the server answers and has loaded its data.

        Args:
            timeout_s: How long to wait, in seconds.
            poll_s: The pause between two attempts, in seconds.

        Raises:
            StartError: The process has exited, or has never been started.
            WaitTimeoutError: It is not ready after ``timeout_s``.
        """
        wait_until(self.is_ready, timeout_s, f"{self.name} is ready", poll_s)

    # Commands

    def connect(self, timeout_s: float | None = REPLY_S) -> Client:
        """Return a new connection, which the caller must close.

        Args:
            timeout_s: The limit for each operation on its socket, in seconds. None means no limit.

        Raises:
            ClientError: The server cannot be reached, or refuses the login.
        """
        return Client(self.target, timeout_s)

    def call(self, *arguments: object) -> Reply:
        """Send a command on a shared connection, and return its reply.

        If the connection is closed, the command is sent again on a new one, so it may run twice:
        Sentinel disconnects all clients of a server whose role it changes. Not thread-safe.

        Args:
            *arguments: The command's name and arguments. All but bytes are converted with ``str``.

        Raises:
            ClientError: The server cannot be reached, is silent for 60 seconds, or replies with an
                error.
        """
        attempts = _CALL_ATTEMPTS
        while True:
            try:
                self._client = self._client or self.connect()
                return self._client.call(*arguments)
            except TransportError as error:
                self._disconnect()
                attempts -= 1
                if not attempts or not isinstance(error.__cause__, CONNECTION_LOST):
                    raise

    def info(self, *sections: str) -> dict[str, str]:
        """Return the fields of INFO by name.

        Args:
            *sections: Names such as ``"replication"``. Without any, the default sections are read.

        Raises:
            ClientError: The command has failed; see ``call``.
        """
        return parse_info(self.call("INFO", *sections))

    # Faults and shutdown

    def pause(self) -> None:
        """Suspend the process as SIGSTOP does. Its connections stay open."""
        if self._state is not State.PAUSED:
            self._signal(processes.suspend, State.PAUSED)

    def resume(self) -> None:
        """Resume a paused process."""
        self._signal(processes.resume, State.RUNNING)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Suspend the process for the duration of a ``with`` block."""
        self.pause()
        try:
            yield
        finally:
            self.resume()

    def kill(self) -> None:
        """Kill the process, as in a crash, and wait for it to exit.

        A child that is saving outlives it, and still changes the directory. On Linux, this also
        waits for such a child, for up to three seconds.
        """
        if self.is_up:
            children = linux.children_of(self.popen.pid)
            self._signal(subprocess.Popen.kill, State.KILLED)
            self.popen.wait()
            with contextlib.suppress(WaitTimeoutError):  # Redis' child completes its save.
                wait_until(lambda: not any(map(linux.is_running, children)), _ORPHAN_S)
        self._disconnect()

    def terminate(self) -> None:
        """Request an orderly shutdown, as SIGTERM does, without waiting."""
        self._signal(processes.terminate, State.STOPPED)
        self._signal(processes.resume, State.STOPPED)  # a paused process cannot handle SIGTERM

    def wait(self, timeout_s: float = STOP_S) -> int:
        """Wait for the process to exit, and kill it after ``timeout_s``.

        Return the exit status, or the negated number of the signal that ended the process.

        Args:
            timeout_s: How long to wait, in seconds.

        Raises:
            StartError: The process has never been started.
        """
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.popen.wait(timeout_s)
        self.kill()
        return self.popen.returncode

    def stop(self) -> int:
        """Shut the server down in an orderly way, and return its exit status.

        It is killed if it has not exited after 20 seconds.

        Raises:
            StartError: The process has never been started.
        """
        self.terminate()
        return self.wait()

    def close(self) -> None:
        """Kill the process, and remove its directory if that is a temporary one."""
        self.kill()
        if self._owns_folder:
            shutil.rmtree(self.folder, ignore_errors=True)

    def _signal(self, send: Callable[[subprocess.Popen[bytes]], None], state: State) -> None:
        if self.is_up:
            send(self.popen)
            self._state = state

    def _disconnect(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None


class LocalServer(Process):
    """A single server on a free port of 127.0.0.1, configured on its command line."""

    def __init__(
        self,
        *options: str,
        program: Program = PYREDIS,
        folder: Path | None = None,
        name: str = "",
        **popen_options: Any,
    ) -> None:
        """Prepare a server, without starting it.

        Args:
            *options: Arguments as for redis-server, such as ``"--appendonly", "yes"``. The first
                may be the path of a configuration file.
            program: The start of the command line, such as ``REDIS``.
            folder: The working directory. By default a temporary one, which ``close`` removes.
            name: What messages call the process; by default its address.
            **popen_options: Arguments of ``subprocess.Popen``, as for ``Process``.

        Raises:
            OSError: No port is free, or the directory cannot be created.
        """
        # The options or the file may enable the cluster, so the bus port must be free as well.
        super().__init__((), Target(HOST, free_cluster_port()), folder, name, **popen_options)
        files = 1 if options and not options[0].startswith("-") else 0
        own = ("--port", str(self.port), "--bind", HOST, "--dir", str(self.folder))
        self.command = [*program, *options[:files], *own, *options[files:]]


class Member(Process):
    """The process of one node of a deployment, with a configuration file."""

    def __init__(self, node: NodeSpec, folder: Path | None = None, **popen_options: Any) -> None:
        """Write the node's files, unless ``folder`` has them from an earlier run.

        Args:
            node: Its program, address and configuration.
            folder: The working directory. By default a temporary one, which ``close`` removes.
            **popen_options: Arguments of ``subprocess.Popen``, as for ``Process``.

        Raises:
            OSError: The files cannot be written.
        """
        super().__init__((), node.target, folder, node.name, **popen_options)
        self.node = node
        self.config_path = self.folder / ("sentinel.conf" if node.is_sentinel else "redis.conf")
        self.use(node.program)
        if not self.config_path.exists():
            if node.nodes_conf:
                (self.folder / "nodes.conf").write_text(node.nodes_conf, "utf-8")
            self.write_config()

    def write_config(self) -> None:
        """Write the node's initial configuration file.

        Raises:
            OSError: The file cannot be written.
        """
        own = (f"port {self.port}", f"bind {self.host}", f"dir {quoted(str(self.folder))}")
        text = "\n".join([*own, *self.node.directives, ""])
        replace_file(self.config_path, [encode(text)], mode=PRIVATE, is_synced=False)

    def use(self, program: Program) -> None:
        """Run another program on the same files from the next start on, as in an upgrade.

        Args:
            program: The start of the new command line, such as ``REDIS``.
        """
        self.node = self.node._replace(program=program)
        self.command = [*program, str(self.config_path), *bus_options(self.node)]
