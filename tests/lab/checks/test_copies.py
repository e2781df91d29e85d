"""What ``Copies`` records about tenures, deletions and full syncs, for the rules of the causes."""

from collections.abc import Sequence

import pytest

from pyredis.lab.checks.failover_model import ElectionRecord
from pyredis.lab.checks.losses import Cause, LossVerdict
from pyredis.lab.checks.tenures import Deletion, Overwrite, StartKind, Tenure
from pyredis.lab.checks.write_sets import numbers
from tests.lab.checks.stubs import NOW, S, StubDataNode, command
from tests.lab.checks.tracked_group import TrackedGroup, full_sync

BOOT = StartKind.BOOT
RESTART = StartKind.RESTART
PROMOTION = StartKind.PROMOTION
REELECTION = StartKind.REELECTION
SEPARATION = LossVerdict(Cause.INTERRUPTED_MOVE, "separated")


@pytest.fixture
def run() -> TrackedGroup:
    return TrackedGroup()


def test_numbers() -> None:
    assert list(numbers(0b1000101)) == [0, 2, 6]


def test_commands_are_normalized_and_reported_once_after_their_batch(run: TrackedGroup) -> None:
    for line in ("slaveof no one", "restore-asking k 0 payload"):
        run.send(run.a, line)
    run.send(run.s, "sentinel reset *")
    assert run.model.commands[-1] == command("s", NOW, "SENTINEL RESET *")
    assert not run.model.calls
    for _ in range(2):
        run.copies.observe(run.a)
    assert run.model.calls == [
        ("command", "REPLICAOF", "NO", "ONE"),
        ("command", "RESTORE-ASKING", "K"),
    ]


def test_the_model_sees_each_batch_of_a_running_server() -> None:
    run = TrackedGroup()
    seen = []
    run.model.on_batch = seen.append
    run.copies.on_end(run.a)
    run.hold(run.a, 0, 1, 2)
    assert seen == [run.a]
    assert run.of["a"].memory.held == {"w": 0b11}


# Writes


class TestReadingALedger:
    def test_bits_count_from_the_left(self, run: TrackedGroup) -> None:
        run.d.data[b"ledger:w"] = b"\x81\x40"
        run.copies.observe(run.d)
        assert run.of["d"].memory.held == {"w": 0b10_1000_0001}

    def test_a_write_that_was_never_sent_is_ignored(self, run: TrackedGroup) -> None:
        run.w.ledger.attempted = 9
        run.d.data[b"ledger:w"] = b"\x81\x40"
        run.copies.observe(run.d)
        assert run.of["d"].memory.held == {"w": 0b1000_0001}

    def test_the_last_write_that_was_sent_counts(self, run: TrackedGroup) -> None:
        run.w.ledger.attempted = 10
        run.d.data[b"ledger:w"] = b"\x81\x40"
        run.copies.observe(run.d)
        assert run.of["d"].memory.held == {"w": 0b10_1000_0001}

    def test_a_full_byte(self, run: TrackedGroup) -> None:
        run.d.data[b"ledger:w"] = b"\xff"
        run.copies.observe(run.d)
        assert run.of["d"].memory.held == {"w": 0xFF}

    def test_an_integer_has_the_bits_of_its_digits(self, run: TrackedGroup) -> None:
        run.d.data[b"ledger:w"] = 1
        run.copies.observe(run.d)
        assert run.of["d"].memory.held == {"w": 0b1000_1100}

    def test_another_type_has_no_writes(self, run: TrackedGroup) -> None:
        run.d.data[b"ledger:w"] = ["another type"]
        run.copies.observe(run.d)
        assert run.of["d"].memory.held == {"w": 0}


def test_a_ledger_that_changes_in_place_is_read_again(run: TrackedGroup) -> None:
    ledger = run.a.data[b"ledger:w"] = bytearray(b"\xe0")
    run.copies.observe(run.a)
    ledger[0] = 0xF0
    run.world.now_us = NOW + 1
    run.copies.observe(run.a)
    assert run.of["a"].memory.arrived_us == {"w": {0: 2 * S, 1: 2 * S, 2: NOW, 3: NOW + 1}}
    assert run.first.writes.ever_held == {"w": 0b1111}
    assert run.written == ["a", "a"]


