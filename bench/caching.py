"""``python -m bench.caching``: 200 callers in 4 processes ask for one key at the same moment."""

import argparse
import math
import multiprocessing
import os
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import redis

from bench.report import align
from pyredis import local
from pyredis.caching import Cache, OverloadError

PROCESSES, THREADS, LOAD_SECONDS = 4, 50, 0.2
CASES: dict[str, dict[str, Any]] = {
    "cold, no protection": {},
    "cold, one loader": {},
    "cold, the loader's process is killed (lease 2 s)": {"lease": 2},
    "cold, Redis is down": {},
    "200 cold keys, max_misses=5": {"max_misses": 5},
    "expired, stale-while-revalidate": {"stale_while_revalidate": 60},
    "expired, stale-if-error, the source fails": {"stale_if_error": 60},
    "fresh, early recomputation": {"early": 1000},
    "fresh": {},
    "fresh, second tier": {"local_size": 10},
}
FORK = multiprocessing.get_context("fork")


def callers(case: str, port: int, barrier: Any, start: Any, loads: Any, results: Any) -> None:
    """Run one process's callers, and report the latency of each and whether it got a value."""
    client = redis.Redis(local.HOST, port, retry=None, socket_timeout=30)
    cache = Cache(client, **CASES[case])

    def load() -> str:
        with loads.get_lock():
            loads.value += 1
            first = loads.value == 1
        time.sleep(LOAD_SECONDS)
        if first and "killed" in case:
            os.kill(os.getpid(), signal.SIGKILL)
        if "fails" in case:
            raise OSError("the source is down")
        return "value"

    # A barrier wakes its waiters one by one, so it only serves to agree on a time to start.
    ready = threading.Barrier(THREADS, action=lambda: barrier.wait(60))

    def call(number: int) -> tuple[float, bool]:
        ready.wait(60)
        time.sleep(max(0, start.value - time.monotonic()))
        started = time.perf_counter()
        try:
            if "no protection" in case:
                _ = client.get("plain") or client.set("plain", load())
            else:
                cache.get(f"{os.getpid()}.{number}" if "keys" in case else "key", load)
        except OverloadError:
            return time.perf_counter() - started, False
        return time.perf_counter() - started, True

    if "down" not in case:  # connect beforehand, as a running service has
        pool = client.connection_pool
        for connection in [pool.get_connection() for _ in range(THREADS)]:
            pool.release(connection)
    while "tier" in case and not cache.stats["local_hits"]:
        cache.get("key", load)
    with cache, ThreadPoolExecutor(THREADS) as threads:
        results.put(list(threads.map(call, range(THREADS))))


def measure(case: str, port: int) -> list[str]:
    with redis.Redis(local.HOST, port) as client:
        client.flushall()
        if case.startswith(("expired", "fresh")):
            ttl = 0.001 if case.startswith("expired") else 60
            Cache(client, ttl=ttl, **CASES[case]).get("key", lambda: time.sleep(LOAD_SECONDS) or 1)
    loads, results = FORK.Value("i"), FORK.Queue()
    port = local.free_port() if "down" in case else port
    start = FORK.RawValue("d")

    def set_start() -> None:
        start.value = time.monotonic() + 1

    arguments = case, port, FORK.Barrier(PROCESSES, action=set_start), start, loads, results
    processes = [FORK.Process(target=callers, args=arguments) for _ in range(PROCESSES)]
    for process in processes:
        process.start()
    survivors = PROCESSES - ("killed" in case)
    calls = sorted(call for _ in range(survivors) for call in results.get(timeout=90))
    for process in processes:
        process.join()
    p99 = calls[math.ceil(0.99 * len(calls)) - 1][0]
    return [case, str(loads.value), str(sum(ok for _, ok in calls)), f"{p99 * 1000:.1f}"]


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    with local.LocalServer("--save", "") as server:
        rows = [measure(case, server.port) for case in CASES]
    print(f"The loader takes {LOAD_SECONDS * 1000:g} ms.\n")
    print(align([["case", "loader calls", "callers served", "p99 ms"], *rows]))


if __name__ == "__main__":
    main()
