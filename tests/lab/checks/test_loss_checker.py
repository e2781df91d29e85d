"""The checks at each write, and the final count of lost, unavailable and split writes."""

from __future__ import annotations

from typing import Any

import pytest

from pyredis.lab.checks.loss_checker import LossChecker
from pyredis.lab.checks.losses import Cause, LostWrites, Verdict, bitmap, ledgers
from tests.lab.checks.stubs import NOW, Changes, Node, Run, S, ScriptedModel, command, table

EXCUSE = Verdict(Cause.INTERRUPTED_MOVE, "excuse")
MOVES = {"model.moves_keys": True}


class Group(Run):
    """The primary a, its replica b and a lone primary c, with the checker of lost writes."""

    def __init__(self) -> None:
        super().__init__()
        self.checker = LossChecker(ScriptedModel(self), self.violations.append)
        self.copies = self.checker.copies
        self.b.follow(self.a)
        self.world.now_us = S
        for node in self.nodes.values():
            self.copies.on_ready(node, "")
        self.world.now_us = NOW

    def hold(self, node: Node, *writes: int) -> None:
        node.hold(*writes)
        self.copies.observe(node)

    def write(self, node: Node, *writes: int) -> None:
        """Make a primary have these writes, and acknowledge the last."""
        self.hold(node, *writes)
        self.w.acknowledge(writes[-1], node.name, self.world.now_us)


LAG = S + 800  # with four syncs of each server
BEHIND = ["b lacks write 0 of w, although its link to a has been healthy since 50.000 s"]


@table(
    ({}, BEHIND),
    ({"age_us": LAG}, []),
    ({"b_has": (0,)}, []),
    ({"b_has": (0, 1)}, []),
    ({"b.replication.link_up": False}, []),
    ({"b.replication.address": None}, []),
    ({"b.replication.address": ("c", 6379)}, []),
    ({"b.disk.room_bytes": 0}, []),
    ({"copy.replication.changed_us": 50 * S + 1}, []),
    ({"copy.is_primary": True}, []),
    ({"copy.ready_us": None}, []),
    ({"copy.period": None}, []),
    ({"a>b.late_us": 50 * S - 1, "a.fault_free_us": 50 * S - 1}, BEHIND),
    ({"a>b.late_us": 50 * S}, []),
    ({"a.fault_free_us": 50 * S}, []),
    ({"a.last_command_us": 2 * S, "model.commands": [command("a", 2 * S, "SAVE")]}, []),
    ({"b.last_command_us": 2 * S, "model.commands": [command("b", 2 * S, "SAVE")]}, []),
)
def test_a_healthy_replica_lags_by_a_second_at_most(changes: Changes, expected: object) -> None:
    group = Group()
    group.copy, group.world.now_us = group.copies.of["b"], 50 * S
    group.write(group.a, 0)
    case = group.apply(changes, age_us=LAG + 1, b_has=())
    if case.b_has:
        group.hold(group.b, *case.b_has)
    group.world.now_us += case.age_us
    group.write(group.a, 0, 1)
    assert group.violations == expected


def lost_key(name: str) -> list[str]:
    return [f"a lost the key {name} of w"]


@table(
    ({}, lost_key("ns0")),
    ({"gone": []}, []),
    ({"gone": [b"other"]}, []),
    ({"gone": [b"ns0", b"fs1"]}, lost_key("fs1")),
    ({"w.load.mix": ()}, []),
    ({"a.config.maxmemory": 1}, []),
    ({"model.commands": [command("a", S, "DEL NS0")]}, []),
    ({"model.commands": [command("a", S, "GET NS0"), command("a", S, "DEL K")]}, lost_key("ns0")),
    ({"model.is_moving": True}, []),
    ({"model.is_moving": True, "writes_again": True}, lost_key("ns0")),
    ({"writes_again": True}, lost_key("ns0")),
)
def test_keys_that_existed_at_an_earlier_write(changes: Changes, expected: object) -> None:
    group = Group()
    group.w.load.mix = ("strings",)
    case = group.apply(changes, gone=[b"ns0"], writes_again=False)
    group.a.data.update(dict.fromkeys([b"ns0", b"fs1", b"other"], b"v"))
    group.write(group.a, 0)
    for key in case.gone:
        del group.a.data[key]
    group.write(group.a, 0, 2)
    if case.writes_again:
        group.model.is_moving = False
        group.write(group.a, 0, 2, 3)
    assert group.violations == expected


OLDER = (
    "w would read an older ledger on a: 1 write of w (0), acknowledged by a at 100.000 s: "
    "violation: a deleted them at 100.000 s while running as a primary"
)


@table(({}, [OLDER]), ({"model.separation": EXCUSE}, []))
def test_a_value_that_goes_back_is_reported_once(changes: Changes, expected: object) -> None:
    group = Group()
    group.apply(changes)
    for writes in ((0,), (1,), (1, 2)):
        group.write(group.a, *writes)
    assert group.violations == expected


def summary(group: Group) -> tuple[Any, ...]:
    found = group.checker.findings(group.w)
    return {each.numbers: each.cause for each in found.lost}, found.unavailable, found.split


