"""A Compose project on a Docker engine, which is driven by the commands of docs/containers.md.

The engine must run on this host: the checks connect to the containers' addresses, and change the
files in their volumes. This process must have a mount namespace of its own, in which it gets an
/etc/hosts with the names of the services.
"""

import contextlib
import json
import os
import shlex
import shutil
import socket
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from compat.deploy.checks import LOG_LINES, documented, passed, program, require, run
from compat.deploy.deployment import Deployment, Service
from compat.environments import ROOT
from pyredis.base.version import VERSION

_UP: Final = " up -d --wait\n"
_HOSTS: Final = Path("/etc/hosts")


def prepare() -> None:
    """Copy the checkout to the working directory, and give this process its own /etc/hosts."""
    for name in run("git", "-C", ROOT, "ls-files").splitlines():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, name, follow_symlinks=False)
    shutil.copy(_HOSTS, "hosts")
    run("mount", "--bind", "hosts", _HOSTS)


class Project:
    """The services that the block of docs/containers.md with this title starts."""

    def __init__(self, title: str, env: Mapping[str, str]) -> None:
        require(documented(title).endswith(_UP), f"the block {title!r} ends with {_UP!r}")
        self._command = shlex.split(documented(title).removesuffix(_UP))
        # With the name in the files, the check would erase the volumes of a user's own deployment.
        self._env = {**env, "COMPOSE_PROJECT_NAME": f"pyredis-check-{os.urandom(4).hex()}"}

    def compose(self, *arguments: object) -> str:
        """Run ``docker compose`` on the project's files, and return its output. Raises Failed."""
        return run(*self._command, *arguments, env=self._env)

    @contextlib.contextmanager
    def running(self) -> Iterator[Deployment]:
        """Start the project, and remove it with its volumes at the end of the ``with`` block."""
        self.compose("config", "--quiet")
        try:
            yield self.up()
        except Exception:
            print(self.compose("--profile", "proxies", "logs", "--no-color", "--tail", LOG_LINES))
            raise
        finally:
            self.compose("--profile", "proxies", "kill")  # much faster than the stop hooks
            self.compose("--profile", "proxies", "down", "--volumes")

    def up(self) -> Deployment:
        """Run the documented command, and return the servers. Raises Failed."""
        self.compose(*_UP.split())
        passed(shlex.join(self._command) + _UP.rstrip())
        containers = self.refresh()
        return Deployment.of([each for each in containers if "PYREDIS_NAME" in each.env])

    def start_proxies(self, *names: str) -> list[Container]:
        """Start these services of the profile ``proxies``, and return them, ordered by name.

        So that no registry is needed, each runs this host's program instead of its own image.
        """
        mounts = ["/usr:/usr:ro", f"{program('envoy').parent}:/envoy:ro"]
        stand_in = {
            "image": f"pyredis:{VERSION}",
            "volumes": mounts,
            "environment": {"PATH": "/envoy:/usr/sbin:/usr/bin"},
            "healthcheck": {"test": ["CMD", "true"]},
        }
        override = Path("stand-ins.json")
        override.write_text(json.dumps({"services": dict.fromkeys(names, stand_in)}))
        self.compose("-f", override, *_UP.split(), "--no-build", *names)
        return [each for each in self.refresh() if each.host in names]

    def refresh(self) -> list[Container]:
        """Let the names of the running containers resolve here; return them, ordered by name."""
        states = json.loads(run("docker", "inspect", *self.compose("ps", "--quiet").split()))
        records = ["127.0.0.1 localhost\n"]
        for state in states:
            for network in state["NetworkSettings"]["Networks"].values():
                records.append(f"{network['IPAddress']} {_service_name(state)}\n")
        _HOSTS.write_text("".join(records))
        return [Container(self, state) for state in sorted(states, key=_service_name)]


def _service_name(state: dict[str, Any]) -> str:
    return str(state["Config"]["Labels"]["com.docker.compose.service"])


class Container(Service):
    """The container of one service. ``state`` is what ``docker inspect`` reports of it."""

    def __init__(self, project: Project, state: dict[str, Any]) -> None:
        self._project = project
        self._id = state["Id"]
        self._mounts = {each["Destination"]: Path(each["Source"]) for each in state["Mounts"]}
        self.host = _service_name(state)
        self.env = dict(each.split("=", 1) for each in state["Config"]["Env"])
        match state["Config"].get("Healthcheck"):
            case {"Test": ["CMD", *command]}:
                self.probes = [command]
            case {"Test": ["CMD-SHELL", script]}:
                self.probes = [["sh", "-c", script]]
            case _:
                self.probes = []

    @property
    def pid(self) -> int:
        return self._inspect("Pid")

    def mounted(self, folder: str) -> Path:
        return self._mounts[folder]

    def run(self, *command: str) -> str:
        return self._project.compose("exec", "-T", self.host, *command)

    def start(self) -> None:
        run("docker", "start", self._id)  # Compose would also start what the service depends on.
        self._project.refresh()

    def kill(self) -> None:
        self._project.compose("kill", self.host)
        run("docker", "wait", self._id)

    def stop(self) -> None:
        self._project.compose("stop", self.host)
        require(self._inspect("ExitCode") == 0, f"{self.host} exits with status 0 on SIGTERM")

    @contextlib.contextmanager
    def cut_off(self) -> Iterator[None]:
        """Drop all packets to and from the container, during a ``with`` block."""
        # The container's interface is one end of a pair, whose other end is on Docker's bridge.
        peer = socket.if_indextoname(int(self.run("cat", "/sys/class/net/eth0/iflink")))
        (link,) = json.loads(run("ip", "-json", "link", "show", peer))
        run("ip", "link", "set", peer, "nomaster")
        try:
            yield
        finally:
            run("ip", "link", "set", peer, "master", link["master"])

    def _inspect(self, field: str) -> int:
        (state,) = json.loads(run("docker", "inspect", self._id))
        return int(state["State"][field])
