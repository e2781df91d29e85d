"""One random run: writes, faults and queries on a group, compared with the reference.

The wall clock moves only when a step moves it, so a query and the reference see the same expired
keys.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import chain
from random import Random
from typing import Any, Final

import time_machine

from pyredis.protocol.resp import encode_command
from pyredis.testing import GroupNode, RaftGroup, SentinelGroup
from tests.soak.search import reference
from tests.soak.search.generator import KEYS, Generator, attribute, packed
from tests.support import ReplyError, parse_reply, to_argv

Group = SentinelGroup | RaftGroup

_COMMON: Final[dict[str, Any]] = {"enable_debug_command": "yes", "speed": 100}
_SENTINEL: Final[dict[str, Any]] = {
    **_COMMON,
    "replicas": 1,
    "sentinels": 1,
    "sentinel_config": {"down-after-milliseconds": 1000, "failover-timeout": 2000},
}
GROUPS: Final[dict[str, Callable[[], Group]]] = {
    "rdb": lambda: SentinelGroup(**_SENTINEL),
    "aof": lambda: SentinelGroup(**_SENTINEL, appendonly="yes"),
    "aof-commands": lambda: SentinelGroup(**_SENTINEL, appendonly="yes", aof_use_rdb_preamble="no"),
    "raft": lambda: RaftGroup(**_COMMON, raft_log_max_size="16kb"),
}
_NAMES: Final = ("one", "two", "three")
_SCRIPT: Final = "return redis.pcall(unpack(ARGV))"


class Disagreement(AssertionError):
    """A server has answered otherwise than the reference."""


@contextmanager
def connected(node: GroupNode) -> Iterator[reference.Call]:
    """Yield a function that calls a node without a socket, and returns its reply."""
    runtime = node._runtime
    with runtime.lock:
        channel = node._node.connect(is_client=False)

        def call(*words: Any) -> Any:
            channel.write(encode_command(to_argv(words)))
            runtime.run()
            while not channel.output:
                runtime.poll()
            reply, _ = parse_reply(bytes(channel.output), 0)
            channel.output.clear()
            if isinstance(reply, ReplyError) and b"internal error" in reply:
                raise Disagreement(f"{words}: {node.log[-1]}")
            return reply

        try:
            yield call
        finally:
            channel.close()


class Run:
    """A group, and the indexes and aliases that it must have. The public methods are the steps."""

    def __init__(self, group: Group, seed: int) -> None:
        self._group = group
        self._rng = Random(seed)
        self._generator = Generator(self._rng)
        self._indexes: dict[str, reference.Index] = {}
        self._aliased: reference.Index | None = None
        self._nodes = [group.primary, *group.replicas]
        self.counts: Counter[str] = Counter()

    def _must(self, *words: Any) -> None:
        with connected(self._group.primary) as call:
            _compare(call(*words), b"OK", str(words))

    # Documents

    def write(self) -> None:
        with connected(self._group.primary) as call:
            if self._rng.random() < 0.1:
                call("SELECT", 1)
            call(*self._generator.write())

    def script(self) -> None:
        with connected(self._group.primary) as call:
            call("EVAL", _SCRIPT, 0, *self._generator.write())

    def transaction(self) -> None:
        """A query inside a transaction must see the writes before it."""
        index = self._some_index()
        with connected(self._group.primary) as call:
            call("MULTI")
            for _ in range(3):
                call(*self._generator.write())
            call("FT.SEARCH", index.name, "*", "NOCONTENT", "LIMIT", 0, len(KEYS))
            _, *keys = call("EXEC")[-1]
            _compare(sorted(map(bytes.decode, keys)), sorted(index.documents(call)), "EXEC")

    def restore(self) -> None:
        source, target = self._rng.sample(KEYS, 2)
        with connected(self._group.primary) as call:
            if payload := call("DUMP", source):
                call("RESTORE", target, self._rng.choice((0, 50)), payload, "REPLACE")

    def evict(self) -> None:
        policy = self._rng.choice(("volatile-random", "volatile-ttl", "allkeys-lru"))
        self._must("CONFIG", "SET", "maxmemory-policy", policy, "maxmemory", 1)
        self._must("CONFIG", "SET", "maxmemory", self._rng.choice((0, "1gb")))

    def swap(self) -> None:
        self._must("SWAPDB", 0, 1)

    def flush(self) -> None:
        self._must(self._rng.choice(("FLUSHALL", "FLUSHDB")), "ASYNC")
        self._indexes.clear()
        self._aliased = None

    def wait(self) -> None:
        """Let time pass. Without active expiry, the expired keys stay on all nodes."""
        self._must("DEBUG", "SET-ACTIVE-EXPIRE", int(self._rng.random() < 0.3))
        self._group.time.advance(milliseconds=self._generator.duration_ms())

    # Definitions

    def _some_index(self) -> reference.Index:
        name = self._rng.choice(_NAMES)
        if name not in self._indexes:
            self._indexes[name] = self._generator.index(name)
            self._must(*self._generator.creation(self._indexes[name]))
        return self._indexes[name]

    def alter(self) -> None:
        index = self._some_index()
        if "body" not in index.text_fields:
            field = attribute(index, "body").split()
            self._must("FT.ALTER", index.name, "SCHEMA", "ADD", *field, "TEXT")
            index.text_fields.append("body")

    def alias(self) -> None:
        self._aliased = self._some_index()
        self._must("FT.ALIASUPDATE", "alias", self._aliased.name)

    def drop(self) -> None:
        index = self._indexes.pop(self._some_index().name)
        if self._aliased is index:
            self._aliased = None
        if self._rng.random() < 0.7:
            self._must("FT.DROPINDEX", index.name)
            return
        self._must("FT.DROPINDEX", index.name, "DD")
        with self._reader() as call:
            _compare(index.documents(call), {}, "DD")

    # Faults

    def rewrite(self) -> None:
        """Have a node write its files, or load them. A Raft member refuses some of that."""
        with connected(self._rng.choice(self._nodes)) as call:
            call(*self._rng.choice(("BGREWRITEAOF", "BGSAVE", "DEBUG RELOAD")).split())

    def restart(self) -> None:
        self._rng.choice(self._nodes).restart()
        self._group.settle()

    def resynchronize(self) -> None:
        """Let a replica miss a change of the definitions, and perhaps lose all its data."""
        replica = self._rng.choice(self._group.replicas)
        self._group.partition(replica, optional=True)
        self.alter()
        self.alias()
        replica.restart(keep_data=self._rng.random() < 0.5)
        self._group.heal()
        self._group.settle()

    def failover(self) -> None:
        old = self._group.primary
        self._group.failover()
        self.alias()
        old.restart()
        self._group.settle()

    def depose(self) -> None:
        """Cut the primary off, and let it drop an index. It must get that back afterwards."""
        old = self._group.primary
        request = encode_command(to_argv(("FT.DROPINDEX", self._some_index().name)))
        self._group.partition(old, optional=True)
        with old._runtime.lock:
            old._node.execute_privileged([request])
        self._group.settle()
        self._group.heal()
        self._group.settle()

    # Queries

    @contextmanager
    def _reader(self) -> Iterator[reference.Call]:
        node = self._rng.choice(self._nodes)
        if node is not self._group.primary:
            self._group.settle()
        with connected(node) as call:
            call("READONLY")
            yield call

    def query(self) -> None:
        """Ask any node. The reference comes second, since its reads delete expired keys."""
        index = self._some_index()
        name = "alias" if self._aliased is index else index.name
        query = self._generator.query(index)
        with self._reader() as call:

            def matches() -> dict[str, reference.Document]:
                documents = index.documents(call)
                found = {key: each for key, each in documents.items() if query.matches(each)}
                self.counts["queries with hits"] += bool(found)
                return found

            check = self._rng.choice((self._keys, self._nearest, self._groups, self._pages))
            check(call, name, str(query), matches)
            _compare(set(map(bytes.decode, call("FT._LIST"))), set(self._indexes), "FT._LIST")

    def _keys(
        self, call: reference.Call, name: str, query: str, matches: reference.Matches
    ) -> None:
        options = f"NOCONTENT SORTBY price LIMIT 0 {len(KEYS)} DIALECT 2"
        total, *reply = _rows(call("FT.SEARCH", name, query, *options.split()), query)
        keys = [key.decode() for key in reply]
        expected = matches()
        _compare((total, sorted(keys)), (len(expected), sorted(expected)), query)
        prices = [price for key in keys if (price := expected[key].price) is not None]
        _compare(prices, sorted(prices), query)

    def _nearest(
        self, call: reference.Call, name: str, query: str, matches: reference.Matches
    ) -> None:
        point = self._generator.point()
        query = f"({query})=>[KNN 3 @vector $point AS distance]"
        options = "RETURN 1 distance SORTBY distance DIALECT 2 PARAMS 2 point".split()
        _, *reply = _rows(call("FT.SEARCH", name, query, *options, packed(point)), query)
        distances = [float(distance) for _, distance in reply[1::2]]
        expected = reference.squared_distances(matches(), point)
        _compare(distances, sorted(expected.values())[:3], query)
        _compare(distances, [expected.get(key.decode()) for key in reply[::2]], query)

    def _groups(
        self, call: reference.Call, name: str, query: str, matches: reference.Matches
    ) -> None:
        steps = (
            "LOAD 1 price FILTER exists(@price) APPLY floor(@price/2) AS band GROUPBY 1 @band "
            "REDUCE COUNT 0 REDUCE SUM 1 @price SORTBY 2 @band DESC MAX 2 DIALECT 2"
        )
        _, *rows = _rows(call("FT.AGGREGATE", name, query, *steps.split()), query)
        bands: dict[float, list[float]] = {}
        for document in matches().values():
            if document.price is not None:
                bands.setdefault(document.price // 2, []).append(document.price)
        expected = sorted([band, len(prices), sum(prices)] for band, prices in bands.items())
        _compare([list(map(float, row[1::2])) for row in rows], expected[::-1][:2], query)

    def _pages(
        self, call: reference.Call, name: str, query: str, matches: reference.Matches
    ) -> None:
        steps = "LOAD 1 __key WITHCURSOR COUNT 2 DIALECT 2"
        page, cursor = _rows(call("FT.AGGREGATE", name, query, *steps.split()), query)
        pages = [page[1:]]
        while cursor:
            page, cursor = call("FT.CURSOR", "READ", name, cursor)
            pages.append(page[1:])
        _compare(sorted(key.decode() for _, key in chain(*pages)), sorted(matches()), query)


_WEIGHTS: Final = {
    Run.write: 560,
    Run.query: 260,
    Run.wait: 50,
    Run.script: 40,
    Run.transaction: 30,
    Run.restore: 20,
    Run.alter: 6,
    Run.alias: 6,
    Run.drop: 6,
    Run.swap: 5,
    Run.rewrite: 5,
    Run.evict: 4,
    Run.restart: 3,
    Run.resynchronize: 2,
    Run.failover: 1,
    Run.depose: 1,
    Run.flush: 1,
}


def _rows(reply: Any, query: str) -> list[Any]:
    if not isinstance(reply, list):
        raise Disagreement(f"{query}: the server says {reply!r}")
    return reply


def _compare(found: object, expected: object, what: str) -> None:
    if found != expected:
        raise Disagreement(f"{what}: the server has {found}, and the reference {expected}")


def run(kind: str, seed: int, steps: int) -> Counter[str]:
    """Run steps on a group of ``GROUPS``, and count them by name. Raises Disagreement.

    Each kind of step occurs at least once.
    """
    rng = Random(seed)
    plan = [*_WEIGHTS, *rng.choices([*_WEIGHTS], [*_WEIGHTS.values()], k=steps - len(_WEIGHTS))]
    rng.shuffle(plan)
    with time_machine.travel(1_800_000_000, tick=False), GROUPS[kind]() as group:
        state = Run(group, seed)
        for number, step in enumerate(plan):
            try:
                step(state)
            except Exception as error:
                error.add_note(f"in step {number} ({step.__name__}) of seed {seed} with {kind}")
                raise
            state.counts[step.__name__] += 1
    return state.counts
