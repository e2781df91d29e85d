"""No mock reaches a server inside the process. ``compat.bugs.mocks`` has the whole matrix."""

import os
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest

from pyredis.base import starting
from pyredis.testing import Server
from pyredis.testing.originals import unpatched
from tests.testing.conftest import RunPytest


def test_only_the_thread_that_asks_sees_the_real_functions() -> None:
    listdir = os.listdir
    with ThreadPoolExecutor() as threads, mock.patch("os.listdir") as patch:
        with unpatched():
            assert os.listdir is listdir
            assert threads.submit(lambda: os.listdir).result() is patch
        assert os.listdir is patch
    assert os.listdir is listdir


def test_the_real_functions_outlast_a_nested_block() -> None:
    listdir = os.listdir
    with mock.patch("os.listdir"), unpatched():
        with unpatched():
            assert os.listdir is listdir
        assert os.listdir is listdir


def test_a_patch_that_ends_meanwhile_stays_ended() -> None:
    real, patch = open, mock.patch("builtins.open")
    patch.start()
    with unpatched():
        patch.stop()
    assert open is real


@pytest.mark.slow
def test_first_uses_under_mocks_spare_later_tests(run_pytest: RunPytest) -> None:
    source = """
        import sys
        from unittest import mock
        import pytest, redis

        @pytest.mark.parametrize("is_patched", [True, False])
        def test_it(request, is_patched):
            patches = mock.patch.dict(sys.modules), mock.patch("os.listdir", return_value=["a"])
            for patch in patches if is_patched else ():
                request.addfinalizer(patch.stop)
                patch.start()
            client = request.getfixturevalue("pyredis_client")
            assert client.json().set("document", "$", [1])
            assert client.lock("lock").acquire()
    """
    assert " 2 passed in " in run_pytest(source).stdout


def test_a_report_has_the_log_and_survives_an_error_of_its_own(run_pytest_here: RunPytest) -> None:
    source = """
        from pyredis.testing import FakeRedis

        def test_log():
            assert FakeRedis().eval("redis.log(redis.LOG_WARNING, 'a' .. 'bc')", 0)

        def test_broken_recorder(pyredis_server, monkeypatch):
            monkeypatch.setattr(pyredis_server._node, "recorder", "broken")
            assert False
    """
    output = run_pytest_here(source).stdout
    assert "  port 6379  abc\n" in output
    assert "They are not available: AttributeError" in output
    assert " 2 failed in " in output


def test_a_new_server_searches_no_more_than_a_few_modules_for_patches(monkeypatch) -> None:
    Server().close()
    monkeypatch.setattr(starting, "guards", None)  # so that a full search fails
    with (
        mock.patch("os.path.normpath"),
        mock.patch("selectors.DefaultSelector"),
        Server() as server,
    ):
        assert server.client().ping()


def test_a_full_search_may_follow_a_partial_one() -> None:
    listdir = os.listdir
    with mock.patch("os.listdir") as patch, unpatched("re"):
        with unpatched():
            assert os.listdir is listdir
        assert os.listdir is patch


@pytest.mark.parametrize(
    "commands",
    [
        ["DEBUG DIGEST"],
        ["DEBUG DIGEST-VALUE document"],
        ["HOTKEYS START METRICS 1 CPU", "HOTKEYS STOP"],
        ["JSON.GET document $..[?(@.id=={round})]"],
    ],
    ids=" ".join,
)
def test_only_the_first_request_searches_all_modules_for_patches(commands, monkeypatch) -> None:
    searches = []

    def guard(*only):
        searches.append(only)
        return unpatched(*only)

    monkeypatch.setattr(starting, "guards", [guard])
    with Server(enable_debug_command="yes") as server:
        client = server.client()
        client.execute_command("JSON.SET", "document", "$", "[]")
        for number in range(2):
            searches.clear()
            for command in commands:
                client.execute_command(*command.format(round=number).split())
        assert () not in searches
