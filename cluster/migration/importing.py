"""The end that gets the slots: a machine without sockets, clock and data, for one attempt.

    none --begin--> connecting --connected--> [auth-reply] --> syncslots-reply
    syncslots-reply --+OK--> streaming-buffer --+SNAPSHOT--> wait-stream-eof
    wait-stream-eof --+EOF--> takeover --a replica has it all--> completed
    any of them --lost, refused, silent, too late--> failed      (tried again from the beginning)
    any of them --cancel--> canceled

Theory of operation. The keys are copied while the other node goes on serving them, and so are the
writes that come meanwhile; clients cannot reach them here. When little is missing the other node
stops writing and says EOF. From then on nobody serves writes to these slots, until one of us does.

**There is one owner, whatever fails.** EOF is a permission with an end: the slots may be claimed
with one certain epoch, for so long after a time that our own clock has told. The other node waits
for longer than that. If it has heard of no claim by then it takes the slots back with the next
epoch. So a claim that comes late, since this node stood still, is the older one for everybody.

**There are as many copies as before.** If this node has replicas that live, one of them has to have
all keys before the slots are claimed, as the old owner's replicas do.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from cluster.migration import wire
from cluster.migration.tasks import State, Task
from cluster.slots import describe
from pyredis.ports.machine import Close, Connect, Connected, Event, Lost, Received, Send
from pyredis.protocol.resp import encode_command
from pyredis.replication.outcomes import Log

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
    """Keys of these slots are about to come: nobody may see them yet."""

    slots: int


class Run(NamedTuple):
    """Run these commands, which the owner of the slots has run."""

    commands: bytes


class Claim(NamedTuple):
    """The slots are ours, with that config epoch."""

    slots: int
    epoch: int


class Abandon(NamedTuple):
    """Delete what has come of these slots."""

    slots: int


Outcome = Connect | Send | Close | Expect | Run | Claim | Abandon | Log


class Facts(Protocol):
    """What the machine has to know of its server."""

    def calendar_ms(self) -> int:
        """Unix time."""

    def silence_max_ms(self) -> int:
        """After so long without a byte a link counts as dead."""

    def login(self) -> Sequence[bytes]:
        """What to say after AUTH; empty if the secret of the other node is not known yet."""

    def largest_epoch(self) -> int:
        """The largest epoch that this node knows of."""

    def used_epoch(self) -> int:
        """The largest epoch in which this node has claimed slots or voted."""

    def is_replicated(self) -> bool:
        """Whether a replica is receiving the stream of this node, or there is none that could."""

    def is_copied(self) -> bool:
        """Whether a replica has all that was run, or there is none that could."""


class Importer:
    """One attempt at a time. Every method returns what is to be done, in that order."""

    def __init__(self, facts: Facts) -> None:
        self._facts = facts
        self.task: Task | None = None  # the one that is going on
        self.is_postponed = False  # the source refused the last attempt for a temporary reason
        self._link = 0
        self._frames = wire.Frames()
        self._run_bytes = 0
        self._heard_ms = self._told_ms = 0
        self._owes_ack = False
        self._epoch = self._end_ms = 0  # with what to claim the slots, and until when
        self._out: list[Outcome] = []

    def begin(self, now_ms: int, task: Task, host: str, port: int, tls: bool) -> list[Outcome]:
        """Get the slots of a task from the node at that address."""
        assert self.task is None
        self.task = task
        self.is_postponed = False
        self._link += 1
        self._frames, self._run_bytes = wire.Frames(), 0
        self._heard_ms = self._told_ms = now_ms
        self._become(State.CONNECTING)
        self._out.append(Connect(self._link, host, port, tls))
        return self._take()

    def deadline(self) -> int | None:
        """When the next ``Tick`` is wanted."""
        if self.task is None:
            return None
        silence_ms = self._heard_ms + self._facts.silence_max_ms()
        return min(self._told_ms + PERIOD_MS, silence_ms)

    def step(self, now_ms: int, event: Event) -> list[Outcome]:
        """Something has happened to the link, or time has passed."""
        task, kind = self.task, type(event)
        if task is None or (
            kind is not Connected and getattr(event, "link", self._link) != self._link
        ):
            return []
        if isinstance(event, Lost):
            self._end(
                State.FAILED, f"Connection lost: {event.reason or 'closed by the other node'}"
            )
        elif isinstance(event, Connected):
            self._heard_ms = now_ms
            self._introduce(task)
        elif isinstance(event, Received):
            self._heard_ms, self._owes_ack = now_ms, True
            self._receive(event.data)
        elif now_ms - self._heard_ms >= self._facts.silence_max_ms():
            self._end(State.FAILED, "Connection timeout")
        return self._take()

    def advance(self, now_ms: int) -> list[Outcome]:
        """Take over if that is possible, or tell the other node how far we are.

        To be called when what ``step`` has brought is done: its commands count then.
        """
        task = self.task
        if task is None:
            return []
        if task.state is State.TAKEOVER:
            if now_ms >= self._end_ms:
                self._end(State.FAILED, "No replica of this node has confirmed the keys in time")
            elif self._facts.used_epoch() >= self._epoch:
                # The vote may have gone to a replica of the source, which would outbid the claim.
                self._end(State.FAILED, "This node has used the promised epoch meanwhile")
            elif self._facts.is_copied():
                self._out.append(Claim(task.slots, self._epoch))
                self._end(State.COMPLETED)
        elif task.state in (State.STREAMING_BUFFER, State.WAIT_STREAM_EOF) and (
            self._owes_ack or now_ms - self._told_ms >= PERIOD_MS
        ):
            self._told_ms, self._owes_ack = now_ms, False
            stamp_ms = now_ms if self._facts.is_replicated() else 0
            self._say("ACK", self._run_bytes, self._facts.largest_epoch(), stamp_ms)
        return self._take()

    def fail(self, reason: str) -> list[Outcome]:
        """What has come cannot be used: try again later."""
        if self.task is not None:
            self._end(State.FAILED, reason)
        return self._take()

    def cancel(self, reason: str) -> list[Outcome]:
        """The slots are not wanted any more."""
        if self.task is not None:
            self._end(State.CANCELED, reason)
        return self._take()

    # Inside

    def _introduce(self, task: Task) -> None:
        login = self._facts.login()
        if login:
            self._out.append(Send(self._link, encode_command((b"AUTH", *login))))
        self._say("COPY", task.id, task.dest_id, describe(task.slots))
        self._become(State.AUTH_REPLY if login else State.SYNCSLOTS_REPLY)

    def _receive(self, data: bytes) -> None:
        try:
            for is_line, content in self._frames.receive(data):
                if self.task is None:
                    return
                if not is_line:
                    self._run_bytes += len(content)
                    self._out.append(Run(content))
                elif content.startswith(b"+"):
                    self._hear(self.task, content[1:].split())
                else:
                    text = content[1:].decode("utf-8", "backslashreplace")
                    self.is_postponed = text.startswith(_TEMPORARY)
                    self._end(State.FAILED, f"The other node says: {text}")
        except (ValueError, IndexError):
            self._end(State.FAILED, "The other node is not understood")

    def _hear(self, task: Task, words: list[bytes]) -> None:
        """A line has come. Raises ValueError or IndexError if it makes no sense here."""
        if words[0] == b"PING":
            return
        if words[0] != _WORDS.get(task.state):
            raise ValueError(words)
        if task.state is State.AUTH_REPLY:
            self._become(State.SYNCSLOTS_REPLY)
        elif task.state is State.SYNCSLOTS_REPLY:
            self._out += [Expect(task.slots), task.report()]
            self._become(State.STREAMING_BUFFER)
        elif task.state is State.STREAMING_BUFFER:
            self._become(State.WAIT_STREAM_EOF)
        else:
            self._epoch, stamp_ms, window_ms = map(wire.number, words[1:4])
            self._end_ms = stamp_ms + window_ms
            self._become(State.TAKEOVER)

    def _say(self, *words: bytes | str | int) -> None:
        self._out.append(Send(self._link, wire.request(*words)))

    def _become(self, state: State, error: str = "") -> None:
        assert self.task is not None
        self.task.become(state, self._facts.calendar_ms(), error)

    def _end(self, state: State, error: str = "") -> None:
        task = self.task
        assert task is not None
        has_keys = task.state in (State.STREAMING_BUFFER, State.WAIT_STREAM_EOF, State.TAKEOVER)
        if state is not State.COMPLETED:
            if task.state is State.TAKEOVER:
                self._say("GIVEUP")
            if has_keys:
                self._out.append(Abandon(task.slots))
        self._out.append(Close(self._link))
        self._become(state, error)
        self._out.append(task.report())
        self.task = None

    def _take(self) -> list[Outcome]:
        out, self._out = self._out, []
        return out
