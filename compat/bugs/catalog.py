"""Programs with one bug each, which the docstring names. ``fixed=True`` corrects the bug.

A call such as ``site.lose_reply`` is the fault that somebody who knows the bug would inject.
Without these calls, each function is a test of the normal case.
"""

import asyncio
import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

import redis

from compat.bugs.program import NEITHER, NO_CLUSTER, NO_FAKE, Program, Site, program
from pyredis.testing import no_faults

PROGRAMS: Final[list[Program]] = []

# Retries that repeat an effect


@program(PROGRAMS)
def counter(site: Site, fixed: bool) -> None:
    """A retried INCR counts twice."""
    client = site.connect()
    site.lose_reply("SADD" if fixed else "INCRBY")
    if fixed:
        client.sadd("{t}visits", "request-1")
        assert client.scard("{t}visits") == 1
    else:
        assert client.incr("{t}visits") == 1


@program(PROGRAMS)
async def charge_script(site: Site, fixed: bool) -> None:
    """A script is atomic, but a retry runs it again."""
    client = site.connect_async()
    guard = "if not redis.call('set', KEYS[2], 1, 'nx') then return end " if fixed else ""
    charge = client.register_script(guard + "redis.call('incrby', KEYS[1], 30)")
    site.lose_reply("EVALSHA")
    await charge(["{t}charged", "{t}order:1"])
    assert await client.get("{t}charged") == "30"


@program(PROGRAMS)
def pipeline_log(site: Site, fixed: bool) -> None:
    """A pipeline is sent again as a whole, though only the first reply was missed."""
    client = site.connect()
    pipeline = client.pipeline(transaction=False).set("{t}state", "paid")
    pipeline.zadd("{t}log", {"paid": 1}) if fixed else pipeline.rpush("{t}log", "paid")
    site.lose_reply("SET")
    pipeline.execute()
    assert (client.zcard if fixed else client.llen)("{t}log") == 1


@program(PROGRAMS, NO_CLUSTER)
async def transfer(site: Site, fixed: bool) -> None:
    """A transaction is repeated like any other command."""
    client = site.connect_async()
    transaction = client.pipeline()
    if fixed:
        transaction.hset("{t}ada", "transfer-1", -10).hset("{t}bob", "transfer-1", 10)
    else:
        transaction.hincrby("{t}ada", "sum", -10).hincrby("{t}bob", "sum", 10)
    site.lose_reply("EXEC")
    await transaction.execute()
    assert await client.hvals("{t}bob") == ["10"]


@program(PROGRAMS)
def stream_event(site: Site, fixed: bool) -> None:
    """XADD with an ID of the server's choice appends the event again."""
    client = site.connect()
    site.lose_reply("XADD")
    with contextlib.suppress(redis.ResponseError):  # the ID exists already
        client.xadd("{t}events", {"order": 1}, id="1-1" if fixed else "*")
    assert client.xlen("{t}events") == 1


# Retries that get another reply


@program(PROGRAMS)
def own_lock(site: Site, fixed: bool) -> None:
    """A retried SET NX finds the lock taken, by the caller itself."""
    client = site.connect()
    site.lose_reply("SET")
    is_mine = client.set("{t}lock", "token-1", nx=True, ex=600)
    assert is_mine or (fixed and client.get("{t}lock") == "token-1")


@program(PROGRAMS)
def rate_window(site: Site, fixed: bool) -> None:
    """The TTL is set only if INCR returns 1, so a retry leaves the user blocked forever."""
    client = site.connect()
    site.lose_reply("INCRBY")
    if client.incr("{t}requests") == 1 or fixed:
        client.expire("{t}requests", 600, nx=True)
    assert client.ttl("{t}requests") > 0


@program(PROGRAMS)
def job_queue(site: Site, fixed: bool) -> None:
    """A job that LPOP has removed is gone if the reply is lost."""
    client = site.connect()
    with no_faults():
        client.rpush("{t}jobs", "a", "b")
    site.lose_reply("LMOVE" if fixed else "LPOP")
    if fixed:
        while client.lmove("{t}jobs", "{t}taken"):
            pass
        done = client.lrange("{t}taken", 0, -1)
    else:
        done = list(iter(lambda: client.lpop("{t}jobs"), None))
    assert done == ["a", "b"]


@program(PROGRAMS)
async def stream_consumer(site: Site, fixed: bool) -> None:
    """A consumer reads only new entries, never those that are pending for it."""
    client = site.connect_async()
    with no_faults():
        await client.xgroup_create("{t}events", "workers", mkstream=True)
        await client.xadd("{t}events", {"order": 1}, id="1-1")
    site.lose_reply("XREADGROUP")
    reply = await client.xreadgroup("workers", "me", {"{t}events": ">"})
    if fixed:
        reply = await client.xreadgroup("workers", "me", {"{t}events": "0"})
    assert "1-1" in str(reply)


