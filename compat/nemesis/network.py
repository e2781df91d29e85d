"""Hosts and a router, made of network namespaces. It needs Linux, root and iproute2.

The calling process is the router, so it reaches every host at all times. It must have a network
namespace of its own, which it leaves changed.
"""

import contextlib
import itertools
import os
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

_ROUTER = "10.77.0.254"
_OWN_NAMESPACE = "/proc/thread-self/ns/net"


class Network:
    """The router and its hosts. A host is known by its IP address."""

    def __init__(self) -> None:
        _ip(["link set lo up"])
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        self._router = os.open(_OWN_NAMESPACE, os.O_RDONLY)
        self._namespaces: dict[str, int] = {}  # file descriptors, by host
        self._rule_numbers = itertools.count(100)

    def close(self) -> None:
        """Let each namespace end with its last process."""
        for descriptor in self._router, *self._namespaces.values():
            os.close(descriptor)

    def add_host(self) -> str:
        """Attach a new host to the router, and return its address."""
        number = len(self._namespaces) + 1
        host, link = f"10.77.0.{number}", f"v{number}"
        os.unshare(os.CLONE_NEWNET)
        self._namespaces[host] = namespace = os.open(_OWN_NAMESPACE, os.O_RDONLY)
        os.setns(self._router, os.CLONE_NEWNET)
        outside = (
            f"link add {link} type veth peer name eth0 netns /proc/{os.getpid()}/fd/{namespace}",
            f"address add {_ROUTER}/32 dev {link}",
            f"link set {link} up",
            f"route add {host}/32 dev {link}",
        )
        inside = (
            "link set lo up",
            f"address add {host}/32 dev eth0",
            "link set eth0 up",
            f"route add default via {_ROUTER} dev eth0 onlink",
        )
        _ip(outside)
        with self.on(host):
            _ip(inside)
        return host

    @contextlib.contextmanager
    def on(self, host: str) -> Iterator[None]:
        """Put the calling thread on a host, with the sockets and processes that it creates."""
        with _returning():
            os.setns(self._namespaces[host], os.CLONE_NEWNET)
            yield

    def others(self, hosts: Iterable[str]) -> set[str]:
        """Return all hosts but these."""
        return self._namespaces.keys() - set(hosts)

    @contextlib.contextmanager
    def dropping(self, routes: Iterable[tuple[str, str]], selector: str = "") -> Iterator[None]:
        """Drop the packets on these routes, each a source and a target, without telling anyone.

        ``selector`` narrows that to some packets, in the words of ``ip rule``.
        """
        rules = [
            f"priority {next(self._rule_numbers)} from {source} to {target} {selector} blackhole"
            for source, target in routes
        ]
        _ip(f"rule add {rule}" for rule in rules)
        try:
            yield
        finally:
            _ip(f"rule delete {rule}" for rule in rules)

    def partition(
        self, ones: Iterable[str], others: Iterable[str] | None = None
    ) -> contextlib.AbstractContextManager[None]:
        """Drop all packets between two sets of hosts; by default, the second has all the rest."""
        ones = list(ones)
        routes = list(itertools.product(ones, self.others(ones) if others is None else others))
        return self.dropping([*routes, *((target, source) for source, target in routes)])


@contextlib.contextmanager
def private_network() -> Iterator[Network]:
    """Make the calling thread the router of a new network, during a ``with`` block.

    Raises OSError, as without root.
    """
    with _returning():
        os.unshare(os.CLONE_NEWNET)
        with contextlib.closing(Network()) as network:
            yield network


@contextlib.contextmanager
def _returning() -> Iterator[None]:
    """Put the calling thread back into its present namespace after a ``with`` block."""
    with open(_OWN_NAMESPACE, "rb") as original:
        try:
            yield
        finally:
            os.setns(original.fileno(), os.CLONE_NEWNET)


def _ip(commands: Iterable[str]) -> None:
    script = "".join(f"{command}\n" for command in commands)
    subprocess.run(["ip", "-batch", "-"], input=script, text=True, check=True)
