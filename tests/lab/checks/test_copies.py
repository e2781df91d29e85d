"""What ``Copies`` records about periods, deletions and full syncs, for the rules of the causes."""

from __future__ import annotations

from typing import Any

from pyredis.lab.checks.copies import Copies
from pyredis.lab.checks.failover_model import ElectionRecord, Suspect
from pyredis.lab.checks.losses import Cause, Verdict
from pyredis.lab.checks.periods import Deletion, Overwrite, StartKind
from pyredis.lab.checks.write_sets import numbers
from tests.lab.checks.stubs import (
    DOWN,
    NOW,
    PAUSED,
    Changes,
    Node,
    Run,
    S,
    ScriptedModel,
    command,
    table,
)

BOOT, RESTART, PROMOTION, REELECTION = StartKind
EXCUSE = Verdict(Cause.INTERRUPTED_MOVE, "excuse")
ORDER = command("b", NOW, "ORDER")
MOVES = {"model.moves_keys": True}


class Group(Run):
    """The primary a and its replicas b and c, which all have the writes 0 and 1; and a lone d.

    They started at 1 s, and the writes arrived at 2 s.
    """

    def __init__(self, clients: str = "w") -> None:
        super().__init__("a b c d", "s", clients)
        self.written: list[str] = []  # the primaries that have executed a new write
        self.copies = Copies(
            ScriptedModel(self),
            lambda copy, client: self.written.append(copy.node.name),
            self.violations.append,
        )
        self.of = self.copies.of
        self.b.follow(self.a)
        self.c.follow(self.a)
        self.world.now_us = S
        for node in self.nodes.values():
            self.copies.on_ready(node, "")
        self.world.now_us = 2 * S
        for node in (self.a, self.b, self.c):
            self.hold(node, 0, 1)
        self.first = self.of["a"].period
        self.world.now_us = NOW
        self.written.clear()
        self.model.calls.clear()

    def hold(self, node: Node, *writes: int) -> None:
        node.hold(*writes)
        self.copies.observe(node)

    def send(self, node: Node, line: str) -> None:
        self.copies.on_command(node, line.encode().split())

    def promote(self, node: Node) -> Any:
        node.promote()
        self.copies.observe(node)
        return self.of[node.name].period

    def follow(self, node: Node, primary: Node, is_synced: bool = True) -> None:
        node.follow(primary, is_synced)
        self.copies.observe(node)


def test_numbers() -> None:
    assert list(numbers(0b1000101)) == [0, 2, 6]


def test_commands_are_normalized_and_reported_once_after_their_batch() -> None:
    group = Group()
    for line in ("slaveof no one", "restore-asking k 0 payload"):
        group.send(group.a, line)
    group.send(group.s, "sentinel reset *")
    assert group.model.commands[-1] == command("s", NOW, "SENTINEL RESET *")
    assert not group.model.calls
    for _ in range(2):
        group.copies.observe(group.a)
    assert group.model.calls == [
        ("command", "REPLICAOF", "NO", "ONE"),
        ("command", "RESTORE-ASKING", "K"),
    ]


def test_the_model_sees_each_batch_of_a_running_server() -> None:
    group, seen = Group(), []
    group.model.on_batch = seen.append
    group.copies.on_end(group.a)
    group.hold(group.a, 0, 1, 2)
    assert seen == [group.a]
    assert group.of["a"].memory.held == {"w": 0b11}


# Writes


@table(
    ({"value": b"\x81\x40"}, 0b10_1000_0001),
    ({"value": b"\x81\x40", "w.attempted": 9}, 0b1000_0001),
    ({"value": b"\x81\x40", "w.attempted": 10}, 0b10_1000_0001),
    ({"value": b"\xff"}, 0xFF),
    ({"value": 1}, 0b1000_1100),  # the bits of the digit
    ({"value": ["another type"]}, 0),
)
def test_the_writes_in_a_ledger(changes: Changes, expected: int) -> None:
    group = Group()
    group.d.data[b"ledger:w"] = group.apply(changes, value=None).value
    group.copies.observe(group.d)
    assert group.of["d"].memory.held == {"w": expected}


