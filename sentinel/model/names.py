"""Host names and IP addresses: canonical forms, and a non-blocking DNS cache.

    request(name) --> action Resolve(name) ... event Resolved(name, addresses) --> the rules run

The rules read the cache only. Three properties follow:

- A slow resolver delays only what depends on the first answer for a name.
- A name keeps its last known addresses while a lookup is in progress, and after a failed one.
  Container platforms remove the name of a dead server just when the Sentinels discuss that server.
- A name that no longer resolves loses an address as soon as another name is given that address.

Redis calls the resolver in its event loop, so a slow lookup causes TILT.
"""

import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final, Protocol

from pyredis.sentinel.model.actions import Outbox, Resolve

REFRESH_MS: Final = 10_000  # maximum age of an answer for a name in use
RETRY_MS: Final = 500  # maximum age after a failed lookup, or while the server is unreachable
NAMES_MAX: Final = 8192  # any client of a data node can publish names, so the cache is bounded
UNUSED_MS: Final = 60_000  # a full cache evicts the names that were not requested for this long


class Waiter(Protocol):
    """A group that depends on a lookup."""

    def schedule_rules(self) -> None:
        """Schedule the group's rules to run before the current step ends."""


@lru_cache(maxsize=4096)
def canonical_ip(host: str) -> str | None:
    """Return the canonical text of an IP address (``0::1`` is ``::1``), or None for a name."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return None
    return str(getattr(address, "ipv4_mapped", None) or address)


def is_ip(host: str) -> bool:
    """Return whether ``host`` is an IP address rather than a name."""
    return canonical_ip(host) is not None


@dataclass(slots=True)
class Lookup:
    """The cached state of one name."""

    addresses: tuple[str, ...] = ()  # the last successful answer, in the resolver's order
    answered_ms: int | None = None  # end of the last lookup; None during the first
    requested_ms: int = 0
    is_pending: bool = False
    has_failed: bool = False  # the last lookup returned no address
    waiters: dict[Waiter, None] = field(default_factory=dict)  # an ordered set


class Names:
    """The DNS cache of one Sentinel. Every method also accepts an IP address as ``host``."""

    def __init__(self, outbox: Outbox) -> None:
        self.version = 0  # incremented when a lookup gives a different result than the one before
        self._outbox = outbox
        self._lookups: dict[str, Lookup] = {}  # by name in lower case
        self._evicted_ms = 0

    def addresses(self, host: str) -> tuple[str, ...]:
        """Return the last known addresses of a host in canonical form; empty if there are none."""
        if (ip := canonical_ip(host)) is not None:
            return (ip,)
        lookup = self._lookups.get(host.lower())
        return () if lookup is None else lookup.addresses

    def is_pending(self, host: str) -> bool:
        """Return whether a lookup of the host is in progress."""
        lookup = self._lookups.get(host.lower())
        return lookup is not None and lookup.is_pending

    def has_failed(self, host: str) -> bool:
        """Return whether the last lookup of the host returned no address."""
        lookup = self._lookups.get(host.lower())
        return lookup is not None and lookup.has_failed

    def is_confirmed(self, host: str) -> bool:
        """Return whether the addresses are confirmed: no lookup has failed or is in progress."""
        return not (self.is_pending(host) or self.has_failed(host))

    def request(
        self, now_ms: int, host: str, waiters: Iterable[Waiter] = (), age_ms: int = REFRESH_MS
    ) -> bool:
        """Start a lookup unless one is in progress or the last answer is younger than ``age_ms``.

        Return False until the first lookup of the name has ended, successfully or not. The
        rules of the ``waiters`` run when the lookup in progress ends.
        """
        if not host or is_ip(host):
            return True
        name = host.lower()
        lookup = self._lookups.get(name)
        if lookup is None:
            if not self._has_capacity(now_ms):
                return True
            lookup = self._lookups[name] = Lookup()
        lookup.requested_ms = now_ms
        if not lookup.is_pending and (
            lookup.answered_ms is None
            or now_ms - lookup.answered_ms >= (RETRY_MS if lookup.has_failed else age_ms)
        ):
            lookup.is_pending = True
            self._outbox.actions.append(Resolve(name))
        if lookup.is_pending:
            lookup.waiters.update(dict.fromkeys(waiters))
        return lookup.answered_ms is not None

    def resolved(self, now_ms: int, name: str, answer: Iterable[str]) -> None:
        """Store the result of a lookup (empty if it failed), and schedule its waiters' rules."""
        lookup = self._lookups[name]
        addresses = tuple(dict.fromkeys(filter(None, map(canonical_ip, answer))))
        previous = set() if lookup.has_failed else set(lookup.addresses)
        if lookup.answered_ms is None or set(addresses) != previous:
            self.version += 1
        if gained := set(addresses).difference(lookup.addresses):
            for other in self._lookups.values():
                if other.has_failed:
                    other.addresses = tuple(ip for ip in other.addresses if ip not in gained)
        lookup.addresses = addresses or lookup.addresses
        lookup.answered_ms = now_ms
        lookup.is_pending = False
        lookup.has_failed = not addresses
        for waiter in lookup.waiters:
            waiter.schedule_rules()
        lookup.waiters.clear()

    def forget(self, name: str) -> None:
        """Discard the last known addresses of a name whose lookup has failed."""
        self._lookups[name.lower()].addresses = ()

    def _has_capacity(self, now_ms: int) -> bool:
        if len(self._lookups) >= NAMES_MAX and now_ms - self._evicted_ms >= RETRY_MS:
            self._evicted_ms = now_ms
            self._lookups = {
                name: lookup
                for name, lookup in self._lookups.items()
                if lookup.is_pending or now_ms - lookup.requested_ms < UNUSED_MS
            }
        return len(self._lookups) < NAMES_MAX
