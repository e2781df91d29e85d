"""The state machine of the node that imports slots. It has no sockets, clock or dataset.

    none --the slots are empty here--> connecting --> auth-reply --> handshake-reply
        --> syncslots-reply --> init-rdbchannel --+SLOTSSNAPSHOT--> accumulate-buffer
        --SNAPSHOT-EOF--> streaming-buffer --the buffer is empty--> wait-replicas
        --they have the keys--> wait-stream-eof --STREAM-EOF--> takeover --> completed
    syncslots-reply ---NOTREADY--> send-syncslots --after a second--> syncslots-reply
    any attempt --lost, refused, timed out, a command has failed--> failed --after a second--> none
    any state --CANCEL, a flush, a pause, a new role--> canceled

The target opens two connections to the client port of the source, and logs in on each with the
cluster's internal secret. Below, the words in capitals are subcommands of CLUSTER SYNCSLOTS.

1. On the *main channel*, CONF NODE-ID says who we are, and SYNC names the task and its slots.
2. On the *snapshot channel*, RDBCHANNEL requests a snapshot. It consists of commands that create
   the keys, and ends with SNAPSHOT-EOF. The target runs them, but hides the keys from its clients.
3. Meanwhile the source serves the slots, and sends their writes on the main channel. These must
   follow the snapshot, so they wait in a buffer. If that is full, the channel is not read.
4. The target applies the buffer, and then the writes as they arrive, one time slice after the
   other. ACK tells the source how many bytes it has applied. The source pauses its writes when few
   are missing (``source.py``).
5. After the last write comes STREAM-EOF. The target now has exactly the source's keys. It claims
   the slots with a new config epoch, which it takes without a vote (``rules/claims.py``).

After a failure the target deletes its copy, and starts again with whichever node owns the slots by
then. So a task survives a failover of the source. It does not survive one of the target.

In Redis the target claims the slots without waiting for its replicas, and the source then deletes
its keys. If the target fails before a replica has them, even old keys are lost. So with
``keep-keys`` it stays in *wait-replicas* until the connected replicas have the snapshot and the
buffer. It reports that as streaming-buffer, and the source serves the slots meanwhile.

Redis: ``asmSyncWithSource``. Differs from Redis: a command that fails here fails the attempt, so a
value that this node cannot store is not lost. An attempt also fails if its source has been
replaced, and if the handshake takes longer than ``repl-timeout``.
"""

from collections import deque
from typing import TYPE_CHECKING, Final

from pyredis.base.interfaces.machine import (
    Close,
    Connect,
    Connected,
    Hold,
    Lost,
    Received,
    Resume,
    Send,
    Tick,
)
from pyredis.cluster.migration.outcomes import (
    Apply,
    Channel,
    MigrationCompleted,
    MigrationStarted,
    Outcome,
    SnapshotApplied,
    TakeOver,
    TellReplicas,
    Trim,
)
from pyredis.cluster.migration.task import SnapshotState, State, Task, find_source
from pyredis.cluster.model.slots import ranges, without
from pyredis.engine.acl.users import INTERNAL_USER
from pyredis.protocol.resp import Error, encode_command
from pyredis.replication.transfer import LINE_MAX_BYTES

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from pyredis.base.interfaces.machine import Event
    from pyredis.cluster.migration.replicas import ReplicaWatch
    from pyredis.cluster.model.view import Cluster

RETRY_MS: Final = 1000  # the delay before the next attempt, and before another SYNC
ACK_PERIOD_MS: Final = 100  # the time between ACKs while the idle target waits for STREAM-EOF
ACK_BYTES: Final = 512 << 10  # the bytes between ACKs while the target applies its buffer
_AT_ONCE: Final = 0  # a deadline that has always passed

TRANSITIONS: Final[dict[State, tuple[State, ...]]] = {
    State.NONE: (State.CONNECTING,),
    State.CONNECTING: (State.AUTH_REPLY,),
    State.AUTH_REPLY: (State.HANDSHAKE_REPLY,),
    State.HANDSHAKE_REPLY: (State.SYNCSLOTS_REPLY,),
    State.SYNCSLOTS_REPLY: (State.INIT_RDBCHANNEL, State.SEND_SYNCSLOTS),
    State.SEND_SYNCSLOTS: (State.SYNCSLOTS_REPLY,),
    State.INIT_RDBCHANNEL: (State.ACCUMULATE_BUFFER,),
    State.ACCUMULATE_BUFFER: (State.STREAMING_BUFFER,),
    State.STREAMING_BUFFER: (State.WAIT_REPLICAS, State.TAKEOVER),
    State.WAIT_REPLICAS: (State.WAIT_STREAM_EOF, State.TAKEOVER),
    State.WAIT_STREAM_EOF: (State.TAKEOVER,),
    State.TAKEOVER: (State.COMPLETED,),
    State.FAILED: (State.NONE,),
}
"""The normal successors of each state. In addition, FAILED and CANCELED may follow any of them."""