def test_a_ledger_that_changes_in_place_is_read_again() -> None:
    group = Group()
    ledger = group.a.data[b"ledger:w"] = bytearray(b"\xe0")
    group.copies.observe(group.a)
    ledger[0], group.world.now_us = 0xF0, NOW + 1
    group.copies.observe(group.a)
    assert group.of["a"].memory.arrived_us == {"w": {0: 2 * S, 1: 2 * S, 2: NOW, 3: NOW + 1}}
    assert (group.first.writes.ever_held, group.written) == ({"w": 0b1111}, ["a", "a"])


def test_a_write_that_moves_leaves_a_trail() -> None:
    group = Group()
    group.model.shards["d"] = "other"
    group.hold(group.d, 0)
    target = group.of["d"].period
    assert (group.copies.owners["w", 0], target.shard) == ([group.first, target], "other")
    assert (target.writes.ever_held, target.writes.ever_deleted, group.written) == (
        {"w": 0b1},
        {},
        [],
    )
    assert not group.model.calls
    for writes, is_sent in (((1,), True), ((0, 1), None), ((), False)):
        group.hold(group.a, *writes)
        assert group.model.calls == ([] if is_sent is None else [("migration", group.a, is_sent)])
        group.model.calls.clear()


def test_a_deleted_write_can_come_back() -> None:
    group = Group()
    group.hold(group.a, 0)
    assert (group.first.writes.ever_deleted, list(group.first.writes.deletions)) == (
        {"w": 0b10},
        [("w", 1)],
    )
    group.hold(group.a, 1)
    assert (group.first.writes.ever_deleted, list(group.first.writes.deletions)) == (
        {"w": 0b11},
        [("w", 0)],
    )
    assert group.first.writes.ever_held == {"w": 0b11}


def ordered(line: str) -> Verdict:
    return Verdict(Cause.ORDERED, f"a received {line} at 100.000 s")


@table(
    ({}, None),
    ({"model.separation": EXCUSE}, EXCUSE),
    ({"now": ["PING", "FLUSHALL SYNC"], "model.separation": EXCUSE}, ordered("FLUSHALL SYNC")),
    ({"now": ["CLUSTER RESET"]}, ordered("CLUSTER RESET")),
    ({"now": ["DEL ledger:w"]}, ordered("DEL LEDGER:W")),
    ({"now": ["CLUSTER INFO", "DEL other", "GET ledger:w", "MIGRATE b 1 ledger:w"]}, None),
    ({"before": ["a MULTI", "a FLUSHDB"], "now": ["PING", "EXEC"]}, ordered("FLUSHDB")),
    ({"before": ["a MULTI", "a FLUSHDB"], "now": ["PING"]}, None),
    ({"before": ["a FLUSHDB", "a MULTI", "d FLUSHDB"], "now": ["EXEC"]}, None),
    ({"before": ["a FLUSHDB"], "now": ["EXEC"]}, None),
)
def test_the_excuse_for_a_deletion(changes: Changes, expected: Verdict | None) -> None:
    group = Group()
    case = group.apply(changes, before=[], now=[])
    for line in case.before:
        group.send(group.nodes[line[0]], line[2:])
        group.copies.observe(group.nodes[line[0]])
    for line in case.now:
        group.send(group.a, line)
    group.hold(group.a, 1)
    assert group.first.writes.deletions == {("w", 0): Deletion(NOW, expected)}


DROPPED = ["b deleted write 0 of w, but its primary a did not"]
NO_LINK = {"b.replication.link_up": False}


