"""Every operation of the library, with each fault at each of its commands (docs/fault-search.md).

A failover can undo a confirmed invalidation until the library checks it, a second later. So the
tests demand of every read that it is answered, and that it becomes current; and, unless a write
was lost, that it is current at once.
"""

import contextlib

import pytest

from pyredis.caching import Cache, LostLeaseError, UnavailableError
from pyredis.local import wait_until
from pyredis.testing import no_faults

ONE_SERVER = pytest.mark.pyredis_fault_search(timeout=60)
GROUP = pytest.mark.pyredis_fault_search(faults=["lost-write", "slot-move"], timeout=60)
DEPLOYMENTS = [
    pytest.param("pyredis_server", marks=ONE_SERVER),
    pytest.param("pyredis_cluster", marks=GROUP),
]
pytestmark = [pytest.mark.slow, pytest.mark.parametrize("deployment", DEPLOYMENTS)]


class Application:
    """Two processes with a cache each, in front of one database. ``other`` has cached its row."""

    def __init__(self, server, may_lose_writes):
        self.database, self.may_lose_writes = {"row": 1}, may_lose_writes
        self.cache, self.other = (Cache(server.client(), retry_after=0.01) for _ in range(2))
        assert self.read(self.other) == 1

    def read(self, cache):
        return cache.get("row", lambda: self.database["row"], tags=["table"])

    def assert_is_read(self, value):
        with no_faults():
            assert self.may_lose_writes or self.read(self.cache) == value
            wait_until(lambda: self.read(self.other) == value, 20, "the other process is current")


@pytest.fixture
def application(deployment, request):
    made = Application(request.getfixturevalue(deployment), deployment != "pyredis_server")
    with made.cache, made.other:
        yield made


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda cache: cache.invalidate("row"), id="invalidate"),
        pytest.param(lambda cache: cache.invalidate_tag("table"), id="invalidate_tag"),
        pytest.param(lambda cache: cache.clear(), id="clear"),
        pytest.param(lambda cache: cache.set("row", 2), id="set"),
    ],
)
def test_a_change_is_seen(application, change):
    application.database["row"] = 2
    with contextlib.suppress(UnavailableError):  # it is then repeated in the background
        change(application.cache)
    application.assert_is_read(2)


def test_a_write_through_is_seen(application):
    with contextlib.suppress(UnavailableError):
        application.cache.write_through("row", 2, application.database.__setitem__)
    application.assert_is_read(2)


def test_a_miss_is_loaded_once_and_leaves_no_lease(application):
    # A failover can bring back a lease whose end was not replicated. That one has to expire.
    loads, lease = [], 1 if application.may_lose_writes else 3600
    assert application.cache.get("new", lambda: loads.append(1) or 5, lease=lease) == 5
    assert application.cache.get_many(["x"], lambda _: {"x": 6}, lease=lease) == {"x": 6}
    assert loads == [1]
    with no_faults():
        found = application.other.get_many(["new", "x"], lambda _: {"new": 5, "x": 6}, wait=600)
    assert found == {"new": 5, "x": 6}


def test_a_queued_write_reaches_the_database(application):
    def save(key, value, _token):
        application.database[key] = value

    cache = application.cache
    try:
        cache.write_behind("row", 2)
    except UnavailableError:
        assert application.may_lose_writes
        return
    with contextlib.suppress(UnavailableError, LostLeaseError):
        cache.drain(save)
    with no_faults():
        wait_until(lambda: not (cache.drain(save) or cache.backlog()), 20, "the queue is empty")
    assert application.database["row"] == 2
    application.assert_is_read(2)
