"""The times in which a client got no service, derived from the replies to its operations.

An *outage* begins when an operation is due that is not served before the next one is due. It ends
with the next reply that is not an error, or with the client's work. So its precision is the time
between two operations. The commands of a mix do not count.
"""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.clients.load import Load

_CONNECTING: Final = 1  # a client's first operation only opens its connection


class Gap(NamedTuple):
    """A period in which one client had no operation served."""

    start_us: int
    end_us: int
    before: str  # the server that served the last operation before it; "" if there is none
    after: str  # the server that ended it; "" if it did not end


def outages(client: SimClient, now_us: int) -> Iterator[Gap]:
    """Yield the outages of a client until ``now_us``, in order. O(served operations)."""
    load = client.load
    ticks = 2 if load.mix else 1  # from one counted operation to the next
    due_us = _operation_us(load, load.start_us, _CONNECTING + ticks - 1)
    before = ""
    marks = [(mark.time_us, mark.node) for mark in client.served]
    marks.append((min(now_us, load.end_us), ""))  # The end of its work also ends an outage.
    for time_us, node in marks:
        if time_us > _operation_us(load, due_us, ticks):
            yield Gap(due_us, time_us, before, node)
        due_us = _operation_us(load, time_us, ticks)
        before = node


def longest_outage_us(clients: Iterable[SimClient], now_us: int) -> int:
    """Return the length of the longest outage of any of these clients; 0 if there is none."""
    gaps = (gap for client in clients for gap in outages(client, now_us))
    return max((gap.end_us - gap.start_us for gap in gaps), default=0)


def _operation_us(load: Load, after_us: int, count: int) -> int:
    """Return when a client's ``count``-th operation after ``after_us`` is due."""
    interval_us = load.interval_us
    elapsed_us = after_us - load.start_us
    for _ in range(count):
        elapsed_us += interval_us - elapsed_us % interval_us
        if load.busy_us is not None:
            busy_us, period_us = load.busy_us
            if elapsed_us % period_us >= busy_us:
                # The client is idle, so go on to the first operation of its next busy time.
                elapsed_us += period_us - elapsed_us % period_us
                elapsed_us += -elapsed_us % interval_us
    return load.start_us + elapsed_us
