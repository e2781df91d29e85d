"""The verdicts on a history: linearizability, and two weaker guarantees for each single client.

Read-your-writes and monotonic reads are from Terry and others, "Session Guarantees for Weakly
Consistent Replicated Data" (PDIS, 1994). Both forbid a client to read a value that is *older* than
one that it knows. Clients do not see the order of the writes, so a value counts as older only if
the history proves it:

- A count is older than a greater one, if the counter never decreases.
- A register's value is older than another if each write that could have stored it had its reply
  before any write that could have stored the other was called. It is also older if it was written
  once, and the client has already seen it replaced.

So a linearizable history has both guarantees. They say nothing about locks.
"""

import bisect
import itertools
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from pyredis.lab.history.models import COUNTER, REGISTER, Model, model_of
from pyredis.lab.history.operations import NEVER, ConsistencyVerdict, Operation
from pyredis.lab.history.search import Budget, Search, TooHardError, conflicts

STEPS: Final = 20_000_000
"""The default budget: some seconds, and some hundred megabytes at most."""


def linearizable(
    operations: Iterable[Operation], model: Model | None = None, steps: int = STEPS
) -> ConsistencyVerdict:
    """Decide whether a history is linearizable. The culprits are the smallest set without an order.

    Each key is checked alone, which is enough (Herlihy and Wing, theorem 1). Its model follows
    from its functions unless one is given; raises ValueError if none fits.
    """
    operations = list(operations)
    if model is None and {op.f for op in operations} == set(COUNTER.functions):
        model = COUNTER  # also for a key that is only read, which could be taken for a register
    budget = Budget(steps)
    verdict = ConsistencyVerdict("linearizable", holds=True)
    order: list[Operation] = []
    for on_key in _by_key(operations):
        culprits = []
        note = ""
        try:
            search = Search(on_key, model or model_of(op.f for op in on_key), budget)
            for smaller in conflicts(search):  # The last set stands if the budget runs out.
                culprits = smaller
            order += search.order()
        except TooHardError:
            note = " (the search for a smaller set has reached its limit)"
            text = "The search has reached its limit: too many operations overlap, or have no reply"
            verdict = ConsistencyVerdict("linearizable", holds=None, text=text)
        if culprits:
            what = f"these {len(culprits)} operations" if len(culprits) > 1 else "this operation"
            text = f"No order explains {what}, whichever of the others took effect{note}"
            culprits.sort(key=_call)
            return ConsistencyVerdict(
                "linearizable", holds=False, culprits=tuple(culprits), text=text
            )
    return verdict._replace(order=tuple(order)) if verdict.holds else verdict


def read_your_writes(operations: Iterable[Operation]) -> ConsistencyVerdict:
    """Decide whether no client reads a value older than one that it has written."""
    text = "A client has read a value that is older than its own write"
    return _session_verdict("read-your-writes", operations, ("write", "cas", "add"), text)


def monotonic_reads(operations: Iterable[Operation]) -> ConsistencyVerdict:
    """Decide whether no client reads a value older than one that it has read before."""
    text = "A client has read a value that is older than one that it had read before"
    return _session_verdict("monotonic-reads", operations, ("read",), text)


GUARANTEES: Final[dict[str, Callable[[Iterable[Operation]], ConsistencyVerdict]]] = {
    "linearizable": linearizable,
    "read-your-writes": read_your_writes,
    "monotonic-reads": monotonic_reads,
}


def _call(op: Operation) -> int:
    return op.call


def _by_key(operations: Iterable[Operation]) -> Iterable[list[Operation]]:
    """Group the operations by key, without those that neither change nor tell anything."""
    groups = defaultdict(list)
    for op in sorted(operations, key=_call):
        is_unanswered_read = op.f == "read" and op.status == "info"
        if op.status != "refused" and not is_unanswered_read:
            groups[op.key].append(op)
    return groups.values()


class _Age(NamedTuple):
    """The bounds on when the value that an operation has read or written came to be."""

    op: Operation
    earliest: int
    latest: int
    source: Operation | None = None  # the write, if only one is possible


