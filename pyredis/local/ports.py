"""Free TCP ports for servers that are about to start.

Ports are drawn from below the kernel's ephemeral range. A port that ``bind(0)`` returns could be
taken by any outgoing connection before the server binds it, or while the server restarts.

Other processes draw from the same range, as the workers of ``pytest -n`` do. A port looks free to
them until its server has bound it, so each port has a lock: a UDP port that belongs to it. The
kernel gives that to one socket only, and releases it when its process ends. Its number differs from
the port's, so that ``lsof -i :PORT`` finds the server alone.
"""

import contextlib
import random
import socket
from collections import deque
from collections.abc import Collection
from typing import Final

from pyredis.protocol.nodes import BUS_PORT_OFFSET

HOST: Final = "127.0.0.1"
SENTINEL_PORT_OFFSET: Final = 20_000  # as between the default ports, 6379 and 26379
EPHEMERAL_PORT_MIN: Final = 32_768
RESERVED_MAX: Final = 64  # Each reservation takes a descriptor, and macOS allows only 256.
_PORTS: Final = range(10_000, 32_000)
_LOCK_OFFSET: Final = 32_768  # from a port to the UDP port that is its lock
_ATTEMPTS: Final = 200
_random: Final = random.SystemRandom()  # processes with the same seed must not draw the same ports
_recent: Final[deque[int]] = deque(maxlen=4000)  # handed out, but perhaps not bound yet
_locks: Final[deque[int]] = deque()  # the descriptors of the latest ports' locks


def free_port(hosts: Collection[str] = (HOST,)) -> int:
    """Return a free TCP port, and reserve it against the other callers of these functions.

    A process keeps its latest 64 ports reserved. Any other program can still bind them.

    Args:
        hosts: The IPv4 addresses on which it must be free.

    Raises:
        OSError: No free port was found.
    """
    return _draw(hosts, (0,))


def free_cluster_port(host: str = HOST) -> int:
    """Return a free port whose cluster bus port is free as well.

    Args:
        host: The IPv4 address on which both must be free.

    Raises:
        OSError: No such port was found.
    """
    return _draw((host,), (0, BUS_PORT_OFFSET))


def free_group_port() -> int:
    """Return a port for ``pyredis up --port``: those of its bus and its Sentinels are free as well.

    Raises:
        OSError: No such port was found.
    """
    return _draw((HOST,), (0, BUS_PORT_OFFSET, SENTINEL_PORT_OFFSET))


def can_bind(host: str, port: int = 0) -> bool:
    """Return whether a socket can be bound to this address; port 0 tests only the host."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
            probe.bind((host, port))
    except OSError:
        return False
    return True


def reserve(ports: Collection[int], hosts: Collection[str] = (HOST,)) -> bool:
    """Reserve all of these ports, or none if one is in use or reserved. Return whether they are."""
    if any(port >= EPHEMERAL_PORT_MIN or port in _recent for port in ports):
        return False
    with contextlib.ExitStack() as stack:
        locks = [stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in ports]
        try:
            for lock, port in zip(locks, ports, strict=True):
                lock.bind((HOST, port + _LOCK_OFFSET))
        except OSError:
            return False
        # This comes after the locks, since a probe could make the bind of a port's owner fail.
        if not all(can_bind(host, port) for port in ports for host in hosts):
            return False
        _locks.extend(lock.detach() for lock in locks)
    _recent.extend(ports)
    while len(_locks) > RESERVED_MAX:
        socket.close(_locks.popleft())
    return True


def _draw(hosts: Collection[str], offsets: tuple[int, ...]) -> int:
    for _ in range(_ATTEMPTS):
        first = _random.randrange(_PORTS.start, _PORTS.stop - offsets[-1])
        if reserve([first + offset for offset in offsets], hosts):
            return first
    raise OSError(f"no port is free on {', '.join(hosts)}")
