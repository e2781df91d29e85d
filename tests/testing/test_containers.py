"""``RedisContainer``: the interface of testcontainers, on a server process."""

import asyncio
import subprocess
import sys
from pathlib import Path

import pytest

from pyredis import local
from pyredis.protocol.client.blocking import Target, is_listening
from pyredis.testing import AsyncRedisContainer, RedisContainer, Server, UsageError
from pyredis.testing.containers.image import server_arguments


@pytest.mark.parametrize(
    ("image", "command", "expected"),
    [
        ("redis", "", ""),
        ("redis:alpine3.20", "--maxmemory 1mb", "--maxmemory 1mb"),
        ("redis:7-alpine", "redis-server /a.conf", "/a.conf --announced-version 7.4"),
        ("registry:5000/library/redis:6.2.14@sha256:12", "", "--announced-version 6.2"),
        ("valkey/valkey:8.0.2", "valkey-server", "--announced-version valkey-8.0"),
        ("redis/redis-stack-server:7.2.0-v13", "", "--hz 5 --announced-version stack-7.2"),
        ("bitnami/redis", "", "--requirepass secret"),
    ],
)
def test_image_decides_the_version_and_which_variables_count(
    image: str, command: str, expected: str
) -> None:
    variables = {"REDIS_ARGS": "--hz 5", "REDIS_PASSWORD": "secret"}
    assert server_arguments(image, command.split(), variables) == expected.split()


def test_image_that_is_too_old_gets_a_warning() -> None:
    with pytest.warns(UserWarning, match="Redis 6.0"):
        assert server_arguments("redis:4.0.0", [], {}) == ["--announced-version", "6.0"]


def test_what_needs_docker_is_refused() -> None:
    with pytest.raises(UsageError, match="not 'postgres:16'"):
        RedisContainer("postgres:16").start()
    with pytest.raises(UsageError, match="not 'sh'"):
        RedisContainer().with_command("sh -c redis-server").start()
    with pytest.raises(UsageError, match="'network' needs Docker"):
        RedisContainer().with_network(object())
    with pytest.raises(UsageError, match="not been started"):
        RedisContainer().get_client()


def test_another_server_on_the_port_is_not_adopted() -> None:
    with Server() as other, pytest.raises(UsageError, match="in use"):
        RedisContainer().with_bind_ports("6379/tcp", other.port).start()


def test_clients_reach_the_server_until_it_stops() -> None:
    async def read() -> str:
        async with await container.get_async_client(decode_responses=True) as client:
            return await client.get("key")

    with AsyncRedisContainer("redis:7.2", password="a b") as container:
        with container.get_client() as client:
            client.set("key", "value")
            assert client.info()["redis_version"].startswith("7.2.")
            folder = Path(client.config_get("dir")["dir"])
        assert asyncio.run(read()) == "value"
        assert b"Ready to accept connections" in container.get_logs()[0]
        target = Target(container.get_container_host_ip(), container.get_exposed_port(6379))
    assert not is_listening(target)
    assert not folder.exists()


@pytest.mark.slow
def test_wrapped_container_pauses_restarts_and_crashes() -> None:
    with RedisContainer() as container:
        wrapped = container.get_wrapped_container()
        assert container.exec("redis-cli -p 6379 set key saved") == (0, b"OK\n")
        with pytest.raises(UsageError, match="only its own container"):
            container.exec("redis-cli -u redis://localhost:1 ping")
        wrapped.pause()
        assert container.status == "paused"
        wrapped.unpause()
        wrapped.restart()
        container.exec("redis-cli set key lost")
        wrapped.kill()
        assert container.status == "exited"
        wrapped.start()
        assert container.exec(["redis-cli", "get", "key"]).output == b"saved\n"


@pytest.mark.slow
def test_only_writable_volumes_change(tmp_path: Path) -> None:
    config = tmp_path / "redis.conf"
    text = "port 6379\nmaxmemory 9mb\n"
    config.write_text(text)
    container = RedisContainer(command="redis-server /etc/redis.conf --dir /data")
    container.with_volume_mapping(config, "/etc/redis.conf")
    container.with_volume_mapping(tmp_path / "data", "/data", "rw")
    with container, container.get_client() as client:
        assert client.info()["maxmemory"] == 9 << 20
        client.config_rewrite()
        client.save()
    assert config.read_text() == text
    assert [each.name for each in (tmp_path / "data").glob("[!.]*")] == ["dump.rdb"]


@pytest.mark.slow
def test_failed_start_shows_the_log() -> None:
    with pytest.raises(UsageError, match="no-such-directive"):
        RedisContainer().with_command("--no-such-directive 1").start()


@pytest.mark.slow
def test_server_ends_with_a_program_that_crashes() -> None:
    program = """
import os
from pyredis.testing import RedisContainer
container = RedisContainer().start()
print(container.get_exposed_port(6379), flush=True)
os._exit(0)
"""
    port = int(subprocess.check_output([sys.executable, "-c", program]))
    local.wait_until(lambda: not is_listening(Target(port=port)))
