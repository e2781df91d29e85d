"""The commands with which Sentinel reconfigures data nodes: SLAVEOF, FAILOVER, CLIENT PAUSE.

A role change is one MULTI/EXEC transaction, as in Redis' ``sentinelSendSlaveOf``: SLAVEOF, then
CONFIG REWRITE so that the role survives a restart, then CLIENT KILL so that clients ask Sentinel
for the primary again. A reply can be lost, so the result is read from the INFO that is requested
right afterwards. An error reply is kept in ``Node.command_error``.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from pyredis.protocol.client.replies import Failure
from pyredis.sentinel.model.events import ReconfigurationReason, ReconfigurationSent
from pyredis.sentinel.rules.replication_history import is_own_replica

if TYPE_CHECKING:
    from pyredis.sentinel.model.group import Group
    from pyredis.sentinel.model.instances import Node
    from pyredis.sentinel.model.links import OnReply

OnDone = Callable[[], None]
"""Called when a server has replied to a command. Not called if the connection is lost first."""


def point_at_primary(group: Group, now_ms: int, node: Node, reason: ReconfigurationReason) -> None:
    """Make a connected server a replica of the primary, and lift our pause of its writes."""
    # SLAVEOF would erase an unrelated server, or make the primary replicate from itself.
    if not node.link.is_open or not is_own_replica(group, node):
        return
    primary = group.as_member(group.primary)
    _change_role(node, ("SLAVEOF", primary.host, str(primary.port)))
    if node.writes_paused:
        resume_writes(node)
    node.expect_change(now_ms)
    server = group.as_member(node)
    group.emit(ReconfigurationSent(group.name, server, primary, group.config_epoch, reason))
    group.schedule_rules()


def promote(now_ms: int, node: Node, on_done: OnDone) -> None:
    """Make a server a primary with SLAVEOF NO ONE. Call ``on_done`` when it has replied."""
    _change_role(node, ("SLAVEOF", "NO", "ONE"), on_done)
    node.expect_change(now_ms)


def pause_writes(primary: Node, limit_ms: int, on_info: OnReply) -> None:
    """Pause writes on the primary, so that its replicas can catch up.

    The pause lasts until ``resume_writes``, or ``limit_ms`` at most. ``on_info`` receives the reply
    to an INFO replication that follows the pause, and so has the final offset.
    """
    primary.link.request("CLIENT", "PAUSE", str(limit_ms), "WRITE")
    primary.link.request("INFO", "replication", on_reply=on_info)
    primary.writes_paused = True


def resume_writes(node: Node) -> None:
    """Lift a pause of writes with CLIENT UNPAUSE."""
    node.link.request("CLIENT", "UNPAUSE")
    node.writes_paused = False


def start_handover(primary: Node, target: Node, timeout_ms: int, on_done: OnDone) -> None:
    """Ask a primary to hand its role over to ``target`` with FAILOVER TO.

    Writes are paused from now until ``finish_handover``, beyond the end of the handover.
    Otherwise the waiting writes would run on what is by then a replica, and fail with READONLY.
    """
    host, port = primary.address_of(target)
    _transaction(
        primary,
        ("CLIENT", "PAUSE", str(timeout_ms + _MARGIN_MS), "WRITE"),
        ("FAILOVER", "TO", host, str(port), "TIMEOUT", str(timeout_ms)),
        on_done=on_done,
    )
    primary.writes_paused = True


def finish_handover(node: Node) -> None:
    """Finish a ``start_handover``: disconnect the old primary's clients, and lift the pause.

    The clients then ask Sentinel for the new primary. CONFIG REWRITE comes afterwards, so that they
    do not wait for the disk.
    """
    _transaction(node, *_DISCONNECT, on_done=lambda: rewrite_config(node))
    resume_writes(node)


def rewrite_config(node: Node) -> None:
    """Send CONFIG REWRITE, so that the server's role survives a restart."""
    node.link.request("CONFIG", "REWRITE")


def abort_handover(primary: Node, on_reply: OnReply | None = None) -> None:
    """Send FAILOVER ABORT to a primary. Writes stay paused until ``resume_writes``."""
    primary.link.request("FAILOVER", "ABORT", on_reply=on_reply)


_MARGIN_MS: Final = 1000  # how long the pause of writes outlasts the timeout of a handover
_ERROR_MAX: Final = 400  # characters
_DISCONNECT: Final = (
    ("CLIENT", "KILL", "TYPE", "normal"),
    ("CLIENT", "KILL", "TYPE", "pubsub"),
)
_TAIL: Final = (("CONFIG", "REWRITE"), *_DISCONNECT)


def _change_role(node: Node, command: tuple[str, ...], on_done: OnDone | None = None) -> None:
    # Differs from Redis: a server rejects SLAVEOF during a FAILOVER, which may never end. The abort
    # is part of the transaction, so that no paused write runs before the role has changed.
    abort = [("FAILOVER", "ABORT")] if node.report.is_failing_over else []
    _transaction(node, *abort, command, *_TAIL, on_done=on_done)


def _transaction(node: Node, *commands: tuple[str, ...], on_done: OnDone | None = None) -> None:
    """Send the commands in MULTI and EXEC, and record the errors that prevent the role change."""
    errors: list[str] = []

    def queued(now_ms: int, reply: Any) -> None:
        if isinstance(reply, Failure):
            errors.append(str(reply))

    def executed(now_ms: int, reply: Any) -> None:
        queued(now_ms, reply)  # EXECABORT; the reply to the rejected command has named the cause
        for command, result in zip(commands, reply if type(reply) is list else (), strict=False):
            if command[0] == "SLAVEOF" or command[:2] == ("FAILOVER", "TO"):
                queued(now_ms, result)
        node.command_error = " / ".join(dict.fromkeys(errors[:1] + errors[-1:]))[:_ERROR_MAX]
        if on_done is not None:
            on_done()

    node.command_error = ""
    for command in (("MULTI",), *commands):
        node.link.request(*command, on_reply=queued)
    node.link.request("EXEC", on_reply=executed)
