"""The safety checks of a cluster, each at its limit."""

from __future__ import annotations

from pyredis.cluster.model import events
from pyredis.cluster.model.events import FailoverMode
from pyredis.lab.clients.client import ReplyPosition
from tests.lab.checks.clusters import SLOT, Cluster, agreed
from tests.lab.checks.stubs import (
    DOWN,
    LOSSY,
    MS,
    NOW,
    PASSED,
    PAUSED,
    SKIPPED,
    Changes,
    S,
    Stub,
    table,
)


def play(run: Cluster, *lines: str) -> None:
    """Make nodes report what the lines say, such as "b votes D 3" or "d wins 3"."""
    for line in lines:
        name, verb, *args = line.split()
        node = run.nodes[name]
        if verb == "votes":
            node.vote, node.cluster.last_vote_epoch = (int(args[1]), args[0]), int(args[1])
            node.on_change(node)
        elif verb == "wins":
            run.decide(node, events.ElectionWon, epoch=int(args[0]))
        elif verb == "starts":
            run.decide(node, events.ManualFailoverStarted, mode=FailoverMode[args[0]])
        else:
            run.decide(node, getattr(events, verb))


def test_all_checks_are_listed_before_they_are_made() -> None:
    assert "moved-write" in Cluster().checkers.checks_made


@table(
    ({}, PASSED),
    ({"b.vote": (4, "E"), "b.cluster.last_vote_epoch": 4}, "checks made: 2"),
    ({"b.vote": (4, "E")}, PASSED),
    ({"b.vote": (3, None)}, PASSED),
    ({"b.vote": (3, "E")}, "vote: b votes twice in epoch 3: D, then E"),
    ({"b.cluster.last_vote_epoch": 2}, "vote: b has forgotten its vote in epoch 3"),
)
def test_one_vote_per_epoch(changes: Changes, expected: str) -> None:
    run = Cluster()
    play(run, "b votes D 3")
    run.apply(changes)
    run.b.on_change(run.b)
    assert run.result("vote") == expected


TWO_WINNERS = "winner: epoch 3 has two winners, D and E"
BOTH = ["b votes D 3", "c votes E 3", "e wins 3"]


@table(
    ({}, PASSED),
    ({"lines": ["d wins 3", "e wins 4"]}, "checks made: 3"),
    ({"lines": ["d votes D 3", "e votes E 3", "e wins 3"]}, TWO_WINNERS),
    ({"lines": BOTH}, TWO_WINNERS),
    ({"lines": ["a votes D 3", *BOTH], "c.me.shard_id": "B"}, "checks made: 2"),
)
def test_one_winner_per_epoch(changes: Changes, expected: str) -> None:
    run = Cluster()
    play(run, "d wins 3", *run.apply(changes, lines=[]).lines)
    assert run.result("winner") == expected


RESTARTED = {"b.incarnation": 2, "b.cluster.current_epoch": 6}


@table(
    ({}, "checks made: 2"),
    ({"b.cluster.current_epoch": 6}, "epoch: b went back from epoch 7 to 6"),
    ({"b.sees.c.config_epoch": 7}, "checks made: 2"),
    ({"b.sees.c.config_epoch": 8}, "epoch: b knows config epoch 8 in epoch 7"),
    (RESTARTED | {"claim": 6, "vote": 6}, "checks made: 2"),
    (RESTARTED | {"claim": 7}, "epoch: b is in epoch 6, but announced 7"),
    (RESTARTED | {"vote": 7}, "epoch: b is in epoch 6, but announced 7"),
    (RESTARTED | {"claim": 7, "is_replica": True}, "checks made: 2"),
    (RESTARTED | {"claim": 7, "room_bytes": 0}, "checks made: 2"),
)
def test_epochs_never_decrease(changes: Changes, expected: str) -> None:
    run = Cluster()
    b = run.b
    b.cluster.current_epoch, b.vote = 7, (changes.get("vote", 0), None)
    b.me.config_epoch, b.me.is_replica = changes.get("claim", 2), "is_replica" in changes
    b.disk.room_bytes = changes.get("room_bytes")
    b.on_change(b)
    b.me.config_epoch = 2
    run.apply(changes, claim=0, vote=0, is_replica=False, room_bytes=None)
    b.on_change(b)
    assert run.result("epoch") == expected


