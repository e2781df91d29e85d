"""Why a replica gets a full sync, and why it gets no sync at all.

A primary does not tell its replica why it refuses a partial resync, so the messages of a run do not
have the reason. And students change the rule, so the lab must not apply it a second time. This
module observes what each process has decided:

    a full sync         the ``Refusal`` that ``why_no_partial_resync`` has returned
    a failed attempt    the reason in the ``Failed`` output of the replica's state machine
    a dropped replica   the warning with which the primary has closed the connection

The facts in parentheses after a reason are measurements, so they hold even if the rule is wrong.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from pyredis.lab.run.narrator import ID_DIGITS
from pyredis.lab.world.network import CLOSED, RESET, TIMED_OUT, Endpoint
from pyredis.replication.history import NO_REPLID
from pyredis.replication.outcomes import Failed, SnapshotStart
from pyredis.replication.replica import State as Link

if TYPE_CHECKING:
    from pyredis.engine.sessions.session import Session
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.story.event_log import SimEventLog

_UNUSABLE_SNAPSHOT: Final = "the snapshot could not be used"  # Only the log has the details.
_NOT_READY: Final = ("NOMASTERLINK", "LOADING")  # the errors after which a replica tries again
_DROPS: Final = {
    "output buffer limits": "its output exceeded client-output-buffer-limit",
    "Disconnecting timedout replica": "it was silent for longer than repl-timeout",
    "SYNC failed": "the snapshot failed",
    "diskless transfer failed": "the snapshot failed",
    "Read error sending DB": "the snapshot could not be read",
}
"""Why a primary disconnects a replica, by a part of the warning that it logs."""


@dataclass
class _Psync:
    """A replica's request, and what has become of it."""

    replica: str
    replid: str
    offset: str
    handicap: str  # what kept the replica from asking for its next byte; "" if nothing did
    reason: str = ""  # why the primary has refused a partial resync
    error: str = ""  # the primary's reply, if that was an error


@dataclass
class _Process:
    """What is known about one process of a data node."""

    incarnation: int
    primary: tuple[str, int] | None = None  # at the end of the last batch
    was_link_up: bool = False  # likewise
    link_error: str = ""
    psync: _Psync | None = None  # the last one that it has sent
    last_event: str = ""  # the text of its last failed attempt, unless a step or a sync followed


class SyncRecorder:
    """An observer of the data nodes' replication. It adds events of the type "link"."""

    def __init__(self, event_log: SimEventLog, nodes: Collection[SimDataNode]) -> None:
        self._event_log = event_log
        self._nodes = {node.name: node for node in nodes}
        self._processes: dict[str, _Process] = {}  # by node
        self._requests: dict[str, _Psync] = {}  # by connection

    def on_step(self) -> None:
        """Note a step of the scenario, after which a repeated failure is a major event again."""
        for process in self._processes.values():
            process.last_event = ""

    def on_batch(self, name: str) -> dict[str, str]:
        """Note the end of a server's batch. Return the key ``link_error``, if its state has one."""
        node = self._nodes.get(name)
        if node is None:
            return {}
        process = self._processes.get(name)
        if process is None or process.incarnation != node.incarnation:
            process = self._processes[name] = _Process(node.incarnation)
            self._observe(node)
        replication = node.parts.replication
        if replication.link_up or replication.address != process.primary:
            process.link_error = process.last_event = ""
        process.primary = replication.address
        process.was_link_up = replication.link_up
        return {"link_error": process.link_error}

    def _observe(self, node: SimDataNode) -> None:
        """Wrap the functions of a new process that know the reasons, without changing them."""
        replication = node.parts.replication
        vars(replication.history)["why_no_partial_resync"] = partial(self._apply_rule, node)
        handlers = replication.handlers
        handlers[Failed] = partial(self._on_failed, node, handlers[Failed])
        handlers[SnapshotStart] = partial(self._on_snapshot, node, handlers[SnapshotStart])
        node.engine.on_disconnect.append(partial(self._on_disconnect, node))

    # Full syncs

    def on_psync(self, connection: str, replica: str, replid: str, offset: str) -> None:
        """Note that a host has sent PSYNC with these arguments."""
        if replica in self._processes:
            request = _Psync(replica, replid, offset, _handicap(self._nodes[replica]))
            self._requests[connection] = self._processes[replica].psync = request

    def on_psync_error(self, connection: str, error: str) -> None:
        """Note that the reply to a connection's PSYNC is an error."""
        if request := self._requests.pop(connection, None):
            request.error = error

    def take_reason(self, connection: str) -> str:
        """Return why a connection's PSYNC was refused a partial resync; "" if no rule did that."""
        request = self._requests.pop(connection, None)
        return request.reason if request else ""

    def _apply_rule(self, node: SimDataNode, *args: Any, **kwargs: Any) -> object:
        """Call ``why_no_partial_resync`` for the server, and keep its result."""
        history = node.parts.replication.history
        refusal = type(history).why_no_partial_resync(history, *args, **kwargs)
        session = node.engine.running
        endpoint = None if session is None else session.connection
        if isinstance(endpoint, Endpoint) and (request := self._requests.get(endpoint.name)):
            request.reason = _describe_refusal(refusal, request, node) if refusal else ""
        return refusal

    def _on_snapshot(
        self, node: SimDataNode, handle: Callable[[SnapshotStart], None], start: SnapshotStart
    ) -> None:
        """Record a full sync that has no FULLRESYNC, because the replica has resorted to SYNC."""
        request = self._processes[node.name].psync
        if request is not None and request.error:
            text = f"{node.name} got a full sync from {self._primary_of(node)} with SYNC"
            text += f", since PSYNC was refused: {request.error}"
            self._event_log.add("link", node.name, text, major=True)
        handle(start)

    # Failures

    def _on_failed(
        self, node: SimDataNode, handle: Callable[[Failed], None], failure: Failed
    ) -> None:
        # In any other state, the replica has been promoted or given another primary.
        if node.parts.replication.replica.state is Link.CONNECT:
            self._record_failure(node, failure.reason)
        handle(failure)

    def _record_failure(self, node: SimDataNode, reason: str) -> None:
        process = self._processes[node.name]
        if reason == _UNUSABLE_SNAPSHOT and (warning := _current_warning(node)):
            reason += f" ({warning})"
        code, _, why = (process.psync.error if process.psync else "").partition(" ")
        if code in _NOT_READY:  # The replica's own words are those of its log.
            reason = f"the primary was not ready ({why})"
            process.psync = None
        process.link_error = self._event_log.named(_first_sentence(reason))
        # A link that breaks, or a primary that cannot be reached, is the plain effect of a step.
        has_connected = node.parts.replication.replica.address is not None
        has_broken = process.was_link_up or reason in (CLOSED, RESET, TIMED_OUT)
        if has_connected and not has_broken:
            text = f"{node.name} could not sync with {self._primary_of(node)}: {process.link_error}"
            self._event_log.add("link", node.name, text, major=text != process.last_event)
            process.last_event = text

    def _on_disconnect(self, node: SimDataNode, session: Session) -> None:
        """Record why a primary has closed the connection of a replica, which is not told why."""
        if session.replica is None or not session.closing:
            return
        replica = self._event_log.named(node.parts.replication.primary.replica_state(session).name)
        warning = _current_warning(node)
        for part, reason in _DROPS.items():
            if part in warning:
                text = f"{node.name} disconnected its replica {replica}: {reason}"
                self._event_log.add("link", node.name, text, major=True)

    def _primary_of(self, node: SimDataNode) -> str:
        return self._event_log.host(node.parts.replication.replica.host)


