"""With generated clients, clock jumps and reshards, a cache returns what its source has.

The caches here have their real threads and their real clock, and only public names are used.
"""

import asyncio
import contextvars
import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from unittest import mock

import pytest
import redis

from pyredis.caching import AsyncCache, Cache, UnavailableError, clock
from pyredis.testing import FakeRedis, FakeServer, SlotMove
from tests.caching.helpers import WAYS, broken, eventually, moved_time

KEYS = ["a", "b", "c"]


class Proxy:
    """Stands for the client that a function returns, like Flask's ``LocalProxy``."""

    def __init__(self, find):
        self._find = find

    def __getattr__(self, name):
        return getattr(self._find(), name)


def with_prefix(tenant, command):
    if command[0] not in ("EVAL", "EVALSHA"):
        return command
    end = 3 + command[2]
    return *command[:3], *(b"%d/%b" % (tenant, key) for key in command[3:end]), *command[end:]


class Prefixing(redis.Redis):
    def execute_command(self, *command, **options):
        return super().execute_command(*with_prefix(self.tenant(), command), **options)


class PrefixingMethod(Proxy):
    """Has all the attributes of the method that it wraps, like a wrapper of the library wrapt."""

    def __call__(self, *command, **options):
        return self._find()(*with_prefix(self.tenant(), command), **options)


class PrefixingConnection(redis.Connection):
    def __init__(self, tenant, **options):
        super().__init__(**options)
        self.tenant = tenant

    def send_command(self, *command, **options):
        super().send_command(*with_prefix(self.tenant(), command), **options)


class RoutingPool(redis.ConnectionPool):
    def get_connection(self):
        return self.clients[self.tenant()].connection_pool.get_connection()

    def release(self, connection):
        self.clients[connection.db].connection_pool.release(connection)


class Tenants:
    """Two tenants with a table each. They share one cache, whose client tells them apart."""

    def __init__(self, kind, server, rng):
        self.random, self.server, self.kind = rng, server, kind
        self.variable, self.local = contextvars.ContextVar("tenant"), threading.local()
        self.tenants = [1] if kind in ("plain", "fake") else [1, 2]
        self.tables = {each: {key: [each, 0] for key in KEYS} for each in self.tenants}
        self.fake = FakeServer()
        self.become(1)

    def become(self, tenant):
        self.variable.set(tenant)
        self.local.tenant = tenant
        return self.tables[tenant]

    def tenant(self):
        return getattr(self.local, "tenant", 0) if "thread" in self.kind else self.variable.get(0)

    def client(self):
        if self.kind == "fake":
            return FakeRedis(server=self.fake)
        address = {"host": self.server.host, "port": self.server.port}
        if "prefix" in self.kind:
            client = Prefixing(**address, retry=None)
            client.tenant = self.tenant
            return client
        if self.kind == "connection":
            pool = redis.ConnectionPool(PrefixingConnection, tenant=self.tenant, **address)
            return redis.Redis(connection_pool=pool)
        clients = [self.server.client(db=number, retry=None) for number in range(3)]
        if "pool" in self.kind:
            pool = RoutingPool(**address)
            pool.clients, pool.tenant = clients, self.tenant
            return redis.Redis(connection_pool=pool)
        if self.kind == "wrapper":
            client = Proxy(lambda: clients[1])
            client.execute_command = PrefixingMethod(lambda: clients[1].execute_command)
            client.execute_command.tenant = self.tenant
            return client
        return Proxy(lambda: clients[self.tenant()]) if "proxy" in self.kind else clients[1]

    def read(self, cache, table):
        if self.random.random() < 0.5:
            return cache.get_many(KEYS, lambda _: table)
        return {key: cache.get(key, lambda key=key: table[key]) for key in KEYS}

    def change(self, cache, table):
        key = self.random.choice(KEYS)
        table[key] = value = [table[key][0], table[key][1] + 1]
        match self.random.randrange(4):
            case 0:
                cache.invalidate(key)
            case 1:
                cache.clear()
            case 2:
                cache.set(key, value)
            case 3:
                cache.write_behind(key, value)
                writes = []
                cache.drain(lambda *write: writes.append(write[:2]))
                assert writes == [(key, value)]


CLIENTS = ["plain", "fake", "proxy", "proxy by thread", "prefix", "pool", "wrapper", "connection"]


