"""Moves slots with CLUSTER MIGRATION: starts the target's task, follows it, and cancels it.

The two nodes do the work themselves, and the source serves the slots until the target has all of
their keys. So canceling is enough to undo a migration. It must begin on the target. If the source
gave up first, it would accept writes again while the target could still take the slots, and these
writes would be lost.
"""

import contextlib
import re
import sys
import time
from collections.abc import Iterable
from typing import Final, NamedTuple

from pyredis.base.printing import escaped
from pyredis.cluster.model.slots import describe, members, ranges
from pyredis.local.waiting import WaitTimeoutError, wait_until
from pyredis.protocol.client.blocking import Client, ClientError, ResponseError, Target
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.nodes import Line
from pyredis.tools.cluster.inspector import Inspector
from pyredis.tools.cluster.tasks import (
    Stuck,
    Task,
    lacks_command,
    query_tasks,
    stuck_tasks,
    unfinished_tasks,
)
from pyredis.tools.console import Progress, ToolError, reading_replies

_POLL_S: Final = 0.05
_MODULE_NAME: Final = re.compile(rb"^module:name=([^,]*)", re.MULTILINE)  # in INFO
_APPLYING_WRITES: Final = ("streaming-buffer", "wait-stream-eof")
_CANCEL_S: Final = 3.0  # how long each node may delay a cancellation


# Which way to move


class _Program(NamedTuple):
    """What decides whether one node understands all keys of another."""

    is_pyredis: bool
    version: tuple[int, ...]
    modules: frozenset[bytes]


def obstacle(source: Client, target: Client, replicas: Iterable[Client]) -> str:
    """Return why slots should not move atomically between two nodes, or "" if they should.

    A Redis target drops the keys that it does not understand, and still reports success. MIGRATE
    returns an error for them. One of the two nodes' ``replicas`` that lacks the command would keep
    the keys that leave. Raises TransportError.
    """
    try:
        for client in (source, target):
            query_tasks(client)  # This also fails for a user who may not run the command.
        sending = _program(source)
        receiving = _program(target)
    except ResponseError as error:
        if lacks_command(error):
            return f"{error.server} has no CLUSTER MIGRATION"
        return str(error).rstrip(".")
    if sending.is_pyredis != receiving.is_pyredis:
        return "the two nodes run different programs"
    if sending.version > receiving.version:
        return f"{target.target.name} runs an older version"
    if not sending.modules <= receiving.modules:
        return f"{target.target.name} lacks a module"
    if old := next(filter(_lacks_migration, replicas), None):
        return f"the replica {old.target.name} has no CLUSTER MIGRATION"
    return ""


def _lacks_migration(replica: Client) -> bool:
    """A replica that is loading or has just failed is no reason to move key by key."""
    try:
        query_tasks(replica)
    except ClientError as error:
        return isinstance(error, ResponseError) and lacks_command(error)
    return False


def _program(client: Client) -> _Program:
    reply = client.call("INFO", "server", "modules")
    with reading_replies(client.target.name):
        info = parse_info(reply)
        version = tuple(map(int, info["redis_version"].split(".")))
        modules = _MODULE_NAME.findall(reply)
    return _Program("pyredis_version" in info, version, frozenset(modules))


# Moving


def migrate(inspector: Inspector, source: Line, target: Line, slots: int, timeout_s: float) -> Task:
    """Move a bitmap of slots, and return the target's completed task.

    Raises ToolError if the task is canceled, stands still for ``timeout_s``, or still fails that
    long after its first failure. Raises ClientError if the target refuses the task or is lost.
    Whatever ends the wait, including Ctrl-C, cancels the task.
    """
    key_count = _count_keys(inspector.client(source), slots)
    client = inspector.client(target)
    bounds = [bound for first_and_last in ranges(slots) for bound in first_and_last]
    task_id = ""
    try:
        task_id = client.call("CLUSTER", "MIGRATION", "IMPORT", *bounds).decode()
        return _follow(client, task_id, key_count, timeout_s)
    except BaseException as error:
        is_refused = isinstance(error, ResponseError) and not task_id
        if not is_refused:
            print(cancel(inspector, target, slots, task_id), file=sys.stderr)
        raise


