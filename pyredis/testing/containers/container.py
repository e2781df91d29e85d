"""``RedisContainer`` and ``AsyncRedisContainer``, with the interface of testcontainers 4."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self

from pyredis import local
from pyredis.testing.containers.image import Volume, server_arguments, split_command
from pyredis.testing.containers.process import ContainerProcess, ExecResult
from pyredis.testing.errors import UsageError, require

if TYPE_CHECKING:
    import redis
    import redis.asyncio

_OPTIONS_WITHOUT_EFFECT: Final = {"auto_remove", "docker_client_kw", "labels", "platform", "remove"}
"""Options for Docker's own bookkeeping, which no client of the server can observe."""


class RedisContainer:
    """A server process in place of testcontainers' class of this name. It needs no Docker.

    Use it in ``with``, or call ``start`` and ``stop``::

        with RedisContainer("redis:7-alpine") as container:
            container.get_client().set("greeting", "hello")

    The server ends with this program at the latest. The methods named ``with_...`` take effect at
    the next ``start``, and return the container.

    Args:
        image: An image of Redis, Redis Stack or Valkey. Its tag selects the announced version.
        port: The port in the container, which ``get_exposed_port`` maps to a free one.
        password: The password of the default user.
        command: See ``with_command``.
        env: See ``with_envs``.
        name: See ``with_name``.
        ports: See ``with_exposed_ports``.
        volumes: For each volume, the arguments of ``with_volume_mapping``.
        **kwargs: See ``with_kwargs``.

    Raises:
        UsageError: An option needs Docker.
    """

    def __init__(
        self,
        image: str = "redis:latest",
        port: int = 6379,
        password: str | None = None,
        *,
        command: str | Sequence[str] | None = None,
        env: Mapping[str, str] | None = None,
        name: str | None = None,
        ports: Sequence[int] = (),
        volumes: Sequence[Sequence[str]] = (),
        **kwargs: Any,
    ) -> None:
        self.image = image
        self.port = port
        self.password = password
        self.env = dict(env or {})
        self._command = split_command(command or ())
        if password:
            self._command += ["--requirepass", password]
        self._name = name or ""
        self._host_ports: dict[int, int] = {}  # by the port in the container; 0 for a free one
        self._volumes: list[Volume] = []
        self._wait_strategy: Any = None
        self._container: ContainerProcess | None = None
        self.with_exposed_ports(port, *ports)
        self.with_kwargs(**kwargs)
        for volume in volumes:
            self.with_volume_mapping(*volume)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.stop()

    # Settings

    def with_command(self, command: str | Sequence[str]) -> Self:
        """Replace the server's command line, including the option that ``password`` has added.

        Args:
            command: A string or a list of words, such as ``"redis-server --maxmemory 10mb"``.
        """
        self._command = split_command(command)
        return self

    def with_env(self, key: str, value: str) -> Self:
        """Set an environment variable. Some images take options from one, such as ``REDIS_ARGS``.

        Args:
            key: Its name.
            value: Its value.
        """
        self.env[key] = value
        return self

    def with_envs(self, **variables: str) -> Self:
        """Set several environment variables.

        Args:
            **variables: Their values by name.
        """
        self.env.update(variables)
        return self

    def with_name(self, name: str) -> Self:
        """Name the container.

        Args:
            name: What error messages call it.
        """
        self._name = name
        return self

    def with_exposed_ports(self, *ports: int | str) -> Self:
        """Map ports of the container to free ones. The server listens only on ``port``.

        Args:
            *ports: Ports such as ``6379`` or ``"6379/tcp"``.
        """
        for port in ports:
            self.with_bind_ports(port)
        return self

    def with_bind_ports(self, container: int | str, host: int | str | None = None) -> Self:
        """Map a port of the container to a given port of 127.0.0.1.

        Args:
            container: A port such as ``6379`` or ``"6379/tcp"``.
            host: The port on this host; by default a free one.
        """
        self._host_ports[_port_number(container)] = _port_number(host or 0)
        return self

    def with_volume_mapping(
        self, host: str | os.PathLike[str], container: str, mode: str = "ro"
    ) -> Self:
        """Provide ``/data``, or a file or directory that the command names, such as redis.conf.

        Paths inside a configuration file are not translated.

        Args:
            host: Its path on this host.
            container: Its path in the container.
            mode: With ``"rw"``, the server may change it. Otherwise the server gets a copy.
        """
        self._volumes.append(Volume(Path(host).absolute(), container, "rw" in mode.split(",")))
        return self

    def with_kwargs(self, **kwargs: Any) -> Self:
        """Accept those options of Docker that make no difference to the server's clients.

        Args:
            **kwargs: ``auto_remove``, ``docker_client_kw``, ``labels``, ``platform`` or ``remove``.

        Raises:
            UsageError: There is another option, such as ``network`` or ``mem_limit``.
        """
        if others := sorted(kwargs.keys() - _OPTIONS_WITHOUT_EFFECT):
            raise UsageError(f"The option {others[0]!r} needs Docker; this server is a process.")
        return self

    def with_network(self, network: object) -> Self:
        """Refuse a network, since other containers cannot reach this server.

        Args:
            network: A network of Docker.

        Raises:
            UsageError: Always.
        """
        return self.with_kwargs(network=network)

    def waiting_for(self, strategy: Any) -> Self:
        """Let ``start`` wait for a further condition, once the server answers.

        Args:
            strategy: A wait strategy of testcontainers, such as ``LogMessageWaitStrategy``.
        """
        self._wait_strategy = strategy
        return self

    # Starting and stopping

    def start(self) -> Self:
        """Start an empty server unless one has been started, and wait until it answers.

        Raises:
            UsageError: The image or the command is not supported, or the server cannot start.
            OSError: No port is free, or a volume cannot be read.
        """
        if self._container is not None:
            return self
        variables = {name: str(value) for name, value in self.env.items()}
        port = _port_number(self.port)
        self._container = ContainerProcess(
            server_arguments(self.image, self._command, variables),
            variables,
            self._volumes,
            container_port=port,
            # The command may enable cluster mode, which needs a second port.
            host_port=self._host_ports.get(port) or local.free_cluster_port(),
            name=self._name,
        )
        try:
            self._container.start()
            if self._wait_strategy is not None:
                self._wait_strategy.wait_until_ready(self)
        except BaseException:
            self.stop()
            raise
        return self

    def stop(self, force: bool = True, delete_volume: bool = True) -> None:  # noqa: FBT002
        """End the server if it has been started, and delete its files.

        Args:
            force: If false, the server shuts down in an orderly way instead of being killed.
            delete_volume: Has no effect: only the volumes of ``with_volume_mapping`` remain.
        """
        if self._container is not None:
            if not force:
                self._container.stop()
            self._container.remove()
            self._container = None

    # The running server

    @property
    def status(self) -> str:
        """One of "not_started", "running", "paused" and "exited"."""
        return "not_started" if self._container is None else self._container.status

    def reload(self) -> None:
        """Do nothing, since ``status`` is always current."""

    def get_container_host_ip(self) -> str:
        """Return the address at which the server listens, which is 127.0.0.1."""
        return local.HOST

    def get_exposed_port(self, port: int | str) -> int:
        """Return the server's port on this host.

        Args:
            port: Its port in the container, by default 6379.

        Raises:
            UsageError: That is another port, or the container has not been started.
        """
        if _port_number(port) != _port_number(self.port):
            raise UsageError(f"The container listens only on port {self.port}, not on {port}.")
        return self.get_wrapped_container().host_port

    def get_client(self, **kwargs: Any) -> redis.Redis:
        """Return a new client of redis-py.

        Args:
            **kwargs: More arguments of ``redis.Redis``.

        Raises:
            UsageError: The container has not been started.
            ImportError: redis-py is not installed.
        """
        client: redis.Redis = require("redis", "get_client").Redis(**self._login(), **kwargs)
        return client

    def get_logs(self) -> tuple[bytes, bytes]:
        """Return the server's standard output and standard error. Both are in the first.

        Raises:
            UsageError: The container has not been started.
        """
        return self.get_wrapped_container().logs(), b""

    def exec(self, command: str | Sequence[str]) -> ExecResult:
        """Run redis-cli on the server, and return the named tuple ``(exit_code, output)``.

        Args:
            command: A string or a list of words, such as ``"redis-cli flushall"``.

        Raises:
            UsageError: It is another program or names another server, or this one is not running.
        """
        return self.get_wrapped_container().exec_run(command)

    def get_wrapped_container(self) -> ContainerProcess:
        """Return an object that is like a container of the Docker SDK.

        It has ``pause``, ``unpause``, ``stop``, ``kill``, ``start``, ``restart``, ``exec_run``,
        ``logs``, ``reload``, ``status``, ``id`` and ``name``. A restart keeps port and files.

        Raises:
            UsageError: The container has not been started.
        """
        if self._container is None:
            raise UsageError("The container has not been started; use it in a with block.")
        return self._container

    def _login(self) -> dict[str, Any]:
        port = self.get_exposed_port(self.port)
        return {"host": self.get_container_host_ip(), "port": port, "password": self.password}


class AsyncRedisContainer(RedisContainer):
    """A ``RedisContainer`` that also makes clients for asyncio. Use it in a plain ``with``.

    Args:
        image: As for ``RedisContainer``.
        port_to_expose: Its argument ``port``.
        password: As for ``RedisContainer``.
        **kwargs: Its other arguments.

    Raises:
        UsageError: An option needs Docker.
    """

    def __init__(
        self,
        image: str = "redis:latest",
        port_to_expose: int = 6379,
        password: str | None = None,
        **kwargs: Any,
    ) -> None:
        super().__init__(image, port_to_expose, password, **kwargs)

    async def get_async_client(self, **kwargs: Any) -> redis.asyncio.Redis:
        """Return a new asyncio client of redis-py.

        Args:
            **kwargs: More arguments of ``redis.asyncio.Redis``.

        Raises:
            UsageError: The container has not been started.
            ImportError: redis-py is not installed.
        """
        library = require("redis.asyncio", "get_async_client")
        client: redis.asyncio.Redis = await library.Redis(**self._login(), **kwargs)
        return client


def _port_number(port: int | str) -> int:
    return int(str(port).removesuffix("/tcp"))
