"""The data server as a simulated program: loading, child processes and replication.

A ``DataProgram`` is one incarnation of the process, and the simulator's counterpart of
``server/net/startup.py``. ``program.py`` has the code that it shares with other kinds of server.
Child processes take a random time.

A ``SimDataNode`` is the host on which it runs. The host keeps what outlives the process: the
checkers' callbacks and the synchronization counters.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Final

from pyredis.lab.nodes.children import SIGKILL
from pyredis.lab.nodes.node import ProcessState, SimNode
from pyredis.lab.nodes.program import EngineProgram
from pyredis.lab.nodes.scripts import ScriptLimit
from pyredis.lab.world.network import SimNetwork
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import US_PER_S, World
from pyredis.node.node import DataNode as Parts
from pyredis.persistence.aof.loading import AofFormatError
from pyredis.persistence.loading import LoadError
from pyredis.server.assembly import DataKind, NodeKind

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.lab.measures import Measure

PORT: Final = 6379


class SimDataNode(SimNode):
    """A simulated host that runs a data server."""

    def __init__(
        self,
        world: World,
        network: SimNetwork,
        trace: Trace,
        name: str,
        number: int,
        directives: Iterable[str] = (),
    ) -> None:
        """Create the host. ``directives`` are the lines of its configuration file."""
        super().__init__(world, network, trace, name, number, self._run, directives)
        self.on_stream_change: Callable[[SimDataNode], None] | None = None  # see ``report``
        self.on_copy: Callable[[SimDataNode], None] | None = None  # a full sync has been received
        self.on_ready: Callable[[SimDataNode], None] | None = None  # the data are loaded
        self.on_end: Callable[[SimDataNode], None] | None = None  # the process ends
        self.on_endless_script: Callable[[str], None] = lambda text: None
        self.script_divisor = 1  # of the work that ``ScriptLimit`` allows
        self.full_syncs = self.partial_syncs = 0  # granted, by earlier incarnations
        self.saved_all = False  # the last exit was a shutdown that saved all data
        self.has_rejected_aof = False  # a start has failed because its AOF was damaged
        self.server: DataProgram

    def _run(self) -> DataProgram:
        self.server = self.make_server()
        return self.server

    def make_server(self) -> DataProgram:
        """Create the program for a new boot. Raises FatalConfigError."""
        return DataProgram(self)

    @property
    def engine(self) -> Engine:
        """The engine of the current process, or of the last one if the node is down."""
        return self.server.engine

    @property
    def parts(self) -> Parts:
        """The server's components: replication, persistence, ACL and others."""
        return self.server.parts

    @property
    def is_primary(self) -> bool:
        """Whether the current process, or else the last one, has the role of a primary."""
        return self.engine.role == "master"

    @property
    def position(self) -> tuple[str, int]:
        """The replication ID and the offset of the server's data."""
        stream = self.parts.replication.history
        return stream.replid, stream.offset

    def discards_at_start(self, key: bytes) -> bool:
        """Return whether the server must delete this key if it finds it in its files."""
        return False

    def count(self, what: Measure) -> int:
        """Return the "full-syncs" or "partial-syncs" that this node has served, across restarts."""
        full = what == "full-syncs"
        total = self.full_syncs if full else self.partial_syncs
        if self.state is not ProcessState.DOWN:
            primary = self.parts.replication.primary
            total += primary.full_syncs if full else primary.partial_syncs
        return total

    def end_child(self) -> None:
        """Kill the server's child process (SIGKILL), if there is one."""
        if self.state is not ProcessState.DOWN:
            self.server.children.end(SIGKILL)


