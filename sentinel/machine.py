"""The Sentinel state machine: events in, actions out, no I/O.

A driver (``server/service.py``, in a real process and in the simulator) runs it.
``now_ms`` comes from a monotonic clock. Client commands are calls of methods here and of functions
in ``server/admin.py``. They can queue actions too, so the driver performs ``take()`` before it
sends their replies.

Only a ``Tick`` runs the rules of the groups that are due (``scheduler.py``). The driver delivers
it after all other events of a batch, so that no rule acts while the answer that it waits for is
unread. The exception is a failover with a handover, which advances with each event.

The driver has these further duties:

- It performs the actions in order, and then calls ``performed()``. A ``Persist`` precedes every
  message that depends on it, so the driver continues only when the file is durable, and reports the
  result with ``saved()``. After a failure, Sentinel warns, retries every 5 s, and keeps monitoring
  and voting from memory.
- It calls ``take()`` once per batch, which returns at most one ``Persist``. Newly discovered
  servers are written at most five times a second.
- For ``Resolve`` it starts a DNS lookup in the background, and delivers the event ``Resolved``.
- Each decision is an action too (``model/events.py``). The driver passes it to the functions in
  ``service.observers``; the simulator keeps it in ``SimSentinelNode.events``.
"""

from collections.abc import Iterable

from pyredis.base.interfaces.machine import Connected, Lost, Persist, Received, Tick
from pyredis.base.interfaces.machine import Event as LinkEvent
from pyredis.base.interfaces.system import Clock, Rng
from pyredis.base.timers import NEVER
from pyredis.config.config import SentinelLine
from pyredis.sentinel import configuration, extensions
from pyredis.sentinel.model import identity
from pyredis.sentinel.model.actions import Action, Resolved, ScriptEnded, ScriptStarted
from pyredis.sentinel.model.events import MonitoringStarted
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import MonitoredNode
from pyredis.sentinel.model.messages import parse_hello
from pyredis.sentinel.model.names import RETRY_MS
from pyredis.sentinel.model.settings import GroupSettings, Settings
from pyredis.sentinel.model.shared import Environment, Shared
from pyredis.sentinel.model.votes import NO_CANDIDATE, Refusal, Vote
from pyredis.sentinel.rules import election, epochs
from pyredis.sentinel.rules.tilt import Tilt
from pyredis.sentinel.scheduler import Scheduler, receive_hello

SAVE_DELAY_MS = 200  # minimum time between two writes that only record discovered members
SAVE_RETRY_MS = 5000  # time from a failed write to the next attempt

Event = LinkEvent | Resolved | ScriptStarted | ScriptEnded


