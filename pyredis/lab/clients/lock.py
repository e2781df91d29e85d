"""An application that takes a lock with ``SET lock NAME NX PX ttl``, and holds it until it expires.

All such clients of a run compete for one lock. A client counts the lifetime from the moment at
which it sent the request, so it never outlasts the key. With the option ``wait`` it considers the
lock its own only if WAIT confirms the SET.

In the client history, the expiry is a ``release`` that gets no reply: it is called when the
client's own count ends, and the server may drop the key at any later time.
"""

from collections.abc import Iterable
from functools import partial
from itertools import combinations
from typing import TYPE_CHECKING

from pyredis.lab.history.operations import NEVER, ClientHistory, Operation
from pyredis.lab.world.world import US_PER_MS, World
from pyredis.protocol.client.replies import Failure, Reply

if TYPE_CHECKING:
    from pyredis.lab.clients.workload import Request


class LockUser:
    """The record of when one client believed that it held the lock."""

    is_pending = False  # it never sends an attempt again

    def __init__(
        self, key: str, owner: str, ttl_us: int, world: World, client_history: ClientHistory
    ) -> None:
        self.key = key
        self.held: list[tuple[int, int]] = []  # from and until, in microseconds
        self.operations: list[Operation] = []  # its attempts
        ttl_ms = max(1, ttl_us // US_PER_MS)
        self._request = [b"SET", key.encode(), owner.encode(), b"NX", b"PX", b"%d" % ttl_ms]
        self._ttl_us = (ttl_ms - 1) * US_PER_MS  # the server rounds its clock down
        self._sent_us = 0
        self._world = world
        self._client_history = client_history
        self._invoke = partial(client_history.invoke, owner, value=owner, key=key)

    def invoke(self, now_us: int) -> None:
        """Record an attempt to take the lock."""
        self._sent_us = now_us
        self.operations.append(self._invoke("acquire", time_us=now_us))
        self._world.at(now_us + self._ttl_us, self._on_expiry, self.operations[-1])

    def request(self) -> Request:
        """Return the command of an attempt."""
        return self._request

    def _on_expiry(self, attempt: Operation) -> None:
        if attempt.status in ("ok", "info"):
            now_us = self._world.now_us
            self._client_history.give_up(self._invoke("release", time_us=now_us), time_us=now_us)

    def changes_data(self, reply: Reply) -> bool:
        """Return whether this reply grants the lock."""
        return reply is not None and not isinstance(reply, Failure)

    def on_reply(self, now_us: int, node: str, reply: Reply) -> None:
        """Record the reply to the last attempt. A grant that comes too late is not held."""
        attempt = self.operations[-1]
        until_us = self._sent_us + self._ttl_us
        if isinstance(reply, Failure):
            self._client_history.refuse(attempt, reply.partition(" ")[0], time_us=now_us, node=node)
        elif reply is None:
            self._client_history.fail(attempt, time_us=now_us, node=node)
        else:
            self._client_history.ok(attempt, time_us=now_us, node=node)
            if now_us < until_us:
                self.held.append((now_us, until_us))

    def on_silence(self, now_us: int) -> None:
        """Record that the client has given up on the last attempt, if that had no reply."""
        if self.operations and self.operations[-1].end == NEVER:
            self._client_history.give_up(self.operations[-1], time_us=now_us)


def count_overlaps(users: Iterable[LockUser]) -> int:
    """Return how often two clients held the lock at the same time."""
    return sum(
        max(start_us, other_start_us) < min(end_us, other_end_us)
        for first, second in combinations(users, 2)
        for start_us, end_us in first.held
        for other_start_us, other_end_us in second.held
    )
