"""What all kinds of deployment have in common: processes on hosts, and queries of their state."""

import contextlib
import os
import re
import shutil
import signal
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from compat.nemesis.network import Network
from pyredis import local
from pyredis.protocol.client.blocking import ClientError
from pyredis.protocol.client.replies import Reply

PORT = 21_000
TAGS = "bfcgad"
"""The hash tags of all keys: two in each third of the slots."""
CLIENT_OPTIONS = {
    "socket_timeout": 1,
    "socket_connect_timeout": 0.3,
    "retry": Retry(NoBackoff(), 0),
}
"""A retry could repeat a write, and would hide how long the servers were unavailable."""
_DEBUG = "enable-debug-command yes"  # redis-cli --cluster fix compares keys with DEBUG.
_ALARM = re.compile("Traceback|BUG REPORT|== CRITICAL ==|ASSERTION FAILED")


class Server(local.Member):
    """A server or a Sentinel on a host of its own."""

    def __init__(self, network: Network, node: local.NodeSpec, folder: Path) -> None:
        super().__init__(node, folder, start_new_session=True)
        self.command += ["--sentinel"] if node.is_sentinel else []
        self._network = network
        self._exits: list[str] = []

    def launch(self) -> None:
        """Start the process, unless it exists: two faults may both want to restart it."""
        if not self.is_up:
            self._exits += self._unordered_exit()
            with self._network.on(self.host):
                super().launch()

    def kill(self) -> None:
        """Kill the process together with the child that may be writing its files."""
        if self.is_up:
            self.pause()  # it must not see its child die
            group = self.popen.pid
            super().kill()
            with contextlib.suppress(ProcessLookupError):
                os.killpg(group, signal.SIGKILL)

    def erase(self) -> None:
        """Delete the data files. The configuration stays, and so does nodes.conf."""
        for name in ("appendonlydir", "raft"):
            shutil.rmtree(self.folder / name, ignore_errors=True)
        (self.folder / "dump.rdb").unlink(missing_ok=True)

    def ask(self, *command: object) -> Reply:
        """Send a command once, from any thread, with a short timeout. Raises ClientError."""
        with self.connect(5) as client:
            return client.call(*command)

    def crashes(self) -> list[str]:
        """Return the exits that nobody has ordered, and the first alarming lines of the log."""
        alarms = [line[:200] for line in self.read_log().splitlines() if _ALARM.search(line)]
        found = [*self._exits, *self._unordered_exit(), *alarms[:3]]
        return [f"{self.name}: {each}" for each in found]

    def _unordered_exit(self) -> list[str]:
        return [f"exit status {self.popen.returncode}"] if self.state is local.State.EXITED else []


class Roles(NamedTuple):
    """The processes that a fault targets."""

    primary: Server
    replica: Server
    tag: str  # of keys that the primary has


class Handoff(NamedTuple):
    """How an atomic migration has ended. Without either flag, it justifies no loss."""

    tag: str
    began_s: float  # on the monotonic clock
    is_late: bool  # The target has taken the slot, but no source was waiting for that any more.
    is_unreplicated: bool  # It has taken the slot, and has failed before its replica had all of it.


class Deployment(ABC):
    """A running deployment, seen from the router. Its questions raise ClientError."""

    replicas: int
    """How many replicas each primary has."""
    group: local.LocalGroup
    data_directives: tuple[str, ...] = ("appendonly yes",)
    is_linearizable = False
    """Whether the deployment promises to lose no write, and to serve no stale or dirty read."""

    def __init__(self, programs: Sequence[local.Program], directives: Sequence[str]) -> None:
        """The processes run ``programs`` in turn. Those of pyredis get the ``directives``."""
        self.network = Network()
        self.outside = self.network.add_host()  # for clients only
        self.notes: list[str] = []  # what the operator could not do
        self.half_moved: set[str] = set()  # the tags whose slot a fault has left open
        self.handoffs: list[Handoff] = []
        self._programs = programs
        self._directives = directives

    @property
    def servers(self) -> list[Server]:
        """The data nodes."""
        return self.group.servers

    @property
    def members(self) -> list[Server]:
        """The data nodes and the Sentinels."""
        return self.group.members

    def _nodes(self, count: int, first: int = 0, is_sentinel: bool = False) -> list[local.NodeSpec]:
        nodes = []
        for index in range(first, first + count):
            program = self._programs[index % len(self._programs)]
            lines = ("protected-mode no", *(() if is_sentinel else (*self.data_directives, _DEBUG)))
            lines += tuple(self._directives) if program == local.PYREDIS else ()
            nodes.append(local.NodeSpec(program, PORT, self.network.add_host(), lines))
        return nodes

    def _hosted(self, group_type: type[local.LocalGroup]) -> Callable[..., local.LocalGroup]:
        """Return a subclass whose members run on their hosts."""
        network = self.network

        class Hosted(group_type):
            def member_type(self, node: local.NodeSpec, folder: Path) -> Server:
                return Server(network, node, folder)

        return Hosted

    def _answers(self, members: Sequence[Server], *command: object) -> Iterator[Reply]:
        """Yield the replies of those members that give one."""
        for member in members:
            with contextlib.suppress(ClientError):
                if member.can_answer:
                    yield member.ask(*command)

    def _server_at(self, host: str) -> Server:
        return next(each for each in self.servers if each.host == host)

    @abstractmethod
    def primary(self, tag: str) -> Server:
        """Return the primary of the keys with this tag, by the greatest epoch that anyone names."""

    @abstractmethod
    def copies(self, tag: str) -> list[Server]:
        """Return that primary and its replicas."""

    @abstractmethod
    def draw_roles(self, rng: Random) -> Roles:
        """Choose a current primary and one of its replicas."""

    @abstractmethod
    def disorder(self) -> str:
        """Return what is wrong with the roles and the links, or "" if all agree and are up."""

    def may_erase(self, server: Server) -> bool:
        """Return whether the deployment must survive it if this server now restarts without data.

        A primary that has not been replaced would empty its replicas, in Redis as in pyredis.
        """
        try:
            return all(self.primary(tag) is not server for tag in TAGS)
        except ClientError:
            return False

    def begin_episode(self) -> None:  # noqa: B027 - only a cluster needs it
        """Take note of the state in which the earlier faults have left the servers."""

    def readmit(self) -> None:  # noqa: B027 - only a cluster needs it
        """Give a role to a server that the faults may have left without one, also in Redis."""

    def repair(self) -> str:
        """Do what is left to an operator after the faults; return what remains wrong, or ""."""
        return ""

    @abstractmethod
    def connect(self) -> Any:
        """Return a client of redis-py that finds the primaries. Raises its errors."""

    @abstractmethod
    def route(self, client: Any, key: str) -> redis.Redis:
        """Return the connection pool of the server to which this client would send a key."""

    @abstractmethod
    def send(self, client: Any, command: Sequence[object]) -> object:
        """Send a command whose first argument is its key, and follow redirections."""

    @abstractmethod
    def rediscover(self, client: Any) -> None:
        """Make a client look for the primaries again, after an error."""


def eventually(obstacle: Callable[[], str], timeout_s: float) -> str:
    """Poll until ``obstacle`` returns "", and return its last result. An error is an obstacle."""
    found = ""

    def is_gone() -> bool:
        nonlocal found
        try:
            found = obstacle()
        except ClientError as error:
            found = str(error)
        return not found

    with contextlib.suppress(local.WaitTimeoutError):
        local.wait_until(is_gone, timeout_s, poll_s=0.25)
    return found
