"""Measures the throughput ratio of two servers under redis-benchmark.

Absolute throughput depends on the machine and varies over time, whereas a ratio measured within
seconds is stable. Both servers therefore run at the same time on the same core, and the load
alternates between them test by test. Each round yields one ratio, and the result is the median over
the rounds. The idle server costs only an occasional timer tick, equally for both.

If the load generator cannot saturate a server, requests per second measure the generator and favour
the slower server. The server's CPU time per request has no such limit, so it is shown next to every
ratio.
"""

import csv
import io
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass
from statistics import median

from bench.plan import Case, Section
from bench.report import Line, Table
from bench.servers import Server, Target

LOAD_TIMEOUT_S = 300.0


@dataclass(frozen=True)
class Sample:
    """The results of one redis-benchmark run, and the server's CPU time per request."""

    rate: float
    p50_ms: float
    p99_ms: float
    cpu_us: float = 0.0  # per request


@dataclass(frozen=True)
class Samples:
    """The samples of one test: parallel lists with one entry per round for each server."""

    test: Case
    redis: list[Sample]
    ours: list[Sample]

    def ratios(self) -> list[float]:
        return [ours.rate / redis.rate for redis, ours in zip(self.redis, self.ours, strict=True)]


def parse_csv(text: str) -> Sample:
    """Parse the last test in redis-benchmark's CSV output. Raises ValueError if there is none.

    Any warnings before the header line are skipped.
    """
    start = text.find('"test"')
    rows = list(csv.DictReader(io.StringIO(text[start:]))) if start >= 0 else []
    if not rows:
        raise ValueError(f"redis-benchmark gave no figures: {text!r}")
    row = rows[-1]
    return Sample(float(row["rps"]), float(row["p50_latency_ms"]), float(row["p99_latency_ms"]))


def load(server: Server, section: Section, test: Case, scale: float) -> Sample:
    """Run redis-benchmark once, on the caller's core. Raises RuntimeError if it fails."""
    if test.fresh:
        server.call("FLUSHALL")
    if test.fill:
        server.call("RPUSH", "mylist", *["xxx"] * test.fill)
    command = ["redis-benchmark", "-p", str(server.port), *section.arguments(test, scale)]
    cpu_before_s = server.cpu_s()
    done = subprocess.run(
        command, check=False, capture_output=True, text=True, timeout=LOAD_TIMEOUT_S
    )
    cpu_s = server.cpu_s() - cpu_before_s
    if done.returncode:
        raise RuntimeError(f"{test.name} on {server.name}: {done.stdout} {done.stderr}")
    sample = parse_csv(done.stdout)
    cpu_us = cpu_s * 1e6 / section.requests_of(test, scale)
    return Sample(sample.rate, sample.p50_ms, sample.p99_ms, cpu_us)


def measure(
    section: Section, targets: tuple[Target, Target], rounds: int, scale: float, core: int
) -> list[Samples]:
    """Start both servers on ``core``, run a group of benchmarks, and return the measurements."""
    with ExitStack() as stack:
        redis, ours = (stack.enter_context(Server(target, core)) for target in targets)
        return alternate(section, redis, ours, rounds, scale)


def alternate(
    section: Section, redis: Server, ours: Server, rounds: int, scale: float
) -> list[Samples]:
    """Benchmark two running servers in turn, test by test, and return the measurements."""
    results = [Samples(test, [], []) for test in section.tests]
    for _ in range(rounds):
        for samples in results:
            samples.redis.append(load(redis, section, samples.test, scale))
            samples.ours.append(load(ours, section, samples.test, scale))
    return results


def table(
    section: Section, results: list[Samples], names: tuple[str, str] = ("redis", "ours")
) -> Table:
    """Return a table of median throughput, the ratio and its range, and CPU time per request.

    ``names`` labels the two servers.
    """
    redis, ours = names
    lines = []
    for samples in results:
        ratios = samples.ratios()
        cpu_redis_us = median(sample.cpu_us for sample in samples.redis)
        cpu_ours_us = median(sample.cpu_us for sample in samples.ours)
        figures = {
            f"{redis} req/s": median(sample.rate for sample in samples.redis),
            f"{ours} req/s": median(sample.rate for sample in samples.ours),
            "ratio": median(ratios),
            "min": min(ratios),
            "max": max(ratios),
            f"{redis} CPU µs": cpu_redis_us,
            f"{ours} CPU µs": cpu_ours_us,
            "CPU ratio": cpu_redis_us / cpu_ours_us,
        }
        lines.append(Line(samples.test.name, figures, section.bound(samples.test)))
    return Table(section.title, lines)
