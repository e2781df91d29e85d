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

from collections.abc import Callable, Collection
from functools import partial
from typing import TYPE_CHECKING, Final

from pyredis.lab.checks.common import CommonCheckers
from pyredis.lab.checks.fingerprint import fingerprint
from pyredis.lab.checks.loss_checker import Findings, LossChecker
from pyredis.lab.checks.losses import bitmap, ledgers, seconds
from pyredis.lab.checks.outcome import Violation
from pyredis.lab.clients.client import ReplyPosition, SimClient, missing_writes, writer_of
from pyredis.lab.nodes.node import ProcessState, SimNode
from pyredis.lab.nodes.server import SimDataNode
from pyredis.lab.world.network import Endpoint
from pyredis.lab.world.world import US_PER_S
from pyredis.persistence.aof.manager import ON
from pyredis.replication.attached_replica import Phase

if TYPE_CHECKING:
    from pyredis.lab.checks.failover_model import FailoverModel
    from pyredis.node.node import DataNode as Parts

EVERYSEC_US: Final = 2 * US_PER_S
"""Writes of this period may be lost with ``appendfsync everysec``: in a power cut, or, if the
server delays writes to the file because a sync is slow, when the process ends."""
_STREAM_ERROR: Final = "This replica is sending an error to its master"


