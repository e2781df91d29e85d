"""The circuit breaker between a cache and Redis, and the connections of the second tier."""

from concurrent.futures import Future
from types import SimpleNamespace

import pytest
import redis.asyncio
from redis import exceptions

from pyredis.caching import UnavailableError, backend
from pyredis.caching.backend import Backend
from pyredis.caching.scripts import DELETE, PROBE
from tests.caching.doubles import ManualDriver

DOWN = exceptions.ConnectionError("down")


@pytest.fixture(autouse=True)
def plain_double(monkeypatch):
    monkeypatch.setattr("pyredis.caching.backend._CLIENTS", (ClusterClient, *backend._CLIENTS))


class ClusterClient:
    """Each key is on the node of its name. A command returns, raises or calls the next reply."""

    def __init__(self):
        self.replies = []

    def get_node_from_key(self, key):
        if key == b"uncovered":
            raise exceptions.SlotNotCoveredError("no node")
        return SimpleNamespace(name=key.decode())

    def get_node(self, node_name):
        return SimpleNamespace(name=node_name)

    def execute_command(self, *command, **options):
        reply = self.replies.pop(0)
        if isinstance(reply, Exception):
            raise reply
        return reply() if callable(reply) else reply


@pytest.fixture
def attempt(clock):
    """A function that runs a script at a time, and returns the reply or the error's message.

    A probe that is due by then runs first, and gets the reply ``probe``.
    """
    client, driver = ClusterClient(), ManualDriver(clock)
    tested = Backend(client, driver, timeout=1, retry_after=2)

    def attempt(now, *replies, key=b"a", probe=None):
        clock.now = now
        client.replies = [*replies] if probe is None else [probe, *replies]
        try:
            return driver.run(tested.run(DELETE, [key]))
        except UnavailableError as error:
            return str(error).removeprefix("Redis is unavailable: ")

    return attempt


def test_failed_node_is_skipped_until_a_probe_has_reached_it(attempt):
    assert attempt(0, DOWN) == attempt(1.999, "up") == "down"
    assert attempt(1.999, "up", key=b"b") == attempt(1.999, "up", key=b"uncovered") == "up"
    assert attempt(2, "up", probe=DOWN) == attempt(3.999, "up") == "down"
    assert attempt(4, "up", probe=1) == attempt(100, "up") == "up"


def test_unanswered_probes_become_rarer(clock):
    client, driver, probes = ClusterClient(), ManualDriver(clock), []
    tested = Backend(client, driver, timeout=1, retry_after=1)
    client.replies = [DOWN]
    driver.run(tested.run_each(DELETE, [([b"a"], ())]))
    driver.start, driver.wait = lambda _: probes.append(clock.now) or Future(), lambda *_: None
    for clock.now in range(80):
        driver.run(tested.probe(b"a"))
    assert probes == [1, 2, 4, 7, 11, 16, 22, 29, 37, 46, 56, 66, 76]


@pytest.mark.parametrize(
    ("error", "is_skipped"),
    [
        (exceptions.TimeoutError, True),
        (OSError, True),
        (exceptions.ClusterDownError, True),
        (exceptions.RedisClusterException, True),
        (exceptions.OutOfMemoryError, False),
        (exceptions.MaxConnectionsError, True),
    ],
)
def test_error_of_one_command_shows_that_the_node_is_up(attempt, error, is_skipped):
    attempt(0, DOWN)
    assert attempt(2, "up", probe=error("failed")) == ("down" if is_skipped else "up")


@pytest.mark.parametrize(
    "full",
    [
        exceptions.MaxConnectionsError(),
        exceptions.ConnectionError("Too many connections"),
        exceptions.ConnectionError("No connection available."),
    ],
)
def test_full_pool_is_waited_for_unless_it_stays_silent(attempt, clock, full):
    assert attempt(0, *[full] * 50, "up") == "up"
    assert attempt(20, *[full] * 300, "up") == str(full)
    assert 30 < clock.now <= 30.1
    assert attempt(31, "up") == str(full)  # the next caller does not wait as long again


@pytest.mark.parametrize(
    ("other", "until", "waited"), [(b"a", 0, 1), (b"b", 99, 1), (b"a", 3, 4), (b"a", 99, 10)]
)
def test_command_is_waited_for_while_its_node_replies_to_others(clock, other, until, waited):
    client, driver = ClusterClient(), ManualDriver(clock)
    tested = Backend(client, driver, timeout=1, retry_after=2)
    client.replies = ["up"] * 200

    def wait(call, seconds):
        del driver.start
        clock.now += seconds
        if clock.now < until:
            driver.run(tested.run(DELETE, [other]))
        driver.start = lambda command: Future()

    driver.start, driver.wait = lambda command: Future(), wait
    with pytest.raises(UnavailableError, match="no reply"):
        driver.run(tested.run(DELETE, [b"a"]))
    assert clock.now == pytest.approx(waited, abs=0.2)


