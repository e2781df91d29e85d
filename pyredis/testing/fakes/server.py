"""``FakeServer``: the server of the fakeredis-compatible clients."""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Mapping
from os import fsdecode, urandom
from typing import Any, ClassVar, Final

from pyredis.protocol.specs.releases import NEWEST, numbers
from pyredis.testing.clock import Time
from pyredis.testing.directives import (
    Version,
    config_text,
    directive_name,
    parse_version,
    release_for,
)
from pyredis.testing.errors import UsageError
from pyredis.testing.faults import Fault, Faults
from pyredis.testing.node import InProcessNode, read_file
from pyredis.testing.runtime import Runtime

_KEY_VERSION: Final = 7  # fakeredis' default, which is part of the key of a shared server

_ANONYMOUS: Final[weakref.WeakValueDictionary[str, FakeServer]] = weakref.WeakValueDictionary()
"""The servers of clients without an address. Each lives as long as its clients."""


class FakeServer:
    """The data that clients share when they are created with ``server=``.

    This is the complete server, without a port or a thread. It boots at the first command.

    Args:
        version: The release that the server announces, which decides its commands: 7, "7.2" or (7,
            2). By default the newest.
        server_type: "redis", "redis-stack" or "valkey". As in fakeredis, the type and the major
            version also tell apart servers with the same address.
        config: Directives of redis.conf and their values, as ``str`` or ``bytes``.

    Raises:
        UsageError: The version is invalid or too old, the type is unknown, or a directive is
            unknown or invalid.
    """

    # The servers that clients have selected by address. Tests clear this by fakeredis' name for it.
    _servers_map: ClassVar[dict[str, FakeServer]] = {}

    _finalizer: weakref.finalize[[], FakeServer] | None = None

    def __init__(
        self,
        version: Version = None,
        server_type: str = "redis",
        config: Mapping[Any, Any] | None = None,
    ) -> None:
        release = release_for(version, server_type)
        self.version = numbers(release.version) if version is None else parse_version(version)
        self.server_type = server_type
        announced = "" if release is NEWEST else f"announced-version {release.name}\n"
        text = announced + config_text(config or {})
        self._node = InProcessNode(Runtime(), text, records=False)
        self._finalizer = weakref.finalize(self, self._node.runtime.clock.rewind)
        self._has_booted = False
        self._outage: Fault | None = None
        for name, value in (config or {}).items():
            if directive_name(name) == "aclfile":  # as in fakeredis, it need not exist
                self._node.initial_files[fsdecode(value)] = b""
                with contextlib.suppress(UsageError):
                    self._node.initial_files[fsdecode(value)] = read_file(value)
        if config:
            self.started_node()  # report a mistake here, not at the first command

    def __del__(self) -> None:
        # The cyclic collector calls the finalizer before any ``__del__``. The node must then go on,
        # since another object of the same cycle may still send a command in its own ``__del__``.
        if self._finalizer is not None and self._finalizer.alive:
            self._node.runtime.dismantle()

    @property
    def connected(self) -> bool:
        """Set this to False to make all commands raise ``ConnectionError``.

        The data is kept, and so is an in-process connection that is not used in the meantime.
        """
        return self._outage is None

    @connected.setter
    def connected(self, value: bool) -> None:
        with self._node.runtime.lock:
            if value and self._outage is not None:
                self._outage.end()
                self._outage = None
            elif not value and self._outage is None:
                self._outage = self._node.faults.refuse_connections(optional=True)
                if self._node.ports:  # clients over TCP cannot see this attribute
                    self._node.faults.drop_connections(optional=True)

    @property
    def faults(self) -> Faults:
        """Failures on demand, as for a ``Server``."""
        return self.started_node().faults

    @property
    def time(self) -> Time:
        """The clock, as for a ``Server``. It also moves that of the program.

        Under pytest, real time returns at the end of the test. Otherwise it returns when this
        object is freed, or with ``time.rewind()``.
        """
        return self.started_node().runtime.time

    def started_node(self) -> InProcessNode:
        """Return the node, which is booted by the first call."""
        node = self._node
        with node.runtime.lock:
            if not self._has_booted:
                node.start()
                self._has_booted = True
        return node

    @classmethod
    def get_server(
        cls, key: str, version: Version = None, server_type: str = "redis"
    ) -> FakeServer:
        """Return the process-wide server for ``key``, creating it if necessary.

        Args:
            key: Any name. That of a client with an address looks like
                ``"localhost:6379:redis:v7"``.
            version: The release to announce; see ``FakeServer``.
            server_type: The product to announce; see ``FakeServer``.

        Raises:
            UsageError: The version or the server type is invalid.
        """
        servers = cls._servers_map
        return servers.get(key) or servers.setdefault(key, cls(version, server_type))

    @classmethod
    def at(cls, address: str, version: Version, server_type: str) -> FakeServer:
        """Return the server that clients with this address use, creating it if necessary.

        Args:
            address: ``"host:port"``, or the path of a Unix socket.
            version: The release to announce; see ``FakeServer``.
            server_type: The product to announce; see ``FakeServer``.

        Raises:
            UsageError: The version or the server type is invalid.
        """
        major = _KEY_VERSION if version is None else parse_version(version)[0]
        key = f"{address}:{server_type}:v{major}"
        return _ANONYMOUS.get(address) or cls.get_server(key, version, server_type)

    @classmethod
    def anonymous(cls, port: int, version: Version, server_type: str) -> tuple[FakeServer, str]:
        """Return a new server, and a unique host name under which ``at`` finds it.

        Args:
            port: The port of its address. Nothing listens on it.
            version: The release to announce; see ``FakeServer``.
            server_type: The product to announce; see ``FakeServer``.

        Raises:
            UsageError: The version or the server type is invalid.
        """
        host = urandom(16).hex()
        server = _ANONYMOUS[f"{host}:{port}"] = cls(version, server_type)
        return server, host