def test_a_new_replica_may_stay_in_epoch_0() -> None:
    run = Cluster()
    run.d.cluster.nodes, run.d.cluster.current_epoch = {"new": run.d.me}, 0
    run.d.me.id, run.d.me.config_epoch = "new", 0
    for _ in range(2):
        run.d.on_change(run.d)
    assert not run.violations


FLAGGED = "false-alarm: b flags the healthy a as FAIL"
QUIET = NOW - 6600 * MS  # three node timeouts, and 0.6 s


@table(
    ({}, FLAGGED),
    (LOSSY, SKIPPED),
    ({"node_id": "unknown"}, SKIPPED),
    ({"b.sees.a.host": "gone"}, SKIPPED),
    ({"a.fault_free_us": QUIET, "a.last_command_us": QUIET}, FLAGGED),
    ({"a.fault_free_us": QUIET + 1}, PASSED),
    ({"a.last_command_us": QUIET + 1}, PASSED),
    ({"a>b.blocked": True, "a>c.fault_free_us": QUIET}, FLAGGED),
    ({"a>b.blocked": True, "a>c.fault_free_us": QUIET + 1}, PASSED),
    ({"a>b.blocked": True, "b.sees.c.host": "gone"}, PASSED),
    ({"a>b.blocked": True, "was_flagged": True}, PASSED),
)
def test_a_healthy_node_is_not_flagged(changes: Changes, expected: str) -> None:
    run = Cluster()
    case = run.apply(changes, node_id="A", was_flagged=False)
    run.decide(run.c, events.FailReceived, node_id="A" if case.was_flagged else "unknown")
    run.decide(run.b, events.MarkedFail, node_id=case.node_id)
    assert run.result("false-alarm") == expected


NEEDLESS = "false-alarm: d requests votes against the healthy a"
TOO_OLD = "choice: d requests votes, but its data is too old"
FAILED = {"a.state": DOWN}


@table(
    ({}, NEEDLESS),
    ({"primary": None}, NEEDLESS),
    ({"primary": "b"}, NEEDLESS.replace("healthy a", "healthy b")),
    ({"d.sees.a.host": "gone"}, SKIPPED),
    ({"flagged_us": NOW - 4600 * MS}, PASSED),
    ({"flagged_us": NOW - 4600 * MS - 1}, NEEDLESS),
    ({"flagged_us": NOW - 5600 * MS, "d.config.ha_extensions": ()}, PASSED),
    ({"flagged_us": NOW - 5600 * MS - 1, "d.config.ha_extensions": ()}, NEEDLESS),
    ({"d.resumed_us": NOW - 4600 * MS + 1}, SKIPPED),
    ({"d.resumed_us": NOW - 4600 * MS, "d.fault_free_us": NOW - 4599 * MS}, NEEDLESS),
    ({"lines": ["d starts FORCE"]}, SKIPPED),
    ({"lines": ["d starts DEFAULT"]}, NEEDLESS),
    ({"lines": ["d ManualFailoverCaughtUp"]}, SKIPPED),
    ({"lines": ["d starts FORCE", "d ManualFailoverTimedOut"]}, NEEDLESS),
    # Data may be as old as 11 node timeouts and a ping period.
    (FAILED | {"d.cluster.data_age_ms": 32_000}, PASSED),
    (FAILED | {"d.cluster.data_age_ms": 32_001}, TOO_OLD),
    (FAILED | {"d.cluster.data_age_ms": None}, TOO_OLD),
    (FAILED | {"d.cluster.data_age_ms": None, "d.cluster.now_ms": 20_000}, TOO_OLD),
    (FAILED | {"d.cluster.data_age_ms": None, "d.me.is_replica": False}, PASSED),
    (
        FAILED | {"d.cluster.data_age_ms": None, "d.config.cluster_replica_validity_factor": 0},
        PASSED,
    ),
)
def test_a_request_for_votes_needs_a_reason(changes: Changes, expected: str) -> None:
    run = Cluster()
    case = run.apply(changes, primary="a", flagged_us=0, lines=[])
    if case.flagged_us:
        run.world.now_us = run.a.last_command_us = case.flagged_us
        run.decide(run.b, events.MarkedFail, node_id="A")
        run.world.now_us, run.a.last_command_us = NOW, -1
    run.d.cluster.election = case.primary and Stub(primary=getattr(run.d.sees, case.primary))
    play(run, *case.lines, "d ElectionStarted")
    assert run.result("false-alarm") == expected


