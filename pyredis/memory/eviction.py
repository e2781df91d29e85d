"""Eviction: which keys go when the memory is full, and when.

``maxmemory`` limits what the server uses by its own account (``ledger.py``, ``memory.py``).
When a batch, or a unit within it that took a lot, has left more than that, keys are deleted
until it fits, the worst first. A policy says which keys may go and which is the worst:

    allkeys-...    any key          -lru     the one that was not used for the longest time
    volatile-...   keys with a TTL  -lfu     the one that is used most rarely
                                    -random  any
    noeviction     none             -ttl     the one that would expire first

Finding the worst of all keys would need them ordered. A few (``maxmemory-samples`` in each
database) are drawn at random, and the best candidates among them stay in a *pool* of 16 from one
time to the next, so that after a while the pool holds keys about as bad as there are.

A *rank* says how much a key deserves to stay: the time of its last use, its use counter, the
time of its expiry. The lowest goes first.

Evicting takes at most the time that ``maxmemory-eviction-tenacity`` gives it; then commands run
again, and it goes on in the next turn of the loop. If nothing is left that may go, the server is
*full*: commands that may take memory (flag denyoom) are refused by the gate ``out_of_memory``,
which is among the engine's gates as long as that is so, and tries again each time. It is the
cron that takes it away, as that is work for each client.

Source: Redis' redis.conf and documentation, "Key eviction"; the numbers are Redis'. Departures,
all for speed in Python: when several keys must go, candidates for up to 64 of them are drawn and
sorted at once. The pool's ranks are taken anew each time, so a key that was used meanwhile is
not punished for its past. And Redis evicts before each command, this server after a batch of
them, or as soon as a batch has taken SLACK_BYTES more than it may; under noeviction at once.

Cost: 3 to 5 us a key, most of it waiting for memory: samples lie all over the heap.
"""

from __future__ import annotations

from enum import Enum
from itertools import groupby, islice, repeat
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final

from pyredis.engine.gates import Place, flags_of
from pyredis.engine.moments import Last
from pyredis.memory.ledger import NO_LIMIT, evict
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.clients.session import Session
    from pyredis.engine.engine import Engine
    from pyredis.keyspace.database import Database
    from pyredis.memory.ledger import Account
    from pyredis.memory.meter import MemoryMeter
    from pyredis.specs.registry import Entry
    from pyredis.types.index import KeyIndex

POOL_MAX: Final = 16
SLACK_BYTES: Final = 256 * 1024

_BATCH_MAX: Final = 64  # victims that are looked for at once
_DRAWN_MAX: Final = 1000  # keys drawn at once to find one that is not hidden, about
_TIDY_STEPS: Final = 8  # with each draw: a victim that had moved leaves a stale entry
_SPARE_SHARE: Final = 1000  # one key in so many ...
_SPARE_MAX: Final = 15  # ... and up to so many may go before they must
_CENSUS_NS: Final = 5_000_000
_LIMIT_US_BASE: Final = 50  # of time, a step of tenacity up to 10
_LIMIT_GROWTH: Final = 1.15  # for each step beyond 10
OOM: Final = "OOM command not allowed when used memory > 'maxmemory'."
_LEAVES_MULTI: Final = frozenset(("EXEC", "DISCARD", "QUIT", "RESET"))

Candidate = tuple[int, bytes, int, Any]
"""Rank, key, place in the index it was drawn from, database."""

_rank = itemgetter(0)
_database = itemgetter(3)


class Outcome(Enum):
    """How an attempt to make room has ended."""

    FITS = "fits"
    UNFINISHED = "unfinished"
    FULL = "full"


def time_limit_ns(tenacity: int) -> int:
    """How long evicting may take in one go: 0 to 500 us, then exponentially up to for ever."""
    if tenacity <= 10:
        return _LIMIT_US_BASE * tenacity * 1000
    if tenacity < 100:
        return int(_LIMIT_US_BASE * 10 * _LIMIT_GROWTH ** (tenacity - 10)) * 1000
    return NO_LIMIT


