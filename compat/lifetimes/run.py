"""Runs a workload on several servers in lockstep.

All get a few requests, with the same absolute expiry times, before any gets the next ones. So a
busy machine delays them alike.

A key costs each server a different number of bytes, and the ratio depends on the value: a small
string costs pyredis twice as much as Redis, and a large one the same. Under any two limits, the
servers would then be full at different times. So the cost of each population is measured first, and
the server on which it is cheaper gets longer key names, which make up the difference. Each limit is
then computed from that server's own costs, measured again with these names.
"""

import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from functools import cache
from typing import Final, NamedTuple

from compat.environments import new_server
from compat.lifetimes.ledger import Ledger, Reading, Series
from compat.lifetimes.workload import (
    DAY_MS,
    LOADING,
    TICK_MS,
    TICKS,
    Population,
    Request,
    Shape,
    Workload,
    data_capacity,
    schedule,
)
from compat.servers import real_time_ms
from pyredis.local import Program
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.client.replies import Failure, Reply

READING_TICKS: Final = 40  # the measures are read after every 40 ticks
_CENSUS_TICKS: Final = 3  # no divisor of the 100 ms between two expire cycles
_SAMPLE_KEYS: Final = 500  # the most keys with which a cost is measured
_LOADING_MS: Final = 1500  # the time for writing, saving and loading the first keys
_NO_LIMIT: Final = "4gb"  # not 0, since pyredis counts bytes exactly only under a limit
# The buffers of clients count toward maxmemory, so pipelines are short.
_PIPELINE_KEYS: Final = 16
_PIPELINE_BYTES: Final = 16_000
_EVENTS: Final = ("new", "evicted", "expired", "hexpired")
_OPTIONS: Final = (
    "--enable-debug-command", "yes",
    "--latency-tracking", "no",  # Redis would allocate a histogram at each command's first use
    "--lfu-decay-time", "0",  # counters decay when a minute ends, and the servers' minutes differ
    "--repl-backlog-size", "16kb",  # it counts toward maxmemory, and grows during the run
    "--repl-diskless-sync-delay", "0",
)  # fmt: skip

Command = tuple[object, ...]


class Contestant(NamedTuple):
    """A server program, and a factor by which its capacity for data is deliberately wrong."""

    program: Program
    capacity_factor: float = 1.0


@cache
def _contents(shape: Shape) -> tuple[list[bytes], list[bytes]]:
    """Return the elements of a value, and the same with a number before each."""
    elements = [(b"e%d" % n).ljust(shape.element_bytes, b"x") for n in range(shape.elements)]
    return elements, [word for n, each in enumerate(elements) for word in (b"%d" % n, each)]


def write_commands(population: Population, key: bytes, deadline_ms: int | None) -> list[Command]:
    """Return the commands that create a key of a population."""
    shape = population.shape
    elements, pairs = _contents(shape)
    if shape.type == "fields":
        return [("HSETEX", key, "PXAT", deadline_ms, "FIELDS", len(elements), *pairs)]
    if shape.type == "string":
        options = () if deadline_ms is None else ("PXAT", deadline_ms)
        return [("SET", key, *elements, *options)]
    creations: dict[str, Command] = {
        "hash": ("HSET", key, *pairs),
        "set": ("SADD", key, *elements),
        "zset": ("ZADD", key, *pairs),
        "list": ("RPUSH", key, *elements),
    }
    if deadline_ms is None:
        return [creations[shape.type]]
    return [creations[shape.type], ("PEXPIREAT", key, deadline_ms)]


def read_command(population: Population, key: bytes) -> Command:
    """Return a command that counts as an access, and whose reply is 0 or nil only for a miss."""
    name, *arguments = {
        "string": ("STRLEN",),
        "hash": ("HGET", 0),
        "fields": ("HGET", 0),
        "set": ("SCARD",),
        "zset": ("ZCARD",),
        "list": ("LLEN",),
    }[population.shape.type]
    return (name, key, *arguments)


def _pipelines(requests: Iterable[Request]) -> Iterator[list[Request]]:
    """Split requests into short runs."""
    pipeline: list[Request] = []
    size = 0
    for request in requests:
        pipeline.append(request)
        size += request.population.shape.elements * request.population.shape.element_bytes
        if len(pipeline) == _PIPELINE_KEYS or size >= _PIPELINE_BYTES:
            yield pipeline
            pipeline = []
            size = 0
    if pipeline:
        yield pipeline


