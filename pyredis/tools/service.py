"""``pyredis service``: starts, probes and stops a server for Docker or Kubernetes.

A supervisor restarts a server with the same command every time, but the role of a node changes with
each failover. So ``start`` asks the Sentinels who the primary is, writes the configuration file
accordingly, and replaces itself with the server. The files in ``deploy/`` all use this command.

The Sentinels compare the replicas (``replication/copies.py``), but take a primary that returns as
it is. So that node first compares its files with the replicas, within the same bounded wait.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final, Literal, NamedTuple, get_args

from pyredis.base.quorum import majority
from pyredis.base.system import processes
from pyredis.base.system.interpreter import python_command
from pyredis.base.system.replacing import PRIVATE, replace_file
from pyredis.base.system.text import as_bytes, read_text, read_utf8
from pyredis.persistence.aof import position
from pyredis.persistence.aof.manifest import SUFFIX, ManifestError
from pyredis.persistence.aof.position import Position
from pyredis.protocol.client.blocking import Client, ClientError, ResponseError, Target
from pyredis.protocol.client.info import parse_info, parse_pairs
from pyredis.protocol.quoting import quote, split_lines
from pyredis.replication.copies import wait_limit_ms
from pyredis.tools.cluster import rejoin
from pyredis.tools.cluster.views import View, read_view
from pyredis.tools.console import Arguments, ToolError, cause, exit_on_signals
from pyredis.tools.up import control

Role = Literal["node", "sentinel", "cluster"]
ROLES: Final[tuple[Role, ...]] = get_args(Role)
NODE_PORT: Final = 6379
SENTINEL_PORT: Final = 26379
GROUP: Final = "mymaster"
REPLY_S: Final = 2.0
POLL_S: Final = 0.5
HANDOVER_S: Final = 25.0  # a Sentinel learns of a new replica within 10 s; a switch takes up to 5 s
NOTICE_S: Final = 1.5  # nodes that are stopped together learn of each other within this time
# A primary ends its wait before the Sentinels end theirs, or they would replace it as it starts.
WAIT_SHARE: Final = 0.8

_GENERATED: Final = "# Generated at each start by pyredis service.\n"
_DESCRIPTION: Final = """\
Run a server under Docker or Kubernetes, with its files in the working directory.

  start      write the configuration for the server's current role, and run the server
  live       exit with 0 if the server answers PING, even with an error such as LOADING
  ready      exit with 0 if it can serve clients; in a container that runs "pyredis up" instead,
             once that group has started
  handover   before a node of a Sentinel group stops: a primary switches to a replica that stays,
             without losing writes; a replica waits for a primary that is stopping too

The environment describes the server:

  PYREDIS_ROLE        node (of a Sentinel group; the default), sentinel or cluster
  PYREDIS_NAME        the host name at which the others reach it; not an address that may change
  PYREDIS_SENTINELS   the host names of all Sentinels, separated by commas; none for a single node
  PYREDIS_PRIMARY     the PYREDIS_NAME of the node that is the primary of a new group
  PYREDIS_PEERS       the host names of all cluster nodes; one that has lost its files asks them
  PYREDIS_CONFIG_DIR  the folder with node.conf, sentinel.conf and cluster.conf (/etc/pyredis)
  PYREDIS_TLS_DIR     a folder with tls.crt, tls.key and ca.crt; if set, all connections use TLS
  REDISCLI_AUTH       the password of all nodes and Sentinels; required