@program(PROGRAMS)
async def one_time_token(site: Site, fixed: bool) -> None:
    """A retried GETDEL rejects a valid token."""
    client = site.connect_async()
    await client.set("{t}token", "ada")
    site.lose_reply("SET" if fixed else "GETDEL")
    if fixed:
        used_by = await client.set("{t}token:used", "request-1", nx=True, get=True)
        user = await client.get("{t}token") if used_by in (None, "request-1") else None
    else:
        user = await client.getdel("{t}token")
    assert user == "ada"


# Connections that break


@program(PROGRAMS, NO_CLUSTER)
def cache_invalidation(site: Site, fixed: bool) -> None:
    """Errors of the cache are ignored, even that of the DEL which removes a stale value."""
    client, cache = site.connect(), site.connect() if fixed else site.connect(retry=None)
    client.set("{t}price", "old")
    site.drop_before("DEL")
    with contextlib.suppress(redis.RedisError):
        cache.delete("{t}price")
    assert client.get("{t}price") is None


@program(PROGRAMS, NO_FAKE)
def script_cache(site: Site, fixed: bool) -> None:
    """A script is loaded once, and not again after a restart."""
    client, source = site.connect(), "return redis.call('get', KEYS[1])"
    script, sha = client.register_script(source), client.script_load(source)
    client.set("{t}key", "value")
    site.restart()
    assert (script(["{t}key"]) if fixed else client.evalsha(sha, 1, "{t}key")) == "value"


@program(PROGRAMS, NEITHER)
def selected_database(site: Site, fixed: bool) -> None:
    """SELECT is sent as a command, so a new connection is in database 0 again."""
    if fixed:
        client = site.connect(db=1)
    else:
        client = site.connect()
        client.execute_command("SELECT", 1)
    client.set("{t}key", "value")
    site.restart()
    assert client.get("{t}key") == "value"


@program(PROGRAMS, NEITHER)
def subscription(site: Site, fixed: bool) -> None:
    """After an error the subscriber connects again, but does not subscribe again."""
    client = site.connect(protocol=2)
    connection = client.connection_pool.get_connection()

    def subscribe() -> None:
        connection.send_command("SUBSCRIBE", "news")
        connection.read_response()

    def hears() -> bool:
        return bool(client.publish("news", "hello")) and "hello" in connection.read_response()

    with no_faults():
        subscribe()
    client.set("{t}started", 1)
    site.restart()
    for _ in range(3):
        try:
            connection.can_read()  # raises if the connection is closed
            if hears():
                return
        except redis.ConnectionError, redis.TimeoutError:
            connection.disconnect()
            connection.connect()
            if fixed:
                subscribe()
    raise AssertionError("no message has arrived")


# Timeouts


@program(PROGRAMS, NEITHER)
def missing_timeout(site: Site, fixed: bool) -> None:
    """Without a timeout, a cache that hangs stops the program."""
    client = site.connect(socket_timeout=0.1 if fixed else None, retry=None)

    def page() -> float:
        start_s = time.monotonic()
        with contextlib.suppress(redis.RedisError):
            client.get("{t}page")
        return time.monotonic() - start_s

    with ThreadPoolExecutor() as pool, site.hang():
        assert pool.submit(page).exception(timeout=1) is None
    assert page() < 1


@program(PROGRAMS, NEITHER)
def reply_of_another(site: Site, fixed: bool) -> None:
    """A connection is used again after a timeout, and delivers the previous command's reply."""
    client = site.connect()
    client.mset({"{t}ada": "ada's", "{t}bob": "bob's"})
    connection = site.connect(socket_timeout=0.1, retry=None).connection_pool.get_connection()

    def get(key: str) -> Any:
        try:
            connection.send_command("GET", key)
            return connection.read_response(disconnect_on_error=fixed)
        except redis.TimeoutError:
            return None
        except redis.ConnectionError:
            return connection.disconnect()

    with site.hang():
        get("{t}ada")
    assert get("{t}bob") in ("bob's", None)


@program(PROGRAMS)
def fencing_token(site: Site, fixed: bool) -> None:
    """A holder whose lock has expired overwrites the work of the next one."""
    client = site.connect()
    stored = (0, "")

    def acquire(name: str, ttl_ms: int) -> int:
        client.set("{t}lock", name, nx=True, px=ttl_ms)
        return int(client.incr("{t}fence")) if client.get("{t}lock") == name else 0

    def store(token: int, name: str) -> None:
        nonlocal stored
        if token and (token > stored[0] or not fixed):
            stored = token, name

    first = acquire("first", 300)
    site.stall(0.35)
    store(second := acquire("second", 600_000), "second")
    store(first, "first")
    assert stored[1] == "second" or not second


