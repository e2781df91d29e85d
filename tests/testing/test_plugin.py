"""The pytest plugin, run by a second pytest, and the server of ``--pyredis-url``."""

import re
from collections.abc import Iterator
from importlib.metadata import entry_points
from typing import Any

import pytest

from pyredis.local import free_port
from pyredis.testing import Server, UsageError
from pyredis.testing.external import ExternalServer, claim
from tests.support import RedisProcess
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


@pytest.mark.slow
def test_each_test_gets_fresh_state_with_the_options_of_its_markers(
    run_pytest_here: RunPytest,
) -> None:
    assert " 9 passed in " in run_pytest_here(ISOLATED).stdout


@pytest.mark.slow
def test_installing_the_package_registers_the_plugin() -> None:
    assert entry_points(group="pytest11")["pyredis"].load().__name__ == "pyredis.testing.plugin"


@pytest.mark.slow
def test_fixtures_cause_no_warning(run_pytest: RunPytest) -> None:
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
            light |= {"pyredis.base.system", "pyredis.base.system.shortage"}
            names = "current", "errors", "originals", "session", "session.environment", "timeline"
            small = [f"pyredis.testing.{name}" for name in names]
            assert ours - light == {PLUGIN, "pyredis.base.starting", *small}
    """
    assert " 1 passed in " in run_pytest(source).stdout


@pytest.mark.slow
def test_failures_show_the_last_commands_and_bad_options_one_sentence(
    run_pytest_here: RunPytest,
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
    output = run_pytest_here(source).stdout
    reports = re.findall(r"- Last commands of (\S+) -+\n([^=_]*)", output)
    assert reports == [("pyredis_server", "".join(f"SET key{n} value\n" for n in range(10, 30)))]
    assert "\nThere is no option or directive 'maxmemroy'; did you mean 'maxmemory'?\n" in output
    assert "\nThe pyredis marker takes only keyword arguments.\n" in output
    assert "UsageError" not in output


@pytest.mark.slow
def test_url_of_a_server_with_keys_is_refused_unless_flush_is_given(
    run_pytest_here: RunPytest, server: Server
) -> None:
    other_database = server.client(db=3)
    other_database.set("precious", "data")
    refused = run_pytest_here(ISOLATED, f"--pyredis-url={server.url}")
    assert refused.returncode == pytest.ExitCode.USAGE_ERROR
    assert "holds 1 key, which" in refused.stdout
    collected = run_pytest_here(ISOLATED, f"--pyredis-url={server.url}", "--collect-only")
    assert collected.returncode == pytest.ExitCode.OK
    assert "--pyredis-flush needs --pyredis-url." in run_pytest_here("", "--pyredis-flush").stdout
    assert other_database.get("precious") == b"data"

    output = run_pytest_here(ISOLATED, f"--pyredis-url={server.url}", "--pyredis-flush").stdout
    assert " 6 passed, 3 skipped in " in output
    assert "pyredis_server.time needs a server of pyredis.testing" in output
    client = server.client()
    assert client.info("keyspace") == {}
    assert client.config_get("maxmemory") == {"maxmemory": "0"}


def test_url_that_cannot_be_used_is_reported_in_one_sentence(
    run_pytest_here: RunPytest, server: Server
) -> None:
    server.client().replicaof("127.0.0.1", 1)
    for url, expected in [
        (server.url, "needs a standalone primary, not a replica."),
        (server.url.replace("secret", "wrong"), "Cannot use --pyredis-url: invalid username"),
        ("localhost:6379", "Cannot use --pyredis-url: Redis URL must specify"),
    ]:
        (line,) = run_pytest_here(ISOLATED, f"--pyredis-url={url}").stdout.strip().splitlines()
        assert expected in line


def test_clients_of_the_url_are_like_those_of_a_server(server: Server) -> None:
    with ExternalServer(f"{server.url.removesuffix('/0')}/2?client_name=app") as external:
        for make in "client", "async_client":
            own, usual = (getattr(each, make)(max_connections=3) for each in (external, server))
            assert own.get_retry().get_retries() == usual.get_retry().get_retries() > 0
        info = external.client(db=1).client_info()
        assert (info["db"], info["name"]) == (1, "app")


def test_a_fixed_address_is_refused_under_xdist(run_pytest_here: RunPytest) -> None:
    options = "-pxdist.plugin", "-n2", "-o", f"pyredis_config=port {free_port()}"
    result = run_pytest_here("", *options)
    assert result.returncode == pytest.ExitCode.USAGE_ERROR
    assert "so pyredis_config cannot fix the port." in result.stdout


def test_xdist_workers_take_turns_on_redis(run_pytest: RunPytest, redis_server: str) -> None:
    real = RedisProcess()
    try:
        url = f"--pyredis-url=redis://127.0.0.1:{real.port}"
        assert (
            " 6 passed, 3 skipped in " in run_pytest(ISOLATED, url, "-p", "xdist", "-n", "2").stdout
        )
    finally:
        real.close()


def test_options_of_a_group_reach_only_that_group(run_pytest_here: RunPytest) -> None:
    source = """
        import pytest

        pytestmark = pytest.mark.pyredis(replicas=1, down_after_milliseconds=1000)

        def test_server(pyredis_client): ...

        @pytest.mark.pyredis(sentinels=1)
        def test_both(pyredis_client, pyredis_sentinel):
            assert len(pyredis_sentinel.nodes) == 3

        @pytest.mark.pyredis(shards=1)
        def test_wrong_fixture(pyredis_client): ...

        @pytest.mark.pyredis(host="localhost", shards=1, replicas=0, rename_command="KEYS K")
        def test_cluster_fails(pyredis_client, pyredis_cluster):
            (node,) = pyredis_cluster.nodes
            assert node.client().execute_command("K", "*")
    """
    output = run_pytest_here(source).stdout
    assert " 1 failed, 2 passed, 1 error in " in output
    assert re.findall(r"Last commands of (\S+)", output) == ["node-1"]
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


def test_claim_refuses_any_data_unless_it_may_flush(server: Server) -> None:
    client = server.client()
    claim(server.url, flush=False)
    client.function_load("#!lua name=library\nredis.register_function('f', function() end)")
    with pytest.raises(UsageError, match="holds function libraries, which"):
        claim(server.url, flush=False)
    client.mset({"a": 1, "b": 2})
    with pytest.raises(UsageError, match="holds 2 keys, which"):
        claim(server.url, flush=False)
    claim(server.url, flush=True)
    assert (client.dbsize(), client.function_list()) == (0, [])


def test_claim_refuses_a_cluster_node(pyredis_cluster: Any) -> None:
    with pytest.raises(UsageError, match="needs a standalone primary, not a cluster node"):
        claim(pyredis_cluster.url, flush=True)


def test_reset_and_close_of_an_external_server_restore_users_and_settings(server: Server) -> None:
    def state() -> tuple[object, ...]:
        users = [rule for line in admin.acl_list()[:-1] for rule in line.split()[1:3]]
        return users, admin.config_get("save")["save"], admin.dbsize()

    admin = server.client(decode_responses=True)
    admin.execute_command("ACL SETUSER alice on")
    admin.config_set("save", "")
    with ExternalServer(server.url, users={"bob": "on"}, save=(10, 20)) as external:
        assert (external.host, external.port) == (server.host, server.port)
        external.client(db=0, decode_responses=True).set("key", 1)
        admin.execute_command("ACL SETUSER alice off")
        assert state() == (["alice", "off", "bob", "on"], "10 20", 1)
        external.reset()
        assert state() == (["alice", "on", "bob", "on"], "10 20", 0)
        other = external.client(db=5)
        assert other.client_info()["db"] == 5
        assert not hasattr(external, "colour")
        with pytest.raises(UsageError, match="no option 'colour'"):
            external.async_client(colour="red")
    assert state() == (["alice", "on"], "", 0)
    assert not any(each._sock for each in other.connection_pool._available_connections)


@pytest.mark.parametrize(
    ("options", "outcome", "text"),
    [
        ({"password": "other"}, pytest.skip.Exception, "the option password needs a server of"),
        ({"users": {"default": "off"}}, pytest.skip.Exception, "a change of the default user"),
        ({"hz": 20, "databases": 2}, pytest.skip.Exception, "does not accept databases"),
        ({"hz": 20, "users": {"bob": "nonsense"}}, UsageError, "Invalid user 'bob': "),
    ],
)
def test_option_that_an_external_server_cannot_take_changes_nothing(
    server: Server, options: dict[str, Any], outcome: type[BaseException], text: str
) -> None:
    with pytest.raises(outcome, match=text):
        ExternalServer(server.url, **options)
    assert server.client().config_get("hz") == {"hz": "10"}


@pytest.mark.slow
def test_a_missed_fault_fails_its_test_and_a_failure_reports_the_seed(
    run_pytest: RunPytest,
) -> None:
    source = """
        import time
        import pytest
        from pyredis.testing import FakeServer

        START, FAKE = time.time(), FakeServer()

        def test_missed(pyredis_server, pyredis_client):
            pyredis_server.faults.lose_next_reply(command="INCR")
            assert pyredis_client.incr("n") == 1

        def test_missed_without_a_fixture():
            FAKE.time.advance(days=1)
            FAKE.faults.fail_next()

        def test_real_time_has_returned():
            assert time.time() - START < 86400

        @pytest.mark.pyredis(decode_responses=True)
        def test_order(pyredis_client):
            pyredis_client.mset(dict.fromkeys("abcdefghijklmnop", 1))
            pytest.fail("order " + "".join(pyredis_client.keys()), pytrace=False)
    """
    output = run_pytest(source).stdout
    assert " 3 failed, 1 passed in " in output
    assert "lose_next_reply(command='INCR') never fired; the server saw INCRBY n 1." in output
    (option,) = re.findall(r"--pyredis-seed=\d+", output)
    assert re.findall(r"order \w{16}", output)[0] in run_pytest(source, option).stdout


@pytest.mark.slow
def test_the_seed_repeats_the_order_of_an_older_server(run_pytest_here: RunPytest) -> None:
    source = """
        import pytest
        from pyredis.testing import Server

        @pytest.fixture(scope="module")
        def client():
            with Server() as server:
                yield server.client(decode_responses=True)

        def test_first(client):
            client.keys()

        def test_order(client):
            client.mset(dict.fromkeys("abcdefghijklmnop", 1))
            pytest.fail("order " + "".join(client.keys()))
        """
    output = run_pytest_here(source).stdout
    (option,) = re.findall(r"--pyredis-seed=\d+", output)
    repeated = run_pytest_here(source, option, "-ktest_order").stdout
    assert re.findall(r"order \w{16}", output)[0] in repeated


def test_time_and_faults_end_with_their_test_or_fixture(run_pytest_here: RunPytest) -> None:
    source = """
        import time
        import pytest
        from pyredis.testing import FakeServer, Server

        START = time.time()

        @pytest.fixture(scope="module")
        def server():
            with Server() as server:
                yield server

        @pytest.fixture(scope="class")
        def later(server):
            server.time.advance(days=1)
            server.faults.fail_next("ERR of the class", key="a", times=None, optional=True)

        @pytest.mark.parametrize("number", range(2))
        class TestLater:
            def test_it(self, server, later, number):
                assert (time.time() - START) // 86400 == 1
                server.client().get("b")
                with pytest.raises(Exception, match="of the class"):
                    server.client().get("a")
                server.time.advance(days=1)
                server.faults.fail_next(times=None, optional=True)

        def test_nothing_is_left(server):
            assert time.time() - START < 86400
            server.client().get("a")
            fake = FakeServer()  # is freed before its fault ends
            fake.faults.fail_next(optional=True)
        """
    assert " 3 passed in " in run_pytest_here(source).stdout


def test_closing_the_sessions_server_spares_the_next_test(run_pytest_here: RunPytest) -> None:
    source = """
        import pytest

        @pytest.mark.parametrize("number", range(2))
        def test_it(pyredis_session_server, number):
            with pyredis_session_server as server:
                assert server.client().ping()
        """
    assert " 2 passed in " in run_pytest_here(source).stdout


SHARED = """
import os, time
import pytest, redis

