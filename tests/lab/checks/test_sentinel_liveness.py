"""The time limits within which a group with Sentinels must recover.

The periodic check runs at ``TICK``, and then every second. With down-after 2 s and
failover-timeout 20 s, the bounds are 4.5 s (failover-time), 43.5 s (liveness) and 63.5 s
(agreement).
"""

from __future__ import annotations

from pyredis.sentinel.model.events import (
    GroupReset,
    MonitoringStarted,
    PrimarySwitched,
    ReplicaAdded,
    ReplicaPromoted,
)
from tests.lab.checks.sentinels import Deployment, everywhere
from tests.lab.checks.stubs import (
    DOWN,
    LOSSY,
    MS,
    NOW,
    PASSED,
    PAUSED,
    SKIPPED,
    UP,
    Changes,
    S,
    table,
)

TICK = NOW + S
LIMIT, LIVENESS, AGREEMENT = 4500 * MS, 43_500 * MS, 63_500 * MS
TILT = {"s.sentinel.shared.in_tilt": True}

# failover-time

SLOW = "failover-time: g has no new primary 4.500 s after a failed"


@table(
    ({}, PASSED),
    ({"spent_us": LIMIT + 1}, SLOW),
    ({"spent_us": LIMIT + 1, "has_timer": False}, SLOW),
    ({"spent_us": LIMIT + 3 * S, "t.group.settings.down_after_ms": 4000}, PASSED),
    ({"state": PAUSED}, PASSED),
    ({"state": UP, "has_timer": False}, SKIPPED),
    (LOSSY, SKIPPED),
    (everywhere("state", DOWN), SKIPPED),
    # The failure follows a check that found the group healthy, and nothing else happens.
    ({"failed_us": TICK}, PASSED),
    ({"failed_us": TICK - 1}, SKIPPED),
    ({"failed_us": TICK + S}, PASSED),
    ({"failed_us": TICK + S + 1}, SKIPPED),
    ({"b.fault_free_us": TICK, "s.last_command_us": TICK - 1, "a>b.blocked": True}, PASSED),
    ({"b.fault_free_us": TICK + 1}, SKIPPED),
    ({"s>b.fault_free_us": TICK + 1}, SKIPPED),
    ({"s.host.resolver.changed_us": TICK + 1}, SKIPPED),
    ({"s.last_command_us": TICK}, SKIPPED),
    ({"c.state": DOWN, "c.fault_free_us": TICK - 4 * S, "s>c.blocked": True}, PASSED),
    ({"c.state": DOWN, "c.fault_free_us": TICK - 4 * S + 1}, SKIPPED),
)
def test_failover_time(changes: Changes, expected: str) -> None:
    run = Deployment()
    run.world.run(TICK)
    case = run.apply(changes, failed_us=TICK + 1, state=DOWN, spent_us=LIMIT, has_timer=True)
    run.a.state, run.a.fault_free_us = case.state, case.failed_us
    promoted_us = case.failed_us + case.spent_us
    if case.has_timer:
        run.world.run(promoted_us - 1)
    run.world.now_us = promoted_us
    run.decide(run.s, ReplicaPromoted)
    run.world.run(promoted_us + S)
    assert run.result("failover-time") == expected


def fail_primary(run: Deployment, failed_us: int) -> None:
    run.world.run(failed_us - 1)
    run.a.state, run.a.fault_free_us = DOWN, failed_us


@table(
    ({}, SLOW),
    ({"u.state": DOWN}, SLOW),
    ({"u.state": DOWN, "t.state": DOWN}, SKIPPED),
    ({"u.state": DOWN, "t.group.settings.quorum": 3}, SKIPPED),
    ({"t.group.failover.is_active": True}, SKIPPED),
    ({"t.group.peers": ["one"]}, SKIPPED),
    ({"a.replies": {"PING": None}, "a.last_command_us": NOW}, SKIPPED),
    ({"b.config.replica_priority": 0}, SLOW),
    ({"b.config.replica_priority": 0, "t.group.replicas": ["b"]}, SKIPPED),
    (
        {"b.config.replica_priority": 0, "c.replication.link_up": False, "c.last_command_us": NOW},
        SKIPPED,
    ),
    # Only a fault of the scenario justifies TILT.
    (TILT, SLOW),
    (TILT | {"step": "kill s"}, SLOW),
    (TILT | {"step": "pause t"}, SLOW),
    ({"step": "pause s"}, SLOW),
    (TILT | {"step": "pause s"}, SKIPPED),
    (TILT | {"step": "s/me: DEBUG SLEEP 3"}, SKIPPED),
    (TILT | {"step": "clock s +5us", "failed_us": TICK + S}, SLOW),
)
def test_only_a_healthy_group_must_fail_over_in_time(changes: Changes, expected: str) -> None:
    run = Deployment()
    case = run.apply(changes, step="heal", failed_us=TICK + S - 1)
    run.add_step(0, case.step)
    fail_primary(run, case.failed_us)
    run.s.sentinel.shared.in_tilt = False
    run.world.run(case.failed_us + LIMIT - 1)
    assert not run.violations
    run.world.run(case.failed_us + LIMIT)
    assert run.result("failover-time") == expected


