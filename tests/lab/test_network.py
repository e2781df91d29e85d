"""The simulated network: order, delay, partitions, resets, refusals, and slow readers."""

from collections.abc import Callable

import pytest

from pyredis.lab.scenario.network_settings import Latency, TcpTimeout, configure_network
from pyredis.lab.world.network import (
    CLOSED,
    REFUSED,
    RESET,
    TIMED_OUT,
    UNKNOWN_HOST,
    Endpoint,
    SimNetwork,
)
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World
from tests.lab.programs import Program


class Net:
    """Two hosts and a connection between them."""

    def __init__(self, seed: int = 1) -> None:
        self.world = World(seed)
        self.network = SimNetwork(self.world, Trace())
        self.server, self.client = Program(), Program()
        self.network.host("s").ports[6379] = self.server.accept
        self.endpoint = self.connect()
        self.run_ms(100)

    def connect(self, target: str = "s", port: int = 6379) -> Endpoint:
        return self.network.connect(self.client, self.network.host("c"), target, port)

    def run_ms(self, duration_ms: int) -> None:
        self.world.run(self.world.now_us + duration_ms * US_PER_MS)

    @property
    def other(self) -> Endpoint:
        return self.server.endpoints[-1]


@pytest.fixture
def net() -> Net:
    return Net()


def test_bytes_arrive_in_order_in_any_pieces() -> None:
    cut = 0
    for seed in range(20):
        net = Net(seed)
        sent = b"".join(b"%05d" % n for n in range(50))
        for n in range(50):
            net.endpoint.send(b"%05d" % n)
            net.run_ms(1)
        net.run_ms(100)
        assert net.server.data == sent
        cut += any(end % 5 for end in net.server.ends)
    assert cut > 15


def test_reordered_packets_are_delivered_together() -> None:
    net = Net()
    for n in range(50):
        net.endpoint.send(b"%05d" % n)
    assert net.server.data == b""
    net.run_ms(100)
    assert net.server.data == b"".join(b"%05d" % n for n in range(50))
    assert len(net.server.ends) < 20


def test_close_reaches_the_peer_after_the_last_byte(net: Net) -> None:
    net.endpoint.send(b"bye")
    net.endpoint.close()
    net.run_ms(100)
    assert net.server.data == b"bye"
    assert net.server.events == [CLOSED]
    assert net.client.events == ["opened"]
    net.other.send(b"too late")
    net.run_ms(100)
    assert net.client.data == b""


def test_reset_notifies_both_ends_and_drops_data_in_flight(net: Net) -> None:
    net.endpoint.send(b"lost")
    assert net.network.cut("c", "s") == 1
    assert net.client.events == ["opened", RESET]
    assert net.server.events == [RESET]
    net.run_ms(1000)
    assert net.server.data == b""


def test_connecting_to_a_closed_port_or_unknown_host_fails(net: Net) -> None:
    net.connect(port=1)
    net.connect("elsewhere")
    net.run_ms(100)
    assert net.client.events == ["opened", UNKNOWN_HOST, REFUSED]


def test_a_partition_holds_bytes_back_until_a_retransmission(net: Net) -> None:
    net.network.block("c", "s")
    net.network.block("s", "c")
    net.endpoint.send(b"held ")
    net.endpoint.send(b"back")
    net.run_ms(5000)
    assert net.server.data == b""
    net.network.heal()
    net.run_ms(1000)
    assert net.server.data == b""
    net.run_ms(6000)  # timeouts double: 0.2 + 0.4 + ... + 3.2 = 6.2 s after the first
    assert net.server.data == b"held back"


def test_a_partition_may_be_one_way(net: Net) -> None:
    net.network.block("c", "s")
    net.endpoint.send(b"stuck")
    net.other.send(b"passes")
    net.run_ms(1000)
    assert net.client.data == b"passes"
    assert net.server.data == b""


def test_a_blocked_connection_times_out(net: Net) -> None:
    net.network.settings.give_up_us = 20 * US_PER_S
    net.network.block("c", "s")
    net.endpoint.send(b"x")
    net.run_ms(19_000)
    assert net.client.events == ["opened"]
    net.run_ms(2000)
    assert net.client.events == ["opened", TIMED_OUT]


def test_a_sender_without_acknowledgements_times_out(net: Net) -> None:
    net.network.settings.give_up_us = 5 * US_PER_S
    net.network.block(["s"], ["c"])
    net.endpoint.send(b"x")
    net.run_ms(4900)
    assert net.server.data == b"x"
    assert net.client.events == ["opened"]
    net.run_ms(200)
    assert net.client.events == ["opened", TIMED_OUT]


