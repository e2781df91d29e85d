"""How much the active expire cycle does, and when. The slow cycle has Redis' numbers."""

import pytest

from pyredis.server.inmemory.disk import SimDisk
from tests.support import Listener
from tests.support.clocks import TickingClock
from tests.support.lines import cron, info, run
from tests.support.simserver import SimServer

TOO_LONG_US = 1_000_000


class Cycles:
    """A server on which time passes only in the first deletion of a cycle."""

    def __init__(self, **settings: int | str) -> None:
        self.clock = TickingClock(step_us=0)
        self.client = SimServer(SimDisk(), self.clock, appendonly="no", **settings).client
        self.engine = self.client.engine
        self.engine.feeds.append(Listener(self._on_deletion))
        self.engine.update_observers()
        self._delay_us = 0
        self._deleted = 0

    def _on_deletion(self, commands: object) -> None:
        self.clock.spent_us += self._delay_us
        self._delay_us = 0
        self._deleted += 1

    def add(self, count: int, *, db_index: int = 0, ttl_ms: int = -1) -> None:
        """Add keys, by default expired ones. A command would do, but ends with a fast cycle."""
        db = self.engine.ks.dbs[db_index]
        for number in range(count):
            key = b"%d:%d" % (ttl_ms, number)
            db.put(key, b"v")
            db.set_expiry(key, self.clock.now_ms() + ttl_ms)

    def slow(self, delay_us: int = 0) -> int:
        """Run the periodic tasks, and return the number of deletions."""
        self._begin(delay_us)
        self.engine.cron()
        return self._deleted

    def fast(self, delay_us: int = 0, commands_us: int = 0) -> int:
        """Run a batch whose commands take ``commands_us``, and return the number of deletions."""
        self._begin(delay_us)
        self.clock.spent_us += commands_us
        self.engine.end_batch()
        return self._deleted

    def _begin(self, delay_us: int) -> None:
        self._delay_us = delay_us
        self._deleted = 0
        self.engine.begin_batch()


@pytest.mark.parametrize(
    ("hz", "effort", "budget_us", "page"),
    [(10, 1, 25_000, 20), (100, 1, 2500, 20), (10, 10, 43_000, 65)],
)
def test_a_slow_cycle_stops_once_it_exceeds_its_share_of_the_period(
    hz: int, effort: int, budget_us: int, page: int
) -> None:
    cycles = Cycles(hz=hz, active_expire_effort=effort)
    cycles.add(2 * page + 1)
    assert cycles.slow(budget_us + 1) == page
    assert cycles.slow(budget_us) == page + 1
    assert info(cycles.client, "stats", "expired_time_cap_reached_count") == 1


@pytest.mark.parametrize(("commands_us", "share_us"), [(0, 500), (2000, 6000), (500_000, 30_000)])
def test_a_fast_cycle_gets_a_share_of_its_batch(commands_us: int, share_us: int) -> None:
    cycles = Cycles()
    cycles.add(61)
    cycles.slow(TOO_LONG_US)
    assert cycles.fast(share_us + 1, commands_us) == 20
    assert cycles.fast(share_us, commands_us) == 21


def test_fast_cycles_end_when_one_has_finished_in_time() -> None:
    cycles = Cycles()
    cycles.add(21)
    cycles.slow(TOO_LONG_US)
    assert cycles.fast() == 1
    cycles.add(1)
    cycles.clock.advance(10)
    assert cycles.fast() == 0


@pytest.mark.parametrize("effort", [1, 10])
def test_a_high_stale_estimate_starts_no_fast_cycle(effort: int) -> None:
    """Redis 7.0 and 8.8 run only their slow cycles while ``expired_stale_perc`` is above 30."""
    cycles = Cycles(active_expire_effort=effort)
    for _ in range(10):
        cycles.add(1)
        assert cycles.fast() == 0
        assert cycles.slow() == 1
    assert cycles.engine.expire.stale_percent > 30


def test_an_idle_server_wakes_itself_until_it_has_caught_up() -> None:
    cycles = Cycles()
    cycles.add(21)
    assert cycles.engine.deadline_ms() is None
    cycles.slow(TOO_LONG_US)
    assert cycles.engine.deadline_ms() == cycles.engine.ks.monotonic_ms
    assert cycles.fast() == 1
    assert cycles.engine.deadline_ms() is None