@program(PROGRAMS)
async def foreign_unlock(site: Site, fixed: bool) -> None:
    """A lock is released with DEL, even if it has passed to somebody else."""
    client = site.connect_async()
    await client.set("{t}lock", "first", nx=True, px=300)
    site.stall(0.35)
    is_taken_over = await client.set("{t}lock", "second", nx=True, px=600_000)
    if fixed:
        check = "if redis.call('get', KEYS[1]) == ARGV[1] then redis.call('del', KEYS[1]) end"
        await client.eval(check, 1, "{t}lock", "first")
    else:
        await client.delete("{t}lock")
    assert not is_taken_over or await client.get("{t}lock") == "second"


# Races and order


@program(PROGRAMS, NO_FAKE, is_race=True)
def check_then_set(site: Site, fixed: bool) -> None:
    """Threads check that a seat is free, and then take it."""
    client, gate = site.connect(), threading.Barrier(4)

    def take(name: str) -> bool:
        client.get("{t}price")  # in a cluster, PING would open a connection to another node
        gate.wait()
        if fixed:
            return client.set("{t}seat", name, nx=True, get=True) in (None, name)
        return not client.exists("{t}seat") and client.set("{t}seat", name)

    with ThreadPoolExecutor(4) as pool:
        assert sum(pool.map(take, "abcd")) == 1


@program(PROGRAMS, is_race=True)
async def lost_update(site: Site, fixed: bool) -> None:
    """Tasks read a value, change it and write it back."""
    client = site.connect_async()

    async def add(item: str) -> None:
        if fixed:
            await client.sadd("{t}cart", item)
        else:
            await client.set("{t}cart", (await client.get("{t}cart") or "") + item)

    await asyncio.gather(*map(add, "abc"))
    assert sorted(await (client.smembers if fixed else client.get)("{t}cart")) == ["a", "b", "c"]


@program(PROGRAMS, NO_FAKE)
def order_of_keys(site: Site, fixed: bool) -> None:
    """KEYS is expected to return the keys in the order of their creation."""
    client = site.connect()
    pages = [f"{{t}}page:{number:02}" for number in range(12)]
    client.mset(dict.fromkeys(pages, ""))
    everywhere = {"target_nodes": "primaries"} if site.url.startswith("cluster") else {}
    found = client.keys("{t}page:*", **everywhere)
    assert (sorted(found) if fixed else found) == pages


# Sentinel groups


def _set_and_wait(client: Any, key: str, value: str) -> bool:
    """Write, and return whether both replicas have it. WAIT must use the same connection."""
    pipeline = client.pipeline(transaction=False).set(key, value).execute_command("WAIT", 2, 200)
    try:
        return bool(pipeline.execute()[1] == 2)
    except redis.ConnectionError:
        # redis-py's own retries go to the same address. Only a new call asks the Sentinels.
        return _set_and_wait(client, key, value)


@program(PROGRAMS, ("sentinel",))
def stale_replica(site: Site, fixed: bool) -> None:
    """A program expects to read its own write from a replica."""
    primary, replica = site.connect(), site.connect(replica=True)
    site.stop_replication()
    is_replicated = _set_and_wait(primary, "name", "ada") if fixed else primary.set("name", "ada")
    assert (replica if is_replicated else primary).get("name") == "ada"


@program(PROGRAMS, ("sentinel",))
def old_primary(site: Site, fixed: bool) -> None:
    """The address of the primary is looked up once, at the start."""
    host, port = site.sentinel().discover_master("mymaster")
    client = site.connect() if fixed else site.connect(f"redis://{host}:{port}")
    client.set("heartbeat", 1)
    site.fail_over()
    assert client.set("heartbeat", 2)


@program(PROGRAMS, ("sentinel",))
async def acknowledged_write(site: Site, fixed: bool) -> None:
    """An order is confirmed as soon as the primary has it."""
    client = site.connect_async()
    site.stop_replication()
    if fixed:
        is_confirmed = await asyncio.to_thread(_set_and_wait, site.connect(), "order", "paid")
    else:
        is_confirmed = await client.set("order", "paid")
    await asyncio.to_thread(site.fail_over)
    assert not is_confirmed or await client.get("order") == "paid"


# Clusters


@program(PROGRAMS, ("cluster",))
def across_slots(site: Site, fixed: bool) -> None:
    """A pipeline that is a transaction has keys in two slots."""
    client = site.connect()
    name, mail = ("{ada}name", "{ada}mail") if fixed else ("ada:name", "ada:mail")
    assert client.pipeline(transaction=True).get(name).get(mail).execute() == [None, None]


@program(PROGRAMS, ("cluster",))
def fixed_node(site: Site, fixed: bool) -> None:
    """A program talks to the node that had the key at the start, and does not follow MOVED."""
    cluster = site.connect()
    node = cluster.get_node_from_key("settings")
    client = cluster if fixed else site.connect(f"redis://{node.host}:{node.port}")
    with no_faults():
        client.set("settings", "dark")
    site.move_slot("settings")
    assert client.get("settings") == "dark"
