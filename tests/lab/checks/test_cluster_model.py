"""How a cluster's promotions and slot migrations are explained to the checker of lost writes."""

from __future__ import annotations

from typing import Any

from pyredis.cluster.model import events
from pyredis.cluster.model.events import FailoverMode
from pyredis.lab.checks.failover_model import ElectionRecord
from pyredis.lab.cluster.failover_model import ClusterFailoverModel
from tests.lab.checks.clusters import SLOT, Cluster
from tests.lab.checks.stubs import (
    DOWN,
    MS,
    NOW,
    PAUSED,
    UP,
    Changes,
    S,
    Stub,
    command,
    event,
    table,
)

FAILED = 95 * S
ELECTED = ElectionRecord({"e": NOW}, suspect=("a", 89 * S))
NO_CHOICE = ELECTED._replace(candidates={})
RESET = command("d", NOW, "CLUSTER RESET")
PLANNED = command("d", 98 * S, "CLUSTER FAILOVER")
FORCE = command("d", 98 * S, "CLUSTER FAILOVER FORCE")
SHUTDOWN = command("a", 98 * S, "SHUTDOWN")
ENABLE = command("a", S, "CONFIG SET AUTO-FAILOVER-ON-SHUTDOWN YES")
CAUGHT_UP = {"d.decisions": [(99 * S, event(events.ManualFailoverCaughtUp))]}
TIMED_OUT = NOW, event(events.ManualFailoverTimedOut)
ASKED = [(FAILED, event(events.ElectionStarted))]
RUNNING = {"a.state": UP}


def started(mode: FailoverMode) -> Changes:
    return {"d.decisions": [(98 * S, event(events.ManualFailoverStarted, mode=mode))]}


def handover(order: Any) -> ElectionRecord:
    return ElectionRecord({}, order, is_handover=True)


@table(
    ({}, ELECTED),
    ({"old": None}, ElectionRecord({})),
    ({"a.me.shard_id": "new"}, ELECTED._replace(suspect=("a", 0))),
    ({"commands": [RESET]}, ElectionRecord({}, RESET, is_named=True, is_detached=True)),
    # Manual failovers
    (CAUGHT_UP | {"commands": [PLANNED]}, handover(PLANNED)),
    (CAUGHT_UP | {"since_us": 99 * S}, handover(None)),
    (CAUGHT_UP | {"since_us": 99 * S + 1}, ELECTED),
    ({"d.decisions": [*CAUGHT_UP["d.decisions"], TIMED_OUT]}, ELECTED),
    (started(FailoverMode.DEFAULT) | {"commands": [PLANNED]}, ELECTED),
    (started(FailoverMode.FORCE) | {"commands": [PLANNED]}, handover(PLANNED)),
    (
        started(FailoverMode.FORCE) | {"commands": [FORCE]},
        ElectionRecord({"e": NOW}, FORCE, is_named=True),
    ),
    (
        started(FailoverMode.TAKEOVER) | {"commands": [FORCE._replace(time_us=S)]},
        ElectionRecord({"e": NOW}),
    ),
    (CAUGHT_UP | {"commands": [SHUTDOWN]}, handover(None)),
    (CAUGHT_UP | {"commands": [ENABLE]}, handover(None)),
    (CAUGHT_UP | {"commands": [ENABLE, SHUTDOWN]}, handover(SHUTDOWN)),
    (CAUGHT_UP | {"commands": [ENABLE, SHUTDOWN], "old": None}, handover(None)),
    (CAUGHT_UP | {"commands": [ENABLE._replace(node="b"), SHUTDOWN]}, handover(None)),
    (
        CAUGHT_UP
        | {"commands": [SHUTDOWN], "scenario.lines": {"a": ["auto-failover-on-shutdown yes"]}},
        handover(SHUTDOWN),
    ),
    (
        CAUGHT_UP | {"commands": [command("a", S, "SHUTDOWN FAILOVER")]},
        handover(command("a", S, "SHUTDOWN FAILOVER")),
    ),
    # e could have taken over if it and the voters have been healthy since a failed.
    ({"e.config.cluster_replica_no_failover": True}, NO_CHOICE),
    ({"e.me.shard_id": "B"}, NO_CHOICE),
    ({"e>b.late_us": FAILED - 1, "b.fault_free_us": FAILED - 1, "e>a.blocked": True}, ELECTED),
    ({"e>b.late_us": FAILED}, NO_CHOICE),
    ({"e>d.late_us": FAILED}, NO_CHOICE),
    ({"b.fault_free_us": FAILED}, NO_CHOICE),
    ({"b.fault_free_us": FAILED, "b.me.slots": 0}, ELECTED),
    ({"b.state": PAUSED}, NO_CHOICE),
    ({"b.state": DOWN, "b.fault_free_us": FAILED}, ELECTED),
    ({"b.state": DOWN, "b.fault_free_us": FAILED + 1}, NO_CHOICE),
    ({"b.state": DOWN, "b.incarnation": 0, "b.cluster": None}, ELECTED),
    ({"b.decisions": ASKED}, NO_CHOICE),
    ({"b.decisions": [(FAILED - 1, ASKED[0][1]), TIMED_OUT], "e.decisions": ASKED}, ELECTED),
    # A running primary was lost two node timeouts ago.
    (RUNNING | {"a>e.blocked": True}, ELECTED._replace(candidates={"e": 96 * S})),
    (RUNNING | {"a.engine.role": "slave"}, ELECTED._replace(candidates={"e": 96 * S})),
    (RUNNING | {"e.fault_free_us": 96 * S}, NO_CHOICE),
)
def test_promotion_of_d(changes: Changes, expected: ElectionRecord) -> None:
    run = Cluster()
    run.a.state, run.a.fault_free_us = DOWN, FAILED
    case = run.apply(changes, commands=[], old=run.a, since_us=0)
    model = ClusterFailoverModel(run)
    model.commands += case.commands
    run.d.promote()
    found = model.election(run.d, case.old, case.since_us)
    assert found == expected
    assert model.is_automatic
    assert model.moves_keys