class DataProgram(EngineProgram):
    """A simulated data server's process, from start to exit."""

    parts: Parts

    def __init__(self, node: SimDataNode) -> None:
        """Build the server from the node's configuration file. Raises FatalConfigError."""
        super().__init__(node)
        self._node = node
        self._reported_stream = ("", 0)  # the replid and the number of full syncs
        self.engine.cron_jobs.remove(self.parts.memory.cron)  # it measures the real host
        self.engine.on_data_replaced.append(self._on_copy)
        limit = ScriptLimit(
            self.engine,
            lambda text: node.on_endless_script(f"{node.name}: {text}"),
            node.script_divisor,
        )
        self.parts.scripting.is_endless = limit.is_exceeded

    def make_kind(self) -> NodeKind[Parts]:
        """Return the builder of a data node outside a cluster."""
        return DataKind()

    def start(self) -> None:
        """Listen, and load the data."""
        node = self._node
        node.listen(self.config.port)
        try:
            if self.parts.loader.begin_loading():
                self._load_after(node.rng.randrange(1000, 20_000))
            else:
                self._ready()
        except LoadError as error:
            self._cannot_load(error)

    def _load_after(self, delay_us: int) -> None:
        self._node.world.after(delay_us, self._node.later, self._load)

    def _load(self) -> None:
        loader = self.parts.loader
        if self._has_ended or self.engine.exit_status is not None or loader.loading is None:
            return  # it may have been stopped meanwhile
        try:
            pause_s = loader.load_slice()
        except LoadError as error:
            self._cannot_load(error)
            return
        if pause_s is None:
            self._ready()
        else:
            self._load_after(round(pause_s * US_PER_S) or self._node.rng.randrange(1000, 10_000))

    def _cannot_load(self, error: LoadError) -> None:
        for line in str(error).split("\n"):
            self.log("warning", line)
        self._node.has_rejected_aof = isinstance(error, AofFormatError)
        self._exit_reason = "cannot load its data"
        self.engine.jobs.end(1)

    def _ready(self) -> None:
        self.parts.start()
        self.log("notice", "Ready to accept connections tcp")
        node = self._node
        if node.on_ready is not None:
            node.on_ready(node)
        node.lost_power = node.saved_all = False

    def _on_copy(self) -> None:
        if self._node.on_copy is not None:
            self._node.on_copy(self._node)

    def ended(self) -> None:
        """Notify the observer of the exit, save the sync counters and abandon the child process."""
        node = self._node
        primary = self.parts.replication.primary
        if node.on_end is not None:
            node.on_end(node)
        node.full_syncs += primary.full_syncs
        node.partial_syncs += primary.partial_syncs
        super().ended()
        self.children.abandon()

    def sleep(self, duration_us: int) -> None:
        """Block the process or, if called in a simulated child process, delay that child's exit."""
        if self.children.working:
            self.children.slept_us += duration_us
        else:
            super().sleep(duration_us)

    # For the observers

    def ending(self) -> None:
        """Record on the node whether this shutdown has persisted all data."""
        # Without save points nothing is saved, and a full sync does not count as a change.
        snapshot = bool(self.config.save) and not self.parts.saver.changes
        saved = self.parts.aof.on if self.config.appendonly else snapshot
        self._node.saved_all = saved and not self.engine.exit_status

    def report(self) -> None:
        """Call ``on_stream_change`` after a new replication ID or a new full sync."""
        replication = self.parts.replication
        node = self._node
        state = replication.history.replid, replication.primary.full_syncs
        if state != self._reported_stream:
            self._reported_stream = state
            if node.on_stream_change is not None:
                node.on_stream_change(node)


def load_files(node: SimDataNode) -> Iterator[Engine]:
    """Yield an engine with the data of a host's snapshot, and one with those of its AOF.

    Each is a scratch server that starts on a copy of the disk, in a world of its own.
    """
    config = node.engine.config
    for has_aof in ("no", "yes"):
        world = World(0)
        trace = Trace()
        directives = (
            f"appendonly {has_aof}",
            f'dbfilename "{config.dbfilename}"',
            f'appenddirname "{config.appenddirname}"',
            f'appendfilename "{config.appendfilename}"',
            f"databases {config.databases}",
            "aof-load-corrupt-tail-max-size 1000000",  # the writes before a damaged end count
        )
        scratch = SimDataNode(world, SimNetwork(world, trace), trace, node.name, 1, directives)
        scratch.disk.copy_files(node.disk)
        scratch.boot()
        while scratch.state is ProcessState.UP and scratch.parts.loader.loading is not None:
            world.run(world.now_us + US_PER_S // 10)
        yield scratch.engine
