"""How options of Python become directives, releases and addresses."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from pyredis import testing
from pyredis.local import free_port
from pyredis.protocol.specs.releases import NEWEST
from pyredis.testing import FakeAsyncRedis, FakeRedis, FakeServer, Server, UsageError
from pyredis.testing.directives import config_text, release_for, settings_of
from pyredis.testing.errors import require


def test_values_become_lines_of_redis_conf() -> None:
    directives = {
        b"Appendonly": True,
        "lazyfree_lazy_expire": False,
        "save": (60, b"1"),
        "dbfilename": Path("a b"),
        "masterauth": None,
        "oom-score-adj-values": [],
        "user": ["alice on", "bob off"],
    }
    assert config_text(directives).splitlines() == [
        'appendonly "yes"',
        'lazyfree-lazy-expire "no"',
        'save "60" "1"',
        'dbfilename "a b"',
        'masterauth ""',
        'oom-score-adj-values ""',
        "user alice on",
        "user bob off",
    ]


@pytest.mark.parametrize(
    ("version", "server_type", "name"),
    [
        (None, "redis", NEWEST.name),
        (7, "redis", "7.4"),
        ("7.3", "redis", "7.2"),
        ((7, 2, 99), "redis", "7.2"),
        (7, "redis-stack", "stack-7.4"),
        (None, "redis-stack", NEWEST.name),
        (8, "redis-stack", NEWEST.name),
        (1, "dragonfly", "stack-7.4"),
        ("8.0", "valkey", "valkey-8.0"),
    ],
)
def test_version_selects_the_newest_release_that_is_not_newer(
    version: Any, server_type: str, name: str
) -> None:
    assert release_for(version, server_type).name == name


def test_version_and_type_are_announced() -> None:
    assert settings_of(None, None, {"version": 7}) == {"announced-version": "7.4"}
    assert settings_of(None, None, {"server_type": "redis"}) == {"announced-version": NEWEST.name}
    server = FakeServer("7.2")
    assert server.version == (7, 2)
    assert FakeRedis(server=server).info()["redis_version"].startswith("7.2.")


@pytest.mark.parametrize(
    ("options", "sentence"),
    [
        ({"version": 2}, "The version 2 of redis is too old to be announced."),
        ({"version": "new"}, "A version looks like 7, '7.4' or (7, 4), not 'new'."),
        ({"server_type": "x"}, "A server type is one of redis, redis-stack, valkey, not 'x'."),
        ({"zzz": 1}, "There is no option or directive 'zzz'."),
        ({"users": {"a": ["on"]}}, "The option users must look like"),
        ({"host": 1}, "A server listens on one address, not on 1."),
        ({"tls_port": 6380}, "A tls-port needs tls=True or a tls-cert-file."),
        ({"port": "x"}, "Cannot listen on 127.0.0.1:x: it is not a port number."),
    ],
)
def test_wrong_option(options: dict[str, Any], sentence: str) -> None:
    with pytest.raises(UsageError) as caught:
        Server(**options)
    assert str(caught.value).startswith(sentence)


def test_tls_port_can_be_given() -> None:
    pytest.importorskip("trustme")
    port = free_port()
    with Server(tls=True, tls_port=port) as server:
        assert server.url.startswith(f"rediss://127.0.0.1:{port}/")


def test_address_can_be_given_as_directives() -> None:
    port = free_port()
    config = {"bind": "localhost", "port": str(port), "tls-port": "0"}
    with Server(config=config, password="a/b") as server:
        assert server.url == f"redis://default:a%2Fb@127.0.0.1:{port}/0"
        assert (repr(server), server.ca_file) == (
            f"<pyredis.testing.Server 127.0.0.1:{port}>",
            None,
        )
        assert server.client().config_get("bind") == {"bind": "localhost"}


def test_users_can_come_from_a_file(tmp_path: Path) -> None:
    (tmp_path / "users.acl").write_text("user alice on nopass +@all\n")
    with Server(aclfile=tmp_path / "users.acl") as server:
        assert server.client(username="alice").acl_whoami() == "alice"
    missing = FakeServer(config={"aclfile": tmp_path / "none"})
    assert FakeRedis(server=missing).acl_users() == ["default"]


def test_server_that_cannot_save_is_not_restarted() -> None:
    with Server() as server:
        server.client().set("key", 1)
        server._node.disk.free_bytes = 0
        with pytest.raises(UsageError, match="cannot save its data"):
            server.restart()


def test_fake_server_cannot_replicate() -> None:
    server = FakeServer()
    assert FakeRedis(server=server).replicaof("127.0.0.1", 1)
    assert any("Network is unreachable" in line for line in server.started_node().log)


def test_defaults_of_a_fake_client() -> None:
    connection = FakeRedis().connection_pool.make_connection()
    assert (connection.socket_timeout, connection.retry.get_retries()) == (None, 0)


def test_options_of_from_url() -> None:
    single = FakeRedis.from_url("redis://options/2", single_connection_client=True)
    assert (single.connection.db, single.auto_close_connection_pool) == (2, True)
    kept = FakeAsyncRedis.from_url("redis://options", auto_close_connection_pool=False)
    assert (kept.auto_close_connection_pool, asyncio.run(kept.ping())) == (False, True)
    assert FakeRedis(single_connection_client=True).auto_close_connection_pool


def test_missing_package_is_explained_but_not_one_that_it_imports(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(ImportError) as caught:
        require("absent.module", "A test")
    assert str(caught.value) == "A test needs the package absent: run pip install absent."
    (tmp_path / "present.py").write_text("import absent")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(ImportError, match=r"^No module named 'absent'$"):
        require("present", "A test")
    assert not hasattr(testing, "absent")