@table(
    ({}, (DROPPED, {}, True)),
    (MOVES | {"keeps": ()}, (DROPPED, {}, True)),
    ({"a_keeps": (1,)}, ([], {}, True)),
    ({"a_keeps": (0,), "keeps": ()}, (DROPPED, {}, True)),
    ({"command": "DEL ledger:w"}, ([], {}, True)),
    # Without a link, only a full sync explains it.
    (NO_LINK, (DROPPED, {}, True)),
    (NO_LINK | {"b.replication.incoming_snapshot": 1}, ([], {"w": 0b01}, True)),
    (NO_LINK | {"b.history.replid": "other"}, ([], {"w": 0b01}, True)),
    (NO_LINK | {"b.history.replid": "other", "keeps": (0,)}, ([], {"w": 0b10}, True)),
    (NO_LINK | {"keeps": ()}, ([], {"w": 0b11}, False)),
    ({"b.history.replid": "other", "keeps": ()}, ([], {}, True)),
)
def test_a_replica_drops_a_write(changes: Changes, expected: object) -> None:
    group = Group()
    case = group.apply(changes, keeps=(1,), a_keeps=(0, 1), command="PING")
    group.hold(group.a, *case.a_keeps)
    group.send(group.b, case.command)
    group.hold(group.b, *case.keeps)
    assert (
        group.violations,
        group.of["b"].replication.flushed,
        group.of["b"].replication.was_synced,
    ) == expected


def test_a_replica_may_drop_what_an_earlier_primary_deleted() -> None:
    group = Group()
    group.hold(group.a, 1)
    group.hold(group.c, 1)
    group.promote(group.c)
    group.follow(group.b, group.c)
    group.hold(group.b, 1)
    assert not group.violations


def test_a_replica_of_no_known_primary_is_not_judged() -> None:
    group = Group()
    group.b.history.replid = "unknown"
    group.b.hold()
    group.copies.on_ready(group.b, "")
    group.hold(group.b, 0)
    group.hold(group.b)
    group.b.history.replid = "another"
    group.hold(group.b, 0)
    group.b.history.replid = "a third"
    group.hold(group.b)
    assert (group.of["b"].period, group.violations) == (None, [])
    assert group.promote(group.b).parent is None


def test_the_writes_of_one_client_are_enough_to_count_as_data() -> None:
    group = Group(clients="w idle")
    group.b.follow(group.d, is_synced=False)
    group.b.history.replid = "unknown"
    group.hold(group.b, 1)
    assert group.of["b"].replication.was_synced
    group.copies.on_ready(group.b, "")
    assert group.of["b"].period is group.first
    group.c.hold(0, client="idle")
    group.copies.observe(group.c)
    group.c.follow(group.d, is_synced=False)
    group.c.data.clear()
    group.copies.observe(group.c)
    group.c.hold(0, 1)
    group.c.follow(group.d)
    group.copies.observe(group.c)
    assert list(group.of["d"].period.writes.overwrites) == [("idle", 0)]


# Starts and ends


@table(
    ({}, ({}, 1)),
    ({"a.config.appendonly": True}, ({"w": 0b111}, 1)),
    ({"a.has_snapshot": True}, ({"w": 0b111}, 1)),
    ({"a.has_snapshot": True, "is_erased": True}, ({}, 1)),
)
def test_a_server_that_is_down_may_have_files(changes: Changes, expected: object) -> None:
    group = Group()
    case = group.apply(changes, is_erased=False)
    group.a.hold(0, 1, 2)
    group.copies.on_end(group.a)
    if case.is_erased:
        group.a.erase()
    group.copies.on_end(group.a)  # it fails to load its files
    assert (group.of["a"].possibly_stored(), group.model.calls.count(("end", group.a))) == expected


