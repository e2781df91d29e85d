"""What this machine knows about hosts: their IP addresses, and whether those lead back here."""

import contextlib
import ipaddress
import socket
from typing import Final

from pyredis.base.system.sockets import allow_rebind
from pyredis.local.ports import can_bind

ANY_ADDRESS: Final = "0.0.0.0"
_BROADCAST: Final = "255.255.255.255"
_TRIAL_S: Final = 2.0


def is_ip(host: str) -> bool:
    """Return whether a host is given as an IP address, and not by its name."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def is_loopback(ip: str) -> bool:
    """Return whether only this machine can connect to an IP address."""
    return ipaddress.ip_address(ip).is_loopback


def is_own(ip: str) -> bool:
    """Return whether a server on this machine can accept connections at an IP address."""
    # A socket can be bound to these, but no connection arrives there.
    is_for_many = ipaddress.ip_address(ip).is_multicast or ip == _BROADCAST
    return not is_for_many and can_bind(ip)


def resolve(host: str) -> list[str]:
    """Return the IP addresses of a host, the preferred one first; none if the name is unknown."""
    try:
        answers = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        return []
    return list(dict.fromkeys(str(address[0]) for *_, address in answers))


def is_forwarded(host: str, port: int, own_ip: str) -> bool:
    """Return whether a connection to a host's port arrives at the same port of ``own_ip``.

    That holds for a port that a container publishes, for example. The port must be free.
    """
    with contextlib.suppress(OSError), socket.socket() as listener:
        allow_rebind(listener)
        listener.bind((own_ip, port))
        listener.listen()
        listener.settimeout(_TRIAL_S)
        with socket.create_connection((host, port), _TRIAL_S):
            connection, _ = listener.accept()
            connection.close()
            return True
    return False
