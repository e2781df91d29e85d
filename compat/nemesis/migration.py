"""An atomic slot migration, and what an observer can see of its handoff.

Redis can lose replicated data in two ways when a slot changes hands. ``Handoff`` says whether the
precondition of either was observed. Any other loss in an atomic migration is a defect.
"""

import contextlib
import threading
import time
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from compat.nemesis.deployment import Handoff, Server, eventually
from pyredis.protocol.client.blocking import ClientError
from pyredis.tools.cluster.tasks import Task, query_tasks

_POLL_S = 0.05
_PATIENCE_S = 20  # for the migration to end, once the faults are over


class _Position(NamedTuple):
    """How far a server is in a replication history."""

    replid: str
    offset: int


class Migration:
    """The migration of one slot. A thread follows it, since a restart erases a node's tasks."""

    def __init__(self, servers: Sequence[Server], target: Server, slot: int, tag: str) -> None:
        """Start the migration. Raises ClientError if the target refuses."""
        self._servers = servers
        self._target = target
        self._tag = tag
        self._began_s = time.monotonic()
        self._id = target.ask("CLUSTER", "MIGRATION", "IMPORT", slot, slot).decode()
        self.has_target_claimed = False
        self._has_source_agreed = False
        self._position_after_claim: _Position | None = None
        self._is_replicated = False
        self._stop = threading.Event()
        self._observer = threading.Thread(target=self._observe, daemon=True)
        self._observer.start()

    def _tasks(self) -> Iterator[tuple[Server, Task]]:
        """Yield this migration's tasks on the servers that answer."""
        for server in self._servers:
            with contextlib.suppress(ClientError):
                if server.can_answer:
                    with server.connect(5) as client:
                        yield from ((server, task) for task in query_tasks(client, self._id))

    def _observe(self) -> None:
        while not self._stop.wait(_POLL_S):
            self._look()
            if self._has_source_agreed and self._is_replicated:
                return

    def _look(self) -> None:
        for _, task in self._tasks():
            if task.state == "completed":
                self.has_target_claimed = True
                self._has_source_agreed |= not task.is_import
        if self.has_target_claimed and not self._is_replicated:
            self._position_after_claim = self._position_after_claim or _position(self._target)
            self._is_replicated = self._has_replica_caught_up()

    def _has_replica_caught_up(self) -> bool:
        needed = self._position_after_claim
        if needed is None:
            return False
        others = (_position(each, "slave") for each in self._servers if each is not self._target)
        return any(
            each and each.replid == needed.replid and each.offset >= needed.offset
            for each in others
        )

    def finish(self, notes: list[str]) -> Handoff:
        """Wait for the end, and cancel what is left, as an operator would. Describe the handoff."""

        def running() -> str:
            imports = (task for _, task in self._tasks() if task.is_import and not task.has_ended)
            return next((f"{task.state}: {task.last_error}" for task in imports), "")

        if reason := eventually(running, _PATIENCE_S):
            notes.append(f"atomic-reshard: canceled in the state {reason}")
            with contextlib.suppress(ClientError):
                self._target.ask("CLUSTER", "MIGRATION", "CANCEL", "ID", self._id)
        eventually(self._cancel_failed_exports, _PATIENCE_S)
        self._stop.set()
        self._observer.join()
        self._look()
        if self.has_target_claimed:  # Without a failover, the replica only needs a moment more.
            eventually(self._why_unreplicated, 5)
        return Handoff(
            self._tag,
            self._began_s,
            is_late=self.has_target_claimed and not self._has_source_agreed,
            is_unreplicated=self.has_target_claimed and not self._is_replicated,
        )

    def _why_unreplicated(self) -> str:
        self._look()
        return "" if self._is_replicated else "the target's replica is behind"

    def _cancel_failed_exports(self) -> str:
        """Return the state of an export that still runs. To cancel it could lose writes."""
        running = ""
        for server, task in list(self._tasks()):
            if task.state == "failed":
                server.ask("CLUSTER", "MIGRATION", "CANCEL", "ID", self._id)
            elif not task.has_ended:
                running = task.state
        return running


def _position(server: Server, role: str = "master") -> _Position | None:
    """Return the position of a server if it answers, and has this role."""
    with contextlib.suppress(ClientError):
        if server.can_answer:
            with server.connect(5) as client:
                info = client.info("replication")
            if info["role"] == role and info.get("master_link_status", "up") == "up":
                return _Position(info["master_replid"], int(info["master_repl_offset"]))
    return None
