"""One run of the fault search: it records a test's commands, or injects a fault at one of them.

A command is identified by its name and by how many of that name came before it. Unlike its
arguments or its position, that stays the same if keys are random or if threads take other turns.
"""

from __future__ import annotations

import contextlib
from _thread import RLock
from collections import Counter
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.testing import current
from pyredis.testing.errors import UsageError
from pyredis.testing.fault_search.marks import exemptions
from pyredis.testing.groups.cluster import Cluster
from pyredis.testing.groups.group import GroupRuntime
from pyredis.testing.node import InProcessNode
from pyredis.testing.runtime import RUNTIMES

if TYPE_CHECKING:
    from pyredis.testing.faults import Fault
    from pyredis.testing.groups.group import GroupNode
    from pyredis.testing.recorder import Call
    from pyredis.testing.session.parent import SessionServer

    Target = InProcessNode | SessionServer

FAULTS: Final = {
    "lost-reply": "the reply to {} is lost",
    "dropped-connection": "the connection drops before {} is executed",
    "restart": "the server restarts after {}",
    "late-reply": "the reply to {} comes late",
    "failover": "the primary dies after {}, before that write is replicated",
    "slot-move": "the slot moves to another node during {}",
}
"""The faults that can be tried, by name, and the clause that describes each."""

_SHOWN_MAX: Final = 100  # characters of a transaction; of a longer one only the names are shown


class Plan(NamedTuple):
    """One fault at the ``nth`` command of a name. ``str()`` gives ``lost-reply:INCRBY:1``."""

    fault: str
    command: str
    nth: int

    @classmethod
    def parse(cls, text: str) -> Plan:
        """Return the plan that ``str()`` has described. Raises UsageError."""
        match text.split(":"):
            case [fault, command, nth] if fault in FAULTS and nth.isdecimal():
                return cls(fault, command.upper(), int(nth))
        raise UsageError(
            f"--pyredis-fault takes a value such as lost-reply:INCRBY:1, not {text!r}."
        )

    def __str__(self) -> str:
        return f"{self.fault}:{self.command}:{self.nth}"