def test_a_second_failure_has_its_own_time() -> None:
    run = Deployment()
    fail_primary(run, TICK + 1)
    run.world.run(TICK + S)
    run.a.state = UP
    fail_primary(run, TICK + 2 * S + 1)
    run.world.run(TICK + 2 * S + LIMIT)
    assert not run.violations
    run.world.run(TICK + 10 * S)
    assert run.violations == [SLOW]


# liveness and agreement


def outage(problem: str, bound: str = "43.500") -> str:
    return f"liveness: g, {bound} s after the last fault: {problem}"


SECOND = {"c.engine.role": "master"}
TWO = "all Sentinels name a, but c is a primary too"
STRAY = {"c.replication.address": ("b", 6379)}
DISAGREED = (
    "agreement: g, 63.500 s after the last fault: "
    "a is the primary, but the ROLE of c is slave b 6379 connected 0"
)
DEMOTED = {"a.engine.role": "slave", "a.replication.address": ("b", 6379)}
NO_PRIORITY = {"b.config.replica_priority": 0, "c.config.replica_priority": 0}


@table(
    ({}, (1, 1)),
    ({"t.group.primary.host": "b"}, outage("s names a, t names b, u names a")),
    (DEMOTED, outage("all Sentinels name a, which accepts no writes: slave b 6379 sync 0")),
    (DEMOTED | NO_PRIORITY, (0, 0)),
    (NO_PRIORITY, (1, 1)),
    (SECOND, outage(TWO)),
    (STRAY, DISAGREED),
    ({"c.replication.link_up": False}, DISAGREED.replace("b 6379 connected", "a 6379 sync")),
    # The bounds
    (SECOND | {"b.fault_free_us": TICK - LIVENESS}, outage(TWO)),
    (SECOND | {"b.fault_free_us": TICK - LIVENESS + 1}, (0, 0)),
    (STRAY | {"b.fault_free_us": TICK - AGREEMENT}, DISAGREED),
    (STRAY | {"b.fault_free_us": TICK - AGREEMENT + 1}, (1, 0)),
    (SECOND | {"t.group.settings.down_after_ms": 3000}, outage(TWO, "44.500")),
    (SECOND | everywhere("group.settings.failover_timeout_ms", 9000), outage(TWO, "42.500")),
    # A majority of the Sentinels is enough.
    (SECOND | {"u.state": DOWN, "u.group.primary.host": "b"}, outage(TWO)),
    (SECOND | {"u.incarnation": 0, "u.sentinel": None}, outage(TWO)),
    (SECOND | {"u.sentinel.groups": {}}, outage(TWO)),
    (SECOND | {"u.state": DOWN, "t.fault_free_us": NOW}, (0, 0)),
    (SECOND | everywhere("fault_free_us", NOW), (0, 0)),
    (SECOND | everywhere("state", DOWN), (0, 0)),
    (SECOND | {"b.state": DOWN}, outage(TWO)),
    (SECOND | {"b.state": PAUSED}, (0, 0)),
)
def test_recovery(changes: Changes, expected: object) -> None:
    run = Deployment()
    run.apply(changes)
    run.world.run(TICK)
    made = run.checkers.checks_made
    assert ("\n".join(run.violations) or (made["liveness"], made["agreement"])) == expected


UNREACHED = outage("all Sentinels name a, which cannot be reached")
EMPTY = {"b.incarnation": 2, "b.link_down_s": -1}
ONLY_B = {"c.config.replica_priority": 0}
ALL_DEAD = EMPTY | {"c.state": DOWN}
GONE = ONLY_B | everywhere("group.primary.host", "gone")
GONE["t.group.settings.failover_timeout_ms"] = 180_000  # so that agreement is not due