def _count_keys(source: Client, slots: int) -> int:
    counts = source.pipeline(("CLUSTER", "COUNTKEYSINSLOT", slot) for slot in members(slots))
    return sum(count for count in counts if isinstance(count, int))


def _arrived_keys(target: Client) -> int:
    """Return how many keys the target has imported: INFO counts them, and DBSIZE does not."""
    info, served = target.pipeline([("INFO", "keyspace"), ("DBSIZE",)])
    if not isinstance(info, bytes) or not isinstance(served, int):
        return 0  # The move works without this figure, which an ACL may deny.
    stored = parse_info(info).get("db0", "keys=0").split(",")[0].removeprefix("keys=")
    return max(0, int(stored) - served)


class Patience:
    """Decides when to give up on a task. An attempt that is receiving keys is never cut short."""

    def __init__(self, timeout_s: float, now_s: float) -> None:
        self._timeout_s = timeout_s
        self._state = ""
        self._failures = 0
        self._most_keys = 0  # in the current attempt
        self._advanced_s = now_s
        self._first_failure_s: float | None = None

    def why_exhausted(self, task: Task, keys: int, now_s: float) -> str:
        """Note a task's status and its number of keys. Return a reason to give up, or ""."""
        has_failed_again = task.failures > self._failures
        # Only the two nodes see whether the writes advance. If not, they fail the attempt.
        may_advance = keys > self._most_keys or task.state in _APPLYING_WRITES
        if has_failed_again or task.state != self._state or may_advance:
            self._advanced_s = now_s
        self._most_keys = 0 if has_failed_again else max(keys, self._most_keys)
        self._state = task.state
        self._failures = task.failures
        if has_failed_again:
            if self._first_failure_s is None:
                self._first_failure_s = now_s
            elif now_s - self._first_failure_s > self._timeout_s:
                return f"has failed {task.failures} times"
        if now_s - self._advanced_s > self._timeout_s:
            return f"has made no progress for {self._timeout_s:g} seconds in the state {task.state}"
        return ""


def _follow(target: Client, task_id: str, key_count: int, timeout_s: float) -> Task:
    """Show the progress and the errors of an import, and return its task when it has completed."""
    subject = f"The import on {target.target.name}"
    patience = Patience(timeout_s, time.monotonic())
    progress = Progress(key_count, is_in_bytes=False)
    reported_errors = {""}
    try:
        while True:
            found = query_tasks(target, task_id)
            if not found:
                raise ToolError(f"{subject} has ended, and the node no longer knows its result.")
            task = found[0]
            if task.state == "completed":
                return task
            if task.state == "canceled":
                raise ToolError(f"{subject} was canceled: {task.last_error}")
            keys = _arrived_keys(target)
            if reason := patience.why_exhausted(task, keys, time.monotonic()):
                last_error = f" Its last error: {task.last_error}" if task.last_error else ""
                raise ToolError(f"{subject} {reason}.{last_error}")
            if task.last_error not in reported_errors:
                reported_errors.add(task.last_error)
                progress.clear()
                print(escaped(f"{subject} starts again after: {task.last_error}"), file=sys.stderr)
            progress.show(min(keys, key_count), keys, task.state)
            time.sleep(_POLL_S)
    finally:
        progress.clear()


def warn_of_lost_writes(source: Client, task_id: str) -> None:
    """Print a warning if the source had given up on a task that the target has completed."""
    with contextlib.suppress(ClientError):  # After its last slot, it loads its new primary's data.
        for task in query_tasks(source, task_id):
            if task.state in ("failed", "canceled"):
                text = (
                    f"Warning: {source.target.name} had given up before the target took the slots. "
                    f"Writes that it accepted for them in between are lost: {task.last_error}"
                )
                print(escaped(text), file=sys.stderr)


# Canceling


