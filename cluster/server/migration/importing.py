"""The target's state machine for one migration attempt. It has no sockets, clock or data.

    none --begin--> connecting --connected--> [auth-reply] --> syncslots-reply
    syncslots-reply --+OK--> streaming-buffer --+SNAPSHOT--> wait-stream-eof
    wait-stream-eof --+EOF--> takeover --a replica has all keys--> completed
    any state --connection lost, refused, timeout--> failed      (retried from the beginning)
    any state --cancel--> canceled

The source keeps serving the slots while it sends their keys and the writes to them. Clients cannot
reach the copies here. When the lag is small, the source pauses writes and sends EOF. From then on,
neither node accepts writes to the slots until ownership is decided.

**There is one owner, whatever fails.** EOF is a lease: the slots may be claimed with one given
epoch, until a deadline on our own clock. The source waits longer than that. If it has seen no claim
by then, it takes the slots back with a larger epoch. So a claim that is late, because this node was
stalled, loses on every node.

**The data stays replicated.** If this node has live replicas, one of them must have all keys before
the slots are claimed, as the source's replicas do.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from pyredis.base.interfaces.machine import Close, Connect, Connected, Event, Lost, Received, Send
from pyredis.cluster.model.events import SlotMigrationDecision
from pyredis.cluster.model.slots import describe
from pyredis.cluster.server.migration import wire
from pyredis.cluster.server.migration.tasks import State, Task
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from collections.abc import Sequence

PERIOD_MS: Final = 1000
_TEMPORARY: Final = ("NOTREADY ", "LOADING ", "BUSY ")
_WORDS: Final = {
    State.AUTH_REPLY: b"OK",
    State.SYNCSLOTS_REPLY: b"OK",
    State.STREAMING_BUFFER: b"SNAPSHOT",
    State.WAIT_STREAM_EOF: b"EOF",
}


class Expect(NamedTuple):
    """An action: hide these slots from clients, because their keys are about to arrive."""

    slots: int


class Run(NamedTuple):
    """An action: execute these RESP-encoded commands from the source."""

    commands: bytes


class Claim(NamedTuple):
    """An action: take ownership of the slots, with this config epoch."""

    slots: int
    epoch: int


class Abandon(NamedTuple):
    """An action: delete the keys that were imported into these slots."""

    slots: int


Action = Connect | Send | Close | Expect | Run | Claim | Abandon | SlotMigrationDecision


class ServerQueries(Protocol):
    """The queries that the ``Importer`` makes of its server."""

    def wall_ms(self) -> int:
        """Return the wall clock as Unix time in milliseconds."""

    def silence_max_ms(self) -> int:
        """Return how long the link may be silent before the attempt fails."""

    def login(self) -> Sequence[bytes]:
        """Return the AUTH arguments for the source; empty if its secret is not known yet."""

    def largest_epoch(self) -> int:
        """Return the largest epoch that this node knows."""

    def used_epoch(self) -> int:
        """Return the largest epoch in which this node has claimed slots or voted."""

    def is_replicated(self) -> bool:
        """Return whether one of our replicas is online, or none is required."""

    def is_copied(self) -> bool:
        """Return whether a replica has acknowledged all imported data, or none is required."""


class Importer:
    """The target's state machine. Its event methods return the actions to perform, in order."""

    def __init__(self, server: ServerQueries) -> None:
        self._server = server
        self.task: Task | None = None  # the active task
        self.is_postponed = False  # the source refused the last attempt for a temporary reason
        self._link = 0
        self._frames = wire.Frames()
        self._run_bytes = 0
        self._last_received_ms = self._last_sent_ms = 0
        self._is_ack_due = False
        self._epoch = self._end_ms = 0  # the lease from EOF: its config epoch and deadline
        self._out: list[Action] = []

    def begin(self, now_ms: int, task: Task, host: str, port: int, tls: bool) -> list[Action]:
        """Start an attempt: connect to the source at this address."""
        assert self.task is None
        self.task = task
        self.is_postponed = False
        self._link += 1
        self._frames, self._run_bytes = wire.Frames(), 0
        self._last_received_ms = self._last_sent_ms = now_ms
        self._transition(State.CONNECTING)
        self._out.append(Connect(self._link, host, port, tls))
        return self._take_actions()

    def deadline(self) -> int | None:
        """Return when the next ``Tick`` is due; None if idle."""
        if self.task is None:
            return None
        silence_ms = self._last_received_ms + self._server.silence_max_ms()
        return min(self._last_sent_ms + PERIOD_MS, silence_ms)

    def step(self, now_ms: int, event: Event) -> list[Action]:
        """Handle an event of the link to the source, or a ``Tick``."""
        task, kind = self.task, type(event)
        if task is None or (
            kind is not Connected and getattr(event, "link", self._link) != self._link
        ):
            return []
        if isinstance(event, Lost):
            self._end(
                State.FAILED, f"Connection lost: {event.reason or 'closed by the source node'}"
            )
        elif isinstance(event, Connected):
            self._last_received_ms = now_ms
            self._request_copy(task)
        elif isinstance(event, Received):
            self._last_received_ms, self._is_ack_due = now_ms, True
            self._receive(event.data)
        elif now_ms - self._last_received_ms >= self._server.silence_max_ms():
            self._end(State.FAILED, "Connection timeout")
        return self._take_actions()

    def advance(self, now_ms: int) -> list[Action]:
        """Claim the slots if that is possible now, or send an ACK if one is due.

        Call this after performing the actions of ``step``: an ACK counts their commands as applied.
        """
        task = self.task
        if task is None:
            return []
        if task.state is State.TAKEOVER:
            # The lease has expired, so the source may be about to serve writes again.
            if now_ms >= self._end_ms:
                self._end(State.FAILED, "No replica of this node has confirmed the keys in time")
            elif self._server.used_epoch() >= self._epoch:
                # The vote may have gone to a replica of the source, which would outbid the claim.
                self._end(State.FAILED, "This node has already used the promised epoch")
            elif self._server.is_copied():
                self._out.append(Claim(task.slots, self._epoch))
                self._end(State.COMPLETED)
        elif task.state in (State.STREAMING_BUFFER, State.WAIT_STREAM_EOF) and (
            self._is_ack_due or now_ms - self._last_sent_ms >= PERIOD_MS
        ):
            self._last_sent_ms, self._is_ack_due = now_ms, False
            # Time 0 delays the write pause while no replica could acknowledge the keys.
            stamp_ms = now_ms if self._server.is_replicated() else 0
            self._send("ACK", self._run_bytes, self._server.largest_epoch(), stamp_ms)
        return self._take_actions()

    def fail(self, reason: str) -> list[Action]:
        """End the current attempt as failed; the task will be retried."""
        if self.task is not None:
            self._end(State.FAILED, reason)
        return self._take_actions()

    def cancel(self, reason: str) -> list[Action]:
        """Cancel the current task for good."""
        if self.task is not None:
            self._end(State.CANCELED, reason)
        return self._take_actions()

    # Internals

    def _request_copy(self, task: Task) -> None:
        login = self._server.login()
        if login:
            self._out.append(Send(self._link, encode_command((b"AUTH", *login))))
        self._send("COPY", task.id, task.dest_id, describe(task.slots))
        self._transition(State.AUTH_REPLY if login else State.SYNCSLOTS_REPLY)

    def _receive(self, data: bytes) -> None:
        try:
            for is_line, content in self._frames.receive(data):
                if self.task is None:
                    return
                if not is_line:
                    self._run_bytes += len(content)
                    self._out.append(Run(content))
                elif content.startswith(b"+"):
                    self._on_status_line(self.task, content[1:].split())
                else:
                    text = content[1:].decode("utf-8", "backslashreplace")
                    self.is_postponed = text.startswith(_TEMPORARY)
                    self._end(State.FAILED, f"Error from the source node: {text}")
        except (ValueError, IndexError):
            self._end(State.FAILED, "Protocol error in the data from the source node")

    def _on_status_line(self, task: Task, words: list[bytes]) -> None:
        """Handle a status line. Raises ValueError or IndexError if it is invalid in this state."""
        if words[0] == b"PING":
            return
        if words[0] != _WORDS.get(task.state):
            raise ValueError(words)
        if task.state is State.AUTH_REPLY:
            self._transition(State.SYNCSLOTS_REPLY)
        elif task.state is State.SYNCSLOTS_REPLY:
            self._out += [Expect(task.slots), task.report()]
            self._transition(State.STREAMING_BUFFER)
        elif task.state is State.STREAMING_BUFFER:
            self._transition(State.WAIT_STREAM_EOF)
        else:
            self._epoch, stamp_ms, window_ms = map(wire.number, words[1:4])
            self._end_ms = stamp_ms + window_ms
            self._transition(State.TAKEOVER)

    def _send(self, *words: bytes | str | int) -> None:
        self._out.append(Send(self._link, wire.request(*words)))

    def _transition(self, state: State, error: str = "") -> None:
        assert self.task is not None
        self.task.transition(state, self._server.wall_ms(), error)

    def _end(self, state: State, error: str = "") -> None:
        task = self.task
        assert task is not None
        has_keys = task.state in (State.STREAMING_BUFFER, State.WAIT_STREAM_EOF, State.TAKEOVER)
        if state is not State.COMPLETED:
            if task.state is State.TAKEOVER:
                self._send("GIVEUP")
            if has_keys:
                self._out.append(Abandon(task.slots))
        self._out.append(Close(self._link))
        self._transition(state, error)
        self._out.append(task.report())
        self.task = None

    def _take_actions(self) -> list[Action]:
        out, self._out = self._out, []
        return out
