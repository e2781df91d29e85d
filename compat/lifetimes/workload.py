"""Workloads that mix several populations of keys. A seed determines everything in one.

Time is divided into *ticks*. In each tick, every population that is active makes its share of
requests. A population without readers writes each of its keys once. One with readers is a cache:
a request reads a key that is chosen by popularity, and writes it after a miss.

A workload has two to four populations, which arrive in phases, interleaved, or from an RDB file.
Some consist of hashes whose fields expire. Any ten consecutive seeds cover all ten eviction
policies, and a quarter of the workloads have a replica.
"""

import random
from dataclasses import dataclass
from itertools import accumulate
from typing import Final, NamedTuple

TICK_MS: Final = 50
TICKS: Final = 160
DAY_MS: Final = 86_400_000
LOADING: Final = -1
"""The tick of the keys that the server loads from an RDB file before the first tick."""
_MARGIN: Final = 1.2  # the least capacity, as a multiple of the data that must fit

POLICIES: Final = (
    *(f"allkeys-{order}" for order in ("lru", "lfu", "lrm", "random")),
    *(f"volatile-{order}" for order in ("lru", "lfu", "lrm", "random", "ttl")),
    "noeviction",
)


class Shape(NamedTuple):
    """A kind of value, and the number of keys that makes a population of a few megabytes."""

    type: str  # as TYPE names it; "fields" is a hash whose fields have the TTL
    elements: int
    element_bytes: int
    keys: int


# The sizes are just below size classes of Redis' allocator, so that it wastes little.
SHAPES: Final = (
    Shape("string", 1, 100, 5000),
    Shape("string", 1, 1000, 3000),
    Shape("string", 1, 30_000, 150),
    Shape("hash", 10, 20, 3000),
    Shape("set", 10, 20, 3000),
    Shape("zset", 30, 10, 2000),
    Shape("list", 10, 380, 800),
    Shape("fields", 3, 20, 2000),
)


@dataclass(frozen=True, eq=False)
class Population:
    """Keys that are alike. Their names begin with the letter ``name``."""

    name: str
    shape: Shape
    db: int
    keys: int
    ttl_ms: int | None
    ticks: range  # when it is active
    skew: float | None  # the n-th key is read with the weight 1 / n ** skew; None without readers

    @property
    def has_key_ttl(self) -> bool:
        """Whether a volatile policy may evict these keys."""
        return self.ttl_ms is not None and self.shape.type != "fields"

    def __str__(self) -> str:
        shape = self.shape
        ttl = "no TTL" if self.ttl_ms is None else f"TTL {self.ttl_ms / 1000:g} s"
        readers = "not read" if self.skew is None else f"read with skew {self.skew}"
        when = f"ticks {self.ticks.start} to {self.ticks.stop}"
        return (
            f"{self.name}: {self.keys} x {shape.type} of {shape.elements} x {shape.element_bytes} "
            f"bytes in db {self.db}, {ttl}, {readers}, "
            f"{'loaded' if self.ticks.start == LOADING else when}"
        )


class Request(NamedTuple):
    """The use of one key: a write, or in a cache a read that a miss turns into a write."""

    population: Population
    number: int


@dataclass(frozen=True)
class Workload:
    """The settings of a server, and the keys that it gets."""

    seed: int
    policy: str
    capacity: float  # the memory for data, as a multiple of the most live data at any time
    has_replica: bool
    is_shuffled: bool  # otherwise the populations take turns in a regular pattern
    populations: tuple[Population, ...]

    def __str__(self) -> str:
        replica = ", a replica" if self.has_replica else ""
        order = "shuffled" if self.is_shuffled else "in turns"
        return f"{self.policy}, capacity {self.capacity}, {order}{replica}"


def draw(seed: int) -> Workload:
    """Return the workload of a seed. Any ten consecutive seeds have all ten policies."""
    rng = random.Random(seed)
    # Without a lasting population, there would be too little data for a meaningful limit.
    ttls_ms = [rng.choice((None, DAY_MS, DAY_MS))]
    ttls_ms += rng.choices((None, DAY_MS, 300, 1000, 1000, 2500), k=rng.randint(1, 3))
    names = "abcd"[: len(ttls_ms)]
    return Workload(
        seed=seed,
        policy=POLICIES[seed % len(POLICIES)],
        capacity=rng.choice((0.5, 0.7, 0.9, 1.3)),
        has_replica=rng.random() < 0.25,
        is_shuffled=rng.random() < 0.5,
        populations=tuple(
            _draw_population(rng, *each) for each in zip(names, ttls_ms, strict=True)
        ),
    )