@pytest.mark.parametrize("command", ["CLIENT PAUSE 9000 WRITE", "DEBUG SET-ACTIVE-EXPIRE 0"])
def test_a_server_that_cannot_catch_up_does_not_wake_itself(command: str) -> None:
    cycles = Cycles(enable_debug_command="yes")
    cycles.add(21)
    cycles.slow(TOO_LONG_US)
    assert run(cycles.client, command, "DBSIZE") == 1
    assert cycles.engine.deadline_ms() in (None, cycles.engine.ks.monotonic_ms + 9000)


def test_no_fast_cycle_runs_during_a_pause() -> None:
    cycles = Cycles()
    cycles.add(21)
    cycles.slow(TOO_LONG_US)
    assert run(cycles.client, "CLIENT PAUSE 9000 WRITE", "DBSIZE") == 1


def test_a_cycle_visits_16_databases_and_the_next_goes_on_from_there() -> None:
    cycles = Cycles(databases=20)
    for index in range(20):
        cycles.add(1, db_index=index)
    assert [cycles.slow(), cycles.slow()] == [16, 4]


def test_a_cycle_visits_all_databases_after_one_that_ran_out_of_time() -> None:
    cycles = Cycles(databases=20)
    for index in range(20):
        cycles.add(1, db_index=index)
    assert [cycles.slow(TOO_LONG_US), cycles.slow()] == [1, 19]


def test_cycles_reach_every_key_among_many_live_ones_in_each_database() -> None:
    cycles = Cycles()
    for index in (0, 1):
        for page in range(4):
            cycles.add(1, db_index=index, ttl_ms=-1 - page)
            cycles.add(19, db_index=index, ttl_ms=9000 + page)
    assert cycles.slow() + cycles.slow() + cycles.slow() + cycles.slow() == 8


def test_fields_expire_even_if_keys_use_up_the_cycle() -> None:
    cycles = Cycles()
    run(cycles.client, "SELECT 1", "HSETEX h PX 1 FIELDS 1 f v")
    cycles.clock.advance(2)
    cycles.add(40)
    assert cycles.slow(TOO_LONG_US) == 20 + 1


@pytest.mark.parametrize(("delay_us", "deleted"), [(250_000, 3), (250_001, 1)])
def test_fields_pause_the_server_for_a_quarter_of_a_second(delay_us: int, deleted: int) -> None:
    """Redis has no such limit, since it needs only tens of milliseconds for a cycle's fields."""
    cycles = Cycles()
    run(cycles.client, *(f"HSETEX {key} PX 1 FIELDS 1 f v" for key in "abc"))
    cycles.clock.advance(2)
    assert cycles.slow(delay_us) == deleted


def test_the_time_for_fields_can_end_within_one_hash() -> None:
    cycles = Cycles()
    pairs = " ".join(f"{field} v" for field in range(1500))
    run(cycles.client, f"HSETEX h PX 1 FIELDS 1500 {pairs}")
    cycles.clock.advance(2)
    cycles.slow(TOO_LONG_US)
    assert run(cycles.client, "HLEN h") == 500


def test_the_fields_of_one_database_do_not_starve_those_of_the_next() -> None:
    cycles = Cycles()
    for index in (0, 1):
        run(cycles.client, f"SELECT {index}", *(f"HSETEX {key} PX 1 FIELDS 1 f v" for key in "abc"))
    cycles.clock.advance(2)
    assert [cycles.slow(TOO_LONG_US), cycles.slow(TOO_LONG_US)] == [1, 1]
    assert [len(db.data) for db in cycles.engine.ks.dbs[:2]] == [2, 2]


def test_a_new_sample_has_a_weight_of_a_fiftieth_in_the_average_ttl() -> None:
    client = Cycles().client
    for ttl_ms, average_ms in ((5000, 5000), (10_000, 5100)):
        run(client, f"SET k v PX {ttl_ms}")
        cron(client)
        assert b"avg_ttl=%d," % average_ms in run(client, "INFO keyspace")
    run(client, "PERSIST k")
    cron(client)
    assert b"avg_ttl=0," in run(client, "INFO keyspace")
