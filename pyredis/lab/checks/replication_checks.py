"""The checks ``equal-data``, ``same-stream`` and ``full-sync``.

All three follow from one rule: a replication ID names a stream of bytes, and an offset in that
stream determines a server's data.
"""

from typing import TYPE_CHECKING, NamedTuple

from pyredis.data.keyspace.fingerprint import fingerprint
from pyredis.lab.checks.common import CommonCheckers
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.nodes.server import SimDataNode
from pyredis.lab.world.network import Endpoint
from pyredis.replication.attached_replica import Phase

if TYPE_CHECKING:
    from pyredis.lab.checks.checked_run import CheckedRun
    from pyredis.node.node import DataNode as Parts


class _Position(NamedTuple):
    """A point in a replication stream."""

    replid: str
    offset: int

    @classmethod
    def of(cls, node: SimDataNode) -> _Position:
        """Return the position of a server's data."""
        stream = node.parts.replication.history
        return cls(stream.replid, stream.offset)

    def __str__(self) -> str:
        return f"{self.replid[:8]}:{self.offset}"


class _Digest(NamedTuple):
    """The fingerprint of a server's data."""

    value: str
    node: str


class EqualDataCheck:
    """The check that all servers have the same data at a position, whenever they are there."""

    def __init__(self, checkers: CommonCheckers) -> None:
        self._checkers = checkers
        self._digests: dict[_Position, _Digest] = {}  # the first that was seen at each position
        self._digested: dict[str, _Position] = {}  # by server: where its data was last hashed

    def invalidate(self, node: SimDataNode) -> None:
        """Make the next check hash a server's data, even if its position is still the same."""
        self._digested.pop(node.name, None)

    def check_aligned(self, nodes: list[SimDataNode]) -> int:
        """Check the servers that now share their position with another. Return the key count."""
        by_position: dict[_Position, list[SimDataNode]] = {}
        for node in nodes:
            by_position.setdefault(_Position.of(node), []).append(node)
        return sum(
            self.check(node) for group in by_position.values() if len(group) > 1 for node in group
        )

    def check(self, node: SimDataNode) -> int:
        """Compare a server's data with any seen at the same offset. Return the key count."""
        position = _Position.of(node)
        if self._digested.get(node.name) == position:
            return 0
        self._digested[node.name] = position
        digest = fingerprint(node.engine.ks.dbs)
        first = self._digests.setdefault(position, _Digest(digest, node.name))
        if first.node != node.name:
            self._checkers.checks_made["equal-data"] += 1
        if first.value != digest:
            self._checkers.fail(
                "equal-data",
                f"{node.name} and {first.node} were both at {position} and held "
                f"different data ({digest[:12]} and {first.value[:12]})",
            )
        return sum(len(db.data) for db in node.engine.ks.dbs)


class _Segment(NamedTuple):
    """Consecutive bytes of a replication stream."""

    first_offset: int
    data: bytearray


class SameStreamCheck:
    """The check that all backlogs have the same byte at each offset of a stream."""

    def __init__(self, checkers: CommonCheckers) -> None:
        self._checkers = checkers
        self._streams: dict[str, _Segment] = {}  # by replication ID
        self._streamed: dict[str, _Position] = {}  # by server: how far it has been compared

    def invalidate(self, node: SimDataNode) -> None:
        """Make the next check compare a server's whole backlog."""
        self._streamed.pop(node.name, None)

    def check(self, node: SimDataNode) -> None:
        """Compare the bytes that a server's backlog has gained since the last check."""
        replication = node.parts.replication
        stream = replication.history
        backlog = replication.primary.backlog
        if backlog is None:
            return
        done = self._streamed.get(node.name)
        first = backlog.first
        if done is not None and done.replid == stream.replid:
            first = max(first, done.offset + 1)
        self._streamed[node.name] = _Position.of(node)
        data = backlog.since(first)
        # A promoted replica shares the bytes before ``second_offset`` with its former primary.
        shared = max(0, min(len(data), stream.second_offset - first))
        self._compare_stream(node, stream.replid2, first, data[:shared])
        self._compare_stream(node, stream.replid, first + shared, data[shared:])

    def _compare_stream(self, node: SimDataNode, replid: str, first: int, data: bytes) -> None:
        """Compare a piece of a replication stream with the recorded bytes, and record new bytes."""
        if not data:
            return
        if replid not in self._streams:
            self._streams[replid] = _Segment(first, bytearray(data))
            return
        start, known = self._streams[replid]
        if first < start:
            data = data[start - first :]
            first = start
        at = first - start
        if at > len(known):
            self._streams[replid] = _Segment(first, bytearray(data))  # Start again after a gap.
            return
        common = min(len(known) - at, len(data))
        if common > 0:
            self._checkers.checks_made["same-stream"] += 1
        if known[at : at + common] != data[:common]:
            self._checkers.fail(
                "same-stream",
                f"{node.name} and another server have different bytes in stream {replid[:8]} "
                f"from offset {first}",
            )
        known += data[common:]


class _SyncId(NamedTuple):
    primary: str
    incarnation: int
    session_id: int


class FullSyncCheck:
    """The check that a primary grants a full sync only if it has to."""

    def __init__(self, checkers: CommonCheckers, run: CheckedRun) -> None:
        self._checkers = checkers
        self._nodes = run.nodes
        self._granted: dict[str, int] = {}  # by server: the number of full syncs of its process
        self._checked: set[_SyncId] = set()

    def on_end(self, node: SimDataNode) -> None:
        """Record that a server's process is ending. The next one counts from zero."""
        self._granted.pop(node.name, None)

    def check(self, node: SimDataNode) -> None:
        """Check that a partial resync was impossible for each full sync just granted."""
        primary = node.parts.replication.primary
        if primary.full_syncs == self._granted.get(node.name, 0):
            return
        self._granted[node.name] = primary.full_syncs
        for session, downstream in primary.replicas.items():
            if type(session.connection) is not Endpoint or not session.connection.peer.open:
                continue  # the replica has closed this connection since then
            replica = self._nodes.get(session.connection.peer.host.name)
            if downstream.phase not in (Phase.WAIT_START, Phase.WAIT_END) or replica is None:
                continue
            sync_id = _SyncId(node.name, node.incarnation, session.id)
            if sync_id in self._checked or replica.state is ProcessState.DOWN:
                continue
            self._checked.add(sync_id)
            self._checkers.checks_made["full-sync"] += 1
            if _could_continue(replica, node):
                self._checkers.fail(
                    "full-sync",
                    f"{node.name} gives {replica.name} a full sync, although it is at "
                    f"{_Position.of(replica)} and the rest is in the backlog",
                )


def comparable(parts: Parts) -> bool:
    """Return whether a server's replication ID and offset currently determine its data."""
    replication = parts.replication
    if parts.loader.loading is not None or replication.receiver.snapshot is not None:
        return False
    if parts.engine.role == "master":
        return replication.primary.backlog is not None
    return replication.has_history and parts.engine.config.replica_read_only


def _could_continue(replica: SimDataNode, primary: SimDataNode) -> bool:
    """Return whether a partial resync could bring a replica up to date."""
    state = replica.parts.replication
    backlog = primary.parts.replication.primary.backlog
    if not state.has_history or state.divergence.is_detected or backlog is None:
        return False
    stream = primary.parts.replication.primary.history
    replid, offset = _Position.of(replica)
    if not backlog.first - 1 <= offset <= stream.offset:
        return False  # It needs bytes that have left the backlog, or is ahead of the primary.
    return replid == stream.replid or (replid == stream.replid2 and offset < stream.second_offset)
