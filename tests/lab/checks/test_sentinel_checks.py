"""The safety checks of Sentinel, each at its limit."""

from __future__ import annotations

from pyredis.sentinel.model.events import (
    ClearedSdown,
    Elected,
    ElectionStarted,
    EpochAdvanced,
    MarkedSdown,
    ReplicaSelected,
    TiltExited,
    VoteGranted,
)
from pyredis.sentinel.model.failover import Mode
from tests.lab.checks.sentinels import PRIMARY, Deployment, member
from tests.lab.checks.stubs import (
    DOWN,
    LOSSY,
    NOW,
    PASSED,
    SKIPPED,
    Changes,
    S,
    Stub,
    table,
)


def vote(run: Deployment, voter: str, candidate: str, epoch: int, group: str = "g") -> None:
    node = run.servers[voter]
    if group == "g":
        node.group.vote = candidate * 9, epoch
    run.decide(node, VoteGranted, group=group, candidate=candidate * 9, epoch=epoch)


def start_election(run: Deployment, epoch: int = 1, mode: Mode = Mode.AUTOMATIC) -> None:
    run.decide(run.s, ElectionStarted, epoch=epoch, mode=mode, primary=PRIMARY)


def with_sdown() -> Deployment:
    run = Deployment()
    for node in (run.s, run.t):
        run.decide(node, MarkedSdown, member=PRIMARY)
    return run


def test_all_checks_are_listed_before_they_are_made() -> None:
    run = Deployment()
    run.decide(run.s, Elected, group="removed", epoch=1)
    run.s.decisions.append((NOW, TiltExited()))
    run.s.on_change(run.s)
    assert set(run.checkers.checks_made.values()) == {0}
    assert "split-vote" in run.checkers.checks_made


@table(
    ({"votes": [("s", "x", 1), ("s", "x", 1)]}, PASSED),
    ({"votes": [("s", "x", 1), ("s", "y", 2), ("t", "y", 1)]}, "checks made: 3"),
    (
        {"votes": [("s", "x", 1), ("s", "y", 1)]},
        "vote: s votes twice in epoch 1: for xxxxxxxx, then for yyyyyyyy",
    ),
    ({"votes": [("s", "x", 1), ("s", "", 1)]}, PASSED),
)
def test_one_vote_per_epoch(changes: Changes, expected: str) -> None:
    run = Deployment()
    for each in changes["votes"]:
        vote(run, *each)
    assert run.result("vote") == expected


NO_CANDIDATE = "candidacy: s votes for t, which is not a candidate for g in epoch 1"


@table(
    ({"votes": [("t", "t", 1), ("s", "t", 1)]}, "checks made: 2"),
    ({"votes": [("s", "x", 1)]}, SKIPPED),
    ({"votes": [("t", "t", 2), ("s", "t", 1)]}, NO_CANDIDATE),
    ({"votes": [("t", "t", 0), ("s", "t", 1)]}, NO_CANDIDATE),
    ({"votes": [("t", "t", 0), ("s", "t", 1)], "is_active": True}, "checks made: 2"),
    ({"votes": [("t", "x", 1), ("s", "t", 1)]}, NO_CANDIDATE),
    ({"votes": [("t", "t", 1, "other"), ("s", "t", 1)]}, NO_CANDIDATE),
)
def test_a_vote_goes_to_a_candidate(changes: Changes, expected: str) -> None:
    run = Deployment()
    run.t.group.failover.is_active = changes.get("is_active", False)
    for voter, candidate, epoch, *other in changes["votes"]:
        if voter == candidate:
            started = {"group": (*other, "g")[0], "epoch": epoch, "mode": Mode.FORCED}
            run.decide(run.servers[voter], ElectionStarted, **started)
        else:
            run.decide(run.t, EpochAdvanced, group="other", epoch=epoch)
        vote(run, voter, candidate, epoch, *other)
    assert run.result("candidacy") == expected