START = time.time()

@pytest.fixture(scope="session")
def program({fixture}):
    with redis.Redis.from_url({url}) as client:
        yield client
        assert client.ping()

@pytest.fixture(autouse=True)
def prepared(program):
    program.set("prepared", 1, ex=60)

@pytest.mark.parametrize("number", range(2))
def test_state_is_fresh(program, number):
    assert (program.incr("prepared"), program.incr("n")) == (2, 1)

@pytest.mark.pyredis(hz=20)
def test_time_and_faults(program, pyredis_server):
    assert program.config_get("hz") == {{"hz": "20"}}
    pyredis_server.time.advance(days=1)
    assert program.get("prepared") is None
    pyredis_server.faults.fail_next(times=None, optional=True)

def test_nothing_is_left(program, pyredis_server):
    assert (program.config_get("hz"), program.dbsize()) == ({{"hz": "10"}}, 1)
    assert time.time() - START < 86400
    pyredis_server.kill()

@pytest.mark.pyredis(password="secret")
def test_url_cannot_change(): ...
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fixture", "url", "options"),
    [
        ("pyredis_session_server", "pyredis_session_server.url", ["-opyredis_reset=true"]),
        ("", "URL", ["-opyredis_env=URL={url}/2", "-opyredis_reset=true", "-pxdist", "-n2"]),
    ],
)
def test_the_server_of_the_session_is_reset_for_each_test(
    run_pytest: RunPytest, fixture: str, url: str, options: list[str]
) -> None:
    source = SHARED.format(fixture=fixture, url=url) + "URL = os.environ.get('URL')"
    output = run_pytest(source, *options).stdout
    assert " 4 passed, 1 error in " in output, output
    assert "A test cannot set 'password' of the session's server; use pyredis_config." in output


