"""Writes the configuration for a server's role, and a cluster node's lost ``nodes.conf``."""

import contextlib
import os
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from pyredis.base.quorum import majority
from pyredis.base.system.replacing import PRIVATE, replace_file
from pyredis.base.system.text import as_bytes, read_text, read_utf8
from pyredis.protocol.client.blocking import ClientError
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.quoting import quote, split_lines
from pyredis.tools.cluster import rejoin
from pyredis.tools.cluster.views import View, read_view
from pyredis.tools.console import ToolError
from pyredis.tools.service.primary import (
    Answer,
    ask_first_primary,
    ask_sentinels,
    latest_answer,
    wait_for_primary,
)
from pyredis.tools.service.settings import (
    GROUP,
    NODE_PORT,
    POLL_S,
    Settings,
    log_once,
    split_address,
)

_GENERATED: Final = "# Generated at each start by pyredis service.\n"


def configure_sentinel(settings: Settings) -> Path:
    """Write a Sentinel's configuration file, and return its path. Raises ToolError."""
    path = Path("sentinel.conf").absolute()
    template = settings.config_dir / "sentinel.conf"
    if path == template.absolute():
        raise ToolError("The working directory must not be PYREDIS_CONFIG_DIR.")
    old = _read(path) if path.exists() else []
    answers = []
    if not old:
        answers = ask_sentinels(settings) or ask_first_primary(settings)
    _write(path, sentinel_lines(settings, _read(template), old, answers))
    return path


def configure_node(settings: Settings) -> Path:
    """Wait until a data node may start, write its configuration file, and return the path."""
    path = Path("redis.conf").absolute()
    primary = ""
    if settings.role == "cluster":
        _rejoin(settings)
    elif settings.sentinels:
        primary = wait_for_primary(settings)
    _write(path, node_lines(settings, primary))
    return path


def _line(*words: object) -> str:
    """Return a directive whose last word is quoted."""
    *names, value = map(str, words)
    return " ".join([*names, quote(os.fsencode(value)).decode()])


def _access(settings: Settings) -> list[str]:
    """Return the directives for the port, the password and TLS."""
    lines = [_line("requirepass", settings.password)]
    if not settings.tls_dir:
        return [*lines, f"port {settings.port}"]
    lines += ["port 0", f"tls-port {settings.port}", "tls-auth-clients no", "tls-replication yes"]
    for directive, name in (("cert", "tls.crt"), ("key", "tls.key"), ("ca-cert", "ca.crt")):
        lines.append(_line(f"tls-{directive}-file", Path(settings.tls_dir, name)))
    return [*lines, "tls-cluster yes"] if settings.role == "cluster" else lines


def node_lines(settings: Settings, primary: str) -> list[str]:
    """Return the configuration of a data node that follows ``primary``, unless it is that node."""
    names = ["node.conf", "cluster.conf"] if settings.role == "cluster" else ["node.conf"]
    lines = [_line("include", settings.config_dir / name) for name in names]
    lines += [*_access(settings), _line("masterauth", settings.password)]
    if settings.role == "cluster":
        lines.append(_line("cluster-announce-hostname", settings.name))
    elif settings.sentinels:
        lines.append(_line("replica-announce-ip", settings.host))
        if primary != settings.name:
            host, port = split_address(primary)
            lines.append(f"replicaof {host} {port}")
    else:
        lines.append("min-replicas-to-write 0")  # a single node has no replicas
    return lines


def sentinel_lines(
    settings: Settings, template: Iterable[str], old: Iterable[str], answers: Sequence[Answer]
) -> list[str]:
    """Return the configuration of a Sentinel: the current settings, and the state from ``old``.

    A Sentinel stores its ID, its votes and the primary in its configuration file, so these lines
    must survive. Without them, it monitors the primary that the other Sentinels report.
    """
    own = [line.strip() for line in template if line.strip() and not line.lstrip().startswith("#")]
    own += [
        *_access(settings),
        _line("sentinel announce-ip", settings.host),
        _line("sentinel auth-pass", GROUP, settings.password),
    ]
    replaced = {tuple(line.split()[:2]) for line in own}
    kept = [line for line in old if tuple(line.split()[:2]) not in replaced]
    state = [line for line in kept if line.startswith("sentinel ")]
    if not state:
        latest = latest_answer(answers) if answers else Answer(0, settings.first_primary)
        host, port = split_address(latest.primary)
        state = [
            f"sentinel monitor {GROUP} {host} {port} {majority(len(settings.sentinels))}",
            f"sentinel config-epoch {GROUP} {latest.epoch}",
        ]
    return [*state, *own]


def _read(path: Path) -> list[str]:
    return [line.decode("utf-8", "surrogateescape") for line in split_lines(read_utf8(path))]


def _write(path: Path, lines: Iterable[str], comment: str = _GENERATED) -> None:
    """Replace a file atomically. Only its owner may read it, since it has the password."""
    replace_file(path, [as_bytes(comment + "\n".join(lines) + "\n")], mode=PRIVATE)


def ask_peers(settings: Settings) -> tuple[int, View] | None:
    """Return the highest epoch of the peers that list this node, and that peer's view."""
    found = []
    for host in sorted(set(settings.peers) - {settings.name}):
        with contextlib.suppress(ClientError), settings.connect(host, NODE_PORT) as client:
            view = read_view(client.call("CLUSTER", "NODES").decode())
            epoch = int(parse_info(client.call("CLUSTER", "INFO"))["cluster_current_epoch"])
            if rejoin.former_self(view, settings.name):
                found.append((epoch, view))
    return max(found, key=lambda each: each[0], default=None)


def _rejoin(settings: Settings) -> None:
    """Write ``nodes.conf``, if this node is a member of a cluster without knowing it."""
    path = Path("nodes.conf")
    if path.exists() and read_text(path, "surrogateescape").count("@") > 1:  # it knows other nodes
        return
    is_member = False
    while True:
        found = ask_peers(settings)
        if found is not None:
            epoch, view = found
            old = rejoin.former_self(view, settings.name)
            assert old is not None
            if not rejoin.heirs(view, old):
                log_once(f"This node has lost its files, and rejoins the cluster as {old.id}.")
                _write(path, rejoin.nodes_conf(view, old, NODE_PORT, epoch), comment="")
                return
            is_member = True  # From now on, silent peers do not mean that the cluster is new.
            log_once(
                "Waiting for a failover: as an empty primary this node would erase its replicas. "
                "If none is promoted, send one of them CLUSTER FAILOVER FORCE."
            )
        elif not is_member:
            return
        time.sleep(POLL_S)
