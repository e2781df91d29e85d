"""A member of a Raft group as a simulated program."""

from typing import TYPE_CHECKING, Final

from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.nodes.server import DataProgram, SimDataNode
from pyredis.lab.raft.keepalive import SimKeepalive
from pyredis.lab.world.clock import SimClock
from pyredis.persistence.inspection import RAFT_FOLDER
from pyredis.raft.rules import Raft
from pyredis.raft.server.node import RaftKind, RaftNode
from pyredis.raft.server.storage import LOG, snapshot_name

if TYPE_CHECKING:
    from pyredis.lab.nodes.node import OnReply
    from pyredis.protocol.client.replies import Reply
    from pyredis.raft.server.service import Service
    from pyredis.server.inmemory.disk import SimDisk

_LOG: Final = f"{RAFT_FOLDER}/{LOG}"


class SimRaftNode(SimDataNode):
    """A simulated host that runs a member."""

    rules: type[Raft] = Raft
    server: RaftProgram
    is_inspected = False  # a condition of the scenario is being evaluated
    is_damaged = False  # its files may be unreadable, so that it has a reason to stop
    rollbacks = 0  # how often its files were changed so that they may lack what it had synced
    _disk_copy: dict[str, bytes] | None = None

    def make_clock(self) -> SimClock:
        """Create a clock that advances during a sync, for which a member's timers must allow."""
        return SimClock(self)

    def make_server(self) -> RaftProgram:
        """Create the program for a new boot. Raises FatalConfigError or StartError."""
        return RaftProgram(self)

    @property
    def service(self) -> Service:
        """The Raft component of the current process, or of the last one if the node is down."""
        return self.server.parts.service

    @property
    def state_disk(self) -> SimDisk:
        """The disk with the log."""
        return self.disk

    @property
    def position(self) -> tuple[str, int]:
        """The ID of the group, and the last entry that the data includes."""
        return self.service.group_id, self.service.dataset.applied_index

    def ask_now(self, *args: str | bytes) -> Reply:
        """Run a command for a condition. A leader replies at once, from the data that it has."""
        self.is_inspected = True
        try:
            return super().ask_now(*args)
        finally:
            self.is_inspected = False

    def time_out(self) -> None:
        """Let the election timer run out now."""
        if self.state is not ProcessState.DOWN:
            self.later(setattr, self.service.raft, "election_deadline_ms", 0)

    # Damage to the files

    def copy_disk(self) -> None:
        """Keep a copy of all files, as a backup of the folder does."""
        self._disk_copy = self.disk.files()

    def restore_disk(self) -> None:
        """Put the last copy in place of the files, if there is one. The process must be down."""
        if self._disk_copy is not None:
            self.disk.restore(self._disk_copy)
            self.rollbacks += 1

    def cut_log(self, size_bytes: int) -> None:
        """Remove the end of the log file. The process must be down."""
        if data := self.disk.files().get(_LOG):
            self.disk.overwrite(_LOG, data[:-size_bytes])
            self.is_damaged = True
            self.rollbacks += 1

    def damage_log(self) -> None:
        """Flip a random bit of the log file. In the last record, that is the same as a cut."""
        self._flip_bit(_LOG)
        self.rollbacks += 1

    def damage_snapshot(self) -> None:
        """Flip a random bit of the snapshot, if there is one."""
        self._flip_bit(f"{RAFT_FOLDER}/{snapshot_name(self.service.raft.log.snapshot_index)}")

    def _flip_bit(self, name: str) -> None:
        if data := bytearray(self.disk.files().get(name, b"")):
            data[self.rng.randrange(len(data))] ^= 1 << self.rng.randrange(8)
            self.disk.overwrite(name, bytes(data))
            self.is_damaged = True


class RaftProgram(DataProgram):
    """A simulated member's process, from start to exit."""

    parts: RaftNode
    _sim_node: SimRaftNode

    def __init__(self, node: SimRaftNode) -> None:
        super().__init__(node)
        self.parts.service.observers.append(
            lambda decision: node.decisions.append((node.world.now_us, decision))
        )

    def start(self) -> None:
        """Start the member, and what stands for its threads."""
        super().start()
        SimKeepalive(self._sim_node).start()

    def make_kind(self) -> RaftKind:
        """Return the builder of a member."""
        node = self._sim_node
        return RaftKind(lambda host: node.network.find(host) is node.host, node.rules)

    def command(self, argv: list[bytes], on_reply: OnReply, connection: str) -> None:
        """Run a local command, which bypasses the network; see ``SimNode.ask``."""
        super().command(argv, on_reply, connection)
        if self._sim_node.is_inspected:
            self._local[connection].sees_data = False
