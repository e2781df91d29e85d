"""What is recorded about the other servers when one is promoted, or chosen again."""

import pytest

from pyredis.lab.checks.failover_model import ElectionRecord, Suspect
from pyredis.lab.checks.tenures import StartKind
from tests.lab.checks.stubs import DOWN, NOW, PAUSED, S, command
from tests.lab.checks.tracked_group import TrackedGroup, full_sync

REQUEST = command("b", NOW, "REQUEST")


@pytest.fixture
def run() -> TrackedGroup:
    return TrackedGroup()


class TestElectableWrites:
    """Write 2 has reached c just now."""

    @pytest.fixture(autouse=True)
    def set_up(self, run: TrackedGroup) -> None:
        run.hold(run.c, 0, 1, 2)

    def test_none_of_a_server_that_was_no_candidate(self, run: TrackedGroup) -> None:
        run.model.chosen = ElectionRecord(candidates={})
        snapshot = run.promote(run.b).start.peers["c"]
        assert snapshot.held == {"w": 0b111}
        assert snapshot.electable == {}

    def test_not_a_write_that_came_too_late(self, run: TrackedGroup) -> None:
        run.model.chosen = ElectionRecord(candidates={"c": NOW - 1})
        snapshot = run.promote(run.b).start.peers["c"]
        assert snapshot.held == {"w": 0b111}
        assert snapshot.electable == {"w": 0b011}

    def test_a_write_that_came_just_in_time(self, run: TrackedGroup) -> None:
        run.model.chosen = ElectionRecord(candidates={"c": NOW})
        snapshot = run.promote(run.b).start.peers["c"]
        assert snapshot.held == {"w": 0b111}
        assert snapshot.electable == {"w": 0b111}


def test_a_primary_that_is_down_is_no_primary(run: TrackedGroup) -> None:
    run.copies.on_end(run.a)
    snapshot = run.promote(run.b).start.peers["a"]
    assert snapshot.is_primary is False
    assert snapshot.fault == "a was restarted at 0.000 s"


CUT_OFF = "a was cut off or stalled"
HOST_FAULT = "a had a new address, or a full or slow disk"


def fault_of_a(run: TrackedGroup) -> str:
    """Promote b, and return the fault that is recorded for a."""
    return run.promote(run.b).start.peers["a"].fault


