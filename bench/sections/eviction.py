"""Measures the hit rate of each eviction policy.

Both servers act as caches that fit a tenth of the keys, and receive the same traffic: GET, then SET
after a miss. Key popularity follows Zipf's law. Batches alternate between the servers so that both
run for the same time, because the LRU clock has a resolution of one second.

``maxmemory`` is set to the memory usage that the server reports with that many keys, then corrected
twice under traffic, when tables and buffers need more memory. The table also shows each server's
final number of keys, since more keys give a better hit rate.
"""

import random
from itertools import accumulate

from bench.report import Line, Table
from bench.servers import Server, Target

POLICIES = ("allkeys-lru", "allkeys-lfu")
EXPONENT = 1.0
BATCH = 100
VALUE = b"v" * 64


class Cache:
    """A server used as a cache, over one connection, counting hits."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.hits = self.asked = 0
        self._client = server.connect()

    def ask(self, keys: list[bytes]) -> None:
        """GET all keys in one pipeline, then SET those that were missing in another."""
        values = self._client.pipeline(("GET", key) for key in keys)
        missing = [key for key, value in zip(keys, values, strict=True) if value is None]
        for reply in self._client.pipeline(("SET", key, VALUE) for key in missing):
            if reply != "OK":
                raise RuntimeError(f"{self.server.name} answered {reply!r}")
        self.asked += len(keys)
        self.hits += len(keys) - len(missing)

    def fill(self, keys: list[bytes]) -> None:
        """Request all keys in batches, which stores the missing ones."""
        for start in range(0, len(keys), BATCH):
            self.ask(keys[start : start + BATCH])

    def close(self) -> None:
        self._client.close()


def traffic(keys: int, requests: int, seed: int = 1) -> list[bytes]:
    """Return a random sequence of keys in which the n-th most popular key has weight 1 / n."""
    rng = random.Random(seed)
    names = [b"key:%012d" % number for number in range(keys)]
    rng.shuffle(names)
    weights = accumulate(1 / rank**EXPONENT for rank in range(1, keys + 1))
    return rng.choices(names, cum_weights=list(weights), k=requests)


def limit_to(cache: Cache, policy: str, keys: list[bytes], warming: list[bytes]) -> None:
    """Set the policy, and a maxmemory at which the server holds len(keys) keys; then flush it."""
    server = cache.server
    server.call("CONFIG", "SET", "maxmemory", "16gb")  # pyredis tracks usage only with a limit
    server.call("CONFIG", "SET", "maxmemory-policy", policy)
    empty = int(server.info("memory")["used_memory"])
    cache.fill(keys)
    limit = int(server.info("memory")["used_memory"])
    key_bytes = (limit - empty) // len(keys)
    for _ in range(2):
        server.call("CONFIG", "SET", "maxmemory", limit)
        cache.fill(warming)
        limit += (len(keys) - server.call("DBSIZE")) * key_bytes
    server.call("CONFIG", "SET", "maxmemory", limit)
    server.call("FLUSHALL")
    cache.hits = cache.asked = 0


def hit_rates(
    targets: tuple[Target, Target], policy: str, keys: int, requests: int, core: int
) -> Line:
    """Return hit rates in percent, and how many keys each server held in the end."""
    asked = traffic(keys, requests)
    sample = [b"key:%012d" % number for number in range(keys // 10)]
    with Server(targets[0], core) as redis, Server(targets[1], core) as ours:
        caches = [Cache(redis), Cache(ours)]
        for cache in caches:
            limit_to(cache, policy, sample, asked[: requests // 8])
        for start in range(0, requests, BATCH):
            for cache in caches:
                cache.ask(asked[start : start + BATCH])
        rates = [100 * cache.hits / cache.asked for cache in caches]
        held = [cache.server.call("DBSIZE") for cache in caches]
        for cache in caches:
            cache.close()
    figures = {
        "redis hit %": rates[0],
        "ours hit %": rates[1],
        "redis keys": held[0],
        "ours keys": held[1],
        "difference": rates[1] - rates[0],
    }
    return Line(policy, figures)


def table(targets: tuple[Target, Target], scale: float, core: int) -> Table:
    """Return the table of hit rates."""
    keys, requests = int(100_000 * scale), int(500_000 * scale)
    rates = [hit_rates(targets, policy, keys, requests, core) for policy in POLICIES]
    return Table(f"Cache with room for a tenth of {keys:,} keys, Zipf traffic", rates)