def test_a_write_that_moves_gets_a_second_owner(run: TrackedGroup) -> None:
    run.model.shards["d"] = "other"
    run.hold(run.d, 0)
    target = run.of["d"].tenure
    assert run.copies.owners["w", 0] == [run.first, target]
    assert target.shard == "other"
    assert target.writes.ever_held == {"w": 0b1}
    assert target.writes.ever_deleted == {}
    assert run.written == []
    assert not run.model.calls

    run.hold(run.a, 1)  # The source deletes the write that has moved.
    assert run.model.calls == [("migration", run.a, {"is_sent": True})]
    run.model.calls.clear()
    run.hold(run.a, 0, 1)
    assert not run.model.calls
    run.hold(run.a)  # Now it also deletes one that has not.
    assert run.model.calls == [("migration", run.a, {"is_sent": False})]


def test_a_deleted_write_can_come_back(run: TrackedGroup) -> None:
    run.hold(run.a, 0)
    assert run.first.writes.ever_deleted == {"w": 0b10}
    assert list(run.first.writes.deletions) == [("w", 1)]
    run.hold(run.a, 1)
    assert run.first.writes.ever_deleted == {"w": 0b11}
    assert list(run.first.writes.deletions) == [("w", 0)]
    assert run.first.writes.ever_held == {"w": 0b11}


def ordered(line: str) -> LossVerdict:
    return LossVerdict(Cause.ORDERED, f"a received {line} at 100.000 s")


def run_batch(run: TrackedGroup, node: StubDataNode, line: str) -> None:
    """Let a server execute a command in a batch of its own."""
    run.send(node, line)
    run.copies.observe(node)


class TestJustificationOfADeletion:
    """The primary deletes write 0, and keeps write 1."""

    def test_none(self, run: TrackedGroup) -> None:
        run.hold(run.a, 1)
        assert run.first.writes.deletions == {("w", 0): Deletion(NOW, None)}

    def test_an_interrupted_move(self, run: TrackedGroup) -> None:
        run.model.separation = SEPARATION
        run.hold(run.a, 1)
        assert run.first.writes.deletions == {("w", 0): Deletion(NOW, SEPARATION)}

    def test_a_command_takes_precedence_over_a_move(self, run: TrackedGroup) -> None:
        run.model.separation = SEPARATION
        run.send(run.a, "PING")
        run.send(run.a, "FLUSHALL SYNC")
        run.hold(run.a, 1)
        assert run.first.writes.deletions == {("w", 0): Deletion(NOW, ordered("FLUSHALL SYNC"))}

    def test_a_reset(self, run: TrackedGroup) -> None:
        run.send(run.a, "CLUSTER RESET")
        run.hold(run.a, 1)
        assert run.first.writes.deletions == {("w", 0): Deletion(NOW, ordered("CLUSTER RESET"))}

    def test_a_command_that_deletes_the_ledger(self, run: TrackedGroup) -> None:
        run.send(run.a, "DEL ledger:w")
        run.hold(run.a, 1)
        assert run.first.writes.deletions == {("w", 0): Deletion(NOW, ordered("DEL LEDGER:W"))}

    def test_not_commands_that_keep_the_ledger(self, run: TrackedGroup) -> None:
        run.send(run.a, "CLUSTER INFO")
        run.send(run.a, "DEL other")
        run.send(run.a, "GET ledger:w")
        run.send(run.a, "MIGRATE b 1 ledger:w")
        run.hold(run.a, 1)
        assert run.first.writes.deletions == {("w", 0): Deletion(NOW, None)}

    def test_a_command_in_a_transaction(self, run: TrackedGroup) -> None:
        run_batch(run, run.a, "MULTI")
        run_batch(run, run.a, "FLUSHDB")
        run.send(run.a, "PING")
        run.send(run.a, "EXEC")
        run.hold(run.a, 1)
        assert run.first.writes.deletions == {("w", 0): Deletion(NOW, ordered("FLUSHDB"))}

    def test_not_a_transaction_that_is_still_open(self, run: TrackedGroup) -> None:
        run_batch(run, run.a, "MULTI")
        run_batch(run, run.a, "FLUSHDB")
        run.send(run.a, "PING")
        run.hold(run.a, 1)
        assert run.first.writes.deletions == {("w", 0): Deletion(NOW, None)}

    def test_not_commands_outside_the_transaction(self, run: TrackedGroup) -> None:
        run_batch(run, run.a, "FLUSHDB")
        run_batch(run, run.a, "MULTI")
        run_batch(run, run.d, "FLUSHDB")
        run.send(run.a, "EXEC")
        run.hold(run.a, 1)
        assert run.first.writes.deletions == {("w", 0): Deletion(NOW, None)}

    def test_not_exec_without_multi(self, run: TrackedGroup) -> None:
        run_batch(run, run.a, "FLUSHDB")
        run.send(run.a, "EXEC")
        run.hold(run.a, 1)
        assert run.first.writes.deletions == {("w", 0): Deletion(NOW, None)}


