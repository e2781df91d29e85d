"""The check ``restart``: a server loads all the writes that its persistence guarantees.

The ledgers of a process are recorded when it ends, and compared with those that the next process
loads. Only the latest writes may be missing: none after a shutdown that saved, and with an
append-only file only those that ``appendfsync`` had not yet made durable.
"""

from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.checks.common import CommonCheckers
from pyredis.lab.checks.losses import ledgers, seconds
from pyredis.lab.checks.write_sets import from_ledger, numbers
from pyredis.lab.nodes.server import SimDataNode
from pyredis.lab.world.world import US_PER_S
from pyredis.persistence.aof.manager import ON

if TYPE_CHECKING:
    from pyredis.lab.checks.checked_run import CheckedRun
    from pyredis.lab.checks.copies import Copies
    from pyredis.lab.world.storage import NodeDisk

_EVERYSEC_US: Final = 2 * US_PER_S
"""Writes of this period may be lost in a power cut with ``appendfsync everysec``."""


class _Exit(NamedTuple):
    """The state of a server when its process ended."""

    ledgers: dict[str, bytes]  # by client
    foreign_ledgers: set[str]  # the clients whose key is in a slot of another server
    disk: NodeDisk
    has_current_files: bool  # they do not date from before its last full sync
    is_aof_failing: bool
    sync_us: int  # A slow disk may be repaired while the server is down.
    stall_us: tuple[int, int]  # the beginning and the end of its last wait for a slow disk


class RestartCheck:
    """The record of each server's last exit, and the check of its next start."""

    def __init__(self, checkers: CommonCheckers, run: CheckedRun, copies: Copies) -> None:
        self._checkers = checkers
        self._clients = run.clients
        self._copies = copies
        self._exits: dict[str, _Exit] = {}  # by server
        self._copied: dict[str, int] = {}  # by server: the last incarnation that got a full sync

    def on_copy(self, node: SimDataNode) -> None:
        """Record that a replica has completed a full sync."""
        self._copied[node.name] = node.incarnation

    def on_end(self, node: SimDataNode) -> None:
        """Remember which client writes an exiting server has, to compare them after its restart."""
        aof = node.parts.aof
        # After a full sync the files are still those of the old data, until the next base file is
        # written. A restart before that brings the old data back, perhaps of another primary.
        has_current_files = (
            self._copied.get(node.name) != node.incarnation
            or (aof.state == ON and not aof.rewriting)
            or node.saved_all
        )
        hidden = self._copies.of[node.name].memory.hidden  # A start may trim these.
        self._exits[node.name] = _Exit(
            ledgers={
                name: bits for name, bits in ledgers(node.engine).items() if not hidden.get(name)
            },
            foreign_ledgers=self._foreign_ledgers(node),
            disk=node.disk,
            has_current_files=has_current_files,
            is_aof_failing=bool(aof.errors.message),
            sync_us=node.sync_us,
            stall_us=(node.slow_sync_start_us, node.slow_sync_end_us),
        )

    def ledger_at_exit(self, node: SimDataNode, client: str) -> bytes:
        """Return the client's ledger that a server had when its process last ended, or b""."""
        last_exit = self._exits.get(node.name)
        return b"" if last_exit is None else last_exit.ledgers.get(client, b"")

    def describe_exit(self, node: SimDataNode) -> str:
        """Describe a server's last exit, if any, and why its files may lack writes."""
        if node.name not in self._exits:
            return ""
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

    def check(self, node: SimDataNode) -> None:
        """Check that a server that has loaded its files has the writes that it had to keep."""
        last_exit = self._exits.get(node.name)
        if last_exit is None or not last_exit.has_current_files or self._is_erased(node):
            return
        self._checkers.checks_made["restart"] += 1
        loaded = ledgers(node.engine)
        # Only a power cut can make the slots of the new process differ from those of the last one.
        discarded = self._foreign_ledgers(node) if node.lost_power else last_exit.foreign_ledgers
        for client, ledger in last_exit.ledgers.items():
            if client in discarded:
                continue  # The files are not at fault. The check ``lost-write`` judges this loss.
            kept = from_ledger(loaded.get(client, b""))
            last_kept = kept.bit_length() - 1
            missing = list(numbers(from_ledger(ledger) & ~kept))
            if missing and last_kept > missing[0]:
                self._checkers.fail(
                    "restart",
                    f"{node.name} lost write {missing[0]} of {client} in a restart, but "
                    f"kept write {last_kept}",
                )
            if missing and node.saved_all:
                self._checkers.fail(
                    "restart",
                    f"{node.name} lost write {missing[0]} of {client}, although it saved its data "
                    "and shut down cleanly",
                )
            self._check_fsync_policy(node, client, missing)

    def _foreign_ledgers(self, node: SimDataNode) -> set[str]:
        """Return the clients whose key a start with the server's present slots would delete."""
        clients = self._clients.items()
        return {name for name, client in clients if node.discards_at_start(client.ledger.key)}

    def _is_erased(self, node: SimDataNode) -> bool:
        return self._exits[node.name].disk is not node.disk

    def _check_fsync_policy(self, node: SimDataNode, client: str, missing: list[int]) -> None:
        """Check that a restart with an append-only file lost no more than appendfsync allows."""
        durable_us = _durable_until_us(node, self._exits[node.name])
        if durable_us is None:
            return
        acknowledged = self._clients[client].ledger.acknowledged if client in self._clients else {}
        memory = self._copies.of[node.name].memory
        arrived_us = memory.arrived_us.get(client, {})
        last_batch_us = max(arrived_us.values(), default=None)
        for number in missing:
            reply = acknowledged.get(number)
            if reply is None:
                continue
            if reply.node == node.name:
                written_us = reply.time_us
            elif node.exited_unexpectedly and arrived_us[number] == last_batch_us:
                continue  # The batch that found the disk full ended the process.
            else:
                # The policy also covers writes that came by replication or by a move, once the
                # batch that brought them is over.
                written_us = arrived_us[number] + self._exits[node.name].sync_us + 1
            if written_us <= durable_us:
                self._checkers.fail(
                    "restart",
                    f"{node.name} lost write {number} of {client}, acknowledged "
                    f"{(node.ended_us - reply.time_us) / US_PER_S:.3f} s before it went down "
                    f"with appendfsync {node.engine.config.appendfsync}",
                )
                return


def _durable_until_us(node: SimDataNode, last_exit: _Exit) -> int | None:
    """Return up to when a server's writes had to survive its exit; None if none had to."""
    config = node.engine.config
    if not config.appendonly or (config.appendfsync == "no" and node.lost_power):
        return None
    if last_exit.is_aof_failing and config.appendfsync != "always":
        return None  # as in Redis, the write that finds the disk full is acknowledged
    limit_us = node.ended_us
    if config.appendfsync == "everysec" and node.lost_power:
        limit_us -= _EVERYSEC_US + last_exit.sync_us
        # A process begins no sync while it is paused, or waits for the sync of another file.
        stalls = (node.paused_us, node.resumed_us), last_exit.stall_us
        for start_us, end_us in sorted(stalls, reverse=True):
            if end_us > limit_us:
                limit_us -= end_us - start_us
    return limit_us
