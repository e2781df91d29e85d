"""Measures the hit rate of each eviction policy, and a full cache with mixed data.

For the hit rates, both servers act as caches that fit a tenth of the keys, and receive the same
traffic: GET, then SET after a miss. Key popularity follows Zipf's law. Batches alternate between
the servers so that both run for the same time, because the LRU clock has a resolution of a second.

``maxmemory`` is set to the memory usage that the server reports with that many keys, then corrected
twice under traffic, when tables and buffers need more memory. The table also shows each server's
final number of keys, since more keys give a better hit rate.

The mixed data has the cases that uniform keys cannot show: short TTLs beside long ones, large
values beside small ones, and collections in frequent use beside strings that come and go.
"""

import random
import time
from itertools import accumulate
from statistics import median

from bench.report import Line, Table
from bench.servers import Server, Target
from pyredis.protocol.client.blocking import Client

POLICIES = ("allkeys-lru", "allkeys-lfu")
EXPONENT = 1.0
BATCH = 100
VALUE = b"v" * 64
WARMING_ROUNDS = 5
ROUNDS = 21
ROUND_REQUESTS = 640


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


def cache_with_limit(server: Server, maxmemory: str, policy: str) -> Client:
    """Empty a server, set its limit, and return a connection."""
    server.call("FLUSHALL")
    server.call("CONFIG", "SET", "maxmemory", maxmemory, "maxmemory-policy", policy)
    return server.connect()


def write(client: Client, prefix: str, count: int, size: int, *options: object) -> None:
    """Write strings of ``size`` bytes, in short pipelines."""
    for start in range(0, count, BATCH):
        numbers = range(start, min(count, start + BATCH))
        client.pipeline(("SET", f"{prefix}:{n}", b"v" * size, *options) for n in numbers)


def sessions_lost(server: Server) -> int:
    """Return how many of 10,000 sessions are evicted while short-lived keys come and go."""
    with cache_with_limit(server, "20mb", "volatile-lru") as client:
        write(client, "session", 10_000, 100, "EX", 86_400)
        for tick in range(100):
            write(client, f"brief:{tick}", BATCH, 2500, "PX", 1000)
            time.sleep(0.1)
        return 10_000 - len(client.call("KEYS", "session:*"))


def fewest_large_values(server: Server) -> int:
    """Return the fewest values of 500 kB that a full cache holds beside 10,000 small keys."""
    with cache_with_limit(server, "30mb", "volatile-lru") as client:
        write(client, "small", 10_000, 10)
        held = []
        for number in range(200):
            write(client, f"large:{number}", 1, 500_000, "EX", 86_400)
            held.append(client.call("DBSIZE") - 10_000)
        return int(min(held[100:]))


def cost_of_being_full(servers: tuple[Server, Server], pipeline: int, set_share: float) -> float:
    """Return the CPU time of a full cache divided by that of one with room, as a median of rounds.

    The requests are ZSCORE on 50 sorted sets, and SET of new keys. Each round begins with a write
    that is not measured, so that the first server has just evicted keys.
    """
    rng = random.Random(1)
    members = [word for n in range(100) for word in (n, f"member:{n}")]
    with (
        cache_with_limit(servers[0], "16mb", "allkeys-lru") as full,
        cache_with_limit(servers[1], "1gb", "allkeys-lru") as roomy,
    ):
        for client in (full, roomy):
            write(client, "old", 16_000, 1000)
            client.pipeline(("ZADD", f"scores:{n}", *members) for n in range(50))
        ratios = []
        for number in range(WARMING_ROUNDS + ROUNDS):
            requests = [
                ("SET", f"new:{number}:{n}", b"v" * 1000)
                if rng.random() < set_share
                else ("ZSCORE", f"scores:{rng.randrange(50)}", "member:7")
                for n in range(ROUND_REQUESTS)
            ]
            spent_s = []
            for server, client in zip(servers, (full, roomy), strict=True):
                write(client, f"large:{number}", 1, 20_000)
                start_s = server.cpu_s()
                for start in range(0, len(requests), pipeline):
                    client.pipeline(requests[start : start + pipeline])
                spent_s.append(server.cpu_s() - start_s)
            ratios.append(spent_s[0] / spent_s[1])
    return median(ratios[WARMING_ROUNDS:])


def mixed_figures(target: Target, core: int) -> dict[str, float]:
    """Return one server's figures on mixed data, by their names."""
    with Server(target, core) as server, Server(target, core) as second:
        pair = server, second
        return {
            "sessions evicted beside one-second keys, of 10,000": sessions_lost(server),
            "fewest values of 500 kB in 30 MB, beside small keys": fewest_large_values(server),
            "CPU when full / with room: hot reads, pipelined": cost_of_being_full(pair, 16, 0),
            "the same with 10 % SET, pipelined": cost_of_being_full(pair, 16, 0.1),
            "the same with 10 % SET, not pipelined": cost_of_being_full(pair, 1, 0.1),
        }


def mixed_table(targets: tuple[Target, Target], core: int) -> Table:
    """Return the table of the cases with mixed data."""
    redis, ours = (mixed_figures(target, core) for target in targets)
    lines = [Line(name, {"redis": redis[name], "ours": ours[name]}) for name in redis]
    return Table("Cache with mixed data", lines)