@table(
    ({}, "violation"),
    (MOVES, "interrupted-move"),
)
def test_the_first_excuse_stays_with_a_key_that_moves(changes: Changes, expected: str) -> None:
    group = Group()
    group.apply(changes | {"model.not_serving": "c", "model.separation": EXCUSE})
    group.write(group.a, 0)
    group.hold(group.a)
    assert summary(group) == ({(0,): "interrupted-move"}, {}, 0)
    group.model.separation = None
    group.hold(group.a, 0)
    group.hold(group.a)
    assert summary(group) == ({(0,): expected}, {}, 0)


def test_a_violation_is_not_remembered_as_an_excuse() -> None:
    group = Group()
    group.apply(MOVES)
    for group.model.separation, expected in ((None, "violation"), (EXCUSE, "interrupted-move")):
        group.write(group.a, 0)
        group.hold(group.a)
        assert summary(group) == ({(0,): expected}, {}, 0)


ON_B = {"b (a replica)": 2}


@table(
    ({}, ({}, {}, 0)),
    ({"model.not_serving": "c"}, ({}, {}, 0)),
    ({"model.not_serving": "a"}, ({}, {"a (a primary), b (a replica)": 2}, 0)),
    ({"model.not_serving": "ac"}, ({}, {"a (a primary), b (a replica)": 2}, 0)),
    ({"is_down": True}, ({}, ON_B, 0)),
    ({"is_down": True, "b_has": (0,)}, ({(1,): "not-persisted"}, {"b (a replica)": 1}, 0)),
    (
        {"is_down": True, "b_has": (), "a.has_snapshot": True},
        ({}, {"a (down, in its files)": 2}, 0),
    ),
    ({"a_keeps": (1,)}, ({(0,): "violation"}, {}, 0)),
    ({"a_keeps": (1,), "model.not_serving": "c"}, ({(0,): "violation"}, {}, 0)),
    ({"a_keeps": (), "is_down": True}, ({(0, 1): "violation"}, {}, 0)),
)
def test_kept_lost_and_unavailable_writes(
    changes: Changes, expected: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "pyredis.lab.checks.data_copy.load_files", lambda n: [n.engine] * n.has_snapshot
    )
    group = Group()
    case = group.apply(changes, is_down=False, a_keeps=(0, 1), b_has=(0, 1))
    group.write(group.a, 0)
    group.write(group.a, 0, 1)
    group.b.hold(*case.b_has)
    group.a.hold(*case.a_keeps)
    if case.is_down:
        group.a.ended_us = NOW
        group.copies.on_end(group.a)
    assert summary(group) == expected


@table(
    ({}, ({}, {}, 1)),
    ({"last": "b"}, ({(0,): "ordered"}, {}, 2)),
    ({"model.not_serving": "a"}, ({(0,): "ordered"}, {}, 0)),
    ({"request": None}, ({(0,): "violation"}, {}, 1)),
)
def test_a_write_on_one_of_two_primaries(changes: Changes, expected: object) -> None:
    """b is promoted without the write 0. That is a loss if the client has turned to b."""
    group = Group()
    case = group.apply(changes, last="a", request=command("b", NOW, "REPLICAOF NO ONE"))
    group.write(group.a, 0)
    group.model.chosen = group.model.chosen._replace(request=case.request)
    group.b.promote()
    group.copies.observe(group.b)
    if case.last == "b":
        group.write(group.b, 1)
    assert summary(group) == expected


def test_the_first_of_several_primaries_without_a_write_gives_the_cause() -> None:
    group = Group()
    group.c.follow(group.a)
    group.copies.observe(group.c)
    group.write(group.a, 0)
    group.model.not_serving = "a"
    for node in (group.b, group.c):
        request = command(node.name, NOW, "REPLICAOF NO ONE")
        group.model.chosen = group.model.chosen._replace(request=request)
        node.promote()
        group.copies.observe(node)
    assert group.checker.findings(group.w).lost[0].why.startswith("b received")


def test_lost_writes_as_text() -> None:
    client = Run().w
    for number, node in enumerate("aabba"):
        client.acknowledge(number, node, (number + 1) * S)
    assert str(LostWrites.of(client, [4, 0, 2, 1], "cause", "why")) == (
        "4 writes of w (0-2, 4), acknowledged by a and b from 1.000 s to 5.000 s: cause: why"
    )
    client.load.wait, client.confirmed = (1, 100), len
    assert str(LostWrites.of(client, [2, 3], "cause", "why")) == (
        "2 writes of w (2-3), acknowledged by b from 3.000 s to 4.000 s, 2 confirmed by WAIT: "
        "cause: why"
    )


def test_ledgers_are_found_by_their_prefix() -> None:
    node = Run().a
    node.data.update({b"ledger:{tag}w": bytearray(b"\x80"), b"ledger:v": 12, b"other": b"x"})
    assert ledgers(node.engine) == {"w": b"\x80", "v": b"12"}
    assert bitmap(-1) == b"-1"