class Side:
    """One of the servers, with its replica, its clients and its ledger."""

    def __init__(self, contestant: Contestant, workload: Workload, resources: ExitStack) -> None:
        self._contestant = contestant
        self._workload = workload
        self._server = resources.enter_context(new_server(contestant.program, *_OPTIONS))
        self._client = resources.enter_context(self._server.connect())
        self._listener = resources.enter_context(self._server.connect())
        self._db = 0
        self._client.call("CONFIG", "SET", "maxmemory", _NO_LIMIT)
        self._replica = None
        if workload.has_replica:
            self._replica = resources.enter_context(new_server(contestant.program, *_OPTIONS))
        self.padding = {population.name: 0 for population in workload.populations}
        self.ledger = Ledger({}, capacity_bytes=1)

    def _key(self, request: Request) -> bytes:
        name = request.population.name
        return b"%s:%05d" % (name.encode(), request.number) + b"-" * self.padding[name]

    def _send(self, commands: Iterable[tuple[int, Command]]) -> list[Reply]:
        """Run commands, each in its database, as one pipeline, and return their replies."""
        pipeline: list[Command] = []
        places = []
        for db, command in commands:
            if db != self._db:
                self._db = db
                pipeline.append(("SELECT", db))
            places.append(len(pipeline))
            pipeline.append(command)
        replies = self._client.pipeline(pipeline)
        for reply in replies:
            if isinstance(reply, Failure) and not reply.startswith("OOM"):
                raise RuntimeError(f"{self._contestant.program} has answered: {reply}")
        return [replies[place] for place in places]

    # Before the first tick

    def measure_cost(self, population: Population) -> float:
        """Return the bytes of one key of a population, as a full server stores it."""
        deadline_ms = None if population.ttl_ms is None else real_time_ms() + DAY_MS
        keys = min(_SAMPLE_KEYS, population.keys // 4)
        for pipeline in _pipelines(Request(population, number) for number in range(keys)):
            self._send(
                (population.db, command)
                for request in pipeline
                for command in write_commands(population, self._key(request), deadline_ms)
            )
        if population.ticks.start == LOADING:
            self.reload()
        # A full pyredis packs its small collections. The policy is still noeviction.
        self._client.call("CONFIG", "SET", "maxmemory-eviction-tenacity", 100, "maxmemory", 1)
        self._client.call(
            "CONFIG", "SET", "maxmemory-eviction-tenacity", 10, "maxmemory", _NO_LIMIT
        )
        # In one pipeline, the buffers of clients have no time to change.
        full, _, empty = self._client.pipeline(
            [("INFO", "memory"), ("FLUSHALL", "SYNC"), ("INFO", "memory")]
        )
        return (int(parse_info(full)["used_memory"]) - int(parse_info(empty)["used_memory"])) / keys

    def prepare(self, requests: dict[int, list[Request]]) -> None:
        """Connect the replica and the listener, and compute the limit."""
        workload = self._workload
        costs = {each.name: self.measure_cost(each) for each in workload.populations}
        capacity_bytes = data_capacity(workload, requests, costs)
        self.ledger = Ledger(costs, capacity_bytes)
        self._client.call("CONFIG", "SET", "maxmemory-policy", workload.policy)
        if self._replica is not None:
            self._replica.call("REPLICAOF", *self._server.address)
            self._await_replica()
        self._client.call("CONFIG", "SET", "notify-keyspace-events", "Enexh")
        for event in _EVENTS:
            self._listener.call("PSUBSCRIBE", f"__keyevent@*__:{event}")
        self._limit_bytes = self._used_bytes() + int(
            capacity_bytes * self._contestant.capacity_factor
        )

    def _used_bytes(self) -> int:
        return int(self._client.info("memory")["used_memory"])

    def _await_replica(self) -> None:
        """Wait until the replica has all writes so far. WAIT needs one by its own client."""
        self._client.call("PUBLISH", "mark", "")
        if self._client.call("WAIT", 1, 20_000) != 1:
            raise RuntimeError(f"the replica of {self._contestant.program} does not follow")

    def reload(self) -> None:
        """Save the data to an RDB file, and load that file."""
        self._client.call("DEBUG", "RELOAD")

    def clear(self) -> None:
        """Delete all keys, and begin a new ledger."""
        self._client.call("FLUSHALL", "SYNC")
        self.read_events()
        self.ledger = Ledger(self.ledger.costs, self.ledger.capacity_bytes)

    def set_limit(self) -> None:
        """Set maxmemory to the limit that ``prepare`` has computed."""
        self._client.call("CONFIG", "SET", "maxmemory", self._limit_bytes)

    # Ticks

    def serve(self, pipeline: list[Request], now_ms: int) -> None:
        """Send a few requests, the reads first. The TTLs of new keys begin at ``now_ms``."""
        missed = self._read([each for each in pipeline if each.population.skew is not None])
        due = [each for each in pipeline if each.population.skew is None or each in missed]
        self._write(dict.fromkeys(due), now_ms)

    def _read(self, requests: list[Request]) -> list[Request]:
        """Read keys, and return the requests that have missed."""
        replies = self._send(
            (each.population.db, read_command(each.population, self._key(each)))
            for each in requests
        )
        missed = [request for request, reply in zip(requests, replies, strict=True) if not reply]
        self.ledger.reads += len(requests)
        self.ledger.hits += len(requests) - len(missed)
        return missed

    def _write(self, requests: Iterable[Request], now_ms: int) -> None:
        commands = []
        for request in requests:
            population = request.population
            key = self._key(request)
            deadline_ms = None if population.ttl_ms is None else now_ms + population.ttl_ms
            self.ledger.note_write(key, deadline_ms)
            for command in write_commands(population, key, deadline_ms):
                commands.append((population.db, command))
        self.ledger.refused += sum(isinstance(reply, Failure) for reply in self._send(commands))

    def read_events(self) -> None:
        """Give the ledger all events so far. The answer to a PING marks their end."""
        now_ms = real_time_ms()
        message = self._listener.call("PING")
        while message[0] == b"pmessage":
            _, _, channel, key = message
            self.ledger.note_event(channel.partition(b":")[2].decode(), key, now_ms)
            message = self._listener.read()

    def take_census(self) -> None:
        """Give the ledger the number of keys that the server holds."""
        now_ms = real_time_ms()
        keys = _count_keys(self._client.info("keyspace"))
        self.read_events()
        self.ledger.note_census(keys, now_ms)

    def compare_replica(self) -> Reading:
        """End expiry and eviction, and return by how many keys the replica differs."""
        difference = 0
        if self._replica is not None:
            self._client.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
            self._client.call("CONFIG", "SET", "maxmemory", _NO_LIMIT)
            self._await_replica()
            keys = _count_keys(self._client.info("keyspace"))
            difference = _count_keys(self._replica.info("keyspace")) - keys
        return Reading("surplus of the replica", "", difference)


def _count_keys(keyspace: dict[str, str]) -> int:
    """Return the sum of the keys in lines such as ``db0:keys=7,expires=2``."""
    return sum(int(line.split(",")[0].removeprefix("keys=")) for line in keyspace.values())


def run(workload: Workload, contestants: Iterable[Contestant]) -> list[Series]:
    """Run a workload. Return for each contestant its readings after every ``READING_TICKS``."""
    requests = schedule(workload)
    with ExitStack() as resources:
        sides = [Side(contestant, workload, resources) for contestant in contestants]
        for population in workload.populations:
            costs = [side.measure_cost(population) for side in sides]
            for side, cost in zip(sides, costs, strict=True):
                side.padding[population.name] = int(max(costs) - cost)
        for side in sides:
            side.prepare(requests)
        _load(sides, requests[LOADING])
        for side in sides:
            side.set_limit()
        readings = _run_ticks(sides, requests)
        for side, series in zip(sides, readings, strict=True):
            series[-1].append(side.compare_replica())
        return readings


def _serve_all(sides: list[Side], pipeline: list[Request], now_ms: int) -> None:
    for side in sides:
        side.serve(pipeline, now_ms)


def _load(sides: list[Side], requests: list[Request]) -> None:
    """Make the servers load keys from an RDB file. Their TTLs begin when this function returns.

    Loading drops an expired key without an event or a DEL. So if the machine is too busy to finish
    in time, the keys are written again, with more time.
    """
    duration_ms = _LOADING_MS
    while requests:
        start_ms = real_time_ms() + duration_ms
        for pipeline in _pipelines(requests):
            _serve_all(sides, pipeline, start_ms)
            for side in sides:
                side.read_events()
        for side in sides:
            side.reload()
        left_ms = start_ms - real_time_ms()
        if left_ms >= 0:
            time.sleep(left_ms / 1000)
            return
        duration_ms = 2 * (duration_ms - left_ms)
        for side in sides:
            side.clear()


def _run_ticks(sides: list[Side], requests: dict[int, list[Request]]) -> list[Series]:
    readings: list[Series] = [[] for _ in sides]
    for tick in range(TICKS):
        now_ms = real_time_ms()
        in_turn = sides if tick % 2 else sides[::-1]  # so that none is always the first
        for pipeline in _pipelines(requests[tick]):
            _serve_all(in_turn, pipeline, real_time_ms())
        for side in in_turn:
            if tick % _CENSUS_TICKS == 0:
                side.take_census()
            else:
                side.read_events()
        if (tick + 1) % READING_TICKS == 0:
            for side, series in zip(sides, readings, strict=True):
                series.append(side.ledger.take_readings(real_time_ms()))
        time.sleep(max(0, now_ms + TICK_MS - real_time_ms()) / 1000)
    return readings