def cancel(inspector: Inspector, target: Line, slots: int, task_id: str) -> str:
    """Cancel the migration of a bitmap of slots on both nodes, and describe the result.

    ``task_id`` is "" if the reply to IMPORT has not arrived. New connections are used, since an
    interruption may have left a reply on the existing ones.
    """
    subject = f"The migration of slots {describe(slots)}"
    try:
        task = _cancel_import(inspector.client(target).target, slots, task_id)
    except ClientError:
        task = None
    if task and task.state == "completed":
        return f"{subject} has completed."
    # A failover may have changed the source, which only the target's task knows.
    others = [view.myself for view in inspector.views if view.myself.id != target.id]
    source_id = task.source_id if task else ""
    sources = [node for node in others if node.slots & slots or node.id == source_id]
    missed = []
    for node in sources:
        address = inspector.client(node).target
        if not _cancel_export(address, slots, has_target_stopped=task is not None):
            missed.append(node.address)
    if task is None:
        return (
            f"{subject} is interrupted, and {target.address} does not confirm its end. See "
            "pyredis cluster check, and use its new primary if there has been a failover."
        )
    if missed:
        return (
            f"{subject} is canceled, but {', '.join(missed)} has not answered. When it does, run "
            "pyredis cluster check --repair."
        )
    return f"{subject} is canceled. They stay with their owner."


def _cancel_import(target: Target, slots: int, task_id: str) -> Task | None:
    """Cancel the target's task, and return it as it has ended. Return None if it is unknown."""
    with Client(target, _CANCEL_S) as client:
        if not task_id:
            ids = [task.id for task in unfinished_tasks(client) if task.slots == slots]
            if not ids:
                return None
            task_id = ids[0]
        client.call("CLUSTER", "MIGRATION", "CANCEL", "ID", task_id)
        return next(iter(query_tasks(client, task_id)), None)


def _cancel_export(source: Target, slots: int, *, has_target_stopped: bool) -> bool:
    """Cancel the source's task for these slots if that is safe. Return whether none is left."""

    def is_gone() -> bool:
        tasks = [task for task in unfinished_tasks(client) if task.slots == slots]
        for task in tasks:
            if not has_target_stopped and task.state != "failed":
                return False
            client.call("CLUSTER", "MIGRATION", "CANCEL", "ID", task.id)
        return True

    try:
        with Client(source, _CANCEL_S) as client:
            wait_until(is_gone, _CANCEL_S, poll_s=_POLL_S)
    except ClientError, WaitTimeoutError:
        return False
    return True


def busy_primaries(inspector: Inspector) -> list[Line]:
    """Return the primaries that have an unfinished task. Raises ClientError."""
    busy = []
    for view in inspector.primaries():
        try:
            if unfinished_tasks(inspector.client(view.myself)):
                busy.append(view.myself)
        except ResponseError as error:
            # Such a user can still move keys. A node refuses SETSLOT for the slots of a task.
            if not error.reply.startswith("NOPERM"):
                raise
    return busy


def find_stuck(inspector: Inspector) -> list[tuple[Line, Stuck]]:
    """Return the stuck tasks with their nodes, those of targets first. Raises ClientError."""
    nodes = busy_primaries(inspector)
    found = [(node, stuck) for node in nodes for stuck in stuck_tasks(inspector.client(node))]
    return sorted(found, key=lambda pair: not pair[1].task.is_import)


def cancel_stuck(inspector: Inspector, found: Iterable[tuple[Line, Stuck]]) -> None:
    """Cancel the result of ``find_stuck``, and print the outcome for each migration."""
    handled = set()
    for node, (task, _) in found:
        if task.id in handled:
            continue
        handled.add(task.id)
        if task.is_import:
            print(cancel(inspector, node, task.slots, task.id))
        elif _cancel_export(inspector.client(node).target, task.slots, has_target_stopped=False):
            print(f"The failed task on {node.address} is canceled.")
        else:
            print(f"The task on {node.address} is not canceled: it runs again, or does not answer.")