@pytest.mark.slow
def test_the_server_is_not_rewritten_by_pytest(run_pytest: RunPytest) -> None:
    source = """
        def test_loader():
            from pyredis.testing import node
            assert "pytest" not in type(node.__loader__).__module__
    """
    # pytest marks the package like this, as it does when it finds the plugin in a wheel.
    plugin = "import pytest; pytest.register_assert_rewrite('pyredis')"
    assert " 1 passed in " in run_pytest(source, first_plugin=plugin).stdout


def test_a_missed_fault_is_no_expected_failure(run_pytest_here: RunPytest) -> None:
    source = """
        import pytest

        @pytest.mark.xfail(strict=True, raises=AssertionError)
        @pytest.mark.parametrize("name", ["INCR", "INCRBY"])
        def test_known_bug(pyredis_server, name):
            pyredis_server.faults.fail_next(command=name)
            assert pyredis_server.client().pipeline(False).incr("n").execute(False) == [1]
    """
    output = run_pytest_here(source).stdout
    assert "The fault fail_next(command='INCR') never fired" in output
    assert " 1 failed, 1 xfailed in " in output


@pytest.mark.slow
def test_bad_use_is_no_expected_failure(run_pytest_here: RunPytest) -> None:
    source = """
        import pytest

        pytestmark = pytest.mark.xfail

        def test_command(pyredis_server):
            pyredis_server.faults.fail_next(command="GTE")

        @pytest.mark.pyredis(maxmemroy=1)
        def test_directive(pyredis_server): ...

        @pytest.mark.pyredis_fault_search(faults="lost-replay")
        def test_search(): ...

        @pytest.mark.pyredis_fault_search(faults="lost-reply")
        def test_known_bug(pyredis_client):
            assert pyredis_client.incr("n") == 1
    """
    assert " 2 failed, 1 xfailed, 1 error in " in run_pytest_here(source, "--tb=line").stdout


