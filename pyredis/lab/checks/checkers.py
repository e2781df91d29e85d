"""The invariants that every run must keep, whatever the scenario says.

Most are checked during the run, some at its end. The checkers do not use the code that they check:
they compare the data, streams and replies of servers with what Redis guarantees. (That is less than
linearizability.)

    equal-data    Two servers with the same (replid, offset) have the same data and TTLs, even if
                  they were there at different times.
    same-stream   All servers have the same byte at each offset of a replication stream.
    wait          WAIT never counts more replicas than have the client's last write at that moment.
    lost-write    Each acknowledged write that is gone has a cause from a closed list. See
                  ``loss_checker.py``.
    takeover      A new primary has the writes of a primary that hands over, and those of every
                  replica that could have taken over. A violation is reported as lost-write.
    full-sync     No replica gets a full sync if the backlog has all that it needs.
    restart       After a restart, a server has the first n writes that it had before. With an
                  append-only file n is as large as the fsync policy guarantees; after a shutdown
                  that saved, all writes are there.
    defect        No server reports a bug, and no replica refuses the stream of its primary,
                  except a command of a script that has withheld writes with ``redis.set_repl``.
    down          At the end, no server has exited unexpectedly.
    client        Every client was served.

``checks_made`` counts how often each check had something to compare.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.checks.common import CommonCheckers
from pyredis.lab.checks.fingerprint import fingerprint
from pyredis.lab.checks.loss_checker import Findings, LossChecker
from pyredis.lab.checks.losses import bitmap, ledgers, seconds
from pyredis.lab.checks.outcome import Violation
from pyredis.lab.checks.write_sets import from_ledger, numbers
from pyredis.lab.clients.client import ReplyPosition, SimClient, missing_writes, writer_of
from pyredis.lab.nodes.node import ProcessState, SimNode
from pyredis.lab.nodes.server import SimDataNode
from pyredis.lab.scenario.actions.operator import Command
from pyredis.lab.world.network import Endpoint
from pyredis.lab.world.world import US_PER_S
from pyredis.persistence.aof.manager import ON
from pyredis.replication.attached_replica import Phase

if TYPE_CHECKING:
    from pyredis.lab.checks.failover_model import FailoverModel
    from pyredis.lab.world.storage import NodeDisk
    from pyredis.node.node import DataNode as Parts

EVERYSEC_US: Final = 2 * US_PER_S
"""Writes of this period may be lost with ``appendfsync everysec``: in a power cut, or, if the
server delays writes to the file because a sync is slow, when the process ends."""
_STREAM_ERROR: Final = "This replica is sending an error to its master"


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


class _Exit(NamedTuple):
    """The state of a server when its process ended."""

    ledgers: dict[str, bytes]  # by client
    disk: NodeDisk
    has_current_files: bool  # they do not date from before its last full sync
    is_aof_delayed: bool  # the AOF buffer was not empty
    is_aof_failing: bool


class Checkers(CommonCheckers):
    """The checker of all invariants in one simulated run with asynchronous replication."""

    def __init__(self, failover_model: FailoverModel, report: Callable[[Violation], None]) -> None:
        super().__init__(failover_model.run, report)
        self.loss_checker = LossChecker(failover_model, partial(self.fail, "lost-write"))
        self._digests: dict[_Position, tuple[str, str]] = {}  # the first digest, and its server
        self._streams: dict[str, tuple[int, bytearray]] = {}  # by replid: first offset, and bytes
        # By server:
        self._digested: dict[str, _Position] = {}  # where its data was last hashed
        self._streamed: dict[str, _Position] = {}  # up to where its stream has been compared
        self._exits: dict[str, _Exit] = {}
        self._copied: dict[str, int] = {}  # the incarnation that last received a full sync
        self._full_syncs: dict[str, int] = {}  # how many it has granted
        self._full_syncs_checked: set[tuple[str, int, int]] = set()  # node, incarnation, session
        self.ever_on = self.loss_checker.copies.ever_on
        for node in self._nodes.values():
            node.on_stream_change = self.on_stream_change
            node.on_end = self.on_end
            node.on_ready = self.on_ready
            node.on_copy = self.on_copy
            node.on_batch = self.loss_checker.copies.observe
            node.on_request = self.on_command

    # During the run

    def _on_defect(self, text: str) -> None:
        # A script that withholds a write from the replicas asks for errors of its own commands.
        command = text.rstrip("'").rpartition("'")[2].upper()
        if _STREAM_ERROR not in text or not any(
            "redis.set_repl" in script and f"'{command}'" in script.upper()
            for script in self._scripts_sent()
        ):
            self.fail("defect", text)

    def _scripts_sent(self) -> Iterator[str]:
        """Yield the scripts that the scenario's steps have sent so far."""
        for step in self._run.scenario.steps:
            match step.action:
                case Command(argv=["EVAL", script, *_]) if step.time_us <= self._now_us():
                    yield script

    def on_command(self, node: SimNode, argv: list[bytes]) -> None:
        """Record an operator's command that a server is about to execute."""
        self.loss_checker.copies.on_command(node, argv)

    def on_stream_change(self, node: SimDataNode) -> None:
        """Check new full syncs. Called when a server grants one or changes replication ID."""
        if node.parts.replication.primary.full_syncs != self._full_syncs.get(node.name, 0):
            self._check_full_syncs(node)

    def on_copy(self, node: SimDataNode) -> None:
        """Record that a replica has completed a full synchronization."""
        self._copied[node.name] = node.incarnation

    def _check_full_syncs(self, node: SimDataNode) -> None:
        """Check that a partial resynchronization was impossible for each full sync just granted."""
        primary = node.parts.replication.primary
        self._full_syncs[node.name] = primary.full_syncs
        for session, downstream in primary.replicas.items():
            if type(session.wire) is not Endpoint or not session.wire.peer.open:
                continue  # the replica has closed this connection since then
            replica = self._nodes.get(session.wire.peer.host.name)
            if downstream.phase not in (Phase.WAIT_START, Phase.WAIT_END) or replica is None:
                continue
            sync_id = node.name, node.incarnation, session.id
            if sync_id in self._full_syncs_checked or replica.state is ProcessState.DOWN:
                continue
            self._full_syncs_checked.add(sync_id)
            self.checks_made["full-sync"] += 1
            if _could_continue(replica, node):
                self.fail(
                    "full-sync",
                    f"{node.name} gives {replica.name} a full sync, although it is at "
                    f"{_Position.of(replica)} and the rest is in the backlog",
                )

    def on_end(self, node: SimDataNode) -> None:
        """Remember which client writes an exiting server has, to compare them after its restart."""
        self.loss_checker.copies.on_end(node)
        aof = node.parts.aof
        # After a full sync the files are still those of the old data, until the next base file is
        # written. A restart before that brings the old data back, perhaps of another primary.
        has_current_files = (
            self._copied.get(node.name) != node.incarnation
            or (aof.state == ON and not aof.rewriting)
            or node.saved_all
        )
        self._exits[node.name] = _Exit(
            ledgers=ledgers(node.engine),
            disk=node.disk,
            has_current_files=has_current_files,
            is_aof_delayed=aof.feed.buffered_bytes > 0,
            is_aof_failing=bool(aof.feed.error),
        )
        self._digested.pop(node.name, None)
        self._streamed.pop(node.name, None)
        self._full_syncs.pop(node.name, None)

    def on_ready(self, node: SimDataNode) -> None:
        """Check that a server that has loaded its files has the writes that it had to keep."""
        self.checks_made["defect"] += 1
        last_exit = self._exits.get(node.name)
        description = "" if last_exit is None else self._describe_restart(node)
        self.loss_checker.copies.on_ready(node, description)
        if last_exit is None or not last_exit.has_current_files or self._is_erased(node):
            return
        self.checks_made["restart"] += 1
        loaded = ledgers(node.engine)
        for client, ledger in last_exit.ledgers.items():
            kept = from_ledger(loaded.get(client, b""))
            last_kept = kept.bit_length() - 1
            missing = list(numbers(from_ledger(ledger) & ~kept))
            if missing and last_kept > missing[0]:
                self.fail(
                    "restart",
                    f"{node.name} lost write {missing[0]} of {client} in a restart, but "
                    f"kept write {last_kept}",
                )
            if missing and node.saved_all:
                self.fail(
                    "restart",
                    f"{node.name} lost write {missing[0]} of {client}, although it saved its data "
                    "and shut down cleanly",
                )
            self._check_fsync_policy(node, client, missing)

    def _is_erased(self, node: SimDataNode) -> bool:
        return self._exits[node.name].disk is not node.disk

    def _describe_restart(self, node: SimDataNode) -> str:
        """Describe how a server went down, and why its files may lack writes."""
        config = node.engine.config
        if self._is_erased(node):
            policy = "and its disk was erased"
        elif config.appendonly:
            left = "not synced" if node.lost_power else "not written yet"
            policy = f"with appendfsync {config.appendfsync}: {left}"
        elif node.disk.exists(config.dbfilename):
            policy = "without an AOF, after its last snapshot"
        else:
            policy = "without an AOF or a snapshot"
        return f"{node.name} went down at {seconds(node.ended_us)} ({node.end}) {policy}"

    def _check_fsync_policy(self, node: SimDataNode, client: str, missing: list[int]) -> None:
        """Check that a restart with an append-only file lost no more than appendfsync allows."""
        config = node.engine.config
        if not config.appendonly or (config.appendfsync == "no" and node.lost_power):
            return
        last_exit = self._exits[node.name]
        if last_exit.is_aof_failing and config.appendfsync != "always":
            return  # as in Redis, the write that finds the disk full is acknowledged
        limit_us = node.ended_us
        if config.appendfsync == "everysec" and (node.lost_power or last_exit.is_aof_delayed):
            limit_us -= EVERYSEC_US + node.sync_us
            if node.resumed_us > limit_us:  # a paused process cannot sync
                limit_us -= node.resumed_us - node.paused_us
        acknowledged = self._clients[client].acknowledged if client in self._clients else {}
        arrived_us = self.loss_checker.copies.of[node.name].memory.arrived_us.get(client, {})
        for number in missing:
            mark = acknowledged.get(number)
            if mark is None:
                continue
            if mark.node == node.name:
                written_us = mark.time_us
            elif node.exited_unexpectedly and arrived_us[number] == max(arrived_us.values()):
                continue  # The batch that found the disk full ended the process.
            else:
                # The policy also covers writes that came by replication or by a move, once the
                # batch that brought them is over.
                written_us = arrived_us[number] + node.sync_us + 1
            if written_us <= limit_us:
                self.fail(
                    "restart",
                    f"{node.name} lost write {number} of {client}, acknowledged "
                    f"{(node.ended_us - mark.time_us) / US_PER_S:.3f} s before it went down "
                    f"with appendfsync {config.appendfsync}",
                )
                return

    def mark(self, endpoint: Endpoint) -> ReplyPosition:
        """Return the replication state of a server that is replying; implements ``Observer``."""
        node = endpoint.owner
        assert isinstance(node, SimDataNode)
        stream = node.parts.replication.history
        return ReplyPosition(node.name, self._now_us(), stream.replid, stream.offset)

    def on_wait(self, client: SimClient, node: str, number: int, count: int) -> None:
        """Check a WAIT reply, which claims that ``count`` replicas have the client's last write.

        A replica that has lost the write in a power cut still counts, as long as the primary cannot
        know that.
        """
        key = client.ledger
        if count > 0:  # a count of 0 cannot be too high
            self.checks_made["wait"] += 1
        lost = self._lost_replicas(self._nodes[node])
        holding = [
            name
            for name, each in self._nodes.items()
            if name != node
            and (
                self._holds(each, key, number)
                or (name in lost and self._held_before(each, key, number))
            )
        ]
        if count > len(holding):
            self.fail(
                "wait",
                f"{node} replied to {client.name} that {count} replicas have write {number}; "
                f"replicas that have it: {', '.join(holding) or 'none'}",
            )

    def _holds(self, node: SimDataNode, key: bytes, number: int) -> bool:
        if node.incarnation == 0:
            return False
        if node.state is ProcessState.DOWN:
            return self._held_before(node, key, number)
        return not missing_writes(bitmap(node.engine.ks.dbs[0].data.get(key, b"")), [number])

    def _held_before(self, node: SimDataNode, key: bytes, number: int) -> bool:
        """Return whether a server had the write when its process last ended."""
        if node.name not in self._exits:
            return False
        held = self._exits[node.name].ledgers.get(writer_of(key), b"")
        return not missing_writes(held, [number])

    def _lost_replicas(self, node: SimDataNode) -> set[str]:
        """Return the replicas whose connection is broken without the primary knowing yet."""
        return {
            session.wire.peer.host.name
            for session in node.parts.replication.primary.replicas
            if isinstance(session.wire, Endpoint) and not session.wire.peer.open
        }

    def compare(self) -> int:
        """Compare the data of servers that now have the same replication ID and offset.

        Return the number of keys compared, as a measure of the cost.
        """
        alike: dict[_Position, list[SimDataNode]] = {}
        for node in self._nodes.values():
            if node.state is ProcessState.UP and comparable(node.parts):
                alike.setdefault(_Position.of(node), []).append(node)
        several = [node for nodes in alike.values() if len(nodes) > 1 for node in nodes]
        return sum(map(self._check_data, several))

    def sample(self) -> None:
        """Compare each server's data and replication stream with all that were recorded so far."""
        for node in self._nodes.values():
            if node.state is ProcessState.UP and comparable(node.parts):
                self._check_stream(node)
                self._check_data(node)

    def _check_data(self, node: SimDataNode) -> int:
        """Compare a server's data with any seen at the same offset. Return the key count."""
        position = _Position.of(node)
        if self._digested.get(node.name) == position:
            return 0
        self._digested[node.name] = position
        digest = fingerprint(node.engine.ks.dbs)
        first_digest, first_node = self._digests.setdefault(position, (digest, node.name))
        if first_node != node.name:
            self.checks_made["equal-data"] += 1
        if first_digest != digest:
            self.fail(
                "equal-data",
                f"{node.name} and {first_node} were both at {position} and held "
                f"different data ({digest[:12]} and {first_digest[:12]})",
            )
        return sum(len(db.data) for db in node.engine.ks.dbs)

    def _check_stream(self, node: SimDataNode) -> None:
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
            self._streams[replid] = first, bytearray(data)
            return
        start, known = self._streams[replid]
        if first < start:
            data = data[start - first :]
            first = start
        at = first - start
        if at > len(known):
            self._streams[replid] = first, bytearray(data)  # a gap: forget what was before it
            return
        common = min(len(known) - at, len(data))
        if common > 0:
            self.checks_made["same-stream"] += 1
        if known[at : at + common] != data[:common]:
            self.fail(
                "same-stream",
                f"{node.name} and another server have different bytes in stream {replid[:8]} "
                f"from offset {first}",
            )
        known += data[common:]

    def findings_of(self, client: SimClient) -> Findings:
        """Return which of the client's acknowledged writes are now lost, unavailable or split."""
        return self.loss_checker.findings(client)

    def has_primary(self, client: SimClient) -> bool:
        """Return whether a running primary is responsible for a client's writes."""
        return bool(self.loss_checker.serving(client))

    def count_of(self, check: str) -> int:
        """Return how often a check has had something to compare."""
        self.checks_made["takeover"] = self.loss_checker.copies.takeovers
        return super().count_of(check)

    # At the end

    def finish(self, *, complete: bool, exempt: Collection[str] = ()) -> None:
        """Run the final checks, as the base class describes."""
        self._digested.clear()  # a defect may have changed data without the offset
        super().finish(complete=complete, exempt=exempt)
        self.checks_made["takeover"] = self.loss_checker.copies.takeovers
        if complete:
            self._check_reads()

    def _check_reads(self) -> None:
        """Check that GET returns the same ledger as the server has in its memory."""
        for node in self._nodes.values():
            if node.state is not ProcessState.UP:
                continue
            for client in self._clients.values():
                value = node.engine.ks.dbs[0].data.get(client.ledger)
                if value is None:
                    continue
                before = bitmap(value)
                reply = node.ask_now("GET", client.ledger)
                if reply is None or (isinstance(reply, bytes) and reply != before):
                    self.fail("lost-write", f"{node.name} serves a stale ledger of {client.name}")


def comparable(parts: Parts) -> bool:
    """Return whether a server's replication ID and offset currently determine its data."""
    replication = parts.replication
    if parts.saver.loading is not None or replication.incoming_snapshot is not None:
        return False
    if parts.engine.role == "master":
        return replication.primary.backlog is not None
    return replication.has_history and parts.engine.config.replica_read_only


def _could_continue(replica: SimDataNode, primary: SimDataNode) -> bool:
    """Return whether a partial resynchronization could bring a replica up to date."""
    state = replica.parts.replication
    backlog = primary.parts.replication.primary.backlog
    if not state.has_history or state.divergence.is_detected or backlog is None:
        return False
    stream = primary.parts.replication.primary.history
    replid, offset = _Position.of(replica)
    if not backlog.first - 1 <= offset <= stream.offset:
        return False  # It needs bytes that have left the backlog, or is ahead of the primary.
    return replid == stream.replid or (replid == stream.replid2 and offset < stream.second_offset)
