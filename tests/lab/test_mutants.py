"""Each defect in a server's code is detected by the checker that is responsible for it.

``test_checkers.py`` corrupts state at a known time. Here the code itself is wrong, so the seeds of
a campaign or a scenario must first reach a situation in which the defect matters.
"""

import re
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from pyredis.base.interfaces.system import Output
from pyredis.engine.jobs import JobRunner
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.world.clock import SimClock
from pyredis.persistence.aof.feed import AofFeed
from pyredis.replication.attached_replica import Phase
from pyredis.replication.downstream.acks import Acks
from pyredis.replication.downstream.timers import Timers
from pyredis.replication.history import Refusal, ReplicationHistory
from pyredis.replication.primary import Primary
from pyredis.replication.role import Replication
from pyredis.tools.lab import SHIPPED
from tests.lab.campaigns.replication import random_scenario
from tests.support.scenarios import parse_demanding

SEEDS = range(1, 61)
FAILOVER = """\
nodes a b
config b: replicaof {a}
config *: repl-diskless-sync-delay 0
load w to primary rate 20 until 5s
at 6s kill a
at 7s b: REPLICAOF NO ONE
"""


def refuse_every_psync(history: ReplicationHistory, *asked: Any) -> Refusal:
    return Refusal.NOT_IN_BACKLOG


def accept_any_replication_id(
    history: ReplicationHistory, backlog: Any, replid: str, offset: int
) -> Refusal | None:
    is_held = backlog is not None and backlog.first <= offset <= backlog.end
    return None if is_held else Refusal.NOT_IN_BACKLOG


def extend_old_replication_id(history: ReplicationHistory, replid: str) -> None:
    history.replid2, history.second_offset = history.replid, history.offset + 500
    history.replid = replid


def count_all_online_replicas(acks: Acks, offset: int) -> int:
    return sum(each.phase is Phase.ONLINE for each in acks._primary.replicas.values())


def skip_fsync(feed: AofFeed, file: Output) -> None:
    feed.progress.record_synced(feed.progress.written_size, feed.progress.offset_source())


def drop_propagated_deletions(
    primary: Primary, db_index: int, wire: bytes, head: bytes = b""
) -> None:
    if b"\r\nDEL\r\n" not in wire:
        take(primary, db_index, wire, head)


def propagate_wrong_ttls(primary: Primary, db_index: int, wire: bytes, head: bytes = b"") -> None:
    wrong = re.sub(rb"(\$4\r\nPXAT\r\n\$13\r\n\d{12})\d", rb"\g<1>7", wire)
    take(primary, db_index, wrong, head)


def delete_ledgers_on_promotion(replication: Replication) -> None:
    unfollow(replication)
    data = replication.engine.ks.dbs[0].data
    for key in [key for key in data if key.startswith(b"ledger:")]:
        del data[key]


def keep_running_after_shutdown(work: JobRunner, status: int, send_replies: bool = True) -> None:
    work.exit_status = status
    engine = work._drop.__self__  # type: ignore[attr-defined]
    engine.run = JobRunner(work.bug_log, work._drop, work._close_all).run


def monotonic_clock_that_jumps(clock: SimClock) -> int:
    return (clock.monotonic_us() + clock.offset_us) * 1000


def failing(timers: Timers) -> None:
    raise ArithmeticError("a defect")


take, unfollow = Primary.take, Replication.unfollow


def campaign() -> Iterator[tuple[int, Scenario]]:
    return ((seed, random_scenario(seed)) for seed in SEEDS)


def power_cuts() -> Iterator[tuple[int, Scenario]]:
    scenario = parse_demanding((SHIPPED / "power-cuts.txt").read_text())
    return ((seed, scenario) for seed in SEEDS[:5])


def orderly_stops() -> Iterator[tuple[int, Scenario]]:
    scenario = parse_demanding((SHIPPED / "orderly-stops.txt").read_text())
    return ((seed, scenario) for seed in SEEDS[:5])


def failover() -> Iterator[tuple[int, Scenario]]:
    return iter([(1, parse_demanding(FAILOVER))])


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("place", "mutant", "runs", "kinds"),
    [
        (
            (ReplicationHistory, "why_no_partial_resync"),
            refuse_every_psync,
            campaign,
            {"full-sync"},
        ),
        (
            (ReplicationHistory, "why_no_partial_resync"),
            accept_any_replication_id,
            campaign,
            {"same-stream", "equal-data", "defect"},
        ),
        (
            (ReplicationHistory, "shift_replid"),
            extend_old_replication_id,
            campaign,
            {"same-stream", "equal-data", "lost-write"},
        ),
        ((Acks, "count_acked"), count_all_online_replicas, campaign, {"wait"}),
        ((AofFeed, "_sync_if_due"), skip_fsync, power_cuts, {"restart"}),
        ((Primary, "take"), drop_propagated_deletions, campaign, {"equal-data"}),
        ((Primary, "take"), propagate_wrong_ttls, campaign, {"equal-data"}),
        ((Replication, "unfollow"), delete_ledgers_on_promotion, failover, {"lost-write"}),
        ((JobRunner, "end"), keep_running_after_shutdown, orderly_stops, {"restart", "wait"}),
        ((Timers, "cron"), failing, campaign, {"defect"}),
        (
            (SimClock, "monotonic_ns"),
            monotonic_clock_that_jumps,
            campaign,
            {"expectation"},
        ),
    ],
)
def test_a_defect_is_found(
    monkeypatch: pytest.MonkeyPatch,
    place: tuple[type, str],
    mutant: Callable[..., Any],
    runs: Callable[[], Iterator[tuple[int, Scenario]]],
    kinds: set[str],
) -> None:
    assert all(Simulation(scenario, seed).run().succeeded for seed, scenario in list(runs())[:1])
    monkeypatch.setattr(*place, mutant)
    outcomes = (Simulation(scenario, seed).run() for seed, scenario in runs())
    violation = next((each.violations[0] for each in outcomes if not each.succeeded), None)
    assert violation is not None, "no check detected the defect"
    assert violation.kind in kinds, str(violation)


@pytest.mark.slow
def test_a_check_with_nothing_to_compare_is_not_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    """A WAIT that always replies 0 is no violation, but must not count as checked."""

    def waits() -> int:
        runs = list(campaign())[:12]
        return sum(Simulation(scenario, seed).run().checks_made["wait"] for seed, scenario in runs)

    assert waits() > 50
    monkeypatch.setattr(Replication, "on_getack", lambda replication: None)
    monkeypatch.setattr(Acks, "count_acked", lambda acks, offset: 0)
    assert waits() == 0