def test_a_unittest_that_skips_itself_has_missed_no_fault(run_pytest_here: RunPytest) -> None:
    source = """
        import unittest
        from pyredis.testing import Server

        class Case(unittest.TestCase):
            def setUp(self):
                self.enterContext(Server()).faults.drop_next()

            def test_skipped(self):
                self.skipTest("not today")

            def test_missed(self): ...
    """
    assert " 1 failed, 1 skipped in " in run_pytest_here(source, "--tb=line").stdout


def test_the_server_of_the_url_gets_pyredis_config(
    run_pytest_here: RunPytest, server: Server
) -> None:
    source = """
        import pytest

        @pytest.mark.pyredis(maxmemory_samples=7)
        def test_it(pyredis_client):
            found = pyredis_client.config_get("hz", "maxmemory-samples")
            assert found == {"hz": "20", "maxmemory-samples": "7"}
            assert pyredis_client.acl_getuser("reader")["keys"] == ["~a"]
    """
    lines = "pyredis_config=hz 20\nmaxmemory-samples 6\nport 1\nuser reader on ~a"
    output = run_pytest_here(source, f"--pyredis-url={server.url}", "-o", lines).stdout
    assert " 1 passed in " in output
    assert server.client().config_get("hz") == {"hz": "10"}


@pytest.mark.skipif(pytest.version_tuple < (9,), reason="pytest 9 added the fixture `subtests`")
def test_a_fault_may_fire_in_a_later_subtest(run_pytest_here: RunPytest) -> None:
    source = """
        import pytest, redis

        @pytest.mark.parametrize("name", ["SET", "DEL"])
        def test_it(pyredis_server, pyredis_client, subtests, name):
            pyredis_server.faults.fail_next(command=name)
            with subtests.test():
                pyredis_client.get("key")
            with subtests.test():
                pyredis_client.pipeline(False).set("key", 1).execute(False)
    """
    output = run_pytest_here(source, "--tb=line").stdout
    assert "fail_next(command='DEL') never fired; the server saw GET key, SET key 1." in output
    assert " 1 failed, 1 passed" in output


@pytest.mark.slow
def test_an_invalid_pyredis_reset_is_named(run_pytest: RunPytest) -> None:
    result = run_pytest("def test_it(): pass", "-o", "pyredis_reset=maybe")
    assert "pyredis_reset must be true or false." in result.stdout + (result.stderr or "")
