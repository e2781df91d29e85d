"""The invariants ``full-sync`` and ``restart``, each at its limit."""

from collections.abc import Sequence

import pytest

from pyredis.persistence.aof.manager import ON
from pyredis.replication.attached_replica import Phase
from tests.lab.checks.invariants import REPLID_B, attach, checked_run
from tests.lab.checks.stubs import DOWN, NOW, PASSED, SKIPPED, S, Stub, StubDataNode, StubRun


@pytest.fixture
def run() -> StubRun:
    return checked_run()


def needless(offset: int, replid: str = "aaaaaaaa") -> str:
    return (
        f"full-sync: a gives b a full sync, although it is at {replid}:{offset} "
        "and the rest is in the backlog"
    )


def grant_full_sync(
    run: StubRun, replica: str = "b", *, is_open: bool = True, phase: Phase = Phase.WAIT_START
) -> str:
    """Let a grant a full sync, and return the result of the check."""
    attach(run, run.a, "c").connection = Stub()  # an operator's connection
    attach(run, run.a, replica, is_open=is_open, phase=phase)
    run.a.on_stream_change(run.a)
    return run.result("full-sync")


class TestFullSync:
    """The backlog of a has the bytes 11 to 20, and b is at offset 15."""

    @pytest.fixture(autouse=True)
    def set_up(self, run: StubRun) -> None:
        run.a.primary.backlog = Stub(first=11)
        run.a.replication.history.offset = 20
        run.b.replication.history.offset = 15
        run.a.primary.full_syncs = 1

    def test_before_the_backlog(self, run: StubRun) -> None:
        run.b.replication.history.offset = 9
        assert grant_full_sync(run) == PASSED

    def test_at_the_start_of_the_backlog(self, run: StubRun) -> None:
        run.b.replication.history.offset = 10
        assert grant_full_sync(run) == needless(10)

    def test_at_the_end_of_the_backlog(self, run: StubRun) -> None:
        run.b.replication.history.offset = 20
        assert grant_full_sync(run) == needless(20)

    def test_ahead_of_the_primary(self, run: StubRun) -> None:
        run.b.replication.history.offset = 21
        assert grant_full_sync(run) == PASSED

    def test_while_the_snapshot_is_being_written(self, run: StubRun) -> None:
        assert grant_full_sync(run, phase=Phase.WAIT_END) == needless(15)

    def test_of_a_replica_that_has_never_synced(self, run: StubRun) -> None:
        run.b.replication.has_history = False
        assert grant_full_sync(run) == PASSED

    def test_of_a_replica_that_has_diverged(self, run: StubRun) -> None:
        run.b.replication.divergence.is_detected = True
        assert grant_full_sync(run) == PASSED

    def test_without_a_backlog(self, run: StubRun) -> None:
        run.a.primary.backlog = None
        assert grant_full_sync(run) == PASSED

    def test_of_a_replica_of_another_stream(self, run: StubRun) -> None:
        run.b.replication.history.replid = REPLID_B
        run.a.replication.history.second_offset = 16
        assert grant_full_sync(run) == PASSED

    def test_within_the_inherited_stream(self, run: StubRun) -> None:
        run.a.replication.history.replid2 = REPLID_B
        run.b.replication.history.replid = REPLID_B
        run.a.replication.history.second_offset = 16
        assert grant_full_sync(run) == needless(15, "bbbbbbbb")

    def test_beyond_the_inherited_stream(self, run: StubRun) -> None:
        run.a.replication.history.replid2 = REPLID_B
        run.b.replication.history.replid = REPLID_B
        run.a.replication.history.second_offset = 15
        assert grant_full_sync(run) == PASSED

    def test_none_was_granted(self, run: StubRun) -> None:
        run.a.primary.full_syncs = 0
        assert grant_full_sync(run) == SKIPPED

    def test_the_replica_is_online(self, run: StubRun) -> None:
        assert grant_full_sync(run, phase=Phase.ONLINE) == SKIPPED

    def test_the_replica_has_closed_the_connection(self, run: StubRun) -> None:
        assert grant_full_sync(run, is_open=False) == SKIPPED

    def test_the_receiver_is_a_client(self, run: StubRun) -> None:
        assert grant_full_sync(run, replica="w") == SKIPPED

    def test_the_replica_is_down(self, run: StubRun) -> None:
        run.b.state = DOWN
        assert grant_full_sync(run) == SKIPPED


