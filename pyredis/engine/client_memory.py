"""Client memory accounting and client eviction (``maxmemory-clients``).

A client's size (buffers, arguments, queued commands, subscriptions) is measured after it has been
active, and about once per second in any case; a running total is kept. This happens only while
``maxmemory`` or ``maxmemory-clients`` is set. Subscriptions, watched keys and tracked prefixes
count from the command that adds them, and an open transaction after each input. A large request
counts toward its client until it has run. Output that was sent at the end of a batch no longer
counts, and neither do the first 16 kB of a client's replies in the running batch. Only the
*lasting* part, without input, output and queued commands, makes ``maxmemory`` evict keys.

``maxmemory-clients`` limits the total, in bytes or as a percentage of maxmemory. Replies then count
at once, too. After a command that has reached the limit, clients are disconnected, largest first,
until the total is below it. Sizes are compared in power-of-two buckets from 32 kB to 8 GB; within a
bucket, the client that entered it first is evicted first. Clients with CLIENT NO-EVICT ON count but
are never evicted. Replication links are neither counted nor evicted.

Source: Redis' redis.conf, "maxmemory-clients"; the bounds are those of Redis.
"""

from typing import TYPE_CHECKING, Final

from pyredis.engine.sessions.description import client_line
from pyredis.engine.sessions.session import Session

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine

LARGE_REQUEST_BYTES: Final = 16 * 1024  # a request of this size triggers a new measurement
LIMIT_MIN: Final = 128 * 1024  # a lower limit would evict even the client that could raise it

_BUCKET_MIN: Final = 15
_BUCKET_MAX: Final = 33
_COUNTED: Final = ("normal", "pubsub")
_SHARE_MIN: Final = 5  # minimum number of clients measured per cron run


def bucket(size_bytes: int) -> int:
    """Return a client's size class for eviction: the power-of-two exponent of its size."""
    return max(_BUCKET_MIN, min(size_bytes.bit_length(), _BUCKET_MAX))