Nodes use port 6379 and Sentinels port 26379. In a Sentinel group, a name may have another port, as
in localhost:6380. The name of the group is mymaster.
"""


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
        _, port = _address(self.name, SENTINEL_PORT if self.role == "sentinel" else NODE_PORT)
        return port

    @property
    def host(self) -> str:
        """The host name of this server."""
        return self.name.partition(":")[0]

    def connect(self, name: str, default_port: int) -> Client:
        """Connect to a member of the deployment. Raises ClientError."""
        host, port = _address(name, default_port)
        ca_file = os.path.join(self.tls_dir, "ca.crt") if self.tls_dir else ""
        target = Target(host, port, password=self.password, tls=bool(ca_file), ca_file=ca_file)
        # Probes use the loopback address, which works without DNS but is not in the certificate.
        return Client(target._replace(insecure=host == "127.0.0.1"), REPLY_S)


def _address(name: str, default_port: int = NODE_PORT) -> tuple[str, int]:
    host, _, port = name.partition(":")
    return host, int(port or default_port)


def _node_name(host: str, port: object) -> str:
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
    name = _node_name(*_address(settings.name)) if settings.role == "node" else settings.name
    return settings._replace(name=name)


# Finding the primary


class Answer(NamedTuple):
    """What one Sentinel reports about the group. The answer with the highest epoch is current."""

    epoch: int
    primary: str
    replicas: Mapping[str, int | None] = {}  # the offset of each, by name; None if it is down
    down_ms: int = 0  # for how long the primary has been down
    limit_ms: int = 0  # the longest wait for a better copy (ha-data-wait)
    sentinel: str = ""


class Replica(NamedTuple):
    """What a replica that has loaded its data reports about itself."""

    position: Position | None
    uptime_ms: int
    has_restarted: bool  # and has had no primary since


class Wait(Exception):
    """The server must not start yet. The message gives the reason."""


class Replace(Wait):
    """The primary must not start, because a replica has more data."""


def ask_primary(sentinel: Client, group: str) -> tuple[int, tuple[str, int], dict[str, str]]:
    """Return a Sentinel's config epoch, the primary of that epoch, and all of SENTINEL MASTER."""
    state = parse_pairs(sentinel.call("SENTINEL", "MASTER", group))
    # Until its failover ends, a leader lists the old primary with the new epoch there.
    host, port = sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", group)
    return int(state["config-epoch"]), (host.decode(), int(port)), state


def ask_sentinels(settings: Settings) -> list[Answer]:
    """Return the answers of the Sentinels that can be reached."""
    answers = []
    for host in settings.sentinels:
        try:
            with settings.connect(host, SENTINEL_PORT) as client:
                epoch, address, state = ask_primary(client, GROUP)
                listed = map(parse_pairs, client.call("SENTINEL", "REPLICAS", GROUP))
                own = parse_pairs(client.call("SENTINEL", "CONFIG", "GET", "ha-data-wait"))
        except ClientError as error:
            _log(str(error))
            continue
        replicas = {}
        for replica in listed:
            is_up = replica["flags"] == "slave"
            name = _node_name(replica["ip"], replica["port"])
            replicas[name] = int(replica["slave-repl-offset"]) if is_up else None
        primary = _node_name(*address)
        limit_ms = wait_limit_ms(int(own["ha-data-wait"]), int(state["down-after-milliseconds"]))
        down_ms = int(state.get("s-down-time", 0))
        answers.append(Answer(epoch, primary, replicas, down_ms, limit_ms, host))
    return answers


def ask_replicas(settings: Settings, answers: Sequence[Answer]) -> dict[str, Replica | None]:
    """Return the report of each replica that a Sentinel knows; None if it is away or loading."""
    names = {name for each in answers for name in each.replicas} - {settings.name}
    replicas: dict[str, Replica | None] = dict.fromkeys(sorted(names))
    for name in replicas:
        with contextlib.suppress(ClientError), settings.connect(name, NODE_PORT) as client:
            state = client.info()
            if state["loading"] == "0":
                replicas[name] = Replica(
                    position=position.parse(position.annotation(state.get("aof_position", ""))),
                    uptime_ms=1000 * int(state["uptime_in_seconds"]),
                    has_restarted=state.get("master_link_down_since_seconds") == "-1",
                )
    return replicas


def ask_first_primary(settings: Settings) -> list[Answer]:
    """Return the primary that the first primary follows or is; nothing if it does not answer.

    If all Sentinels have lost their files, only the nodes still know of the last failover.
    """
    try:
        with settings.connect(settings.first_primary, NODE_PORT) as client:
            state = client.info("replication")
    except ClientError:
        return []  # in a new group, it waits for the Sentinels
    return [Answer(0, _followed(state) or settings.first_primary)]


def _followed(state: Mapping[str, str]) -> str:
    """Return the name of the primary in a replica's INFO; "" in that of a primary."""
    return _node_name(state["master_host"], state["master_port"]) if "master_host" in state else ""


def choose_primary(settings: Settings, answers: Sequence[Answer]) -> str:
    """Return the name of the primary, which may be this node's own. Raises Wait."""
    if len(answers) < majority(len(settings.sentinels)):
        raise Wait(
            "Waiting for a majority of the Sentinels: a minority may have missed a failover."
        )
    return _latest(answers).primary


def _latest(answers: Sequence[Answer]) -> Answer:
    """Return the answer with the highest epoch. The name breaks a tie, so that all nodes agree."""
    return max(answers, key=lambda answer: (answer.epoch, answer.primary))


