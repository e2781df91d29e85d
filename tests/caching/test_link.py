"""The circuit breaker between a cache and Redis, and the connections of the second tier."""

import asyncio
from types import SimpleNamespace
from unittest import mock

import pytest
import redis.asyncio
from redis import exceptions

from pyredis.caching import UnavailableError, clients
from pyredis.caching.link import Link
from pyredis.caching.runtime import Tasks, ThreadFuture, run
from pyredis.caching.scripts import DELETE, PROBE
from tests.caching.doubles import ManualRuntime

DOWN = exceptions.ConnectionError("down")


@pytest.fixture(autouse=True)
def plain_double(monkeypatch):
    monkeypatch.setattr("pyredis.caching.clients._CLIENTS", (ClusterClient, *clients._CLIENTS))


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


def new_link(runtime, client, retry_after=2):
    link = Link(runtime, timeout=1, retry_after=retry_after)
    link.bind(client)
    return link


@pytest.fixture
def attempt(clock):
    """A function that runs a script at a time, and returns the reply or the error's message.

    A probe that is due by then runs first, and gets the reply ``probe``.
    """
    client, driver = ClusterClient(), ManualRuntime(clock)
    tested = new_link(driver, client)

    def attempt(now, *replies, key=b"a", probe=None):
        clock.now = now
        client.replies = [*replies] if probe is None else [probe, *replies]
        try:
            return run(tested.run(DELETE, [key]))
        except UnavailableError as error:
            return str(error).removeprefix("Redis is unavailable: ")

    return attempt


def test_failed_node_is_skipped_until_a_probe_has_reached_it(attempt):
    assert attempt(0, DOWN) == attempt(1.999, "up") == "down"
    assert attempt(1.999, "up", key=b"b") == attempt(1.999, "up", key=b"uncovered") == "up"
    assert attempt(2, "up", probe=DOWN) == attempt(3.999, "up") == "down"
    assert attempt(4, "up", probe=1) == attempt(100, "up") == "up"


def test_unanswered_probes_become_rarer(clock):
    client, driver, probes = ClusterClient(), ManualRuntime(clock), []
    tested = new_link(driver, client, retry_after=1)
    client.replies = [DOWN]
    run(tested.run_each(DELETE, [([b"a"], ())]))
    driver.start = lambda *_: probes.append(clock.now) or ThreadFuture()
    driver.wait = mock.AsyncMock()
    for clock.now in range(80):
        run(tested.probe(b"a"))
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
    assert attempt(2, "up", probe=error("failed")) == ("failed" if is_skipped else "up")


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
    def on_period(link):
        link.client.replies = ["up"]
        if clock.now < until:
            run(link.run(DELETE, [other]))

    assert silent(clock, ClusterClient(), on_period) == waited


def silent(clock, client, on_period=lambda link: None):
    """Return how long a command that gets no reply is waited for."""
    runtime = ManualRuntime(clock)
    link = new_link(runtime, client)

    async def send_until(command, period, is_overdue):
        del runtime.send_until  # Other commands are answered.
        while True:
            clock.now += period
            on_period(link)
            if is_overdue():
                raise TimeoutError

    runtime.send_until = send_until
    with pytest.raises(UnavailableError, match="no reply"):
        run(link.run(DELETE, [b"a"]))
    return pytest.approx(clock.now, abs=0.2)


@pytest.mark.parametrize(("late", "cpu", "waited"), [(0, 0.05, 2), (0, 0.1, 10), (0.2, 0, 30)])
def test_time_that_the_process_needs_is_no_silence_of_redis(clock, late, cpu, waited):
    def on_period(_):
        clock.now, clock.cpu = clock.now + late, clock.cpu + cpu

    assert silent(clock, ClusterClient(), on_period) == waited


@pytest.mark.parametrize(("taken", "waited"), [(0, 1), (1, 10)])
@pytest.mark.parametrize("package", [redis, redis.asyncio])
def test_blocking_pool_that_others_use_up_is_waited_for(clock, package, taken, waited):
    pool = package.BlockingConnectionPool(max_connections=1)
    for _ in range(taken):
        pool.pool.get() if package is redis else pool.get_available_connection()
    assert silent(clock, package.Redis(connection_pool=pool)) == waited


class Burst(ClusterClient):
    """200 tasks at once, whose commands the test ends."""

    async def begin(self):
        self.link, self.commands = new_link(Tasks(), self, retry_after=0), []
        self.link.timeout = 1000
        self.callers = [await self.call(DELETE, b"a") for _ in range(200)]
        return self

    async def call(self, script, key, **options):
        task = asyncio.create_task(self.link.run(script, [key], **options))
        await asyncio.sleep(0)
        return task

    def execute_command(self, *command, **options):
        self.commands.append(asyncio.Future())
        return self.commands[-1]


def test_burst_queues_in_order():
    async def main():
        burst = await Burst().begin()
        for number, caller in enumerate(burst.callers):
            burst.commands[number].set_result(number)
            assert await caller == number
            assert len(burst.commands) <= number + 17

    asyncio.run(main())


def test_other_scripts_and_nodes_and_vital_commands_do_not_queue():
    async def main():
        burst = await Burst().begin()
        await burst.call(PROBE, b"a")
        await burst.call(DELETE, b"b")
        await burst.call(DELETE, b"a", is_vital=True)
        assert len(burst.commands) == 16 + 3

    asyncio.run(main())


def test_failure_ends_the_whole_queue():
    async def main():
        burst = await Burst().begin()
        burst.commands[0].set_exception(DOWN)
        for caller in (burst.callers[0], *burst.callers[16:]):
            with pytest.raises(UnavailableError, match="down"):
                await caller
        assert len(burst.commands) == 16

    asyncio.run(main())


def test_one_error_is_logged_in_each_period(attempt, caplog):
    for now in (0, 1.999, 2, 3.999):
        attempt(now, exceptions.ResponseError(now))
    assert caplog.messages == ["Redis is unavailable: 0", "Redis is unavailable: 2"]


def test_new_connection_has_the_login_and_tls_of_the_client_but_not_its_format():
    login = {"host": "h", "port": 1, "username": "u", "password": "p"}
    client = redis.Redis(**login, ssl=True, ssl_ca_certs="ca", protocol=3, decode_responses=True)
    connection = clients.new_connection(redis, client.connection_pool, 7)
    assert {name: getattr(connection, name) for name in login} == login
    assert (connection.ca_certs, connection.protocol, connection.socket_timeout) == ("ca", 2, 7)
    assert not connection.encoder.decode_responses


def test_each_primary_of_a_cluster_gets_its_own_connection(pyredis_cluster):
    ports = {f"{node.host}:{node.port}": node.port for node in pyredis_cluster.primaries}
    tested = new_link(None, pyredis_cluster.client())
    pools = {name: clients.pool_of(tested.client, name) for name in tested.primaries()}
    assert {
        name: clients.new_connection(redis, pool, 1).port for name, pool in pools.items()
    } == ports
    assert ports[tested.node_of(b"k")] == pyredis_cluster.primary_of("k").port


def test_connection_that_another_caller_has_closed_is_told_from_a_fault_of_the_program(attempt):
    closed = RuntimeError("the handler is closed")
    assert attempt(0, closed, AttributeError(), ValueError(), "up") == "up"
    with pytest.raises(RuntimeError):
        attempt(0, *[closed] * 4)
    attempt(0, DOWN, key=b"b")
    assert "the handler is closed" in attempt(0, *[closed] * 4)