@table(
    ({}, (RESTART, "a", "old")),
    ({"keeps": ()}, (RESTART, "a", "old")),
    ({"name": "b"}, (BOOT, "a", "new")),
    ({"name": "b", "keeps": ()}, (BOOT, None, "new")),
)
def test_a_server_starts_as_a_primary(changes: Changes, expected: object) -> None:
    group = Group()
    case = group.apply(changes, name="a", keeps=(0,))
    node, group.first.shard = group.nodes[case.name], "old"
    group.model.shards[node.name] = "new"
    node.promote()
    node.hold(*case.keeps)
    group.copies.on_ready(node, "how it ended")
    period = group.of[node.name].period
    assert (period.start.kind, period.parent and period.parent.node, period.shard) == expected
    assert (period.start.previous_exit, period.start.time_us, period.start.was_synced) == (
        "how it ended",
        NOW,
        False,
    )
    assert group.first.children == ([period] if period.parent else [])
    assert group.model.calls == [("new primary", node, group.a)]
    assert group.copies.takeovers == 0


@table(({"keeps": (0,)}, True), ({"keeps": ()}, False))
def test_a_primary_starts_as_a_replica(changes: Changes, expected: bool) -> None:
    group = Group()
    group.a.hold(*changes["keeps"])
    group.a.follow(group.d, is_synced=False)
    group.a.history.replid = "unknown"
    group.copies.on_ready(group.a, "")
    copy = group.of["a"]
    assert (copy.period is group.first) is expected
    assert (
        copy.replication.is_configured,
        copy.replication.was_synced,
        copy.replication.changed_us,
    ) == (True, False, NOW)
    assert not group.model.calls


# Changes of roles


@table(
    ({}, (None, False)),
    ({"commands": ["PING", "REPLICAOF d 6379"]}, (command("a", NOW, "REPLICAOF D 6379"), False)),
    ({"a.replication.failover.active": True}, (None, True)),
)
def test_demotion(changes: Changes, expected: object) -> None:
    group = Group()
    copy, group.model.separation = group.of["a"], EXCUSE
    for line in group.apply(changes, commands=[]).commands:
        group.send(group.a, line)
    group.follow(group.a, group.d, is_synced=False)
    assert (copy.is_primary, copy.replication.was_synced, copy.period) == (False, True, group.first)
    assert (group.first.demotion.migration_verdicts, group.first.demotion.followed) == (
        {"w": EXCUSE},
        None,
    )

    group.model.separation, group.a.replication.failover.active = None, False
    group.world.now_us += 1
    group.follow(group.a, group.d)
    assert (copy.replication.replicaof, copy.replication.is_configured) == expected
    assert (
        copy.role_since_us,
        copy.replication.changed_us,
        group.first.demotion.migration_verdicts,
    ) == (NOW, NOW + 1, {"w": EXCUSE})
    assert copy.period is group.first.demotion.followed is group.of["d"].period

    group.world.now_us += 1
    group.copies.observe(group.a)
    assert copy.replication.changed_us == NOW + 1


def test_only_its_own_server_makes_a_period_join_another() -> None:
    group = Group()
    group.follow(group.b, group.d)
    assert group.first.demotion.followed is None
    group.follow(group.a, group.d)
    second = group.promote(group.c)
    group.follow(group.a, group.c)
    assert group.first.demotion.followed is group.of["d"].period
    group.a.history.replid = "a" * 40
    group.copies.observe(group.a)
    group.follow(group.a, group.c)
    assert (group.first.demotion.followed, group.of["a"].period) == (group.of["d"].period, second)


def test_a_primary_that_takes_a_new_replication_id_keeps_its_period() -> None:
    group = Group()
    group.d.history.replid = "new"
    group.copies.observe(group.d)
    group.follow(group.b, group.d)
    assert group.of["b"].period is group.of["d"].period


