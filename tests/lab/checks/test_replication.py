"""Plain replication: how a promotion is explained, and when a group has recovered."""

from __future__ import annotations

from pyredis.lab.checks.failover_model import ElectionRecord, FailoverModel
from pyredis.lab.checks.recovery import ReplicationChecks
from tests.lab.checks.stubs import DOWN, NOW, PAUSED, Changes, Run, S, command, table

OTHERS = {"c": NOW}
PROMOTE = command("b", NOW, "REPLICAOF NO ONE")
FAILOVER = command("a", 50 * S, "FAILOVER")
RECENT = command("a", NOW - S, "FAILOVER")
FORCE = command("a", NOW - S, "FAILOVER TO B 6379 FORCE")
ABORT = command("a", NOW - S, "FAILOVER ABORT")
UNREQUESTED = ElectionRecord(OTHERS, is_handover=True, suspect=("a", NOW))
REQUESTED = ElectionRecord(OTHERS, FAILOVER, is_handover=True)


def group() -> Run:
    run = Run()
    run.b.follow(run.a)
    run.c.follow(run.a)
    return run


@table(
    ({}, UNREQUESTED),
    ({"c.state": PAUSED}, UNREQUESTED._replace(candidates={})),
    ({"old": None}, ElectionRecord(OTHERS)),
    ({"commands": [PROMOTE]}, ElectionRecord(OTHERS, PROMOTE, is_named=True)),
    ({"commands": [PROMOTE._replace(time_us=NOW - 1)]}, UNREQUESTED),
    ({"commands": [PROMOTE._replace(node="c")]}, UNREQUESTED),
    ({"commands": [command("b", NOW, "REPLICAOF A 6379")]}, UNREQUESTED),
    ({"commands": [RECENT]}, ElectionRecord(OTHERS, RECENT, is_handover=True)),
    ({"commands": [RECENT._replace(time_us=NOW - S - 1)]}, UNREQUESTED),
    ({"commands": [RECENT], "since_us": NOW - S + 1}, UNREQUESTED),
    ({"commands": [FORCE]}, ElectionRecord(OTHERS, FORCE, is_named=True)),
    ({"commands": [FAILOVER, ABORT]}, ElectionRecord(OTHERS, ABORT, is_named=True)),
    ({"commands": [ABORT, RECENT]}, ElectionRecord(OTHERS, RECENT, is_handover=True)),
    # An old FAILOVER counts for as long as its request may be under way.
    ({"commands": [FAILOVER]}, UNREQUESTED),
    ({"commands": [FAILOVER], "a.engine.role": "slave", "a.state": DOWN}, REQUESTED),
    ({"commands": [FAILOVER], "a.replication.failover.active": True}, REQUESTED),
    ({"commands": [FAILOVER], "a>b.late_us": NOW - S}, REQUESTED),
    ({"commands": [FAILOVER], "b.fault_free_us": NOW - S}, REQUESTED),
    ({"commands": [FAILOVER], "b.last_command_us": NOW - S}, REQUESTED),
    (
        {"commands": [FAILOVER], "a.engine.role": "slave"},
        REQUESTED._replace(candidates={"a": NOW, "c": NOW}),
    ),
)
def test_promotion_of_b(changes: Changes, expected: ElectionRecord) -> None:
    run = group()
    run.b.promote()
    case = run.apply(changes, commands=[], old=run.a, since_us=0)
    model = FailoverModel(run)
    model.commands += case.commands
    assert model.election(run.b, case.old, case.since_us) == expected


@table(({"ended_us": NOW - S}, REQUESTED), ({"ended_us": NOW - S - 1}, UNREQUESTED))
def test_a_failover_counts_for_a_second_after_its_end(changes: Changes, expected: object) -> None:
    run = group()
    run.b.promote()
    case = run.apply(changes, ended_us=0)
    model = FailoverModel(run)
    model.commands.append(FAILOVER)
    for run.world.now_us, is_active in ((50 * S, True), (case.ended_us, False), (NOW, False)):
        run.a.replication.failover.active = is_active
        model.on_batch(run.a)
    assert model.election(run.b, run.a, 0) == expected


def test_last_command() -> None:
    model = FailoverModel(Run())
    model.commands += [FAILOVER, ABORT, PROMOTE]
    assert model.last_command(None, 0) == PROMOTE
    assert model.last_command(None, NOW - S, "FAILOVER") == ABORT
    assert model.last_command(None, NOW - S + 1, "FAILOVER") is None
    assert model.last_command("b", 0, "FAILOVER") is None


def test_plain_replication_moves_no_keys_and_elects_nobody() -> None:
    run = group()
    model = FailoverModel(run)
    assert (model.is_automatic, model.moves_keys) == (False, False)
    assert model.serves(run.a, run.w)
    assert model.has_keys_on_one_node(run.w)
    assert model.migration_verdict(run.w, run.a) is None
    assert model.reelection(run.a, 0) is None


NO_LINK = {"c.replication.link_up": False}


@table(
    ({}, ""),
    ({"a.replication.failover.active": True}, "a still pauses writes"),
    ({"b.engine.pause.pauses_writes": True}, "b still pauses writes"),
    (NO_LINK, "c has no link to its primary"),
    ({"c.history.offset": 1}, "c has not caught up with a"),
    ({"c.history.replid": "other"}, "c has not caught up with a"),
    ({"c.history.offset": 1, "c.replication.address": ("b", 6379)}, "c has not caught up with a"),
    (NO_LINK | {"c.state": DOWN}, ""),
    (NO_LINK | {"a.state": DOWN}, ""),
    (NO_LINK | {"a.state": PAUSED}, "c has no link to its primary"),
    (NO_LINK | {"c.replication.address": ("nowhere", 6379)}, ""),
    (NO_LINK | {"a.replication.address": ("c", 6379)}, ""),
)
def test_recovery(changes: Changes, expected: str) -> None:
    run = group()
    run.apply(changes)
    assert ReplicationChecks(run).unsettled() == expected
