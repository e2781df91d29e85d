"""A history and its verdicts as plain values, which ``web/static/history.js`` draws."""

from itertools import groupby
from typing import Final, TypedDict

from pyredis.lab.history.operations import (
    NEVER,
    ClientHistory,
    ConsistencyVerdict,
    Operation,
    Status,
)
from pyredis.lab.history.verdicts import STEPS, linearizable, monotonic_reads, read_your_writes

_BARS_MAX: Final = 1500
_BARS_AFTER_CULPRITS: Final = 150


class Instant(TypedDict):
    """An execution of an operation by a server."""

    time: int
    node: str


class Bar(TypedDict):
    """An operation."""

    client: str
    function: str  # such as "cas"
    call_label: str  # the function with its arguments
    label: str  # the call with its outcome
    key: str
    status: Status
    node: str  # the server that replied; "" if it is unknown
    call: int  # the numbers of its two events
    end: int | None  # None if the client is still waiting
    call_time: int | None  # None if the history has no times
    end_time: int | None
    instants: list[Instant]
    marked: bool  # whether it is one of the culprits of the first verdict
    rank: int | None  # its place in the checker's order for its key, from 1; None if it has none


class VerdictText(TypedDict):
    """The verdict on one guarantee."""

    holds: bool | None  # None if it is undecided
    answer: str  # such as "linearizable: no"
    headline: str  # the answer with its reason
    culprits: list[str]


class Picture(TypedDict):
    """The operations of a history, or the part around its first violation if there are too many."""

    bars: list[Bar]
    total: int  # of the operations
    holds: bool | None  # the first verdict; None if it is undecided
    verdicts: list[VerdictText]


def judge(history: ClientHistory, steps: int = STEPS) -> list[ConsistencyVerdict]:
    """Return the recorder's own verdict if it has one, and else those on all guarantees."""
    if history.verdict is not None:
        return [history.verdict]
    operations = history.operations
    verdicts = [linearizable(operations, steps=steps)]
    if any(op.f == "read" for op in operations):
        verdicts += [read_your_writes(operations), monotonic_reads(operations)]
    return verdicts


def picture(history: ClientHistory, verdicts: list[ConsistencyVerdict]) -> Picture:
    """Return the picture of a history, with the culprits of the first verdict marked."""
    culprits = set(verdicts[0].culprits)
    shown = _excerpt(history.operations, culprits)
    ranks = {
        op: rank
        for _, on_key in groupby(verdicts[0].order, key=lambda op: op.key)
        for rank, op in enumerate(on_key, 1)
    }
    return {
        "bars": [_bar(op, ranks.get(op), is_marked=op in culprits) for op in shown],
        "total": len(history.operations),
        "holds": verdicts[0].holds,
        "verdicts": [
            {
                "holds": each.holds,
                "answer": each.answer(),
                "headline": each.headline(),
                "culprits": each.culprit_lines(),
            }
            for each in verdicts
        ],
    }


def _excerpt(operations: list[Operation], culprits: set[Operation]) -> list[Operation]:
    """Return a window that ends soon after the last culprit, and the culprits before it."""
    last_culprit = max((at for at, op in enumerate(operations) if op in culprits), default=0)
    end = min(last_culprit + _BARS_AFTER_CULPRITS, len(operations))
    start = max(0, end - _BARS_MAX)
    earlier_culprits = [op for op in operations[:start] if op in culprits]
    return earlier_culprits[-_BARS_MAX:] + operations[start : start + _BARS_MAX]


def _bar(op: Operation, rank: int | None, *, is_marked: bool) -> Bar:
    return {
        "client": op.process,
        "function": op.f,
        "call_label": op.call_label,
        "label": op.label,
        "key": op.key,
        "status": op.status,
        "node": op.node,
        "call": op.call,
        "end": None if op.end == NEVER else op.end,
        "call_time": op.call_us,
        "end_time": op.end_us,
        "instants": [{"time": time_us, "node": node} for time_us, node in op.instants],
        "marked": is_marked,
        "rank": rank,
    }
