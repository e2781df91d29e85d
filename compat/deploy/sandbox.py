"""A private network with DNS, and machines on it that have their own root directory.

This must run as root in new mount, network and PID namespaces, which ``__main__.py`` creates. All
files are in a tmpfs. So nothing needs cleaning up: everything vanishes with the process.
"""

from __future__ import annotations

import itertools
import os
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import pip

from compat.deploy.checks import require, run
from compat.environments import ROOT

SCRATCH: Final = Path("/run/deploy")
FILES: Final = SCRATCH / "checkout" / "deploy"  # a copy, which checks may change
LOGS: Final = SCRATCH / "logs"
GATEWAY: Final = "10.77.0.1"
PATH: Final = "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"

_RESOLV_CONF: Final = f"nameserver {GATEWAY}\nsearch cluster.local\n"
_HOST_FILES: Final = ("ld.so.cache", "alternatives", "os-release", "ssl/openssl.cnf")


def spawn(
    name: str, *command: object, env: Mapping[str, str] | None = None
) -> subprocess.Popen[bytes]:
    """Start a command in its own process group, with its output in the log ``name``."""
    with (LOGS / name).open("ab") as log:
        (LOGS / name).chmod(0o666)  # a command of any user may reopen /dev/stderr
        return subprocess.Popen(
            [str(word) for word in command], env=env, stdin=subprocess.DEVNULL, stdout=log,
            stderr=log, cwd=SCRATCH, start_new_session=True,
        )  # fmt: skip


def prepare() -> None:
    """Create the scratch directory with a copy of ``deploy/``, and work beside that copy."""
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run"], check=True)
    LOGS.mkdir(parents=True)
    shutil.copytree(ROOT / "deploy", FILES)
    os.chdir(FILES.parent)
    run("ip", "link", "set", "lo", "up")


def bind(source: Path, target: Path, *, writable: bool = False) -> None:
    """Mount a file or directory at ``target``, which is created if necessary."""
    if not target.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        target.mkdir() if source.is_dir() else target.touch()
    run("mount", "--rbind", "-o", "rw" if writable else "ro", source, target)


def add_base(root: Path) -> None:
    """Provide a stand-in for a base image in ``root``: this host's /usr, and this Python."""
    for name in ("usr", "bin", "sbin", "lib", "lib64"):
        if Path("/", name).is_symlink():
            (root / name).symlink_to(Path("/", name).readlink())
        elif Path("/", name).exists():
            bind(Path("/", name), root / name)
    if not Path(sys.base_prefix).is_relative_to("/usr"):
        bind(Path(sys.base_prefix), root / sys.base_prefix.lstrip("/"))
    for name in ("dev", "proc"):
        bind(Path("/", name), root / name, writable=True)
    for name in ("etc", "run", "tmp", "base/bin"):
        (root / name).mkdir(parents=True, exist_ok=True)
    (root / "tmp").chmod(0o1777)
    for name in _HOST_FILES:
        if Path("/etc", name).exists():
            bind(Path("/etc", name), root / "etc" / name)
    (root / "etc/passwd").write_text("root:x:0:0::/:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\n")
    (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
    (root / "etc/resolv.conf").write_text(_RESOLV_CONF)
    bind(Path(pip.__file__).parent, root / "base/pip")
    python = root / "base/bin/python"
    python.write_text(f'#!/bin/sh\nPYTHONPATH=/base exec {Path(sys.executable).resolve()} "$@"\n')
    python.chmod(0o755)
    bind(root / "base/bin", root / "usr/local/sbin")


class Network:
    """A bridge with a DNS server. This process is on it, too."""

    def __init__(self) -> None:
        run("ip", "link", "add", "bridge0", "address", "02:00:00:00:00:01", "type", "bridge")
        run("ip", "address", "add", f"{GATEWAY}/24", "dev", "bridge0")
        run("ip", "link", "set", "bridge0", "up")
        self._numbers = itertools.count(2)
        self._records: dict[str, str] = {}
        self._hosts = SCRATCH / "hosts"
        self._hosts.touch()
        self._lock = threading.Lock()
        self._dns = spawn(
            "dns", "dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--user=root",
            "--pid-file=", "--no-resolv", "--no-hosts", f"--addn-hosts={self._hosts}",
            "--local=/#/", "--log-facility=-",
        )  # fmt: skip
        # SIGHUP would end the server before it has installed its handler.
        while "started" not in (LOGS / "dns").read_text():
            require(self._dns.poll() is None, "dnsmasq starts")
        (SCRATCH / "resolv.conf").write_text(_RESOLV_CONF)
        bind(SCRATCH / "resolv.conf", Path("/etc/resolv.conf").resolve())

    def add_namespace(self) -> str:
        """Create a network namespace on the bridge, without an address; return its name."""
        name = f"net{next(self._numbers)}"
        run("ip", "netns", "add", name)
        run("ip", "link", "add", name, "up", "master", "bridge0", "type", "veth",
            "peer", "eth0", "netns", name)  # fmt: skip
        run("ip", "-n", name, "-batch", "-", text="link set lo up\nlink set eth0 up\n")
        return name

    def attach(self, namespace: str, name: str) -> None:
        """Give a namespace a new address, and publish it under ``name``."""
        self._records[name] = address = f"10.77.0.{next(self._numbers)}"
        run("ip", "-n", namespace, "address", "add", f"{address}/24", "dev", "eth0")
        self._publish()

    def detach(self, namespace: str, name: str) -> None:
        """Remove the address of a namespace, and its name from DNS."""
        del self._records[name]
        run("ip", "-n", namespace, "address", "flush", "dev", "eth0")
        self._publish()

    def _publish(self) -> None:
        with self._lock:  # services that stop together do so in threads
            records = self._records.copy().items()
            new = self._hosts.with_suffix(".new")
            new.write_text("".join(f"{ip} {name}\n" for name, ip in records))
            new.replace(self._hosts)
            self._dns.send_signal(signal.SIGHUP)


@dataclass
class Context:
    """Where and as whom commands run."""

    root: Path
    namespace: str = ""  # a network namespace; by default that of this process
    user: str = "0:0"
    folder: str = "/"
    env: dict[str, str] = field(default_factory=lambda: {"PATH": PATH})

    def path(self, name: str) -> Path:
        """Return the location of a file that commands see as ``name``."""
        return self.root / Path(self.folder, name).relative_to("/")

    def run(self, *command: str) -> str:
        """Run a command, and return its output. Raises Failed."""
        return run(*self._prefix(), *command, env=self.env)

    def spawn(self, log: str, *command: str) -> subprocess.Popen[bytes]:
        """Start a command. Signals to the returned process reach the command itself."""
        return spawn(log, *self._prefix(), *command, env=self.env)

    def _prefix(self) -> list[str]:
        user, group = self.user.split(":")
        network = ["nsenter", f"--net=/run/netns/{self.namespace}"] if self.namespace else []
        place = [f"--root={self.root}", f"--wd={self.folder}"]
        return [*network, "unshare", *place, f"--setgid={group}", f"--setuid={user}"]
