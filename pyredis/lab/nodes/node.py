"""A simulated host with one process, which can run any ``SimProgram``.

The states of the process and their transitions:

    down  --boot-->  up  --kill, power_off, exit-->  down
                     up  --pause-->  paused  --resume-->  up

A paused process (SIGSTOP) does nothing. Its host still accepts connections and data, and queues
them. A process that waits for its disk or sleeps is *held*: events are queued in the same way, and
the output of its last batch is sent when the wait ends.

An *incarnation* is one run of the process, from boot to exit. The disk, the configuration file and
the clock belong to the host and survive it. Each incarnation gets a new ``SimProgram``, so no
memory survives. The program of a data server is in ``server.py``.

Like a real event loop, a program works in *batches*: one batch for each event, or one for all
queued events. Computation takes no virtual time; an fsync takes ``sync_us``.
"""

import enum
import traceback
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Protocol

from pyredis.base.bug_log import BugReport
from pyredis.config.config import encode
from pyredis.lab.nodes.host import ProcessEnd
from pyredis.lab.tracebacks import error_lines, server_calls
from pyredis.lab.world.clock import SimClock
from pyredis.lab.world.files import SimFiles
from pyredis.lab.world.network import SLOW_US, Endpoint, SimNetwork, recovered_us
from pyredis.lab.world.storage import NodeDisk
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World
from pyredis.protocol.client.replies import NO_ANSWER, Reply
from pyredis.server.inmemory.disk import PowerCut

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Decision
    from pyredis.base.log_levels import LogLevel
    from pyredis.lab.world.trace import Trace
    from pyredis.server.inmemory.disk import SimDisk

_SHORT_BLOCK_US: Final = US_PER_MS
_FIRST_CRON_MAX_US: Final = 100 * US_PER_MS  # Processes that boot together must not tick together.
_SYNCING: Final = frozenset(("sync", "sync_directory"))

OnReply = Callable[[Reply], None]

POWER_OFF: Final = "power off"
"""The ``end`` of a process whose host has lost power."""


class ProcessState(enum.Enum):
    """The state of a simulated process."""

    DOWN = "down"
    UP = "up"
    PAUSED = "paused"


class SimProgram(Protocol):
    """The code that a simulated process runs from boot to exit.

    Every method except ``ended`` is called inside a batch, and may raise
    ``ProcessEnd``.
    """

    @property
    def hz(self) -> int:
        """The number of ``cron`` calls per second."""

    def start(self) -> None:
        """Start the program. This is the first batch after boot."""

    def begin_batch(self) -> None:
        """Prepare to handle a batch of events, which is one iteration of the event loop."""

    def end_batch(self) -> None:
        """Finish a batch after its events have been handled."""

    def emit(self) -> None:
        """Send the output of one event loop iteration, once all of its disk syncs are done."""

    def cron(self) -> None:
        """Do the periodic work."""

    def accepted(self, endpoint: Endpoint) -> None:
        """Handle a new connection to a port on which the node listens."""

    def opened(self, endpoint: Endpoint) -> None:
        """Handle the establishment of an outgoing connection."""

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        """Handle incoming data, and acknowledge it with ``endpoint.acknowledge``."""

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        """Handle a connection that was lost or could not be opened."""

    def drained(self, endpoint: Endpoint) -> None:
        """Handle the notification that a connection's send queue has become empty."""

    def command(self, argv: list[bytes], on_reply: OnReply, connection: str) -> None:
        """Run a local command, which bypasses the network; see ``SimNode.ask``."""

    def reply_now(self, connection: str) -> None:
        """Deliver the pending replies of a local connection without waiting for ``emit``."""

    def ended(self) -> None:
        """Clean up after the process has ended."""