@table(
    ({}, (PROMOTION, "a", 0)),
    ({"model.chosen": ElectionRecord({"c": NOW})}, (PROMOTION, "a", 1)),
    ({"model.chosen": ElectionRecord({}, is_handover=True)}, (PROMOTION, "a", 1)),
    ({"model.chosen": ElectionRecord({}, is_detached=True)}, (BOOT, None, 0)),
    ({"model.shards": {"b": "other"}}, (PROMOTION, None, 0)),
)
def test_promotion(changes: Changes, expected: object) -> None:
    group = Group()
    group.apply(changes | {"d.incarnation": 0})
    period = group.promote(group.b)
    assert (
        period.start.kind,
        period.parent and period.parent.node,
        group.copies.takeovers,
    ) == expected
    assert (period.writes.ever_held, period.start.was_synced, period.start.election) == (
        {"w": 0b11},
        True,
        group.model.chosen,
    )
    assert {name: each.is_primary for name, each in period.start.peers.items()} == {
        "a": True,
        "c": False,
    }
    assert group.model.calls == [
        ("election", group.b, group.a, S),
        ("new primary", group.b, group.a),
    ]
    assert (group.copies.owners["w", 0], group.written) == ([group.first], [])
    assert (period.shard, group.of["b"].role_since_us) == (group.model.shard(group.b), NOW)


def test_a_write_in_the_batch_of_a_promotion_belongs_to_the_new_period() -> None:
    group = Group()
    group.b.hold(0, 1, 2)
    period = group.promote(group.b)
    assert (group.copies.owners["w", 2], group.written, period.writes.ever_deleted) == (
        [period],
        ["b"],
        {},
    )


@table(
    ({}, (DROPPED, {})),
    (MOVES, ([], {"w": 0b11})),
    (MOVES | {"keeps": (1,)}, (DROPPED, {})),
    (MOVES | {"name": "a"}, ([], {"w": 0b11})),
)
def test_a_deletion_in_the_batch_of_a_promotion(changes: Changes, expected: object) -> None:
    group = Group()
    case = group.apply(changes, keeps=(), name="b")
    group.nodes[case.name].hold(*case.keeps)
    period = group.promote(group.nodes[case.name])
    assert (group.violations, period.writes.ever_deleted) == expected


@table(
    ({"candidates": {}}, {}),
    ({"candidates": {"c": NOW - 1}}, {"w": 0b011}),
    ({"candidates": {"c": NOW}}, {"w": 0b111}),
)
def test_a_candidate_offers_the_writes_it_had_in_time(changes: Changes, expected: object) -> None:
    group = Group()
    group.hold(group.c, 0, 1, 2)
    group.model.chosen = ElectionRecord(changes["candidates"])
    snapshot = group.promote(group.b).start.peers["c"]
    assert (snapshot.held, snapshot.electable) == ({"w": 0b111}, expected)


def test_a_primary_that_is_down_is_no_primary() -> None:
    group = Group()
    group.copies.on_end(group.a)
    snapshot = group.promote(group.b).start.peers["a"]
    assert (snapshot.is_primary, snapshot.fault) == (False, "a was restarted at 0.000 s")


CUT_OFF = "a was cut off or stalled"
DISK = "a had a new address, or a full or slow disk"
SUSPECT = {"model.chosen": ElectionRecord({}, suspect=Suspect("a", 50 * S))}
STALLED = {"model.is_automatic": True, "a.last_command_us": 60 * S, "command": "DEBUG SLEEP 1"}


