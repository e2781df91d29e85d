"""CONFIG REWRITE and ACL SAVE, with files that are not in the working directory."""

import errno
from os.path import dirname

import pytest

from tests.durability.helpers import (
    FORKS,
)
from tests.support import ReplyError
from tests.support.recorded import RecordedServer

pytestmark = FORKS

CONFIG = "etc/redis.conf"
USERS = "acl/users.acl"
SAVES = [("CONFIG REWRITE", CONFIG, b"volatile-ttl"), ("ACL SAVE", USERS, b"user bob")]


@pytest.fixture(scope="module")
def started(shared: RecordedServer) -> RecordedServer:
    shared.install({CONFIG: b"", USERS: b""})
    return shared.start(CONFIG, "--aclfile", USERS)


@pytest.fixture
def changed(started: RecordedServer) -> RecordedServer:
    """A server with a setting and a user that its files lack."""
    started("CONFIG", "SET", "maxmemory-policy", "noeviction")
    started("ACL", "DELUSER", "bob")
    started.ask("CONFIG", "REWRITE")
    started.ask("ACL", "SAVE")
    started("CONFIG", "SET", "maxmemory-policy", "volatile-ttl")
    started("ACL", "SETUSER", "bob")
    started.forget()
    return started


@pytest.mark.parametrize(("command", "path", "change"), SAVES)
def test_the_file_is_replaced_in_one_step_before_the_reply(
    changed: RecordedServer, command: str, path: str, change: bytes
) -> None:
    old = changed.now().written
    new = changed.ask(*command.split()).durable(path)
    assert change in new
    for moment in changed.moments:
        assert moment.versions(path) <= {old[path], new}


def test_each_failed_sync_is_reported(changed: RecordedServer) -> None:
    old = changed.now().written
    for command, path, _ in SAVES:
        with changed.failing(f"sync {path}*"):
            assert isinstance(changed(*command.split()), ReplyError)
        assert changed.now().versions(path) == {old[path]}
        with changed.failing(f"sync {dirname(path)}"):
            assert isinstance(changed(*command.split()), ReplyError)
    assert set(changed.now().written) == set(old)


def test_a_file_that_is_a_mount_point_is_synced_in_place(changed: RecordedServer) -> None:
    with changed.failing("rename *", errno.EBUSY):
        assert b"user bob" in changed.ask("ACL", "SAVE").durable(USERS)
        changed("ACL", "DELUSER", "bob")
        shortened = changed.ask("ACL", "SAVE")
    assert shortened.durable(USERS).splitlines() == changed("ACL", "LIST")
