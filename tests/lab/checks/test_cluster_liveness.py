"""The time limits within which a cluster must recover, and what is exempt from them."""

from __future__ import annotations

from typing import Any

from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.lab.checks.fault_timeline import FaultTimeline
from pyredis.lab.cluster.liveness import ClusterLiveness, bounds_ms
from tests.lab.checks.clusters import SLOT, SLOTS, Cluster, agreed
from tests.lab.checks.stubs import DOWN, MS, NOW, PASSED, SKIPPED, UP, Changes, S, Stub, table

BOUNDS_MS = {"one-owner": 6600, "served": 10_600, "agreement": 15_600}  # with the slack
ELECTION_MS, PAUSE_MS = 23_000, 5000


def check_at(run: Cluster, *times_us: int) -> None:
    for run.world.now_us in times_us:
        run.liveness.check()


def send(run: Cluster, line: str) -> None:
    name, *argv = line.split()
    run.nodes[name].on_command(run.nodes[name], [word.encode() for word in argv])


def assert_verdict(run: Cluster, expected: Any, since_us: int = NOW) -> None:
    """Assert that the check (kind, problem, extra time in ms) fails right after its bound."""
    if expected is None:
        check_at(run, since_us + 1000 * S)
        assert not run.violations
        return
    kind, problem, *extra_ms = expected
    bound_ms = BOUNDS_MS[kind] + sum(extra_ms)
    check_at(run, since_us + bound_ms * MS)
    assert not run.violations
    check_at(run, since_us + bound_ms * MS + 1)
    bound = f"{bound_ms / 1000:.3f} s"
    assert run.violations == [
        f"{kind}: for {bound} without a fault (the bound is {bound}): {problem}"
    ]


def judge(changes: Changes, expected: Any) -> None:
    """Send the ``commands``, make the other changes, and wait for the verdict."""
    run = Cluster()
    run.apply({name: value for name, value in changes.items() if name.endswith("ha_extensions")})
    for line in changes.get("commands", []):
        send(run, line)
    run.apply(changes, commands=[])
    check_at(run, NOW)
    assert_verdict(run, expected)


@table(
    ({"timeout_ms": 100}, ((1250, 3350, 8350), 8350)),
    ({"timeout_ms": 3000}, ((8500, 14_500, 19_500), 34_500)),
    ({"timeout_ms": 8000}, ((22_000, 35_000, 40_000), 92_000)),
)
def test_bounds_and_what_an_election_adds(changes: Changes, expected: Any) -> None:
    config = Cluster().a.config
    config.cluster_node_timeout = changes["timeout_ms"]
    plain, elected = bounds_ms(config), bounds_ms(config, needs_election=True)
    assert tuple(plain.values()) == expected[0]
    assert {elected[kind] - plain[kind] for kind in plain} == {expected[1]}


def unclaimed(slots: object, *extra_ms: int) -> tuple[Any, ...]:
    return "one-owner", f"no node claims the slots {slots}", *extra_ms


ASK = {"a.cluster.migrating": {SLOT: Stub(id="B")}}
IMPORT = f"b CLUSTER SETSLOT {SLOT} IMPORTING A"
CIRCLE = "one-owner", f"slot {SLOT}: a replies ASK, b replies MOVED"
PAUSING = {"b.engine.pause.pauses_writes": True}
STRANGER = KnownNode("stranger")


@table(
    ({}, None),
    ({"b.me.slots": 0b11}, unclaimed("2-3")),
    (PAUSING | {"b.me.slots": 0b11}, unclaimed("2-3")),
    ({"b.me.slots": 0b11, "d.me.slots": 0b1100}, unclaimed("2-3")),
    ({"b.me.slots": 0b11, "c.config.cluster_node_timeout": 4000}, unclaimed("2-3", 5000)),
    ({"d.sees.b.slots": 0b111}, ("one-owner", "b and d disagree about slots 3")),
    ({"d.cluster.nodes": {}}, ("one-owner", f"a and d disagree about slots {SLOT}")),
    (ASK, None),
    (ASK | {"commands": [IMPORT]}, CIRCLE),
    (ASK | {"commands": [IMPORT, f"b CLUSTER SETSLOT {SLOT} NODE"]}, CIRCLE),
    (ASK | {"commands": [f"b cluster setslot {SLOT} importing"]}, CIRCLE),
    (ASK | {"commands": [IMPORT], "b.cluster.importing": {SLOT: "A"}}, None),
    (ASK | {"commands": [IMPORT], "b.incarnation": 2}, None),
    (ASK | {"commands": [IMPORT, f"b CLUSTER SETSLOT {SLOT} STABLE"]}, None),
    (ASK | {"commands": [f"b CLUSTER SETSLOT {SLOT} MIGRATING A"]}, None),
    (ASK | {"commands": [IMPORT.replace("SETSLOT", "OTHER")]}, None),
    ({"a.cluster.migrating": {SLOT: STRANGER}}, None),
    ({"commands": ["b CLUSTER", "b CLUSTER SETSLOT 1", "b CLUSTER SETSLOT x STABLE"]}, None),
    ({"d.cluster.is_ok": False}, ("served", "d is not in the state ok")),
    (PAUSING, ("served", "b pauses writes", PAUSE_MS)),
    ({"d.engine.pause.pauses_writes": True}, None),
    ({"b.me.config_epoch": 1}, ("agreement", "two primaries have the same config epoch")),
    ({"d.me.config_epoch": 1}, None),
    ({"d.replication.link_up": False}, ("agreement", "d is not connected to its primary")),
    ({"b.sees.d.health": Health.PFAIL}, ("agreement", "b does not know or does not reach d")),
    ({"b.sees.d.primary": None}, ("agreement", "b is wrong about the role of d")),
    ({"b.sees.c.is_replica": True}, ("agreement", "b is wrong about the role of c")),
    ({"d.me.primary": STRANGER, "d.replication.link_up": False}, None),
    ({"d.me.primary": None}, None),
)
def test_each_problem_may_last_for_its_bound(changes: Changes, expected: Any) -> None:
    judge(changes, expected)


