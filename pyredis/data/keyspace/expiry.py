"""The active expire cycle, which deletes expired keys that are never accessed.

Lazy expiry alone would keep such keys forever. Checking every key with a TTL would take too long,
so the cycle checks a few at a time and adapts to what it finds:

    take a page of keys with a TTL and delete the expired ones;
    repeat in the same database while the expired fraction of the page exceeds a tolerance.

The fraction of expired keys left in memory therefore stays near or below the tolerance (10 % at
effort 1), and the cycle is cheap when few keys expire. There are two kinds of cycle:

* The *slow* cycle runs `hz` times per second and may use 25 % of the CPU. If it runs out of time,
  the next cycle begins with the next database.
* A *fast* cycle ends each batch of commands, but only if the last cycle ran out of time. The longer
  the commands took, the longer it may take (``engine/budget.py``).

Each step of `active-expire-effort` increases the page size and the slow cycle's time, and lowers
the tolerance.

One page decides for a whole database, so it must be a fair sample. Redis takes its pages in the
order of a hash table. A dict has the order of insertion, so the pages here come from a
``ShuffledIndex``. Each deletion is a separate execution unit: it is notified and propagated before
the next.

Hash fields need no sampling, because ``Database.field_deadlines`` orders hashes by their next field
expiry. As in Redis, they are outside the time budget: a slow cycle deletes up to 16,000 of them at
the default `hz`. Each field is propagated as its own HDEL; each page of a hash is notified once.
The members of a set expire in the same way, and count as fields here.

Source: the design and the constants are Redis' (``activeExpireCycle``), as described in its
documentation of EXPIRE and in redis.conf. Differs from Redis: Redis walks hash table buckets, which
may be empty, and skips sparse tables; the index has no buckets, so nothing is skipped. Also, the
clock is read after every page, since a page is slower here but reading the clock is not. Redis'
limit for fields depends on the number of databases, and rises after a million. The limit of pyredis
is fixed, and the work on fields also ends after 250 ms. Redis' fast cycles have a fixed limit of
one millisecond, and do not run while no client is active.

Cost: O(keys per page) per page, bounded by the cycle's time budget, and O(log n) per field.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from pyredis.data.keyspace import field_expiry
from pyredis.data.keyspace.indexes import expiring_keys
from pyredis.data.keyspace.keyspace import NO_LIMIT

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Clock
    from pyredis.data.keyspace.database import Database
    from pyredis.data.keyspace.keyspace import Keyspace

# The values at effort 1
PAGE_KEYS: Final = 20
SLOW_CPU_PERCENT: Final = 25
STALE_PERCENT: Final = 10

DBS_PER_CYCLE: Final = 16
PAGE_FIELDS: Final = 1000  # The clock is read after at most this many fields of one hash.
FIELDS_PER_S: Final = 160_000  # Redis' limit with its default of 16 databases
# With replicas and subscribers, the fields of one cycle could take a second. Sentinels with a short
# timeout would take such a pause for a failure.
FIELDS_MAX_NS: Final = 250_000_000

# The weight of a new measurement in each moving average
_STALE_WEIGHT: Final = 0.05
_TTL_WEIGHT: Final = 0.02


@dataclass(slots=True, eq=False, repr=False)
class _Cycle:
    """The limits of one cycle, and its counts so far."""

    page_keys: int
    tolerance: float  # the expired fraction of a page at which the cycle leaves a database
    end_ns: int
    checked: int = 0
    deleted: int = 0


class ActiveExpire:
    """The state and statistics of a server's active expire cycle."""

    def __init__(self, ks: Keyspace, clock: Clock, close_unit: Callable[[], None]) -> None:
        """Set up the cycle. It calls ``close_unit`` after each deletion, to propagate it."""
        self.ks = ks
        self.clock = clock
        self.close_unit = close_unit
        self.enabled = True  # DEBUG SET-ACTIVE-EXPIRE
        self.stale_share = 0.0  # the estimated expired fraction of the keys with a TTL, for INFO
        self.time_cap_reached = 0  # the number of cycles that ran out of time
        self.spent_ns = 0
        self.expired_keys = self.expired_fields = 0  # deleted by cycles, not by lookups
        self.is_behind = False  # the last cycle ran out of time
        self._next_db_index = 0
        self._next_fields_db_index = 0

    def run(self, hz: int, effort: int, fast_ns: int | None = None) -> int:
        """Run a slow cycle, or a fast cycle of ``fast_ns``. Return the number of keys deleted.

        ``hz`` is the frequency of the slow cycle, and ``effort`` is ``active-expire-effort`` (1 to
        10).
        """
        if not self.enabled or not self.ks.may_expire:
            self.is_behind = False
            return 0
        extra_effort = effort - 1
        page_keys = PAGE_KEYS + PAGE_KEYS // 4 * extra_effort
        tolerance = (STALE_PERCENT - extra_effort) / 100
        period_ns = 1_000_000_000 // hz
        slow_ns = period_ns * (SLOW_CPU_PERCENT + 2 * extra_effort) // 100

        start_ns = self.clock.monotonic_ns()
        cycle = _Cycle(page_keys, tolerance, end_ns=start_ns + (fast_ns or slow_ns))
        self._expire_keys(cycle)
        if fast_ns is None:
            self._expire_fields(FIELDS_PER_S // hz, FIELDS_MAX_NS)

        self.expired_keys += cycle.deleted
        expired_share = cycle.deleted / cycle.checked if cycle.checked else 0.0
        self.stale_share += (expired_share - self.stale_share) * _STALE_WEIGHT
        self.spent_ns += self.clock.monotonic_ns() - start_ns
        return cycle.deleted

    # Keys

    def _expire_keys(self, cycle: _Cycle) -> None:
        """Visit the databases in turn, and take pages from each while many keys are expired."""
        dbs = self.ks.dbs_in_turn(self._next_db_index)
        # After a cycle that ran out of time, visit all databases so that none is starved.
        visits = len(dbs) if self.is_behind else DBS_PER_CYCLE
        self.is_behind = False
        for db in dbs[:visits]:
            self._next_db_index = db.index + 1
            while db.expires:
                deleted, checked = self._expire_page(db, cycle.page_keys)
                cycle.deleted += deleted
                cycle.checked += checked
                if self.clock.monotonic_ns() > cycle.end_ns:
                    self.is_behind = True
                    self.time_cap_reached += 1
                    return
                if checked > 0 and deleted / checked <= cycle.tolerance:
                    break
            if not db.expires:
                db.ttl_mean_ms = 0.0

    def _expire_page(self, db: Database, page_keys: int) -> tuple[int, int]:
        """Check the next page of a database's keys; return (keys deleted, keys checked)."""
        deleted = 0
        ttls_ms = []  # the remaining TTLs of the keys that are not deleted
        for key in expiring_keys(db).next_page(page_keys):
            if db.is_expired(key):
                if self.ks.hidden_slots and self.ks.in_hidden_slot(key):
                    ttls_ms.append(0)  # The node that serves the key may have extended its TTL.
                    continue
                db.delete_expired(key)
                self.close_unit()
                deleted += 1
            elif key in db.expires:  # a client woken by an earlier deletion may have removed it
                ttls_ms.append(db.expires[key] - self.ks.now_ms)
        if ttls_ms:
            mean_ms = sum(ttls_ms) / len(ttls_ms)
            if db.ttl_mean_ms == 0:
                db.ttl_mean_ms = mean_ms
            else:
                db.ttl_mean_ms += (mean_ms - db.ttl_mean_ms) * _TTL_WEIGHT
        return deleted, deleted + len(ttls_ms)

    # Hash fields and set members

    def _expire_fields(self, limit: int, budget_ns: int) -> None:
        """Visit the databases in turn, and delete up to ``limit`` expired fields in all."""
        end_ns = self.clock.monotonic_ns() + budget_ns
        # A field expires when now > deadline, so this is the latest deadline that has passed.
        passed_ms = self.ks.now_ms - 1
        for db in self.ks.dbs_in_turn(self._next_fields_db_index):
            self._next_fields_db_index = db.index + 1
            # ``when`` maps each hash with field TTLs to its deadline, and is usually empty.
            while db.field_deadlines.when and db.field_deadlines.is_due(passed_ms):
                # This removes the hash with the earliest deadline from ``field_deadlines``.
                [key] = db.field_deadlines.due(passed_ms, count=1)
                # A hash whose TTLs have been extended loses no field, but its visit takes time too.
                limit -= max(1, self._expire_fields_of_hash(db, key, passed_ms, limit))
                if limit == 0 or self.clock.monotonic_ns() > end_ns:
                    return

    def _expire_fields_of_hash(self, db: Database, key: bytes, passed_ms: int, limit: int) -> int:
        """Delete a page of a hash's expired fields, at most ``limit``, and return their number."""
        if self.ks.hidden_slots and self.ks.in_hidden_slot(key):
            db.field_deadlines.set(key, passed_ms + 1)  # The next cycle visits the hash again.
            return 0
        value = db.data[key]
        fields = value.deadlines.due(passed_ms, min(limit, PAGE_FIELDS))
        db.track_field_expiry(key, value)  # This registers the hash again, for its other fields.
        if fields:
            field_expiry.delete_expired(db, key, value, fields)
            self.expired_fields += len(fields)
            self.ks.unit.propagate_separately()  # Redis sends these HDELs without MULTI and EXEC.
            self.close_unit()
        return len(fields)

    # Statistics and tests

    @property
    def stale_percent(self) -> float:
        """The estimated percentage of expired keys among those with a TTL, as shown by INFO."""
        return self.stale_share * 100

    def reset_stats(self) -> None:
        """Reset the statistics (CONFIG RESETSTAT)."""
        self.stale_share = 0.0
        self.time_cap_reached = self.expired_keys = self.expired_fields = 0

    def run_to_completion(self) -> None:
        """Delete all expired keys, earliest first, and all expired fields. O(keys with a TTL).

        This is for a test that has moved the clock. A server only runs cycles, which take samples.
        """
        if not self.enabled or not self.ks.may_expire:
            return
        for db in self.ks.dbs_in_turn(0):
            due = [(when_ms, key) for key, when_ms in db.expires.items() if db.is_expired(key)]
            for key in self.ks.visible([key for _, key in sorted(due)]):
                if db.is_expired(key):  # a client woken by an earlier deletion may have changed it
                    db.delete_expired(key)
                    self.expired_keys += 1
                    self.close_unit()
        self._expire_fields(limit=NO_LIMIT, budget_ns=NO_LIMIT)