def _draw_population(rng: random.Random, name: str, ttl_ms: int | None) -> Population:
    shape = rng.choice([each for each in SHAPES if ttl_ms is not None or each.type != "fields"])
    first = range(TICKS // 8)
    loaded = range(LOADING, 0)
    throughout = range(TICKS)
    later = range(rng.randrange(TICKS // 8, TICKS // 2), TICKS)
    if name == "a":
        ticks = rng.choice((loaded, first, first, throughout))
    else:
        ticks = rng.choice((loaded, first, throughout, throughout, later, later, later))
    has_readers = len(ticks) > len(first) and rng.random() < 0.5
    return Population(
        name=name,
        shape=shape,
        db=rng.choice((0, 0, 0, 1, 9)),
        keys=int(shape.keys * rng.uniform(0.7, 1.3)),
        ttl_ms=ttl_ms,
        ticks=ticks,
        skew=rng.choice((0.0, 0.7, 1.0)) if has_readers else None,
    )


def schedule(workload: Workload) -> dict[int, list[Request]]:
    """Return the requests of each tick in their order, beginning with the tick ``LOADING``."""
    rng = random.Random(workload.seed)
    placed: dict[int, list[tuple[float, Request]]] = {tick: [] for tick in range(LOADING, TICKS)}
    for population in workload.populations:
        numbers = _key_numbers(rng, population)
        for count, number in enumerate(numbers):
            ticks_passed, moment = divmod(count * len(population.ticks) / len(numbers), 1)
            if workload.is_shuffled:
                moment = rng.random()
            tick = population.ticks[int(ticks_passed)]
            placed[tick].append((moment, Request(population, number)))
    return {
        tick: [request for _, request in sorted(requests, key=lambda each: each[0])]
        for tick, requests in placed.items()
    }


def _key_numbers(rng: random.Random, population: Population) -> list[int]:
    """Return the number of the key that each request of a population uses."""
    numbers = range(population.keys)
    if population.skew is None:
        return list(numbers)
    weights = accumulate(1 / (number + 1) ** population.skew for number in numbers)
    return rng.choices(numbers, cum_weights=list(weights), k=2 * population.keys)


def data_capacity(
    workload: Workload, requests: dict[int, list[Request]], costs: dict[str, float]
) -> float:
    """Return the bytes that a server may use for data, given its cost of each population's keys."""
    loaded_bytes, *later_bytes = live_bytes(requests, costs)
    # What is loaded must fit, since no write would be the cause of its eviction.
    needed_bytes = loaded_bytes
    volatile = {each.name: 0.0 for each in workload.populations if each.has_key_ttl}
    if workload.policy.startswith("volatile") and volatile:
        # So must the keys that cannot be evicted. Otherwise a few bytes decide whether volatile
        # keys displace each other or are all refused, and Redis disagrees with itself.
        needed_bytes = max(needed_bytes, *live_bytes(requests, costs | volatile))
    return max(workload.capacity * max(later_bytes), _MARGIN * needed_bytes)


def live_bytes(requests: dict[int, list[Request]], costs: dict[str, float]) -> list[float]:
    """Return the size of the live keys after each tick, on a server that evicts nothing.

    ``costs`` has the bytes of one key by the name of its population.
    """
    live: set[tuple[str, int]] = set()
    expiring: dict[int, list[tuple[str, int]]] = {}  # by tick
    total = 0.0
    totals = []
    for tick, due in requests.items():
        for name, number in expiring.pop(tick, ()):
            live.remove((name, number))
            total -= costs[name]
        for population, number in due:
            key = population.name, number
            if key not in live:
                live.add(key)
                total += costs[population.name]
                if population.ttl_ms is not None:
                    expiring.setdefault(tick + population.ttl_ms // TICK_MS, []).append(key)
        totals.append(total)
    return totals