DROPPED = ["b deleted write 0 of w, but its primary a did not"]


class TestReplicaDropsAWrite:
    def test_that_its_primary_keeps(self, run: TrackedGroup) -> None:
        run.send(run.b, "PING")  # An unrelated command justifies nothing.
        run.hold(run.b, 1)
        assert run.violations == DROPPED
        assert run.of["b"].replication.flushed == {}
        assert run.of["b"].replication.was_synced is True

    def test_in_a_cluster(self, run: TrackedGroup) -> None:
        run.model.moves_keys = True
        run.hold(run.b)
        assert run.violations == DROPPED
        assert run.of["b"].replication.flushed == {}
        assert run.of["b"].replication.was_synced is True

    def test_that_its_primary_deleted(self, run: TrackedGroup) -> None:
        run.hold(run.a, 1)
        run.hold(run.b, 1)
        assert run.violations == []
        assert run.of["b"].replication.flushed == {}
        assert run.of["b"].replication.was_synced is True

    def test_and_more_than_its_primary_deleted(self, run: TrackedGroup) -> None:
        run.hold(run.a, 0)
        run.hold(run.b)
        assert run.violations == DROPPED
        assert run.of["b"].replication.flushed == {}
        assert run.of["b"].replication.was_synced is True

    def test_on_a_command(self, run: TrackedGroup) -> None:
        run.send(run.b, "DEL ledger:w")
        run.hold(run.b, 1)
        assert run.violations == []
        assert run.of["b"].replication.flushed == {}
        assert run.of["b"].replication.was_synced is True

    # Without a link, only a full sync explains it.

    def test_without_a_link(self, run: TrackedGroup) -> None:
        run.b.replication.link_up = False
        run.hold(run.b, 1)
        assert run.violations == DROPPED
        assert run.of["b"].replication.flushed == {}
        assert run.of["b"].replication.was_synced is True

    def test_while_loading_a_snapshot(self, run: TrackedGroup) -> None:
        run.b.replication.link_up = False
        run.b.replication.receiver.snapshot = 1
        run.hold(run.b, 1)
        assert run.violations == []
        assert run.of["b"].replication.flushed == {"w": 0b01}
        assert run.of["b"].replication.was_synced is True

    def test_with_a_new_replication_id(self, run: TrackedGroup) -> None:
        run.b.replication.link_up = False
        run.b.replication.history.replid = "other"
        run.hold(run.b, 1)
        assert run.violations == []
        assert run.of["b"].replication.flushed == {"w": 0b01}
        assert run.of["b"].replication.was_synced is True

    def test_other_than_the_first_with_a_new_replication_id(self, run: TrackedGroup) -> None:
        run.b.replication.link_up = False
        run.b.replication.history.replid = "other"
        run.hold(run.b, 0)
        assert run.violations == []
        assert run.of["b"].replication.flushed == {"w": 0b10}
        assert run.of["b"].replication.was_synced is True

    def test_and_all_other_data(self, run: TrackedGroup) -> None:
        run.b.replication.link_up = False
        run.hold(run.b)
        assert run.violations == []
        assert run.of["b"].replication.flushed == {"w": 0b11}
        assert run.of["b"].replication.was_synced is False

    def test_in_a_full_sync_within_one_batch(self, run: TrackedGroup) -> None:
        run.b.replication.history.replid = "other"
        run.hold(run.b)
        assert run.violations == []
        assert run.of["b"].replication.flushed == {}
        assert run.of["b"].replication.was_synced is True


