"""A started deployment: its services, and what the scenarios can do with them."""

import shutil
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from redis import RedisError

from compat.deploy.checks import Failed
from pyredis.local import WaitTimeoutError, wait_until
from pyredis.protocol.client.blocking import Client, ClientError, Target
from pyredis.protocol.client.replies import Reply

WAIT_S: Final = 60


def eventually(
    condition: Callable[[], object], what: str, timeout_s: float = WAIT_S, poll_s: float = 0.25
) -> None:
    """Wait until ``condition`` returns a true value without an error. Raises Failed."""
    last = ""

    def attempt() -> object:
        nonlocal last
        last = ""
        try:
            return condition()
        except (ClientError, RedisError, Failed, OSError) as error:
            last = f" (the last error: {error})"
            return False

    try:
        wait_until(attempt, timeout_s, what, poll_s)
    except WaitTimeoutError as error:
        raise Failed(f"{error}{last}") from None


class Server(ABC):
    """A server in a container or a pod."""

    host: str  # the name that clients use
    env: Mapping[str, str]

    @property
    def role(self) -> str:
        """``node``, ``sentinel`` or ``cluster``."""
        return self.env.get("PYREDIS_ROLE", "node")

    @property
    def port(self) -> int:
        """The port that clients use."""
        return 26379 if self.role == "sentinel" else 6379

    @abstractmethod
    def call(self, *command: object) -> Reply:
        """Send one command, and return its reply. Raises ClientError."""

    @abstractmethod
    def run(self, *command: str) -> str:
        """Run a program inside the container, and return its output. Raises Failed."""


class Service(Server):
    """A container on this host, whose address, process and files the checks reach directly."""

    probes: Sequence[Sequence[str]]  # commands that succeed while the service is healthy

    @property
    def target(self) -> Target:
        """The address and the credentials, for a client in this process."""
        tls = self.env.get("PYREDIS_TLS_DIR", "")
        ca_file = tls and str(self.mounted(tls) / "ca.crt")
        return Target(
            self.host, self.port, password=self.env["REDISCLI_AUTH"], tls=bool(tls), ca_file=ca_file
        )

    @property
    def data(self) -> Path:
        """The working directory, which is on the service's volume."""
        return self.mounted("/data")

    def call(self, *command: object) -> Reply:
        """Send one command on a new connection. Raises ClientError."""
        with Client(self.target, 3) as client:
            return client.call(*command)

    def erase(self) -> None:
        """Delete all files on the volume of a service that is not running."""
        for path in self.data.iterdir():
            shutil.rmtree(path) if path.is_dir() else path.unlink()

    @property
    @abstractmethod
    def pid(self) -> int:
        """The ID of the main process, as this host sees it."""

    @abstractmethod
    def mounted(self, folder: str) -> Path:
        """Return the place on this host of what is mounted at ``folder``."""

    @abstractmethod
    def start(self) -> None:
        """Start the service, without waiting until it is ready."""

    @abstractmethod
    def kill(self) -> None:
        """Kill all processes of the service."""

    @abstractmethod
    def stop(self) -> None:
        """Run the stop hooks, send SIGTERM, and wait. Raises Failed unless the exit is clean."""


@dataclass
class Deployment[S: Server]:
    """The pyredis servers of one deployment. ``nodes[0]`` is a primary at first."""

    nodes: list[S]
    sentinels: list[S]

    @classmethod
    def of(cls, services: Sequence[S]) -> Deployment[S]:
        """Sort services into nodes and Sentinels."""
        sentinels = [each for each in services if each.role == "sentinel"]
        return cls([each for each in services if each not in sentinels], sentinels)


Inspection = Callable[[Deployment], None]
"""A further check of a deployment that has started and is stable. It raises Failed."""
