"""Server construction: ``build_node`` makes any kind of server from its settings and its I/O.

The server process (``launch.py``), the lab and ``pyredis.testing`` all start a node in this way:

    config = Config("/data")
    path = load_config(kind, config, files, CommandLine(path="/etc/redis.conf"))
    node = build_node(kind, config, Ports(clock, rng, disk, children, files))
    load_and_start(node)        # or load the data in slices, then call ``node.start()``

Nothing here touches the process: no signals, working directory, garbage collector, event loop or
``fork``. So one process can hold any number of nodes. The caller owns the sockets and drives the
engine (see ``engine/engine.py``).

A ``NodeKind`` says which commands and components a server has. ``DataKind`` is defined here;
``sentinel/server/kind.py``, ``cluster/server/kind.py`` and ``raft/server/node.py`` have the others,
so a data node imports none of these packages.
"""

import functools
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, ClassVar

from pyredis.base.version import REDIS_VERSION
from pyredis.commands.table import command_table
from pyredis.config.config import Config, ConfigError, LineError, encode
from pyredis.config.file import CommandLine, Files, Hook, Loader, rewrite_file
from pyredis.engine.acl.users import AclError, check_config_user
from pyredis.engine.engine import Engine, LogFn, ServerMode
from pyredis.engine.host import Host
from pyredis.node.node import DataNode, Node
from pyredis.persistence.loading import LoadError
from pyredis.protocol.specs.families import why_not_loaded

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Children, Clock, Disk, Rng
    from pyredis.protocol.specs.registry import Table


class StartError(Exception):
    """The node cannot start, for example because of a corrupt file. The message is for the log."""


@dataclass(frozen=True, slots=True, eq=False, repr=False)
class Ports:
    """The interfaces through which a node reaches the outside world, except for the network."""

    clock: Clock
    rng: Rng
    disk: Disk  # the directory of the RDB file and the AOF
    children: Children  # runs background saves
    files: Files  # the configuration file and the ACL file
    host: Host = field(default_factory=Host)
    log: LogFn = lambda level, text: None
    config_path: str | None = None  # the file that CONFIG REWRITE, or a Sentinel, writes
    random_bytes: Callable[[int], bytes] | None = None  # for secrets; by default from ``rng``


class NodeKind[N: Node]:
    """A kind of server: its default settings, its commands and its components."""

    mode: ClassVar[ServerMode] = "standalone"

    @staticmethod
    def set_defaults(config: Config) -> None:
        """Change the default settings of this kind, before the configuration is read."""

    @staticmethod
    def table(renamed: Iterable[tuple[str, str]] = ()) -> Table:
        """Return a new command table. Raises ValueError for an invalid ``rename-command``."""
        raise NotImplementedError

    def assemble(self, engine: Engine, ports: Ports) -> N:
        """Build the components around ``engine``. Raises StartError."""
        raise NotImplementedError


class DataKind(NodeKind[DataNode]):
    """A data node outside a cluster: a primary or a replica."""

    table = staticmethod(command_table)

    def assemble(self, engine: Engine, ports: Ports) -> DataNode:
        """Build a data node, in the role that ``replicaof`` gives it."""
        node = DataNode(engine)
        connect_storage(node, ports)
        if engine.config.replicaof is not None:
            node.replication.start_as_replica(*engine.config.replicaof)
        return node


def connect_storage(node: DataNode, ports: Ports) -> None:
    """Give a data node its disk and child processes; enable CONFIG REWRITE if it has a file."""
    node.child.connect(ports.children)
    node.saver.connect(ports.disk)
    node.loader.connect(ports.disk)
    node.aof.connect(ports.disk)
    if (path := ports.config_path) is not None:
        config, users = node.engine.config, node.acl.config_lines
        node.engine.rewrite_config = functools.partial(
            rewrite_file, path, config, ports.files, users=users
        )


def build_node[N: Node](kind: NodeKind[N], config: Config, ports: Ports) -> N:
    """Return a node that has its users and its role, but has loaded no data and opened no link.

    Raises StartError.
    """
    table = kind.table(config.renamed_commands)
    engine = Engine(config, ports.clock, ports.rng, table, ports.log, ports.host)
    engine.config_path = ports.config_path
    if ports.random_bytes is not None:
        engine.random_bytes = ports.random_bytes
    node = kind.assemble(engine, ports)
    try:
        node.enforcer.start(ports.files)
    except AclError as error:
        raise StartError(str(error)) from error
    return node


def load_and_start(node: Node) -> None:
    """Load the whole dataset, if there is one, and start the node. Call this inside a batch.

    Raises StartError if the RDB file or the AOF cannot be loaded.
    """
    if isinstance(node, DataNode):
        try:
            if node.loader.begin_loading():
                while node.loader.load_slice() is not None:
                    pass
        except LoadError as error:
            raise StartError(str(error)) from error
    node.start()


def load_config(
    kind: NodeKind[Any] | type[NodeKind[Any]],
    config: Config,
    files: Files,
    line: CommandLine,
    stdin: Callable[[], bytes] | None = None,
    check: Callable[[Config], None] = lambda config: None,
) -> str | None:
    """Read the file and options of ``line`` into ``config``; return the file's absolute path.

    ``check`` is called last and may raise LineError. Raises FatalConfigError.
    """
    kind.set_defaults(config)
    table = functools.cache(kind.table)
    hooks: dict[str, Hook] = {
        "user": lambda words: check_config_user(table(), config, words),
        "rename-command": lambda words: _rename(table(), words),
        "loadmodule": _refuse_module,
    }
    loader = Loader(config, files, "pyredis", REDIS_VERSION, hooks)
    path = loader.load(line._replace(sentinel=kind.mode == "sentinel"), stdin)
    try:
        check(config)
    except LineError as error:
        raise loader.refusal(error) from error
    return path


def _rename(table: Table, words: tuple[str, ...]) -> None:
    try:
        table.rename(encode(words[0]), encode(words[1]))
    except ValueError as error:
        raise ConfigError(str(error)) from error


def _refuse_module(words: tuple[str, ...]) -> None:
    raise ConfigError(f"Module not loaded: {why_not_loaded(words[0])}")