_AWAITING_SNAPSHOT: Final = (State.INIT_RDBCHANNEL, State.ACCUMULATE_BUFFER)
_CAUGHT_UP: Final = (State.WAIT_REPLICAS, State.WAIT_STREAM_EOF)
_APPLYING_WRITES: Final = (State.STREAMING_BUFFER, *_CAUGHT_UP)


class Target(Task):
    """The state machine of an import."""

    operation = "import"
    transitions = TRANSITIONS

    def __init__(
        self,
        cluster: Cluster,
        task_id: str,
        moving: int,
        link_numbers: Iterator[int],
        is_ready: Callable[[], bool],
        replicas: ReplicaWatch,
    ) -> None:
        """Create the task. Raises Error if this node cannot import the slots ``moving``.

        ``is_ready`` returns whether an attempt may begin: no pause is active, and the keys that
        this node had in the slots are gone. ``link_numbers`` never yields a number twice.
        """
        source = find_source(cluster, moving)
        if source is cluster.myself:
            raise Error("ERR this node is already the owner of the slot range")
        super().__init__(cluster, task_id, moving, source.id, cluster.myself.id)
        self._link_numbers = link_numbers
        self._is_ready = is_ready
        self._replicas = replicas
        self._due_ms = 0  # when to retry, or to send the next ACK
        self._reset_attempt()

    def _reset_attempt(self) -> None:
        self._channels: dict[int, Channel] = {}  # the channel of each open link, by its number
        self._line = b""  # an incomplete reply. Only one channel waits for a reply at a time.
        self._buffer: deque[bytes] = deque()  # the writes that have yet to be applied
        self.buffered_bytes = 0
        self._held: set[Channel] = set()  # the channels that are not being read
        self._behind: Channel | None = None  # the channel whose last ``Apply`` has left commands
        self._late_failure = ""  # how the snapshot channel was lost while it was behind
        self._applied_bytes = 0  # the size of the applied writes from the main channel
        self._acked_bytes = 0

    def deadline(self) -> int | None:
        """Return the time at which the next ``Tick`` is due, or None if no timer runs."""
        state = self.state
        if state is State.NONE:
            return _AT_ONCE if self._is_ready() else None
        if self._is_applying():
            return _AT_ONCE  # Each tick applies one piece, so clients are served in between.
        if state in (State.FAILED, State.SEND_SYNCSLOTS):
            return self._due_ms
        if state is State.WAIT_REPLICAS and self._replicas.have_caught_up():
            return _AT_ONCE
        if state in _CAUGHT_UP:
            return min(self._due_ms, self._timeout_at_ms())
        return self._timeout_at_ms()

    def _is_applying(self) -> bool:
        if self._behind is not None:
            return True
        has_new_writes = self.state in _CAUGHT_UP and bool(self._buffer)
        return has_new_writes or self.state is State.STREAMING_BUFFER

    # Events

    def step(self, now_ms: int, event: Event) -> list[Outcome]:
        """Process a link event or a ``Tick``."""
        if isinstance(event, Tick):
            deadline_ms = self.deadline()
            if deadline_ms is not None and deadline_ms <= now_ms:
                self._on_deadline(now_ms)
        # Events of any other link are left over from an earlier attempt.
        elif (channel := self._channels.get(event.link)) is not None:
            if isinstance(event, Connected):
                self._on_connected(channel)
            elif isinstance(event, Received):
                self._on_data(now_ms, channel, event.data)
            elif isinstance(event, Lost):
                reason = f"{channel.value} - {event.reason or 'Connection is closed'}"
                if channel is self._behind is Channel.SNAPSHOT:
                    self._late_failure = reason  # SNAPSHOT-EOF may be among the waiting commands.
                else:
                    del self._channels[event.link]
                    self._fail(now_ms, reason)
        return self._take_outcomes()

    def on_applied(
        self, now_ms: int, channel: Channel, size: int, *, is_behind: bool, is_end: bool
    ) -> list[Outcome]:
        """Continue after ``Apply`` has run ``size`` bytes of complete commands.

        ``is_end`` says that the last of them was SNAPSHOT-EOF or STREAM-EOF. ``is_behind`` says
        that the time slice was too short for all commands.
        """
        self._behind = channel if is_behind and not is_end else None
        if channel is Channel.SNAPSHOT:
            if is_end:
                self._on_snapshot_end()
            elif is_behind:
                self._hold(channel)
            elif self._late_failure:
                self._fail(now_ms, self._late_failure)
            else:
                self._resume(channel)
        elif is_end:
            self._set_state(State.TAKEOVER)
            self._out.append(TakeOver(self.slots))
        else:
            self._on_writes_applied(now_ms, size)
        return self._take_outcomes()

    def on_claimed(self) -> list[Outcome]:
        """Complete the task, now that this node has claimed the slots."""
        self._close_channels()
        self._complete()
        self._out.append(MigrationCompleted(*self._identity(), self.cluster.myself.config_epoch, 0))
        return self._take_outcomes()

    def on_view_changed(self, now_ms: int) -> list[Outcome]:
        """End the attempt or the task, if a change of roles, members or slot owners requires it."""
        source = self.cluster.nodes.get(self.source_id)
        if self.cluster.myself.is_replica:
            self._cancel(now_ms, "switching to replica")
        elif source is None:
            self._cancel(now_ms, "node deleted")
        elif self.slots & self.cluster.myself.slots:
            self._cancel(now_ms, "slots configuration updated")
        elif self.is_running and without(self.slots, source.slots):
            # The source may still run, but the writes of its successor would never reach us.
            self._fail(now_ms, "The source no longer owns the slots")
        return self._take_outcomes()

    # Time

    def _on_deadline(self, now_ms: int) -> None:
        """Do what ``deadline`` has been waiting for."""
        state = self.state
        if state is State.NONE:
            self._begin_attempt(now_ms)
        elif state is State.FAILED:
            self.retries += 1
            self._set_state(State.NONE)
        elif state is State.SEND_SYNCSLOTS:
            self._send_sync(now_ms)
        elif self._is_applying():
            self._apply_next_piece(now_ms)
        elif now_ms < self._timeout_at_ms():
            self._send_ack(now_ms)
        elif state is State.WAIT_REPLICAS and not self._replicas.have_caught_up():
            self._fail(now_ms, "A replica of the target has not received the keys in time")
        else:
            channel = Channel.SNAPSHOT if state in _AWAITING_SNAPSHOT else Channel.MAIN
            self._fail(now_ms, f"{channel.value} - Connection timeout")

    # Steps 1 and 2: the handshakes

    def _begin_attempt(self, now_ms: int) -> None:
        try:
            self.source_id = find_source(self.cluster, self.slots).id
        except Error as error:
            self._cancel(now_ms, error.text.decode().removeprefix("ERR "))
            return
        self.started_ms = self.cluster.server.wall_ms()
        self._set_state(State.CONNECTING)
        self._out.append(MigrationStarted(*self._identity(), self.retries))
        self._out.append(TellReplicas(self.report()))  # Replicas must hide the keys.
        self._connect(now_ms, Channel.MAIN)

    def _connect(self, now_ms: int, channel: Channel) -> None:
        link = next(self._link_numbers)
        self._channels[link] = channel
        self._last_io_ms = now_ms
        host, port = self.cluster.data_address(self.cluster.nodes[self.source_id])
        self._out.append(Connect(link, host, port, self.settings.tls_replication))

    def _on_connected(self, channel: Channel) -> None:
        login = (b"AUTH", INTERNAL_USER, self.cluster.internal_secret)
        self._out.append(Send(self._link(channel), encode_command(login)))
        if channel is Channel.MAIN:
            self._set_state(State.AUTH_REPLY)
        else:
            self.snapshot_state = SnapshotState.AUTH_REPLY

    def _on_data(self, now_ms: int, channel: Channel, data: bytes) -> None:
        """Process input. One read can hold a reply of the handshake, and what follows it."""
        while data and self.is_running:
            if channel is Channel.MAIN and self.state in _AWAITING_SNAPSHOT + _APPLYING_WRITES:
                self._buffer_writes(data)
                return
            self._last_io_ms = now_ms
            if self.state is State.ACCUMULATE_BUFFER:
                self._out.append(Apply(channel, data))
                return
            data = self._receive_line(now_ms, channel, data)

    def _receive_line(self, now_ms: int, channel: Channel, data: bytes) -> bytes:
        """Process one reply line, and return the bytes that follow it."""
        line, newline, rest = (self._line + data).partition(b"\n")
        self._line = b"" if newline else line
        if len(line) > LINE_MAX_BYTES:
            self._fail(now_ms, f"{channel.value} - The source has sent a line that is too long")
        elif newline and line.strip():  # An empty line only shows that the source is alive.
            self._on_reply(now_ms, channel, line.strip())
        return rest

    def _on_reply(self, now_ms: int, channel: Channel, reply: bytes) -> None:
        state, snapshot_state = self.state, self.snapshot_state
        if state is State.AUTH_REPLY and reply == b"+OK":
            self._send(Channel.MAIN, b"CONF", b"NODE-ID", self.target_id.encode())
            self._set_state(State.HANDSHAKE_REPLY)
        elif state is State.HANDSHAKE_REPLY and reply == b"+OK":
            self._send_sync(now_ms)
        elif state is State.SYNCSLOTS_REPLY and reply.startswith(b"-NOTREADY"):
            self._due_ms = now_ms + RETRY_MS
            self._set_state(State.SEND_SYNCSLOTS)
        elif state is State.SYNCSLOTS_REPLY and reply == b"+RDBCHANNELSYNCSLOTS":
            self._set_state(State.INIT_RDBCHANNEL)
            self.snapshot_state = SnapshotState.CONNECTING
            self._connect(now_ms, Channel.SNAPSHOT)
        elif snapshot_state is SnapshotState.AUTH_REPLY and reply == b"+OK":
            self._send(Channel.SNAPSHOT, b"RDBCHANNEL", self.id.encode())
            self.snapshot_state = SnapshotState.RDBCHANNEL_REPLY
        elif snapshot_state is SnapshotState.RDBCHANNEL_REPLY and reply == b"+SLOTSSNAPSHOT":
            self._set_state(State.ACCUMULATE_BUFFER)
            self.snapshot_state = SnapshotState.TRANSFER
        else:
            text = reply.decode("utf-8", "replace")
            self._fail(now_ms, f"{channel.value} - Error reply from the source: {text}")

    def _send_sync(self, now_ms: int) -> None:
        bounds = [b"%d" % bound for run in ranges(self.slots) for bound in run]
        self._send(Channel.MAIN, b"SYNC", self.id.encode(), *bounds)
        self._last_io_ms = now_ms
        self._set_state(State.SYNCSLOTS_REPLY)

    # Steps 3 and 4: catching up

    def _buffer_writes(self, data: bytes) -> None:
        self._buffer.append(data)
        self.buffered_bytes += len(data)
        default_bytes = self.settings.client_output_buffer_limit.replica.hard_bytes
        limit_bytes = self.settings.replica_full_sync_buffer_limit or default_bytes
        if 0 < limit_bytes <= self.buffered_bytes:
            # Further writes wait on the source, up to its output limit for replicas.
            self._hold(Channel.MAIN)

    def _hold(self, channel: Channel) -> None:
        if channel not in self._held:
            self._held.add(channel)
            self._out.append(Hold(self._link(channel)))

    def _resume(self, channel: Channel) -> None:
        if channel in self._held:
            self._held.remove(channel)
            self._out.append(Resume(self._link(channel)))

    def _on_snapshot_end(self) -> None:
        link = self._link(Channel.SNAPSHOT)
        del self._channels[link]
        self._out += [Close(link), SnapshotApplied(*self._identity(), self.buffered_bytes)]
        self._hold(Channel.MAIN)  # A busy source could refill the buffer as fast as we empty it.
        self._set_state(State.STREAMING_BUFFER)
        self.snapshot_state = SnapshotState.COMPLETED

    def _apply_next_piece(self, now_ms: int) -> None:
        self._last_io_ms = now_ms
        if self._behind is not None:
            self._out.append(Apply(self._behind, b""))
        elif self._buffer:
            piece = self._buffer.popleft()
            self.buffered_bytes -= len(piece)
            self._out.append(Apply(Channel.MAIN, piece))
        else:
            self._set_state(State.WAIT_REPLICAS)
            self._replicas.begin()
            self._resume(Channel.MAIN)
            self._send_ack(now_ms)

    def _on_writes_applied(self, now_ms: int, size: int) -> None:
        self._applied_bytes += size
        if self.state in _CAUGHT_UP:
            self._send_ack(now_ms)  # A paused source waits only as long as it sees progress.
            if not self._is_applying():
                self._resume(Channel.MAIN)
        elif self._applied_bytes - self._acked_bytes >= ACK_BYTES:
            self._send_ack(now_ms)

    def _send_ack(self, now_ms: int) -> None:
        if self.state is State.WAIT_REPLICAS and self._replicas.have_caught_up():
            self._set_state(State.WAIT_STREAM_EOF)  # Only this lets the source begin the handoff.
        self._send(Channel.MAIN, b"ACK", self.state.wire_name.encode(), b"%d" % self._applied_bytes)
        self._acked_bytes = self._applied_bytes
        self._due_ms = now_ms + ACK_PERIOD_MS

    # Helpers

    def _clean_up(self, now_ms: int) -> None:
        self._close_channels()
        self._due_ms = now_ms + RETRY_MS
        # The source goes on changing the keys, so our copy is useless to the next attempt.
        self._out.append(Trim(self.slots))

    def _close_channels(self) -> None:
        self._out += [Close(link) for link in self._channels]
        self._reset_attempt()

    def _link(self, channel: Channel) -> int:
        return next(
            link for link, link_channel in self._channels.items() if link_channel is channel
        )

    def _send(self, channel: Channel, *words: bytes) -> None:
        wire = encode_command((b"CLUSTER", b"SYNCSLOTS", *words))
        self._out.append(Send(self._link(channel), wire))