def compare(
    own: Position, replicas: Mapping[str, Replica | None], answers: Sequence[Answer], waited_ms: int
) -> None:
    """Raise Wait unless a primary whose files are at ``own`` may resume its role."""
    present = {name: each for name, each in replicas.items() if each is not None}
    for name, each in present.items():
        if each.position is not None and each.position.is_ahead_of(own):
            raise Replace(f"Waiting for a failover: {name} has writes that this node's files lack.")
    away = [name for name in replicas if name not in present]
    if not away or not all(each.has_restarted for each in present.values()):
        return  # with a replica that has kept running, this was no full stop
    # The Sentinels' wait began when this node was down and a replica was up.
    back_ms = max((each.uptime_ms for each in present.values()), default=0)
    passed_ms = max(waited_ms, min(back_ms, max(each.down_ms for each in answers)))
    limit_ms = WAIT_SHARE * min(each.limit_ms for each in answers)
    if passed_ms < limit_ms:
        raise Wait(
            f"Waiting at most {limit_ms / 1000:g} seconds for {' and '.join(away)}, which may have "
            f"newer data. To start now, send SENTINEL RESET {GROUP} to each Sentinel."
        )


def informed_sentinels(
    replicas: Mapping[str, Replica | None], answers: Sequence[Answer]
) -> list[str]:
    """Return the Sentinels that wait for the primary, although they have compared all replicas."""
    offsets = {
        name: each.position.offset if each.position else 0
        for name, each in replicas.items()
        if each is not None and each.has_restarted
    }
    if len(offsets) < len(replicas):
        return []  # one may still come, or has kept running and is promoted without a wait
    return [each.sentinel for each in answers if each.down_ms and each.replicas == offsets]


def _wait_for_primary(settings: Settings) -> str:
    """Return the name of the primary, once this node may start. Raises OSError or ManifestError."""
    manifest = next(Path().glob(f"appendonlydir/[!.]*{SUFFIX}"), None)
    has_data = any(Path().glob(f"*/*{SUFFIX}")) or any(Path().glob("*.rdb"))
    own = position.read(manifest) if manifest else None  # restored data has none, and always wins
    since_s = None
    while True:
        answers = ask_sentinels(settings)
        try:
            primary = choose_primary(settings, answers)
            if primary != settings.name:
                return primary
            if since_s is None:
                since_s = time.monotonic()
            replicas = ask_replicas(settings, answers)
            if replicas and not has_data:
                raise Replace(
                    "Waiting for a failover: as an empty primary this node would erase its "
                    f"replicas. If none has data, send SENTINEL RESET {GROUP} to each Sentinel."
                )
            if own is not None:
                compare(own, replicas, answers, int(1000 * (time.monotonic() - since_s)))
            return primary
        except Wait as reason:
            _log(str(reason))
            if isinstance(reason, Replace):
                # Only one is asked, since this failover has no election.
                _request_failover(settings, informed_sentinels(replicas, answers)[:1])
        time.sleep(POLL_S)


# Rejoining a cluster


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
                _log(f"This node has lost its files, and rejoins the cluster as {old.id}.")
                _write(path, rejoin.nodes_conf(view, old, NODE_PORT, epoch), comment="")
                return
            is_member = True  # From now on, silent peers do not mean that the cluster is new.
            _log(
                "Waiting for a failover: as an empty primary this node would erase its replicas. "
                "If none is promoted, send one of them CLUSTER FAILOVER FORCE."
            )
        elif not is_member:
            return
        time.sleep(POLL_S)


_logged: set[str] = set()


def _log(text: str) -> None:
    """Print a message, unless it has been printed before."""
    if text not in _logged:
        _logged.add(text)
        print(text, file=sys.stderr, flush=True)


# Configuration files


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
        lines.append("aof-position-enabled yes")
        if primary != settings.name:
            host, port = _address(primary)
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
        latest = _latest(answers) if answers else Answer(0, settings.first_primary)
        host, port = _address(latest.primary)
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


# The commands


def start(settings: Settings, options: Sequence[str]) -> int:
    """Write the configuration, and replace this process with the server. Raises ToolError."""
    exit_on_signals()  # process 1 of a container ignores the signals that it has no handler for
    try:
        if settings.role == "sentinel":
            module = "pyredis.sentinel"
            path = _configure_sentinel(settings)
        else:
            module = "pyredis"
            path = _configure_node(settings)
    except OSError as error:
        raise ToolError(cause(error, os.getcwd())) from error
    except ManifestError as error:
        raise ToolError(str(error)) from error
    processes.restart(python_command("-m", module, str(path), *options))