class TestFaultOfTheReplacedPrimary:
    """It has been the primary since 1 s."""

    @pytest.fixture(autouse=True)
    def set_up(self, run: TrackedGroup) -> None:
        run.scenario.sentinels.append("d")  # a second Sentinel, whose resolver works

    def test_healthy(self, run: TrackedGroup) -> None:
        assert fault_of_a(run) == ""

    def test_down(self, run: TrackedGroup) -> None:
        run.a.state = DOWN
        run.a.ended_us = 7 * S
        assert fault_of_a(run) == "a went down at 7.000 s (killed)"

    def test_paused(self, run: TrackedGroup) -> None:
        run.a.state = PAUSED
        run.a.paused_us = 7 * S
        assert fault_of_a(run) == "a was paused at 7.000 s"

    def test_restarted(self, run: TrackedGroup) -> None:
        run.a.incarnation = 2
        run.a.booted_us = S
        assert fault_of_a(run) == "a was restarted at 1.000 s"

    def test_restarted_long_before_the_suspicion(self, run: TrackedGroup) -> None:
        run.model.chosen = ElectionRecord({}, suspect=Suspect("a", 50 * S))
        run.a.incarnation = 2
        assert fault_of_a(run) == ""

    def test_a_full_disk(self, run: TrackedGroup) -> None:
        run.a.disk.free_bytes = 0
        assert fault_of_a(run) == HOST_FAULT

    def test_a_disk_that_is_nearly_full_and_nearly_slow(self, run: TrackedGroup) -> None:
        run.a.disk.free_bytes = 1
        run.a.sync_us = 50_000
        assert fault_of_a(run) == ""

    def test_a_slow_disk(self, run: TrackedGroup) -> None:
        run.a.sync_us = 50_001
        assert fault_of_a(run) == HOST_FAULT

    def test_a_new_address_at_its_start(self, run: TrackedGroup) -> None:
        run.add_step(S, "new-address a")
        run.add_step(2 * S, "heal")
        assert fault_of_a(run) == HOST_FAULT

    def test_a_new_address_just_now(self, run: TrackedGroup) -> None:
        run.add_step(NOW, "new-address a")
        assert fault_of_a(run) == HOST_FAULT

    def test_new_addresses_at_other_times_or_of_other_servers(self, run: TrackedGroup) -> None:
        run.add_step(S - 1, "new-address a")
        run.add_step(S, "new-address b")
        run.add_step(NOW + 1, "new-address a")
        assert fault_of_a(run) == ""

    # Faults count since it became a primary, or since they can explain the election.

    def test_faults_before_it_was_the_primary(self, run: TrackedGroup) -> None:
        run.route(run.a, run.s).fault_free_us = S
        run.route(run.a, run.s).late_us = S
        run.s.host.resolver.changed_us = S
        assert fault_of_a(run) == ""

    def test_a_blocked_route(self, run: TrackedGroup) -> None:
        run.route(run.a, run.s).fault_free_us = S + 1
        assert fault_of_a(run) == CUT_OFF

    def test_a_late_packet(self, run: TrackedGroup) -> None:
        run.route(run.a, run.s).late_us = S + 1
        assert fault_of_a(run) == "the network of a was unreliable"

    def test_a_failed_lookup(self, run: TrackedGroup) -> None:
        run.s.host.resolver.changed_us = S + 1
        assert fault_of_a(run) == "a Sentinel could not resolve the name of a"

    def test_a_fault_too_early_for_the_suspicion(self, run: TrackedGroup) -> None:
        run.model.chosen = ElectionRecord({}, suspect=Suspect("a", 50 * S))
        run.a.fault_free_us = 50 * S - 1
        assert fault_of_a(run) == ""

    def test_a_fault_just_in_time_for_the_suspicion(self, run: TrackedGroup) -> None:
        run.model.chosen = ElectionRecord({}, suspect=Suspect("a", 50 * S))
        run.a.fault_free_us = 50 * S
        assert fault_of_a(run) == CUT_OFF

    def test_any_fault_counts_in_a_requested_failover(self, run: TrackedGroup) -> None:
        run.model.chosen = ElectionRecord({}, REQUEST, suspect=Suspect("a", 50 * S))
        run.a.fault_free_us = 2 * S
        assert fault_of_a(run) == CUT_OFF

    def test_demoted_without_a_command(self, run: TrackedGroup) -> None:
        run.follow(run.a, run.d, is_synced=False)
        assert fault_of_a(run) == "a had become a replica"

    def test_demoted_by_a_command(self, run: TrackedGroup) -> None:
        run.send(run.a, "REPLICAOF d 6379")
        run.follow(run.a, run.d, is_synced=False)
        assert fault_of_a(run) == ""

    def test_a_stalling_command(self, run: TrackedGroup) -> None:
        run.model.is_automatic = True
        run.a.last_command_us = 60 * S
        run.send(run.a, "DEBUG SLEEP 1")
        assert fault_of_a(run) == "a may have been stalled by a command at 60.000 s"

    def test_a_stalling_command_without_automatic_failover(self, run: TrackedGroup) -> None:
        run.model.is_automatic = False
        run.a.last_command_us = 60 * S
        run.send(run.a, "DEBUG SLEEP 1")
        assert fault_of_a(run) == ""

    def test_a_harmless_command(self, run: TrackedGroup) -> None:
        run.model.is_automatic = True
        run.a.last_command_us = 60 * S
        run.send(run.a, "GET k")
        assert fault_of_a(run) == ""

    def test_a_stalling_command_before_the_suspicion(self, run: TrackedGroup) -> None:
        run.model.is_automatic = True
        run.a.last_command_us = 50 * S
        run.model.chosen = ElectionRecord({}, suspect=Suspect("a", 50 * S))
        run.send(run.a, "DEBUG SLEEP 1")
        assert fault_of_a(run) == ""


class TestReelection:
    """A failover has chosen the primary d, although b was a candidate."""

    @pytest.fixture(autouse=True)
    def set_up(self, run: TrackedGroup) -> None:
        run.model.chosen_again = ElectionRecord({"b": NOW})

    def test_a_full_sync_reveals_it(self, run: TrackedGroup) -> None:
        full_sync(run, run.b, run.d)
        tenure = run.of["b"].tenure
        assert tenure.start.kind is StartKind.REELECTION
        assert tenure.start.peers["b"].electable == {"w": 0b11}
        assert run.of["b"].memory.held == {"w": 0}
        assert len(tenure.writes.overwrites) == 2

    def test_not_without_an_election(self, run: TrackedGroup) -> None:
        run.model.chosen_again = None
        full_sync(run, run.b, run.d)
        tenure = run.of["b"].tenure
        assert tenure.start.kind is StartKind.BOOT

    def test_not_if_the_sync_loses_nothing(self, run: TrackedGroup) -> None:
        full_sync(run, run.b, run.d, 0, 1)
        tenure = run.of["b"].tenure
        assert tenure.start.kind is StartKind.BOOT

    def test_not_if_the_source_is_no_primary_any_more(self, run: TrackedGroup) -> None:
        run.of["d"].is_primary = False
        full_sync(run, run.b, run.d)
        tenure = run.of["b"].tenure
        assert tenure.start.kind is StartKind.BOOT

    def test_not_if_the_source_has_restarted(self, run: TrackedGroup) -> None:
        run.d.promote()
        run.copies.on_ready(run.d, "")
        run.d.replication.history.replid = "d" * 40  # b loads the snapshot of the old process.
        full_sync(run, run.b, run.d)
        tenure = run.of["b"].tenure
        assert tenure.start.kind is StartKind.BOOT