def test_a_replica_may_drop_what_an_earlier_primary_deleted(run: TrackedGroup) -> None:
    run.hold(run.a, 1)
    run.hold(run.c, 1)
    run.promote(run.c)
    run.follow(run.b, run.c)
    run.hold(run.b, 1)
    assert not run.violations


def test_a_replica_of_no_known_primary_is_not_judged(run: TrackedGroup) -> None:
    run.b.replication.history.replid = "unknown"
    run.b.hold()
    run.copies.on_ready(run.b, "")
    run.hold(run.b, 0)
    run.hold(run.b)
    run.b.replication.history.replid = "another"
    run.hold(run.b, 0)
    run.b.replication.history.replid = "a third"
    run.hold(run.b)
    assert run.of["b"].tenure is None
    assert run.violations == []
    assert run.promote(run.b).parent is None


def test_the_writes_of_one_client_are_enough_to_count_as_data() -> None:
    run = TrackedGroup(clients="w idle")
    run.b.follow(run.d, is_synced=False)
    run.b.replication.history.replid = "unknown"
    run.hold(run.b, 1)
    assert run.of["b"].replication.was_synced
    run.copies.on_ready(run.b, "")
    assert run.of["b"].tenure is run.first
    run.c.hold(0, client="idle")
    run.copies.observe(run.c)
    run.c.follow(run.d, is_synced=False)
    run.c.data.clear()
    run.copies.observe(run.c)
    run.c.hold(0, 1)
    run.c.follow(run.d)
    run.copies.observe(run.c)
    assert list(run.of["d"].tenure.writes.overwrites) == [("idle", 0)]


# Starts and ends


class TestFilesOfAServerThatIsDown:
    def test_none(self, run: TrackedGroup) -> None:
        run.a.hold(0, 1, 2)
        run.copies.on_end(run.a)
        run.copies.on_end(run.a)  # The next process fails to load its files.
        assert run.of["a"].possibly_stored() == {}
        assert run.model.calls.count(("end", run.a)) == 1

    def test_an_aof(self, run: TrackedGroup) -> None:
        run.a.config.appendonly = True
        run.a.hold(0, 1, 2)
        run.copies.on_end(run.a)
        run.copies.on_end(run.a)  # The next process fails to load its files.
        assert run.of["a"].possibly_stored() == {"w": 0b111}
        assert run.model.calls.count(("end", run.a)) == 1

    def test_a_snapshot(self, run: TrackedGroup) -> None:
        run.a.has_snapshot = True
        run.a.hold(0, 1, 2)
        run.copies.on_end(run.a)
        run.copies.on_end(run.a)  # The next process fails to load its files.
        assert run.of["a"].possibly_stored() == {"w": 0b111}
        assert run.model.calls.count(("end", run.a)) == 1

    def test_an_erased_snapshot(self, run: TrackedGroup) -> None:
        run.a.has_snapshot = True
        run.a.hold(0, 1, 2)
        run.copies.on_end(run.a)
        run.a.erase()
        run.copies.on_end(run.a)  # The next process fails to load its files.
        assert run.of["a"].possibly_stored() == {}
        assert run.model.calls.count(("end", run.a)) == 1


def restart_as_primary(run: TrackedGroup, node: StubDataNode, keeps: Sequence[int]) -> Tenure:
    """Restart a server with a new shard ID. Check what all such tenures have in common."""
    run.first.shard = "old"
    run.model.shards[node.name] = "new"
    node.promote()
    node.hold(*keeps)
    run.copies.on_ready(node, "how it ended")
    tenure = run.of[node.name].tenure
    assert tenure.start.previous_exit == "how it ended"
    assert tenure.start.time_us == NOW
    assert not tenure.start.was_synced
    assert run.first.children == ([tenure] if tenure.parent else [])
    assert run.model.calls == [("new primary", node, run.a)]
    assert run.copies.takeovers == 0
    return tenure