# Slot migrations

MIGRATING = {"a.cluster.migrating": {SLOT: Stub(id="B")}}
IMPORTING = {"b.cluster.importing": {SLOT: "A"}}


def prepared(changes: Changes, **options: Any) -> tuple[Cluster, ClusterFailoverModel, Any]:
    """The option ``holders`` names the nodes that have the client's key."""
    run = Cluster()
    case = run.apply(changes, holders="a", **options)
    for name in case.holders:
        run.nodes[name].hold(0)
    return run, ClusterFailoverModel(run), case


@table(
    ({}, ("a", True)),
    ({"holders": ""}, ("a", True)),
    ({"holders": "ad"}, ("a", True)),
    ({"holders": "b"}, ("a", False)),
    (MIGRATING, ("a", False)),
    (IMPORTING, ("a", False)),
    (MIGRATING | IMPORTING | {"holders": "b"}, ("b", False)),
    ({"b.me.slots": 2 << SLOT, "c.cluster.importing": {1: "B"}}, ("a", True)),
    ({"holders": "b", "b.incarnation": 0}, ("a", True)),
    # A primary that is down counts until its shard has another.
    (MIGRATING | {"a.state": DOWN}, ("a", False)),
    (MIGRATING | {"a.state": DOWN, "d.engine.role": "master"}, ("a", True)),
    (MIGRATING | {"a.state": DOWN, "d.engine.role": "master", "d.state": DOWN}, ("a", False)),
    (MIGRATING | {"d.engine.role": "master"}, ("a", False)),
)
def test_who_serves_a_key_and_whether_one_node_has_all(changes: Changes, expected: Any) -> None:
    run, model, _ = prepared(changes)
    serving = "".join(name for name in "abc" if model.serves(run.nodes[name], run.w))
    assert (serving, model.has_keys_on_one_node(run.w)) == expected


def excuse(model: ClusterFailoverModel, deleter: Any = None, is_sent: bool = False) -> str | None:
    verdict = model.migration_verdict(model.run.clients["w"], deleter, is_sent=is_sent)
    return verdict and f"{verdict.cause.value}: {verdict.why}"


def interrupted(what: str) -> str:
    return f"interrupted-move: {what} at 100.000 s, during the migration of slot {SLOT}"