NO_B = {"b.me.slots": 0}
NO_KEEP_KEYS = {"b.config.ha_extensions": ("fast-detection",)}
NOT_OK = {"d.cluster.is_ok": False}
PARTIAL = {"d.config.cluster_require_full_coverage": False}
RESET_B = {"b.knows_others": False}
ERASED = {"a.knows_others": False, "a.me.id": "new", "e.config.cluster_replica_no_failover": True}
TO_ELECT = unclaimed(SLOT, ELECTION_MS)
UNKNOWN_E = {f"{name}.sees.e.health": Health.FAIL for name in SLOTS}


@table(
    (NO_B | {"commands": ["b CLUSTER DELSLOTS 0 1 2 3"]}, None),
    (NO_B | {"commands": ["b CLUSTER DELSLOTS 1 3 x 000002"]}, unclaimed("0 2")),
    (NO_B | {"commands": ["b CLUSTER DELSLOTSRANGE 1 00002 3 1"]}, unclaimed("0 3")),
    (NO_B | {"commands": ["b CLUSTER DELSLOTSRANGE 0 0 2 3 1"]}, unclaimed("1")),
    (NO_B | {"commands": ["b CLUSTER ADDSLOTS 0", "b OTHER FLUSHSLOTS"]}, unclaimed("0-3")),
    (NO_B | {"commands": ["b CLUSTER FLUSHSLOTS"]}, None),
    (NO_B | {"commands": ["b CLUSTER SETSLOT 0 NODE C"]}, unclaimed("0-3")),
    (NO_B | {"commands": ["b CLUSTER SETSLOT 0 NODE C"]} | NO_KEEP_KEYS, unclaimed("1-3")),
    (NO_B | {"commands": ["b CLUSTER RESET"]}, None),
    (NO_B | {"commands": ["a CLUSTER RESET"]}, unclaimed("0-3")),
    (NO_B | {"commands": ["a CLUSTER FORGET B"]}, None),
    (NO_B | {"commands": ["a CLUSTER FORGET", "a CLUSTER FORGET X"]}, unclaimed("0-3")),
    (NO_B | {"commands": ["a CLUSTER REPLICATE B"]}, unclaimed("0-3")),
    (agreed("b", "slots", 0) | {"b.me.slots": 0b1111, "commands": ["a CLUSTER FORGET B"]}, None),
    # Exempt slots excuse a node that cannot serve without them.
    (NO_B | NOT_OK | PAUSING | {"commands": ["b CLUSTER FLUSHSLOTS"]}, None),
    (NO_B | {"commands": ["b CLUSTER FLUSHSLOTS"], "a.engine.pause.pauses_writes": True}, None),
    (RESET_B | NOT_OK, None),
    (RESET_B | NOT_OK | PARTIAL, ("served", "d is not in the state ok", ELECTION_MS)),
    (RESET_B | NOT_OK | PARTIAL | {"c.knows_others": False}, None),
    # The slots of an erased primary are exempt unless a replica can be elected.
    (ERASED, TO_ELECT),
    (ERASED | {"b.config.ha_extensions": ("fast-detection",)}, None),
    (ERASED | {"a.me.id": "A"}, None),
    (ERASED | RESET_B, None),
    (ERASED | {"d.config.cluster_replica_no_failover": True}, None),
    (ERASED | {"d.cluster.data_age_ms": 32_000}, TO_ELECT),
    (ERASED | {"d.cluster.data_age_ms": 32_001}, None),
    (ERASED | {"d.cluster.data_age_ms": None}, None),
    (ERASED | {"d.cluster.data_age_ms": None, "d.config.ha_extensions": ("addresses",)}, None),
    (ERASED | {"e.cluster.data_age_ms": None}, TO_ELECT),
    (
        ERASED | {"d.cluster.data_age_ms": None, "d.config.cluster_replica_validity_factor": 0},
        unclaimed(SLOT, ELECTION_MS + 20_000),
    ),
    # Nodes that are no members
    (UNKNOWN_E | {"commands": ["a CLUSTER FORGET E"]}, None),
    (UNKNOWN_E | {"e.knows_others": False}, None),
    ({f"{name}.knows_others": False for name in SLOTS}, None),
)
def test_what_only_an_operator_can_fix_is_exempt(changes: Changes, expected: Any) -> None:
    judge(changes, expected)