def test_syn_is_retried_if_the_host_loses_power(net: Net) -> None:
    server = net.network.host("s")
    ports = dict(server.ports)
    net.connect()
    server.ports.clear()  # the process is gone before the first packet is there
    server.powered = False
    net.run_ms(900)
    assert net.client.events == ["opened"]
    server.powered, server.ports = True, ports
    net.run_ms(200)
    assert net.client.events == ["opened", "opened"]


def test_connect_waits_for_the_partition_to_end_or_times_out(net: Net) -> None:
    net.network.block("c", "s")
    net.connect()
    net.run_ms(2000)
    net.network.heal()
    net.run_ms(2000)
    assert net.client.events == ["opened", "opened"]
    net.network.block("s", "c")
    net.connect()
    net.run_ms(200_000)
    assert net.client.events[2:] == [TIMED_OUT]


def test_peers_get_a_reset_when_the_host_has_power_again(net: Net) -> None:
    host = net.network.host("s")
    net.other.vanish()
    host.powered = False
    net.run_ms(1000)
    assert net.client.events == ["opened"]
    net.endpoint.send(b"hello?")
    net.run_ms(10_000)
    assert net.client.events == ["opened"]
    host.powered = True
    net.run_ms(20_000)
    assert net.client.events == ["opened", RESET]


def test_a_slow_reader_gets_no_more_than_the_window(net: Net) -> None:
    net.network.settings.window_bytes = 100
    net.server.reads = False
    net.endpoint.send(b"a" * 250)
    net.run_ms(100)
    assert len(net.server.data) == 100
    assert net.endpoint.unsent_bytes == 150
    net.server.reads = True
    net.other.acknowledge(100)
    net.run_ms(1000)
    assert net.server.data == b"a" * 250
    assert net.endpoint.unsent_bytes == 0
    assert net.client.events == ["opened", "drained"]


def test_a_route_has_a_rate_and_may_lose_packets(net: Net) -> None:
    net.network.settings.rate_bytes_s = 1000
    net.endpoint.send(b"x" * 500)
    net.run_ms(400)
    assert net.server.data == b""
    net.run_ms(200)
    assert len(net.server.data) == 500
    net.network.settings.rate_bytes_s = 0
    net.network.settings.loss_ppm = 300_000
    for _ in range(20):
        net.endpoint.send(b"y")
    net.run_ms(100)
    assert len(net.server.data) < 520
    net.run_ms(60_000)
    assert len(net.server.data) == 520


def test_a_slow_route_delays_one_direction_until_it_is_healed() -> None:
    net = Net()
    net.network.delay(["c"], ["s"], 300 * US_PER_MS)
    net.endpoint.send(b"late")
    net.other.send(b"back")
    net.run_ms(290)
    assert (net.server.data, net.client.data) == (b"", b"back")
    assert not net.network.is_fault_free("c", "s", net.world.now_us)
    net.network.heal()
    net.run_ms(20)
    net.endpoint.send(b"!")
    net.run_ms(5)
    assert net.server.data == b"late!"


# Exact times


def exact() -> Net:
    """Return a network whose delay is always 1 ms, and whose connections time out after 1000 s."""
    net = Net()
    configure_network(net.network.settings, Latency(1000, 1000))
    configure_network(net.network.settings, TcpTimeout(1000 * US_PER_S))
    return net


def wait_ms(net: Net, has_happened: Callable[[], object]) -> float:
    """Run until something has happened, and return how long that took."""
    start_us = net.world.now_us
    while not has_happened():
        next_us = net.world.next_us()
        assert next_us is not None, "it never happens"
        net.world.run(next_us)
    return (net.world.now_us - start_us) / US_PER_MS


@pytest.mark.parametrize(
    ("blocked_ms", "retry_ms"), [(0, 200), (200, 200), (201, 600), (601, 1400), (204_601, 324_600)]
)
def test_retransmissions_back_off_up_to_two_minutes(blocked_ms: int, retry_ms: int) -> None:
    net = exact()
    net.network.block("c", "s")
    net.endpoint.send(b"x")
    net.run_ms(blocked_ms)
    net.network.block("c", "s")  # the fault does not begin again
    net.network.heal()
    assert net.endpoint.route.fault_free_us == (100 + 2 * blocked_ms) * US_PER_MS
    assert blocked_ms + wait_ms(net, lambda: net.server.data) == retry_ms + 1