def silent(clock, client, on_slice=lambda: None):
    """Return how long a command that gets no reply is waited for."""
    driver, calls = ManualDriver(clock), []

    def start(command):
        calls.append(Future())
        return calls[-1]

    def wait(call, seconds):
        clock.now += seconds
        on_slice()

    driver.start, driver.wait = start, wait
    with pytest.raises(UnavailableError, match="no reply"):
        driver.run(Backend(client, driver, timeout=1, retry_after=2).run(DELETE, [b"a"]))
    return pytest.approx(clock.now, abs=0.2)


@pytest.mark.parametrize(("late", "cpu", "waited"), [(0, 0.05, 2), (0, 0.1, 10), (0.2, 0, 30)])
def test_time_that_the_process_needs_is_no_silence_of_redis(clock, late, cpu, waited):
    def on_slice():
        clock.now, clock.cpu = clock.now + late, clock.cpu + cpu

    assert silent(clock, ClusterClient(), on_slice) == waited


@pytest.mark.parametrize(("taken", "waited"), [(0, 1), (1, 10)])
@pytest.mark.parametrize("package", [redis, redis.asyncio])
def test_blocking_pool_that_others_use_up_is_waited_for(clock, package, taken, waited):
    pool = package.BlockingConnectionPool(max_connections=1)
    for _ in range(taken):
        pool.pool.get() if package is redis else pool.get_available_connection()
    assert silent(clock, package.Redis(connection_pool=pool)) == waited


class Burst:
    """Many callers at once, of which the test ends the commands."""

    def __init__(self, clock):
        self.driver, self.commands = ManualDriver(clock), []
        self.driver.start = lambda command: self.commands.append(Future()) or self.commands[-1]
        self.backend = Backend(ClusterClient(), self.driver, timeout=1, retry_after=0)
        self.callers = [self.backend.run(DELETE, [b"a"]) for _ in range(200)]
        self.waits = [next(each) for each in self.callers]

    def resume(self, at):
        """Let a caller go on, whose wait must have ended."""
        assert self.waits[at].args[0].done()
        return next(self.callers[at], None)


def test_burst_queues_in_order_without_a_deadline(clock):
    burst = Burst(clock)
    assert [each.args[1] for each in burst.waits] == [0.1] * 2 + [None] * 198
    burst.callers[-1].close()
    clock.now += 1000
    under_way, sent = [], 2
    for at in range(199):
        burst.commands[at].set_result(1)
        burst.resume(at)
        while sent < 199 and burst.waits[sent].args[0].done():
            burst.resume(sent)
            sent += 1
        under_way.append(len(burst.commands) - at - 1)
    assert (under_way[0], under_way[8], max(under_way), under_way[-1]) == (2, 3, 16, 0)


def test_other_scripts_and_nodes_and_vital_commands_do_not_queue(clock):
    burst = Burst(clock)
    next(burst.backend.run(PROBE, [b"a"]))
    next(burst.backend.run(DELETE, [b"b"]))
    next(burst.backend.run(DELETE, [b"a"], is_vital=True))
    assert len(burst.commands) == 5


def test_failure_ends_the_whole_queue(clock):
    burst = Burst(clock)
    burst.commands[0].set_exception(DOWN)
    for at in (0, *range(2, 200)):
        with pytest.raises(UnavailableError, match="down"):
            burst.resume(at)
    assert len(burst.commands) == 2


def test_one_error_is_logged_in_each_period(attempt, caplog):
    for now in (0, 1.999, 2, 3.999):
        attempt(now, exceptions.ResponseError(now))
    assert caplog.messages == ["Redis is unavailable: 0", "Redis is unavailable: 2"]


def test_new_connection_has_the_login_and_tls_of_the_client_but_not_its_format():
    login = {"host": "h", "port": 1, "username": "u", "password": "p"}
    client = redis.Redis(**login, ssl=True, ssl_ca_certs="ca", protocol=3, decode_responses=True)
    connection = Backend(client, None, 1, 1).new_connection("", 7)
    assert {name: getattr(connection, name) for name in login} == login
    assert (connection.ca_certs, connection.protocol, connection.socket_timeout) == ("ca", 2, 7)
    assert not connection.encoder.decode_responses


def test_each_primary_of_a_cluster_gets_its_own_connection(pyredis_cluster):
    ports = {f"{node.host}:{node.port}": node.port for node in pyredis_cluster.primaries}
    tested = Backend(pyredis_cluster.client(), None, 1, 1)
    assert {name: tested.new_connection(name, 1).port for name in tested.primaries()} == ports
    assert ports[tested.node_of(b"k")] == pyredis_cluster.primary_of("k").port


def test_connection_that_another_caller_has_closed_is_told_from_a_fault_of_the_program(attempt):
    closed = RuntimeError("the handler is closed")
    assert attempt(0, closed, AttributeError(), ValueError(), "up") == "up"
    with pytest.raises(RuntimeError):
        attempt(0, *[closed] * 4)
    attempt(0, DOWN, key=b"b")
    assert "the handler is closed" in attempt(0, *[closed] * 4)