class Sentinel:
    """The state machine of one Sentinel, with all the groups that it monitors."""

    def __init__(
        self, settings: Settings, clock: Clock, rng: Rng, environment: Environment
    ) -> None:
        """Create the state machine. ``clock`` is read only to detect wall clock jumps."""
        self.settings = settings
        if not settings.my_id:
            settings.my_id = f"{rng.getrandbits(160):040x}"
        self.shared = Shared(self, settings, rng, environment)
        self.groups: dict[str, Group] = {}
        self._clock = clock
        self.tilt = Tilt(self.shared)
        self._scheduler = Scheduler(self.shared)
        self._save_ms = 0  # the earliest time for a write that ``save_soon`` has asked for
        self._last_run_ms = 0  # the time of the last call of ``finish``
        self._iteration_ms = NEVER  # when the event loop should next complete an iteration
        self._due_ms: int | None = None  # the last result of ``deadline``

    # Driver interface

    def load(self, now_ms: int, lines: Iterable[SentinelLine]) -> None:
        """Apply the ``sentinel`` lines of a configuration file. Raise LineError for a bad one."""
        configuration.read(self, now_ms, lines)

    def configuration(self) -> list[tuple[str, str]]:
        """Return the current state as lines of the configuration file: ``(option, line)`` pairs."""
        return configuration.write(self)

    def start(self, now_ms: int) -> list[Action]:
        """Start monitoring. Return the actions to perform."""
        self.begin(now_ms)
        return self.take()

    def step(self, now_ms: int, event: Event) -> list[Action]:
        """Process one event. Return the actions to perform, in order."""
        self.handle(now_ms, event)
        return self.take()

    def begin(self, now_ms: int) -> None:
        """Start monitoring, and leave the resulting actions queued for ``take``."""
        self.shared.save()  # a newly generated ID must survive a restart
        self.shared.log("warning", f"Sentinel ID is {self.settings.my_id}")
        for group in self.groups.values():
            primary = group.as_member(group.primary)
            group.emit(MonitoringStarted(group.name, primary, group.settings.quorum))
        self.handle(now_ms, Tick())

    def handle(self, now_ms: int, event: Event) -> None:
        """Process one event, and leave the resulting actions queued for ``take``."""
        self.check_clocks(now_ms)
        if isinstance(event, (Received, Connected, Lost)):
            connection = self.shared.outbox.connections.get(event.link)
            if connection is None:
                pass  # we have already closed this connection
            elif type(event) is Received:
                connection.link.received(now_ms, connection, event.data)
            elif type(event) is Connected:
                connection.link.connected(now_ms, connection, event.address)
            elif type(event) is Lost:
                del self.shared.outbox.connections[event.link]
                connection.link.lost(now_ms, connection, reason=event.reason)
        elif type(event) is Resolved:
            self.shared.names.resolved(now_ms, event.name, event.addresses)
        elif type(event) is ScriptEnded:
            self.shared.scripts.ended(now_ms, event)
        elif type(event) is ScriptStarted:
            self.shared.scripts.started(event)
        else:
            assert type(event) is Tick
            self._scheduler.tick(now_ms)
        self.finish(now_ms)

    def deadline(self) -> int | None:
        """Return when the driver must deliver the next ``Tick``, or None if no timer is pending."""
        shared = self.shared
        times = (
            self._scheduler.deadline_ms,
            shared.scripts.deadline_ms,
            self._save_ms if shared.has_unsaved else None,
            self.tilt.ends_ms if shared.in_tilt else None,
        )
        self._due_ms = min((time_ms for time_ms in times if time_ms is not None), default=None)
        return self._due_ms

    def take(self) -> list[Action]:
        """Return the actions to carry out, in order. At most one of them is a ``Persist``."""
        shared = self.shared
        actions = shared.outbox.take()
        if shared.save_at is not None:
            actions.insert(shared.save_at, Persist(self.configuration()))
            shared.save_at = None
            shared.has_unsaved = False
        return actions

    def performed(self, now_ms: int) -> None:
        """Record that the actions of ``take`` are done. A ``Persist`` makes ``now_ms`` later."""
        self._scheduler.end_tick(now_ms)

    def saved(self, error: str = "") -> None:
        """Process the result of a ``Persist``; ``error`` is empty on success.

        As in Redis, a Sentinel that cannot write its file goes on, and votes from memory.
        """
        self.shared.save_error = error
        if error:
            self._save_ms = self._last_run_ms + SAVE_RETRY_MS
            self.shared.save_soon()

    # Groups and timers

    def add_group(self, now_ms: int, name: str, host: str, port: int, quorum: int) -> Group:
        """Start monitoring the primary at ``host:port`` under ``name``. Return the new group."""
        periods = self.shared.periods
        settings = GroupSettings(quorum, periods.down_after_ms, periods.failover_timeout_ms)
        group = self.groups[name] = Group(now_ms, self.shared, name, host, port, settings)
        extensions.attach(group)
        self._scheduler.add(group, now_ms)
        return group

    def on_loop_iteration(self, now_ms: int, period_ms: int) -> None:
        """Record an iteration of the event loop; the next one is due in ``period_ms``.

        Idle ticks are left out, so ``deadline`` alone would hide up to a second of a stall.
        """
        self.check_clocks(now_ms)
        self._iteration_ms = now_ms + period_ms

    def check_clocks(self, now_ms: int) -> None:
        """Start or end TILT mode (``rules/tilt.py``). Call this before acting on any input."""
        due_ms = self._due_ms if self.groups else None
        if due_ms is not None:
            due_ms = min(due_ms, self._iteration_ms)
        if self.tilt.check(now_ms, self._clock.now_ms(), due_ms):
            for group in self.groups.values():
                group.schedule_rules()

    def finish(self, now_ms: int) -> None:
        """End a step or a command: plan the changed groups' ticks, start scripts and late saves."""
        self._last_run_ms = now_ms
        self._scheduler.plan(now_ms)
        self.shared.scripts.run_due(now_ms)
        if self.shared.has_unsaved and now_ms >= self._save_ms:
            self._save_ms = now_ms + SAVE_DELAY_MS
            self.shared.save()

    # Messages from other Sentinels

    def on_channel_message(
        self, now_ms: int, group: Group, node: MonitoredNode, payload: bytes
    ) -> None:
        """Process a message from the hello channel of ``node``, unless that server is unrelated."""
        if group.extensions.admits(node):
            self.on_hello(now_ms, payload)

    def on_hello(self, now_ms: int, payload: bytes) -> None:
        """Process a hello message, from a peer directly or from a server's hello channel.

        The channel also delivers our own messages. Malformed messages and unknown groups are
        ignored.
        """
        message = parse_hello(payload)
        if message is None or (group := self.groups.get(message.group)) is None:
            return
        if message.run_id == self.settings.my_id:
            identity.check_duplicate_id(self.shared, message)
        else:
            receive_hello(group, now_ms, message)

    def is_master_down(
        self, now_ms: int, host: str, port: int, epoch: int, candidate: str
    ) -> tuple[bool, str, int]:
        """Handle SENTINEL IS-MASTER-DOWN-BY-ADDR. Return ``(is_down, leader, leader_epoch)``.

        ``is_down`` says whether the primary at that address is SDOWN. If ``candidate`` is an ID
        rather than "*", the call is also a vote request, and the other two values are our latest
        vote (``election.vote``). Otherwise they are "" and 0.
        """
        self.check_clocks(now_ms)
        for group in self.groups.values():
            if group.primary.is_at(host, port):
                break
        else:
            # Not our primary, so no vote. But the host may be a name for it that we have not
            # resolved yet.
            self.shared.names.request(now_ms, host, age_ms=RETRY_MS)  # the peer will ask again
            return False, "", 0
        # In TILT our timers are unreliable, so we confirm no failure. As in Redis, we still vote.
        is_down = group.primary.is_down and not self.shared.in_tilt
        vote = Vote()
        # A request with our own ID has come from ourselves, through an entry with a stale address.
        if candidate not in (NO_CANDIDATE, self.settings.my_id):
            if epochs.admit(self.shared, epoch):
                election.vote(group, now_ms, epoch, candidate)
            else:
                group.record_refusal(candidate, epoch, Refusal.EPOCH_TOO_LARGE)
            vote = group.vote
        self.finish(now_ms)
        return is_down, vote.leader, vote.epoch