@table(
    ({}, UNREACHED),
    ({"a.fault_free_us": TICK - LIVENESS}, UNREACHED),
    ({"a.fault_free_us": TICK - LIVENESS + 1}, SKIPPED),
    (NO_PRIORITY, SKIPPED),
    ({"b.state": DOWN, "c.state": DOWN}, SKIPPED),
    (
        NO_PRIORITY
        | {"b.engine.role": "master", "t.group.primary.host": "b", "t.group.config_epoch": 1},
        outage("s names a, t names b, u names a"),
    ),
    # A replica may have lost its link up to 8 x down-after before the Sentinels did.
    ({"b.link_down_s": 67}, UNREACHED),
    (ONLY_B | {"b.link_down_s": 66}, UNREACHED),
    (ONLY_B | {"b.link_down_s": 66, "a.fault_free_us": 50 * S + 1}, SKIPPED),
    (ONLY_B | {"b.link_down_s": 66, "events": {"s": GroupReset}}, UNREACHED),
    *(
        (ONLY_B | {"b.link_down_s": 66, "events": dict.fromkeys("stu", kind)}, expected)
        for kind, expected in (
            (GroupReset, SKIPPED),
            (PrimarySwitched, SKIPPED),
            (ReplicaAdded, UNREACHED),
        )
    ),
    (ONLY_B | {"b.link_down_s": 100, "a.fault_free_us": S}, UNREACHED),
    (ONLY_B | {"b.link_down_s": 67, "b.engine.role": "master"}, UNREACHED),
    (ALL_DEAD | {"b.link_down_s": 100}, SKIPPED),
    (GONE | {"b.link_down_s": 58}, UNREACHED.replace("name a", "name gone:6379")),
    (GONE | {"b.link_down_s": 59}, SKIPPED),
    # An empty replica is promoted whatever has become of the others.
    (EMPTY, UNREACHED),
    (EMPTY | {"c.link_down_s": 67}, SKIPPED),
    (EMPTY | ONLY_B | {"a.fault_free_us": S}, SKIPPED),
    (EMPTY | ONLY_B | {"b.incarnation": 1}, UNREACHED),
    (EMPTY | ONLY_B | {"has_data": True}, UNREACHED),
    (EMPTY | ONLY_B | {"b.link_down_s": 0}, UNREACHED),
    (ALL_DEAD, UNREACHED),
    (ALL_DEAD | {"c.host.powered": False}, UNREACHED),
)
def test_a_primary_that_went_down_at_50_s_must_be_replaced(changes: Changes, expected: str) -> None:
    run = Deployment()
    run.a.state, run.a.fault_free_us = DOWN, 50 * S
    case = run.apply(changes, events={}, has_data=False)
    if case.has_data:
        run.b.hold(0)
    for name, kind in case.events.items():
        run.decide(run.servers[name], kind)
    run.world.run(TICK)
    assert run.result("liveness") == expected


@table(
    ({}, outage(TWO)),
    ({"event": GroupReset}, PASSED),
    ({"event": MonitoringStarted}, outage(TWO)),
    ({"event": MonitoringStarted} | everywhere("last_command_us", 0), outage(TWO)),
    ({"event": MonitoringStarted} | everywhere("last_command_us", 1), "checks made: 2"),
    (everywhere("last_command_us", 1), outage(TWO)),
    ({"c.host.address": "10.9.9.9"}, PASSED),
)
def test_a_forgotten_server_still_belongs_to_the_group(changes: Changes, expected: str) -> None:
    run = Deployment()
    run.world.run(TICK)
    case = run.apply(SECOND | everywhere("group.replicas", ["b"]) | changes, event=ReplicaAdded)
    for node in run.sentinels:
        run.decide(node, case.event)
    run.world.run(TICK + S)
    assert run.result("liveness") == expected


RECENT = {"b.fault_free_us": NOW}
IN_TILT = {"has_tilt": True}


@table(
    ({"calls": 2}, PASSED),
    (RECENT, PASSED),
    (RECENT | SECOND, SKIPPED),
    (RECENT | {"calls": 0}, SKIPPED),
    (everywhere("state", DOWN), SKIPPED),
    # The bound begins a second after the last check that saw TILT.
    (IN_TILT | {"calls": 0}, SKIPPED),
    (IN_TILT | {"calls": 2}, PASSED),
    (IN_TILT | SECOND | {"end_us": TICK + S + LIVENESS - 1}, SKIPPED),
    (IN_TILT | SECOND | {"end_us": TICK + S + LIVENESS}, outage(TWO)),
)
def test_an_early_recovery_counts_at_the_end(changes: Changes, expected: str) -> None:
    run = Deployment()
    case = run.apply(changes, calls=1, has_tilt=False, end_us=TICK)
    run.add_step(0, "pause s")
    run.s.sentinel.shared.in_tilt = case.has_tilt
    run.world.run(TICK)
    run.world.now_us = case.end_us
    for _ in range(case.calls):
        run.checks.finish(complete=True)
    assert run.result("liveness") == expected


@table(
    ({"b.fault_free_us": NOW - S}, ""),
    ({"b.fault_free_us": NOW - S + 1}, "the last fault is too recent"),
    ({"t.group.failover.is_active": True}, "a failover of g is in progress"),
    (SECOND, TWO),
    (SECOND | {"b.state": PAUSED}, ""),
    ({"c.history.offset": 1}, "the offsets in g differ"),
)
def test_unsettled(changes: Changes, expected: str) -> None:
    run = Deployment()
    run.apply(changes)
    assert run.checks.unsettled() == expected


def test_unsettled_is_computed_once_between_periodic_checks() -> None:
    run = Deployment()
    assert not run.checks.unsettled()
    run.c.history.offset = 1
    assert not run.checks.unsettled()
    run.world.run(TICK)
    assert run.checks.unsettled()
