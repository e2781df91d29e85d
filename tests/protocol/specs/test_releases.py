"""``announced-version``: what a server reports, and which commands its clients see."""

import pytest

from pyredis.protocol.specs.registry import CommandGroup
from pyredis.testing import FakeRedis, FakeServer, Server, UsageError
from tests.support import new_client
from tests.support.group import Group

SAMPLES = ("get", "waitaof", "httl", "json.get", "delex", "increx", "arget", "delifeq")


@pytest.mark.parametrize(
    ("release", "shown"),
    [
        ("8.12", " ".join(SAMPLES)),
        ("8.8", "get waitaof httl json.get delex increx arget"),
        ("8.4", "get waitaof httl json.get delex"),
        ("7.4", "get waitaof httl"),
        ("7.0", "get"),
        ("stack-7.2", "get waitaof json.get"),
        ("valkey-9.2", "get waitaof httl delex increx delifeq"),
        ("valkey-9.0", "get waitaof httl delifeq"),
        ("valkey-8.1", "get waitaof"),
    ],
)
def test_clients_see_only_the_commands_of_the_release(release: str, shown: str) -> None:
    client = new_client(announced_version=release)
    for name in SAMPLES:
        for _ in range(2):  # the second request would take the hot path
            assert client(name).startswith(b"ERR wrong" if name in shown.split() else b"ERR unkn")
        assert (client("COMMAND", "INFO", name) != [None]) == (name in shown.split())
    assert bool(client("MODULE", "LIST")) == ("json.get" in shown)


def test_a_command_must_declare_a_release() -> None:
    with pytest.raises(ValueError, match="NEW needs the release that added it"):
        CommandGroup("string")("NEW", arity=1, complexity="O(1)")


def test_subcommands_and_scripts_follow_the_release() -> None:
    client = new_client(announced_version="7.0")
    assert client("CLIENT", "NO-TOUCH", "ON").startswith(b"ERR unknown subcommand")
    assert b"client|no-touch" not in client("COMMAND", "LIST")
    assert b"Unknown Redis command" in client("EVAL", "redis.call('INCREX', 'n')", 0)
    assert client("EVAL", "return redis.REDIS_VERSION", 0) == b"7.0.15"


def test_a_replica_runs_commands_that_its_clients_do_not_see() -> None:
    group = Group()
    primary, replica = group.add("primary"), group.add("replica", announced_version="7.0")
    replica.follow(primary)
    group.wait_for_links()
    primary("HSETEX", "h", "EX", 100, "FIELDS", 1, "a", 1)
    assert replica("HGET", "h", "a") == b"1"
    assert replica("HSETEX", "h", "FIELDS", 1, "a", 1).startswith(b"ERR unknown command")


@pytest.mark.parametrize(
    ("options", "redis_version", "valkey_version"),
    [
        ({}, "8.12.2", None),
        ({"version": 7}, "7.4.7", None),
        ({"version": "6.2.6"}, "6.2.14", None),
        ({"version": (8, 10)}, "8.10.0", None),
        ({"version": (8, 14)}, "8.12.2", None),
        ({"version": 7, "server_type": "redis-stack"}, "7.4.7", None),
        ({"server_type": "valkey"}, "7.2.4", "9.2.2"),
        ({"version": 8, "server_type": "valkey"}, "7.2.4", "8.1.0"),
    ],
)
def test_fake_redis_announces_the_version_it_is_given(
    options: dict[str, object], redis_version: str, valkey_version: str | None
) -> None:
    info = FakeRedis(**options).info("server")
    assert (info["redis_version"], info.get("valkey_version")) == (redis_version, valkey_version)


@pytest.mark.parametrize("options", [{"version": 5}, {"server_type": "memcached"}])
def test_a_release_that_cannot_be_announced_is_refused(options: dict[str, object]) -> None:
    with pytest.raises(UsageError):
        FakeServer(**options)


def test_a_server_with_a_port_takes_a_version_too() -> None:
    with Server(version="7.2") as server:
        assert server.client().info("server")["redis_version"] == "7.2.4"


@pytest.mark.parametrize(
    ("release", "encoding"),
    [("8.10", b"skiplist"), ("valkey-9.1", b"skiplist"), ("valkey-9.2", b"btree")],
)
def test_a_large_sorted_set_has_the_encoding_of_the_release(release: str, encoding: bytes) -> None:
    client = new_client(announced_version=release)
    client("ZADD", "z", 1, "x" * 100)
    assert client("OBJECT", "ENCODING", "z") == encoding


@pytest.mark.parametrize(("text", "shown"), [("1mb", b"1048576"), ("-1", b"-1")])
def test_the_sizes_of_valkeys_command_log_have_units(text: str, shown: bytes) -> None:
    client = new_client(commandlog_request_larger_than=text, commandlog_reply_larger_than=text)
    assert client("CONFIG", "GET", "commandlog-re*")[1::2] == [shown, shown]
