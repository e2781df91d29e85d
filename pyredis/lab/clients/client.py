"""Simulated clients, which send real requests and keep track of their acknowledged writes.

A client starts operations at a fixed rate, one at a time: if a reply is late, the next operation
waits for it. Its writes are numbered, and write n sets bit n of the client's *ledger*, a bitmap on
the server. So a lost write is a zero bit. For a plain client, ``SETBIT ledger:<client> n 1`` is the
whole write. A write to a register, a counter or a lock has that SETBIT in its transaction.

A write is *acknowledged* when its reply arrives. The client records which server replied, and at
which replication offset. If the connection is lost first, the result is unknown.

With a *mix*, every second operation is background traffic that exercises the servers. It is neither
numbered nor counted.

A client of several servers (``to primary``) sends ROLE to each in turn until it finds a primary. It
searches again after a timeout, or after an error such as READONLY.

The client also records the replies to WAIT. At the end of a run, ``problem`` says whether the
client was served at all, because a run in which no client could write proves nothing.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from pyredis.lab.clients.cache import CacheSettings, CacheUser
from pyredis.lab.clients.lock import LockUser
from pyredis.lab.clients.recording import Calls, RecordingUser
from pyredis.lab.clients.workload import Operation, Workload
from pyredis.lab.history.operations import History
from pyredis.lab.history.operations import Operation as Call
from pyredis.lab.world.network import Endpoint, SimNetwork
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World
from pyredis.protocol.client.replies import Failure, Push, Reply, ReplyReader
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.lab.world.trace import Trace

TIMEOUT_US: Final = 1 * US_PER_S
"""How long a client waits for a connection or a reply, by default."""
NEVER_US: Final = 1 << 62
LEDGER: Final = b"ledger:"
"""The keys of ledgers begin with this."""
_RECONNECT_ERRORS: Final = (
    "READONLY",
    "MASTERDOWN",
    "LOADING",
    "NOREPLICAS",
    "UNBLOCKED",
    "MISCONF",
)
"""After these errors a client searches for the primary again."""
_UNANSWERED_WAITS_MAX: Final = 3
"""Up to this many unanswered WAITs are tolerated, since faults may have interrupted them all."""


class ReplyPosition(NamedTuple):
    """A server's name, replication ID and offset at the time when it sent a reply."""

    node: str
    time_us: int
    replid: str
    offset: int


class Observer(Protocol):
    """The checker that inspects a server at the instant when it replies to a client."""

    def mark(self, endpoint: Endpoint) -> ReplyPosition:
        """Return the replication state of the server that owns ``endpoint``."""

    def on_wait(self, client: SimClient, node: str, number: int, count: int) -> None:
        """Check a WAIT reply, which claims that ``count`` replicas have write ``number``."""


class Load(NamedTuple):
    """The parameters of a simulated client, from a ``load`` statement of a scenario."""

    name: str
    targets: tuple[str, ...]
    finds_primary: bool = False  # searches the targets for the primary; else it uses the first
    group: str = ""  # the targets are Sentinels, which are asked for the primary of this group
    interval_us: int = 50 * US_PER_MS
    start_us: int = US_PER_S
    end_us: int = NEVER_US
    mix: tuple[str, ...] = ()
    wait: tuple[int, int] | None = None  # the arguments of WAIT: replicas, milliseconds
    busy_us: tuple[int, int] | None = None  # duty cycle: active time, period
    slot: int | None = None  # in a cluster: the hash slot of its keys
    timeout_us: int = TIMEOUT_US
    retry_us: int = 0  # the pause before it connects again after a failure
    cache: CacheSettings | None = None  # lookups in a cache take the place of the mix
    lock_us: int = 0  # attempts to take a lock with this lifetime take the place of the mix
    calls: Calls | None = None  # recorded operations on one key take the place of the mix
    process: str = ""  # its name in the history, if it is a second connection of another client
    resends: bool = False  # it sends a recorded operation again until there is a reply
    lifetime_us: int = NEVER_US  # it replaces a connection of this age
    password: str = ""

    @property
    def uses_discovery(self) -> bool:
        """Whether the client finds its server through Sentinels or cluster nodes."""
        return bool(self.group) or self.slot is not None


