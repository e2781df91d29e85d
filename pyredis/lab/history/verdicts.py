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

from __future__ import annotations

import bisect
import itertools
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from pyredis.lab.history.models import COUNTER, REGISTER, Model, model_of
from pyredis.lab.history.operations import NEVER, Operation, Verdict
from pyredis.lab.history.search import Budget, Search, TooHardError, conflicts

STEPS: Final = 20_000_000
"""The default budget: some seconds, and some hundred megabytes at most."""


def linearizable(
    operations: Iterable[Operation], model: Model | None = None, steps: int = STEPS
) -> Verdict:
    """Decide whether a history is linearizable. The culprits are the smallest set without an order.

    Each key is checked alone, which is enough (Herlihy and Wing, theorem 1). Its model follows
    from its functions unless one is given; raises ValueError if none fits.
    """
    operations = list(operations)
    if model is None and {op.f for op in operations} == set(COUNTER.functions):
        model = COUNTER  # also for a key that is only read, which could be taken for a register
    budget, verdict = Budget(steps), Verdict("linearizable", True)
    for on_key in _by_key(operations):
        culprits, note = [], ""
        try:
            search = Search(on_key, model or model_of(op.f for op in on_key), budget)
            for smaller in conflicts(search):
                culprits = smaller
        except TooHardError:
            note = " (the search for a smaller set has reached its limit)"
            text = "The search has reached its limit: too many operations overlap, or have no reply"
            verdict = Verdict("linearizable", None, (), text)
        if culprits:
            what = f"these {len(culprits)} operations" if culprits[1:] else "this operation"
            text = f"No order explains {what}, whichever of the others took effect{note}"
            return Verdict("linearizable", False, tuple(sorted(culprits, key=_call)), text)
    return verdict


def read_your_writes(operations: Iterable[Operation]) -> Verdict:
    """Decide whether no client reads a value older than one that it has written."""
    text = "A client has read a value that is older than its own write"
    return _session_verdict("read-your-writes", operations, ("write", "cas", "add"), text)


def monotonic_reads(operations: Iterable[Operation]) -> Verdict:
    """Decide whether no client reads a value older than one that it has read before."""
    text = "A client has read a value that is older than one that it had read before"
    return _session_verdict("monotonic-reads", operations, ("read",), text)


GUARANTEES: Final[dict[str, Callable[[Iterable[Operation]], Verdict]]] = {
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
        if op.status != "refused" and (op.f, op.status) != ("read", "info"):
            groups[op.key].append(op)
    return groups.values()


class _Age(NamedTuple):
    """The bounds on when the value that an operation has read or written came to be."""

    op: Operation
    earliest: int
    latest: int
    source: Operation | None = None  # the write, if only one is possible


def _session_verdict(
    guarantee: str, operations: Iterable[Operation], informers: tuple[str, ...], text: str
) -> Verdict:
    """Look for a read of an older value than its client knows from one of ``informers``."""
    for on_key in _by_key(operations):
        newest: dict[str, _Age] = {}  # by client
        previous: dict[str, _Age] = {}
        replaced: dict[tuple[str, Operation | None], Operation] = {}  # by client and write
        # A read is judged by what its client knew at the call. It learns from the reply.
        ages = list(_ages(on_key))
        events = {age.op.call: age for age in ages if age.op.f == "read"}
        events |= {age.op.reply: age for age in ages}
        for at, age in sorted(events.items()):
            op, client = age.op, age.op.process
            known = newest.get(client)
            if at == op.call:
                if known and age.latest < known.earliest:
                    return Verdict(guarantee, False, (known.op, op), text)
                if witness := replaced.get((client, age.source)):
                    return Verdict(guarantee, False, (witness, op), text)
                continue
            if op.f not in ("read", *informers):
                continue
            before, previous[client] = previous.get(client), age
            if op.f not in informers:
                continue
            if known is None or age.earliest >= known.earliest:
                newest[client] = age
            if before is None or before.source is None or before.op.reply > op.call:
                continue
            if _stored(before.op) != _stored(op):
                replaced[client, before.source] = op
    return Verdict(guarantee, True)


def _stored(op: Operation) -> Any:
    """Return the value of a register just after an operation that has succeeded."""
    return op.result if op.f == "read" else op.value[1] if op.f == "cas" else op.value


def _ages(operations: Sequence[Operation]) -> Iterator[_Age]:
    """Yield the age of each successful operation on one key, in the order of the calls."""
    functions = {op.f for op in operations}
    if functions <= set(REGISTER.functions):
        yield from _register_ages(operations)
    elif functions <= set(COUNTER.functions) and all((op.value or 0) >= 0 for op in operations):
        added: dict[str, tuple[int, int]] = {}  # by client: its last reply, and its sum
        for op in (each for each in operations if each.status == "ok"):
            count = op.result if isinstance(op.result, int) else 0
            if op.f == "add":
                reply, total = added.get(op.process, (0, 0))
                total = op.value + (total if reply < op.call else 0)
                added[op.process], count = (op.reply, total), max(count, total)
            yield _Age(op, count, count)


def _register_ages(operations: Sequence[Operation]) -> Iterator[_Age]:
    start = Operation("", "write", None, "", call=-NEVER, status="ok", end=-NEVER)
    writes = defaultdict(list, {None: [start]})  # by value
    for op in operations:
        if op.f != "read" and op.status != "fail":
            writes[_stored(op)].append(op)
    latest = {
        value: list(itertools.accumulate((op.reply for op in each), max))
        for value, each in writes.items()
    }
    for op in (each for each in operations if each.status == "ok"):
        if op.f != "read":
            yield _Age(op, op.call, op.reply, op if len(writes[_stored(op)]) == 1 else None)
        elif count := bisect.bisect(sources := writes[op.result], op.reply, key=_call):
            only = sources[0] if len(sources) == 1 else None
            yield _Age(op, sources[0].call, latest[op.result][count - 1], only)
