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
it was in the pool is not evicted because of its outdated rank.

Redis: ``evictionPoolPopulate``, ``performEvictions``.
"""

from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final

from pyredis.data.keyspace.indexes import all_keys, expiring_keys

if TYPE_CHECKING:
    from pyredis.config.table import EvictionPolicy
    from pyredis.data.keyspace.database import Database
    from pyredis.data.keyspace.keyspace import Keyspace

POOL_MAX: Final = 16
_HIDDEN_DRAWS_MAX: Final = 200  # After so many keys of hidden slots, no other is assumed to exist.

_BY_RANK: Final = itemgetter(0)


class Sampler:
    """The source of victims under one policy, with its pool."""

    __slots__ = ("_is_volatile", "_ks", "_last_db_index", "_may_evict", "_order", "pool")

    def __init__(self, ks: Keyspace, policy: EvictionPolicy) -> None:
        """Start with an empty pool. ``policy`` is a value of ``maxmemory-policy``."""
        scope, _, order = policy.partition("-")
        self._ks = ks
        self._may_evict = policy != "noeviction"
        self._is_volatile = scope == "volatile"
        self._order = order
        self._last_db_index = 0  # of the last victim of a random policy
        self.pool: list[tuple[int, Database, bytes]] = []  # (rank, database, key), the best first

    def has_victim(self) -> bool:
        """Return whether the policy allows to evict any of the keys that exist."""
        return self._may_evict and any(map(self._eligible_keys, self._ks.dbs_in_use))

    def is_eligible(self, db: Database, key: bytes) -> bool:
        """Return whether a key exists, and the policy allows to evict it."""
        is_hidden = self._ks.hidden_slots and self._ks.in_hidden_slot(key)
        return self._may_evict and key in self._eligible_keys(db) and not is_hidden

    def victim(self, samples: int) -> tuple[Database, bytes] | None:
        """Return the next key to evict, with its database, or None if no key is eligible.

        ``samples`` keys are drawn from each database.
        """
        dbs = [db for db in self._ks.dbs_in_use if db.data and self._eligible_keys(db)]
        if not dbs:
            return None
        if self._order == "random":
            return self._random_victim(dbs)
        while True:  # a second round is needed if all candidates in the pool were outdated
            self._fill_pool(dbs, samples)
            if not self.pool:
                return None
            while self.pool:
                rank, db, key = self.pool.pop(0)  # It may have been deleted or used since its draw.
                if key in self._eligible_keys(db) and self._rank(db, key) <= rank:
                    return db, key  # It still exists, and no use has raised its rank.

    def _fill_pool(self, dbs: list[Database], samples: int) -> None:
        """Draw new candidates from each database, and keep the best."""
        for db in dbs:
            for key in self._draw(db, samples):
                self.pool.append((self._rank(db, key), db, key))
        self.pool.sort(key=_BY_RANK)
        del self.pool[POOL_MAX:]

    def _random_victim(self, dbs: list[Database]) -> tuple[Database, bytes] | None:
        """Return a random key of the database whose turn it is."""
        db = next((each for each in dbs if each.index > self._last_db_index), dbs[0])
        self._last_db_index = db.index
        keys = self._draw(db, 1)
        return (db, keys[0]) if keys else None

    def _draw(self, db: Database, count: int) -> list[bytes]:
        """Return up to ``count`` random eligible keys, none of which is in a hidden slot."""
        ks = self._ks
        index = expiring_keys(db) if self._is_volatile else all_keys(db)
        if not ks.hidden_slots:
            return index.draw(ks.rng, count)
        # A candidate's slot may have been hidden since its draw.
        self.pool = [each for each in self.pool if not ks.in_hidden_slot(each[2])]
        keys = ks.visible(index.draw(ks.rng, count))
        return keys or ks.visible(index.draw(ks.rng, _HIDDEN_DRAWS_MAX))[:count]

    def _eligible_keys(self, db: Database) -> dict[bytes, Any]:
        """Return the table of the keys that the policy allows to evict from a database."""
        return db.expires if self._is_volatile else db.data

    def _rank(self, db: Database, key: bytes) -> int:
        """Return the rank of a key. The lowest rank is evicted first."""
        if self._order == "lfu":
            return db.access.frequency(key)
        if self._order == "ttl":
            return db.expires[key]
        return db.access.last_used_s(key)
