"""``pyredis service``: starts, probes and stops a server for Docker, Kubernetes or systemd.

A supervisor restarts a server with the same command every time, but the role of a node changes with
each failover. So ``start`` asks the Sentinels who the primary is, writes the configuration file
accordingly, and replaces itself with the server. The files in ``deploy/`` all use this command.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from pyredis.base.quorum import majority
from pyredis.base.system import files, processes
from pyredis.protocol.client.blocking import Client, ClientError, ResponseError, Target
from pyredis.protocol.client.info import parse_pairs
from pyredis.protocol.quoting import quote
from pyredis.tools.console import Arguments, ToolError, cause, exit_on_signals

ROLES: Final = ("node", "sentinel", "cluster")
NODE_PORT: Final = 6379
SENTINEL_PORT: Final = 26379
GROUP: Final = "mymaster"
REPLY_S: Final = 2.0
POLL_S: Final = 0.5
HANDOVER_S: Final = 25.0  # a Sentinel learns of a new replica within 10 s; a switch takes up to 5 s

_DESCRIPTION: Final = """\
Run a server under Docker, Kubernetes or systemd, with its files in the working directory.

  start      write the configuration for the server's current role, and run the server
  live       exit with 0 if the server answers PING, even with an error such as LOADING
  ready      exit with 0 if it can serve clients
  handover   if it is the primary of a Sentinel group, switch to a replica without losing writes

The environment describes the server:

  PYREDIS_ROLE        node (of a Sentinel group; the default), sentinel or cluster
  PYREDIS_NAME        the host name at which the others reach it; not an address that may change
  PYREDIS_SENTINELS   the host names of all Sentinels, separated by commas; none for a single node
  PYREDIS_PRIMARY     the PYREDIS_NAME of the node that is the primary of a new group
  PYREDIS_CONFIG_DIR  the folder with node.conf, sentinel.conf and cluster.conf (/etc/pyredis)
  PYREDIS_TLS_DIR     a folder with tls.crt, tls.key and ca.crt; if set, all connections use TLS
  REDISCLI_AUTH       the password of all nodes and Sentinels; required

Nodes use port 6379 and Sentinels port 26379. The name of the group is mymaster.
"""


class Settings(NamedTuple):
    """The description of a server, from the environment variables in the command's help."""

    role: str
    name: str
    sentinels: tuple[str, ...]
    first_primary: str
    config_dir: Path
    tls_dir: str
    password: str

    @property
    def port(self) -> int:
        """The port of this server."""
        return SENTINEL_PORT if self.role == "sentinel" else NODE_PORT

    def connect(self, host: str, port: int) -> Client:
        """Connect to a member of the deployment. Raises ClientError."""
        ca_file = self.tls_dir and os.path.join(self.tls_dir, "ca.crt")
        target = Target(host, port, password=self.password, tls=bool(ca_file), ca_file=ca_file)
        # Probes use the loopback address, which works without DNS but is not in the certificate.
        return Client(target._replace(insecure=host == "127.0.0.1"), REPLY_S)


def read_settings(environment: Mapping[str, str]) -> Settings:
    """Return the settings in these environment variables. Raises ToolError."""
    settings = Settings(
        environment.get("PYREDIS_ROLE", "node"),
        environment.get("PYREDIS_NAME", ""),
        tuple(environment.get("PYREDIS_SENTINELS", "").replace(",", " ").split()),
        environment.get("PYREDIS_PRIMARY", ""),
        Path(environment.get("PYREDIS_CONFIG_DIR", "/etc/pyredis")),
        environment.get("PYREDIS_TLS_DIR", ""),
        environment.get("REDISCLI_AUTH", ""),
    )
    if settings.role not in ROLES:
        raise ToolError(f"PYREDIS_ROLE must be one of: {', '.join(ROLES)}.")
    required = ["REDISCLI_AUTH"]
    if settings.role != "node" or settings.sentinels:
        required.append("PYREDIS_NAME")
    if settings.role == "sentinel":
        required += ["PYREDIS_SENTINELS", "PYREDIS_PRIMARY"]
    if missing := [name for name in required if not environment.get(name, "").strip()]:
        raise ToolError(f"Set {' and '.join(missing)} in the environment.")
    return settings


