"""Write-behind loses nothing silently."""

import itertools
from contextlib import ExitStack

import pytest

from pyredis.caching import (
    DELETED,
    EvictableQueueError,
    LostLeaseError,
    UnavailableError,
    write_queue,
)
from tests.caching.doubles import NOW_MS
from tests.caching.helpers import after_script, broken


@pytest.fixture
def server(stopped_server):
    return stopped_server


class Database:
    """Rows that refuse a write with an old fencing token."""

    def __init__(self):
        self.rows, self.tokens, self.log = {}, {}, []

    def write(self, key, value, token):
        self.log.append(value)
        if token >= self.tokens.get(key, 0):
            self.rows[key], self.tokens[key] = value, token


@pytest.mark.parametrize(
    ("limit", "policy", "is_refused"),
    [("1gb", "allkeys-lru", True), ("1gb", "volatile-lru", False), ("0", "allkeys-lfu", False)],
)
def test_server_that_may_evict_the_queue_is_refused(manual, stored, limit, policy, is_refused):
    cache, _ = manual()
    stored.config_set("maxmemory", limit, "maxmemory-policy", policy)
    if is_refused:
        with pytest.raises(EvictableQueueError, match=f"has the maxmemory-policy {policy};"):
            cache.write_behind("k", 1)
    else:
        cache.write_behind("k", 1)
    assert (cache.backlog(), cache.get("k")) == ((0, None) if is_refused else (1, 1))


def test_server_that_hides_its_policy_is_refused(manual, stored):
    stored.execute_command("ACL", "SETUSER", "default", "-info")
    with pytest.raises(EvictableQueueError, match="does not show its maxmemory-policy"):
        manual()[0].write_behind("k", 1)


def test_value_stays_while_its_write_is_queued(server, manual):
    (cache, _), database = manual(), Database()
    for _ in range(10):
        cache.write_behind("k", cache.get("k", lambda: database.rows.get("k", 0)) + 1)
        server.time.advance(seconds=101)
    assert cache.clear()
    assert cache.get_many(["k"], broken) == {"k": 10}
    assert (cache.drain(database.write), database.rows) == (10, {"k": 10})


def test_stalled_worker_is_fenced_off_and_told(server, manual):
    (cache, _), database = manual(), Database()

    def stalled(*write):
        server.time.advance(seconds=9.999)
        assert cache.drain(broken) == 0
        server.time.advance(milliseconds=1)
        assert cache.drain(database.write) == 2
        database.write(*write)

    for value in (1, 2):
        cache.write_behind("k", value)
    with pytest.raises(LostLeaseError, match="'k'"):
        cache.drain(stalled)
    assert (database.log, database.rows) == ([1, 2, 1], {"k": 2})


def test_living_worker_renews_its_lease(server, manual):
    cache, driver = manual(lease=3)

    def slow(*_):
        for _ in range(5):
            server.time.advance(seconds=1)
            driver.advance(1)
            assert cache.drain(broken) == 0

    cache.write_behind("k", 1)
    assert cache.drain(slow) == 1
    driver.advance(1)
    cache.write_behind("k", 2)
    assert cache.drain(Database().write) == 1


def test_tokens_grow_after_the_queue_was_lost(server, manual, stored):
    (cache, _), database = manual(), Database()
    for value in (1, 2):
        cache.write_behind("k", value)
        cache.drain(database.write)
        stored.flushall()
        server.time.advance(milliseconds=1)
    assert database.tokens == {"k": (NOW_MS + 1) * 1000}


def test_write_that_always_fails_can_be_set_aside(manual):
    (cache, _), database, set_aside = manual(), Database(), []

    def write(key, value, token):
        broken() if key == "bad" else database.write(key, value, token)

    for key in ("bad", "good"):
        cache.write_behind(key, 1)
    for on_error in (None, broken):
        with pytest.raises(OSError, match="database"):
            cache.drain(write, on_error=on_error)
        assert cache.backlog() == 2
    assert cache.drain(write, on_error=lambda key, value, _: set_aside.append((key, value))) == 2
    assert (set_aside, database.rows) == ([("bad", 1)], {"good": 1})
    assert cache.get("bad", lambda: "from the database") == "from the database"


def test_deletion_is_queued(manual):
    (cache, _), database = manual(), Database()
    cache.write_behind("k", 1)
    cache.write_behind("k", DELETED)
    assert cache.get("k", broken) is None
    cache.invalidate("k")
    assert cache.get("k", broken) is None
    cache.drain(database.write)
    assert database.log == [1, DELETED]


@pytest.mark.parametrize("limit", [1, 9])
def test_repeated_command_skips_no_write(server, manual, limit):
    client, database = server.client(), Database()
    cache, _ = manual(client)

    def write(*arguments):
        database.write(*arguments)
        after_script(client, write_queue.NEXT, lambda command: client.execute_command(*command))

    for value in range(3):
        cache.write_behind("k", value)
    while cache.drain(write, limit):
        pass
    assert database.log == [0, 1, 2]


def test_queue_survives_the_death_of_its_worker_at_any_step(server, manual, stored):
    (cache, _), database = manual(), Database()
    for value in range(12):
        cache.write_behind("k", value)
    cache.drain(database.write, 1)  # loads the scripts
    for steps_until_death in [1, 2, 3, 4, 5, 6]:
        execute, commands = cache._link.target.execute_command, itertools.count()

        def dying(*command, execute=execute, commands=commands, last=steps_until_death, **options):
            if next(commands) >= last:
                raise SystemExit  # and none of the cleanup reaches Redis
            return execute(*command, **options)

        cache._link.target.execute_command = dying
        with pytest.raises(SystemExit):
            cache.drain(database.write)
        cache._link.target.execute_command = execute
        assert cache.drain(broken) == 0
        server.time.advance(seconds=10)
    cache.drain(database.write)
    assert [value for value, _ in itertools.groupby(database.log)] == list(range(12))
    assert {name.partition(":")[0] for name in stored.hkeys("cache:{#cache:writes}")} == {
        "cursor",
        "sender",
        "done",
        "last",
        "token",
        "worker",
        "lease_until",
    }


@pytest.mark.slow
@pytest.mark.parametrize("deployment", ["pyredis_sentinel", "pyredis_cluster"])
def test_write_that_no_replica_has_is_not_confirmed(new_cache, deployment, request):
    group = request.getfixturevalue(deployment)
    cache = new_cache(group, {})
    cache.write_behind("k", 1, replicas=5)  # all that there are
    impatient = new_cache(group, {}, timeout=0.05)
    with ExitStack() as lags:
        for replica in group.replicas:
            lags.enter_context(replica.lag())
        with pytest.raises(UnavailableError, match="0 of 1 replicas have confirmed"):
            impatient.write_behind("k", 2)
        cache.write_behind("k", 3, replicas=0)
    assert cache.backlog() == 3


def generating(*arguments):
    yield


async def generating_later(*arguments):
    yield


@pytest.mark.parametrize("writer", [generating, generating_later, None])
def test_a_writer_that_would_never_run_is_refused(manual, writer):
    cache, _ = manual()
    cache.write_behind("k", 1)
    with pytest.raises(TypeError, match="A writer must"):
        cache.drain(writer, on_error=lambda *_: None)
    with pytest.raises(TypeError, match="A writer must"):
        cache.write_through("k", 2, writer)
    assert (cache.backlog(), cache.get("k")) == (1, 1)