@pytest.mark.sample(3)
@pytest.mark.parametrize("kind", CLIENTS)
@pytest.mark.parametrize("local_size", [10, 0])
@pytest.mark.parametrize("seed", range(2))
def test_each_tenant_of_a_client_gets_its_own_values(pyredis_server, kind, local_size, seed):
    model = Tenants(kind, pyredis_server, rng := random.Random(seed))
    options = {"timeout": 60, "local_size": local_size, "local_ttl": 1000}
    with Cache(model.client(), **options) as cache, Cache(model.client(), timeout=60) as other:
        for _ in range(80):
            table = model.become(rng.choice(model.tenants))
            if rng.random() < 0.1:
                model.change(cache, table)
            elif rng.random() < 0.1:
                model.change(other, table)
                if local_size:  # the invalidation is on its way
                    eventually(lambda: model.read(cache, table) == table)  # noqa: B023
            assert model.read(cache, table) == table
        if local_size and len(model.tenants) == 1:
            hits = cache.stats["local_hits"]
            cache.set("new", 1)
            eventually(lambda: cache.get_many(["new"]) and cache.stats["local_hits"] > hits)


@pytest.mark.parametrize("kind", CLIENTS[2:])
def test_tenants_share_no_load_in_an_outage(pyredis_server, kind):
    model = Tenants(kind, pyredis_server, None)

    def read(tenant):
        model.become(tenant)
        return cache.get("k", lambda: eventually(lambda: cache.stats["misses"] == 4) or tenant)

    with Cache(model.client()) as cache, ThreadPoolExecutor(4) as pool:
        pyredis_server.kill()
        first = pool.submit(read, 1)
        eventually(lambda: cache.stats["loads"])
        assert (list(pool.map(read, [1, 2, 1])), first.result()) == ([1, 2, 1], 1)


@pytest.mark.parametrize("kind", CLIENTS[2:])
def test_a_failed_invalidation_is_repeated_for_its_own_tenant(pyredis_server, kind):
    model = Tenants(kind, pyredis_server, None)
    with Cache(model.client(), retry_after=0.01) as cache, Cache(model.client()) as other:
        for tenant in model.tenants:
            model.become(tenant)
            other.set("k", "old")
        with pyredis_server.faults.fail_next(
            "ERR failure", command="EVALSHA", times=10**6, optional=True
        ):
            for tenant in model.tenants:
                model.become(tenant)
                with pytest.raises(UnavailableError):
                    cache.invalidate("k")
        for tenant in model.tenants:
            model.become(tenant)
            eventually(lambda: other.get("k") is None)


@pytest.mark.parametrize("kind", ["prefix by thread", "pool by thread"])
def test_a_client_whose_keys_depend_on_the_thread_is_refused(pyredis_server, kind):
    """A failed invalidation is repeated in another thread, where it would miss its key."""
    with Cache(Tenants(kind, pyredis_server, None).client()) as cache:
        for use in (
            partial(cache.get, "k", broken),
            partial(cache.get_many, KEYS, broken),
            partial(cache.write_through, "k", 1, broken),
        ):
            with pytest.raises(TypeError, match="ContextVar"):
                use()


def test_clear_empties_the_second_tier_although_it_finds_no_key(pyredis_server, monkeypatch):
    with Cache(pyredis_server.client(), local_size=1, local_ttl=1000) as cache:
        eventually(lambda: cache.get("k", lambda: 1) and cache.stats["local_hits"])
        # As after the flush between two tests, whose message may still be on its way.
        monkeypatch.setattr("pyredis.caching.link.Link.scan", mock.AsyncMock(return_value=set()))
        cache.clear()
        hits = cache.stats["local_hits"]
        cache.get("k")
        assert cache.stats["local_hits"] == hits


def test_the_second_tier_ends_when_the_client_gets_another_pool(pyredis_server):
    client, other = pyredis_server.client(db=1), pyredis_server.client(db=2)
    with Cache(client, local_size=1, local_ttl=1000) as cache:
        eventually(lambda: cache.get("k", lambda: 1) and cache.stats["local_hits"])
        with mock.patch.object(client, "connection_pool", other.connection_pool):
            assert cache.get("k", lambda: 2) == 2


def test_the_clock_counts_steps_of_a_millisecond():
    with moved_time("time-machine", None, 2040) as tick:
        started = clock.now()
        for _ in range(1000):
            tick(0.001)
            clock.now()
        assert clock.now() - started > 0.9


def test_a_client_that_fails_in_the_background_fails_no_read(pyredis_server, caplog):
    model = Tenants("prefix by thread", pyredis_server, None)
    client = model.client()
    client.tenant = lambda: model.local.tenant
    with Cache(client) as cache:
        pyredis_server.faults.fail_next("ERR failure", command="EVALSHA")
        with pytest.raises(UnavailableError):
            cache.invalidate("k")
        assert cache.get("k", default=1) == 1
    assert "may be outdated" in caplog.text


