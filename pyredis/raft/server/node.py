"""A member of a Raft group as a kind of server: a data node with the Raft component."""

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from pyredis.node.context import DataContext
from pyredis.node.info import Section, lines_of
from pyredis.node.node import DataNode
from pyredis.persistence.inspection import RAFT_FOLDER
from pyredis.persistence.loader import DataLoader
from pyredis.persistence.saver import Saver
from pyredis.protocol.resp import Error
from pyredis.raft import rules
from pyredis.raft.server import status
from pyredis.raft.server.commands import command_table
from pyredis.raft.server.digests import Digests
from pyredis.raft.server.keepalive import LongBatches
from pyredis.raft.server.links import host_and_port
from pyredis.raft.server.service import Service
from pyredis.raft.server.storage import LOG, FolderError, Storage
from pyredis.server.assembly import NodeKind, Ports, StartError, connect_storage

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk
    from pyredis.config.config import Config
    from pyredis.engine.engine import Engine
    from pyredis.node.shutdown import ShutdownOptions

_DECISIONS_KEPT: Final = 6


class CommittedSaver(Saver):
    """The writer of the RDB file, which a member never loads. It saves only committed data."""

    is_unsettled: Callable[[], bool]

    @property
    def denies_writes(self) -> bool:
        """Never: the log keeps the data, whether or not this file can be written."""
        return False

    @property
    def uses_checksums(self) -> bool:
        """Always: a flipped bit in one snapshot would otherwise spread to the other members."""
        return True

    def start(self) -> bool:
        """Start a background save, or schedule it for when all effects are committed."""
        if self.is_unsettled():
            self.scheduled = True
            return False
        return super().start()

    def flushed(self) -> None:
        """Save nothing after FLUSHALL, which is not committed yet."""


class MemberLoader(DataLoader):
    """The loader of a member, which reads only Raft's snapshots."""

    def begin_loading(self) -> bool:
        """Load nothing: the Raft component builds the data from its own files."""
        return False

    @property
    def verifies_checksums(self) -> bool:
        """Always, since ``CommittedSaver`` always writes them."""
        return True


class Handover:
    """FAILOVER in a Raft group: the transfer of leadership."""

    def __init__(self, service: Service) -> None:
        self._service = service

    def start(self, target: tuple[str, int] | None, force: bool, timeout_ms: int | None) -> None:
        """Hand over to a follower. The default timeout is the election timeout. Raises Error."""
        service = self._service
        if service.machine.transfer.is_active:
            raise Error("ERR FAILOVER already in progress.")
        if not service.machine.leading_term:
            raise Error("ERR FAILOVER is not valid when server is a replica.")
        if force:
            raise Error("ERR FAILOVER cannot be forced in a Raft group: only a full log can win.")
        followers = status.followers(service)
        if not followers:
            raise Error("ERR FAILOVER requires connected replicas.")
        candidates = [
            follower for follower in followers if target in (None, host_and_port(follower))
        ]
        if not candidates:
            raise Error("ERR FAILOVER target HOST and PORT is not a replica.")
        service.raft.now_ms = service.engine.monotonic_ms
        service.machine.transfer.begin(candidates, timeout_ms or service.raft.election_timeout_ms)
        service.finish_step()

    def abort(self) -> None:
        """Give up. A follower that has been asked already may still take over. Raises Error."""
        if not self._service.machine.transfer.is_active:
            raise Error("ERR No failover in progress.")
        self._service.machine.transfer.end()
        self._service.finish_step()