class SimNode:
    """A simulated host with a disk, a clock and one process."""

    def __init__(
        self,
        world: World,
        network: SimNetwork,
        trace: Trace,
        name: str,
        number: int,
        make: Callable[[], SimProgram],
        directives: Iterable[str] = (),
    ) -> None:
        """Create a host whose process is down.

        ``make`` creates the program at each boot; ``directives`` are the lines of the configuration
        file.
        """
        self.world = world
        self.network = network
        self.trace = trace
        self.name = name
        self.number = number
        self.host = network.host(name)
        self.host.node = self
        self.clock = self.make_clock()
        self.path = f"/etc/{name}.conf"
        self._directives = tuple(directives)
        self.disk: NodeDisk
        self.files: SimFiles
        self._install()
        self.sync_us = 100
        self.exit_max_us = 1000  # how long an event loop can run on when its engine has ended
        self.power_cuts = 0
        self.lost_power = False  # since the program has last loaded its data
        self.rng = world.stream(f"node {name}")

        # The state of the process and its past, which the checks read
        self.state = ProcessState.DOWN
        self.incarnation = 0  # the number of boots so far
        self.erased_after = -1  # the last incarnation whose files were erased
        self.booted_us = 0  # when the last incarnation began
        self.ended_us = 0  # when it ended
        self.paused_us = self.resumed_us = 0  # when its last pause began, and ended
        self.end = "never started"  # why the last incarnation ended
        self.last_command_us = -1  # when the scenario last gave it a command
        self.fault_free_us = 0  # the time from which no fault affects it; during a fault, its start
        self.slow_sync_start_us = 0  # of the last slow syncs that had no gap between them
        self.slow_sync_end_us = 0  # a sync stays slow even if the disk is repaired meanwhile
        self.exited_unexpectedly = False  # no fault, command or signal has ended it
        self.has_raised = False  # whether its running program has ever had an unexpected exception
        self.lines: list[tuple[int, str, str]] = []  # time, level and text of the log
        self.decisions: list[tuple[int, Decision]] = []  # time and typed event, over all restarts

        # Callbacks for the checks
        # Whether the scenario lets this command of the primary fail here, so that it is no defect.
        self.may_fail_in_stream: Callable[[str], bool] = lambda command: False
        self.on_defect: Callable[[str], None] = lambda text: None
        self.on_request: Callable[[SimNode, list[bytes]], None] | None = None  # before each command
        self.on_batch: Callable[[Any], None] | None = None  # after a batch, before its output

        self.program: SimProgram
        self._make = make
        self._disk_rng = world.stream(f"disk {name}")
        self._files_rng = world.stream(f"files {name}")
        self._inbox: list[Callable[[], None]] = []  # the events that wait for the process to run
        self._held_until_us = 0
        self._is_held = False  # it waits for its disk, or sleeps
        self._cron_missed = False
        self.in_batch = False

    def make_clock(self) -> SimClock:
        """Create the host's clock, which stands still during a batch."""
        return SimClock(self.world)

    @property
    def now_us(self) -> int:
        """The virtual time that the process has reached, with the waits of its current batch."""
        return max(self.world.now_us, self._held_until_us)

    # The process

    def boot(self) -> None:
        """Start the process with the files on the host's disk. Do nothing if it already exists."""
        if self.state is not ProcessState.DOWN:
            return
        self.host.powered = True
        self.incarnation += 1
        self.booted_us = self.world.now_us
        self.state = ProcessState.UP
        self.fault_free_us = (
            recovered_us(self.fault_free_us, self.world.now_us) if self.incarnation > 1 else 0
        )
        self.trace.add(self.world.now_us, "up", self.name, self.incarnation)
        self._cron_missed = False
        self._is_held = False
        try:
            self.program = self._make()
        except Exception as error:
            if self.incarnation == 1:
                raise  # a mistake in the configuration of the scenario
            self._cannot_start(error)
            return
        self.world.after(self.rng.randrange(_FIRST_CRON_MAX_US), self._on_cron, self.incarnation)
        self._run_batch(self.program.start)

    def is_same_process(self, incarnation: int) -> bool:
        """Return whether this incarnation of the process still exists."""
        return incarnation == self.incarnation and self.state is not ProcessState.DOWN

    def report_defect(self, defect: BugReport) -> None:
        """Pass on a defect that the program has logged, unless the scenario has caused it."""
        command = defect.replicated_command
        if not (command and self.may_fail_in_stream(command)):
            if defect.error is not None:
                self.has_raised = True
            self.on_defect(f"{self.name}: {defect.summary}{_last_calls(defect.error)}")

    def _cannot_start(self, error: Exception) -> None:
        """Report as a defect that the program rejects the files it wrote before a restart."""
        self.state = ProcessState.DOWN
        self.end = "cannot start"
        self.ended_us = self.world.now_us
        self.exited_unexpectedly = True
        self.trace.add(self.world.now_us, "down", self.name, self.end)
        self.on_defect(f"{self.name} cannot start again: {error}{_last_calls(error)}")

    def kill(self, how: str = "killed", *, on_purpose: bool = True) -> None:
        """End the process (SIGKILL). The host closes its connections and keeps its files.

        ``how`` is the reason shown in the trace. ``on_purpose`` says that the scenario asked for
        it.
        """
        if self.state is ProcessState.DOWN:
            return
        self._stop(how, on_purpose=on_purpose)
        for endpoint in list(self.host.endpoints):
            endpoint.close()
        self.disk.kill()

    def power_off(self) -> None:
        """Cut the host's power. Peers are not notified, and unsynced data may be lost."""
        if self.state is not ProcessState.DOWN:
            self._stop(POWER_OFF, on_purpose=True)
        for endpoint in list(self.host.endpoints):
            endpoint.vanish()
        self.host.powered = False
        self.lost_power = True
        self.power_cuts += 1
        self.disk.power_cut(self._disk_rng)
        self.files.power_cut(self._files_rng)

    def erase(self) -> None:
        """Restore an empty disk and the initial configuration file, if the process is down."""
        if self.state is ProcessState.DOWN:
            self.erased_after = self.incarnation
            self._install()

    def _install(self) -> None:
        self.disk = NodeDisk(self._on_disk_action)
        self.files = SimFiles()
        self.files.install(self.path, encode("\n".join(self._directives) + "\n"))
        self.files.on_action = self._on_disk_action

    @property
    def state_disk(self) -> SimDisk:
        """The disk with the file in which the server keeps its votes."""
        return self.files.disk

    def fill_disk(self, *, is_full: bool) -> None:
        """Make writes fail with ENOSPC or, if ``is_full`` is false, succeed again."""
        self.disk.free_bytes = self.files.disk.free_bytes = 0 if is_full else None

    def _stop(self, how: str, *, on_purpose: bool) -> None:
        self.end = how
        self.ended_us = self.world.now_us
        self.exited_unexpectedly = not on_purpose
        if self.state is ProcessState.PAUSED:
            self.resumed_us = self.ended_us
        self.slow_sync_end_us = min(self.slow_sync_end_us, self.ended_us)
        self.record_fault()
        self.state = ProcessState.DOWN
        self.trace.add(self.world.now_us, "down", self.name, how)
        self.program.ended()
        self.host.ports.clear()
        self._inbox.clear()
        self._held_until_us = 0
        self._is_held = False

    def pause(self) -> None:
        """Suspend the process (SIGSTOP)."""
        if self.state is ProcessState.UP:
            self.state = ProcessState.PAUSED
            self.paused_us = self.world.now_us
            self.record_fault()
            self.trace.add(self.world.now_us, "pause", self.name)

    def resume(self) -> None:
        """Continue a paused process (SIGCONT) and handle its queued events."""
        if self.state is ProcessState.PAUSED:
            self.state = ProcessState.UP
            self.resumed_us = self.world.now_us
            recovery_us = recovered_us(self.fault_free_us, self.world.now_us)
            self.fault_free_us = max(recovery_us, self.slow_sync_end_us)
            self.trace.add(self.world.now_us, "resume", self.name)
            self._run_inbox()

    def record_fault(self, duration_us: int = 0) -> None:
        """Record that a fault, or a stall that resembles one, affects this node from now on.

        ``duration_us`` is its length, if known. The checks tolerate timeouts during a fault.
        """
        self.fault_free_us = max(self.world.now_us + duration_us, self.slow_sync_end_us)

    def hold(self, duration_us: int) -> None:
        """Block the process for ``duration_us``, from the end of the current batch."""
        self._held_until_us = self.now_us + duration_us

    def _on_disk_action(self, action: str) -> None:
        self.trace.add(self.world.now_us, "disk", self.name, action)
        if action in _SYNCING and self.in_batch:
            self.hold(self.sync_us)
            if self.sync_us > SLOW_US:
                if self.slow_sync_end_us < self.world.now_us:
                    self.slow_sync_start_us = self.world.now_us
                self.slow_sync_end_us = self.now_us
                self.record_fault()

    def log(self, level: LogLevel, text: str) -> None:
        """Write a line to the program's log."""
        if self.disk.defer(lambda: self.log(level, text)):
            return  # logged by a child process: deferred together with the child's disk writes
        self.lines.append((self.world.now_us, level, text))
        self.trace.add(self.world.now_us, "log", self.name, level, text)

    # Events. Each runs in a batch, now or when the process continues.

    def listen(self, port: int) -> None:
        """Accept connections to a port until the process ends."""
        self.host.ports[port] = self._accept

    def _accept(self, endpoint: Endpoint) -> None:
        endpoint.owner = self
        self.later(self.program.accepted, endpoint)

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        """Pass incoming data to the program, or queue it while the process cannot run."""
        if self.state is ProcessState.UP and not self._is_held:
            self._run_batch(self.program.received, endpoint, data)
        else:
            self._inbox.append(partial(self.program.received, endpoint, data))

    def opened(self, endpoint: Endpoint) -> None:
        """Tell the program that an outgoing connection is established."""
        self.later(self.program.opened, endpoint)

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        """Tell the program that a connection was lost or could not be opened."""
        self.later(self.program.lost, endpoint, reason)

    def drained(self, endpoint: Endpoint) -> None:
        """Tell the program that a connection's send queue has become empty."""
        self.later(self.program.drained, endpoint)

    # Batches

    def later(self, call: Callable[..., None], *args: Any) -> None:
        """Run ``call(*args)`` in a batch as soon as the process can run, unless it exits first."""
        if self.state is ProcessState.UP and not self._is_held:
            if not self.in_batch:
                self._run_batch(call, *args)
                return
            self.world.after(0, self._run_inbox)
        if self.state is not ProcessState.DOWN:
            self._inbox.append(partial(call, *args))

    def _run_batch(self, call: Callable[..., None], *args: Any) -> None:
        """Run ``call(*args)`` as one event loop iteration; send the output unless blocked."""
        program = self.program
        self.in_batch = True
        try:
            program.begin_batch()
            call(*args)
            program.end_batch()
            if self.on_batch is not None:
                self.on_batch(self)
            if self.disk.pending:
                self._schedule_syncs()
            if self._held_until_us > self.world.now_us:
                self._is_held = True
                self.world.at(self._held_until_us, self._release_held, self.incarnation)
            else:
                program.emit()
        except ProcessEnd as end:
            self._exit(end)
        except PowerCut:
            self.power_off()
        except Exception as error:
            self._defect(error)
        finally:
            self.in_batch = False

    def _run_inbox(self) -> None:
        """Handle all queued events in one event loop iteration."""
        if self._is_held or self.state is not ProcessState.UP:
            return
        inbox, self._inbox = self._inbox, []
        if self._cron_missed:
            self._cron_missed = False
            inbox.append(self.program.cron)
        self._run_batch(self._take_all, inbox)

    def _take_all(self, inbox: list[Callable[[], None]]) -> None:
        for handle_event in inbox:
            handle_event()

    def _schedule_syncs(self) -> None:
        pending, self.disk.pending = self.disk.pending, []

        def finish(incarnation: int) -> None:
            if self.is_same_process(incarnation):
                for each in pending:
                    each()

        self.world.after(self.sync_us, finish, self.incarnation)

    def _release_held(self, incarnation: int) -> None:
        if not self.is_same_process(incarnation):
            return
        if self.state is ProcessState.PAUSED or self._held_until_us > self.world.now_us:
            self.world.after(US_PER_MS, self._release_held, incarnation)
            return
        self._is_held = False
        try:
            self.program.emit()
        except ProcessEnd as end:
            self._exit(end)
        except Exception as error:
            self._defect(error)
        if self._inbox or self._cron_missed:
            self._run_inbox()

    def _defect(self, error: Exception) -> None:
        """Report the program's unexpected exception as a defect, and kill the process."""
        text = "\n".join(error_lines(error))
        self.has_raised = True
        self.on_defect(f"{self.name}: {text}")
        self.kill("defect", on_purpose=False)

    def _exit(self, end: ProcessEnd) -> None:
        self.kill(str(end), on_purpose=end.on_purpose)
        if end.restart_us is not None:
            self.world.after(end.restart_us, self.boot)

    def _on_cron(self, incarnation: int) -> None:
        if not self.is_same_process(incarnation):
            return
        self.world.after(US_PER_S // self.program.hz, self._on_cron, incarnation)
        if self.state is ProcessState.PAUSED or self._is_held:
            self._cron_missed = True
        else:
            self._run_batch(self.program.cron)

    # Commands from outside the network

    def ask(self, argv: list[bytes], on_reply: OnReply, connection: str = "") -> bool:
        """Send the program a command, bypassing the network. Return False if the process is down.

        Commands with the same ``connection`` name share a connection. ``on_reply`` is called with
        the reply, possibly at once. It is not called if the process or the connection ends first.
        """
        if self.state is ProcessState.DOWN:
            return False
        self.later(self.program.command, argv, on_reply, connection)
        return True

    def answer(self, requests: list[list[bytes]], connection: str) -> list[Reply]:
        """Run the requests of a blocking call from another node (MIGRATE) and return the replies.

        Replies are missing if this process cannot run now. They are returned without delay; the
        caller simulates the waiting time.
        """
        found: list[Reply] = []
        if self.state is ProcessState.UP and not self._is_held and not self.in_batch:
            self._run_batch(self._take_requests, requests, found, connection)
            if self.state is ProcessState.UP and self._is_held:
                self.program.reply_now(connection)
        return found

    def _take_requests(
        self, requests: Iterable[list[bytes]], found: list[Reply], connection: str
    ) -> None:
        for argv in requests:
            self.program.command(argv, found.append, connection)

    def ask_now(self, *args: str | bytes) -> Reply:
        """Run a non-blocking command and return its reply, or NO_ANSWER if the process cannot run.

        A process that is blocked for at most a millisecond, as by a fast fsync, does reply.
        """
        found: list[Reply] = []
        if self._can_reply():
            argv = [encode(arg) if isinstance(arg, str) else arg for arg in args]
            self._run_batch(self._take_requests, [argv], found, "")
            if self._is_held and self._can_reply():
                self.program.reply_now("")
        return found[0] if found else NO_ANSWER

    def _can_reply(self) -> bool:
        is_free = self._held_until_us <= self.world.now_us + _SHORT_BLOCK_US
        return self.state is ProcessState.UP and is_free and not self.in_batch


def _last_calls(error: BaseException | None) -> str:
    """Return an exception's places in the server, as lines to append to a message."""
    if error is None:
        return ""
    return "".join(f"\n{line}" for line in server_calls(traceback.extract_tb(error.__traceback__)))