class TestRestartAsPrimary:
    def test_a_primary_with_data(self, run: TrackedGroup) -> None:
        tenure = restart_as_primary(run, run.a, keeps=[0])
        assert tenure.start.kind is RESTART
        assert tenure.parent is run.first
        assert tenure.shard == "old"

    def test_an_empty_primary(self, run: TrackedGroup) -> None:
        tenure = restart_as_primary(run, run.a, keeps=[])
        assert tenure.start.kind is RESTART
        assert tenure.parent is run.first
        assert tenure.shard == "old"

    def test_a_replica_with_data(self, run: TrackedGroup) -> None:
        tenure = restart_as_primary(run, run.b, keeps=[0])
        assert tenure.start.kind is BOOT
        assert tenure.parent is run.first
        assert tenure.shard == "new"

    def test_an_empty_replica(self, run: TrackedGroup) -> None:
        tenure = restart_as_primary(run, run.b, keeps=[])
        assert tenure.start.kind is BOOT
        assert tenure.parent is None
        assert tenure.shard == "new"


class TestRestartAsReplica:
    @pytest.fixture(autouse=True)
    def set_up(self, run: TrackedGroup) -> None:
        run.a.follow(run.d, is_synced=False)
        run.a.replication.history.replid = "unknown"

    def test_data_keep_their_tenure(self, run: TrackedGroup) -> None:
        run.a.hold(0)
        run.copies.on_ready(run.a, "")
        copy = run.of["a"]
        assert copy.tenure is run.first
        assert copy.replication.is_configured
        assert not copy.replication.was_synced
        assert copy.replication.changed_us == NOW
        assert not run.model.calls

    def test_an_empty_server_has_no_tenure(self, run: TrackedGroup) -> None:
        run.a.hold()
        run.copies.on_ready(run.a, "")
        copy = run.of["a"]
        assert copy.tenure is None
        assert copy.replication.is_configured
        assert not copy.replication.was_synced
        assert copy.replication.changed_us == NOW
        assert not run.model.calls


# Changes of roles


def demote_a(run: TrackedGroup) -> None:
    """Let a follow d and then sync with it. Check what each of these batches records."""
    copy = run.of["a"]
    run.model.separation = SEPARATION
    run.follow(run.a, run.d, is_synced=False)
    assert copy.is_primary is False
    assert copy.replication.was_synced is True
    assert copy.tenure == run.first
    assert run.first.demotion.migration_verdicts == {"w": SEPARATION}
    assert run.first.demotion.followed is None

    run.model.separation = None
    run.a.replication.failover.active = False
    run.world.now_us += 1
    run.follow(run.a, run.d)
    assert copy.role_since_us == NOW
    assert copy.replication.changed_us == NOW + 1
    assert run.first.demotion.migration_verdicts == {"w": SEPARATION}
    assert copy.tenure is run.first.demotion.followed is run.of["d"].tenure

    run.world.now_us += 1
    run.copies.observe(run.a)
    assert copy.replication.changed_us == NOW + 1


class TestDemotion:
    def test_without_a_command(self, run: TrackedGroup) -> None:
        demote_a(run)
        assert run.of["a"].replication.replicaof is None
        assert run.of["a"].replication.is_configured is False

    def test_by_replicaof(self, run: TrackedGroup) -> None:
        run.send(run.a, "PING")
        run.send(run.a, "REPLICAOF d 6379")
        demote_a(run)
        assert run.of["a"].replication.replicaof == command("a", NOW, "REPLICAOF D 6379")
        assert run.of["a"].replication.is_configured is False

    def test_by_failover(self, run: TrackedGroup) -> None:
        run.a.replication.failover.active = True
        demote_a(run)
        assert run.of["a"].replication.replicaof is None
        assert run.of["a"].replication.is_configured is True


def test_only_its_own_server_makes_a_tenure_join_another(run: TrackedGroup) -> None:
    run.follow(run.b, run.d)
    assert run.first.demotion.followed is None
    run.follow(run.a, run.d)
    second = run.promote(run.c)
    run.follow(run.a, run.c)
    assert run.first.demotion.followed is run.of["d"].tenure
    run.a.replication.history.replid = "a" * 40
    run.copies.observe(run.a)
    run.follow(run.a, run.c)
    assert run.first.demotion.followed == run.of["d"].tenure
    assert run.of["a"].tenure == second


def test_a_primary_that_takes_a_new_replication_id_keeps_its_tenure(run: TrackedGroup) -> None:
    run.d.replication.history.replid = "new"
    run.copies.observe(run.d)
    run.follow(run.b, run.d)
    assert run.of["b"].tenure is run.of["d"].tenure