# Finding the primary


class Answer(NamedTuple):
    """What one Sentinel reports about the group. The answer with the highest epoch is current."""

    epoch: int
    primary: str
    replicas: int


class Wait(Exception):
    """The server must not start yet. The message gives the reason."""


def ask_sentinels(settings: Settings) -> list[Answer]:
    """Return the answers of the Sentinels that can be reached."""
    answers = []
    for host in settings.sentinels:
        try:
            with settings.connect(host, SENTINEL_PORT) as client:
                state = parse_pairs(client.call("SENTINEL", "MASTER", GROUP))
        except ClientError as error:
            _log(str(error))
        else:
            answers.append(
                Answer(int(state["config-epoch"]), state["ip"], int(state["num-slaves"]))
            )
    return answers


def ask_first_primary(settings: Settings) -> list[Answer]:
    """Return the primary that the first primary follows or is; nothing if it does not answer.

    If all Sentinels have lost their files, only the nodes still know of the last failover.
    """
    try:
        with settings.connect(settings.first_primary, NODE_PORT) as client:
            state = client.info("replication")
    except ClientError:
        return []  # in a new group, it waits for the Sentinels
    return [Answer(0, state.get("master_host", settings.first_primary), 0)]


def choose_primary(settings: Settings, answers: Sequence[Answer], has_data: bool) -> str:
    """Return the name of the primary, which may be this node's own. Raises Wait."""
    if len(answers) < majority(len(settings.sentinels)):
        raise Wait(
            "Waiting for a majority of the Sentinels: a minority may have missed a failover."
        )
    primary = max(answers).primary
    if primary == settings.name and not has_data and any(each.replicas for each in answers):
        # While this node stays down, the Sentinels promote a replica.
        raise Wait(
            "Waiting for a failover: as an empty primary this node would erase its replicas. "
            f"If none of them has data, send SENTINEL RESET {GROUP} to each Sentinel."
        )
    return primary


def _wait_for_primary(settings: Settings) -> str:
    has_data = any(Path().glob("*/*.manifest")) or any(Path().glob("*.rdb"))
    while True:
        try:
            return choose_primary(settings, ask_sentinels(settings), has_data)
        except Wait as reason:
            _log(str(reason))
        time.sleep(POLL_S)


_logged: set[str] = set()


def _log(text: str) -> None:
    """Print a message, unless it has been printed before."""
    if text not in _logged:
        _logged.add(text)
        print(text, file=sys.stderr, flush=True)


# Configuration files


def _line(*words: object) -> str:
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
        lines.append(_line("replica-announce-ip", settings.name))
        if primary != settings.name:
            lines.append(f"replicaof {primary} {NODE_PORT}")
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
        _line("sentinel announce-ip", settings.name),
        _line("sentinel auth-pass", GROUP, settings.password),
    ]
    replaced = {tuple(line.split()[:2]) for line in own}
    state = [e for e in old if e.startswith("sentinel ") and tuple(e.split()[:2]) not in replaced]
    if not state:
        epoch, primary, _ = max(answers, default=Answer(0, settings.first_primary, 0))
        state = [
            f"sentinel monitor {GROUP} {primary} {NODE_PORT} {majority(len(settings.sentinels))}",
            f"sentinel config-epoch {GROUP} {epoch}",
        ]
    return [*state, *own]


def _write(path: Path, lines: Iterable[str]) -> None:
    """Replace a file atomically. Only its owner may read it, since it has the password."""
    temporary = path.with_suffix(".new")
    with open(
        temporary, "w", encoding="utf-8", opener=partial(files.open_descriptor, mode=0o600)
    ) as file:
        file.write("# Generated at each start by pyredis service.\n" + "\n".join(lines) + "\n")
        file.flush()
        files.sync(file.fileno())
    files.rename(str(temporary), str(path))


# The commands


