"""The choice of the keys to evict: an approximation of LRU, LFU and the other policies.

``maxmemory-policy`` selects which keys are eligible and which are evicted first:

    allkeys-...    any key          -lru     least recently used
    volatile-...   keys with a TTL  -lfu     least frequently used
                                    -random  any
    noeviction     none             -ttl     nearest expiration time
                                    -lrm     least recently modified

Candidates are ordered by *rank*: the last access time, the LFU counter or the expiration time,
depending on the policy. The lowest rank is evicted first.

An exact choice would require keeping all keys ordered. Instead, ``maxmemory-samples`` random keys
are sampled per database, and the best candidates are kept in a *pool* of 16 between evictions. Over
time the pool approximates the best candidates overall.

Source: the Redis documentation, "Key eviction". Differs from Redis:

* When several keys must be evicted, their candidates are sampled and sorted at once, for speed.
* The ranks in the pool are recomputed each time, so a key that was accessed in the meantime is
  not evicted because of an outdated rank.
"""

from __future__ import annotations

from itertools import groupby, repeat
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Iterable

    from pyredis.data.keyspace.database import Database
    from pyredis.data.keyspace.keyspace import Keyspace

POOL_MAX: Final = 16

_COMPACT_STEPS: Final = 8  # index cleanup steps per sampling: a moved victim leaves a stale entry

Candidate = tuple[int, bytes, int, Any]
"""(rank, key, position in the index it was sampled from, database)."""

_rank = itemgetter(0)
database_of = itemgetter(3)


class Sampler:
    """The source of victims under one policy, with its pool."""

    __slots__ = ("_ks", "_order", "is_volatile", "pool")

    def __init__(self, ks: Keyspace, policy: str) -> None:
        """Start with an empty pool."""
        eligible, _, order = policy.partition("-")
        self._ks = ks
        self._order = order
        self.is_volatile = eligible == "volatile"
        self.pool: list[Candidate] = []

    def victims(self, wanted: int, samples: int) -> list[Candidate]:
        """Return about ``wanted`` keys to evict, best first; none only if no key is eligible.

        ``samples`` keys per database are examined for each. A key may be returned twice.
        """
        if self._order == "random":
            samples = 1
        found = self._pool_ranked()
        dbs = [db for db in self._ks.dbs if self._eligible(db)]
        for db in dbs:
            found += self._sampled(db, wanted * samples, wanted + POOL_MAX)
        if len(dbs) > 1:
            self._ks.rng.shuffle(found)  # break ties fairly between databases
        # The sort is stable: unless shuffled, ties keep pool entries first, then sampling order.
        found.sort(key=_rank)
        self.pool = found[wanted : wanted + POOL_MAX]
        return found[:wanted]

    def _eligible(self, db: Database) -> dict[bytes, Any]:
        return db.expires if self.is_volatile else db.data

    def _ranks(self, db: Database, keys: Iterable[bytes]) -> list[int]:
        if self._order == "ttl":
            return [db.expires[key] for key in keys]
        return [0 for _ in keys] if self._order == "random" else db.eviction_ranks(keys)

    def _sampled(self, db: Database, count: int, best: int) -> list[Candidate]:
        """Sample about ``count`` keys of one database, and return the ``best`` of them."""
        index = db.expiring() if self.is_volatile else db.indexed()
        if index.stale:
            index.compact(_COMPACT_STEPS)
        order, places = index.order, index.draw(self._ks.rng, count)
        keys = [order[place] for place in places]
        ranks = self._ranks(db, keys)
        lowest = sorted(range(len(ranks)), key=ranks.__getitem__)[:best]
        return [(ranks[at], keys[at], places[at], db) for at in lowest]

    def _pool_ranked(self) -> list[Candidate]:
        """Return the earlier candidates that are still eligible, with their current ranks."""
        found: list[Candidate] = []
        for db, group in groupby(self.pool, key=database_of):
            table = self._eligible(db)
            places = {key: place for _, key, place, _ in group if key in table}
            found += zip(self._ranks(db, places), places, places.values(), repeat(db))
        return found
