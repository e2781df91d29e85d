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
each victim ``maxmemory-samples`` random keys are drawn from each database. The 16 best candidates
that were not evicted stay in a *pool*, and compete again the next time. Over time the pool
approximates the best candidates of the whole keyspace.

Source: the Redis documentation, "Key eviction". Differs from Redis:

* When several keys must be evicted, their candidates are drawn and sorted together.
* The ranks in the pool are computed again each time, so a key that was accessed in the meantime is
  not evicted because of an outdated rank.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from pyredis.data.keyspace.database import Database

if TYPE_CHECKING:
    from pyredis.data.keyspace.keyspace import Keyspace

POOL_MAX: Final = 16

Candidate = tuple[Database, bytes]
"""A key, with the database that it is in."""


class Sampler:
    """The source of victims under one policy, with its pool."""

    __slots__ = ("_is_volatile", "_ks", "_order", "pool")

    def __init__(self, ks: Keyspace, policy: str) -> None:
        """Start with an empty pool. ``policy`` is a value of ``maxmemory-policy``."""
        scope, _, order = policy.partition("-")
        self._ks = ks
        self._is_volatile = scope == "volatile"
        self._order = order
        self.pool: list[Candidate] = []

    def victims(self, wanted: int, samples: int) -> list[Candidate]:
        """Return up to ``wanted`` keys to evict, best first; none only if no key is eligible.

        For each victim, about ``samples`` keys are drawn from each database. A key can be returned
        twice, if it is drawn while it is in the pool.
        """
        if self._order == "random":
            samples = 1
        candidates = [(db, key) for db, key in self.pool if key in self.eligible_keys(db)]
        dbs = [db for db in self._ks.dbs if self.eligible_keys(db)]
        for db in dbs:
            index = db.expiring() if self._is_volatile else db.indexed()
            candidates += [(db, key) for key in index.draw(self._ks.rng, wanted * samples)]
        if len(dbs) > 1:
            # Otherwise the first database would lose its keys first whenever ranks are equal.
            self._ks.rng.shuffle(candidates)
        candidates.sort(key=self._rank)
        self.pool = candidates[wanted : wanted + POOL_MAX]
        return candidates[:wanted]

    def eligible_keys(self, db: Database) -> dict[bytes, Any]:
        """Return the table of the keys that the policy allows to evict from a database."""
        return db.expires if self._is_volatile else db.data

    def _rank(self, candidate: Candidate) -> int:
        """Return the rank of a candidate. The lowest rank is evicted first."""
        db, key = candidate
        if self._order in ("lru", "lrm"):
            return db.access.last_used_s(key)
        if self._order == "lfu":
            return db.access.frequency(key)
        if self._order == "ttl":
            return db.expires[key]
        return 0  # under a random policy all keys are equal
