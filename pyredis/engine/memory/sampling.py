"""The choice of the keys to evict: an approximation of LRU, LFU and the other policies.

``maxmemory-policy`` selects which keys are eligible and which are evicted first:

    allkeys-...    any key          -lru     least recently used
    volatile-...   keys with a TTL  -lfu     least frequently used
                                    -random  any
    noeviction     none             -ttl     nearest expiration time
                                    -lrm     least recently modified

Candidates are ordered by *rank*: the last access time, the LFU counter or the expiration time,
depending on the policy. The candidate with the lowest rank is evicted first.

An exact choice would require keeping all keys in order, at a cost for every command. Instead, for
each victim ``maxmemory-samples`` random keys are drawn from each database. They join a *pool* of
the 16 best candidates so far, and the best of the pool is evicted. Over time the pool approximates
the best candidates of the whole keyspace. Among equal ranks the earlier candidate wins, so the
first database loses its keys first. A random policy needs no pool: the databases take turns.

Source: the Redis documentation, "Key eviction". Differs from Redis: a key that was accessed while
it was in the pool is not evicted because of its outdated rank. And since each cycle has a high
fixed cost, a large cache draws for a *batch* of victims at once, and evicts them together. So up to
one key in 2,000 leaves a little early.

Redis: ``evictionPoolPopulate``, ``performEvictions``.
"""

from collections.abc import Callable
from itertools import repeat
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final

from pyredis.data.keyspace.indexes import all_keys, expiring_keys

if TYPE_CHECKING:
    from pyredis.config.table import EvictionPolicy
    from pyredis.data.keyspace.database import Database
    from pyredis.data.keyspace.keyspace import Keyspace

POOL_MAX: Final = 16
_BATCH_MAX: Final = 16
_KEYS_PER_VICTIM: Final = 2000  # A batch of victims gets one victim per this many eligible keys.
# If this many random keys are all in hidden slots, all keys are assumed to be.
_HIDDEN_DRAWS_MAX: Final = 200

_BY_RANK: Final = itemgetter(0)


class Sampler:
    """The source of victims under one policy, with its pool."""

    __slots__ = ("_is_volatile", "_ks", "_last_db_index", "_may_evict", "_order", "due", "pool")

    def __init__(self, ks: Keyspace, policy: EvictionPolicy) -> None:
        """Start with an empty pool. ``policy`` is a value of ``maxmemory-policy``."""
        scope, _, order = policy.partition("-")
        self._ks = ks
        self._may_evict = policy != "noeviction"
        self._is_volatile = scope == "volatile"
        self._order = order
        self._last_db_index = 0  # the database of the last victim, under a random policy
        self.pool: list[tuple[int, Database, bytes]] = []  # (rank, database, key), the best first
        self.due = 0  # the number of victims that this batch has yet to supply

    def has_victim(self) -> bool:
        """Return whether the policy allows the eviction of any existing key."""
        return self._may_evict and any(map(self._eligible_keys, self._ks.dbs_in_use))

    def is_eligible(self, db: Database, key: bytes) -> bool:
        """Return whether a key exists, and the policy allows its eviction."""
        is_hidden = self._ks.hidden_slots and self._ks.in_hidden_slot(key)
        return self._may_evict and key in self._eligible_keys(db) and not is_hidden

    def victim(self, samples: int) -> tuple[Database, bytes] | None:
        """Return the next key to evict, with its database, or None if no key is eligible.

        ``samples`` keys are drawn from each database.
        """
        while self._may_evict:  # A second round is needed if all candidates were outdated.
            while self.due and self.pool:
                # The candidate may have been deleted or used since it was drawn.
                rank, db, key = self.pool.pop(0)
                if self.is_eligible(db, key) and self._ranking(db)(key) <= rank:
                    self.due -= 1
                    return db, key  # The key still exists, and no use has raised its rank.
            dbs = [db for db in self._ks.dbs_in_use if db.data and self._eligible_keys(db)]
            if not dbs:
                return None
            if self._order == "random":
                return self._random_victim(dbs)
            self._fill_pool(dbs, samples)
            if not self.pool:
                break
        return None

    def _fill_pool(self, dbs: list[Database], samples: int) -> None:
        """Begin a batch of victims: draw candidates from each database, and keep the best."""
        if not self.due:
            eligible = sum(map(len, map(self._eligible_keys, dbs)))
            self.due = max(1, min(eligible // _KEYS_PER_VICTIM, _BATCH_MAX))
        for db in dbs:
            keys = self._draw(db, samples * self.due)
            self.pool += zip(map(self._ranking(db), keys), repeat(db), keys)
        self.pool.sort(key=_BY_RANK)
        del self.pool[POOL_MAX + self.due - 1 :]

    def _random_victim(self, dbs: list[Database]) -> tuple[Database, bytes] | None:
        """Return a random key of the database whose turn it is."""
        db = next((candidate for candidate in dbs if candidate.index > self._last_db_index), dbs[0])
        self._last_db_index = db.index
        keys = self._draw(db, 1)
        return (db, keys[0]) if keys else None

    def _draw(self, db: Database, count: int) -> list[bytes]:
        """Return up to ``count`` random eligible keys, none of which is in a hidden slot."""
        ks = self._ks
        index = expiring_keys(db) if self._is_volatile else all_keys(db)
        if not ks.hidden_slots:
            return index.draw(ks.rng, count)
        keys = ks.visible(index.draw(ks.rng, count))
        return keys or ks.visible(index.draw(ks.rng, _HIDDEN_DRAWS_MAX))[:count]

    def _eligible_keys(self, db: Database) -> dict[bytes, Any]:
        """Return the table of a database's keys that the policy may evict."""
        return db.expires if self._is_volatile else db.data

    def _ranking(self, db: Database) -> Callable[[bytes], int]:
        """Return the function that ranks a database's keys. The lowest rank is evicted first."""
        if self._order == "lfu":
            return db.access.frequency
        if self._order == "ttl":
            return db.expires.__getitem__
        return db.access.last_used_s
