"""A history: what clients asked, what they were told, and in which order.

Calls and replies are *events*, numbered in the order in which they happened. The checks use only
these numbers. Times are there for the reader.
"""

import json
from dataclasses import dataclass, field
from typing import Any, Final, Literal, NamedTuple

NEVER: Final = 1 << 62
"""The event number of a reply that has not come."""
_SHOWN_MAX: Final = 40  # characters of a value
_LISTED_MAX: Final = 20

Status = Literal["ok", "fail", "refused", "info"]
"""Done; answered with "no"; certainly not carried out; or unanswered. See ``ClientHistory``."""


class JsonText(NamedTuple):
    """A value other than null, an integer or a string, in a form that can be hashed."""

    text: str


@dataclass(eq=False, slots=True)
class Operation:
    """One call, and its reply if there was one."""

    process: str
    f: str  # the function, such as "read"; ``models.py`` lists them
    value: Any  # its argument, which is hashable
    key: str  # the object; each has a history of its own
    call: int
    call_us: int | None = None
    status: Status = "info"
    result: Any = None
    end: int = NEVER  # the event at which the client stopped waiting, with or without a reply
    end_us: int | None = None
    node: str = ""  # the server that replied
    instants: list[tuple[int, str]] = field(default_factory=list)
    """When servers executed it, and which. Only a simulator knows that; no check may use it."""

    @property
    def reply(self) -> int:
        """The event before which the operation has taken effect, if it ever does."""
        return NEVER if self.status == "info" else self.end

    @property
    def call_label(self) -> str:
        """The call, such as ``read`` or ``cas 1 to 2``."""
        words = self.f
        if self.f == "cas":
            words += f" {show(self.value[0])} to {show(self.value[1])}"
        elif self.value is not None and self.value != self.process:
            words += f" {show(self.value)}"
        return words

    @property
    def label(self) -> str:
        """The call and its outcome, such as ``read -> 3`` or ``cas 1 to 2: no``."""
        words = self.call_label
        if self.status != "ok":
            return words + {"fail": ": no", "refused": ": refused", "info": ": ?"}[self.status]
        if self.f == "read" or self.result is not None:
            words += f" -> {show(self.result)}"
        return words

    def __str__(self) -> str:
        return f"{self.process}: {self.label}"


def show(value: Any) -> str:
    """Format a value as JSON, shortened if it is long."""
    text = value.text if isinstance(value, JsonText) else json.dumps(value, default=str)
    return text if len(text) <= _SHOWN_MAX else text[: _SHOWN_MAX - 3] + "..."


class ConsistencyVerdict(NamedTuple):
    """Whether a client history has a guarantee, and the operations that show that it has not."""

    guarantee: str
    holds: bool | None  # None if the check has reached its limit
    culprits: tuple[Operation, ...] = ()
    text: str = ""  # the reason
    order: tuple[Operation, ...] = ()  # of a linearizable history: a valid one, key after key

    def answer(self) -> str:
        """Return the shortest form of the verdict, such as "linearizable: no"."""
        words = {True: "yes", False: "no", None: "undecided"}
        return f"{self.guarantee}: {words[self.holds]}"

    def headline(self) -> str:
        """Return the answer with its reason."""
        return f"{self.answer()}. {self.text}" if self.text else self.answer()

    def culprit_lines(self) -> list[str]:
        """Return a line for each culprit, or for the last ones if there are many."""
        lines = [f"{op}  ({_circumstances(op)})" for op in self.culprits[-_LISTED_MAX:]]
        if omitted := len(self.culprits) - len(lines):
            lines.insert(0, f"({omitted} earlier ones are not listed)")
        return lines

    def lines(self) -> list[str]:
        """Return the headline, with the culprits indented below it."""
        return [self.headline()] + [f"  {line}" for line in self.culprit_lines()]


def _circumstances(op: Operation) -> str:
    """Return the times of an operation, or its lines in a file, and its key and server."""
    if op.call_us is not None and op.end_us is not None:
        text = f"{op.call_us / 1e6:.4f} to {op.end_us / 1e6:.4f} s"
    elif op.end < NEVER:
        text = f"lines {op.call} to {op.end}"
    else:
        text = "no reply"
    if op.key:
        text += f", key {op.key}"
    if op.node:
        text += f", at {op.node}"
    return text


@dataclass(slots=True)
class ClientHistory:
    """The recorder of a history. Call its methods in the order in which the events happen."""

    operations: list[Operation] = field(default_factory=list)  # in the order of their calls
    verdict: ConsistencyVerdict | None = (
        None  # the one that pictures mark, if not that of linearizability
    )
    events: int = 0

    def invoke(
        self, process: str, f: str, value: Any = None, *, time_us: int | None = None, key: str = ""
    ) -> Operation:
        """Record a call. Until it is completed, it counts as one without a reply."""
        self.events += 1
        self.operations.append(Operation(process, f, value, key, self.events, time_us))
        return self.operations[-1]

    def ok(
        self, op: Operation, result: Any = None, *, time_us: int | None = None, node: str = ""
    ) -> None:
        """Record that an operation has taken effect. ``result`` is what it has returned."""
        self._end(op, "ok", result, time_us, node)

    def fail(self, op: Operation, *, time_us: int | None = None, node: str = "") -> None:
        """Record the answer "no": a compare-and-set found another value, or a lock was taken."""
        self._end(op, "fail", None, time_us, node)

    def refuse(
        self, op: Operation, error: str = "", *, time_us: int | None = None, node: str = ""
    ) -> None:
        """Record an error such as READONLY: no effect, and no information about the object."""
        self._end(op, "refused", error, time_us, node)

    def give_up(self, op: Operation, *, time_us: int | None = None) -> None:
        """Record that the client stops waiting. The operation may still take effect, or never."""
        self._end(op, "info", None, time_us, "")

    def _end(
        self, op: Operation, status: Status, result: Any, time_us: int | None, node: str
    ) -> None:
        op.status = status
        op.result = result
        op.node = node
        self.events += 1
        op.end = self.events
        op.end_us = time_us
