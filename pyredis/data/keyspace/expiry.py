"""The active expire cycle, which deletes expired keys that are never accessed.

Lazy expiry alone would keep such keys forever. Checking every key with a TTL would take too long,
so the cycle checks a few at a time and adapts to what it finds:

    take a page of keys with a TTL and delete the expired ones;
    repeat in the same database while the expired fraction of the page exceeds a tolerance.

The fraction of expired keys left in memory therefore settles near the tolerance (10 % at effort 1),
and the cycle is cheap when few keys expire. The *slow* cycle runs `hz` times per second and may use
25 % of the CPU. If it runs out of time, it resumes later with the next database. In that case, or
while the estimated expired fraction is above the tolerance, *fast* cycles of 1 ms run between
batches of commands, starting at least 2 ms apart. Each step of `active-expire-effort` increases the
page size and the time budgets and lowers the tolerance.

Pages come from a cursor over the `KeyIndex` of keys with a TTL rather than from random sampling, so
every key is checked once per pass. Each deletion is a separate execution unit: it is notified and
propagated before the next.

Hash fields need no sampling, because ``Database.field_deadlines`` orders hashes by their next field
expiry. Fields get at least a quarter of a cycle's time budget. A large hash is requeued after each
page of fields, and fast cycles follow if expired fields remain. Each field is propagated as its own
HDEL, and one notification is sent per page.

Source: the design and the constants are Redis' (``activeExpireCycle``), as described in its
documentation of EXPIRE and in redis.conf. Differs from Redis: Redis walks hash table buckets, which
may be empty, and skips sparse tables; the index has no buckets, so nothing is skipped. Also, the
clock is read after every page, since a page is slower here but reading the clock is not.

Cost: O(keys per page) per page and about 2 us per deletion, bounded by the cycle's time budget.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, Literal

from pyredis.data.keyspace.field_expiry import notify_expired
from pyredis.data.structures.hashes import Hash

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Clock
    from pyredis.data.keyspace.database import Database
    from pyredis.data.keyspace.keyspace import Keyspace

Kind = Literal["slow", "fast"]

PAGE_KEYS: Final = 20
FAST_US: Final = 1000
SLOW_CPU_PERCENT: Final = 25
STALE_PERCENT: Final = 10
DBS_PER_CYCLE: Final = 16
PAGE_FIELDS: Final = 64
FIELDS_SHARE: Final = 4  # hash fields get at least 1/4 of a cycle's time budget


class ActiveExpire:
    """The state and statistics of a server's active expire cycle."""

    def __init__(self, ks: Keyspace, clock: Clock, close_unit: Callable[[], None]) -> None:
        """Set up the cycle. It calls ``close_unit`` after each deletion, to propagate it."""
        self.ks = ks
        self.clock = clock
        self.close_unit = close_unit
        self.enabled = True  # DEBUG SET-ACTIVE-EXPIRE
        self.stale_share = 0.0  # estimated expired fraction of the keys with a TTL, 0 to 1
        self.time_cap_reached = 0  # cycles that ran out of time
        self.spent_ns = 0
        self.expired_keys = self.expired_fields = 0  # by this cycle, not on access
        self.needs_fast_cycle = False  # whether fast cycles are called for
        self._timed_out = False  # the last cycle ran out of time
        self._fast_start_ns = -(1 << 62)
        self._db_next = 0

    @property
    def stale_percent(self) -> float:
        """The estimated percentage of expired keys among those with a TTL, as shown by INFO."""
        return self.stale_share * 100

    def reset_stats(self) -> None:
        """Reset the statistics (CONFIG RESETSTAT)."""
        self.stale_share = 0.0
        self.time_cap_reached = self.expired_keys = self.expired_fields = 0

    def run(self, kind: Kind, hz: int, effort: int) -> int:
        """Run one cycle if it is due, and return the number of keys deleted.

        ``hz`` is the frequency of the slow cycle, and ``effort`` is ``active-expire-effort`` (1 to
        10).
        """
        if not self.enabled or not self.ks.may_expire:
            return 0
        extra = effort - 1
        fast_us = FAST_US + FAST_US // 4 * extra
        tolerated = (STALE_PERCENT - extra) / 100
        start_ns = self.clock.monotonic_ns()
        if kind == "fast":
            if not self._timed_out and self.stale_share < tolerated:
                return 0
            if start_ns < self._fast_start_ns + 2 * fast_us * 1000:
                return 0
            self._fast_start_ns = start_ns
            budget_us = fast_us
        else:
            budget_us = (SLOW_CPU_PERCENT + 2 * extra) * 1_000_000 // hz // 100
        page_keys = PAGE_KEYS + PAGE_KEYS // 4 * extra
        budget_ns = max(1, budget_us) * 1000
        dead, seen = self._walk(page_keys, tolerated, start_ns + budget_ns)
        self.expired_keys += dead
        self._walk_fields(start_ns, budget_ns)
        self.stale_share += (dead / seen if seen else 0.0) * 0.05 - self.stale_share * 0.05
        self.needs_fast_cycle = self._timed_out or self.stale_share >= tolerated
        self.spent_ns += self.clock.monotonic_ns() - start_ns
        return dead

    def run_to_completion(self) -> None:
        """Delete all expired keys, earliest first, and all expired fields. O(keys with a TTL).

        This is for a test that has moved the clock. A server only runs cycles, which take samples.
        """
        ks = self.ks
        if not self.enabled or not ks.may_expire:
            return
        for db in ks.dbs:
            due = [(when_ms, key) for key, when_ms in db.expires.items() if when_ms < ks.now_ms]
            for when_ms, key in sorted(due):
                if db.expires.get(key) == when_ms:
                    db.delete_expired(key)
                    self.expired_keys += 1
                    self.close_unit()
        self._walk_fields(self.clock.monotonic_ns(), 1 << 60)

    def _walk(self, page_keys: int, tolerated: float, end_ns: int) -> tuple[int, int]:
        """Expire keys in each database until ``end_ns``; return (keys deleted, keys checked)."""
        dbs = self.ks.dbs
        size = len(dbs)
        # After a cycle that ran out of time, visit all databases so that none is starved.
        count = size if self._timed_out else min(DBS_PER_CYCLE, size)
        self._timed_out = False
        dead_all = seen_all = 0
        for _ in range(count):
            db = dbs[self._db_next]
            self._db_next = (self._db_next + 1) % size
            while db.expires:
                dead, seen = self._page(db, page_keys)
                dead_all += dead
                seen_all += seen
                if self.clock.monotonic_ns() > end_ns:
                    self._timed_out = True
                    self.time_cap_reached += 1
                    return dead_all, seen_all
                if seen and dead <= seen * tolerated:
                    break
            else:
                db.ttl_mean_ms = 0.0
        return dead_all, seen_all

    def _walk_fields(self, start_ns: int, budget_ns: int) -> None:
        """Delete expired hash fields until their time budget is used up."""
        end_ns = max(start_ns + budget_ns, self.clock.monotonic_ns() + budget_ns // FIELDS_SHARE)
        now_ms = self.ks.now_ms
        for db in self.ks.dbs:
            while db.field_deadlines.when and (next_ms := db.field_deadlines.next_ms()) is not None:
                if next_ms >= now_ms:
                    break
                if self.clock.monotonic_ns() > end_ns:
                    self._timed_out = True
                    self.time_cap_reached += 1
                    return
                for key in db.field_deadlines.due(now_ms - 1, 1):
                    self._page_of_fields(db, key)

    def _page_of_fields(self, db: Database, key: bytes) -> None:
        """Delete one page of expired fields from the hash at ``key``, if it is still a hash."""
        ks = self.ks
        value = db.data.get(key)
        if type(value) is not Hash or value.deadlines is None:
            return  # written over since it was listed
        gone = value.deadlines.due(ks.now_ms - 1, PAGE_FIELDS)
        for field in gone:
            value.remove(field)
            if ks.has_feeds:
                ks.propagate(db.index, (b"HDEL", key, field), implied=True)
                self.close_unit()
        db.track_field_expiry(key, value)
        if gone:
            ks.expired_fields += len(gone)
            self.expired_fields += len(gone)
            notify_expired(db, key, value, gone)
            if ks.work_pending:
                self.close_unit()

    def _page(self, db: Database, count: int) -> tuple[int, int]:
        """Expire the next page of a database's keys; return (keys deleted, keys checked)."""
        ks = self.ks
        now_ms = ks.now_ms
        dead = alive = left_ms = 0
        db.expires_cursor, page = db.expiring().scan(db.expires_cursor, count)
        for key in page:
            when_ms = db.expires.get(key)
            if when_ms is None:
                continue  # removed as a side effect of an earlier deletion
            if when_ms >= now_ms:
                alive += 1
                left_ms += when_ms - now_ms
                continue
            dead += 1
            db.delete_expired(key)
            if ks.work_pending:
                self.close_unit()
        if alive:
            mean_ms = left_ms / alive
            if db.ttl_mean_ms:
                mean_ms = db.ttl_mean_ms * 0.98 + mean_ms * 0.02
            db.ttl_mean_ms = mean_ms
        return dead, dead + alive
