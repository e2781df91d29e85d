"""The logic of the comparison under sustained load: its loads, figures and verdicts."""

import math
from typing import Any

import pytest

from bench.cpu.load import ErrorReply
from compat.environments import new_server
from compat.sustained import __main__ as command_line
from compat.sustained.bystander import Bystander
from compat.sustained.load import DEPLOYMENTS, Load, Traffic, draw, writes
from compat.sustained.run import Side, traffic_figures
from compat.sustained.verdict import (
    Figure,
    Figures,
    Sample,
    Waits,
    backlog_s,
    expiry_figures,
    growth,
    memory_figures,
    replica_figures,
    wait_figures,
)
from pyredis import local

SECONDS = range(21)
LAST_QUARTER = SECONDS[15:]


def samples(during: range, *, lag: int = 0, **fields: Any) -> list[Sample]:
    """Return a steady run of 1,000 bytes a second, which has other values during some seconds."""
    run = [Sample(at, (50, 50), offset=1000 * at, replica_offset=1000 * at) for at in SECONDS]
    for at in during:
        run[at] = run[at]._replace(replica_offset=1000 * at - lag, **fields)
    return run


def excesses(run: list[Sample], *, attaches: bool = False) -> list[str]:
    figures = (
        memory_figures(run, buffers_mb=5)
        | expiry_figures(run, keys_per_s=1000)
        | replica_figures(run, attaches=attaches)
    )
    return [name for name, figure in figures.items() if figure.is_excessive]


@pytest.mark.parametrize(
    ("name", "during", "field", "highest", "too_high"),
    [
        ("growth of the primary, MB", LAST_QUARTER, "memory_mb", (65, 50), (65.1, 50)),
        ("growth of the replica, MB", LAST_QUARTER, "memory_mb", (50, 65), (50, 65.1)),
        ("peak of the primary, MB", range(1), "memory_mb", (1500, 50), (1501, 50)),
        ("peak of the replica, MB", range(1), "memory_mb", (50, 1500), (50, 1501)),
        ("expired keys held, s", LAST_QUARTER, "volatile_keys", 1100, 1101),
        ("lag of the replica, s", LAST_QUARTER, "lag", 500, 501),
        ("full syncs", LAST_QUARTER, "full_syncs", 0, 1),
        ("failovers", SECONDS, "is_promoted", False, True),
        ("failovers", range(3, 5), "is_promoted", False, True),
    ],
)
def test_each_limit(name: str, during: range, field: str, highest: Any, too_high: Any) -> None:
    assert excesses(samples(during, **{field: highest})) == []
    assert excesses(samples(during, **{field: too_high})) == [name]


def test_a_replica_attaches_with_one_sync_in_ten_seconds() -> None:
    assert excesses(samples(SECONDS, full_syncs=1), attaches=True) == []
    assert excesses(samples(SECONDS, full_syncs=2), attaches=True) == ["full syncs"]
    assert excesses(samples(range(10), is_linked=False, memory_mb=(50, 1)), attaches=True) == []
    for during in (range(11), SECONDS):
        assert excesses(samples(during, is_linked=False), attaches=True) == ["time to attach, s"]


@pytest.mark.parametrize("stall", [range(6, 8), range(19, 21)])
def test_a_short_stall_does_not_count(stall: range) -> None:
    assert excesses(samples(stall, lag=5000, volatile_keys=9000, memory_mb=(500, 500))) == []


def test_growth_must_go_on_after_the_first_quarter() -> None:
    assert growth([40 + 2 * at for at in SECONDS], 0).is_excessive
    assert not growth([40 + 50 * min(at, 5) for at in SECONDS], 0).is_excessive


def test_a_queue_without_arrivals_does_not_pass() -> None:
    assert backlog_s([0, 0, 0, 0], 0) == math.inf


@pytest.mark.parametrize(
    ("ours", "theirs", "options", "status"),
    [
        (5, 5, [], 0),
        (6, 5, [], 1),
        (6, 6, [], 0),
        (12, 6, [], 0),
        (13, 6, [], 1),
        (5, 6, [], 0),
        (5, 6, ["--no-redis"], 0),
        (6, 6, ["--no-redis"], 1),
        (None, 5, [], 1),
        (5, None, [], 1),
    ],
)
def test_exit_status(
    monkeypatch: pytest.MonkeyPatch,
    ours: int | None,
    theirs: int | None,
    options: list[str],
    status: int,
) -> None:
    def case(side: Side) -> Figures:
        value = ours if side.server == local.PYREDIS else theirs
        if value is None:
            raise local.StartError
        return {"figure": Figure(value, limit=5)}

    monkeypatch.setattr(command_line, "cases", lambda seed: {"case": case})
    monkeypatch.setattr(command_line, "redis_server", lambda: "redis-server")
    assert command_line.main(options) == status


@pytest.mark.parametrize(("figure", "status"), [("full syncs", 0), ("failovers", 1)])
def test_an_expected_failure_covers_only_its_figures(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], figure: str, status: int
) -> None:
    cases = {"full-sync": lambda side: {figure: Figure(2, limit=1)}}
    monkeypatch.setattr(command_line, "cases", lambda seed: cases)
    assert command_line.main(["--no-redis"]) == status
    assert "0 of 1 cases pass" in capsys.readouterr().out


def test_each_seed_has_all_deployments_and_kinds_of_writes() -> None:
    clients = set()
    for seed in range(20):
        loads = draw(seed)
        assert loads == draw(seed)
        assert tuple(loads) == DEPLOYMENTS
        kinds = {load.description.split()[0] for load in loads.values()}
        assert kinds == {"set", "script", "ttl", "unlink"}
        clients |= {load.clients for load in loads.values()}
    assert (min(clients), max(clients)) == (1, 600)


def test_clients_take_the_other_sides_pace_and_report_failures() -> None:
    load = writes("set", 10, clients=2, depth=3)
    side = Side(local.PYREDIS, local.PYREDIS_SENTINEL, pace={load.description: 100})
    with new_server(side.server) as server:
        with pytest.raises(ErrorReply), Traffic(server.target, Load("", [("NONSENSE",)])) as wrong:
            local.wait_until(lambda: wrong.given_up)
        with side.traffic(server, load) as traffic:
            local.wait_until(lambda: traffic.answered)
            assert traffic.load.rate == 100
            assert not traffic_figures(traffic)["clients that gave up"].is_excessive
            server.kill()
            local.wait_until(lambda: traffic.given_up)
            assert traffic_figures(traffic)["clients that gave up"].is_excessive


@pytest.mark.parametrize(
    ("waits", "excessive"),
    [(Waits(1.5, 2.5), []), (Waits(1.51, 2.5), ["PING"]), (Waits(1.5, 2.51), ["BLPOP"])],
)
def test_a_ping_may_wait_for_one_turn_and_a_timeout_for_two(
    waits: Waits, excessive: list[str]
) -> None:
    names = [name for name, each in wait_figures(waits, turn_s=1).items() if each.is_excessive]
    assert [word for word in ("PING", "BLPOP") if word in " ".join(names)] == excessive


@pytest.mark.slow
def test_a_bystander_notices_a_server_that_does_not_answer() -> None:
    with new_server(local.PYREDIS) as server, Bystander(server.target) as bystander:
        with server.connect() as client:
            client.pipeline([("CLIENT", "PAUSE", 2000, "ALL"), ("PING",)])
        waits = bystander.finish()
    assert min(waits) > 0.5