def test_each_full_sync_is_checked_once_also_after_a_restart(run: StubRun) -> None:
    a = run.a
    run.b.replication.has_history = False
    attach(run, a, "b", phase=Phase.WAIT_START)
    for granted in (2, 1):
        a.primary.full_syncs = granted
        a.on_stream_change(a)
    assert run.result("full-sync") == PASSED
    a.on_end(a)
    a.incarnation = 2
    a.on_stream_change(a)
    assert run.result("full-sync") == "checks made: 2"


WINDOW_US = 2 * S + 100  # of everysec, with the duration of one sync


def unsynced(age: str, policy: str = "everysec", number: int = 9) -> str:
    return (
        f"restart: a lost write {number} of w, acknowledged {age} s before it went down "
        f"with appendfsync {policy}"
    )


def unsaved(number: int) -> str:
    return f"restart: a lost write {number} of w, although it saved its data and shut down cleanly"


def gap(lost: int, kept: int) -> str:
    return f"restart: a lost write {lost} of w in a restart, but kept write {kept}"


def enable_aof(node: StubDataNode, appendfsync: str) -> None:
    node.config.appendonly = True
    node.config.appendfsync = appendfsync


def restart_a(
    run: StubRun,
    *,
    kept: Sequence[int] = (0, 8),
    age_us: int = 0,
    acknowledged_by: str | None = "a",
    had_full_sync: bool = False,
    is_erased: bool = False,
) -> str:
    """Restart a with only the writes ``kept``, and return the result of the check.

    It received the writes 0 and 8 at 1 s, and write 9 ``age_us`` before it went down.
    """
    run.b.replication.link_up = run.c.replication.link_up = False
    held = []
    for number, time_us in {0: S, 8: S, 9: NOW - age_us}.items():
        run.world.now_us = time_us
        held.append(number)
        run.a.hold(*held)
        run.a.on_batch(run.a)
        if acknowledged_by is not None:
            run.w.acknowledge(number, acknowledged_by, time_us)
    if had_full_sync:
        run.a.on_copy(run.a)
    run.world.now_us = run.a.ended_us = NOW
    run.a.on_end(run.a)
    run.a.sync_us = 100  # A slow disk may be repaired while the server is down.
    if is_erased:
        run.a.erase()
    run.a.hold(*kept)
    run.a.on_ready(run.a)
    assert run.checkers.checks_made["defect"] == 4  # one for each start of a server
    return run.result("restart")


