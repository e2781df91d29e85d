"""The active expire cycle."""

from collections.abc import Callable

import pytest

from pyredis.data.keyspace.expiry import PAGE_KEYS, ActiveExpire
from pyredis.data.keyspace.indexes import expiring_keys
from pyredis.data.keyspace.shuffled import ShuffledIndex
from tests.support import EngineClient
from tests.support.clocks import TickingClock
from tests.support.lines import cron
from tests.support.observe import Observer


def _fill(client: EngineClient, count: int, ttl_ms: int, prefix: str = "k") -> None:
    for n in range(count):
        client("SET", f"{prefix}{n}", 1)
        client("PEXPIRE", f"{prefix}{n}", ttl_ms)


def test_cron_deletes_expired_keys_that_are_never_accessed(client: EngineClient) -> None:
    _fill(client, 500, 10)
    client("SET", "stays", 1)
    observer = Observer(client)
    client.tick(11)
    client.engine.cron()
    assert client("DBSIZE") == 1
    assert client.engine.ks.expired == 500
    assert observer.events().count("0:k7 expired") == 1
    commands = observer.propagated()
    assert "0:DEL k7" in commands
    assert len(commands) == 500  # each is propagated separately, without MULTI
    client.engine.ks._check()


@pytest.mark.parametrize(
    ("effort", "expired_by_page", "deleted"),
    [
        pytest.param(1, [0, 20], 0, id="none"),
        pytest.param(1, [2, 20], 2, id="a tenth"),
        pytest.param(1, [3, 20], 23, id="over a tenth"),
        pytest.param(1, [20, 3, 2, 20], 25, id="a tenth on a later page"),
        pytest.param(6, [1, 20], 1, id="a twentieth is tolerated at effort 6"),
        pytest.param(7, [1, 20], 21, id="a twentieth is too much at effort 7"),
    ],
)
def test_cycle_continues_while_the_expired_share_exceeds_the_tolerance(
    client: EngineClient,
    monkeypatch: pytest.MonkeyPatch,
    effort: int,
    expired_by_page: list[int],
    deleted: int,
) -> None:
    client("CONFIG", "SET", "active-expire-effort", effort)
    pages = []
    for page, expired in enumerate([*expired_by_page, 0]):
        _fill(client, expired, 1, f"{page}:expired:")
        _fill(client, PAGE_KEYS - expired, 1_000_000, f"{page}:live:")
        pages.append(client("KEYS", f"{page}:*"))
    monkeypatch.setattr(ShuffledIndex, "next_page", lambda _index, _count: pages.pop(0))
    client.tick(2)
    client.engine.cron()
    assert client.engine.ks.expired == deleted


@pytest.mark.parametrize("is_loaded", [False, True], ids=["written", "loaded"])
@pytest.mark.parametrize(
    "is_brief",
    [
        pytest.param(lambda number: number < 1000, id="first"),
        pytest.param(lambda number: number >= 1000, id="last"),
        pytest.param(lambda number: number % 2, id="alternating"),
        pytest.param(lambda number: number // 20 % 2, id="in pages"),
    ],
)
def test_expired_keys_are_found_whatever_their_order(
    client: EngineClient, is_brief: Callable[[int], bool], is_loaded: bool
) -> None:
    ks = client.engine.ks
    db = ks.dbs[0]
    expires = {b"%d" % n: ks.now_ms + (1000 if is_brief(n) else 1_000_000) for n in range(2000)}
    if is_loaded:
        db.adopt(dict.fromkeys(expires, b"v"), expires)
    else:
        for number, (key, when_ms) in enumerate(expires.items()):
            db.put(key, b"v")
            db.set_expiry(key, when_ms)
            if number % 500 == 0:
                cron(client)
    client.clock.advance(1001)
    for _ in range(3):
        cron(client)
    assert 1000 <= len(db.data) < 1200


def test_the_average_ttl_is_that_of_all_keys(client: EngineClient) -> None:
    _fill(client, 500, 100_000, "first")
    _fill(client, 500, 300_000, "last")
    for _ in range(10):
        cron(client)
    assert client.engine.ks.dbs[0].ttl_mean_ms == pytest.approx(200_000, rel=0.25)


def test_every_database_is_visited_when_time_is_short(client: EngineClient) -> None:
    ks = client.engine.ks
    for db in ks.dbs:
        for n in range(1000):
            db.put(b"%d" % n, b"x")
            db.set_expiry(b"%d" % n, ks.now_ms - 1)
    cycle = ActiveExpire(ks, TickingClock(30_000), client.engine.close_unit)
    assert cycle.run(10, 1) == 20  # the clock is read after each page
    assert cycle.time_cap_reached == 1
    assert cycle.is_behind
    assert [len(db.data) for db in ks.dbs][:3] == [980, 1000, 1000]
    cycle.run(10, 1)
    assert [len(db.data) for db in ks.dbs][:3] == [980, 980, 1000]


def test_higher_effort_makes_pages_larger(client: EngineClient) -> None:
    _fill(client, 200, 1_000_000)
    ks = client.engine.ks
    cycle = ActiveExpire(ks, TickingClock(1), client.engine.close_unit)
    cycle.run(10, 10)
    assert expiring_keys(ks.dbs[0]).unvisited == 200 - 65


def test_stale_percentage_is_tracked(client: EngineClient) -> None:
    _fill(client, 10, 1)
    _fill(client, 10, 5000, "long")
    client.tick(2)
    engine = client.engine
    engine.cron()
    # One page has 10 expired and 10 live keys, which triggers another page of the remaining 10.
    assert engine.expire.stale_percent == pytest.approx(100 * 10 / 30 * 0.05)
    assert engine.ks.dbs[0].ttl_mean_ms == pytest.approx(4998)
    engine.cron()
    assert engine.expire.stale_percent == pytest.approx(100 * 10 / 30 * 0.05 * 0.95)
    client("FLUSHALL")
    engine.cron()
    assert engine.ks.dbs[0].ttl_mean_ms == 0
    engine.expire.reset_stats()
    assert engine.expire.stale_percent == 0


def test_cycle_does_not_run_while_expiry_is_suspended(client: EngineClient) -> None:
    _fill(client, 10, 1)
    client.tick(2)
    client.engine.ks.may_expire = False
    client.engine.cron()
    client.engine.ks.may_expire = True
    client.engine.expire.enabled = False
    client.engine.cron()
    assert client("DBSIZE") == 10