def _configure_sentinel(settings: Settings) -> Path:
    """Write a Sentinel's configuration file, and return its path."""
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


def _configure_node(settings: Settings) -> Path:
    """Wait until a data node may start, write its configuration file, and return the path."""
    path = Path("redis.conf").absolute()
    primary = ""
    if settings.role == "cluster":
        _rejoin(settings)
    elif settings.sentinels:
        primary = _wait_for_primary(settings)
    _write(path, node_lines(settings, primary))
    return path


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
    """Return when this node can stop without losing a write.

    A failure is only logged, since the node stops anyway. Cluster nodes need no help: they have
    ``auto-failover-on-shutdown``.
    """
    if settings.role != "node" or not settings.sentinels:
        return
    exit_on_signals()  # so that the priority is put back
    try:
        with settings.connect("127.0.0.1", settings.port) as client:
            # No Sentinel promotes a node with priority 0, and the others see that it is stopping.
            priority = client.config("replica-priority")
            client.call("CONFIG", "SET", "replica-priority", 0)
    except ClientError as error:
        _log(f"No handover: {error}")
        return
    try:
        _log(_leave(settings))
    finally:
        with (
            contextlib.suppress(ClientError),
            settings.connect("127.0.0.1", settings.port) as client,
        ):
            client.call("CONFIG", "SET", "replica-priority", priority)


def _leave(settings: Settings) -> str:
    """Hand over as a primary, and outlast a stopping primary as a replica. Return the outcome."""
    started_s = time.monotonic()
    stopping: set[str] = set()  # a node has its usual priority again just before it exits
    while (passed_s := time.monotonic() - started_s) < HANDOVER_S:
        try:
            with settings.connect("127.0.0.1", settings.port) as client:
                state = client.info("replication")
        except ClientError as error:
            return f"No handover: {error}"
        listed = re.findall(r"\bip=([^,]+),port=(\d+)", " ".join(state.values()))
        primary = _followed(state)
        attached = [_node_name(*each) for each in listed]
        partners = [primary] if primary else attached
        stopping |= {name for name in partners if _is_stopping(settings, name)}
        if passed_s >= NOTICE_S and state["master_failover_state"] == "no-failover":
            if primary in stopping and state["master_link_status"] == "up":
                _log(f"Waiting for {primary}, the primary, to stop first.")
            elif not primary and stopping.issuperset(attached):
                return "No handover: no replica is connected that stays."
            elif outcome := _consult_sentinels(settings, is_primary=not primary):
                return outcome
        time.sleep(POLL_S)
    return f"No handover within {HANDOVER_S:g} seconds."


def _consult_sentinels(settings: Settings, *, is_primary: bool) -> str | None:
    """Request a switch if this node is the primary. Return the outcome once it may stop.

    If the Sentinels disagree with the node, it has just been promoted or replaced, and must wait.
    """
    primaries = {answer.primary for answer in ask_sentinels(settings)}
    if not primaries:
        return "No handover: no Sentinel answers."
    if not is_primary and settings.name not in primaries:
        return f"The primary is {' or '.join(sorted(primaries))}."
    if is_primary and primaries == {settings.name}:
        _request_failover(settings, settings.sentinels, "COORDINATED")
    return None


def _is_stopping(settings: Settings, name: str) -> bool:
    with contextlib.suppress(ClientError), settings.connect(name, NODE_PORT) as client:
        return client.config("replica-priority") == "0"
    return False


def _request_failover(settings: Settings, sentinels: Iterable[str], *options: str) -> None:
    """Ask these Sentinels in turn, until one begins a failover or has one in progress."""
    for host in sentinels:
        try:
            with settings.connect(host, SENTINEL_PORT) as client:
                client.call("SENTINEL", "FAILOVER", GROUP, *options)
        except ClientError as error:
            _log(str(error))
            if not (isinstance(error, ResponseError) and error.reply.startswith("INPROG")):
                continue
        return


def _groups() -> list[control.Description]:
    """Return the running groups of ``pyredis up``. Raises ToolError if one does not respond."""
    try:
        homes = control.running()
    except ToolError:
        return []
    return [control.describe(home) for home in homes]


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
    if parsed.command == "ready" and "PYREDIS_NAME" not in os.environ and (groups := _groups()):
        # The faults that the user injects later do not make the container unhealthy.
        if not all(group["is_ready"] for group in groups):
            raise ToolError("The group is still starting.")
        return 0
    settings = read_settings(os.environ)
    if parsed.command == "start":
        return start(settings, parsed.options)
    actions[parsed.command](settings)
    return 0
