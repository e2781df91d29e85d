"""``python -m compat.exchange``: move arrays and vector sets between pyredis and Redis 8.8.

    python -m compat.exchange                      installs Redis with micromamba
    python -m compat.exchange --reference PATH     another redis-server binary

Each server in turn gets the same writes. Its data then reaches the other one by DUMP and RESTORE,
full sync, the replication stream, an RDB file and an AOF, and must keep its digest and
the state that a digest leaves out. Last, Redis must find the nearest neighbors in a graph that
pyredis has built.
"""

import argparse
import shutil
from collections.abc import Iterator, Sequence
from random import Random
from typing import Any, Final

from compat.environments import new_server, redis_server
from pyredis import local
from pyredis.protocol.client.blocking import Client
from pyredis.tools.console import exit_on_signals

VERSION: Final = "8.8.0"
RECALL_MIN: Final = 0.95
"""The share of the ten nearest neighbors that Redis must find with its default effort."""

_OPTIONS: Final = ("--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0")
_TIMEOUT_S: Final = 60.0
_ELEMENTS: Final = ("", "text", "a longer text" * 9, "12", "-0.0", "0.1", "2.5", "1e3", 1 << 62)
_VECTOR_SETS: Final[dict[str, tuple[int, Sequence[object], Sequence[object]]]] = {
    "int8": (37, (), ()),
    "floats": (300, (), ("NOQUANT", "M", 4)),
    "bits": (130, (), ("BIN",)),
    "reduced": (50, ("REDUCE", 13), ("M", 100)),
}
"""For each key: the dimensions, and the options before the vector and after the element."""

Request = Sequence[object]


def writes(seed: int, updates: bool = True) -> Iterator[Request]:
    """Yield random writes of every kind. Vectors are sometimes zero, tiny or infinite."""
    rng = Random(seed)
    for _ in range(60):
        yield "ARSET", "dense", rng.randrange(9000), *rng.choices(_ELEMENTS, k=5)
        yield "ARMSET", "sparse", rng.randrange((1 << 64) - 1), rng.choice(_ELEMENTS)
        yield "ARRING", "ring", rng.randint(5, 8), rng.random()
        yield "ARINSERT", "dense", rng.choice(_ELEMENTS)
        yield rng.choice(
            (("ARDEL", "ring", 2), ("ARDELRANGE", "dense", 3, 90), ("ARSEEK", "sparse", 7))
        )
        for key, (dimensions, before, after) in _VECTOR_SETS.items():
            scale = rng.choice((1, 1, 1, 1, 1, 1e6, 0, 1e-30, 1e-42, 1e30, 1e39))
            values, name = [scale * rng.gauss() for _ in range(dimensions)], rng.randrange(50)
            if not updates:
                yield "VREM", key, name
            yield "VADD", key, *before, "VALUES", dimensions, *values, name, *after
            yield "VSETATTR", key, rng.randrange(50), rng.choice(("", f'{{"n":{name}}}'))
            if rng.random() < 0.2:
                yield "VREM", key, rng.randrange(50)


def _call_all(client: Client, requests: Iterator[Request]) -> list[Any]:
    return [client.call(*request) for request in requests]


def state(client: Client) -> list[Any]:
    """Return the digests of all keys, with the cursors and the lengths of the vectors."""
    # Redis cannot digest a sparse array in any reasonable time.
    found = [client.call("DEBUG", "DIGEST-VALUE", "dense", "ring", *_VECTOR_SETS)]
    found += client.pipeline([("ARNEXT", key) for key in ("dense", "sparse", "ring")])
    found.append(client.call("ARSCAN", "sparse", 0, (1 << 64) - 2))
    for key in _VECTOR_SETS:
        raws: list[Any] = client.pipeline([("VEMB", key, name, "RAW") for name in range(50)])
        # The servers may print the same double with different last digits. A norm may be NaN.
        found += [raw and [*raw[:2], *(float(x).hex() for x in raw[2:])] for raw in raws]
    return found


def _by_files(source: local.LocalServer, program: local.Program, *options: str) -> list[Any]:
    target = new_server(program, *_OPTIONS, *options)
    for path in (source.folder / "dump.rdb", source.folder / "appendonlydir"):
        (shutil.copytree if path.is_dir() else shutil.copy)(path, target.folder / path.name)
    with target, Client(target.target) as client:
        return state(client)