def test_a_release_sends_at_once_and_a_new_block_has_its_own_timeout() -> None:
    net = exact()
    net.network.block("c", "s")
    net.endpoint.send(b"x")
    net.run_ms(5000)
    net.network.release("c", "s")
    assert wait_ms(net, lambda: net.server.data) == 1
    net.network.block("c", "s")
    net.endpoint.send(b"y")
    assert wait_ms(net, lambda: not net.endpoint.open) == 1_000_000


def test_data_waits_again_if_its_route_is_blocked_before_the_retransmission() -> None:
    net = exact()
    net.network.block("c", "s")
    net.endpoint.send(b"x")
    net.network.heal()
    net.endpoint.close()
    net.network.block("c", "s")
    net.run_ms(300)
    assert not net.server.data
    net.network.heal()
    assert wait_ms(net, lambda: net.server.events) == 301
    assert (net.server.data, net.server.events) == (b"x", [CLOSED])


def test_missing_acknowledgements_time_out_from_the_first_one() -> None:
    net = exact()
    for waited_ms in (5000, 7000):
        net.network.heal()
        net.network.block("s", "c")
        for _ in range(2):
            net.endpoint.send(b"x")
            net.run_ms(waited_ms)
    assert wait_ms(net, lambda: not net.endpoint.open) == 1_000_001 - 14_000


@pytest.mark.parametrize("route", ["cs", "sc"])
def test_seven_syns_are_sent(route: str) -> None:
    net = exact()
    net.network.block(*route)
    endpoint = net.connect()
    assert wait_ms(net, lambda: not endpoint.open) == 63_000


@pytest.mark.parametrize(
    ("off_ms", "route", "spent_ms", "reason"),
    [
        (200, "", 201, RESET),
        (202, "", 601, RESET),
        (2, "sc", 1_638_201, TIMED_OUT),
        (2, "cs", 1_638_201, TIMED_OUT),
    ],
)
def test_data_for_a_vanished_peer(off_ms: int, route: str, spent_ms: int, reason: str) -> None:
    net = exact()
    host = net.network.host("s")
    host.powered = False
    net.other.vanish()
    net.endpoint.send(b"x")
    net.network.block(route[:1], route[1:])
    net.run_ms(off_ms)
    host.powered = True
    assert off_ms + wait_ms(net, lambda: not net.endpoint.open) == spent_ms
    assert net.client.events[-1] == reason


def test_more_data_does_not_hasten_the_retransmission_to_a_vanished_peer() -> None:
    net = exact()
    host = net.network.host("s")
    host.powered = False
    net.other.vanish()
    for _ in range(7):
        net.endpoint.send(b"x")
        net.run_ms(1000)
    host.powered = True
    assert (7000 + wait_ms(net, lambda: not net.endpoint.open)) // 100 == 126


@pytest.mark.parametrize(("delay_us", "is_late"), [(50_000, False), (50_001, True)])
def test_a_delay_of_more_than_50_ms_is_recorded(net: Net, delay_us: int, is_late: bool) -> None:
    configure_network(net.network.settings, Latency(delay_us, delay_us))
    net.endpoint.send(b"x")
    assert net.endpoint.route.late_us == (net.world.now_us + delay_us) * is_late


def test_a_new_address_resets_connections_and_keeps_the_name(net: Net) -> None:
    host = net.network.host("s")
    net.network.readdress("s")
    assert [net.network.find(each) for each in ("10.0.0.1", "10.1.0.1", "s")] == [None, host, host]
    assert net.client.events[-1] == RESET


def test_a_throttled_route_delivers_bit_by_bit_and_closes_after_the_last_byte(net: Net) -> None:
    net.network.throttle(["c"], ["s"], 1000)
    net.endpoint.send(b"x" * 500)
    net.endpoint.close()
    net.run_ms(210)
    assert (len(net.server.data), net.server.events) == (200, [])
    net.run_ms(300)
    assert (len(net.server.data), net.server.events) == (500, [CLOSED])


def test_connections_take_turns_on_a_throttled_route(net: Net) -> None:
    second = net.connect()
    net.run_ms(100)
    net.network.throttle(["c"], ["s"], 1000)
    net.endpoint.send(b"x" * 500)
    second.send(b"ping")
    net.run_ms(30)
    assert net.server.data == b"x" * 20 + b"ping"


def test_data_stays_in_order_when_a_throttle_ends(net: Net) -> None:
    net.network.throttle(["c"], ["s"], 1000)
    net.endpoint.send(b"x" * 500)
    net.network.heal()
    net.endpoint.send(b"end")
    net.run_ms(30)
    assert net.server.data == b"x" * 500 + b"end"