@table(
    ({"views": ["s 0 a", "t 0 b"]}, SKIPPED),
    ({"views": ["s 1 a", "s 1 a"]}, PASSED),
    ({"views": ["s 2 b", "t 1 a"]}, "checks made: 2"),
    ({"views": ["s 2 a", "s 1 a"]}, "config-epoch: s goes back from epoch 2 to 1"),
    ({"views": ["s 2 a", "s removes", "s 1 a"]}, "checks made: 2"),
    ({"views": ["s 2 a", "t removes", "s 1 a"]}, "config-epoch: s goes back from epoch 2 to 1"),
    ({"views": ["s 1 a", "t 1 b"]}, "config-epoch: epoch 1 has two primaries, a and b"),
    ({"views": ["s 1 a", "a moves", "s 1 a"]}, PASSED),
)
def test_config_epochs(changes: Changes, expected: str) -> None:
    run = Deployment()
    addresses = {name: node.host.address for name, node in run.nodes.items()}
    for line in changes["views"]:
        name, epoch, *primary = line.split()
        node = run.servers[name]
        if epoch == "moves":
            run.network.readdress(name)
            continue
        node.sentinel.groups = {"g": node.group} if primary else {}
        if primary:
            node.group.config_epoch, node.group.primary.host = int(epoch), addresses[primary[0]]
        node.on_change(node)
    assert run.result("config-epoch") == expected


@table(
    ({"leaders": [("s", 1)]}, PASSED),
    ({"leaders": [("s", 1), ("t", 2)]}, "checks made: 2"),
    ({"leaders": [("s", 1), ("t", 1)]}, "leader: epoch 1 has two leaders, s and t"),
)
def test_one_leader_per_epoch(changes: Changes, expected: str) -> None:
    run = Deployment()
    for name, epoch in changes["leaders"]:
        run.decide(run.servers[name], Elected, epoch=epoch)
    run.s.on_change(run.s)
    assert run.result("leader") == expected


def minority(votes: int, voters: int) -> str:
    return (
        "majority: s became the leader in epoch 1 at 100.000 s, "
        f"with the votes of only {votes} of {voters} Sentinels"
    )


ALONE = {"voters": "s", "s.group.peers": []}


@table(
    ({}, PASSED),
    ({"voters": "s"}, minority(1, 3)),
    ({"voters": "s", "again": True}, minority(1, 3)),
    ({"voters": "s", "complete": False}, PASSED),
    ({"voters": "s", "mode": Mode.FORCED}, SKIPPED),
    ({"s.group.peers": [1, 2, 3]}, minority(2, 4)),
    # Only a restart or an operator makes a Sentinel forget its peers.
    (ALONE, minority(1, 3)),
    (ALONE | {"s.incarnation": 2}, PASSED),
    (ALONE | {"s.last_command_us": 0}, PASSED),
    (ALONE | {"s.incarnation": 2, "knew": 1}, minority(1, 2)),
    (ALONE | {"knew": 4}, minority(1, 3)),
)
def test_a_leader_has_a_majority(changes: Changes, expected: str) -> None:
    run = with_sdown()
    case = run.apply(changes, voters="st", mode=Mode.COORDINATED, complete=True, knew=0, again=0)
    if case.knew:
        run.s.group.peers = [1] * case.knew
        run.s.on_change(run.s)
        run.s.group.peers = []
    start_election(run, mode=case.mode)
    for voter in case.voters:
        vote(run, voter, "s", 1)
    for epoch in (1, 2) if case.again else (1,):
        run.decide(run.s, Elected, epoch=epoch)
    assert not run.violations
    run.checks.finish(case.complete)
    assert run.result("majority") == expected
    assert run.checkers.checks_made["liveness"] == (case.complete and not run.violations)


NO_QUORUM = "quorum: s wants to replace a, but only s saw SDOWN (quorum: 2)"


@table(
    ({}, PASSED),
    ({"marked": member("b")}, NO_QUORUM),
    ({"marked": member("b"), "mode": Mode.FORCED}, SKIPPED),
    ({"t.group.name": "other"}, NO_QUORUM),
    ({"cleared_us": NOW - 6 * S}, PASSED),
    ({"cleared_us": NOW - 6 * S - 1}, NO_QUORUM),
    ({"cleared_us": S, "cleared": member("b")}, PASSED),
)
def test_a_quorum_has_seen_sdown(changes: Changes, expected: str) -> None:
    run = Deployment()
    run.a.replies["PING"], run.t.sentinel.groups["other"] = None, run.t.group
    case = run.apply(changes, marked=PRIMARY, cleared=PRIMARY, cleared_us=0, mode=Mode.AUTOMATIC)
    run.decide(run.s, MarkedSdown, member=PRIMARY)
    run.decide(run.t, MarkedSdown, member=case.marked, group=run.t.group.name)
    if case.cleared_us:
        run.world.now_us = case.cleared_us
        run.decide(run.t, ClearedSdown, member=case.cleared)
    run.world.now_us = NOW
    start_election(run, mode=case.mode)
    assert run.result("quorum") == expected


