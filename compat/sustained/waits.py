"""Short cases in which a client must not wait for work that the server could do later."""

import random
import threading
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Final

from compat.environments import new_server
from compat.servers import real_time_ms
from compat.sustained.bystander import Bystander
from compat.sustained.load import SERIAL, SLOW_SCRIPT, Command, Load, Traffic, fill
from compat.sustained.run import Side, ticks
from compat.sustained.verdict import MB, WAIT_S, Figure, Figures, wait_figures
from pyredis import local
from pyredis.protocol.client.blocking import Client, Connection
from pyredis.protocol.client.replies import Failure

_LINK_READ_BYTES: Final = 1 << 16
_CACHE_BYTES: Final = 32 << 20
_CACHE_OPTIONS: Final = ("--maxmemory", str(_CACHE_BYTES), "--maxmemory-policy", "allkeys-lru")


def _timed_s(client: Client, *command: object) -> float:
    sent_s = time.monotonic()
    client.call(*command)
    return time.monotonic() - sent_s


def _transaction(commands: Iterable[Command]) -> list[Command]:
    """Return what a default ``pipeline()`` of redis-py sends."""
    return [("MULTI",), *commands, ("EXEC",)]


def _small_strings(prefix: bytes, count: int) -> list[object]:
    """Return the names and values of keys, as arguments of MSET."""
    return [word for number in range(count) for word in (b"%b:%d" % (prefix, number), bytes(64))]


# The next request after a long one


def documents(side: Side) -> Figures:
    """Load indexed documents in one transaction, and then send INCR on the same connection."""
    rng = random.Random(1)
    words = [rng.randbytes(4).hex() for _ in range(20_000)]
    texts = [" ".join(rng.choices(words, k=100)) for _ in range(5000)]
    load = _transaction(("HSET", f"doc:{at}", "text", text) for at, text in enumerate(texts))
    with new_server(side.server) as server, server.connect() as client:
        if isinstance(client.request("FT.CREATE", "index", "SCHEMA", "text", "TEXT"), Failure):
            if side.server == local.PYREDIS:
                raise RuntimeError("this case needs the extra `search`")
            return {}  # This build of Redis has no modules.
        with Bystander(server.target) as bystander:
            client.pipeline(load)
            next_s = _timed_s(client, "INCR", "counter")
            time.sleep(1)
            waits = bystander.finish()
    # The bystander has to wait for EXEC itself, which takes about half a second.
    return {"the next INCR, s": Figure(next_s, WAIT_S)} | wait_figures(waits, turn_s=0.5)


def mass_expiry(side: Side) -> Figures:
    """Run a script of one second while many keys expire, and then send PING."""
    script_s = 1
    with (
        new_server(side.server, "--enable-debug-command", "yes") as server,
        server.connect() as client,
        Bystander(server.target) as bystander,
    ):
        client.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        for part in range(400):
            pairs = _small_strings(b"%d" % part, 1000)
            client.call("MSETEX", 1000, *pairs, "PXAT", real_time_ms() + 1000)
        time.sleep(1)
        client.call("DEBUG", "SET-ACTIVE-EXPIRE", 1)
        time.sleep(0.15)  # The first cycle runs out of time.
        client.call("EVAL", SLOW_SCRIPT, 0, script_s)
        next_s = _timed_s(client, "PING")
        time.sleep(1)
        waits = bystander.finish()
    return {"the next PING, s": Figure(next_s, WAIT_S)} | wait_figures(waits, turn_s=script_s)


def long_pipelines(side: Side) -> Figures:
    """Send long pipelines of a command that takes a millisecond or two, and far less on Redis."""
    rng = random.Random(1)
    places = [word for name in range(500) for word in (rng.random(), rng.random(), name)]
    search = tuple("GEOSEARCH places FROMMEMBER 1 BYRADIUS 500 km COUNT 1".split())
    load = Load("GEOSEARCH", [search] * 200, clients=10)  # A server reads 150 of them at a time.
    with new_server(side.server) as server, Bystander(server.target) as bystander:
        server.call("GEOADD", "places", *places)
        with Traffic(server.target, load) as traffic:
            local.wait_until(lambda: traffic.answered, 120, "a pipeline is answered")
        return wait_figures(bystander.finish(), turn_s=0)


# A full cache


