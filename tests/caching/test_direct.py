"""Frequent reads use a connection of the cache's own, and still get what the client would."""

import pytest

from pyredis.caching import Cache, direct
from tests.caching.helpers import broken, eventually


@pytest.fixture(autouse=True)
def lasting_connections(monkeypatch):
    monkeypatch.setattr(direct, "_LIFETIME_S", 3600)


def is_read_directly(cache, client, expected):
    """Return whether a hit gets by without the client."""
    execute, commands = client.execute_command, []
    client.execute_command = lambda *words, **options: (
        commands.append(words) or execute(*words, **options)
    )
    try:
        assert [cache.get("k", lambda: expected) for _ in range(30)] == [expected] * 30
    finally:
        del client.execute_command
    return not commands


@pytest.mark.pyredis(password="secret", tls=True)
@pytest.mark.parametrize("protocol", [2, 3])
def test_it_has_the_settings_of_the_client_and_closes_with_the_cache(pyredis_server, protocol):
    client = pyredis_server.client(db=3, protocol=protocol, decode_responses=True)
    with Cache(pyredis_server.client()) as other, Cache(client, timeout=60) as cache:
        other.set("k", "of database 0")
        eventually(lambda: is_read_directly(cache, client, "é"))
        connections = len(client.client_list())
    eventually(lambda: len(client.client_list()) == connections - 1)


def test_a_read_survives_the_loss_of_the_connection_or_of_the_script(pyredis_server):
    client = pyredis_server.client()
    with Cache(client, timeout=60) as cache:
        for fault in (client.script_flush, pyredis_server.faults.drop_connections):
            eventually(lambda: is_read_directly(cache, client, 1))
            fault()
            assert cache.get("k", broken) == 1
        assert not cache.stats["bypassed"]


@pytest.mark.slow
def test_a_frozen_server_is_not_waited_for(pyredis_server):
    client = pyredis_server.client(socket_timeout=None)
    with Cache(client) as cache:
        eventually(lambda: is_read_directly(cache, client, 1))
        with pyredis_server.pause():
            assert cache.get("k", lambda: 2) == 2


@pytest.mark.slow
@pytest.mark.parametrize("deployment", ["pyredis_sentinel", "pyredis_cluster"])
def test_it_follows_the_client_to_a_new_primary(request, deployment):
    group = request.getfixturevalue(deployment)
    client = group.client()
    with Cache(client, timeout=60) as cache:
        eventually(lambda: is_read_directly(cache, client, 1))
        group.failover(*([group.primary_of("cache:k")] if deployment == "pyredis_cluster" else []))
        cache.set("k", 2)
        eventually(lambda: is_read_directly(cache, client, 2))


@pytest.mark.parametrize("reason", ["disowned", "old"])
def test_it_is_given_up_when_it_may_lead_to_another_server(pyredis_server, monkeypatch, reason):
    client = pyredis_server.client()
    with Cache(client, timeout=60) as cache:
        eventually(lambda: is_read_directly(cache, client, 1))
        if reason == "old":
            monkeypatch.setattr(direct, "_LIFETIME_S", 0)
        else:
            monkeypatch.setattr(client.connection_pool, "owns_connection", lambda _: False)
        assert not is_read_directly(cache, client, 1)
