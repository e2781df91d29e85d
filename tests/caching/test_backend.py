"""The circuit breaker between a cache and Redis, and the connections of the second tier."""

from types import SimpleNamespace

import pytest
import redis
from redis import exceptions

from pyredis.caching import UnavailableError
from pyredis.caching.backend import Backend
from pyredis.caching.scripts import DELETE
from pyredis.caching.steps import ThreadDriver

DOWN = exceptions.ConnectionError("down")


class ClusterClient:
    """Each key is on the node of its name. A command returns, raises or calls the next reply."""

    def __init__(self):
        self.replies = []

    def get_node_from_key(self, key):
        if key == b"uncovered":
            raise exceptions.SlotNotCoveredError("no node")
        return SimpleNamespace(name=key.decode())

    def execute_command(self, *command, **options):
        reply = self.replies.pop(0)
        if isinstance(reply, Exception):
            raise reply
        return reply() if callable(reply) else reply


@pytest.fixture
def attempt(clock):
    """A function that runs a script at a time, and returns the reply or the error's message."""
    client = ClusterClient()
    backend = Backend(client, retry_after=2)

    def attempt(now, reply, key=b"a"):
        clock.now, client.replies = now, [reply]
        try:
            return ThreadDriver().run(backend.run(DELETE, [key]))
        except UnavailableError as error:
            return str(error).removeprefix("Redis is unavailable: ")

    return attempt


def test_failed_node_is_skipped_until_one_caller_has_probed_it(attempt):
    assert attempt(0, DOWN) == attempt(1.999, "up") == "down"
    assert attempt(1.999, "up", b"b") == attempt(1.999, "up", b"uncovered") == "up"
    assert attempt(2, lambda: ["probed", attempt(2, "up")]) == ["probed", "down"]
    assert attempt(2, "up") == "up"


@pytest.mark.parametrize(
    ("error", "is_skipped"),
    [
        (exceptions.TimeoutError, True),
        (OSError, True),
        (exceptions.ClusterDownError, True),
        (exceptions.RedisClusterException, True),
        (exceptions.OutOfMemoryError, False),
        (exceptions.MaxConnectionsError, False),
    ],
)
def test_error_of_one_command_shows_that_the_node_is_up(attempt, error, is_skipped):
    attempt(0, DOWN)
    assert attempt(2, error("failed")) == "failed"
    assert attempt(2, "up") == ("failed" if is_skipped else "up")


def test_one_error_is_logged_in_each_period(attempt, caplog):
    for now in (0, 1.999, 2, 3.999):
        attempt(now, exceptions.ResponseError(now))
    assert caplog.messages == ["Redis is unavailable: 0", "Redis is unavailable: 2"]


def test_new_connection_has_the_login_and_tls_of_the_client_but_not_its_format():
    login = {"host": "h", "port": 1, "username": "u", "password": "p"}
    client = redis.Redis(**login, ssl=True, ssl_ca_certs="ca", protocol=3, decode_responses=True)
    connection = Backend(client, 1).new_connection("", 7)
    assert {name: getattr(connection, name) for name in login} == login
    assert (connection.ca_certs, connection.protocol, connection.socket_timeout) == ("ca", 2, 7)
    assert not connection.encoder.decode_responses


def test_each_primary_of_a_cluster_gets_its_own_connection(pyredis_cluster):
    ports = {f"{node.host}:{node.port}": node.port for node in pyredis_cluster.primaries}
    backend = Backend(pyredis_cluster.client(), 1)
    assert {name: backend.new_connection(name, 1).port for name in backend.primaries()} == ports
    assert ports[backend.node_of(b"k")] == pyredis_cluster.primary_of("k").port
