"""Faults that a test injects: errors, lost replies, broken connections, delays, no memory.

Faults are applied inside the node, so they affect every client in the same way, in any language.
Connections from other nodes of a group are exempt. This module says which faults exist and which
commands trigger them; ``proxy.py`` applies them to the commands of a connection.
"""

from __future__ import annotations

import datetime
import enum
import sys
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final, NamedTuple, Self, TypedDict, Unpack

from pyredis.testing import current
from pyredis.testing.clock import milliseconds
from pyredis.testing.directives import as_text
from pyredis.testing.errors import UNCHECKED, MissedFault, UsageError, check_each, check_faults
from pyredis.testing.originals import Thread, as_greenlet, get_ident, uses_gevent

if TYPE_CHECKING:
    from pyredis.testing.node import InProcessNode
    from pyredis.testing.recorder import Call
    from pyredis.testing.runtime import Runtime

_LISTED_COMMANDS: Final = 12
_NOT_EXECUTED: Final = ("MOVED ", "ASK ", "TRYAGAIN ")
_WHERE_LIMIT_S: Final = 3.0


class Kind(enum.Enum):
    """What a fault does. The value is the method that creates it."""

    ERROR = "fail_next"
    DROP = "drop_next"
    BEFORE = "before_next"
    LOST_REPLY = "lose_next_reply"
    LATE_REPLY = "delay_next_reply"
    AFTER = "after_next"
    RECORD = "record"
    DROP_ALL = "drop_connections"
    REFUSE = "refuse_connections"
    IGNORE = "ignore_connections"
    DELAY = "delay"
    NO_MEMORY = "out_of_memory"
    PAUSE = "hang"


_LASTING: Final = (Kind.REFUSE, Kind.IGNORE, Kind.DELAY, Kind.NO_MEMORY, Kind.PAUSE)
"""The faults that affect a whole server until they end."""


class Effect(NamedTuple):
    """The parameter of a fault. Each ``Kind`` uses at most one of the fields."""

    error: str = ""  # the reply of ERROR
    resets: bool = False  # whether DROP and DROP_ALL end a connection with ECONNRESET
    delay_ms: int = 0  # of DELAY and LATE_REPLY
    action: Callable[[], object] | None = None  # of BEFORE and AFTER


class Trigger(TypedDict, total=False):
    """The keywords that choose the commands which a fault hits. A command must satisfy them all.

    Commands that client libraries send on their own never match, unless ``command`` names them:
    handshakes, health checks (PING, INFO), the loading of scripts, and cluster discovery. Nor does
    an EVALSHA that gets NOSCRIPT, or a command that a script calls. While an action runs, a fault
    without ``command``, ``key`` or ``where`` hits nothing, so that the action does not use it up.

    Attributes:
        command: A name as it is sent, such as ``"INCRBY"`` or ``"CONFIG GET"``. ``"EVALSHA"``
            includes EVAL.
        key: One of the command's keys.
        where: A function that gets a ``Call`` and returns whether it matches. The server waits for
            it, so it must not use a client; the test fails if it takes 3 seconds.
        nth: Begin with the n-th matching command; by default the first.
        times: How many commands to hit; by default one. None means all, until the fault ends.
        optional: Do not fail the test if the fault fires less than ``times`` times, or never.
    """

    command: str | None
    key: str | bytes | None
    where: Callable[[Call], object] | None
    nth: int
    times: int | None
    optional: bool


class Fault:
    """A fault that is in effect until it is used up, until ``end``, or until its ``with`` ends.

    A test gets one from a method of ``Faults`` or of a group. The end of its ``with`` block checks
    it, as ``Faults.check`` does.
    """

    def __init__(self, end: Callable[[Fault], None]) -> None:
        self._end = end
        self._is_protected = False  # A test cannot end a fault of the fault search.
        self._has_fired = False
        self._hits: list[Call] = []

    def _update(self) -> None:
        """Fetch the state of a fault that is in another process."""

    @property
    def fired(self) -> bool:
        """Whether the fault is known to have affected a client."""
        self._update()
        return self._has_fired

    @property
    def hits(self) -> list[Call]:
        """The commands that the fault has hit, oldest first."""
        self._update()
        return self._hits

    @property
    def command(self) -> Call | None:
        """The first command that the fault has hit, or None."""
        return self.hits[0] if self.hits else None

    def end(self) -> None:
        """End the fault. Does nothing if it has already ended."""
        if not self._is_protected:
            self._end(self)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_type: object, *exception: object) -> None:
        self.end()
        # After an error, the fault is checked only later, since the test may expect that error.
        if error_type is None and isinstance(self, CheckedFault) and self.is_pending:
            check_each([self])