UNMET = "agreement", "a does not know or does not reach e"


@table(({}, UNMET), ({"meets": True}, None), ({"meets": True, "unaware": "abc"}, UNMET))
def test_a_node_joins_when_another_knows_it(changes: Changes, expected: Any) -> None:
    run = Cluster()
    case = run.apply(changes, meets=False, unaware="abcd")
    for name in case.unaware:
        del run.nodes[name].cluster.nodes["E"]
    send(run, "e CLUSTER MEET a 6379" if case.meets else "e CLUSTER SAVECONFIG")
    check_at(run, NOW)
    assert_verdict(run, expected)


@table(({"before": True}, None), ({"before": False}, None))
def test_a_replica_has_no_importing_mark(changes: Changes, expected: None) -> None:
    run = Cluster()
    run.apply(ASK)
    run.b.me.is_replica = changes["before"]
    send(run, IMPORT)
    run.b.me.is_replica = not changes["before"]
    check_at(run, NOW)
    run.b.me.is_replica = False
    assert_verdict(run, expected)


@table(({"is_claimed": True}, unclaimed("0-3")), ({"is_claimed": False}, None))
def test_an_exemption_ends_when_its_slots_are_claimed(changes: Changes, expected: Any) -> None:
    run = Cluster()
    run.scenario.shards = []
    liveness = run.liveness = ClusterLiveness(run, FaultTimeline(run.servers, run.network))
    run.b.me.slots = 0b1111 * changes["is_claimed"]
    check_at(run, NOW - 1, NOW)
    assert liveness.is_settled()
    run.b.me.slots = 0
    assert_verdict(run, expected)


@table(
    ({}, 0),
    ({"command": "b CLUSTER SAVECONFIG"}, S),
    ({"command": "b CLUSTER INFO"}, 0),
    ({"command": "b SET k v"}, 0),
    ({"step": "cut a b"}, S),
    ({"step": "start a"}, 0),
    ({"b.booted_us": NOW}, 0),
    ({"b.booted_us": NOW + 1}, S),
    ({"a>b.lag_us": 1}, S),
)
def test_a_disturbance_restarts_the_bound(changes: Changes, expected: int) -> None:
    run = Cluster()
    check_at(run, NOW)
    case = run.apply(NO_B | changes, command="b PING", step="resume a")
    run.add_step(NOW + S, case.step)
    run.liveness.check, check = lambda: None, run.liveness.check  # not periodically
    run.world.run(NOW + S)
    run.liveness.check = check
    send(run, case.command)
    check_at(run, NOW + S)
    run.network.route(run.a.host, run.b.host).lag_us = 0
    assert_verdict(run, unclaimed("0-3"), NOW + expected)


def test_a_healthy_cluster_is_checked_every_2_s_and_counted_once() -> None:
    run = Cluster()
    liveness = run.liveness
    assert (liveness.is_settled(), liveness.last_healthy_since_us) == (False, -1)
    check_at(run, NOW)
    assert run.result("served") == SKIPPED
    for now_us in (NOW + 1, NOW + 1 + 2 * S):
        check_at(run, now_us)
        assert (run.result("served"), liveness.last_healthy_since_us) == (PASSED, NOW + 1)
    run.apply(NO_B)
    check_at(run, NOW + 4 * S)
    assert liveness.is_settled()
    check_at(run, NOW + 4 * S + 1)
    assert (liveness.is_settled(), liveness.last_healthy_since_us) == (False, -1)
    assert_verdict(run, unclaimed("0-3"), NOW + 4 * S + 1)


def test_a_fault_keeps_the_last_healthy_time() -> None:
    run = Cluster()
    check_at(run, NOW, NOW + 1)
    run.b.state = DOWN
    assert not run.liveness.is_settled()
    check_at(run, NOW + 2)
    run.b.state = UP
    assert (run.liveness.is_settled(), run.liveness.last_healthy_since_us) == (False, NOW + 1)


@table(({"error": ""}, PASSED), ({"error": "slot 1 is open"}, "repair: slot 1 is open"))
def test_repair(changes: Changes, expected: str) -> None:
    run = Cluster()
    run.liveness.on_repaired(changes["error"])
    assert run.result("repair") == expected
