"""The latency monitor behind the LATENCY command.

An operation that takes at least ``latency-monitor-threshold`` milliseconds is recorded under an
event name: ``command``, ``fast-command`` (for commands flagged as fast), ``expire-cycle`` and so
on. Each event keeps its last 160 samples, with only the worst sample of each second.

A threshold of 0 disables the monitor at no cost. Commands are timed anyway for their statistics.
The engine compares that time with one number, the lower of this threshold and the slow log's, and
calls the monitor only above it.

Source: Redis' documentation, "Redis latency monitoring". The graph is drawn with characters of
three heights; the report summarizes the samples and gives advice.
"""

from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple

SAMPLES_MAX: Final = 160
_COLUMNS_MAX: Final = 80
_ROWS: Final = 4
_TIPS: Final = "_o#"  # a column's uppermost character, from low to high
_STEM: Final = "|"


class Sample(NamedTuple):
    """The worst latency of an event within one second."""

    time_s: int
    latency_ms: int


class Series:
    """The recent samples and the all-time maximum of one latency event."""

    __slots__ = ("max_ms", "samples")

    def __init__(self) -> None:
        self.samples: deque[Sample] = deque(maxlen=SAMPLES_MAX)
        self.max_ms = 0

    def add(self, time_s: int, latency_ms: int) -> None:
        """Add a sample, keeping only the worst of each second."""
        self.max_ms = max(self.max_ms, latency_ms)
        samples = self.samples
        if samples and samples[-1].time_s == time_s:
            if samples[-1].latency_ms < latency_ms:
                samples[-1] = Sample(time_s, latency_ms)
        else:
            samples.append(Sample(time_s, latency_ms))


class LatencyMonitor:
    """The latency samples of one server, by event name."""

    __slots__ = ("events", "threshold_ms")

    def __init__(self) -> None:
        self.events: dict[str, Series] = {}
        self.threshold_ms = 0

    def add(self, event: str, duration_ns: int, now_ms: int) -> None:
        """Record an event's duration if the monitor is enabled and it reaches the threshold."""
        if not self.threshold_ms:
            return
        latency_ms = duration_ns // 1_000_000
        if latency_ms >= self.threshold_ms:
            self.events.setdefault(event, Series()).add(now_ms // 1000, latency_ms)

    def reset(self, events: Sequence[str] = ()) -> int:
        """Delete the named events, or all if none are named; return how many were deleted."""
        if not events:
            count = len(self.events)
            self.events.clear()
            return count
        return sum(self.events.pop(event, None) is not None for event in events)


def graph(event: str, series: Series, now_s: int) -> str:
    """Return the text of LATENCY GRAPH: one column per sample, labeled with its age."""
    samples = list(series.samples)[-_COLUMNS_MAX:]
    low = min(sample.latency_ms for sample in samples)
    high = max(sample.latency_ms for sample in samples)
    lines = [
        f"{event} - high {high} ms, low {low} ms (all time high {series.max_ms} ms)",
        "-" * _COLUMNS_MAX,
    ]
    columns = [_column(sample.latency_ms - low, high - low) for sample in samples]
    labels = [_age(now_s - sample.time_s) for sample in samples]
    depth = max(map(len, labels))
    lines += ("".join(row).rstrip() for row in zip(*columns, strict=True))
    lines.append("")
    lines += (
        "".join(row).rstrip() for row in zip(*(label.ljust(depth) for label in labels), strict=True)
    )
    return "\n".join(lines) + "\n"


def _column(above: int, span: int) -> str:
    """Return one column of the graph, top character first."""
    steps = _ROWS * len(_TIPS) - 1
    step = above * steps // span if span else steps // 2
    row, tip = divmod(step, len(_TIPS))
    return (_STEM * row + _TIPS[tip]).ljust(_ROWS)[::-1]


def _age(seconds: int) -> str:
    for unit_s, unit in ((86400, "d"), (3600, "h"), (60, "m")):
        if seconds >= unit_s:
            return f"{seconds // unit_s}{unit}"
    return f"{max(0, seconds)}s"


_ADVICE: Final = {
    "command": (
        "Find the slow commands with SLOWLOG GET; lower slowlog-log-slower-than if it is empty.",
        "Replace commands that read whole collections (KEYS, SMEMBERS, LRANGE of long lists, "
        "SORT) with SCAN, SSCAN, HSCAN or ZSCAN.",
        "Deleting large values is also slow. Use UNLINK to free them in the background.",
    ),
    "fast-command": (
        "Fast commands were slow, so the process was waiting for CPU or memory. Check for "
        "competing processes, swapping, and CPU limits of the virtual machine.",
    ),
    "expire-cycle": (
        "Many keys expire at the same time. Add jitter to their TTLs, or lower "
        "active-expire-effort.",
    ),
}


def report(monitor: LatencyMonitor) -> str:
    """Return the text of LATENCY DOCTOR."""
    if not monitor.threshold_ms and not monitor.events:
        return (
            "Latency monitoring is disabled. Switch it on with "
            '"CONFIG SET latency-monitor-threshold <milliseconds>".\n'
        )
    if not monitor.events:
        return (
            f"No latency spike of {monitor.threshold_ms} ms or more was seen. Set a lower "
            "latency-monitor-threshold to see shorter ones.\n"
        )
    lines = ["Latency spikes were seen:", ""]
    for number, (event, series) in enumerate(monitor.events.items(), 1):
        lines.append(f"{number}. {event}: {_describe(series)}")
    advice = [text for event in monitor.events for text in _ADVICE.get(event, ())]
    if advice:
        lines += ["", "Advice:", "", *(f"- {text}" for text in advice)]
    return "\n".join(lines) + "\n"


def _describe(series: Series) -> str:
    samples = series.samples
    mean_ms = sum(sample.latency_ms for sample in samples) / len(samples)
    deviation_ms = sum(abs(sample.latency_ms - mean_ms) for sample in samples) / len(samples)
    text = (
        f"{len(samples)} latency spikes (average {mean_ms:.0f}ms, mean deviation "
        f"{deviation_ms:.0f}ms"
    )
    if len(samples) > 1:
        period_s = (samples[-1].time_s - samples[0].time_s) / (len(samples) - 1)
        text += f", period {period_s:.2f} sec"
    return f"{text}). Worst all time event {series.max_ms}ms."