class CheckedFault(Fault):
    """A fault that fails the test with the sentence ``miss_message``, unless it fires."""

    def __init__(
        self, end: Callable[[Fault], None], owner: object, *, optional: bool, miss_message: str = ""
    ) -> None:
        super().__init__(end)
        self.owner = owner  # the runtime, or the session's server
        self.miss_message = miss_message
        self.failure: BaseException | None = None  # raised by ``where`` or by the action
        current.at_end(self.end)
        if not optional:
            UNCHECKED[self] = None

    @property
    def is_pending(self) -> bool:
        """Whether the fault may still fail the test."""
        return self in UNCHECKED

    def fire(self) -> None:
        """Note that the fault has had its effect."""
        self._has_fired = True
        if self.failure is None:
            self.dismiss()

    def dismiss(self) -> None:
        """Keep the fault from failing the test."""
        UNCHECKED.pop(self, None)

    def fail(self, error: BaseException) -> None:
        """Keep an exception of the test's own code, to raise it in the test's thread."""
        self.failure = self.failure or error
        UNCHECKED[self] = None

    def problem(self) -> BaseException | None:
        """Return the exception that fails the test, for a fault that is still pending."""
        return self.failure or MissedFault(self.miss_message)

    def error_to_raise(self, *, ignore_missed: bool) -> BaseException | None:
        """Return ``problem()``, or with ``ignore_missed`` only an error in the test's own code."""
        self._update()
        return self.failure if ignore_missed else self.problem()


class NodeFault(CheckedFault):
    """A fault that a method of ``Faults`` has armed on one or more nodes."""

    def __init__(self, faults: Faults, kind: Kind, effect: Effect, trigger: Trigger) -> None:
        super().__init__(faults._end, faults._owner, optional=trigger.get("optional", False))
        self.nodes = faults._nodes
        self.kind = kind
        self.effect = effect
        self.trigger = trigger
        self.has_ended = False
        self.is_acting = False  # its action is running, and may wait for another thread's commands
        self.seen: deque[Call] = deque(maxlen=_LISTED_COMMANDS + 1)
        self.last_setup: Call | None = None  # such commands are not in ``seen``
        self.to_skip = trigger.get("nth", 1) - 1

    def takes(self, call: Call) -> bool:
        """Return whether the fault hits ``call``, and count the hit."""
        try:
            if self.is_acting or self.failure or not self._matches(call):
                return False
        except Exception as error:
            self.fail(error)
            return False
        if self.to_skip:
            self.to_skip -= 1
            return False
        self.hit(call)
        if self.kind is not Kind.RECORD:
            for node in self.nodes:
                if call.port in (node.engine.config.port, node.engine.config.tls_port):
                    node.report_fault(f"{self.kind.value} hits {call.full_name}")
        if len(self.hits) == self.trigger.get("times", 1):
            for node in self.nodes:
                node.armed.remove(self)
        return True

    def _matches(self, call: Call) -> bool:
        command = self.trigger.get("command")
        key = self.trigger.get("key")
        where = self.trigger.get("where")
        if current.actors and command is None and key is None and where is None:
            return False
        parts = (call,) if self.kind is Kind.ERROR else (call, *call.queued)
        if command is not None:
            # After NOSCRIPT, some clients send the script itself.
            names = (command, command.replace("EVALSHA", "EVAL"))
            if not any(each.name in names or each.full_name in names for each in parts):
                return False
        elif call.is_setup or call.name == "MULTI":
            return False  # after a rejected MULTI, the transaction's commands would run one by one
        if key is not None and not any(key in each.keys for each in parts):
            return False
        if where is not None:
            return bool(where(call))
        if self.kind not in (Kind.LOST_REPLY, Kind.LATE_REPLY, Kind.AFTER):
            return True
        if command is None:
            return call.changed_data
        return not (call.error or "").startswith(_NOT_EXECUTED)

    def hit(self, call: Call) -> None:
        """Note that the fault has affected a command."""
        self._has_fired = True
        self.hits.append(call)
        if len(self.hits) >= (self.trigger.get("times") or 1):
            self.fire()

    def problem(self) -> BaseException:
        """Return the exception that fails the test, for a fault that is still pending."""
        if self.failure is not None:
            return self.failure
        if self.kind is Kind.DROP_ALL:
            why = "no client was connected"
        elif self.seen:
            shown = [str(each) for each in self.seen][-_LISTED_COMMANDS:]
            more = "..., " if len(self.seen) > _LISTED_COMMANDS else ""
            why = f"the server saw {more}{', '.join(shown)}"
        elif self.last_setup:
            why = f"the server saw only handshakes or health checks, such as {self.last_setup}"
        else:
            why = "the server saw no command"
        options = ", ".join(
            f"{name}={'...' if name == 'where' else repr(value)}"
            for name, value in self.trigger.items()
        )
        count = f"fired {len(self.hits)} of {self.trigger.get('times')} times"
        outcome = count if self.hits else "never fired"
        return MissedFault(f"The fault {self.kind.value}({options}) {outcome}; {why}.")


