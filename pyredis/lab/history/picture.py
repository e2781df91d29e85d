"""A history and its verdicts as plain values, which ``web/static/history.js`` draws."""

from typing import Final, TypedDict

from pyredis.lab.history.operations import NEVER, History, Verdict
from pyredis.lab.history.verdicts import STEPS, linearizable, monotonic_reads, read_your_writes

_BARS_MAX: Final = 1500


class Instant(TypedDict):
    """An execution of an operation by a server."""

    time: int
    node: str


class Bar(TypedDict):
    """An operation."""

    client: str
    label: str
    key: str
    status: str  # "ok", "fail", "refused", or "info" without a reply
    node: str  # the server that replied; "" if it is unknown
    call: int  # the numbers of its two events
    end: int | None  # None if the client is still waiting
    call_time: int | None  # None if the history has no times
    end_time: int | None
    instants: list[Instant]
    marked: bool  # whether it is one of the culprits of the first verdict


class Picture(TypedDict):
    """The operations of a history, or the part around its first violation if there are too many."""

    bars: list[Bar]
    total: int  # of the operations
    holds: bool | None  # the first verdict; None if it is undecided
    verdicts: list[list[str]]  # each as lines of text


def judge(history: History, steps: int = STEPS) -> list[Verdict]:
    """Return the recorder's own verdict if it has one, and else those on all guarantees."""
    if history.verdict is not None:
        return [history.verdict]
    operations = history.operations
    verdicts = [linearizable(operations, steps=steps)]
    if any(op.f == "read" for op in operations):
        verdicts += [read_your_writes(operations), monotonic_reads(operations)]
    return verdicts


def picture(history: History, verdicts: list[Verdict]) -> Picture:
    """Return the picture of a history, with the culprits of the first verdict marked."""
    operations, culprits = history.operations, set(verdicts[0].culprits)
    last = max((at for at, op in enumerate(operations) if op in culprits), default=0)
    start = max(0, min(last + _BARS_MAX // 10, len(operations)) - _BARS_MAX)
    earlier = [op for op in operations[:start] if op in culprits][-_BARS_MAX:]
    bars: list[Bar] = [
        {
            "client": op.process,
            "label": op.label,
            "key": op.key,
            "status": op.status,
            "node": op.node,
            "call": op.call,
            "end": None if op.end == NEVER else op.end,
            "call_time": op.call_us,
            "end_time": op.end_us,
            "instants": [{"time": time_us, "node": node} for time_us, node in op.instants],
            "marked": op in culprits,
        }
        for op in (*earlier, *operations[start : start + _BARS_MAX])
    ]
    lines = [each.lines() for each in verdicts]
    return {"bars": bars, "total": len(operations), "holds": verdicts[0].holds, "verdicts": lines}