class Run:
    """The commands that the test's servers receive during ``watching``.

    ``delay_s`` is how long a late reply is held back, in real time.

    Attributes:
        plans: If the run has no plan, every fault that applies to each of its commands, and how
            often that command, or that script, has been sent until then.
        commands: The number of commands.
        hit: The command at which the fault was injected, or None.
    """

    def __init__(self, plan: Plan | None = None, delay_s: float = 0) -> None:
        self.plan = plan
        self._delay_s = delay_s
        self.plans: dict[Plan, int] = {}
        self.commands = 0
        self.hit: Call | None = None
        self._position = 0  # of ``hit`` among all commands
        self._counts: Counter[str] = Counter()
        self._repetitions: Counter[tuple[str, bytes]] = Counter()
        self._faults: dict[Target, list[Fault]] = {}
        self._acting = RLock()

    def describe(self) -> str:
        """Return the clause that says which fault has hit which command."""
        assert self.plan is not None
        assert self.hit is not None
        calls = *self.hit.queued, self.hit
        shown = "; ".join(map(str, calls))
        if self.hit.queued and len(shown) > _SHOWN_MAX:
            shown = "; ".join(each.full_name for each in calls)
        return FAULTS[self.plan.fault].format(f"`{shown}` (command {self._position})")

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Watch the servers that are running, and those that start meanwhile."""
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(self._end_faults)
            InProcessNode.on_any_start.append(self._watch)
            cleanup.callback(InProcessNode.on_any_start.remove, self._watch)
            for runtime in list(RUNTIMES):
                with runtime.lock:
                    for node in list(runtime.nodes):
                        self._watch(node)
            if current.session is not None:
                self._faults[current.session] = self._arm(current.session)
            yield

    def _end_faults(self) -> None:
        with self._acting:  # the test may have ended without waiting for a reply
            while self._faults:
                for fault in self._faults.popitem()[1]:
                    fault.end()

    def _watch(self, node: InProcessNode) -> None:
        if not node.is_up or node.engine.mode == "sentinel":
            return
        if self.hit is not None or any(each in node.armed for each in self._faults.get(node, ())):
            return  # a restart keeps the faults, unlike a reset
        self._faults[node] = self._arm(node)

    def _arm(self, node: Target) -> list[Fault]:
        faults = node.faults
        if self.plan is None:
            return [faults.record(where=lambda call: self._record(node, call))]

        def is_target(call: Call) -> bool:
            return self._is_target(node, call)

        def is_hit(call: Call) -> bool:
            return call is self.hit

        def around(steps: Iterator[None]) -> list[Fault]:
            """Run ``steps`` up to its ``yield`` before the command, and the rest after it."""
            step = self._action(node, lambda: next(steps, None))
            return [
                faults.before_next(step, where=is_target, optional=True),
                faults.after_next(step, where=is_hit, optional=True),
            ]

        match self.plan.fault:
            case "lost-reply":
                return [faults.lose_next_reply(where=is_target, optional=True)]
            case "dropped-connection":
                return [faults.drop_next(where=is_target, optional=True)]
            case "restart":
                restart = self._action(node, lambda: _restart(node))
                return [faults.after_next(restart, where=is_target, optional=True)]
            case "late-reply":
                return [faults.delay_next_reply(self._delay_s, where=is_target, optional=True)]
        if not isinstance(node, InProcessNode):
            return []  # the other faults need a group
        return around(_fail_over(node) if self.plan.fault == "failover" else self._move_slot(node))

    def _count(self, call: Call) -> tuple[str, int] | None:
        """Return the name and the number of a command, or None if it is exempt."""
        if exemptions or current.actors:
            return None
        name = call.full_name.replace(" ", "-")
        self.commands += 1
        self._counts[name] += 1
        return name, self._counts[name]

    def _record(self, node: Target, call: Call) -> bool:
        """Note the plans for a command. This is a ``where`` that never matches."""
        if identity := self._count(call):
            name, nth = identity
            script = call.args[1] if call.name.startswith(("EVAL", "FCALL")) else b""
            self._repetitions[name, script] += 1
            for fault in FAULTS:
                if _applies(fault, node, call):
                    self.plans[Plan(fault, name, nth)] = self._repetitions[name, script]
        return False

    def _is_target(self, node: Target, call: Call) -> bool:
        assert self.plan is not None
        if self.hit is not None or self._count(call) != (self.plan.command, self.plan.nth):
            return False
        if not _is_possible(self.plan.fault, node, call):
            return False
        self.hit = call
        self._position = self.commands
        return True

    def _action(self, node: Target, act: Callable[[], object]) -> Callable[[], None]:
        def action() -> None:
            with self._acting:
                if not (isinstance(node, InProcessNode) and node.runtime.closed):
                    act()

        return action

    def _move_slot(self, node: InProcessNode) -> Iterator[None]:
        """The command gets ASK or TRYAGAIN, and later ones get MOVED."""
        cluster = _member(node)._group
        assert isinstance(cluster, Cluster)
        assert self.hit is not None
        key = _keys(self.hit)[0]
        with cluster.begin_slot_move(key, keys=[key]):
            yield
        _settle(node)


def _applies(fault: str, node: Target, call: Call) -> bool:
    """Return whether a fault is worth a run at a command that has been executed."""
    return _is_possible(fault, node, call) and (fault != "failover" or call.changed_data)


def _is_possible(fault: str, node: Target, call: Call) -> bool:
    if fault == "late-reply":
        return not call.name.endswith("SUBSCRIBE")  # clients do not wait for that reply
    if fault not in ("failover", "slot-move"):
        return True
    if not isinstance(node, InProcessNode) or not isinstance(node.runtime, GroupRuntime):
        return False
    member = _member(node)
    group = member._group
    if fault == "failover":
        return bool(group._followers(member))
    return isinstance(group, Cluster) and bool(_keys(call)) and len(group.primaries) > 1


def _keys(call: Call) -> list[bytes]:
    return [key for each in (*call.queued, call) for key in each.keys]


def _member(node: InProcessNode) -> GroupNode:
    assert isinstance(node.runtime, GroupRuntime)
    return next(each for each in node.runtime.group.nodes if each._node is node)


def _restart(node: Target) -> None:
    if not isinstance(node, InProcessNode):
        node.restart()
        return
    with node.runtime.lock:
        node.restart()
        _settle(node)


def _fail_over(node: InProcessNode) -> Iterator[None]:
    """The write is acknowledged and lost. The old primary comes back as a replica."""
    primary = _member(node)
    lags = [each.lag(optional=True) for each in primary._group._followers(primary)]
    yield
    with node.runtime.lock:
        primary.kill()
        for lag in lags:
            lag.end()
        _settle(node)
        primary.restart()
        _settle(node)


def _settle(node: InProcessNode) -> None:
    if isinstance(node.runtime, GroupRuntime):
        with contextlib.suppress(UsageError):  # the test's own faults may prevent a recovery
            node.runtime.group.settle()