BARRED = {"d.config.cluster_replica_no_failover": True}


@table(
    ({}, PASSED),
    (BARRED, "choice: d was elected despite cluster-replica-no-failover"),
    (BARRED | {"lines": ["d starts FORCE"]}, SKIPPED),
    ({"lines": ["d starts FORCE", "d wins 5"]}, PASSED),
    (BARRED | {"a.incarnation": 0}, SKIPPED),
    (BARRED | {"d.sees.a.host": "gone", "lines": ["d FailCleared"]}, SKIPPED),
)
def test_a_replica_that_must_not_fail_over(changes: Changes, expected: str) -> None:
    run = Cluster()
    play(run, *run.apply(changes, lines=[]).lines, "d wins 6")
    assert run.result("choice") == expected


def slow(spent: str) -> str:
    return f"failover-time: d was elected {spent} s after a failed (limit: {spent} s)"


CALM = 85_400 * MS  # two node timeouts and 0.6 s before the failure


@table(
    ({}, PASSED),
    ({"spent_us": 2600 * MS + 1}, slow("2.600")),
    ({"a.end": "power off", "spent_us": 3600 * MS}, PASSED),
    ({"a.end": "power off", "spent_us": 3600 * MS + 1}, slow("3.600")),
    ({"a.state": PAUSED}, SKIPPED),
    (LOSSY, SKIPPED),
    ({"liveness.last_healthy_since_us": -1}, SKIPPED),
    ({"liveness.last_healthy_since_us": CALM}, PASSED),
    ({"liveness.last_healthy_since_us": CALM + 1}, SKIPPED),
    ({"b>c.fault_free_us": CALM, "b.last_command_us": CALM}, PASSED),
    ({"b>c.fault_free_us": CALM + 1}, SKIPPED),
    ({"b.last_command_us": CALM + 1}, SKIPPED),
    ({"d>a.fault_free_us": CALM + 1}, PASSED),  # a cut link alone is no excuse
)
def test_failover_time(changes: Changes, expected: str) -> None:
    run = Cluster()
    run.a.state, run.a.ended_us, run.liveness.last_healthy_since_us = DOWN, 90 * S, 0
    run.world.now_us = 90 * S + run.apply(changes, spent_us=2600 * MS).spent_us
    play(run, "d wins 6")
    assert run.result("failover-time") == expected


@table(
    ({"d>a.fault_free_us": CALM + 1, "spare_ms": 1000}, PASSED),
    ({"d>a.fault_free_us": CALM + 1, "spare_ms": 999}, SKIPPED),
    ({"spare_ms": 999}, PASSED),
)
def test_only_a_barred_replica_may_be_late(changes: Changes, expected: str) -> None:
    run = Cluster()
    run.a.state, run.a.ended_us, run.liveness.last_healthy_since_us = DOWN, 90 * S, 0
    run.world.now_us, config = 92 * S, run.d.engine.config
    oldest_ms = 11 * config.cluster_node_timeout + 1000 * config.repl_ping_replica_period
    run.d.cluster.data_age_ms = oldest_ms - run.apply(changes, spare_ms=0).spare_ms
    run.decide(run.d, events.ElectionScheduled)
    play(run, "d wins 6")
    assert run.result("failover-time") == expected


UNAWARE = "moved-write: d was promoted, but does not know that keys of w are on b"