ALARM = "false-alarm: s wants to replace a, which is healthy"
QUIET = NOW - 5500_000  # twice down-after, and 1.5 s
NO_LOOKUP = {"t.group.primary.host": "a", "t.host.resolver.fails": True}


@table(
    ({}, ALARM),
    (LOSSY, SKIPPED),
    ({"primary": member("nowhere")}, SKIPPED),
    ({"a.replies": {"PING": None}}, PASSED),
    ({"a.engine.role": "slave"}, PASSED),
    ({"a.engine.pause.reasons": ["CLIENT PAUSE"]}, PASSED),
    ({"a.fault_free_us": QUIET, "c.last_command_us": QUIET}, ALARM),
    ({"a.fault_free_us": QUIET + 1}, PASSED),
    ({"u>a.fault_free_us": QUIET + 1}, PASSED),
    ({"c.last_command_us": QUIET + 1}, PASSED),
    # A resolver matters only if the Sentinel needs it, and may have no cached address.
    (NO_LOOKUP, ALARM),
    (NO_LOOKUP | {"t.incarnation": 2}, PASSED),
    (NO_LOOKUP | {"a.fault_free_us": 1}, PASSED),
    (NO_LOOKUP | {"t.incarnation": 2, "t.sentinel.groups": {}}, ALARM),
    ({"t.host.resolver.fails": True, "t.incarnation": 2}, ALARM),
    ({"u.incarnation": 0, "u.sentinel": None}, ALARM),
)
def test_a_healthy_primary_is_not_replaced(changes: Changes, expected: str) -> None:
    run = with_sdown()
    case = run.apply(changes, primary=PRIMARY)
    run.decide(run.s, ElectionStarted, epoch=1, mode=Mode.AUTOMATIC, primary=case.primary)
    assert run.result("false-alarm") == expected


SPLIT = "split-vote: s asks for votes in epoch 4, although no candidate has won [1, 2, 3]"


@table(
    ({}, SPLIT),
    ({"first_us": NOW - S}, "checks made: 4"),
    ({"epochs": (2, 3, 3)}, "checks made: 4"),
    ({"is_won": True}, "checks made: 4"),
    (LOSSY, SKIPPED),
    ({"s>t.fault_free_us": NOW - 2 * S}, SPLIT),
    ({"s>t.fault_free_us": NOW - 2 * S + 1}, SKIPPED),
    ({"u.state": DOWN}, SKIPPED),
)
def test_split_votes(changes: Changes, expected: str) -> None:
    run = with_sdown()
    run.a.replies["PING"] = None
    case = run.apply(changes, first_us=NOW - S + 1, epochs=(2, 3, 4), is_won=False)
    run.world.now_us = case.first_us
    start_election(run, 1)
    if case.is_won:
        run.decide(run.s, Elected, epoch=1)
    run.world.now_us = NOW
    for epoch in case.epochs:
        start_election(run, epoch)
    assert run.result("split-vote") == expected


NEVER = "choice: s promotes b, whose priority is 0"


@table(
    ({}, NEVER),
    ({"b.config.replica_priority": 1}, PASSED),
    ({"name": "nowhere"}, SKIPPED),
    ({"b.incarnation": 0}, SKIPPED),
    ({"s.incarnation": 2, "s.last_command_us": 0}, NEVER),
    ({"is_primary": True}, NEVER),
    ({"is_primary": True, "s.incarnation": 2}, SKIPPED),
    ({"is_primary": True, "s.last_command_us": 0}, SKIPPED),
)
def test_priority_0_is_never_promoted(changes: Changes, expected: str) -> None:
    run = Deployment()
    run.b.config.replica_priority = 0
    case = run.apply(changes, name="b", is_primary=False)
    ranking = [(member(case.name), Stub(reports_primary_role=case.is_primary))]
    run.decide(run.s, ReplicaSelected, replica=member(case.name), ranking=ranking)
    assert run.result("choice") == expected