class RaftNode(DataNode):
    """A data node whose writes are replicated by Raft."""

    saver_class = CommittedSaver
    loader_class = MemberLoader
    saver: CommittedSaver

    def __init__(self, engine: Engine, storage: Storage, me: str, kind: type[rules.Raft]) -> None:
        super().__init__(engine)
        service = self.service = Service(self, storage, me, kind)
        self.long_batches = LongBatches(service, self.scripting)
        self.digests = Digests(self.saver)
        self.handover = Handover(service)
        self.last_decisions: deque[str] = deque(maxlen=_DECISIONS_KEPT)
        self._announced: str | None = None  # the last leader that subscribers were told of
        self.last_failover_ms = 0  # the wall time at which it last saw another member take over
        self.link_users.append(service)
        self.saver.is_unsettled = lambda: service.is_unsettled
        log = storage.log
        self.memory.not_counted.append(lambda: log.bytes_after(log.base_index))
        self.sections = {
            **self.sections,
            "replication": Section(
                "Replication", lambda _: lines_of(status.replication_info(service))
            ),
            "raft": Section("Raft", lambda _: lines_of(status.raft_info(service))),
        }
        service.observers.append(lambda decision: self.last_decisions.append(str(decision)))
        service.on_leader_change.append(self._announce_leader)
        engine.ctx = RaftContext(engine, self)

    def start(self) -> None:
        """Build the data from the files, and join the group."""
        self.service.start()

    def flush(self) -> None:
        """Log the writes so far, and hold their replies, before output is sent within a batch."""
        self.service.flush()

    def _announce_leader(self) -> None:
        """Publish a new leader's address as a Sentinel would. Some clients rely on that alone."""
        leader = self.service.raft.leader_id
        if leader is not None and leader != self._announced:
            addresses = *host_and_port(self._announced or leader), *host_and_port(leader)
            message = " ".join([self.engine.config.raft_group_name, *map(str, addresses)])
            self.engine.pubsub.publish(b"+switch-master", message.encode())
            self.last_failover_ms = self.engine.ks.now_ms if self._announced else 0
            self._announced = leader

    def delays_shutdown(self) -> bool:
        """Return whether this member has an office to hand over, or is handing it over."""
        if self.shutdown.waiting:
            return self.service.machine.transfer.is_active
        # While a script runs, no message is handled, and so no transfer could end.
        return bool(status.followers(self.service)) and self.engine.busy_error is None

    def begin_shutdown(self) -> None:
        """Begin the transfer of leadership."""
        if not self.service.machine.transfer.is_active:
            self.handover.start(target=None, force=False, timeout_ms=None)

    def prepare_exit(self, wanted: ShutdownOptions) -> int:
        """Write the RDB file if that is configured, unless the data has uncommitted writes.

        Raises Error if the server must not exit, because a required save is impossible or fails.
        """
        if self.service.is_unsettled:
            if wanted.save and not wanted.force:
                raise Error(
                    "ERR Errors trying to SHUTDOWN: the data differs from the committed log."
                )
            wanted = wanted._replace(nosave=True)
        self.child.kill()
        self.long_batches.freeze()  # No election should wait for the last save.
        if not self.service.is_unsettled:
            self.service.dataset.repair_before_exit()
        exit_status = super().prepare_exit(wanted)
        self.service.former_clients.on_exit()
        return exit_status


class RaftContext(DataContext):
    """A handler context whose ``node`` is a ``RaftNode``."""

    __slots__ = ()

    node: RaftNode


class RaftKind(NodeKind[RaftNode]):
    """A member of a Raft group. Its configuration must have ``raft-nodes``."""

    table = staticmethod(command_table)

    def __init__(
        self, is_own_host: Callable[[str], bool], kind: type[rules.Raft] = rules.Raft
    ) -> None:
        """``is_own_host`` says whether this server listens on a host. ``kind`` has the rules."""
        self._is_own_host = is_own_host
        self._kind = kind

    def assemble(self, engine: Engine, ports: Ports) -> RaftNode:
        """Build a member from its files, without changing any. Raises StartError."""
        me = self._find_self(engine.config)
        node = RaftNode(engine, _read_storage(engine.config, ports.disk, me), me, self._kind)
        connect_storage(node, ports)
        return node

    def _find_self(self, config: Config) -> str:
        """Return the address in ``raft-nodes`` that belongs to this server."""
        port_name = "tls-port" if config.tls_replication else "port"
        own_port = config.replica_announce_port or int(config.show(port_name))
        found = [member for member in config.raft_nodes if host_and_port(member)[1] == own_port]
        if not found:
            raise StartError(
                f"raft-nodes must list this server too, whose {port_name} is {own_port}."
            )
        if announced := config.replica_announce_ip.lower():
            own = [member for member in found if host_and_port(member)[0] == announced]
        else:
            own = [member for member in found if self._is_own_host(host_and_port(member)[0])]
        if len(own) != 1:
            raise StartError(
                f"Cannot tell which of the raft-nodes is this server: {' '.join(own or found)}"
                f"{'' if own else ' is not among its addresses'}. Set bind, or set "
                "replica-announce-ip to its host as raft-nodes has it."
            )
        return own[0]


def _read_storage(config: Config, disk: Disk, me: str) -> Storage:
    folder = disk.sub(RAFT_FOLDER).fixed()
    try:
        if not folder.exists(LOG):
            others = config.dbfilename, config.appenddirname, config.appendfilename
            for name in filter(disk.exists, (*others, config.cluster_config_file)):
                raise FolderError(f"it has {name}, but no Raft log")
        return Storage(folder, me, config.raft_nodes)
    except (FolderError, OSError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise StartError(
            f"Raft: cannot use the folder {disk.folder}: {reason}. Nothing was changed. Each "
            "member needs a dir of its own; with an empty one, it copies the data from the leader."
        ) from error
