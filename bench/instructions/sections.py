"""The operations that are counted, with the workloads and settings of ``bench/cpu``.

Each *section* starts a process, and yields rows: a title, and the instructions for one operation.
A count is repeatable only if the server always reads its input in the same pieces. So there is one
client, which waits for the replies to a pipeline before it sends the next one.
"""

import dataclasses
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final

from bench.cpu.load import Clients, Pipeline, pipelines
from bench.cpu.settings import SETTINGS
from bench.cpu.workloads import WORKLOADS, Workload
from bench.instructions import harness
from bench.instructions.processes import (
    TIMEOUT_S,
    Counter,
    MeasurementError,
    Version,
    counted_server,
    counted_tests,
    uncounted_server,
)
from pyredis.local import Process, wait_until

Rows = Iterator[tuple[str, float]]

_KEYS_MAX: Final = 1000
_REQUESTS: Final = 1600  # in one row
_DEPTH: Final = 16  # requests in a pipeline
_CRON_POLL_S: Final = 1.1  # a little more than the cron's period


def requests(version: Version) -> Rows:
    """Count the start of a server, and typical requests with the default settings."""
    with counted_server(version) as (server, counter):
        yield "start, until the first reply", counter.total()
        for name in ("get", "set-ex", "hset", "hgetall", "queue", "zincrby", "xadd", "limiter"):
            yield WORKLOADS[name].title, _per_request(counter, name)
            server.call("FLUSHALL")
        yield "INCR and EXPIRE, in MULTI", _per_request(counter, "counter", depth=2, multi=True)
        yield "GET, no pipeline", _per_request(counter, "get", depth=1)
        yield "SET of 20 kB, no pipeline", _per_request(counter, "set-20k", depth=1)


def rdb(version: Version) -> Rows:
    """Count the saving and loading of a snapshot with strings, hashes, a sorted set and streams."""
    with counted_server(version) as (server, counter):
        for db, name in enumerate(("get", "hgetall", "zincrby", "xrange")):
            select = [b"SELECT", b"%d" % db]
            _send(server, pipelines([select, *_workload(name).preparation()], _DEPTH))
        reload = partial(server.call, "DEBUG", "RELOAD")
        reload()
        yield "RDB, save and load", counter.during(reload)


def expiry(version: Version) -> Rows:
    """Count the cron's deletion of expired keys among others, and the creation of such keys."""
    lasting, expiring = 2000, 8000
    writes = [
        [b"SET", b"key:%d" % number, b"value", b"PX", b"500" if number % 5 else b"3600000"]
        for number in range(lasting + expiring)
    ]
    with counted_server(version) as (server, counter):
        _send(server, pipelines(writes, _DEPTH))
        counter.request(harness.advance_clocks)
        _expect(server.call("DBSIZE") == len(writes), "no key expires while the cron is paused")
        expire = partial(_run_cron, server, lambda: server.call("DBSIZE") == lasting, "keys expire")
        yield "active expiry of a key", counter.during(expire) / expiring

        # The cron now has an index of the keys with a TTL, which these writes have to maintain.
        workload = WORKLOADS["set-new"]
        work = pipelines(workload.sample(2 * _REQUESTS), _DEPTH)
        half = len(work) // 2
        yield workload.title, _count(counter, work[:half], work[half:]) / _REQUESTS


def eviction(version: Version) -> Rows:
    """Count writes of new keys to a full cache."""
    keys, ages = 8000, 10
    writes = WORKLOADS["set-new"].sample(keys + 2 * _REQUESTS)
    filling, warm_up, work = writes[:keys], writes[keys:-_REQUESTS], writes[-_REQUESTS:]
    for policy, setting in (("LRU", "maxmemory"), ("LFU", "lfu")):
        with counted_server(version, *SETTINGS[setting].options.split()) as (server, counter):
            _start_expiry_cycle(server, counter)
            for age in range(ages):
                _send(server, pipelines(filling[age::ages], _DEPTH))
                counter.request(harness.advance_clocks)
            server.call("CONFIG", "SET", "maxmemory", server.info("memory")["used_memory"])
            count = _count(counter, pipelines(warm_up, _DEPTH), pipelines(work, _DEPTH))
            _expect(abs(server.call("DBSIZE") - keys) < keys / 50, "each write evicts a key")
            yield f"SET EX that evicts, {policy}", count / _REQUESTS


def production(version: Version) -> Rows:
    """Count writes on a primary with an AOF, a replica and LRU, and the loading of that AOF."""
    setting = SETTINGS["production"]
    # The warm-up fills a small backlog, so that the counted writes also pay for trimming it.
    options = [*setting.options.split(), "--repl-backlog-size", "64kb"]
    with (
        counted_server(version, *options) as (primary, counter),
        uncounted_server(version) as follower,
    ):
        _synchronize(primary, follower, counter)
        # A running replica would acknowledge the stream once in each second of real time.
        with follower.paused():
            title = f"SET EX with {setting.title}"
            yield title, _per_request(counter, "set-ex")
            yield f"{title}, no pipeline", _per_request(counter, "set-ex", depth=1)
        _wait_for_acknowledgement(primary, _offset(primary))
        writes = int(primary.info("persistence")["rdb_changes_since_last_save"])
        load = partial(primary.call, "DEBUG", "LOADAOF")
        yield "AOF, loading a command", counter.during(load) / writes


