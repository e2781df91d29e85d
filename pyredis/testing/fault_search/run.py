"""One run of the fault search: it records a test's commands, or injects a fault at one of them."""

from __future__ import annotations

import contextlib
from collections import Counter, deque
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.testing import current
from pyredis.testing.errors import UsageError
from pyredis.testing.fault_search.cases import (
    FAULTS,
    Case,
    FaultName,
    Pairing,
    Recording,
    SentCommand,
)
from pyredis.testing.fault_search.marks import exemptions, fault_in_progress
from pyredis.testing.groups.cluster import Cluster
from pyredis.testing.groups.runtime import GroupRuntime
from pyredis.testing.node import InProcessNode
from pyredis.testing.originals import Thread, allocate_lock
from pyredis.testing.runtime import RUNTIMES

if TYPE_CHECKING:
    from pyredis.testing.channel import Channel
    from pyredis.testing.faults import Fault
    from pyredis.testing.groups.group import GroupNode
    from pyredis.testing.recorder import Call
    from pyredis.testing.session.parent import SessionServer

    Target = InProcessNode | SessionServer

_SHOWN_COMMANDS: Final = 10  # on either side of the one that a fault has hit


class Hit(NamedTuple):
    """The command at which a fault was injected. ``str()`` gives a clause that says so."""

    case: Case  # with the number that the command has in this run
    command: SentCommand

    def __str__(self) -> str:
        return FAULTS[self.case.fault].format(self.command)


