"""The cases of a fault search. A *case* is one command of the test with one fault.

A run without a fault records the commands, and each later run has to find one of them again. The
arguments do not identify it, since they may be random. Nor does the position: if two threads
interleave differently, "the first SET" and "the second SET" can be the same command, and the other
one would never be tried. So each command is paired with the recorded one that it resembles most.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import replace
from hashlib import sha1
from itertools import zip_longest
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from pyredis.testing.errors import UsageError

if TYPE_CHECKING:
    from pyredis.testing.recorder import Call

FaultName = Literal[
    "lost-reply",
    "dropped-connection",
    "restart",
    "script-flush",
    "late-reply",
    "outage",
    "empty-restart",
    "lost-write",
    "slot-move",
]

FAULTS: Final[dict[FaultName, str]] = {
    "lost-reply": "the reply to {} is lost",
    "dropped-connection": "the connection drops before {} is executed",
    "restart": "the server restarts after {}",
    "script-flush": "the server loses its scripts before {}, as in a restart",
    "late-reply": "the reply to {} comes late",
    "outage": "the server becomes unreachable for a while before {}",
    "empty-restart": "the server restarts without its data after {}",
    "lost-write": "the primary dies after {}, before that write is replicated",
    "slot-move": "the slot moves to another node during {}",
}
"""The faults that can be tried, by name, and the clause that describes each."""

_INJECTED_AFTER_EXECUTION: Final = ("lost-reply", "restart", "late-reply", "empty-restart")
_SHOWN_MAX: Final = 100  # A transaction with more characters is shown as its command names.


class Case(NamedTuple):
    """One fault at the ``nth`` command of a name. ``str()`` gives ``lost-reply:INCRBY:1``."""

    fault: FaultName
    command: str
    nth: int

    @classmethod
    def parse(cls, text: str) -> Case:
        """Return the case that ``str()`` has described. Raises UsageError."""
        match text.split(":"):
            case [fault, command, nth] if fault in FAULTS and nth.isdecimal():
                return cls(fault, command.upper(), int(nth))
        raise UsageError(
            f"--pyredis-fault takes a value such as lost-reply:INCRBY:1, not {text!r}."
        )

    def __str__(self) -> str:
        return f"{self.fault}:{self.command}:{self.nth}"


class Signature(NamedTuple):
    """What the repetitions of a call have in common, apart from their keys."""

    name: str
    argument_count: int
    script: bytes

    @classmethod
    def of(cls, call: Call) -> Signature:
        """Return the signature of a single call."""
        script = call.args[1] if call.name.startswith(("EVAL", "FCALL")) else b""
        return cls(call.full_name, len(call.args), script)


class SentCommand:
    """A command or a whole transaction, as a run has sent it. ``str()`` describes it for a report.

    Attributes:
        position: Its number among all commands of the run, from 1.
        nth: Its number among the commands with the same name, from 1.
        plain_name: Its name, with EVALSHA in place of EVAL.
        key_words: The parts of its keys that have only letters, and so are unlikely to be IDs.
    """

    def __init__(self, call: Call, position: int, nth: int) -> None:
        self.call = call
        self.position = position
        self.nth = nth
        self.name = call.full_name.replace(" ", "-")
        self._calls = (*call.queued, call)
        plain_calls = [_as_evalsha(each) for each in self._calls]
        self.plain_name = plain_calls[-1].full_name
        self.signatures = tuple(map(Signature.of, plain_calls))
        self.arguments = [argument for each in plain_calls for argument in each.args]
        self.keys = [key for each in self._calls for key in each.keys]
        parts = re.split(rb"[\W_]", b" ".join(self.keys))
        self.key_words = frozenset(part for part in parts if part.isalpha())

    @property
    def assumes_script(self) -> bool:
        """Whether it calls a script without an earlier NOSCRIPT or SCRIPT EXISTS for it."""
        return any(each.assumes_script for each in self._calls)

    def case(self, fault: FaultName) -> Case:
        """Return the case of a fault at this command."""
        return Case(fault, self.name, self.nth)

    def __str__(self) -> str:
        shown = "; ".join(map(str, self._calls))
        if self.call.queued and len(shown) > _SHOWN_MAX:
            shown = "; ".join(each.full_name for each in self._calls)
        return f"`{shown}` (command {self.position})"


def _as_evalsha(call: Call) -> Call:
    """Return an EVAL as the EVALSHA that many clients send once the server has the script."""
    if call.name not in ("EVAL", "EVAL_RO"):
        return call
    name = call.name.replace("EVAL", "EVALSHA")
    digest = sha1(call.args[1], usedforsecurity=False).hexdigest()
    return replace(call, full_name=name, args=(name.encode(), digest.encode(), *call.args[2:]))


class Recording:
    """The commands of a run without a fault, and their cases.

    Attributes:
        commands: The commands, in their order.
        repetitions: For each case, the number of earlier cases with the same fault and a command
            that differs only in values and IDs, as those of a loop do.
        exempt_count: The number of commands during ``no_faults`` or the action of a fault.
    """

    def __init__(self) -> None:
        self.commands: list[SentCommand] = []
        self._commands_by_case: dict[Case, SentCommand] = {}
        self.repetitions: dict[Case, int] = {}
        self.exempt_count = 0
        self._counts: Counter[object] = Counter()

    def add(self, command: SentCommand, faults: Iterable[FaultName]) -> None:
        """Add a command that has been executed, with a case for each of ``faults``."""
        self.commands.append(command)
        for fault in faults:
            kind = (fault, command.signatures, command.key_words, command.call.changed_data)
            case = command.case(fault)
            self._commands_by_case[case] = command
            self.repetitions[case] = self._counts[kind]
            self._counts[kind] += 1

    def cases(self, faults: Collection[str]) -> list[Case]:
        """Return the cases that have one of ``faults``, in the order of their commands."""
        return [case for case in self.repetitions if case.fault in faults]

    def command_of(self, case: Case) -> SentCommand:
        """Return the recorded command of a case."""
        return self._commands_by_case[case]


class Pairing:
    """Finds the command of a case among those that another run sends."""

    def __init__(self, case: Case, recording: Recording) -> None:
        self._wanted = recording.command_of(case)
        name = self._wanted.plain_name
        self._recorded = [each for each in recording.commands if each.plain_name == name]
        self._knows_effects = case.fault in _INJECTED_AFTER_EXECUTION
        self._paired: set[SentCommand] = set()

    def is_wanted(self, command: SentCommand) -> bool:
        """Pair the run's next command, and return whether its partner is the case's command.

        The partner is an unpaired recorded command of the same name that

        1. has as many key words in common with it as any recorded command has,
        2. has changed data if and only if this one has, as far as that is known, so that a poll of
           an empty queue does not stand for the one that gets the job,
        3. differs in the fewest arguments, and
        4. is the earliest of those.
        """
        if command.plain_name != self._wanted.plain_name:
            return False

        def common_words(other: SentCommand) -> int:
            return len(command.key_words & other.key_words)

        def differences(other: SentCommand) -> int:
            return sum(a != b for a, b in zip_longest(command.arguments, other.arguments))

        most_words = max(map(common_words, self._recorded))
        candidates = [
            each
            for each in self._recorded
            if each not in self._paired and common_words(each) == most_words
        ]
        if self._knows_effects:
            candidates = _with_effect_of(command, candidates)
        if not candidates:
            return False
        partner = min(candidates, key=differences)
        self._paired.add(partner)
        return partner is self._wanted


def _with_effect_of(command: SentCommand, candidates: list[SentCommand]) -> list[SentCommand]:
    same = [each for each in candidates if each.call.changed_data == command.call.changed_data]
    if command.call.changed_data and not same:
        return candidates  # a test may begin with a DEL, which finds nothing in the first run
    return same