def _call_to_completion(function: Callable[..., object], *args: object) -> object:
    """Call an action or a ``where``. Raises UsageError if the call has not run its body."""
    if isinstance(result := function(*args), Coroutine):
        result.close()
        raise UsageError("A fault cannot await a coroutine; use a plain function and client.")
    if isinstance(result, Generator | AsyncGenerator):
        raise UsageError("A fault does not iterate over a generator; use a plain function.")
    return result


def _with_time_limit(where: Callable[[Call], object]) -> Callable[[Call], object]:
    """Return a ``where`` that raises UsageError if it hangs, as it does if it uses a client."""

    def limited(call: Call) -> object:
        outcome: list[object] = []

        def run() -> None:
            try:
                outcome.append(bool(_call_to_completion(where, call)))
            except BaseException as error:
                outcome.append(error)

        if not Thread(run).join(_WHERE_LIMIT_S):
            raise UsageError("The server waits for the function where, so it cannot use a client.")
        if isinstance(outcome[0], BaseException):
            raise outcome[0]
        return outcome[0]

    return limited


class Faults:
    """The faults of a server, available as ``server.faults``.

    Each method returns a ``Fault``, which takes effect at once and can be used in a ``with``
    statement. Faults survive ``restart()``, but not ``reset()``.

    A fault that never fires, or fewer than ``times`` times, fails the test with ``MissedFault``,
    unless it is ``optional``. That is checked at the end of its ``with`` block, of a pytest test
    and of the server, and by ``check``.

    The methods with ``next`` in their name take the keywords of ``Trigger``. Except for
    ``fail_next``, they treat a transaction as the single command EXEC, which also matches the names
    and keys of the queued commands.

    redis-py 6 and later retry after connection errors by default, so a program may see no error,
    only a command that ran twice. Pass ``retry=None`` to ``client()`` to see each error.
    """

    def __init__(self, runtime: Runtime, nodes: Sequence[InProcessNode]) -> None:
        self._owner: object = runtime
        self._runtime = runtime
        self._nodes = nodes

    # Faults that come before a command runs

    def fail_next(self, error: str = "ERR injected failure", **trigger: Unpack[Trigger]) -> Fault:
        """Reject the next command with an error reply, without executing it.

        As in Redis, a command that is rejected inside a transaction makes EXEC fail. Examples::

            server.faults.fail_next("READONLY You can't write against a read only replica.")
            server.faults.fail_next("ERR no luck", key="cart:7", times=None)  # until it ends

        Args:
            error: The reply as Redis would send it. Its first word is the error code, from which a
                client chooses the exception.
            **trigger: The keywords of ``Trigger``, which choose the command.

        Raises:
            UsageError: ``error`` is empty or not a string, a keyword of ``Trigger`` is unknown or
                invalid, or the server has been closed.
        """
        if not isinstance(error, str) or not error.strip():
            raise UsageError("The error must be the text of a reply, such as 'ERR out of luck'.")
        return self._add(Kind.ERROR, Effect(error=error.removeprefix("-")), trigger)

    def drop_next(self, *, reset: bool = False, **trigger: Unpack[Trigger]) -> Fault:
        """Close the connection of the next command, without executing it or later commands.

        Args:
            reset: Give the client ECONNRESET instead of the end of the stream.
            **trigger: The keywords of ``Trigger``, which choose the command.

        Raises:
            UsageError: A keyword of ``Trigger`` is invalid, or the server has been closed.
        """
        return self._add(Kind.DROP, Effect(resets=reset), trigger)

    def before_next(self, action: Callable[[], object], **trigger: Unpack[Trigger]) -> Fault:
        """Call ``action()`` when the next command has arrived, but before the server executes it.

        The action runs in a thread of its own. It may restart the server or use other clients::

            server.faults.before_next(lambda: rival.set("lock", "theirs"), command="SET")

        If the action raises an exception, the test fails with that exception. The command's client
        waits for the action, so the action must not need that client's connection, or a lock that
        the client's caller holds. The test fails if the action blocks for 15 seconds, or if it
        blocks for at least 3 seconds and until the client gives up.

        Args:
            action: A function without arguments. A coroutine or a generator fails the test.
            **trigger: The keywords of ``Trigger``, which choose the command.

        Raises:
            UsageError: ``action`` is not callable, a keyword of ``Trigger`` is unknown or invalid,
                or the server has been closed.
        """
        return self._add(Kind.BEFORE, Effect(action=action), trigger)

    # Faults that come after a command has run

    def lose_next_reply(self, **trigger: Unpack[Trigger]) -> Fault:
        """Execute the next write, then close its connection instead of replying.

        The client cannot tell whether the command ran. If it retries, the command runs twice::

            server.faults.lose_next_reply()
            client.incr("visits")  # redis-py retries: 2

        A write is a command that has changed data or published a message. With ``command`` or
        ``where``, any command can be hit. The rest of a pipeline is executed, too.

        Args:
            **trigger: The keywords of ``Trigger``, which choose the command.

        Raises:
            UsageError: A keyword of ``Trigger`` is invalid, or the server has been closed.
        """
        return self._add(Kind.LOST_REPLY, Effect(), trigger)

    def delay_next_reply(
        self, seconds: datetime.timedelta | float | None = None, **trigger: Unpack[Trigger]
    ) -> Fault:
        """Execute the next write, and hold its reply back; by default until the fault ends.

        The delay passes in real time, or by ``time.advance``. See also ``lose_next_reply``.

        Args:
            seconds: The delay, as a number of seconds or a ``timedelta``.
            **trigger: The keywords of ``Trigger``, which choose the command.

        Raises:
            UsageError: The delay is invalid or rounds to 0 milliseconds, a keyword of ``Trigger``
                is unknown or invalid, or the server has been closed.
        """
        delay_ms = sys.maxsize if seconds is None else _delay_ms(seconds, {})
        return self._add(Kind.LATE_REPLY, Effect(delay_ms=delay_ms), trigger)

    def after_next(self, action: Callable[[], object], **trigger: Unpack[Trigger]) -> Fault:
        """Execute the next write, and call ``action()`` while its reply is on the way.

        The reply arrives after the action, even if that has killed the server::

            server.faults.after_next(server.kill, command="SET")

        See also ``before_next`` and ``lose_next_reply``.

        Args:
            action: A function without arguments, as for ``before_next``.
            **trigger: The keywords of ``Trigger``, which choose the command.

        Raises:
            UsageError: ``action`` is not callable, a keyword of ``Trigger`` is unknown or invalid,
                or the server has been closed.
        """
        return self._add(Kind.AFTER, Effect(action=action), trigger)

    def record(self, **trigger: Unpack[Trigger]) -> Fault:
        """Disturb nothing, but collect all matching commands in ``hits`` as they complete.

        Args:
            **trigger: The keywords of ``Trigger``. Here, ``times`` defaults to None and
                ``optional`` to True.

        Raises:
            UsageError: A keyword of ``Trigger`` is invalid, or the server has been closed.
        """
        return self._add(Kind.RECORD, Effect(), {"times": None, "optional": True, **trigger})

    # Faults of the whole server

    def drop_connections(self, *, reset: bool = False, optional: bool = False) -> Fault:
        """Close all client connections, including blocked and subscribed ones, once.

        Args:
            reset: Give the clients ECONNRESET instead of the end of the stream.
            optional: Do not fail the test if no client is connected.

        Raises:
            UsageError: The server has been closed.
        """
        fault = self._add_server_wide(Kind.DROP_ALL, Effect(resets=reset), optional=optional)
        fault.end()
        return fault

    def refuse_connections(self, *, optional: bool = False) -> Fault:
        """Refuse new connections (ECONNREFUSED). Existing ones keep working.

        To make the server unreachable, also call ``drop_connections``. The kernel does not tell a
        server about the attempts on its port. So only a ``FakeServer`` can find that this fault
        has been missed; otherwise, assert the client's error.

        Args:
            optional: Do not fail the test if no client tries to connect.

        Raises:
            UsageError: The server has been closed.
        """
        return self._add_server_wide(Kind.REFUSE, Effect(), optional=optional)

    def ignore_connections(self, *, optional: bool = False) -> Fault:
        """Let attempts to connect time out, as behind a firewall; see ``refuse_connections``.

        This fills the port's queue of connections. Windows then refuses further attempts instead.
        Attempts also time out while the server is down, as if its host had vanished.

        Args:
            optional: Do not fail the test if no client tries to connect.

        Raises:
            UsageError: The server has been closed.
        """
        return self._add_server_wide(Kind.IGNORE, Effect(), optional=optional)

    def delay(
        self, duration: datetime.timedelta | float = 0, /, *, optional: bool = False, **units: float
    ) -> Fault:
        """Delay everything that the server sends to clients, as in ``delay(seconds=0.2)``.

        Commands are still executed at once, so a client that times out has had its effect. The
        delay passes in real time, or by ``time.advance``. Several delays add up. When the fault
        ends, the delayed replies are sent.

        Args:
            duration: A ``timedelta`` or a number of seconds.
            **units: Keywords of ``timedelta``, such as ``milliseconds=200``. They are added to
                ``duration``.
            optional: Do not fail the test if the server sends nothing meanwhile.

        Raises:
            UsageError: The delay is invalid or rounds to 0 milliseconds, or the server has been
                closed.
        """
        effect = Effect(delay_ms=_delay_ms(duration, units))
        return self._add_server_wide(Kind.DELAY, effect, optional=optional)

    def hang(self, *, optional: bool = False) -> Fault:
        """Suspend the server, like SIGSTOP. It accepts connections, but executes nothing.

        When the fault ends, the server continues with the commands that have arrived meanwhile.

        Args:
            optional: Do not fail the test if no client has to wait for the server.

        Raises:
            UsageError: The server has been killed or closed.
        """
        return self._add_server_wide(Kind.PAUSE, Effect(), optional=optional)

    def out_of_memory(self, *, optional: bool = False) -> Fault:
        """Reject commands that could use more memory with Redis' OOM error.

        Reads and deletions still work, and no key is evicted. This sets ``maxmemory`` to 1 and
        ``maxmemory-policy`` to ``noeviction``, and restores both when the fault ends.

        Args:
            optional: Do not fail the test if no command is rejected.

        Raises:
            UsageError: The server has been closed.
        """
        return self._add_server_wide(Kind.NO_MEMORY, Effect(), optional=optional)

    def clear(self) -> None:
        """End all faults. A fault that has not fired still fails the test."""
        with self._runtime.lock:
            for fault in [each for node in self._nodes for each in node.armed]:
                fault.end()
            for channel in [each for node in self._nodes for each in node.channels]:
                if channel.late is not None:  # that fault may be used up
                    channel.late.fault.end()

    def check(self) -> None:
        """Check now that the faults of this server or group have fired. Each is checked once.

        Raises:
            MissedFault: A fault has never fired. If a fault's action or ``where`` has raised an
                exception, it is raised instead.
        """
        check_faults(self._owner)

    def _add_server_wide(self, kind: Kind, effect: Effect, *, optional: bool) -> CheckedFault:
        return self._add(kind, effect, {"optional": True} if optional else {})

    def _add(self, kind: Kind, effect: Effect, trigger: Trigger) -> CheckedFault:
        if kind in (Kind.BEFORE, Kind.AFTER):
            effect = Effect(action=_checked_action(effect.action))
        return self._arm(kind, effect, self._checked_trigger(trigger))

    def _arm(self, kind: Kind, effect: Effect, trigger: Trigger) -> CheckedFault:
        with self._changing():
            if (name := trigger.get("command")) is not None:
                # The entries are created lazily, those of built-in commands first.
                entries = self._nodes[0].engine.table.all(with_families=True)
                if not any(entry.spec.name == name for entry in entries):
                    raise UsageError(f"There is no command {name!r}.")
            if kind is Kind.PAUSE and not all(node.is_up for node in self._nodes):
                raise UsageError("The server is not running, so it cannot hang.")
            fault = NodeFault(self, kind, effect, trigger)
            for node in self._nodes:
                node.armed.append(fault)
                if kind is Kind.DROP_ALL or kind in _LASTING:
                    node.report_fault(kind.value)
                if kind is Kind.DROP_ALL and node.drop_clients(reset=effect.resets):
                    fault.fire()
        return fault

    def _checked_trigger(self, trigger: Trigger) -> Trigger:
        for name, value in trigger.items():
            if name not in Trigger.__annotations__:
                known = ", ".join(Trigger.__annotations__)
                raise UsageError(f"A fault has no option {name!r}; its options are {known}.")
            is_count = name == "nth" or (name == "times" and value is not None)
            if is_count and (type(value) is not int or value < 1):
                raise UsageError(f"The option {name} must be a positive integer, not {value!r}.")
        if not isinstance(key := trigger.get("key"), str | bytes | None):
            raise UsageError(f"The option key must be one key, as str or bytes, not {key!r}.")
        if isinstance(key, str):
            trigger["key"] = key.encode()
        if (where := trigger.get("where")) is not None and not callable(where):
            raise UsageError(f"The option where must be a function, not {where!r}.")
        # A time limit costs a thread for each call, and the fault search needs none.
        if where is not None and not _is_own(where):
            trigger["where"] = _with_time_limit(where)
        if (command := trigger.get("command")) is not None:
            trigger["command"] = " ".join(as_text(command).upper().replace("|", " ").split())
        return trigger

    @contextmanager
    def _changing(self) -> Iterator[None]:
        with self._runtime.changing():
            yield
            for node in self._nodes:
                node.faults_changed()

    def _end(self, fault: Fault) -> None:
        assert isinstance(fault, NodeFault)
        if not self._runtime.closed and not fault.has_ended:
            with self._changing():
                fault.has_ended = True
                for node in self._nodes:
                    if fault in node.armed:
                        node.armed.remove(fault)
                        if fault.kind in _LASTING:
                            node.report_fault(f"end of {fault.kind.value}")


def _delay_ms(duration: datetime.timedelta | float, units: dict[str, float]) -> int:
    if not (delay_ms := milliseconds(duration, units)):
        raise UsageError("A delay needs a duration of at least a millisecond.")
    return delay_ms


def _checked_action(action: Callable[[], object] | None) -> Callable[[], object]:
    if not callable(action):
        raise UsageError("An action is a plain function without arguments, such as server.kill.")

    def act() -> None:
        current.actors.append(get_ident())
        try:
            _call_to_completion(action)
        finally:
            current.actors.remove(get_ident())

    return as_greenlet(act) if uses_gevent() and not _is_own(action) else act


def _is_own(function: object) -> bool:
    return str(getattr(function, "__module__", "")).startswith("pyredis.")