class Run:
    """The commands that the test's servers receive during ``watching``.

    ``delay_s`` is how long a reply is late or an outage lasts, in real time. Without a ``pairing``,
    the command of the case is found by its number alone.

    Attributes:
        recording: The commands, if the run has no case.
        hit: Where the fault was injected, or None.
        has_client_left: The client did not wait for the reply that a failover had held back.
    """

    def __init__(
        self, case: Case | None = None, delay_s: float = 0, pairing: Pairing | None = None
    ) -> None:
        self.case = case
        self._delay_s = delay_s
        self._pairing = pairing
        self.recording = Recording()
        self.hit: Hit | None = None
        self.has_client_left = False
        self._counts: Counter[str] = Counter()  # of the commands, by name
        self._earlier: deque[Call] = deque(maxlen=_SHOWN_COMMANDS)  # than the hit
        self._later: list[Call] = []
        self._faults: dict[Target, list[Fault]] = {}
        self._watching = allocate_lock()  # held during ``watching``

    @property
    def has_fired(self) -> bool:
        """Whether the fault has happened as its case describes it."""
        if self.hit is None:
            return False
        if self.hit.case.fault == "lost-write":  # it has to lose a write that was acknowledged
            return self.hit.command.call.changed_data and not self.has_client_left
        return True

    def commands_around_hit(self) -> str:
        """Return the lines of a report. Faults see no handshakes, so there are none."""
        assert self.hit is not None
        lines = [f"    {each}" for call in self._earlier for each in (*call.queued, call)]
        lines += [f"    {each}" for each in self.hit.command.call.queued]
        lines.append(f">>> {self.hit.command.call}")
        shown = self._later[:_SHOWN_COMMANDS]
        lines += [f"    {each}" for call in shown for each in (*call.queued, call)]
        return "\n".join(lines if shown == self._later else [*lines, "    ..."])

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Watch the servers that are running, and those that start meanwhile."""
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(self._end_faults)
            cleanup.enter_context(self._watching)
            InProcessNode.on_any_start.append(self._watch)
            cleanup.callback(InProcessNode.on_any_start.remove, self._watch)
            for runtime in list(RUNTIMES):
                with runtime.lock:
                    for node in list(runtime.nodes):
                        self._watch(node)
            if current.session is not None:
                self._arm(current.session)
            yield

    def _end_faults(self) -> None:
        with fault_in_progress:  # the test may have ended without waiting for a reply
            while self._faults:
                for fault in self._faults.popitem()[1]:
                    fault._is_protected = False
                    fault.end()

    def _watch(self, node: InProcessNode) -> None:
        if node.is_up and node.engine.mode != "sentinel":
            self._arm(node)

    def _arm(self, node: Target) -> None:
        if self.hit is None and node not in self._faults:
            self._faults[node] = self._create_faults(node)
            if self.case is not None:
                self._faults[node].append(node.faults.record(where=self._note_later))
            for fault in self._faults[node]:
                # Otherwise, the commands after a test's ``faults.clear()`` would go unnoticed.
                fault._is_protected = True

    def _create_faults(self, node: Target) -> list[Fault]:
        faults = node.faults
        if self.case is None:
            return [faults.record(where=lambda call: self._record(node, call))]

        def is_target(call: Call) -> bool:
            return self._is_target(node, call)

        def is_hit(call: Call) -> bool:
            return self.hit is not None and call is self.hit.command.call

        def around(steps: Iterator[None]) -> list[Fault]:
            """Run ``steps`` up to its ``yield`` before the command, and the rest after it."""
            step = self._action(node, lambda: next(steps, None))
            return [
                faults.before_next(step, where=is_target, optional=True),
                faults.after_next(step, where=is_hit, optional=True),
            ]

        match self.case.fault:
            case "lost-reply":
                return [faults.lose_next_reply(where=is_target, optional=True)]
            case "dropped-connection":
                return [faults.drop_next(where=is_target, optional=True)]
            case "restart" | "empty-restart":
                keep_data = self.case.fault == "restart"
                restart = self._action(node, lambda: _restart(node, keep_data=keep_data))
                return [faults.after_next(restart, where=is_target, optional=True)]
            case "script-flush":
                flush = self._action(node, lambda: self._flush_scripts(node))
                return [faults.before_next(flush, where=is_target, optional=True)]
            case "outage":
                outage = self._outage_action(node)
                return [faults.before_next(outage, where=is_target, optional=True)]
            case "late-reply":
                return [faults.delay_next_reply(self._delay_s, where=is_target, optional=True)]
        if not isinstance(node, InProcessNode):
            return []  # the other faults need a group
        steps = self._lose_write if self.case.fault == "lost-write" else self._move_slot
        return around(steps(node))

    def _count(self, call: Call) -> SentCommand | None:
        """Give a command its position, or return None if it is exempt."""
        if exemptions or current.actors:
            self.recording.exempt_count += 1
            return None
        self._counts[call.full_name] += 1
        return SentCommand(call, self._counts.total(), self._counts[call.full_name])

    def _record(self, node: Target, call: Call) -> bool:
        """Note the cases of a command. This is a ``where`` that never matches."""
        if command := self._count(call):
            possible = (fault for fault in FAULTS if _is_possible(fault, node, command))
            self.recording.add(command, (each for each in possible if _has_effect(each, command)))
        return False

    def _note_later(self, call: Call) -> bool:
        """Note a command that follows the hit. This is a ``where`` that never matches."""
        if self.hit is None or len(self._later) > _SHOWN_COMMANDS:
            return False
        hit = self.hit.command.call
        # From the session's server, each call arrives as a new object.
        is_copy = self.hit.case.fault == "script-flush" and call.error is not None
        if call is not hit and not (is_copy and not self._later and call.args == hit.args):
            self._later.append(call)
        return False

    def _is_target(self, node: Target, call: Call) -> bool:
        case = self.case
        assert case is not None
        command = self._count(call) if self.hit is None else None
        if command is None:
            return False
        here = command.case(case.fault)
        is_wanted = self._pairing.is_wanted(command) if self._pairing else here == case
        if not (is_wanted and _is_possible(case.fault, node, command)):
            self._earlier.append(call)
            return False
        self.hit = Hit(here, command)
        return True

    def _action(self, node: Target, act: Callable[[], object]) -> Callable[[], None]:
        def action() -> None:
            with fault_in_progress:
                if not _is_closed(node):
                    act()

        return action

    def _outage_action(self, node: Target) -> Callable[[], None]:
        def begin() -> None:
            if _is_closed(node):
                return
            with contextlib.ExitStack() as outage:
                outage.enter_context(fault_in_progress)
                refusal = node.faults.refuse_connections(optional=True)
                outage.callback(refusal.end)
                node.faults.drop_connections(optional=True)
                # The command's client notices nothing until this action has returned.
                Thread(self._end_outage, outage.pop_all())

        return begin

    def _end_outage(self, outage: contextlib.ExitStack) -> None:
        """End an outage after the delay, or as soon as the test has ended."""
        with outage:
            self._watching.acquire(timeout=self._delay_s)

    def _flush_scripts(self, node: Target) -> None:
        assert self.hit is not None
        if not self.hit.command.assumes_script:
            return  # the program has met this fault already, on a server that outlives the runs
        if isinstance(node, InProcessNode):
            with node.runtime.lock:
                node.flush_scripts()
        else:
            node.call("flush_scripts")

    def _lose_write(self, node: InProcessNode) -> Iterator[None]:
        """The write is acknowledged and lost. The old primary comes back as a replica."""
        assert self.hit is not None
        primary = _member(node)
        with node.runtime.lock:
            channel = _channel_of(node, self.hit.command.call)
        lags = [each.lag(optional=True) for each in primary._group._followers(primary)]
        yield
        with node.runtime.changing():
            # The rest of a pipeline runs, too. Without its replies, the client would write again.
            if channel.proxy is not None:
                node.later(channel.proxy.proceed)
                node.runtime.run()
            primary.kill()
            for lag in lags:
                lag.end()
            _settle(node)
            primary.restart()
            _settle(node)
            node.runtime.catch_up()
            self.has_client_left = channel.has_client_left

    def _move_slot(self, node: InProcessNode) -> Iterator[None]:
        """The command gets ASK or TRYAGAIN, and later ones get MOVED."""
        cluster = _member(node)._group
        assert isinstance(cluster, Cluster)
        assert self.hit is not None
        key = self.hit.command.keys[0]
        with cluster.begin_slot_move(key, keys=[key]):
            yield
        _settle(node)


def _has_effect(fault: FaultName, command: SentCommand) -> bool:
    """Return whether a fault matters to an executed command. Only a write can be lost."""
    if fault == "script-flush":
        return command.assumes_script
    return fault != "lost-write" or command.call.changed_data


def _is_possible(fault: FaultName, node: Target, command: SentCommand) -> bool:
    if fault == "late-reply":
        return not command.name.endswith("SUBSCRIBE")  # clients do not wait for that reply
    if fault not in ("lost-write", "slot-move"):
        return True
    if not isinstance(node, InProcessNode) or not isinstance(node.runtime, GroupRuntime):
        return False
    member = _member(node)
    group = member._group
    if fault == "lost-write":
        return bool(group._followers(member))
    return isinstance(group, Cluster) and bool(command.keys) and len(group.primaries) > 1


def _member(node: InProcessNode) -> GroupNode:
    assert isinstance(node.runtime, GroupRuntime)
    return next(each for each in node.runtime.group.nodes if each._node is node)


def _channel_of(node: InProcessNode, call: Call) -> Channel:
    by_client_id = {each.session.id: each for each in node.channels if each.session is not None}
    return by_client_id[call.client_id]


def _is_closed(node: Target) -> bool:
    return isinstance(node, InProcessNode) and node.runtime.closed


def _restart(node: Target, *, keep_data: bool) -> None:
    if not isinstance(node, InProcessNode):
        node.call("restart_without_gap", keep_data=keep_data)
        return
    with node.runtime.lock:
        node.restart_without_gap(keep_data=keep_data)
        _settle(node)


def _settle(node: InProcessNode) -> None:
    """Let a group recover while all clients wait, so that timing does not decide a case."""
    if isinstance(node.runtime, GroupRuntime):
        group = node.runtime.group
        with contextlib.suppress(UsageError):  # the test's own faults may prevent a recovery
            group._simulate_until(group._why_unsettled)
