"""``python -m bench.search``: what search costs, and whether indexing causes a failover.

Times are CPU time of a server in this process, except in ``sentinel`` and ``raft``, which have real
processes. No Redis with search is packaged, so there is no ratio to it.
"""

from __future__ import annotations

import argparse
import gc
import random
import statistics
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import accumulate
from typing import Any, Final

from bench.modules import Server
from pyredis import local
from pyredis.base.interfaces.system import SystemClock
from pyredis.base.system.usage import memory_bytes
from pyredis.engine.host import MemoryUse
from pyredis.modules.search.libraries import require

MANY: Final = 100_000
FEW: Final = 1000
HITS: Final = 10
VECTORS: Final = 20_000
DIMENSIONS: Final = 384
CREATE: Final = "FT.CREATE items PREFIX 1 item: SCHEMA title TEXT color TAG price NUMERIC"
QUERIES: Final = ("needle", "needle common", "@color:{rare}", "@price:[0 9]", "need* -@color:{c1}")
"""Each finds the first ten documents."""

_WORDS: Final = [f"word{rank}" for rank in range(5000)]
_ZIPF: Final = list(accumulate(1 / rank for rank in range(1, len(_WORDS) + 1)))


def writes(count: int) -> Iterator[list[Any]]:
    """Yield an HSET for each document, which has ten words, a tag and a number."""
    rng = random.Random(1)
    for number in range(count):
        words = ["common", *rng.choices(_WORDS, cum_weights=_ZIPF, k=9)]
        color = f"c{number % 20}"
        if number < HITS:
            words[-1], color = "needle", "rare"
        yield ["HSET", f"item:{number}", "title", " ".join(words), "color", color, "price", number]


def medians_ms(*runs: Callable[[], float], repeats: int) -> list[float]:
    """Call the functions in turn, and return the median of the results of each."""
    rounds = [[run() for run in runs] for _ in range(repeats)]
    return [statistics.median(column) for column in zip(*rounds, strict=True)]


def documents() -> Iterator[str]:
    """Hashes with ten words, a tag and a number."""
    few, many = Server(), Server(SystemClock())
    few(CREATE)
    indexed_ms = statistics.median(few(*request) for request in writes(FEW))
    plain_ms = statistics.median(many(*request) for request in writes(MANY))
    yield f"HSET of a new key: {1000 * indexed_ms:.0f} µs indexed, {1000 * plain_ms:.0f} µs plain"

    before_bytes = MemoryUse(*memory_bytes()).private_bytes
    batches_ms = [many(CREATE)]
    while many.engine.deadline_ms() is not None:
        batches_ms.append(many("PING"))
    yield (
        f"indexing {MANY:,} existing keys: {sum(batches_ms) / 1000:.1f} s, "
        f"with a longest pause of {max(batches_ms):.0f} ms"
    )
    grown_bytes = MemoryUse(*memory_bytes()).private_bytes - before_bytes
    yield (
        f"memory of the index for a document: {grown_bytes // MANY} bytes; "
        f"maxmemory counts {many.node.memory.index_bytes // MANY}"
    )
    options = "DIALECT 2 TIMEOUT 0".split()
    for query in QUERIES:
        runs = [partial(server, "FT.SEARCH items", query, *options) for server in (few, many)]
        few_ms, many_ms = medians_ms(*runs, repeats=200)
        assert few.reply[:10] == many.reply[:10] == b"*21\r\n:10\r\n", many.reply
        yield (
            f"{query}: {1000 * few_ms:.0f} µs among {FEW:,}, {1000 * many_ms:.0f} µs among "
            f"{MANY:,} ({many_ms / few_ms:.2f} times)"
        )
    steps = "GROUPBY 1 @color REDUCE AVG 1 @price TIMEOUT 0".split()
    group_ms = many("FT.AGGREGATE items", "@price:[0 (10000]", *steps)
    assert many.reply.startswith(b"*22\r\n"), many.reply
    yield f"GROUPBY with AVG over 10,000 of them: {group_ms:.0f} ms"
    yield f"FT.DROPINDEX: {many('FT.DROPINDEX items'):.0f} ms"


