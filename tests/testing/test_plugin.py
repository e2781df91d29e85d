"""The pytest plugin, run by a pytest in a subprocess."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pyredis.testing import Server, UsageError
from pyredis.testing.external import ExternalServer
from tests.support import RealRedis
from tests.testing.conftest import RunPytest

ISOLATED = """
import asyncio
import pytest

pytestmark = pytest.mark.pyredis(maxmemory="50mb", maxmemory_policy="allkeys-lru")

@pytest.mark.parametrize("number", range(4))
def test_state_is_fresh(pyredis_client, number):
    assert pyredis_client.incr("counter") == 1
    assert pyredis_client.acl_users() in (["default"], [b"default"])
    assert pyredis_client.config_get("hz") == {"hz": "10"}
    assert pyredis_client.script_exists("e0e1f9fabfc9d4800c877a703b823ac0578ff8db") == [False]
    assert pyredis_client.script_load("return 1") == "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"
    pyredis_client.config_set("hz", 20)
    pyredis_client.execute_command("ACL SETUSER alice")

@pytest.mark.pyredis(maxmemory="60mb", users={"reader": "on >secret ~* +@read +@connection"})
def test_closest_marker_wins(pyredis_server, pyredis_client):
    found = pyredis_client.config_get("maxmemory*")
    assert (found["maxmemory"], found["maxmemory-policy"]) == (str(60 << 20), "allkeys-lru")
    assert pyredis_server.client(username="reader", password="secret").get("key") is None

def test_async_client_shares_the_data(pyredis_client, pyredis_async_client):
    pyredis_client.set("key", "value")
    for _ in range(2):
        assert asyncio.run(pyredis_async_client.get("key")) == b"value"

def test_time(pyredis_server, pyredis_client):
    pyredis_client.set("key", "value", ex=60)
    pyredis_server.time.advance(seconds=61)
    assert pyredis_client.get("key") is None

def test_sentinel(pyredis_sentinel):
    assert pyredis_sentinel.client().incr("counter") == 1

def test_cluster(pyredis_cluster):
    assert pyredis_cluster.client().incr("counter") == 1
"""


@pytest.fixture
def server() -> Iterator[Server]:
    with Server(password="secret") as server:
        yield server


def test_each_test_gets_fresh_state_with_the_options_of_its_markers(run_pytest: RunPytest) -> None:
    assert " 9 passed in " in run_pytest(ISOLATED).stdout


@pytest.mark.slow
def test_fixtures_work_under_xdist(run_pytest: RunPytest) -> None:
    assert " 9 passed in " in run_pytest(ISOLATED, "-p", "xdist", "-n", "2").stdout


def test_nothing_is_imported_until_a_fixture_is_used(run_pytest: RunPytest) -> None:
    source = """
        import sys

        PLUGIN = "pyredis.testing.plugin"

        def test_modules():
            ours = {name for name in sys.modules if name.startswith(("pyredis", "redis", "lupa"))}
            light = {"pyredis", "pyredis.base", "pyredis.base.version", "pyredis.testing"}
            assert ours - light == {PLUGIN}
    """
    assert " 1 passed in " in run_pytest(source).stdout


@pytest.mark.slow
def test_failures_show_the_last_commands_and_bad_options_one_sentence(
    run_pytest: RunPytest,
) -> None:
    source = """
        import pytest

        def test_fails(pyredis_client):
            for number in range(30):
                pyredis_client.set(f"key{number}", "value")
            assert False

        @pytest.mark.pyredis(maxmemroy="1mb")
        def test_unknown_directive(pyredis_client): ...

        @pytest.mark.pyredis("1mb")
        def test_positional_argument(pyredis_client): ...
    """
    output = run_pytest(source).stdout
    assert "Last commands of pyredis_server" in output
    assert "key29" in output
    assert "key9 " not in output
    assert "\nThere is no option or directive 'maxmemroy'; did you mean 'maxmemory'?\n" in output
    assert "\nThe pyredis marker takes only keyword arguments.\n" in output
    assert "UsageError" not in output


@pytest.mark.slow
def test_url_of_a_server_with_keys_is_refused_unless_flush_is_given(
    run_pytest: RunPytest, server: Server
) -> None:
    other_database = server.client(db=3)
    other_database.set("precious", "data")
    refused = run_pytest(ISOLATED, f"--pyredis-url={server.url}")
    assert refused.returncode == pytest.ExitCode.USAGE_ERROR
    assert "holds 1 key" in refused.stdout
    assert other_database.get("precious") == b"data"

    output = run_pytest(ISOLATED, f"--pyredis-url={server.url}", "--pyredis-flush").stdout
    assert " 6 passed, 3 skipped in " in output
    assert "pyredis_server.time needs a server inside the test process" in output
    client = server.client()
    assert client.info("keyspace") == {}
    assert client.config_get("maxmemory") == {"maxmemory": "0"}


@pytest.mark.slow
def test_url_that_cannot_be_used_is_reported_in_one_sentence(
    run_pytest: RunPytest, server: Server
) -> None:
    server.client().replicaof("127.0.0.1", 1)
    for url, expected in [
        (server.url, "needs a standalone primary, not a replica."),
        (server.url.replace("secret", "wrong"), "Cannot use --pyredis-url: invalid username"),
        ("localhost:6379", "Cannot use --pyredis-url: Redis URL must specify"),
    ]:
        (line,) = run_pytest(ISOLATED, f"--pyredis-url={url}").stdout.strip().splitlines()
        assert expected in line


def test_xdist_workers_take_turns_on_redis(run_pytest: RunPytest, redis_server: str) -> None:
    real = RealRedis()
    try:
        url = f"--pyredis-url=redis://127.0.0.1:{real.port}"
        assert (
            " 6 passed, 3 skipped in " in run_pytest(ISOLATED, url, "-p", "xdist", "-n", "2").stdout
        )
    finally:
        real.close()


@pytest.mark.slow
def test_options_of_a_group_reach_only_that_group(run_pytest: RunPytest) -> None:
    source = """
        import pytest

        pytestmark = pytest.mark.pyredis(replicas=1, down_after_milliseconds=1000)

        def test_server(pyredis_client): ...

        @pytest.mark.pyredis(sentinels=1)
        def test_both(pyredis_client, pyredis_sentinel):
            assert len(pyredis_sentinel.nodes) == 3

        @pytest.mark.pyredis(shards=1)
        def test_wrong_fixture(pyredis_client): ...
    """
    output = run_pytest(source).stdout
    assert " 2 passed, 1 error in " in output
    assert "\nThe option 'shards' is for pyredis_cluster, not for pyredis_server.\n" in output


def test_the_server_of_a_url_is_restored_after_a_test_made_it_refuse_writes(server: Server) -> None:
    with ExternalServer(server.url) as external:
        with pytest.raises(UsageError, match="no option 'colour'"):
            external.client(colour="red")
        client = external.client()
        client.set("key", "value")
        client.config_set("min-replicas-to-write", 1)
        client.replicaof("127.0.0.1", 1)
        client.client_pause(60_000, all=False)
    assert server.client().set("key", "new", nx=True)