class Evictor:
    """The evictor of one server, and its statistics."""

    __slots__ = (
        "_account",
        "_clients_bytes",
        "_db_next",
        "_engine",
        "_exceeded_since_ns",
        "_exceeded_total_ns",
        "_is_suspended",
        "_memory",
        "_pool",
        "evicted_keys",
        "exempt_bytes",
        "full",
        "on",
        "unfinished",
    )

    def __init__(self, engine: Engine, account: Account, memory: MemoryMeter) -> None:
        """Does nothing until there is a limit."""
        self._engine = engine
        self._account = account
        self._memory = memory
        self._pool: list[Candidate] = []
        self._db_next = 0
        self._clients_bytes = 0  # what clients took when the limit was looked at last
        self._exceeded_since_ns: int | None = None
        self._exceeded_total_ns = 0
        self.evicted_keys = 0
        self._is_suspended = False
        self.exempt_bytes: Callable[[], int] = lambda: 0  # data that evict nothing yet: ``weigh``
        self.on = False  # a limit is set
        self.full = False  # the last attempt has found nothing to evict
        self.unfinished = False  # there is more to be done at the end of the next batch
        engine.make_room = self.make_room
        engine.cron_jobs.append(self.cron)
        engine.config.subscribe(("maxmemory", "maxmemory-policy"), self.apply_settings)
        engine.config.subscribe(("maxmemory",), self._warn)
        self.apply_settings()

    # Settings

    def apply_settings(self) -> None:
        """Apply maxmemory and its policy: at start, and whenever they have been set."""
        engine = self._engine
        self._pool = []
        self.on = engine.config.maxmemory > 0
        engine.last.set(Last.MEMORY, self.end_batch, self.on)
        engine.deadlines.set(0, self._deadline, self.on)
        if self.on:
            self._account.keep()
            self.unfinished = True
        elif self._account.kept:
            self._account.drop()
            self._done(Outcome.FITS)
            self._lift_gate()

    def _warn(self) -> None:
        """CONFIG SET maxmemory: log a warning when that is less than what is used now."""
        engine = self._engine
        limit = engine.config.maxmemory
        used = self._memory.used_bytes() - self._memory.not_counted_bytes()
        if 0 < limit < used:
            engine.log(
                "warning",
                f"WARNING: the new maxmemory value set via CONFIG SET ({limit}) is smaller than "
                f"the current memory usage ({used}). This will result in key eviction and/or the "
                "inability to accept new write commands depending on the maxmemory-policy.",
            )

    # At the end of a batch, and in the cron

    def _deadline(self) -> int | None:
        return self._engine.steady_ms if self.unfinished else None

    def end_batch(self) -> None:
        """What is due between batches: go on weighing, then make room if something was added."""
        account, clients = self._account, self._engine.client_memory
        if clients.stale:
            clients.measure_stale()
        grown = clients.total > self._clients_bytes + SLACK_BYTES or account.grown()
        due = grown or self.unfinished or self.full
        self.unfinished = False  # if this fails, the next attempt is the cron's
        if due and (account.complete or account.census(_CENSUS_NS)):
            self.make_room()
        elif due:
            self.unfinished = True

    def cron(self) -> None:
        """Look at what grows without commands (buffers), too."""
        if self.on:
            self.unfinished = True
            self.end_batch()
            self._lift_gate()

    def make_room(self) -> Outcome:
        """Evict keys until the data fit, as long as that may take."""
        engine = self._engine
        ks, clock_ns = engine.ks, engine.clock_ns
        if ks.unit.depth:
            return Outcome.FULL if self.full else Outcome.FITS
        if not self.on or not self._account.complete or not self._is_allowed():
            return self._done(Outcome.FITS)
        config = engine.config
        self._clients_bytes = engine.client_memory.total
        excess = self._memory.excess_bytes(config.maxmemory) - self.exempt_bytes()
        if excess <= 0:
            slack = 0 if config.maxmemory_policy == "noeviction" else SLACK_BYTES
            self._account.allow(-excess, slack - excess)
            return self._done(Outcome.FITS)
        if config.maxmemory_policy == "noeviction":
            return self._done(Outcome.FULL)
        start_ns = clock_ns()
        running, engine.running = engine.running, None
        try:
            outcome = self._evict(excess)
        finally:
            engine.running = running
        engine.latency.add("eviction-cycle", clock_ns() - start_ns, engine.now_ms)
        return self._done(outcome)

    def _is_allowed(self) -> bool:
        """Not while writes are paused, and not on a replica that leaves it to its primary."""
        engine = self._engine
        if engine.role == "replica" and engine.config.replica_ignore_maxmemory:
            return False
        return not (engine.pause.pauses_writes or self._is_suspended)

    def weigh(self, write: Callable[[], None]) -> int:
        """Call ``write`` without evicting; returns the bytes of data it added, 0 without a limit.

        For data that may be discarded again, which the caller reports in ``exempt_bytes``.
        """
        if not self._account.complete:
            write()
            return 0
        before = self._memory.data_bytes() or 0
        self._is_suspended = True
        try:
            write()
        finally:
            self._is_suspended, self.unfinished = False, True
        return (self._memory.data_bytes() or 0) - before

    def has_room_for_exempt(self) -> bool:
        """Whether the exempt data will fit into ``maxmemory`` when they begin to count."""
        config = self._engine.config
        if not self._account.complete:
            return True
        if config.maxmemory_policy.startswith("allkeys"):  # any other key can be evicted for them
            return self.exempt_bytes() <= config.maxmemory
        return self._memory.excess_bytes(config.maxmemory) <= 0

    def _done(self, outcome: Outcome) -> Outcome:
        """Note how it ended, keep the time of being over the limit, set the gate."""
        engine = self._engine
        self.unfinished = outcome is Outcome.UNFINISHED
        self.full = outcome is Outcome.FULL
        if outcome is Outcome.FITS:
            self._exceeded_total_ns += self.exceeded_now_ns
            self._exceeded_since_ns = None
        elif self._exceeded_since_ns is None:
            self._exceeded_since_ns = engine.clock_ns()
        if self.full:
            engine.set_gate(Place.MEMORY, self.out_of_memory, True)
        return outcome

    def _lift_gate(self) -> None:
        """Who has room again needs no gate. It concerns all clients, so the cron does this."""
        if not self.full:
            self._engine.set_gate(Place.MEMORY, self.out_of_memory, False)

    # Victims

    def _evict(self, excess: int) -> Outcome:
        """Delete keys until so many bytes are free, and a few more where there are many keys."""
        engine = self._engine
        config, clock_ns = engine.config, engine.clock_ns
        end_ns = clock_ns() + time_limit_ns(config.maxmemory_eviction_tenacity)
        by_lot = config.maxmemory_policy.endswith("random")
        volatile = config.maxmemory_policy.startswith("volatile")
        keys = sum([len(db.data) for db in engine.ks.dbs])
        mean_bytes = self._account.settled_bytes() // (keys or 1) or 1
        spare = mean_bytes * min(_SPARE_MAX, keys // _SPARE_SHARE)
        while excess > 0:
            wanted = min(-(-(excess + spare) // mean_bytes), _BATCH_MAX)
            candidates = self._drawn(wanted) if by_lot else self._ranked(wanted)
            if not candidates:
                return Outcome.FULL
            excess -= self._delete(candidates[:wanted], volatile)
            if not by_lot:
                self._pool = candidates[wanted : wanted + POOL_MAX]
            if excess > 0 and clock_ns() > end_ns:
                # Beyond the slack each write evicts, or writers could bring more than goes.
                self._account.allow(0, max(0, SLACK_BYTES - excess))
                return Outcome.UNFINISHED
        self._account.allow(-excess, SLACK_BYTES - excess)
        return Outcome.FITS

    def _ranked(self, wanted: int) -> list[Candidate]:
        """Some of the pool and of new samples, the worst first: so many, and a new pool's worth."""
        engine = self._engine
        policy = engine.config.maxmemory_policy
        by_ttl = policy == "volatile-ttl"
        volatile = policy.startswith("volatile")
        found = self._pool_ranked(volatile, by_ttl)
        tables = 0
        for db in engine.ks.dbs:
            if db.expires if volatile else db.data:
                tables += 1
                found += self._sampled(
                    db, db.expiring() if volatile else db.indexed(), wanted, by_ttl
                )
        if tables > 1:
            engine.rng.shuffle(found)  # no database shall give first
        # Sorting keeps the order of equal ones: the pool's first, then as they were drawn.
        found.sort(key=_rank)
        return found[: wanted + POOL_MAX]

    def _sampled(self, db: Database, index: KeyIndex, wanted: int, by_ttl: bool) -> list[Candidate]:
        """The worst of new samples from one database: so many, and a new pool's worth."""
        count = self._engine.config.maxmemory_samples * wanted
        order, stale = index.order, index.stale
        if stale:
            index.tidy(_TIDY_STEPS)
        # A look at a key misses the cache, so only the worst are asked whether they still exist.
        for exact in (by_ttl or db.hidden is not None, True):
            places = (
                self._places(db, index, count) if exact else index.spread(self._engine.rng, count)
            )
            if by_ttl:
                ranks = [db.expires[order[place]] for place in places]
            else:
                ranks = db.use_ranks(index.numbers_at(places))
            live = (
                (ranks[at], key, places[at], db)
                for at in sorted(range(len(ranks)), key=ranks.__getitem__)
                if (key := order[places[at]]) not in stale
            )
            found = list(islice(live, wanted + POOL_MAX))
            if found or exact:
                break
        return found

    def _pool_ranked(self, volatile: bool, by_ttl: bool) -> list[Candidate]:
        """Those of the pool that may still go, with the ranks that they have now."""
        found: list[Candidate] = []
        for db, group in groupby(self._pool, key=_database):
            table, hidden = db.expires if volatile else db.data, db.hidden
            places = {
                key: place
                for _, key, place, _ in group
                if key in table and (hidden is None or key not in hidden)
            }
            ranks = map(table.get, places) if by_ttl else db.use_ranks(map(hash, places))
            found += zip(ranks, places, places.values(), repeat(db))
        return found

    def _drawn(self, wanted: int) -> list[Candidate]:
        """Keys at random, from one database after the other."""
        volatile = self._engine.config.maxmemory_policy.startswith("volatile")
        dbs = self._engine.ks.dbs
        for _ in dbs:
            db = dbs[self._db_next % len(dbs)]
            self._db_next += 1
            if db.expires if volatile else db.data:
                index = db.expiring() if volatile else db.indexed()
                if places := self._places(db, index, wanted):
                    return [(0, index.order[place], place, db) for place in places]
        return []

    def _places(self, db: Database, index: KeyIndex, wanted: int) -> list[int]:
        """Places of keys in an index, at random. Hidden keys stay: where most are, more are drawn.

        So none is found only where nearly all of many keys are hidden.
        """
        places, hidden = index.draw(self._engine.rng, wanted), db.hidden
        if hidden is None:
            return places
        while True:
            shown = [place for place in places if index.order[place] not in hidden]
            if shown or wanted >= min(len(index), _DRAWN_MAX):
                return shown
            wanted *= 4
            places = index.draw(self._engine.rng, wanted)

    def _delete(self, victims: list[Candidate], volatile: bool) -> int:
        """Delete keys, each as a unit of its own; returns how many bytes that freed."""
        engine = self._engine
        ks = engine.ks
        lazy = engine.config.lazyfree_lazy_eviction
        free = ks.free if lazy else None
        measured = engine.latency.threshold_ms > 0
        freed = 0
        if engine.role == "replica":
            engine.own_writes.found = True
        if not (ks.observed or ks.has_feeds or measured or volatile):
            # All of a database's in one go: nobody could see the difference.
            for db, group in groupby(victims, key=_database):
                count, size = evict(db, [(key, place) for _, key, place, _ in group], free)
                self.evicted_keys += count
                freed += size
            if ks.work_pending:
                engine.close_unit()
            return freed
        for _, key, place, db in victims:
            if volatile and key not in db.expires:
                continue  # got another life since it came into the pool
            start_ns = engine.clock_ns()
            count, size = evict(db, [(key, -1 if volatile else place)], free)
            if measured:
                engine.latency.add("eviction-del", engine.clock_ns() - start_ns, engine.now_ms)
            if not count:
                continue  # gone since
            self.evicted_keys += 1
            freed += size
            if ks.observed:
                ks.unit.changes.append((db, key, "evicted"))
                ks.work_pending = True
            if ks.has_feeds:
                ks.propagate(db.index, (b"UNLINK" if lazy else b"DEL", key), implied=True)
            if ks.work_pending:
                engine.close_unit()
        return freed

    # Statistics

    @property
    def exceeded_now_ns(self) -> int:
        """Since when the limit has been exceeded without a break."""
        since_ns = self._exceeded_since_ns
        return 0 if since_ns is None else self._engine.clock_ns() - since_ns

    @property
    def exceeded_total_ns(self) -> int:
        """How long the limit has been exceeded in all."""
        return self._exceeded_total_ns + self.exceeded_now_ns

    def reset_stats(self) -> None:
        """CONFIG RESETSTAT."""
        self.evicted_keys = 0
        self._exceeded_total_ns = 0
        self._exceeded_since_ns = None

    # Refusing writes

    def out_of_memory(
        self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
    ) -> Any:
        """The gate of a full server. What makes room is let through, so is what takes none.

        Inside MULTI, queueing itself takes memory, so every command is refused.
        """
        if engine.busy or self.make_room() is not Outcome.FULL:
            return None
        grows = "denyoom" in flags_of(engine, session, entry, argv)
        if grows or (session.multi is not None and entry.spec.name not in _LEAVES_MULTI):
            return Error(OOM)
        return None