class TestRestart:
    def test_may_lose_the_last_write(self, run: StubRun) -> None:
        assert restart_a(run) == PASSED

    def test_may_lose_all_writes(self, run: StubRun) -> None:
        assert restart_a(run, kept=()) == PASSED

    def test_must_not_lose_only_the_first_write(self, run: StubRun) -> None:
        assert restart_a(run, kept=(8, 9)) == gap(lost=0, kept=9)

    def test_must_not_have_another_write_instead(self, run: StubRun) -> None:
        assert restart_a(run, kept=(7,)) == gap(lost=0, kept=7)

    def test_must_not_lose_a_write_in_the_middle(self, run: StubRun) -> None:
        assert restart_a(run, kept=(0, 9)) == gap(lost=8, kept=9)

    def test_a_clean_shutdown_must_lose_nothing(self, run: StubRun) -> None:
        run.a.saved_all = True
        assert restart_a(run) == unsaved(9)

    def test_the_first_unsaved_write_is_reported(self, run: StubRun) -> None:
        run.a.saved_all = True
        assert restart_a(run, kept=(0,)) == unsaved(8)

    def test_a_clean_shutdown_keeps_everything(self, run: StubRun) -> None:
        enable_aof(run.a, "always")
        run.a.saved_all = True
        assert restart_a(run, kept=(0, 8, 9)) == PASSED

    def test_an_erased_disk_is_not_checked(self, run: StubRun) -> None:
        run.a.saved_all = True
        assert restart_a(run, is_erased=True) == SKIPPED

    @pytest.mark.parametrize(
        ("is_foreign_at_exit", "lost_power", "result"),
        [(True, False, PASSED), (False, True, PASSED), (False, False, unsynced("0.000", "always"))],
    )
    def test_only_a_power_cut_may_make_a_slot_foreign(
        self, run: StubRun, is_foreign_at_exit: bool, lost_power: bool, result: str
    ) -> None:
        enable_aof(run.a, "always")
        run.a.lost_power = lost_power
        answers = iter([is_foreign_at_exit, True])  # at the exit, and after the start
        run.a.discards_at_start = lambda key: next(answers)
        assert restart_a(run) == result

    # The fsync policy. The end of a process alone loses nothing that was written.

    def test_a_kill_with_everysec(self, run: StubRun) -> None:
        enable_aof(run.a, "everysec")
        assert restart_a(run) == unsynced("0.000")

    def test_a_kill_without_fsync(self, run: StubRun) -> None:
        enable_aof(run.a, "no")
        assert restart_a(run) == unsynced("0.000", "no")

    def test_a_power_cut_without_fsync(self, run: StubRun) -> None:
        enable_aof(run.a, "no")
        run.a.lost_power = True
        assert restart_a(run, age_us=50 * S) == PASSED

    def test_a_power_cut_with_always(self, run: StubRun) -> None:
        enable_aof(run.a, "always")
        run.a.lost_power = True
        assert restart_a(run) == unsynced("0.000", "always")

    def test_a_write_that_was_acknowledged_after_the_exit(self, run: StubRun) -> None:
        enable_aof(run.a, "always")
        assert restart_a(run, age_us=-1) == PASSED

    def test_the_first_unsynced_write_is_reported(self, run: StubRun) -> None:
        enable_aof(run.a, "always")
        assert restart_a(run, kept=()) == unsynced("99.000", "always", 0)

    def test_unacknowledged_writes_may_be_lost(self, run: StubRun) -> None:
        enable_aof(run.a, "always")
        assert restart_a(run, acknowledged_by=None) == PASSED

    def test_an_unexpected_exit_with_always(self, run: StubRun) -> None:
        enable_aof(run.a, "always")
        run.a.exited_unexpectedly = True
        assert restart_a(run) == unsynced("0.000", "always")

    def test_a_power_cut_within_the_window(self, run: StubRun) -> None:
        enable_aof(run.a, "everysec")
        run.a.lost_power = True
        assert restart_a(run, age_us=WINDOW_US - 1) == PASSED

    def test_a_power_cut_after_the_window(self, run: StubRun) -> None:
        enable_aof(run.a, "everysec")
        run.a.lost_power = True
        assert restart_a(run, age_us=WINDOW_US) == unsynced("2.000")

    def test_the_window_grows_by_a_sync_of_the_disk_at_the_exit(self, run: StubRun) -> None:
        enable_aof(run.a, "everysec")
        run.a.lost_power, run.a.sync_us = True, S
        assert restart_a(run, age_us=3 * S - 1) == PASSED

    def test_a_full_disk_with_everysec(self, run: StubRun) -> None:
        enable_aof(run.a, "everysec")
        run.a.aof.errors.message = "No space left on device"
        assert restart_a(run) == PASSED

    def test_a_full_disk_with_always(self, run: StubRun) -> None:
        enable_aof(run.a, "always")
        run.a.aof.errors.message = "No space left on device"
        assert restart_a(run) == unsynced("0.000", "always")

    # A pause that ended within the window extends it.

    def test_a_pause_before_the_window(self, run: StubRun) -> None:
        enable_aof(run.a, "everysec")
        run.a.lost_power = True
        run.a.paused_us = NOW - WINDOW_US - S
        run.a.resumed_us = NOW - WINDOW_US
        assert restart_a(run, age_us=WINDOW_US) == unsynced("2.000")

    def test_within_the_extended_window(self, run: StubRun) -> None:
        enable_aof(run.a, "everysec")
        run.a.lost_power = True
        run.a.paused_us = NOW - WINDOW_US + 1 - S
        run.a.resumed_us = NOW - WINDOW_US + 1
        assert restart_a(run, age_us=WINDOW_US + S - 1) == PASSED

    def test_after_the_extended_window(self, run: StubRun) -> None:
        enable_aof(run.a, "everysec")
        run.a.lost_power = True
        run.a.paused_us = NOW - WINDOW_US + 1 - S
        run.a.resumed_us = NOW - WINDOW_US + 1
        assert restart_a(run, age_us=WINDOW_US + S) == unsynced("3.000")

    # A replicated write is covered once its batch is over.

    def test_a_replicated_write_during_its_fsync(self, run: StubRun) -> None:
        enable_aof(run.a, "always")
        assert restart_a(run, acknowledged_by="b", age_us=100) == PASSED

    def test_a_replicated_write_after_its_fsync(self, run: StubRun) -> None:
        enable_aof(run.a, "always")
        assert restart_a(run, acknowledged_by="b", age_us=101) == unsynced("0.000", "always")

    def test_the_last_batch_before_an_unexpected_exit(self, run: StubRun) -> None:
        enable_aof(run.a, "always")
        run.a.exited_unexpectedly = True
        assert restart_a(run, acknowledged_by="b", age_us=S) == PASSED

    def test_an_earlier_batch_before_an_unexpected_exit(self, run: StubRun) -> None:
        enable_aof(run.a, "always")
        run.a.exited_unexpectedly = True
        assert restart_a(run, acknowledged_by="b", kept=(0,)) == unsynced("99.000", "always", 8)

    # After a full sync, the files have the new data only when they have been rewritten.

    def test_a_full_sync_without_an_aof(self, run: StubRun) -> None:
        assert restart_a(run, kept=(8, 9), had_full_sync=True) == SKIPPED

    def test_a_full_sync_with_a_rewritten_aof(self, run: StubRun) -> None:
        run.a.aof.state = ON
        assert restart_a(run, kept=(8, 9), had_full_sync=True) == gap(lost=0, kept=9)

    def test_a_full_sync_with_a_rewrite_in_progress(self, run: StubRun) -> None:
        run.a.aof.state = ON
        run.a.aof.rewriting = True
        assert restart_a(run, kept=(8, 9), had_full_sync=True) == SKIPPED

    def test_a_full_sync_and_a_clean_shutdown(self, run: StubRun) -> None:
        run.a.saved_all = True
        assert restart_a(run, had_full_sync=True) == unsaved(9)