def limit_of(setting: int, maxmemory: int) -> int:
    """Return the limit in bytes, 0 for none. A negative setting is a percentage of maxmemory."""
    if setting > 0:
        return max(LIMIT_MIN, setting)
    percent = -setting
    if not percent or not maxmemory:
        return 0
    return max(LIMIT_MIN, maxmemory * percent // 100)


class ClientMemory:
    """The memory usage of a server's clients."""

    __slots__ = (
        "_engine", "_parts", "_sweep", "lasting_bytes", "limit_bytes", "on", "queued_bytes",
        "sizes", "stale", "total",
    )  # fmt: skip

    def __init__(self, engine: Engine) -> None:
        """Start with accounting off; ``apply_settings`` turns it on."""
        self._engine = engine
        self.on = False
        self.limit_bytes = 0
        self.sizes: dict[Session, int] = {}  # ordered by when each client entered its bucket
        self.total = 0
        self.lasting_bytes = 0  # the part of the total that counts toward maxmemory
        self.queued_bytes = 0  # the part that open transactions hold
        self._parts: dict[Session, tuple[int, int]] = {}  # these two parts for each client
        # the clients that were active since they were measured
        self.stale: dict[Session, None] = {}
        self._sweep: list[Session] = []  # the clients that the cron has yet to measure

    def apply_settings(self) -> None:
        """Apply maxmemory-clients and maxmemory: at start, and whenever they have been set."""
        config = self._engine.config
        self.limit_bytes = limit_of(config.maxmemory_clients, config.maxmemory)
        is_needed = bool(self.limit_bytes or config.maxmemory)
        if is_needed == self.on:
            return
        self.on = is_needed
        self.sizes = {}
        self.stale = {}
        self._parts = {}
        self.total = self.lasting_bytes = self.queued_bytes = 0
        if self.on:
            self.measure_all()

    def measure(self, session: Session, more_bytes: int = 0) -> None:
        """Update a client's size, adding ``more_bytes`` that the session does not account for."""
        if session.closing == "now" or session.kind not in _COUNTED:
            self.forget(session)
            return
        before = self.sizes.get(session, 0)
        size = session.memory_bytes() + more_bytes
        if before and bucket(before) != bucket(size):
            del self.sizes[session]
        self.sizes[session] = size
        self.total += size - before
        parts = session.lasting_bytes(), session.transaction_size().memory_bytes
        if parts != self._parts.get(session):
            self._set_parts(session, *parts)
        if session.out:
            self.stale[session] = None  # the output will not count once it has been sent

    def _set_parts(self, session: Session, lasting: int, queued: int) -> None:
        lasting_before, queued_before = self._parts.get(session, (0, 0))
        self._parts[session] = lasting, queued
        self.lasting_bytes += lasting - lasting_before
        self.queued_bytes += queued - queued_before
        # A growing transaction leads to a check of the limit, too. Its end frees no counted memory.
        self._engine.ks.allocated(lasting - lasting_before + max(0, queued - queued_before))

    def update(self, session: Session) -> None:
        """Count at once a change of what a client holds, such as its subscriptions."""
        if self.on:
            self.measure(session)
            self.stale[session] = None  # The client's reply has yet to be counted.
            if 0 < self.limit_bytes <= self.total:
                self._engine.ks.request_memory_check()

    def measure_all(self) -> int:
        """Measure all clients and return their total size in bytes. O(clients)."""
        sessions = self._engine.sessions.values()
        if not self.on:
            # The first test only saves computing ``kind`` for an ordinary client.
            return sum(
                [
                    session.memory_bytes()
                    for session in sessions
                    if (session.replica is None and not session.must_obey)
                    or session.kind in _COUNTED
                ]
            )
        for session in sessions:
            self.measure(session)
        return self.total

    def forget(self, session: Session) -> None:
        """Remove a client from the accounting."""
        self.total -= self.sizes.pop(session, 0)
        lasting, queued = self._parts.pop(session, (0, 0))
        self.lasting_bytes -= lasting
        self.queued_bytes -= queued
        self.stale.pop(session, None)

    def may_run(self, session: Session, argv: list[bytes]) -> bool:
        """Charge a large request to its client; return False if the client is then being closed."""
        size = sum(map(len, argv))
        if size >= LARGE_REQUEST_BYTES:
            self.measure(session, size)
            self.stale[session] = None
            self.enforce()
        return not session.closing

    def measure_stale(self) -> None:
        """Measure the clients that have been active since their last measurement."""
        stale, self.stale = self.stale, {}
        for session in stale:
            self.measure(session)

    def begin_batch(self) -> None:
        """Measure recently active clients, and evict clients if the limit is reached."""
        if self.stale:
            self.measure_stale()
        self.enforce()

    def enforce(self) -> None:
        """Evict clients if the limit is reached. No handler may be running."""
        if 0 < self.limit_bytes <= self.total:
            self._evict()

    def cron(self) -> None:
        """Measure the next group of clients, so that each is measured about once per second."""
        if not self.on:
            return
        engine = self._engine
        if not self._sweep:
            self._sweep = list(engine.sessions.values())
        share = max(_SHARE_MIN, len(engine.sessions) // engine.config.hz)
        for session in self._sweep[-share:]:
            self.measure(session)
        del self._sweep[-share:]
        self.begin_batch()

    def _evict(self) -> None:
        engine = self._engine
        order = [session for session in self.sizes if not session.no_evict]
        order.sort(key=lambda session: bucket(self.sizes[session]), reverse=True)
        for session in order:
            line = client_line(session, engine.monotonic_ms).decode("utf-8", "replace")
            engine.log("notice", f"Evicting client: {line}")
            engine.stats.evicted_clients += 1
            # Even the current client is closed at once, because its replies are the problem.
            engine.close(session, "now")
            engine.disconnect(session)
            self.forget(session)
            if self.total < self.limit_bytes:
                return
        engine.log("warning", "Over client maxmemory after evicting all evictable clients")