class SimClient:
    """One simulated client.

    A subclass finds its server in another way by overriding ``_connect`` and ``opened``. For that
    it has ``_target``, ``_open``, ``_ask``, ``_leave`` and ``_use``. Whenever an operation is due
    and there is no connection, ``_connect`` is called again, so a subclass need not retry.
    """

    _REDIRECTIONS: tuple[str, ...] = ()  # the errors that it follows
    on_error: Callable[[str, str], None] | None = None
    """Called with the server's name and the text of each error reply."""

    def __init__(
        self,
        world: World,
        network: SimNetwork,
        trace: Trace,
        load: Load,
        port: int,
        observer: Observer,
        history: History,
    ) -> None:
        self.load = load
        self.name = load.name

        # The results, which checks and conditions read
        self.acknowledged: dict[int, ReplyPosition] = {}
        self.acknowledged_set = 0  # the same writes: bit n is set for write n
        self.served: list[ReplyPosition] = []  # the replies to operations, except errors
        self.attempted = 0  # writes sent, with the numbers 0 to attempted - 1
        self.operations = 0
        self.errors: Counter[str] = Counter()  # by their first word
        self.connected = 0  # connections established
        self.waits_asked = 0
        self.waits: dict[int, int] = {}  # the replies to WAIT, by the number of the write

        self._world = world
        self._network = network
        self._trace = trace
        self._port = port
        self._observer = observer

        # The sources of its operations
        self._rng = world.stream(f"client {load.name}")
        tag = self.hash_tag()
        self.ledger = LEDGER + tag.encode() + load.name.encode()  # its key
        self._workload = Workload(self._rng, load.mix, tag) if load.mix else None
        prefix = f"cache:{tag}{load.name}:"
        self.cache = None if load.cache is None else CacheUser(load.cache, self._rng, prefix)
        self.lock: LockUser | None = None
        self.user: RecordingUser | LockUser | None = None  # the source of recorded operations
        if load.lock_us:
            self.user = self.lock = LockUser(f"lock{tag}", load.name, load.lock_us, world, history)
        if load.calls is not None:
            self.user = RecordingUser(history, load.process or load.name, load.calls, tag)

        # The connection
        self._host = network.host(load.name)
        self._endpoint: Endpoint | None = None
        self._ready = False  # connected, to a primary if it needs one
        self._connections_ended = 0
        self._reader = ReplyReader()
        self._awaited: list[Callable[[Reply], None]] = []  # a callback for each missing reply
        self._deadline_us = 0
        self._retry_us = 0  # the earliest time to connect
        self._connected_us = 0
        self._needs_auth = False  # the next request is the first on a data server's connection

        # The current operation
        self._mark: ReplyPosition | None = None  # of the server, when it sent the last reply
        self._number = -1  # of the last write
        self._in_flight: dict[Endpoint, Call] = {}  # recorded operations, by the server's end
        self._refusal: Failure | None = None  # the first error in the current transaction
        world.at(load.start_us, self._on_time)

    def hash_tag(self) -> str:
        """Return the hash tag, with braces, that all keys contain; "" outside a cluster."""
        return ""

    # Operations, at a fixed rate

    def _on_time(self) -> None:
        now_us = self._world.now_us
        load = self.load
        if now_us > load.end_us:
            return
        self._world.after(load.interval_us, self._on_time)
        if load.busy_us is not None:
            busy_us, period_us = load.busy_us
            if (now_us - load.start_us) % period_us >= busy_us:
                return
        if self.cache is not None and (self._awaited or not self._endpoint or not self._ready):
            self.cache.skip(now_us)
        if self._awaited:
            if now_us > self._deadline_us:
                self._leave()
        elif self._endpoint is None:
            if now_us >= self._retry_us:
                self._connect()
        elif now_us - self._connected_us >= load.lifetime_us:
            self._leave()
            self._connect()
        elif self._ready:
            self._operate()

    def _operate(self) -> None:
        self.operations += 1
        if self.user is not None:
            self._call(self.user)
        elif self.cache is not None:
            self._ask(self.cache.lookup(self._world.now_us), self._on_cache_reply)
        elif self._workload is not None and self.operations % 2 == 1:
            self._ask(self._workload.next(), self._note_error)
        else:
            self._number_next_write()
            self._ask([self._set_bit()], self._on_ledger_reply)

    def _call(self, user: RecordingUser | LockUser) -> None:
        """Send the next recorded operation, or the last one again."""
        is_new = not (self.load.resends and user.is_pending)
        if is_new:
            user.invoke(self._world.now_us)
        if user.operations[-1].f == "read":
            self._ask([user.request()], self._on_recorded_reply)
            return
        if is_new:
            self._number_next_write()
        self._ask([[b"MULTI"], user.request(), self._set_bit(), [b"EXEC"]], self._on_exec_reply)

    def _number_next_write(self) -> None:
        self._number = self.attempted
        self.attempted += 1

    def _set_bit(self) -> list[bytes]:
        return [b"SETBIT", self.ledger, b"%d" % self._number, b"1"]

    # Connection

    def _connect(self) -> None:
        self._open(self._target, self._port)

    @property
    def _target(self) -> str:
        """The server to ask next. The targets take turns."""
        return self.load.targets[self._connections_ended % len(self.load.targets)]

    def _open(self, target: str, port: int) -> None:
        """Start connecting to a data server or a Sentinel."""
        self._ready = self._needs_auth = False
        self._reader = ReplyReader()
        self._deadline_us = self._world.now_us + self.load.timeout_us
        self._awaited = [lambda reply: None]  # the connection itself
        self._endpoint = self._network.connect(self, self._host, target, port)

    def _leave(self) -> None:
        """Close the connection; the next operation tries the next server."""
        endpoint = self._endpoint
        self._give_up()
        if endpoint is not None:
            endpoint.close()

    def _give_up(self) -> None:
        if self.user is not None:
            self.user.on_silence(self._world.now_us)
        self._endpoint = None
        self._awaited = []
        self._connections_ended += 1
        self._retry_us = self._world.now_us + self.load.retry_us

    def opened(self, endpoint: Endpoint) -> None:
        """Start using a new connection, after checking the server's ROLE if a primary is needed."""
        if self.load.finds_primary:
            self._on_connected(endpoint)
            self._ask([[b"ROLE"]], self._on_role_reply)
        else:
            self._use(endpoint)

    def _use(self, endpoint: Endpoint) -> None:
        """Send the next operations on a new connection, without checking the server's role."""
        self._on_connected(endpoint)
        self._ready = True

    def _on_connected(self, endpoint: Endpoint) -> None:
        """Count a new connection to a data server, and start observing the server's replies."""
        self.connected += 1
        self._connected_us = self._world.now_us
        self._needs_auth = bool(self.load.password)
        endpoint.peer.on_send = self._on_reply_sent
        self._awaited = []

    def _on_role_reply(self, reply: Reply) -> None:
        if isinstance(reply, list) and reply and reply[0] == b"master":
            self._ready = True
        else:
            self._leave()

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        """Try the next server after a lost connection. A pending write stays unacknowledged."""
        if endpoint is self._endpoint:
            self._give_up()

    def drained(self, endpoint: Endpoint) -> None:
        """Do nothing: the client does not track its send queue."""

    # Requests and replies

    def _ask(self, requests: Operation, on_last: Callable[[Reply], None]) -> None:
        """Send a pipeline, whose last reply goes to ``on_last``. The others matter only as errors.

        The callback also tells which kind of operation this is, so that a subclass can repeat any
        operation with the same two arguments.
        """
        assert self._endpoint is not None
        if self._needs_auth:
            self._needs_auth = False
            requests = [[b"AUTH", self.load.password.encode()], *requests]
        self._refusal = None
        if self.user is not None and on_last in (self._on_exec_reply, self._on_recorded_reply):
            self._in_flight[self._endpoint.peer] = self.user.operations[-1]
        on_others = self._on_queued if on_last == self._on_exec_reply else self._note_error
        self._awaited = [on_others] * (len(requests) - 1) + [on_last]
        self._deadline_us = self._world.now_us + self.load.timeout_us
        self._endpoint.send(b"".join(map(encode_command, requests)))

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        """Parse incoming replies and pass each to the callback that awaits it."""
        endpoint.acknowledge(len(data))
        if endpoint is not self._endpoint:
            return
        self._reader.receive(data)
        for reply in self._reader.replies():
            if type(reply) is Push:
                continue
            if self._awaited:
                self._awaited.pop(0)(reply)
            if endpoint is not self._endpoint:
                return  # the callback has closed the connection

    def _on_reply_sent(self, endpoint: Endpoint, data: bytes) -> None:
        """Record the server's state as it sends a reply, and check a WAIT count right then."""
        call = self._in_flight.pop(endpoint, None)
        has_error = data.startswith(b"-") or b"\n-" in data
        if call is not None and not has_error:  # also if the client has given up
            call.instants.append((self._world.now_us, endpoint.host.name))
        if endpoint.peer is not self._endpoint:
            return  # too late: the client has left this server
        self._mark = self._observer.mark(endpoint)
        if self._awaited and self._awaited[0] == self._on_wait_reply and data.startswith(b":"):
            count = int(data[1:].split(b"\r\n")[0])
            self._observer.on_wait(self, self._mark.node, self._number, count)

    def _note_error(self, reply: Reply) -> None:
        if isinstance(reply, Failure):
            kind = reply.split(" ", 1)[0]
            self.errors[kind] += 1
            if self.on_error is not None and self._mark is not None:
                self.on_error(self._mark.node, reply)
            if kind in _RECONNECT_ERRORS and self.load.finds_primary:
                self._leave()

    def _on_ledger_reply(self, reply: Reply) -> None:
        """Record a numbered write as acknowledged if it succeeded, and send WAIT if configured."""
        self._note_error(reply)
        if isinstance(reply, int):
            assert self._mark is not None
            self._acknowledge(self._mark)
            if self.load.wait is not None and self._endpoint is not None:
                self.waits_asked += 1
                self._ask_wait(self._on_wait_reply)

    def _acknowledge(self, mark: ReplyPosition) -> None:
        """Record that the last write was acknowledged."""
        self.acknowledged[self._number] = mark
        self.acknowledged_set |= 1 << self._number
        self.served.append(mark)
        self._trace.add(self._world.now_us, "ack", self.name, self._number)

    def _note_service(self) -> None:
        """Record the reply to an operation that has written nothing."""
        assert self._mark is not None
        self.served.append(self._mark)
        self._trace.add(self._world.now_us, "served", self.name)

    def _ask_wait(self, on_reply: Callable[[Reply], None]) -> None:
        assert self.load.wait is not None
        count, timeout_ms = self.load.wait
        self._ask([[b"WAIT", b"%d" % count, b"%d" % timeout_ms]], on_reply)
        self._deadline_us += timeout_ms * US_PER_MS

    def _on_queued(self, reply: Reply) -> None:
        if isinstance(reply, Failure) and self._refusal is None:
            self._refusal = reply

    def _on_exec_reply(self, reply: Reply) -> None:
        """Pass on the result of the operation, which is the first command of its transaction."""
        if self._refusal is not None:
            reply = self._refusal  # It says more than EXECABORT.
        elif isinstance(reply, list):
            reply = reply[0]
        self._on_recorded_reply(reply)

    def _on_recorded_reply(self, reply: Reply) -> None:
        """Deliver a reply. With the option ``wait``, a write must first be confirmed by WAIT."""
        assert self.user is not None
        if self.load.wait is not None and self.user.changes_data(reply):
            self._ask_wait(partial(self._on_confirmation, reply))
            return
        # After a redirection, the command is sent again, and its next reply counts.
        if not (isinstance(reply, Failure) and reply.startswith(self._REDIRECTIONS)):
            self._deliver(reply)
        self._note_error(reply)

    def _on_confirmation(self, reply: Reply, count: Reply) -> None:
        assert self.user is not None
        assert self.load.wait is not None
        wanted, _ = self.load.wait
        if isinstance(count, int) and count >= wanted:
            self.waits[self._number] = count
            self._deliver(reply)
        else:
            self.user.on_silence(self._world.now_us)
        self._note_error(count)

    def _deliver(self, reply: Reply) -> None:
        assert self.user is not None
        assert self._mark is not None
        now_us = self._world.now_us
        self.user.on_reply(now_us, self._mark.node, reply)
        if self.user.changes_data(reply):
            self._acknowledge(self._mark)
        elif not isinstance(reply, Failure):
            self._note_service()
        if self.lock is not None and self.lock.held:
            since_us, until_us = self.lock.held[-1]
            if since_us == now_us:
                self._trace.add(now_us, "lock", self.name, until_us)

    def _on_cache_reply(self, reply: Reply) -> None:
        assert self.cache is not None
        self._note_error(reply)
        if not self._awaited:  # otherwise a redirection is being followed, and the GET is resent
            self.cache.on_reply(self._world.now_us, reply)
            if not isinstance(reply, Failure):
                self._note_service()

    def _on_wait_reply(self, reply: Reply) -> None:
        self._note_error(reply)
        if isinstance(reply, int):
            self.waits[self._number] = reply

    # Results

    def confirmed(self, numbers: Iterable[int]) -> int:
        """Return for how many of these writes WAIT counted as many replicas as it asked for."""
        if self.load.wait is None:
            return 0
        wanted, _ = self.load.wait
        return sum(self.waits[each] >= wanted for each in numbers if each in self.waits)

    def problem(self) -> str:
        """Return the reason why the client was never served, or "" if it was."""
        if self._world.now_us <= self.load.start_us:
            return f"{self.name} did nothing: the run ended by its start time"
        if not self.connected:  # although it may have reached a server that named the right one
            return f"{self.name} could never connect to the server for its operations"
        errors = ", ".join(f"{kind} {count}" for kind, count in self.errors.items())
        suffix = f"; error replies: {errors}" if errors else ""
        if self.user is not None or self.cache is not None:
            return "" if self.served else f"no operation of {self.name} was served{suffix}"
        if not self.attempted:
            return f"{self.name} could not write anything{suffix}"
        if not self.acknowledged:
            return f"none of the {self.attempted} writes of {self.name} was acknowledged{suffix}"
        if self.waits_asked > _UNANSWERED_WAITS_MAX and not self.waits:
            return f"none of the {self.waits_asked} WAITs of {self.name} got a reply{suffix}"
        return ""


def writer_of(ledger: bytes) -> str:
    """Return the name of the client that records its writes in the bitmap at this key."""
    return ledger[len(LEDGER) :].rpartition(b"}")[2].decode()


def missing_writes(ledger: bytes, numbers: Sequence[int]) -> list[int]:
    """Return the write numbers whose bits are not set in a client's bitmap. O(len(numbers))."""
    return [number for number in numbers if not _get_bit(ledger, number)]


def _get_bit(bitmap: bytes, offset: int) -> bool:
    """Return a bit as GETBIT does."""
    byte, bit = divmod(offset, 8)
    return byte < len(bitmap) and bool(bitmap[byte] & (0x80 >> bit))