def transfers(sender: local.Program, receiver: local.Program) -> Iterator[tuple[str, bool]]:
    """Yield each way of transferring the data, and whether it arrived unchanged."""
    updates = sender == local.STAND_IN  # Redis 8.8 does not propagate a VADD that replaces a vector
    with (
        new_server(sender, *_OPTIONS, "--appendonly", "yes", "--appendfsync", "no") as source,
        new_server(receiver, *_OPTIONS) as target,
        Client(source.target, _TIMEOUT_S) as first,
        Client(target.target, _TIMEOUT_S) as second,
    ):
        _call_all(first, writes(1))
        _call_all(second, writes(1))
        yield "the same commands", state(second) == state(first)

        second.call("FLUSHALL")
        for key in ("dense", "sparse", "ring", *_VECTOR_SETS):
            second.call("RESTORE", key, 0, first.call("DUMP", key))
        yield "DUMP and RESTORE", state(second) == state(first)

        second.call("FLUSHALL")
        second.call("REPLICAOF", local.HOST, source.port)
        for how, seed in (("full sync", 0), ("replication stream", 2)):
            _call_all(first, writes(seed, updates) if seed else iter([("SET", "marker", 1)]))
            local.wait_until(lambda: second.info()["master_link_status"] == "up", _TIMEOUT_S, how)
            first.call("WAIT", 1, int(_TIMEOUT_S * 1000))
            yield how, state(second) == state(first) and first.info()["sync_full"] == "1"

        first.call("SAVE")
        first.call("BGREWRITEAOF")
        local.wait_until(lambda: first.info()["aof_rewrite_in_progress"] == "0", _TIMEOUT_S, "AOF")
        yield "RDB file", _by_files(source, receiver) == state(first)

        _call_all(first, writes(3, updates))
        first.call("PING")  # the AOF is written before a reply is sent
        yield "AOF", _by_files(source, receiver, "--appendonly", "yes") == state(first)


def recall(reference: local.Program, size: int, dimensions: int = 128) -> float:
    """Return the share of the true neighbors that Redis finds in a graph from pyredis.

    Like embeddings, the vectors form clusters and vary mostly in a few directions. A quarter of the
    elements are removed again, so that the repair of the graph is tested too.
    """
    rng = Random(1)
    centers = [[rng.gauss() for _ in range(12)] for _ in range(20)]
    axes = [[rng.gauss() for _ in range(12)] for _ in range(dimensions)]

    def vector() -> Request:
        point = [value + rng.gauss(0, 0.4) for value in rng.choice(centers)]
        values = (sum(map(float.__mul__, point, axis)) + rng.gauss(0, 0.3) for axis in axes)
        return "VALUES", dimensions, *values

    with (
        new_server(local.STAND_IN) as ours,
        new_server(reference) as theirs,
        Client(ours.target, _TIMEOUT_S) as exact,
        Client(theirs.target, _TIMEOUT_S) as approximate,
    ):
        _call_all(exact, (("VADD", "v", *vector(), name) for name in range(size)))
        _call_all(exact, (("VREM", "v", name) for name in rng.sample(range(size), size // 4)))
        approximate.call("RESTORE", "v", 0, exact.call("DUMP", "v"))
        queries = [("VSIM", "v", *vector()) for _ in range(50)]
        results = zip(
            *(_call_all(each, iter(queries)) for each in (exact, approximate)), strict=True
        )
        return sum(len({*true} & {*found}) for true, found in results) / (10 * len(queries))


def main(arguments: list[str] | None = None) -> int:
    """Run the command-line interface. Return 1 if a check fails."""
    parser = argparse.ArgumentParser("python -m compat.exchange", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--reference", help=f"a redis-server (default: {VERSION}, installed)")
    parser.add_argument(
        "--vectors", type=int, default=2000, help="vectors in the test of recall (default: 2000)"
    )
    options = parser.parse_args(arguments)
    redis = (options.reference or redis_server(VERSION),)
    is_kept = True
    for title, programs in {
        "pyredis to Redis": (local.STAND_IN, redis),
        "Redis to pyredis": (redis, local.STAND_IN),
    }.items():
        for how, is_equal in transfers(*programs):
            print(f"{'ok' if is_equal else 'FAILED':8}{title}: {how}", flush=True)
            is_kept &= is_equal
    share = recall(redis, options.vectors)
    print(f"{'ok' if share >= RECALL_MIN else 'FAILED':8}recall of Redis in our graph: {share:.1%}")
    return 0 if is_kept and share >= RECALL_MIN else 1


if __name__ == "__main__":
    exit_on_signals()
    raise SystemExit(main())