class _Session:
    """What one client knows about one key from its own operations."""

    def __init__(self, binding: tuple[str, ...]) -> None:
        """``binding`` names the functions whose values a later read must not fall behind."""
        self._binding = binding
        self._newest: _Age | None = None  # of the binding operations
        self._previous: _Age | None = None  # its last read or binding operation
        self._replaced: dict[Operation, Operation] = {}  # by write: what showed it to be replaced

    def knows_newer(self, read: _Age) -> Operation | None:
        """Return the operation from which the client knows a newer value than that of a read."""
        if self._newest is not None and read.latest < self._newest.earliest:
            return self._newest.op
        return None if read.source is None else self._replaced.get(read.source)

    def learn(self, age: _Age) -> None:
        """Take note of a reply."""
        if age.op.f in self._binding:
            if self._newest is None or age.earliest >= self._newest.earliest:
                self._newest = age
            self._note_replacement(age.op)
            self._previous = age
        elif age.op.f == "read":
            self._previous = age

    def _note_replacement(self, op: Operation) -> None:
        previous = self._previous
        if previous is None or previous.source is None or previous.op.reply > op.call:
            return
        if _stored(previous.op) != _stored(op):
            self._replaced[previous.source] = op


def _session_verdict(
    guarantee: str, operations: Iterable[Operation], binding: tuple[str, ...], text: str
) -> ConsistencyVerdict:
    """Look for a read of an older value than its client knows from a ``binding`` function."""
    for on_key in _by_key(operations):
        sessions: dict[str, _Session] = defaultdict(lambda: _Session(binding))
        # A read is judged by what its client knew at the call. It learns from the reply.
        ages = list(_ages(on_key))
        events = {age.op.call: age for age in ages if age.op.f == "read"}
        events |= {age.op.reply: age for age in ages}
        for number, age in sorted(events.items()):
            session = sessions[age.op.process]
            if number != age.op.call:
                session.learn(age)
            elif witness := session.knows_newer(age):
                return ConsistencyVerdict(
                    guarantee, holds=False, culprits=(witness, age.op), text=text
                )
    return ConsistencyVerdict(guarantee, holds=True)


def _stored(op: Operation) -> Any:
    """Return the value of a register just after an operation that has succeeded."""
    if op.f == "cas":
        _old, new = op.value
        return new
    return op.result if op.f == "read" else op.value


def _ages(operations: Sequence[Operation]) -> Iterator[_Age]:
    """Yield the age of each successful operation on one key, in the order of the calls."""
    functions = {op.f for op in operations}
    if functions <= set(REGISTER.functions):
        yield from _register_ages(operations)
    elif functions <= set(COUNTER.functions) and all((op.value or 0) >= 0 for op in operations):
        yield from _counter_ages(operations)


def _counter_ages(operations: Sequence[Operation]) -> Iterator[_Age]:
    """Use the count as the age. It is at least the sum of a client's successive additions."""
    sums: dict[str, int] = defaultdict(int)  # by client
    last_replies: dict[str, int] = defaultdict(int)
    for op in operations:
        if op.status != "ok":
            continue
        count = op.result if isinstance(op.result, int) else 0
        if op.f == "add":
            if last_replies[op.process] >= op.call:  # The two may take effect in either order.
                sums[op.process] = 0
            sums[op.process] += op.value
            last_replies[op.process] = op.reply
            count = max(count, sums[op.process])
        yield _Age(op, count, count)


def _register_ages(operations: Sequence[Operation]) -> Iterator[_Age]:
    """Bound the age of a value by the calls and replies of the writes that could have stored it."""
    initial = Operation("", "write", None, "", call=-NEVER, status="ok", end=-NEVER)
    writes = defaultdict(list, {None: [initial]})  # by value, in the order of the calls
    for op in operations:
        if op.f != "read" and op.status != "fail":
            writes[_stored(op)].append(op)
    # For each write, the latest reply to it or to an earlier write of the same value.
    latest = {
        value: list(itertools.accumulate((op.reply for op in same), max))
        for value, same in writes.items()
    }
    for op in operations:
        if op.status != "ok":
            continue
        sources = writes[_stored(op)]
        only_source = sources[0] if len(sources) == 1 else None
        if op.f != "read":
            yield _Age(op, op.call, op.reply, only_source)
            continue
        called_in_time = bisect.bisect(sources, op.reply, key=_call)
        if called_in_time:
            yield _Age(op, sources[0].call, latest[op.result][called_in_time - 1], only_source)