def replica(version: Version) -> Rows:
    """Count a replica that applies the writes of its primary."""
    with uncounted_server(version) as primary, counted_server(version) as (follower, counter):
        _synchronize(primary, follower, counter)
        for name, depth in (("set-ex", 160), ("set-20k", 16)):
            work = pipelines(_workload(name).sample(_REQUESTS), depth)
            replicate = partial(_replicate, primary, follower, work)
            replicate()
            title = f"a replica applies {WORKLOADS[name].title}"
            yield title, counter.during(replicate) / _REQUESTS
        _expect(follower.call("DBSIZE") == primary.call("DBSIZE"), "the replica has all keys")


def testing(version: Version) -> Rows:
    """Count tests of ten commands that use ``pyredis.testing``, including the work of redis-py."""
    with counted_tests(version) as counter:
        first_use = partial(counter.request, harness.use_first_fake)
        yield "FakeRedis, import and first command", counter.during(first_use)
        for title, function in (
            ("a test with FakeRedis", harness.run_tests_with_fakes),
            ("a test with Server", harness.run_tests_with_servers),
        ):
            run_tests = partial(counter.request, function)
            run_tests()
            yield title, counter.during(run_tests) / harness.TESTS


SECTIONS: Final[dict[str, Callable[[Version], Rows]]] = {
    section.__name__: section
    for section in (requests, rdb, expiry, eviction, production, replica, testing)
}


def _workload(name: str) -> Workload:
    """Return a workload with few keys, since valgrind slows down their creation too."""
    workload = WORKLOADS[name]
    return dataclasses.replace(workload, keys=min(workload.keys, _KEYS_MAX))


def _send(server: Process, work: Sequence[Pipeline]) -> None:
    with Clients(server.target, 1) as client:
        client.run(work)


def _per_request(counter: Counter, name: str, depth: int = _DEPTH, multi: bool = False) -> float:
    """Create the data of a workload, and return the instructions for one of its requests."""
    workload = _workload(name)
    _send(counter.process, pipelines(workload.preparation(), _DEPTH))
    work = pipelines(workload.sample(_REQUESTS), depth, multi)
    return _count(counter, work, work) / _REQUESTS


def _count(counter: Counter, warm_up: Sequence[Pipeline], work: Sequence[Pipeline]) -> int:
    """Return the instructions for ``work``. The warm-up lets Python specialize its bytecode."""
    with Clients(counter.process.target, 1) as client:
        client.run(warm_up)
        return counter.during(partial(client.run, work))


def _run_cron(server: Process, is_done: Callable[[], bool], what: str) -> None:
    """Let the cron run until a condition holds. Testing it is counted too, so that is rare."""
    server.call("DEBUG", "PAUSE-CRON", 0)
    wait_until(is_done, TIMEOUT_S, what, _CRON_POLL_S)
    server.call("DEBUG", "PAUSE-CRON", 1)


def _start_expiry_cycle(server: Process, counter: Counter) -> None:
    """Let the cron build its index of keys with a TTL, which later writes have to maintain."""
    server.call("SET", "lasting", "value", "EX", 3600)
    server.call("SET", "expiring", "value", "PX", 500)
    counter.request(harness.advance_clocks)
    _run_cron(server, lambda: server.call("DBSIZE") == 1, "a key expires")


def _synchronize(primary: Process, follower: Process, counter: Counter) -> None:
    """Make one server the replica of the other. ``counter`` belongs to either of them."""

    def is_online() -> bool:
        counter.request(harness.advance_clocks)
        is_attached = "state=online" in primary.info("replication").get("slave0", "")
        return is_attached and follower.info("replication")["master_link_status"] == "up"

    follower.call("REPLICAOF", *primary.address)
    _run_cron(counter.process, is_online, "the replica is online")


def _replicate(primary: Process, follower: Process, work: Sequence[Pipeline]) -> None:
    """Send pipelines to a primary, and let its replica apply one at a time."""
    # WAIT makes the primary ask for an acknowledgement, even if it gives up after a millisecond.
    wait = pipelines([[b"WAIT", b"1", b"1"]], 1)
    with Clients(primary.target, 1) as client:
        for pipeline in work:
            # The replica finds the whole pipeline waiting, however the processes are scheduled.
            with follower.paused():
                client.run([pipeline])
                offset = _offset(primary)
                client.run(wait)
            _wait_for_acknowledgement(primary, offset)


def _offset(primary: Process) -> int:
    return int(primary.info("replication")["master_repl_offset"])


def _wait_for_acknowledgement(primary: Process, offset: int) -> None:
    """Wait until a primary's replica has applied the stream up to an offset."""

    def has_caught_up() -> bool:
        _, _, replicas = primary.call("ROLE")
        return any(int(acknowledged) >= offset for _, _, acknowledged in replicas)

    wait_until(has_caught_up, TIMEOUT_S, "the replica has caught up", poll_s=0.005)
    _expect(primary.info("stats")["sync_full"] == "1", "the replica needs only one full sync")


def _expect(holds: bool, what: str) -> None:
    if not holds:
        raise MeasurementError(f"the count assumes that {what}, which is not so")