@table(
    ({}, UNAWARE),
    ({"d.cluster.migrating": {SLOT: "B"}}, PASSED),
    ({"d.me.slots": 2 << SLOT}, PASSED),
    ({"has_key": True}, PASSED),
    (LOSSY, SKIPPED),
    ({"a.cluster.migrating": {}}, SKIPPED),
    ({"owners": "b"}, SKIPPED),
    ({"owners": "acb"}, UNAWARE),
    ({"moved_us": 600 * MS}, SKIPPED),
    ({"moved_us": 600 * MS + 1}, UNAWARE),
    ({"moved_us": NOW - 50 * MS - 1}, UNAWARE),
    ({"moved_us": NOW - 50 * MS}, SKIPPED),
)
def test_a_new_primary_knows_of_moved_keys(changes: Changes, expected: str) -> None:
    run = Cluster()
    run.a.state, run.a.ended_us, run.a.cluster.migrating = DOWN, NOW, {SLOT: "B"}
    run.d.me.slots = 1 << SLOT
    case = run.apply(changes, owners="ab", moved_us=50 * S, has_key=False)
    run.copies.owners["w", 0] = [Stub(node=name) for name in case.owners]
    run.copies.of["b"] = Stub(node=run.b, memory=Stub(arrived_us={"w": {0: case.moved_us}}))
    if case.has_key:
        run.d.hold(0)
    play(run, "d wins 6")
    assert run.result("moved-write") == expected


# Primaries that must stop accepting writes

REPLACED = "replaced: a accepts writes 3.600 s after another node was elected in its place"
LATE = 3600 * MS + 1
ISOLATED = {"a>b.blocked": True, "c>a.blocked": True}
UNANNOUNCED = {f"{voter}.sees.d.config_epoch": 3 for voter in "abc"}
TAKEOVER = ["e starts TAKEOVER", "e votes D 4"]


def replace_a(run: Cluster, before: list[str], after: list[str]) -> None:
    run.d.me.slots = 1 << SLOT
    run.world.run(NOW + 200 * MS)
    play(run, *before, "d wins 4")
    play(run, *after)


@table(
    ({}, REPLACED),
    ({"spent_us": LATE - 1}, PASSED),
    ({"a.engine.monotonic_ms": 6}, PASSED),  # its last batch began 1 ms ago
    ({"a.cluster.is_ok": False}, PASSED),
    ({"a.engine.pause.pauses_writes": True}, PASSED),
    ({"a.me.slots": 0}, SKIPPED),
    ({"a.me.slots": 1}, SKIPPED),
    ({"a.me.config_epoch": 3}, REPLACED),
    ({"a.me.config_epoch": 4}, SKIPPED),
    ({"after": ["a wins 5"]}, SKIPPED),
    ({"after": ["a starts TAKEOVER"]}, SKIPPED),
    # The winner was cut off before it could tell any voter.
    (UNANNOUNCED, REPLACED),
    (UNANNOUNCED | {"d>a.blocked": True}, SKIPPED),
    (UNANNOUNCED | {"d>a.blocked": True, "b.sees.d.config_epoch": 4}, REPLACED),
    # A TAKEOVER can give the minority a majority of its own.
    ({"after": ["e starts TAKEOVER"]}, REPLACED),
    (ISOLATED | {"after": ["e starts TAKEOVER"]}, SKIPPED),
    (ISOLATED | {"after": ["e starts TAKEOVER"], "e>a.blocked": True}, REPLACED),
    ({"before": ["b starts TAKEOVER", *TAKEOVER]}, SKIPPED),
    ({"before": TAKEOVER[:1]}, REPLACED),
    ({"before": ["e starts TAKEOVER", "e wins 3", "e votes D 4"]}, REPLACED),
    ({"before": ["b starts TAKEOVER", "b votes D 4"]}, REPLACED),
    ({"before": TAKEOVER, "e.sees.a.host": "b", "b.me.slots": 0}, REPLACED),
)
def test_a_replaced_primary_stops_being_ready(changes: Changes, expected: str) -> None:
    run = Cluster()
    case = run.apply(changes, spent_us=LATE, before=[], after=[])
    replace_a(run, case.before, case.after)
    run.world.now_us += case.spent_us
    run.a.on_change(run.a)
    assert run.result("replaced") == expected