def promote_b(run: TrackedGroup) -> Tenure:
    """Promote b while d has never run. Check what all promotions have in common."""
    run.d.incarnation = 0
    tenure = run.promote(run.b)
    assert tenure.writes.ever_held == {"w": 0b11}
    assert tenure.start.was_synced is True
    assert tenure.start.election == run.model.chosen
    roles = {name: peer.is_primary for name, peer in tenure.start.peers.items()}
    assert roles == {"a": True, "c": False}
    assert run.model.calls == [("election", run.b, run.a, S), ("new primary", run.b, run.a)]
    assert run.copies.owners["w", 0] == [run.first]
    assert run.written == []
    assert tenure.shard == run.model.shard(run.b)
    assert run.of["b"].role_since_us == NOW
    return tenure


class TestPromotion:
    def test_without_a_choice(self, run: TrackedGroup) -> None:
        tenure = promote_b(run)
        assert tenure.start.kind is PROMOTION
        assert tenure.parent is run.first
        assert run.copies.takeovers == 0

    def test_with_another_candidate(self, run: TrackedGroup) -> None:
        run.model.chosen = ElectionRecord({"c": NOW})
        tenure = promote_b(run)
        assert tenure.start.kind is PROMOTION
        assert tenure.parent is run.first
        assert run.copies.takeovers == 1

    def test_by_a_handover(self, run: TrackedGroup) -> None:
        run.model.chosen = ElectionRecord({}, is_handover=True)
        tenure = promote_b(run)
        assert tenure.start.kind is PROMOTION
        assert tenure.parent is run.first
        assert run.copies.takeovers == 1

    def test_of_a_detached_server(self, run: TrackedGroup) -> None:
        run.model.chosen = ElectionRecord({}, is_detached=True)
        tenure = promote_b(run)
        assert tenure.start.kind is BOOT
        assert tenure.parent is None
        assert run.copies.takeovers == 0

    def test_in_another_shard(self, run: TrackedGroup) -> None:
        run.model.shards = {"b": "other"}
        tenure = promote_b(run)
        assert tenure.start.kind is PROMOTION
        assert tenure.parent is None
        assert run.copies.takeovers == 0


def test_a_write_in_the_batch_of_a_promotion_belongs_to_the_new_tenure(run: TrackedGroup) -> None:
    run.b.hold(0, 1, 2)
    tenure = run.promote(run.b)
    assert run.copies.owners["w", 2] == [tenure]
    assert run.written == ["b"]
    assert tenure.writes.ever_deleted == {}


class TestDeletionInTheBatchOfAPromotion:
    def test_is_that_of_a_replica(self, run: TrackedGroup) -> None:
        run.b.hold()
        tenure = run.promote(run.b)
        assert run.violations == DROPPED
        assert tenure.writes.ever_deleted == {}

    def test_is_that_of_the_new_primary_if_keys_move(self, run: TrackedGroup) -> None:
        run.model.moves_keys = True
        run.b.hold()
        tenure = run.promote(run.b)
        assert run.violations == []
        assert tenure.writes.ever_deleted == {"w": 0b11}

    def test_is_that_of_a_replica_if_the_key_remains(self, run: TrackedGroup) -> None:
        run.model.moves_keys = True
        run.b.hold(1)
        tenure = run.promote(run.b)
        assert run.violations == DROPPED
        assert tenure.writes.ever_deleted == {}

    def test_is_that_of_a_server_that_was_a_primary_already(self, run: TrackedGroup) -> None:
        run.model.moves_keys = True
        run.a.hold()
        tenure = run.promote(run.a)
        assert run.violations == []
        assert tenure.writes.ever_deleted == {"w": 0b11}


# Full syncs


def test_a_full_sync_overwrites_the_writes_that_it_does_not_bring_back(run: TrackedGroup) -> None:
    run.send(run.b, "REPLICAOF d 6379")
    full_sync(run, run.b, run.d, 1)
    full_sync(run, run.c, run.d)
    assert run.of["d"].tenure.writes.overwrites == {
        ("w", 0): Overwrite("b", NOW, command("b", NOW, "REPLICAOF D 6379"), is_configured=False),
        ("w", 1): Overwrite("c", NOW, None, is_configured=False),
    }
    assert run.of["b"].replication.flushed == {}
    assert run.violations == []