@pytest.mark.sample(3)
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("seed", range(6))
def test_a_jump_of_the_clock_acts_like_real_time_and_ends_with_its_test(pyredis_server, way, seed):
    rng, server, loads = random.Random(seed), pyredis_server, Counter()
    options = {"ttl": 100, "jitter": 0, "local_size": 10, "local_ttl": 1000, "timeout": 60}
    with Cache(server.client(retry=None), max_misses=50, retry_after=50, **options) as cache:
        for _ in range(3):  # tests that share the cache
            cache.clear()
            ages = {}
            with moved_time(way, server, rng.choice([2020, 2040])) as tick:
                for _ in range(25):
                    key, step = rng.choice(KEYS), rng.random()
                    if step < 0.1:
                        cache.invalidate(key)
                        ages.pop(key, None)
                    elif step < 0.3:
                        if step < 0.15:
                            server.faults.fail_next("LOADING wait", key="cache:not stored")
                            cache.get("not stored")
                        tick(60)
                        ages = {name: age + 60 for name, age in ages.items() if age < 40}
                    else:
                        expected = loads[key] + (key not in ages)
                        ages.setdefault(key, 0)
                        for _ in range(3):
                            value = cache.get(key, lambda key=key: loads.update(key) or loads[key])
                            assert value == expected


@pytest.mark.slow
@pytest.mark.parametrize("way", WAYS)
def test_an_invalidation_in_the_future_spares_the_next_test(pyredis_server, way):
    with Cache(pyredis_server.client(), ttl=1000, timeout=60) as cache:
        with moved_time(way, pyredis_server, 2040) as tick:
            tick(3600)
            cache.invalidate("k")
        cache.get("k", lambda: 1)
        with pyredis_server.faults.record(command="EVAL") as checks:  # the script is new
            eventually(lambda: checks.hits)
        assert cache.get("k", broken) == 1


@pytest.mark.parametrize("way", WAYS)
def test_an_async_cache_follows_the_clock_although_timers_may_not(pyredis_server, way):
    async def main(tick):
        async with AsyncCache(pyredis_server.async_client(), ttl=1000, timeout=60) as cache:
            with pytest.raises(OSError, match="down"):
                await cache.write_through("k", 2, broken, lease=100)
            assert await cache.get("k", lambda: 1) == 1
            tick(101)  # The write may have committed by now, so the key is deleted again.
            assert await cache.get("k", lambda: 2) == 2

    with moved_time(way, pyredis_server, 2020) as tick:
        asyncio.run(main(tick))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["proxy", "prefix"])
def test_replicas_confirm_the_write_of_any_client(pyredis_sentinel, kind):
    model = Tenants(kind, pyredis_sentinel.primary, None)
    with Cache(model.client(), timeout=0.5) as cache:
        cache.write_behind("k", 1)
        for replica in pyredis_sentinel.replicas:
            replica.lag()
        with pytest.raises(UnavailableError, match="0 of 1 replicas"):
            cache.write_behind("k", 2)
        assert cache.backlog() == 2


def add_primary(cluster):
    """Turn a replica into a primary without slots, as a new node is."""
    node, first = cluster.replicas[0], cluster.primaries[0]
    bus_port = first.client().config_get("cluster-port")["cluster-port"]
    node.client().execute_command("CLUSTER", "RESET")
    node.client().execute_command("CLUSTER", "MEET", first.host, first.port, bus_port)
    cluster.time.advance(10)
    return node


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_clear_misses_no_key_of_a_reshard(pyredis_cluster, new_cache, monkeypatch, seed):
    rng, cluster, moves = random.Random(seed), pyredis_cluster, []
    keys = [f"{{{tag}}}{number}" for tag in "abcdef" for number in range(2)]
    new = add_primary(cluster) if seed % 2 else None
    cache = new_cache(cluster, {})

    def move(target=None):
        tag = tags.pop()
        source = cluster.primary_of(tag)
        target = target or rng.choice([each for each in cluster.primaries if each is not source])
        moves.append(SlotMove(cluster, cluster.slot_of(tag), source, target))
        moves[-1].move(f"cache:{{{tag}}}0")
        if rng.random() < 0.5:
            moves[-1].finish()

    def moving(execute):
        def execute_command(client, *command, **options):
            if tags and "target_nodes" in options and rng.random() < 0.5:
                move()
            return execute(client, *command, **options)

        return execute_command

    cache.get_many(keys, lambda names: dict.fromkeys(names, "old"))
    tags = rng.sample("abcdef", 6)
    move(new)
    with monkeypatch.context() as patches:
        for kind in (redis.RedisCluster, redis.asyncio.RedisCluster):
            patches.setattr(kind, "execute_command", moving(kind.execute_command))
        try:
            cache.clear()
        except UnavailableError:  # redis-py cannot reach a node before that has a slot
            assert new
            assert new not in cluster.primaries
            moves[0].finish()
            cache.clear()
    assert sum(node.client().dbsize() for node in cluster.nodes) == 0