def test_a_replaced_primary_is_watched_for_as_long_as_it_has_slots() -> None:
    run = Cluster()
    replace_a(run, [], [])
    assert run.a.is_watched
    play(run, "b FailCleared")
    run.a.me.slots = 0
    play(run, "a FailCleared")
    assert not run.a.is_watched
    assert not run.b.is_watched


def acknowledged(kind: str, spent: str, what: str) -> str:
    return f"{kind}: a acknowledges a write to w {spent} s after {what}"


@table(
    ({"spent_us": 0}, SKIPPED),
    ({"spent_us": 1, "a.me.slots": 0}, PASSED),
    ({"spent_us": LATE - 1}, PASSED),
    (
        {"spent_us": LATE},
        acknowledged("replaced", "3.600", "another node was elected in its place"),
    ),
)
def test_a_replaced_primary_stops_acknowledging(changes: Changes, expected: str) -> None:
    run = Cluster()
    replace_a(run, [], [])
    case = run.apply(changes, spent_us=0)
    run.a.on_change(run.a)
    run.checkers.checks_made["replaced"] = 0
    run.w.on_served(run.w, ReplyPosition("a", run.world.now_us + case.spent_us, "", 0))
    assert run.result("replaced") == expected
    assert run.checkers.checks_made["minority"] == 0


MINORITY = acknowledged("minority", "5.600", "it was cut off from the majority")


@table(
    (ISOLATED, MINORITY),
    (ISOLATED | {"spent_us": 5600 * MS}, PASSED),
    ({"a>b.blocked": True}, SKIPPED),
    ({"a>b.blocked": True, "c.state": PAUSED}, MINORITY),
    ({"a>b.blocked": True, "a.sees.c.host": "gone"}, MINORITY),
    ({"a>b.blocked": True, "a.state": PAUSED}, SKIPPED),
    (ISOLATED | {"a.state": DOWN}, SKIPPED),
    (ISOLATED | {"a.cluster.nodes": {}}, SKIPPED),
    (ISOLATED | {"then": {"a>b.blocked": False, "c>a.blocked": False}}, SKIPPED),
    (ISOLATED | {"lines": ["a wins 6"]}, SKIPPED),
)
def test_a_primary_in_a_minority_stops_acknowledging(changes: Changes, expected: str) -> None:
    run = Cluster()
    case = run.apply(changes, spent_us=5600 * MS + 1, then={}, lines=[])
    run.add_step(NOW, "partition a")
    run.world.run(NOW + 1)
    run.apply(case.then)
    run.world.run(NOW + 200 * MS)
    play(run, *case.lines)
    run.w.on_served(run.w, ReplyPosition("a", NOW + 1 + case.spent_us, "", 0))
    assert run.result("minority") == expected


COLLIDED = ["agreement: a and b keep the same config epoch"]


@table(
    ({}, COLLIDED),
    ({"b.me.config_epoch": 2}, []),
    ({"b.me.is_replica": True}, []),
    ({"a.state": PAUSED}, []),
    ({"b.me.id": "unknown"}, []),
    (LOSSY, []),
    ({"a.fault_free_us": NOW + 400 * MS - 1}, COLLIDED),
    ({"a.fault_free_us": NOW + 400 * MS}, []),
    ({"a>b.fault_free_us": NOW + 400 * MS}, []),
)
def test_equal_config_epochs_last_6_s_at_most(changes: Changes, expected: list[str]) -> None:
    run = Cluster()
    run.apply(agreed("b", "config_epoch", 1) | {"e.state": DOWN} | changes)
    run.world.run(NOW + 6200 * MS)
    assert not run.violations
    run.world.run(NOW + 6400 * MS)
    assert run.violations == expected


def test_liveness_is_checked_periodically_and_at_the_end_of_a_complete_run() -> None:
    run = Cluster()
    run.world.run(NOW + 400 * MS - 1)
    run.checks.finish(complete=False)
    assert run.checks.unsettled() == "the cluster has not recovered yet"
    run.checks.finish(complete=True)
    assert not run.checks.unsettled()
    run.e.state = DOWN
    assert run.checks.unsettled()
