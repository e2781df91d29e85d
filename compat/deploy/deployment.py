"""A deployment in the sandbox: its services, and how their supervisor would start and stop them."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from compat.deploy.sandbox import Context, Failed, Network, require
from pyredis.local import WaitTimeoutError, wait_until
from pyredis.protocol.client.blocking import Client, ClientError, Target
from pyredis.protocol.client.replies import Reply

WAIT_S: Final = 60


def eventually(condition: Callable[[], object], what: str, timeout_s: float = WAIT_S) -> None:
    """Wait until ``condition`` returns a true value without an error. Raises Failed."""
    last = ""

    def attempt() -> object:
        nonlocal last
        try:
            return condition()
        except (ClientError, Failed, OSError) as error:
            last = f" (the last error: {error})"
            return False

    try:
        wait_until(attempt, timeout_s, what, poll_s=0.25)
    except WaitTimeoutError as error:
        raise Failed(f"{error}{last}") from None


@dataclass(eq=False)
class Service:
    """A container or a pod."""

    host: str  # the name that clients use
    context: Context
    command: Sequence[str]
    probes: Sequence[Sequence[str]] = ()
    stop_hooks: Sequence[Sequence[str]] = ()
    # The service gets a new address at each start, and has a DNS record only while it runs.
    # None if it shares the network of another container.
    network: Network | None = None
    domain: str = ""
    published: dict[int, int] = field(default_factory=dict)  # its ports, by those of the host
    process: subprocess.Popen[bytes] = field(init=False, repr=False)

    @property
    def role(self) -> str:
        """``node``, ``sentinel`` or ``cluster``."""
        return self.context.env.get("PYREDIS_ROLE", "node")

    @property
    def target(self) -> Target:
        """The address and the credentials, for a client in this process."""
        env = self.context.env
        tls = env.get("PYREDIS_TLS_DIR", "")
        ca_file = tls and str(self.context.path(f"{tls}/ca.crt"))
        port = 26379 if self.role == "sentinel" else 6379
        return Target(self.host, port, "", "", env["REDISCLI_AUTH"], bool(tls), ca_file)

    @property
    def data(self) -> Path:
        """The working directory, which is on the service's volume."""
        return self.context.path(".")

    def call(self, *command: object) -> Reply:
        """Send one command on a new connection. Raises ClientError."""
        with Client(self.target, 3) as client:
            return client.call(*command)

    def start(self) -> None:
        """Start the command, without waiting."""
        self.attach()
        self.launch()

    def attach(self) -> None:
        """Give a container its address and DNS record."""
        if self.network:
            self.network.attach(self.context.namespace, self.host + self.domain)

    def launch(self) -> None:
        """Start the command of a service that has its address."""
        self.process = self.context.spawn(f"{self.host}.{self.role}", *self.command)

    def run_to_end(self) -> None:
        """Start a job, and wait for its success."""
        self.start()
        require(self.process.wait(2 * WAIT_S) == 0, f"{self.host} succeeds")

    def kill(self) -> None:
        """Kill all processes of the service."""
        os.killpg(self.process.pid, signal.SIGKILL)
        self._reap()

    def stop(self) -> None:
        """Run the stop hooks, send SIGTERM, and wait for a clean exit."""
        for hook in self.stop_hooks:
            self.context.run(*hook)
        self.process.terminate()
        require(self._reap() == 0, f"{self.host} exits with status 0 on SIGTERM")

    def erase(self) -> None:
        """Delete all files on the volume of a service that is not running."""
        for path in self.data.iterdir():
            shutil.rmtree(path) if path.is_dir() else path.unlink()

    def _reap(self) -> int:
        status = self.process.wait(WAIT_S)
        if self.network:
            self.network.detach(self.context.namespace, self.host + self.domain)
        return status


@dataclass
class Deployment:
    """The pyredis servers of one deployment. ``nodes[0]`` is a primary at first."""

    nodes: list[Service]
    sentinels: list[Service]

    @classmethod
    def start(cls, services: Sequence[Service]) -> Deployment:
        """Start all services at once."""
        for each in services:
            each.attach()
        for each in services:
            each.launch()
        sentinels = [each for each in services if each.role == "sentinel"]
        return cls([each for each in services if each not in sentinels], sentinels)


Inspection = Callable[[Deployment], None]
"""A further check of a deployment that has started and is stable. It raises Failed."""