def vectors() -> Iterator[str]:
    """The ten nearest of 20,000 vectors of 384 dimensions."""
    numpy = require("numpy")
    matrix = numpy.random.default_rng(1).standard_normal((VECTORS + 1, DIMENSIONS), dtype="float32")
    matrix /= numpy.linalg.norm(matrix, axis=1, keepdims=True)
    point, matrix = matrix[0], matrix[1:]

    def nearest() -> Any:
        # All vectors have the length 1, so this one product gives the order for each metric.
        distances = 1 - matrix @ point
        rows = numpy.argpartition(distances, HITS)[:HITS]
        return rows[numpy.argsort(distances[rows])]

    def bare_ms() -> float:
        start_s = time.process_time()
        nearest()
        return 1000 * (time.process_time() - start_s)

    for metric in ("COSINE", "L2"):
        server = Server()
        schema = f"v VECTOR FLAT 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC {metric}"
        server(f"FT.CREATE points SCHEMA {schema}")
        for number, vector in enumerate(matrix):
            server("HSET", number, "v", vector.tobytes())
        options = "SORTBY distance NOCONTENT DIALECT 2 PARAMS 2 point".split()
        query = f"*=>[KNN {HITS} @v $point AS distance]"
        search = partial(server, "FT.SEARCH points", query, *options, point.tobytes())
        ours_ms, numpy_ms = medians_ms(search, bare_ms, repeats=50)
        assert list(map(int, server.reply.split()[3::2])) == list(nearest()), server.reply
        ratio = ours_ms / numpy_ms
        yield f"{metric}: {ours_ms:.1f} ms, bare numpy {numpy_ms:.1f} ms ({ratio:.2f} times)"


def _longest_wait_ms(primary: local.Member) -> float:
    """Fill a primary and index its keys. Return the longest time that a request took meanwhile."""
    with primary.connect(timeout_s=60) as client:
        requests = list(writes(MANY))
        for start in range(0, MANY, FEW):
            client.pipeline(requests[start : start + FEW])

        def wait_ms(*words: object) -> float:
            start_s = time.monotonic()
            client.call(*words)
            return 1000 * (time.monotonic() - start_s)

        waits_ms = [wait_ms(*CREATE.split())]
        with primary.connect(timeout_s=600) as searcher, ThreadPoolExecutor() as pool:
            query = pool.submit(searcher.call, "FT.SEARCH", "items", "common", "LIMIT", 0, 0)
            while not query.done():  # It is answered when the index is complete.
                waits_ms.append(wait_ms("PING"))
            assert query.result() == [MANY]
    return max(waits_ms)


def sentinel() -> Iterator[str]:
    """A Sentinel group with a timeout of 1 s indexes 100,000 keys (wall clock)."""
    with local.LocalSentinelGroup([local.PYREDIS] * 2, down_after_ms=1000) as group:
        wait_ms = _longest_wait_ms(group.primary())
        logs = "".join(each.read_log() for each in group.live_sentinels())
        alarms = logs.count("+sdown master") + logs.count("+sdown slave")
        yield f"a request waits up to {wait_ms:.0f} ms; {alarms} times +sdown of a server"


def raft() -> Iterator[str]:
    """A Raft group with a timeout of 1 s indexes 100,000 keys (wall clock)."""
    with local.LocalRaftGroup(election_timeout_ms=1000) as group:
        leader = group.primary()
        term = int(leader.info("raft")["raft_term"])
        wait_ms = _longest_wait_ms(leader)
        elections = int(leader.info("raft")["raft_term"]) - term
        yield f"a request waits up to {wait_ms:.0f} ms; {elections} elections"


def main() -> None:
    sections = {each.__name__: each for each in (documents, vectors, sentinel, raft)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=sections, default=list(sections))
    gc.set_threshold(5_000, 2, 1 << 30)  # as in a server process
    for name in parser.parse_args().only:
        print(sections[name].__doc__)
        for line in sections[name]():
            print(f"  {line}", flush=True)


if __name__ == "__main__":
    main()
