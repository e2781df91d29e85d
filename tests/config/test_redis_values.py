"""A server has the safe defaults, and everything that stands in for Redis has Redis' values."""

import subprocess
import sys

import pytest

from pyredis import local, testing
from pyredis.config.config import BY_NAME, Config
from pyredis.config.file import rewrite
from pyredis.config.redis_values import REDIS_VALUES


def values_of(call):
    return {name: call("CONFIG", "GET", name)[1].decode() for name in REDIS_VALUES}


def test_a_stand_in_differs_only_in_the_table():
    ours, redis = Config(), Config(stands_in=True)
    assert {name: redis.show(name) for name in REDIS_VALUES} == REDIS_VALUES
    assert {name for name in BY_NAME if ours.show(name) != redis.show(name)} <= set(REDIS_VALUES)


@pytest.mark.parametrize("stands_in", [False, True])
def test_a_rewritten_file_names_no_default(stands_in):
    """Redis does not start with a directive that it lacks."""
    text = rewrite([], Config(stands_in=stands_in))
    assert not [name for name in REDIS_VALUES if name in text]


def test_a_stand_in_saves_a_safe_value_that_was_set():
    config = Config(stands_in=True)
    config.set([("ha-extensions", "all")])
    assert "ha-extensions all" in rewrite([], config)


def test_the_testing_library_stands_in():
    with testing.Server() as server:
        assert server.client(decode_responses=True).config_get(*REDIS_VALUES) == REDIS_VALUES


@pytest.mark.slow
def test_the_programs():
    with local.LocalServer() as ours, local.LocalServer(program=local.STAND_IN) as stand_in:
        assert values_of(ours.call) == {name: Config().show(name) for name in REDIS_VALUES}
        assert values_of(stand_in.call) == REDIS_VALUES


@pytest.mark.slow
@pytest.mark.parametrize(("keeps", "extensions"), [(False, "none"), (True, "all")])
def test_the_group_of_a_command_stands_in_unless_its_data_is_kept(tmp_path, keeps, extensions):
    up = [sys.executable, "-m", "pyredis.tools.cli", "up", *(["--keep", tmp_path] if keeps else [])]
    command = ["redis-cli", "config", "get", "ha-extensions"]
    result = subprocess.run([*up, "--", *command], capture_output=True, text=True, check=True)
    assert result.stdout.split() == ["ha-extensions", extensions]