def _handicap(node: SimDataNode) -> str:
    """Return what keeps a replica from resuming its primary's stream, or ""."""
    replication = node.parts.replication
    config = node.engine.config
    if replication.local_writes.exist() and config.replica_read_only:
        return f"{node.name} has writes that are not from its primary"
    if replication.divergence.is_detected:
        return f"a command of the primary has failed on {node.name}"
    if replication.has_history:
        return ""
    if replication.was_in_sync or node.incarnation == 1:
        return f"{node.name} has no stream to resume"
    if config.appendonly:
        return f"{node.name} has restarted, and an AOF does not restore the replication ID"
    return f"{node.name} has restarted without a saved replication ID"


def _describe_refusal(refusal: object, request: _Psync, primary: SimDataNode) -> str:
    """Return a ``Refusal`` in words, with the values that the rule has compared."""
    code = getattr(refusal, "name", str(refusal))  # A changed rule can return anything.
    history = primary.parts.replication.history
    sent_id = f"{request.replica} sent the ID {request.replid[:ID_DIGITS]}"
    wanted = f"{request.replica} asked for offset {request.offset}"
    match code:
        case "FULL_SYNC_REQUESTED":
            facts = [] if request.handicap else [sent_id]
        case "UNKNOWN_REPLID":
            ids = [each for each in (history.replid, history.replid2) if each != NO_REPLID]
            known = " and ".join(each[:ID_DIGITS] for each in ids)
            facts = [sent_id, f"{primary.name} knows {known}"]
        case "PAST_THE_FORK":
            facts = [wanted, f"the streams fork at {history.second_offset}"]
        case _:
            facts = [wanted, _describe_backlog(primary)]
    if request.handicap:
        facts.append(request.handicap)
    words = code.lower().replace("_", " ").replace("replid", "replication ID")
    return f"{words} ({'; '.join(facts)})"


def _describe_backlog(node: SimDataNode) -> str:
    backlog = node.parts.replication.primary.backlog
    if backlog is None:
        return f"{node.name} has no backlog"
    if not backlog.length:
        return f"the backlog is empty, and begins at {backlog.first}"
    return f"the backlog has {backlog.first} to {backlog.end - 1}"


def _current_warning(node: SimDataNode) -> str:
    """Return the last warning that a node has logged at this instant, or ""."""
    for time_us, level, text in reversed(node.lines):
        if time_us < node.world.now_us:
            break
        if level == "warning":
            return text
    return ""


def _first_sentence(text: str) -> str:
    """Shorten an error that goes on with advice, as that of protected mode does for ten lines."""
    first, _, rest = text.partition(". ")
    return f"{first} ..." if rest else first