def _fill_cache(client: Client) -> None:
    part = 0
    while client.info("stats")["evicted_keys"] == "0":
        client.pipeline(
            ("MSET", *_small_strings(b"%d" % each, 100)) for each in range(part, part + 20)
        )
        part += 20


def large_write(side: Side) -> Figures:
    """Let one write displace a quarter of a full cache, and then send INCR.

    A larger write has to make room at once, or usage would be far above the limit.
    """
    with new_server(side.server, *_CACHE_OPTIONS) as server, server.connect() as client:
        _fill_cache(client)
        with Bystander(server.target) as bystander:
            client.call("SETRANGE", "large", _CACHE_BYTES // 4, "x")
            next_s = _timed_s(client, "INCR", "counter")
            time.sleep(1)
            waits = bystander.finish()
    return {"the next INCR, s": Figure(next_s, WAIT_S)} | wait_figures(waits, turn_s=0)


def bulk_writes(side: Side) -> Figures:
    """Write many new keys at a time to a full cache. Eviction must keep up, with no write held."""
    sets = [("SET", b"%b:%d" % (SERIAL, number), bytes(64)) for number in range(5000)]
    script = ("EVAL", "for n = 1, 5000 do redis.call('SET', ARGV[1] .. n, n) end", 0, SERIAL)
    loads = [
        Load("MSET of 200", [("MSET", *_small_strings(SERIAL + b"a", 200))], clients=20),
        Load("MSET of 5000", [("MSET", *_small_strings(SERIAL + b"b", 5000))]),
        Load("MULTI of 5000", _transaction(sets), clients=4),
        Load("script of 5000, 100 GETs", [script, *[("GET", "key")] * 100], clients=2),
    ]
    figures = {}
    with new_server(side.server, *_CACHE_OPTIONS) as server, server.connect() as client:
        _fill_cache(client)
        for load in loads:
            with Traffic(server.target, load):
                peak_bytes = max(int(client.info("memory")["used_memory"]) for _ in ticks(4))
            name = f"{load.description}, -c {load.clients}, peak over maxmemory, %"
            figures[name] = Figure(max(0, 100 * (peak_bytes / _CACHE_BYTES - 1)), 50)
    return figures


# A replica with a slow link


@contextmanager
def _slow_link(replica: Connection, bytes_per_s: int) -> Iterator[None]:
    """Read from a connection at a limited rate during a block."""
    stop = threading.Event()

    def read() -> None:
        due_s = time.monotonic()
        while not stop.wait(due_s - time.monotonic()):
            due_s += len(replica.take(_LINK_READ_BYTES)) / bytes_per_s

    with ThreadPoolExecutor(1) as pool:
        reader = pool.submit(read)
        try:
            yield
        finally:
            stop.set()
    reader.result()


def _reads_per_s(server: local.Process) -> float:
    """Return the rate of readers that send as fast as they can."""
    depth = 100
    with Traffic(server.target, Load("GET", [("GET", "key")] * depth, clients=50)) as traffic:
        time.sleep(3)
    return traffic.rate * depth


def _readers_beside(replica: Connection, bytes_per_s: int, server: local.Process) -> Figures:
    """Compare the rate of readers while a replica reads slowly, and after it has gone."""
    with Bystander(server.target) as bystander, _slow_link(replica, bytes_per_s):
        beside = _reads_per_s(server)
        waits = bystander.finish()
    replica.close()
    alone = _reads_per_s(server)
    return {
        "GET/s beside the replica": Figure(beside),
        "GET/s without it": Figure(alone),
        "rate lost, %": Figure(max(0, 100 * (1 - beside / alone)), 50),
    } | wait_figures(waits, turn_s=0)


def slow_snapshot(side: Side) -> Figures:
    """Let a replica fetch its snapshot slowly, while the clients only read."""
    options = ("--repl-diskless-sync-delay", "0")
    with new_server(side.server, *options) as server, Connection(server.target) as replica:
        fill(server, 8000, 10_000)
        replica.send("SYNC")
        next(replica.read_snapshot())
        return _readers_beside(replica, 10 * MB, server)


def slow_stream(side: Side) -> Figures:
    """Let a replica fetch earlier writes slowly, while the clients only read."""
    options = ("--repl-diskless-sync-delay", "0")
    with new_server(side.server, *options) as server, Connection(server.target) as replica:
        replica.send("SYNC")
        list(replica.read_snapshot())
        fill(server, 1800, 100_000)
        return _readers_beside(replica, 40 * MB, server)