def test_the_fsync_policy_ignores_a_ledger_without_a_client(run: StubRun) -> None:
    enable_aof(run.a, "always")
    run.a.hold(0, client="stranger")
    run.a.on_end(run.a)
    run.a.data.clear()
    run.a.on_ready(run.a)
    assert run.result("restart") == PASSED


class TestDescriptionOfARestart:
    @pytest.fixture(autouse=True)
    def set_up(self, run: StubRun) -> None:
        copy = run.checkers.loss_checker.copies.of["a"]
        assert copy.tenure.start.previous_exit == ""
        run.a.ended_us = 5 * S
        run.a.on_end(run.a)
        assert not copy.is_ready

    def test_no_files(self, run: StubRun) -> None:
        run.a.on_ready(run.a)
        assert_exit_described(run, "without an AOF or a snapshot")

    def test_a_snapshot(self, run: StubRun) -> None:
        run.a.has_snapshot = True
        run.a.on_ready(run.a)
        assert_exit_described(run, "without an AOF, after its last snapshot")

    def test_an_aof(self, run: StubRun) -> None:
        enable_aof(run.a, "everysec")
        run.a.on_ready(run.a)
        assert_exit_described(run, "with appendfsync everysec: not written yet")

    def test_an_aof_and_a_power_cut(self, run: StubRun) -> None:
        enable_aof(run.a, "no")
        run.a.lost_power = True
        run.a.on_ready(run.a)
        assert_exit_described(run, "with appendfsync no: not synced")

    def test_an_erased_disk(self, run: StubRun) -> None:
        enable_aof(run.a, "everysec")
        run.a.disk = Stub()
        run.a.on_ready(run.a)
        assert_exit_described(run, "and its disk was erased")


def assert_exit_described(run: StubRun, files: str) -> None:
    start = run.checkers.loss_checker.copies.of["a"].tenure.start
    assert start.previous_exit == f"a went down at 5.000 s (killed) {files}"