def start(settings: Settings, options: Sequence[str]) -> int:
    """Write the configuration, and replace this process with the server. Raises ToolError."""
    exit_on_signals()  # process 1 of a container ignores the signals that it has no handler for
    try:
        if settings.role == "sentinel":
            path, module = Path("sentinel.conf").absolute(), "pyredis.sentinel"
            template = settings.config_dir / "sentinel.conf"
            if path == template.absolute():
                raise ToolError("The working directory must not be PYREDIS_CONFIG_DIR.")
            old = path.read_text("utf-8").splitlines() if path.exists() else []
            answers = [] if old else ask_sentinels(settings) or ask_first_primary(settings)
            _write(
                path,
                sentinel_lines(settings, template.read_text("utf-8").splitlines(), old, answers),
            )
        else:
            path, module = Path("redis.conf").absolute(), "pyredis"
            is_monitored = settings.role == "node" and settings.sentinels
            _write(path, node_lines(settings, _wait_for_primary(settings) if is_monitored else ""))
    except OSError as error:
        raise ToolError(cause(error, os.getcwd())) from error
    processes.restart(["-P", "-m", module, str(path), *options])


def live(settings: Settings) -> None:
    """Raise ClientError unless the server answers. A restart would not cure an error reply."""
    try:
        with settings.connect("127.0.0.1", settings.port) as client:
            client.call("PING")
    except ResponseError:
        pass


def ready(settings: Settings) -> None:
    """Raise ToolError or ClientError unless the server can serve clients."""
    with settings.connect("127.0.0.1", settings.port) as client:
        client.call("PING")
        if settings.role == "sentinel":
            # Not CKQUORUM: that would take a healthy Sentinel out of service when others fail.
            client.call("SENTINEL", "MASTER", GROUP)
            return
        if client.info("replication").get("master_link_status") == "down":
            raise ToolError("The replica is not in sync with its primary.")
        if settings.role == "cluster" and b"cluster_state:ok" not in client.call("CLUSTER", "INFO"):
            raise ToolError("The cluster is down, or this node has not joined it.")


def handover(settings: Settings) -> None:
    """Have the Sentinels replace this node if it is the primary.

    A failure is only logged, since the node stops anyway. Cluster nodes need no help: they have
    ``auto-failover-on-shutdown``.
    """
    if settings.role != "node" or not settings.sentinels:
        return
    deadline_s = time.monotonic() + HANDOVER_S
    while time.monotonic() < deadline_s:
        try:
            with settings.connect("127.0.0.1", NODE_PORT) as client:
                state = client.info("replication")
        except ClientError as error:
            return _log(f"No handover: {error}")
        primaries = {answer.primary for answer in ask_sentinels(settings)}
        if not primaries:
            return _log("No handover: no Sentinel answers.")
        if settings.name not in primaries:
            return _log(f"The primary is {' or '.join(sorted(primaries))}.")
        if state["role"] == "master" and state["connected_slaves"] == "0":
            return _log("No handover: no replica is connected.")
        if state["role"] == "master" and primaries == {settings.name}:
            _request_failover(settings)
        time.sleep(POLL_S)
    _log(f"No handover within {HANDOVER_S:g} seconds.")


def _request_failover(settings: Settings) -> None:
    for host in settings.sentinels:
        try:
            with settings.connect(host, SENTINEL_PORT) as client:
                client.call("SENTINEL", "FAILOVER", GROUP, "COORDINATED")
        except ClientError as error:
            _log(str(error))
            if "INPROG" not in str(error):
                continue
        return


def main(arguments: list[str], program: str = "pyredis service") -> int:
    """Run ``pyredis service``, and return the exit status. Raises ToolError or ClientError."""
    actions = {"live": live, "ready": ready, "handover": handover}
    parser = Arguments(
        program, description=_DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("command", choices=["start", *actions])
    parser.add_argument(
        "options", nargs=argparse.REMAINDER, help="for start: directives, such as --maxmemory 2gb"
    )
    parsed = parser.parse_args(arguments)
    if parsed.options and parsed.command != "start":
        parser.error(f"{parsed.command} takes no options")
    settings = read_settings(os.environ)
    if parsed.command == "start":
        return start(settings, parsed.options)
    actions[parsed.command](settings)
    return 0
