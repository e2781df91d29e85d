"""The control socket through which a second terminal sends commands to a running group.

Each group listens on a private socket in its own temporary directory (its *home*), and groups are
discovered by scanning for those directories. A request is one line of JSON: a list of its name and
its arguments. The reply is an object with the key ``result`` or ``error``.
"""

import contextlib
import json
import os
import re
import socketserver
import tempfile
import threading
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, Final, Literal, NamedTuple, TypedDict

from pyredis.base.system import private_socket
from pyredis.tools.console import ToolError, reason

GroupKind = Literal["node", "sentinel", "cluster", "raft"]

PREFIX: Final = "pyredis-up-"
SOCKET: Final = "control"
_NODES_FILE: Final = "nodes.json"
HOME_VARIABLE: Final = "PYREDIS_GROUP"
"""The environment variable in which the command of ``pyredis up --`` has its group's home."""
DEFAULT_PORT_FILE: Final = "default-port"
"""A file in that home, once the command has started a server of its own on port 6379."""
REPLY_S: Final = 10.0
COMMAND_S: Final = 120.0  # a node may need long to end and to start


class StoppedError(ToolError):
    """A group does not listen, or no longer."""

    def __init__(self) -> None:
        super().__init__("The group has stopped")


class NodeEntry(NamedTuple):
    """The name and the address of a node, by which a user selects its group."""

    name: str
    host: str
    port: int
    aliases: Sequence[str] = ()  # other hosts by which the user may mean it

    def is_at(self, host: str) -> bool:
        """Return whether an IP address or a name means this node's host."""
        hosts = (self.host, *self.aliases)
        return host in hosts or (host == "localhost" and "127.0.0.1" in hosts)


class Description(TypedDict):
    """A running group's reply to the request ``describe``."""

    kind: GroupKind
    nodes: list[list[Any]]  # name, host, port and ID; the data servers come first
    addresses: dict[str, str]  # the node's name for each ``host:port`` that may mean one
    group_name: str  # under which clients ask for the primary
    targets: dict[str, list[Any]]  # by name: the fields of a ``Target``, with its login
    primary: str  # the name of the node that the tools connect to by default
    keep: str  # the directory of ``--keep``, or ""
    process_id: int  # of ``pyredis up``
    is_ready: bool
    last_failover: list[str]  # lines of text


def new_control_folder() -> Path:
    """Create a private temporary directory for a group, and return it. Raises ToolError."""
    try:
        return Path(tempfile.mkdtemp(prefix=PREFIX))
    except OSError as error:
        raise ToolError(f"Cannot write temporary files: {reason(error)}") from error


