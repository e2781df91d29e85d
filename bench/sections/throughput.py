"""Measures throughput and latency under redis-benchmark, without pipelining.

Absolute throughput depends on the machine and varies over time, whereas a ratio measured within
seconds is stable. Both servers therefore run at the same time on the same core, and the load
alternates between them test by test. Each round yields one ratio, and the result is the median over
the rounds. The idle server costs only an occasional timer tick, equally for both.

If the load generator cannot saturate a server, requests per second measure the generator and favour
the slower server. The server's CPU time per request has no such limit, so it is shown next to every
ratio.

Each of the 50 clients waits for a reply before sending again, so latency is mostly queueing time:
the median is about 50 divided by the throughput. The new information is in the tail, since a pause
(garbage collection, resizing a table) shows only in p99.
"""

import csv
import io
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from statistics import median

from bench.cpu.measure import Plan
from bench.report import Line, Table
from bench.servers import Server

LOAD_TIMEOUT_S = 300.0


@dataclass(frozen=True)
class Case:
    """A test of redis-benchmark.

    A test that is not ``fresh`` uses the data that the preceding ones have left.
    """

    name: str
    fresh: bool = True
    clients: int = 50
    requests: int = 50_000


MANY_CLIENTS = (
    Case("SET"),
    Case("GET", fresh=False),
    Case("INCR"),
    Case("LPUSH"),
    Case("RPOP", fresh=False),
    Case("SADD"),
    Case("HSET"),
    Case("ZADD"),
    Case("MSET", requests=10_000),
)
ONE_CLIENT = (
    Case("SET", clients=1, requests=10_000),
    Case("GET", fresh=False, clients=1, requests=10_000),
)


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


def load(server: Server, test: Case, scale: float) -> Sample:
    """Run redis-benchmark once, on the caller's core. Raises RuntimeError if it fails."""
    if test.fresh:
        server.call("FLUSHALL")
    requests = round(test.requests * scale)
    command = ["redis-benchmark", "-p", str(server.port), "-t", test.name.lower(), "--csv"]
    command += ["-n", str(requests), "-c", str(test.clients)]
    cpu_before_s = server.cpu_s()
    done = subprocess.run(
        command, check=False, capture_output=True, text=True, timeout=LOAD_TIMEOUT_S
    )
    cpu_s = server.cpu_s() - cpu_before_s
    if done.returncode:
        raise RuntimeError(f"{test.name} on {server.name}: {done.stdout} {done.stderr}")
    sample = parse_csv(done.stdout)
    return Sample(sample.rate, sample.p50_ms, sample.p99_ms, cpu_s * 1e6 / requests)


def measure(plan: Plan, tests: Sequence[Case]) -> list[Samples]:
    """Start both servers, load them in turn, test by test, and return the measurements."""
    results = [Samples(test, [], []) for test in tests]
    with Server(plan.targets[0], plan.core) as redis, Server(plan.targets[1], plan.core) as ours:
        for _ in range(plan.rounds):
            for samples in results:
                samples.redis.append(load(redis, samples.test, plan.scale))
                samples.ours.append(load(ours, samples.test, plan.scale))
    return results


def throughput_line(samples: Samples) -> Line:
    """Return the median throughput, the ratio and its range, and the CPU time per request."""
    ratios = samples.ratios()
    figures = {
        "redis req/s": median(sample.rate for sample in samples.redis),
        "ours req/s": median(sample.rate for sample in samples.ours),
        "ratio": median(ratios),
        "min": min(ratios),
        "max": max(ratios),
        "redis CPU µs": median(sample.cpu_us for sample in samples.redis),
        "ours CPU µs": median(sample.cpu_us for sample in samples.ours),
    }
    return Line(samples.test.name, figures)


def latency_line(samples: Samples) -> Line:
    """Return p50 and p99 latency for both servers, as medians over the rounds."""
    figures = {
        f"{name} {label} ms": median(getattr(sample, field) for sample in side)
        for label, field in (("p50", "p50_ms"), ("p99", "p99_ms"))
        for name, side in (("redis", samples.redis), ("ours", samples.ours))
    }
    rounds = zip(samples.redis, samples.ours, strict=True)
    figures["p99 ratio"] = median(ours.p99_ms / redis.p99_ms for redis, ours in rounds)
    return Line(samples.test.name, figures)


def tables(plan: Plan) -> Iterator[Table]:
    """Yield the tables of throughput and latency with 50 clients, and of throughput with one."""
    results = measure(plan, MANY_CLIENTS)
    yield Table("Throughput with 50 clients", [throughput_line(each) for each in results])
    yield Table("Latency with 50 clients", [latency_line(each) for each in results])
    results = measure(plan, ONE_CLIENT)
    yield Table("Throughput with one client", [throughput_line(each) for each in results])