class Checkers(CommonCheckers):
    """The checker of all invariants in one simulated run with asynchronous replication."""

    def __init__(self, failover_model: FailoverModel, report: Callable[[Violation], None]) -> None:
        super().__init__(failover_model.run, report)
        self.loss_checker = LossChecker(failover_model, partial(self.fail, "lost-write"))
        self._failover_model = failover_model
        self._digests: dict[tuple[str, int], tuple[str, str]] = {}
        self._last_digest: dict[str, tuple[str, int]] = {}
        self._streams: dict[str, tuple[int, bytearray]] = {}
        self._streamed: dict[str, tuple[str, int]] = {}
        self._before: dict[str, dict[str, bytes]] = {}  # ledgers at the last exit
        self._disks: dict[str, object] = {}  # the disk at the last exit
        self._failing: dict[str, bool] = {}  # AOF writes were failing at the last exit
        self._delayed: dict[str, bool] = {}  # the AOF buffer was not empty at the last exit
        self._copied: dict[str, int] = {}  # the boot number of the last full sync
        self._on_disk: dict[str, bool] = {}  # the files matched the data at the last exit
        self._full_syncs: dict[str, int] = {}
        self._full_syncs_checked: dict[tuple[str, int, int], None] = {}  # node, boot, session
        self.ever_on = self.loss_checker.copies.ever_on
        for node in self._nodes.values():
            node.on_history = self.on_history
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
            "redis.set_repl" in step.words[4] and f"'{command}'" in step.words[4].upper()
            for step in self._run.scenario.steps
            if step.words[3:4] == ("EVAL",) and step.words[4:] and step.time_us <= self._now_us()
        ):
            self.fail("defect", text)

    def on_command(self, node: SimNode, argv: list[bytes]) -> None:
        """Record an operator's command that a server is about to execute."""
        self.loss_checker.copies.on_command(node, argv)

    def on_history(self, node: SimDataNode) -> None:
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
        history, backlog = primary.history, primary.backlog
        for session, downstream in primary.replicas.items():
            if type(session.wire) is not Endpoint or not session.wire.peer.open:
                continue  # the replica has closed this connection since then
            replica = self._nodes.get(session.wire.peer.host.name)
            if downstream.phase not in (Phase.WAIT_START, Phase.WAIT_END) or replica is None:
                continue
            case = node.name, node.incarnation, session.id
            if case in self._full_syncs_checked or replica.state is ProcessState.DOWN:
                continue
            self._full_syncs_checked[case] = None
            self.checks_made["full-sync"] += 1
            state = replica.parts.replication
            offset = state.history.offset
            if not state.has_history or state.divergence.is_detected or backlog is None:
                continue
            if not backlog.first - 1 <= offset <= history.offset:
                continue  # it needs bytes that have left the backlog, or is ahead of the primary
            if state.history.replid == history.replid or (
                state.history.replid == history.replid2 and offset < history.second_offset
            ):
                self.fail(
                    "full-sync",
                    f"{node.name} gives {replica.name} a full sync, although it is at "
                    f"{state.history.replid[:8]}:{offset} and the rest is in the backlog",
                )

    def on_end(self, node: SimDataNode) -> None:
        """Remember which client writes an exiting server has, to compare them after its restart."""
        self.loss_checker.copies.on_end(node)
        self._before[node.name] = ledgers(node.engine)
        self._disks[node.name] = node.disk
        aof = node.parts.aof
        self._delayed[node.name] = aof.feed.buffered_bytes > 0
        self._failing[node.name] = bool(aof.feed.error)
        # After a full sync the files are still those of the old data, until the next base file is
        # written. A restart before that brings the old data back, perhaps of another history.
        self._on_disk[node.name] = (
            self._copied.get(node.name) != node.incarnation
            or (aof.state == ON and not aof.rewriting)
            or node.saved_all
        )
        self._last_digest.pop(node.name, None)
        self._streamed.pop(node.name, None)
        self._full_syncs.pop(node.name, None)

    def on_ready(self, node: SimDataNode) -> None:
        """Check that a server that has loaded its files has the writes that it had to keep."""
        self.checks_made["defect"] += 1
        before = self._before.get(node.name)
        self.loss_checker.copies.on_ready(
            node, "" if before is None else self._describe_restart(node)
        )
        if before is None or not self._on_disk[node.name] or self._is_erased(node):
            return
        self.checks_made["restart"] += 1
        after = ledgers(node.engine)
        power = node.lost_power
        for client, held in before.items():
            now = after.get(client, b"")
            missing = missing_writes(now, _numbers(held))
            if missing and _numbers(now)[-1:] > missing[:1]:
                self.fail(
                    "restart",
                    f"{node.name} lost write {missing[0]} of {client} in a restart, but "
                    f"kept write {_numbers(now)[-1]}",
                )
            if missing and node.saved_all:
                self.fail(
                    "restart",
                    f"{node.name} lost write {missing[0]} of {client}, although it saved its data "
                    "and shut down cleanly",
                )
            self._check_fsync_policy(node, client, missing, power)

    def _is_erased(self, node: SimDataNode) -> bool:
        return self._disks[node.name] is not node.disk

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

    def _check_fsync_policy(
        self, node: SimDataNode, client: str, missing: list[int], power: bool
    ) -> None:
        """Check that a restart with an append-only file lost no more than appendfsync allows."""
        config = node.engine.config
        if not config.appendonly or (config.appendfsync == "no" and power):
            return
        if self._failing[node.name] and config.appendfsync != "always":
            return  # as in Redis, the write that finds the disk full is acknowledged
        limit_us = node.ended_us
        if config.appendfsync == "everysec" and (power or self._delayed[node.name]):
            limit_us -= EVERYSEC_US + node.sync_us
            if node.resumed_us > limit_us:  # a paused process cannot sync
                limit_us -= node.resumed_us - node.paused_us
        acknowledged = self._clients[client].acknowledged if client in self._clients else {}
        arrived_us = self.loss_checker.copies.of[node.name].arrived_us.get(client, {})
        for number in missing:
            mark = acknowledged.get(number)
            if mark is None:
                continue
            # The policy also covers writes that came by replication or by a move, once the batch
            # that brought them is over.
            is_own = mark.node == node.name
            is_last = not is_own and arrived_us[number] == max(arrived_us.values())
            if is_last and node.exited_unexpectedly:
                continue  # the batch that found the disk full ended the process
            if (mark.time_us if is_own else arrived_us[number] + node.sync_us + 1) <= limit_us:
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
        history = node.parts.replication.history
        return ReplyPosition(node.name, self._now_us(), history.replid, history.offset)

    def on_wait(self, client: SimClient, node: str, number: int, count: int) -> None:
        """Check a WAIT reply, which claims that ``count`` replicas have the client's last write.

        A replica that has lost the write in a power cut still counts, as long as the primary cannot
        know that.
        """
        key = client.ledger
        self.checks_made["wait"] += count > 0  # a count of 0 cannot be too high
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
        held = self._before.get(node.name, {}).get(writer_of(key), b"")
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
        alike: dict[tuple[str, int], list[SimDataNode]] = {}
        for node in self._nodes.values():
            if node.state is ProcessState.UP and comparable(node.parts):
                history = node.parts.replication.history
                alike.setdefault((history.replid, history.offset), []).append(node)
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
        history = node.parts.replication.history
        position = history.replid, history.offset
        if self._last_digest.get(node.name) == position:
            return 0
        self._last_digest[node.name] = position
        digest = fingerprint(node.engine.ks.dbs)
        known = self._digests.setdefault(position, (digest, node.name))
        if known[1] != node.name:
            self.checks_made["equal-data"] += 1
        if known[0] != digest:
            self.fail(
                "equal-data",
                f"{node.name} and {known[1]} were both at {position[0][:8]}:{position[1]} and held "
                f"different data ({digest[:12]} and {known[0][:12]})",
            )
        return sum(len(db.data) for db in node.engine.ks.dbs)

    def _check_stream(self, node: SimDataNode) -> None:
        replication = node.parts.replication
        history, backlog = replication.history, replication.primary.backlog
        if backlog is None:
            return
        done = self._streamed.get(node.name)
        first = backlog.first
        if done is not None and done[0] == history.replid:
            first = max(first, done[1])
        self._streamed[node.name] = history.replid, history.offset + 1
        data = backlog.since(first)
        shared = max(0, min(len(data), history.second_offset - first))
        self._compare_stream(node, history.replid2, first, data[:shared])
        self._compare_stream(node, history.replid, first + shared, data[shared:])

    def _compare_stream(self, node: SimDataNode, replid: str, first: int, data: bytes) -> None:
        """Compare a piece of a replication stream with the recorded bytes, and record new bytes."""
        if not data:
            return
        if replid not in self._streams:
            self._streams[replid] = first, bytearray(data)
            return
        start, known = self._streams[replid]
        if first < start:
            data, first = data[start - first :], start
        at = first - start
        if at > len(known):
            self._streams[replid] = first, bytearray(data)  # a gap: forget what was before it
            return
        common = min(len(known) - at, len(data))
        self.checks_made["same-stream"] += common > 0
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
        copies = self.loss_checker.copies.of.values()
        primaries = (copy.node for copy in copies if copy.is_ready and copy.is_primary)
        return any(self._failover_model.serves(node, client) for node in primaries)

    def count_of(self, check: str) -> int:
        """Return how often a check has had something to compare."""
        self.checks_made["takeover"] = self.loss_checker.copies.takeovers
        return super().count_of(check)

    # At the end

    def finish(self, complete: bool, exempt: Collection[str] = ()) -> None:
        """Run the final checks, as the base class describes."""
        self._last_digest.clear()  # a defect may have changed data without the offset
        super().finish(complete, exempt)
        self.checks_made["takeover"] = self.loss_checker.copies.takeovers
        if complete:
            self._check_reads()

    def _check_reads(self) -> None:
        """Check that GET returns the same record of a client's writes as the server's
        memory holds.
        """
        for node in self._nodes.values():
            for client in self._clients.values() if node.state is ProcessState.UP else ():
                value = node.engine.ks.dbs[0].data.get(client.ledger)
                if value is None:
                    continue
                before, reply = bitmap(value), node.ask_now("GET", client.ledger)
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


def _numbers(bitmap: bytes) -> list[int]:
    return [
        8 * at + bit for at, byte in enumerate(bitmap) for bit in range(8) if byte & 0x80 >> bit
    ]
