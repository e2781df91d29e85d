"""Latency as measured by redis-benchmark's clients, at full load without pipelining.

Each of the 50 clients waits for a reply before sending again, so latency is mostly queueing time:
the median is about 50 divided by the throughput. The new information is in the tail, since a pause
(garbage collection, resizing a table) shows only in p99.
"""

from statistics import median

from bench.compare import Samples
from bench.report import Bound, Line, Table

CEILING = Bound("<=", 1.2)


def table(title: str, results: list[Samples]) -> Table:
    """Return a table of p50 and p99 latency for both servers, as medians over the rounds."""
    lines = []
    for samples in results:
        figures = {
            f"{name} {label} ms": median(getattr(sample, field) for sample in side)
            for label, field in (("p50", "p50_ms"), ("p99", "p99_ms"))
            for name, side in (("redis", samples.redis), ("ours", samples.ours))
        }
        rounds = zip(samples.redis, samples.ours, strict=True)
        figures["p99 ratio"] = median(ours.p99_ms / redis.p99_ms for redis, ours in rounds)
        lines.append(Line(samples.test.name, figures, CEILING, "p99 ratio"))
    return Table(f"Latency: {title}", lines)