def serve(home: Path, nodes: list[NodeEntry], answer: Callable[..., object]) -> None:
    """Serve control requests in background threads until the program exits.

    ``answer`` returns the result of a request, or raises ToolError. Raises OSError if the socket
    cannot be opened.
    """

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            line = self.rfile.readline()
            if not line:
                return  # a liveness probe from ``running``
            try:
                reply = {"result": answer(*_parse(line))}
            except ToolError as error:
                reply = {"error": str(error)}
            with contextlib.suppress(OSError):  # the client has disconnected
                self.wfile.write(json.dumps(reply).encode())

    (home / _NODES_FILE).write_text(json.dumps(nodes), "utf-8")
    server = private_socket.PrivateServer(home / SOCKET, Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()


def _parse(line: bytes) -> list[Any]:
    """Return the words of a request. Raises ToolError."""
    with contextlib.suppress(ValueError, RecursionError):
        match json.loads(line):
            case [str(), *_] as words:
                return list(words)
    raise ToolError("A request must be a JSON list that begins with its name")


def request(home: Path, *words: object, limit_s: float = REPLY_S) -> Any:
    """Send a request to a group, and return the result. Raises ToolError if it fails."""
    try:
        with private_socket.connect(home / SOCKET) as link, link.makefile("rb") as stream:
            link.settimeout(limit_s)
            link.sendall(json.dumps(words).encode() + b"\n")
            reply = json.load(stream)
    except TimeoutError as error:
        raise ToolError("The group does not respond; if Ctrl-Z has suspended it, use fg") from error
    except (OSError, ValueError) as error:
        raise StoppedError from error
    if "error" in reply:
        raise ToolError(reply["error"])
    return reply["result"]


def describe(home: Path) -> Description:
    """Return the description of a group. Raises ToolError."""
    description: Description = request(home, "describe")
    return description


def nodes_of(home: Path) -> list[NodeEntry]:
    """Return a group's nodes, or none if it has stopped. This works while it is suspended, too."""
    try:
        return [NodeEntry(*each) for each in json.loads((home / _NODES_FILE).read_bytes())]
    except FileNotFoundError:
        return []


def enclosing() -> Path | None:
    """Return the directory of the group whose command this process belongs to, if any."""
    home = os.environ.get(HOME_VARIABLE)
    return Path(home) if home else None


def running() -> list[Path]:
    """Return the directories of this user's running groups. Raises ToolError if there are none."""
    found = []
    paths = set(Path(tempfile.gettempdir()).glob(f"{PREFIX}*/{SOCKET}"))
    if home := enclosing():
        paths.add(home / SOCKET)  # The command may have changed TMPDIR.
    for path in sorted(paths):
        with contextlib.suppress(OSError):
            private_socket.connect(path).close()
            found.append(path.parent)
    if not found:
        raise ToolError("No group is running. To start one: pyredis up [KIND] [--keep DIR]")
    return found


def choose(words: Iterable[str], port: int = 0, host: str = "") -> Path:
    """Return the directory of the only group, or of the one that the arguments select.

    ``port`` and ``host`` are those of one of its nodes, and ``words`` may name a node. Without
    ``port`` and ``host``, the command of ``pyredis up --`` always gets its own group. Raises
    ToolError if there is no such group, or if there are several.
    """
    if not port and not host:
        if home := enclosing():
            return home
        if len(homes := running()) == 1:
            return homes[0]
    groups = _nodes_by_home()
    named = set(re.split("[ ,{}]", " ".join(words)))

    def is_selected(node: NodeEntry) -> bool:
        return port in (0, node.port) and (not host or node.is_at(host))

    def is_addressed(node: NodeEntry) -> bool:
        return any(f"{each}:{node.port}" in named for each in (node.host, *node.aliases))

    found = [home for home, nodes in groups.items() if any(map(is_selected, nodes))]
    if not found:
        places = [f" at {host}" if host else "", f" on port {port}" if port else ""]
        raise ToolError(f"No group is running{''.join(places)}")
    # Groups on different hosts can have ports in common. The address of its first node identifies
    # a group, so that node counts more than the others.
    preferences: list[Callable[[list[NodeEntry]], bool]] = [
        lambda nodes: any(map(is_addressed, nodes)),
        lambda nodes: nodes[0].port == port,
        lambda nodes: nodes[0].host == host,
        lambda nodes: any(node.name in named for node in nodes),
    ]
    for is_preferred in preferences:
        found = [home for home in found if is_preferred(groups[home])] or found
    if len(found) > 1:
        raise ToolError(_advice_on_several(found))
    return found[0]


def options_for(home: Path) -> str:
    """Return the options that select a running group among all others. Raises ToolError."""
    first_nodes = {each: nodes[0] for each, nodes in _nodes_by_home().items()}
    if (own := first_nodes.pop(home, None)) is None:
        raise StoppedError
    # The other tools take a port without a host for one at 127.0.0.1.
    if own.host != "127.0.0.1" or any(other.port == own.port for other in first_nodes.values()):
        return f"--port {own.port} --host {own.host}"
    return f"--port {own.port}"


def _nodes_by_home() -> dict[Path, list[NodeEntry]]:
    """Return the nodes of each running group. Raises ToolError if there is no group."""
    return {home: nodes for home in running() if (nodes := nodes_of(home))}


def _advice_on_several(homes: Sequence[Path]) -> str:
    """Say how to select one of these groups. Raises ToolError."""
    choices = sorted({options_for(home) for home in homes})
    if len(choices) > 1:
        return f"Several groups are running; add {' or '.join(choices)}"
    commands = " or ".join(f"kill {describe(home)['process_id']}" for home in homes)
    return (
        "Several groups have the same address, as in different network namespaces. "
        f"To end one: {commands}"
    )