PROMOTED = {"new": "d", "d.engine.role": "master", "a.state": DOWN}


@table(
    ({}, None),
    (MIGRATING, interrupted("a was restarted")),
    (IMPORTING, interrupted("a was restarted")),
    (MIGRATING | {"new": "c", "old": "c"}, None),
    (MIGRATING | PROMOTED, interrupted("d was promoted")),
    (PROMOTED, None),
    (IMPORTING | {"new": "b", "old": "c"}, interrupted("b was promoted")),
)
def test_a_new_tenure_interrupts_a_move(changes: Changes, expected: str | None) -> None:
    run, model, case = prepared(changes, new="a", old="a")
    model.on_new_primary(run.nodes[case.new], run.nodes[case.old])
    assert excuse(model) == expected


@table((IMPORTING, interrupted("b was restarted")), (MIGRATING, None))
def test_a_restart_that_forgets_a_move_is_excused_once(changes: Changes, expected: Any) -> None:
    run, model, _ = prepared(changes)
    model.on_end(run.b)
    run.a.cluster.migrating = run.b.cluster.importing = {}
    model.on_new_primary(run.b, run.b)
    assert excuse(model) == expected
    run.world.run(NOW + 200 * MS - 1)
    assert excuse(model) == expected
    run.world.run(NOW + 200 * MS)
    model.on_new_primary(run.b, run.b)
    assert excuse(model) is None
    assert model.has_keys_on_one_node(run.w) is (expected is None)


@table((MIGRATING, True), ({"holders": "", "a.me.slots": 0}, True), ({}, False))
def test_the_first_excuse_lasts_until_the_slot_has_settled(
    changes: Changes, expected: bool
) -> None:
    run, model, _ = prepared(changes)
    run.b.cluster.importing = {SLOT: "A"}
    model.on_new_primary(run.b, run.b)
    model.on_new_primary(run.b, run.c)
    run.b.cluster.importing = {}
    run.world.run(NOW + S)
    assert excuse(model) == (interrupted("b was restarted") if expected else None)
    run.a.cluster.migrating, run.a.me.slots = {}, 1 << SLOT
    run.world.run(NOW + S + 200 * MS)
    assert excuse(model) is None


@table(
    ({}, True),
    ({"holders": ""}, False),
    ({"holders": "", "deleter": "b"}, True),
    ({"holders": "", "is_sent": True}, False),
    (MIGRATING | {"holders": ""}, False),
    (MIGRATING | {"holders": "", "is_sent": True}, True),
)
def test_an_owner_deletes_only_what_it_has_sent(changes: Changes, expected: bool) -> None:
    run, model, case = prepared(IMPORTING | changes, deleter="a", is_sent=False)
    model.on_new_primary(run.b, run.b)
    assert bool(excuse(model, run.nodes[case.deleter], case.is_sent)) is expected


@table(
    ({}, True),
    ({"line": f"CLUSTER SETSLOT {SLOT} STABLE"}, True),
    ({"line": "CLUSTER ADDSLOTS 1"}, True),
    ({"line": "CLUSTER BUMPEPOCH"}, True),
    ({"line": "CLUSTER SETSLOT 1 NODE B"}, False),
    ({"line": f"CLUSTER SETSLOT {SLOT} IMPORTING A"}, False),
    ({"line": "CLUSTER SAVECONFIG BUMPEPOCH"}, False),
    ({"line": "GET BUMPEPOCH"}, False),
    ({"b.me.slots": 1}, False),
    ({"holders": "b"}, False),
    ({"b.cluster.migrating": {SLOT: "A"}}, True),
    ({"b.cluster.migrating": {SLOT: "A"}, "a.me.slots": 0}, False),
    ({"a.me.slots": 0}, True),
)
def test_an_operator_assigns_a_slot_without_its_keys(changes: Changes, expected: bool) -> None:
    line = f"CLUSTER SETSLOT {SLOT} NODE B"
    _, model, case = prepared({"b.me.slots": 1 << SLOT} | changes, line=line)
    model.on_command(command("b", NOW, case.line))
    why = f"b received {case.line} at 100.000 s, while another node had keys of slot {SLOT}"
    assert excuse(model) == (f"ordered: {why}" if expected else None)
