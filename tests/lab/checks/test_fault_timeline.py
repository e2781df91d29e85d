"""What counts as a fault, and until when."""

import pytest

from pyredis.lab.checks.fault_timeline import FaultTimeline
from tests.lab.checks.stubs import DOWN, NOW, PAUSED, StubRun


@pytest.fixture
def run() -> StubRun:
    return StubRun()


def faults(run: StubRun) -> FaultTimeline:
    return FaultTimeline(run.servers, run.network)


class TestLossyNetwork:
    def test_default_settings(self, run: StubRun) -> None:
        assert faults(run).is_lossy is False

    def test_packet_loss(self, run: StubRun) -> None:
        run.network.settings.loss_ppm = 1
        assert faults(run).is_lossy is True

    def test_a_rate_limit(self, run: StubRun) -> None:
        run.network.settings.rate_bytes_s = 1
        assert faults(run).is_lossy is True

    def test_delays_up_to_50_ms(self, run: StubRun) -> None:
        run.network.settings.delay_max_us = 50_000
        assert faults(run).is_lossy is False

    def test_longer_delays(self, run: StubRun) -> None:
        run.network.settings.delay_max_us = 50_001
        assert faults(run).is_lossy is True


class TestFaultFree:
    def test_past_faults_do_not_count(self, run: StubRun) -> None:
        run.a.fault_free_us = NOW
        run.route(run.a, run.b).fault_free_us = NOW
        assert faults(run).is_fault_free is True

    def test_a_paused_node(self, run: StubRun) -> None:
        run.b.state = PAUSED
        assert faults(run).is_fault_free is False

    def test_a_node_that_is_down(self, run: StubRun) -> None:
        run.b.state = DOWN
        assert faults(run).is_fault_free is False

    def test_a_route_that_is_blocked_one_way(self, run: StubRun) -> None:
        run.route(run.a, run.b).blocked = True
        run.route(run.b, run.a).blocked = False
        assert faults(run).is_fault_free is False

    def test_a_slow_route(self, run: StubRun) -> None:
        run.route(run.a, run.b).lag_us = 1
        assert faults(run).is_fault_free is False


class TestLastChange:
    def test_none(self, run: StubRun) -> None:
        assert faults(run).changed_us() == 0

    def test_a_fault_of_a_node(self, run: StubRun) -> None:
        run.b.fault_free_us = 7
        assert faults(run).changed_us() == 7

    def test_a_command(self, run: StubRun) -> None:
        run.b.last_command_us = 7
        assert faults(run).changed_us() == 7

    def test_a_fault_of_a_resolver(self, run: StubRun) -> None:
        run.b.host.resolver.changed_us = 7
        assert faults(run).changed_us() == 7

    def test_the_later_of_two_faults(self, run: StubRun) -> None:
        run.route(run.a, run.b).fault_free_us = 7
        run.c.fault_free_us = 6
        assert faults(run).changed_us() == 7


class TestFaultFreeAndReliableSince:
    def test_no_fault(self, run: StubRun) -> None:
        assert faults(run).fault_free_since_us(run.a, [run.b]) == 0
        assert faults(run).reliable_since_us(run.a, [run.b]) == 0

    def test_a_current_fault_of_the_node(self, run: StubRun) -> None:
        run.a.state = PAUSED
        assert faults(run).fault_free_since_us(run.a, [run.b]) == NOW
        assert faults(run).reliable_since_us(run.a, [run.b]) == NOW

    def test_a_past_fault_of_the_node(self, run: StubRun) -> None:
        run.a.fault_free_us = 7
        assert faults(run).fault_free_since_us(run.a, [run.b]) == 7
        assert faults(run).reliable_since_us(run.a, [run.b]) == 7

    def test_a_past_fault_of_the_outgoing_route(self, run: StubRun) -> None:
        run.route(run.a, run.b).fault_free_us = 7
        assert faults(run).fault_free_since_us(run.a, [run.b]) == 7
        assert faults(run).reliable_since_us(run.a, [run.b]) == 7

    def test_a_past_fault_of_the_incoming_route(self, run: StubRun) -> None:
        run.route(run.b, run.a).fault_free_us = 7
        assert faults(run).fault_free_since_us(run.a, [run.b]) == 7
        assert faults(run).reliable_since_us(run.a, [run.b]) == 7

    def test_a_current_fault_of_a_route(self, run: StubRun) -> None:
        run.route(run.b, run.a).lag_us = 1
        assert faults(run).fault_free_since_us(run.a, [run.b]) == NOW
        assert faults(run).reliable_since_us(run.a, [run.b]) == NOW

    def test_a_late_packet_affects_only_reliability(self, run: StubRun) -> None:
        run.route(run.b, run.a).late_us = 7
        run.a.fault_free_us = 6
        assert faults(run).fault_free_since_us(run.a, [run.b]) == 6
        assert faults(run).reliable_since_us(run.a, [run.b]) == 7

    def test_other_nodes_and_routes_do_not_count(self, run: StubRun) -> None:
        run.b.state = DOWN
        run.route(run.a, run.c).blocked = True
        run.route(run.a, run.c).late_us = 7
        assert faults(run).fault_free_since_us(run.a, [run.b]) == 0
        assert faults(run).reliable_since_us(run.a, [run.b]) == 0


class TestResolvesSince:
    def test_a_repaired_resolver(self, run: StubRun) -> None:
        run.a.host.resolver.changed_us = 7
        assert faults(run).resolves_since_us(run.a) == 7

    def test_a_failing_resolver(self, run: StubRun) -> None:
        run.a.host.resolver.fails = True
        assert faults(run).resolves_since_us(run.a) == NOW

    def test_a_slow_resolver(self, run: StubRun) -> None:
        run.a.host.resolver.delay_us = 1
        assert faults(run).resolves_since_us(run.a) == NOW


class TestStableNodes:
    def test_faults_until_that_time_do_not_count(self, run: StubRun) -> None:
        run.a.fault_free_us = 7
        run.b.last_command_us = 7
        run.route(run.a, run.c).fault_free_us = 7
        assert faults(run).stable(since_us=7) == {"a", "b", "c"}

    def test_a_later_fault(self, run: StubRun) -> None:
        run.a.fault_free_us = 8
        assert faults(run).stable(since_us=7) == {"b", "c"}

    def test_a_later_command(self, run: StubRun) -> None:
        run.b.last_command_us = 8
        assert faults(run).stable(since_us=7) == {"a", "c"}

    def test_a_later_fault_of_a_resolver(self, run: StubRun) -> None:
        run.c.host.resolver.changed_us = 8
        assert faults(run).stable(since_us=7) == {"a", "b"}

    def test_a_paused_node(self, run: StubRun) -> None:
        run.b.state = PAUSED
        assert faults(run).stable(since_us=7) == {"a", "c"}

    def test_a_faulty_route_removes_one_of_its_ends(self, run: StubRun) -> None:
        run.route(run.c, run.b).fault_free_us = 8
        assert faults(run).stable(since_us=7) == {"a", "c"}

    def test_the_node_with_most_faulty_routes_is_removed(self, run: StubRun) -> None:
        run.route(run.a, run.c).blocked = True
        run.route(run.c, run.b).blocked = True
        assert faults(run).stable(since_us=7) == {"a", "b"}
