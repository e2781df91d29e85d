"""The counters of conditions that need only the clients' own records, also on real processes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from pyredis.lab.clients.lock import count_overlaps
from pyredis.lab.clients.outages import longest_outage_us

if TYPE_CHECKING:
    from pyredis.lab.clients.client import SimClient

NO_CACHE: Final = "no client has the option 'cache'"
NO_CLIENT: Final = "no client runs, so there can be no outage"
NO_HISTORY: Final = "no client has the option 'register', 'counter' or 'lock'"
NO_WAIT: Final = "no client has the option 'wait'"
NO_LOCK: Final = "no client has the option 'lock'"


def client_count(what: str, clients: Sequence[SimClient], now_us: int) -> int | str | None:
    """Return a counter of these clients, or the reason why there is nothing to count.

    Durations are in microseconds. Return None if ``what`` is not one of these counters.
    """
    if what == "acked":
        return sum(len(client.acknowledged) for client in clients)
    if what == "connections":
        return sum(client.connected for client in clients)
    if what == "confirmed":
        return sum(client.confirmed(client.acknowledged) for client in clients)
    if what == "lost-confirmed" and not any(client.load.wait for client in clients):
        return NO_WAIT
    if what == "outage":
        return longest_outage_us(clients, now_us) if clients else NO_CLIENT
    if what in ("answered", "unanswered"):
        users = [client.user for client in clients if client.user is not None]
        wanted = ("ok", "fail") if what == "answered" else ("info",)
        count = sum(op.status in wanted for user in users for op in user.operations)
        return count if users else NO_HISTORY
    if what in ("database-queries", "database-wait"):
        caches = [client.cache for client in clients if client.cache is not None]
        if not caches:
            return NO_CACHE
        if what == "database-wait":
            return max(each.longest_wait[0] for each in caches)
        return sum(each.queries for each in caches)
    if what in ("locks", "double-locks"):
        locks = [client.lock for client in clients if client.lock is not None]
        if not locks:
            return NO_LOCK
        if what == "double-locks" and len(locks) == 1:
            return "only one client has the option 'lock'"
        return sum(len(each.held) for each in locks) if what == "locks" else count_overlaps(locks)
    return None
