"""The counters of conditions that need only the clients' own records, also on real processes."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from pyredis.lab.clients.lock import count_overlaps
from pyredis.lab.clients.outages import longest_outage_us

if TYPE_CHECKING:
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.measures import Measure

NO_CACHE: Final = "no client has the option 'cache'"
NO_CLIENT: Final = "no client runs, so there can be no outage"
NO_CLIENT_HISTORY: Final = "no client has the option 'register', 'counter' or 'lock'"
NO_WAIT: Final = "no client has the option 'wait'"
NO_LOCK: Final = "no client has the option 'lock'"


def client_count(what: Measure, clients: Sequence[SimClient], now_us: int) -> int | str | None:
    """Return a counter of these clients, or the reason why there is nothing to count.

    Durations are in microseconds. Return None if ``what`` is not one of these counters.
    """
    if what == "acked":
        return sum(len(client.ledger.acknowledged) for client in clients)
    if what == "connections":
        return sum(client.connection.established for client in clients)
    if what == "confirmed":
        return sum(client.ledger.confirmed(client.ledger.acknowledged) for client in clients)
    if what == "lost-confirmed" and not any(client.load.wait for client in clients):
        return NO_WAIT
    if what == "outage":
        return longest_outage_us(clients, now_us) if clients else NO_CLIENT
    if what == "answered":
        return _count_operations(clients, "ok", "fail")
    if what == "unanswered":
        return _count_operations(clients, "info")
    if what in ("database-queries", "database-wait"):
        return _cache_count(what, clients)
    if what in ("locks", "double-locks"):
        return _lock_count(what, clients)
    return None


def _count_operations(clients: Sequence[SimClient], *statuses: str) -> int | str:
    users = [client.user for client in clients if client.user is not None]
    if not users:
        return NO_CLIENT_HISTORY
    return sum(op.status in statuses for user in users for op in user.operations)


def _cache_count(what: Measure, clients: Sequence[SimClient]) -> int | str:
    caches = [client.cache for client in clients if client.cache is not None]
    if not caches:
        return NO_CACHE
    if what == "database-wait":
        return max(cache.longest_wait.duration_us for cache in caches)
    return sum(cache.queries for cache in caches)


def _lock_count(what: Measure, clients: Sequence[SimClient]) -> int | str:
    locks = [client.lock for client in clients if client.lock is not None]
    if not locks:
        return NO_LOCK
    if what == "locks":
        return sum(len(lock.held) for lock in locks)
    if len(locks) == 1:
        return "only one client has the option 'lock'"
    return count_overlaps(locks)
