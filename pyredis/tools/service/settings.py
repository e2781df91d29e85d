"""The description of a server in its environment, and how it reaches the others."""

import os
import re
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final, Literal, NamedTuple, get_args

from pyredis.protocol.client.blocking import Client, Target
from pyredis.tools.console import ToolError

Role = Literal["node", "sentinel", "cluster"]
ROLES: Final[tuple[Role, ...]] = get_args(Role)
NODE_PORT: Final = 6379
SENTINEL_PORT: Final = 26379
GROUP: Final = "mymaster"
REPLY_S: Final = 2.0
POLL_S: Final = 0.5


class Settings(NamedTuple):
    """The description of a server, from the environment variables in the command's help."""

    role: Role
    name: str
    sentinels: tuple[str, ...]
    first_primary: str
    config_dir: Path
    tls_dir: str
    password: str
    peers: tuple[str, ...]

    @property
    def port(self) -> int:
        """The port of this server."""
        _, port = split_address(self.name, SENTINEL_PORT if self.role == "sentinel" else NODE_PORT)
        return port

    @property
    def host(self) -> str:
        """The host name of this server."""
        return self.name.partition(":")[0]

    def connect(self, name: str, default_port: int) -> Client:
        """Connect to a member of the deployment. Raises ClientError."""
        host, port = split_address(name, default_port)
        ca_file = os.path.join(self.tls_dir, "ca.crt") if self.tls_dir else ""
        target = Target(host, port, password=self.password, tls=bool(ca_file), ca_file=ca_file)
        # Probes use the loopback address, which works without DNS but is not in the certificate.
        return Client(target._replace(insecure=host == "127.0.0.1"), REPLY_S)


def split_address(name: str, default_port: int = NODE_PORT) -> tuple[str, int]:
    """Return the host and the port in a name such as ``a`` or ``a:6380``."""
    host, _, port = name.partition(":")
    return host, int(port or default_port)


def node_name(host: str, port: object) -> str:
    """Return the name of a node in the one form in which names are compared."""
    return f"{host}:{port}".removesuffix(f":{NODE_PORT}")


def read_settings(environment: Mapping[str, str]) -> Settings:
    """Return the settings in these environment variables. Raises ToolError."""
    role = environment.get("PYREDIS_ROLE", "node")
    if role not in ROLES:
        raise ToolError(f"PYREDIS_ROLE must be one of: {', '.join(ROLES)}.")
    settings = Settings(
        role=role,
        name=environment.get("PYREDIS_NAME", ""),
        sentinels=tuple(environment.get("PYREDIS_SENTINELS", "").replace(",", " ").split()),
        first_primary=environment.get("PYREDIS_PRIMARY", ""),
        config_dir=Path(environment.get("PYREDIS_CONFIG_DIR", "/etc/pyredis")),
        tls_dir=environment.get("PYREDIS_TLS_DIR", ""),
        password=environment.get("REDISCLI_AUTH", ""),
        peers=tuple(environment.get("PYREDIS_PEERS", "").replace(",", " ").split()),
    )
    required = ["REDISCLI_AUTH"]
    if settings.role != "node" or settings.sentinels:
        required.append("PYREDIS_NAME")
    if settings.role == "sentinel":
        required += ["PYREDIS_SENTINELS", "PYREDIS_PRIMARY"]
    if missing := [name for name in required if not environment.get(name, "").strip()]:
        raise ToolError(f"Set {' and '.join(missing)} in the environment.")
    for name in (settings.name, settings.first_primary, *settings.sentinels, *settings.peers):
        if not re.fullmatch("[^:]*" if settings.role == "cluster" else r"[^:]*(:\d{1,5})?", name):
            raise ToolError(f"{name} is no host name. Only a Sentinel group can have other ports.")
    name = node_name(*split_address(settings.name)) if settings.role == "node" else settings.name
    return settings._replace(name=name)


_logged: set[str] = set()


def log_once(text: str) -> None:
    """Print a message, unless it has been printed before."""
    if text not in _logged:
        _logged.add(text)
        print(text, file=sys.stderr, flush=True)
