"""How a promotion by Sentinel is explained to the checker of lost writes."""

from __future__ import annotations

from typing import Any

from pyredis.lab.checks.failover_model import ElectionRecord
from pyredis.lab.sentinel.failover_model import SentinelFailoverModel
from pyredis.sentinel.model.events import (
    ElectionStarted,
    GroupReset,
    MarkedSdown,
    ReplicaAdded,
    ReplicaSelected,
)
from tests.lab.checks.sentinels import PRIMARY, Deployment, member
from tests.lab.checks.stubs import DOWN, NOW, Changes, S, command, event, table

BEGUN = 90 * S
ELECTED = ElectionRecord({"c": BEGUN}, replaced="a", suspect=("a", 83 * S))
NO_CHOICE = ELECTED._replace(candidates={})
PROMOTE = command("b", NOW, "REPLICAOF NO ONE")
FAILOVER = command("a", NOW, "FAILOVER")
FORCED = command("s", BEGUN, "SENTINEL FAILOVER G")
COORDINATED = command("s", BEGUN, "SENTINEL FAILOVER G COORDINATED")


def at(time_us: int, kind: type, **fields: Any) -> tuple[int, Any]:
    return time_us, event(kind, **{"group": "g"} | fields)


def selects(name: str, time_us: int = 91 * S, **fields: Any) -> tuple[int, Any]:
    fields = {"replica": member(name), "primary": PRIMARY, "is_odown": False} | fields
    return at(time_us, ReplicaSelected, **fields)


def adds(name: str, time_us: int = S, group: str = "g") -> tuple[int, Any]:
    return at(time_us, ReplicaAdded, replica=member(name), group=group)


def failover(changes: Changes) -> tuple[Deployment, SentinelFailoverModel]:
    """Let s see SDOWN at 88 s, begin a failover at 90 s, and select b at 91 s."""
    run = Deployment()
    run.b.promote()
    sdown = [at(88 * S, MarkedSdown, member=PRIMARY)]
    case = run.apply(changes, commands=[], known=[adds("c")], sdown=sdown, last=[selects("b")])
    events = [adds("a"), adds("b"), *case.known, *case.sdown, at(BEGUN, ElectionStarted)]
    run.s.decisions += sorted(events + case.last, key=lambda each: each[0])
    model = SentinelFailoverModel(run)
    model.commands += case.commands
    return run, model


def suspected(time_s: int) -> ElectionRecord:
    return ELECTED._replace(suspect=("a", time_s * S))


def configured(line: str) -> Changes:
    return {"known": [], "scenario.lines": {"s": [f"sentinel {line} c 6379 more"]}}


@table(
    ({}, ELECTED),
    ({"a.engine.role": "slave"}, ELECTED),
    ({"c.config.replica_priority": 101}, ELECTED._replace(outranked=frozenset("c"))),
    ({"commands": [PROMOTE]}, ElectionRecord({"c": NOW}, PROMOTE, is_named=True)),
    ({"last": [selects("c")]}, ElectionRecord({"c": NOW}, suspect=("a", NOW))),
    ({"last": [], "commands": [FAILOVER]}, ElectionRecord({"c": NOW}, FAILOVER, is_handover=True)),
    ({"last": [selects("b", primary=member("c")), selects("b", 92 * S)]}, ELECTED),
    (
        {"last": [selects("b", primary=member("gone"))]},
        ELECTED._replace(replaced="gone:6379", suspect=("gone:6379", 83 * S)),
    ),
    # An operator's command
    ({"commands": [FORCED]}, ELECTED._replace(request=FORCED)),
    (
        {"commands": [FORCED], "last": [selects("b", is_odown=True)]},
        ELECTED._replace(request=FORCED),
    ),
    ({"commands": [FORCED._replace(time_us=BEGUN - 1), FORCED._replace(node="t")]}, ELECTED),
    ({"commands": [command("s", BEGUN, "SENTINEL FAILOVER OTHER")]}, ELECTED),
    ({"commands": [COORDINATED]}, ELECTED._replace(request=COORDINATED, is_handover=True)),
    ({"commands": [COORDINATED], "last": [selects("b", is_odown=True)]}, ELECTED),
    # c could have been promoted if it has been healthy for 4 s, or since the primary went down.
    ({"c.config.replica_priority": 0}, NO_CHOICE),
    ({"c>s.fault_free_us": 86 * S, "c.last_command_us": 86 * S, "c>t.blocked": True}, ELECTED),
    ({"c>s.fault_free_us": 86 * S + 1}, NO_CHOICE),
    ({"c.last_command_us": 86 * S + 1}, NO_CHOICE),
    ({"a.state": DOWN, "a.ended_us": 87 * S, "c.fault_free_us": 87 * S}, ELECTED),
    ({"a.state": DOWN, "a.ended_us": 87 * S, "c.fault_free_us": 87 * S + 1}, NO_CHOICE),
    ({"a.state": DOWN, "a.ended_us": NOW, "c.fault_free_us": BEGUN + 1}, NO_CHOICE),
    ({"a.ended_us": 87 * S, "c.fault_free_us": 87 * S}, NO_CHOICE),
    # The leader must have known it.
    ({"known": [adds("c", BEGUN - 1)]}, ELECTED),
    ({"known": [adds("c", BEGUN)]}, NO_CHOICE),
    ({"known": [adds("c", group="other")]}, NO_CHOICE),
    ({"known": [adds("c"), at(2 * S, GroupReset)]}, NO_CHOICE),
    ({"known": [adds("c"), at(2 * S, GroupReset, group="other")]}, ELECTED),
    (configured("known-replica g"), ELECTED),
    (configured("known-slave g"), ELECTED),
    (configured("known-replica other"), NO_CHOICE),
    (configured("known-sentinel g"), NO_CHOICE),
    # A fault explains it from twice down-after and a second before the last SDOWN on.
    ({"sdown": []}, suspected(85)),
    ({"sdown": [at(t * S, MarkedSdown, member=PRIMARY) for t in (50, 89, 91)]}, suspected(84)),
    ({"sdown": [at(t * S, MarkedSdown, member=PRIMARY) for t in (50, 90)]}, suspected(85)),
    ({"sdown": [at(S, MarkedSdown, member=member("c"))]}, suspected(85)),
    ({"sdown": [at(S, MarkedSdown, member=PRIMARY, group="other")]}, suspected(85)),
    ({"s.sentinel.groups": {}}, suspected(87)),
)
def test_promotion_of_b(changes: Changes, expected: ElectionRecord) -> None:
    run, model = failover(changes)
    assert model.election(run.b, run.a, 0) == expected


def test_a_reelection_is_a_selection_after_the_start_of_a_tenure() -> None:
    run, model = failover({})
    assert model.is_automatic
    assert model.reelection(run.b, 91 * S - 1) == ELECTED
    assert model.reelection(run.b, 91 * S) is None