@table(
    ({}, ""),
    ({"a.state": DOWN, "a.ended_us": 7 * S}, "a went down at 7.000 s (killed)"),
    ({"a.state": PAUSED, "a.paused_us": 7 * S}, "a was paused at 7.000 s"),
    ({"a.incarnation": 2, "a.booted_us": S}, "a was restarted at 1.000 s"),
    (SUSPECT | {"a.incarnation": 2}, ""),
    ({"a.disk.room_bytes": 0}, DISK),
    ({"a.disk.room_bytes": 1, "a.sync_us": 50_000}, ""),
    ({"a.sync_us": 50_001}, DISK),
    ({"steps": {S: "new-address a", 2 * S: "heal"}}, DISK),
    ({"steps": {NOW: "new-address a"}}, DISK),
    ({"steps": {S - 1: "new-address a", S: "new-address b", NOW + 1: "new-address a"}}, ""),
    # Faults count since it became a primary, or since they can explain the election.
    ({"a>s.fault_free_us": S, "a>s.late_us": S, "s.host.resolver.changed_us": S}, ""),
    ({"a>s.fault_free_us": S + 1}, CUT_OFF),
    ({"a>s.late_us": S + 1}, "the network of a was unreliable"),
    ({"s.host.resolver.changed_us": S + 1}, "a Sentinel could not resolve the name of a"),
    (SUSPECT | {"a.fault_free_us": 50 * S - 1}, ""),
    (SUSPECT | {"a.fault_free_us": 50 * S}, CUT_OFF),
    (
        {"model.chosen": SUSPECT["model.chosen"]._replace(request=ORDER), "a.fault_free_us": 2 * S},
        CUT_OFF,
    ),
    ({"is_demoted": True}, "a had become a replica"),
    ({"is_demoted": True, "command": "REPLICAOF d 6379"}, ""),
    (STALLED, "a may have been stalled by a command at 60.000 s"),
    (STALLED | {"model.is_automatic": False}, ""),
    (STALLED | {"command": "GET k"}, ""),
    (STALLED | SUSPECT | {"a.last_command_us": 50 * S}, ""),
)
def test_the_fault_of_a_replaced_primary(changes: Changes, expected: str) -> None:
    group = Group()
    group.scenario.sentinels.append("d")  # whose resolver works
    case = group.apply(changes, steps={}, is_demoted=False, command="PING")
    for time_us, line in case.steps.items():
        group.add_step(time_us, line)
    group.send(group.a, case.command)
    if case.is_demoted:
        group.follow(group.a, group.d, is_synced=False)
    assert group.promote(group.b).start.peers["a"].fault == expected


# Full syncs


def full_sync(group: Group, node: Node, primary: Node, *writes: int) -> None:
    """Make a replica discard its data in two steps, and then load ``writes``."""
    node.follow(primary, is_synced=False)
    node.replication.incoming_snapshot = 1
    for kept in ((1,), ()):
        group.hold(node, *kept)
    node.follow(primary)
    group.hold(node, *writes)


def test_a_full_sync_overwrites_the_writes_that_it_does_not_bring_back() -> None:
    group = Group()
    group.send(group.b, "REPLICAOF d 6379")
    full_sync(group, group.b, group.d, 1)
    full_sync(group, group.c, group.d)
    assert group.of["d"].period.writes.overwrites == {
        ("w", 0): Overwrite("b", NOW, command("b", NOW, "REPLICAOF D 6379"), False),
        ("w", 1): Overwrite("c", NOW, None, False),
    }
    assert (group.of["b"].replication.flushed, group.violations) == ({}, [])


@table(
    ({}, REELECTION),
    ({"model.chosen_again": None}, BOOT),
    ({"writes": (0, 1)}, BOOT),
    ({"is_primary": False}, BOOT),
    ({"has_restarted": True}, BOOT),
)
def test_a_full_sync_reveals_a_reelection(changes: Changes, expected: StartKind) -> None:
    group = Group()
    group.model.chosen_again = ElectionRecord({"b": NOW})
    case = group.apply(changes, writes=(), is_primary=True, has_restarted=False)
    group.of["d"].is_primary = case.is_primary
    if case.has_restarted:
        group.d.promote()
        group.copies.on_ready(group.d, "")
        group.d.history.replid = "d" * 40  # b still loads the snapshot of the old process
    full_sync(group, group.b, group.d, *case.writes)
    period = group.of["b"].period
    assert period.start.kind is expected
    if expected is REELECTION:
        assert (period.start.peers["b"].electable, group.of["b"].memory.held) == (
            {"w": 0b11},
            {"w": 0},
        )
        assert len(period.writes.overwrites) == 2
