"""Host names and addresses in the simulator, and the state of a host's resolver.

All of these reach the host ``a``, as they would in a network with search domains and IPv6:

    a, A, a.lab, a.svc.lab      names; they resolve to its current IPv4 address
    10.0.0.1                    its IPv4 address
    fd00::a00:1                 its IPv6 address, in any valid notation

A server that is reached by IPv6 sees the IPv6 address of its peer.
"""

from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final

DOMAINS: Final = (".svc.lab", ".lab")
"""The search domains, longest first."""
_PREFIX: Final = int(IPv6Address("fd00::"))


class SimResolver:
    """The injected faults of one host's DNS resolver."""

    __slots__ = ("changed_us", "delay_us", "fails")

    def __init__(self) -> None:
        self.delay_us = 0  # the duration of each lookup, successful or not
        self.fails = False
        self.changed_us = 0  # when the last change took effect for all lookups

    @property
    def is_healthy(self) -> bool:
        """Whether lookups succeed at once."""
        return not (self.delay_us or self.fails)


def initial_address(number: int) -> str:
    """Return the initial IPv4 address of the ``number``-th host, counted from 1."""
    return f"10.0.{number >> 8}.{number & 255}"


@lru_cache(maxsize=1024)
def ipv6_of(address: str) -> IPv6Address:
    """Return the IPv6 address of the host that has this IPv4 address."""
    return IPv6Address(_PREFIX | int(IPv4Address(address)))


@lru_cache(maxsize=1024)
def is_address(text: str) -> bool:
    """Return whether the text is an IP address, which needs no lookup."""
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


@lru_cache(maxsize=1024)
def canonical(text: str) -> str:
    """Normalize a host name to its short lower-case form, and an address to its IPv4 form."""
    if ":" in text and is_address(text):
        number = int(IPv6Address(text)) - _PREFIX
        return str(IPv4Address(number)) if 0 <= number < 1 << 32 else text
    name = text.lower()
    return next((name.removesuffix(each) for each in DOMAINS if name.endswith(each)), name)


def expand_addresses(text: str, name: str, address: str) -> str:
    """Replace ``{name.ip}``, ``{name.ip6}`` and ``{name.ip6-long}`` in a line of a scenario."""
    if f"{{{name}.ip" not in text:
        return text
    ipv6 = ipv6_of(address)
    for form, value in (("ip", address), ("ip6", ipv6.compressed), ("ip6-long", ipv6.exploded)):
        text = text.replace(f"{{{name}.{form}}}", value)
    return text
