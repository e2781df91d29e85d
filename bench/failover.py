"""`python -m bench.failover`: Sentinel failover time, compared with Redis Sentinel.

    python -m bench.failover --trials 30                   everything, in a quarter of an hour
    python -m bench.failover --trials 5 --only kill-1000   one case

In each trial the primary is killed (SIGKILL) or frozen (SIGSTOP). A client polls the Sentinels for
the primary's address and writes to it as soon as it changes. The result is the time from the fault
to the first acknowledged write.

A group of three Sentinels and three nodes then needs several seconds to recover. The trials
therefore rotate over several Redis and pyredis groups, with only one failover at a time. Redis
has more groups, since its groups take longer to recover. Each trial begins with a stable group.
"""

import argparse
import contextlib
import signal
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from itertools import cycle
from pathlib import Path
from statistics import median, quantiles

from bench import report
from bench.report import Line, Table
from pyredis import local
from pyredis.local import GROUP_NAME, LocalSentinelGroup, Member, Program, State
from pyredis.protocol.client.blocking import Client, ClientError, Target

POLL_S = 0.002
TRIAL_S = 120.0
OURS, REDIS = local.PYREDIS_SENTINEL, local.REDIS_SENTINEL
CONCURRENT_GROUPS = {REDIS: 8, OURS: 4}  # at down-after 200, a Redis group needs 25 s to recover


@dataclass(frozen=True)
class Case:
    """A fault scenario."""

    key: str
    title: str
    down_after_ms: int
    fault: Callable[[Member], None] = Member.kill
    sentinels: Sequence[Program] = (OURS, OURS, OURS)


CASES = (
    Case("kill-200", "SIGKILL, down-after 200", 200),
    Case("kill-1000", "SIGKILL, down-after 1000", 1000),
    Case("kill-5000", "SIGKILL, down-after 5000", 5000),
    Case("freeze", "SIGSTOP, down-after 1000", 1000, fault=Member.pause),
    Case(
        "two-ours",
        "SIGKILL, down-after 1000, 2 ours + 1 Redis",
        1000,
        sentinels=(OURS, OURS, REDIS),
    ),
    Case(
        "one-ours",
        "SIGKILL, down-after 1000, 1 ours + 2 Redis",
        1000,
        sentinels=(OURS, REDIS, REDIS),
    ),
)


def trial(group: LocalSentinelGroup, old: Member, fault: Callable[[Member], None]) -> float:
    """Return the ms from a primary's failure to the first write that a new primary acknowledges."""
    sentinels = [each.connect() for each in group.sentinels]
    try:
        started_s = time.perf_counter()
        fault(old)
        while time.perf_counter() < started_s + TRIAL_S:
            for sentinel in sentinels:
                host, port = sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP_NAME)
                address = host.decode(), int(port)
                if address != old.address and is_written(address):
                    return (time.perf_counter() - started_s) * 1000
            time.sleep(POLL_S)
        raise TimeoutError(f"no new primary after {TRIAL_S} s")
    finally:
        for sentinel in sentinels:
            sentinel.close()


def is_written(address: tuple[str, int]) -> bool:
    """Send a SET to the address and return whether it is acknowledged."""
    with contextlib.suppress(ClientError), Client(Target(*address), 1.0) as client:
        return bool(client.call("SET", "key", "value") == "OK")
    return False


def rejoin(group: LocalSentinelGroup, old: Member) -> None:
    """Restart or resume the old primary and make it a replica, without waiting for the sync.

    REPLICAOF is sent directly, because Redis Sentinel takes ten seconds to send it.
    """
    if old.state is State.PAUSED:
        old.resume()
    else:
        old.start()
    old.call("REPLICAOF", *group.primary().address)


def measure(case: Case, known: dict[object, list[float]], trials: int) -> Line:
    """Measure one case on Redis and pyredis, alternating their trials.

    ``known`` caches Redis' times, which cases that differ only in the pyredis group share.
    """
    condition = case.fault, case.down_after_ms
    kinds = (
        {}
        if condition in known
        else {REDIS: partial(LocalSentinelGroup, [local.REDIS] * 3, [REDIS] * 3)}
    )
    kinds[OURS] = partial(LocalSentinelGroup, [local.PYREDIS] * 3, case.sentinels)
    times_ms: dict[Program, list[float]] = {kind: [] for kind in kinds}
    with contextlib.ExitStack() as stack:
        groups = {
            kind: cycle(
                [
                    stack.enter_context(make(down_after_ms=case.down_after_ms))
                    for _ in range(min(trials, CONCURRENT_GROUPS[kind]))
                ]
            )
            for kind, make in kinds.items()
        }
        for kind, turns in list(groups.items()) * trials:
            group = next(turns)
            group.wait_until_stable(60)
            old = group.primary()
            times_ms[kind].append(trial(group, old, case.fault))
            rejoin(group, old)
    real = known.setdefault(condition, times_ms.get(REDIS, []))
    return line(case.title, real, times_ms[OURS])


def line(title: str, real: list[float], ours: list[float]) -> Line:
    """Return a case's table row, from the times in ms of Redis and of pyredis."""
    figures = {
        "Redis": median(real),
        "Redis 95 %": p95(real),
        "Redis max": max(real),
        "ours": median(ours),
        "ours 95 %": p95(ours),
        "ours max": max(ours),
    }
    return Line(title, figures)


def p95(times_ms: list[float]) -> float:
    """Return the 95th percentile, or the maximum if there are fewer than 20 trials."""
    return quantiles(times_ms, n=20)[-1] if len(times_ms) >= 20 else max(times_ms)


def run(
    title: str,
    program: str,
    description: str | None,
    cases: Iterable[tuple[str, Callable[[int], Line]]],
    arguments: list[str] | None,
) -> int:
    """Parse the command line, measure the selected cases, and print and save the table.

    ``cases`` holds (name, function that takes the number of trials). Return the exit status.
    """
    known = dict(cases)
    parser = argparse.ArgumentParser(program, description=description)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument(
        "--trials", type=int, default=30, help="trials per case and server (default: 30)"
    )
    parser.add_argument("--only", choices=list(known), nargs="+")
    parser.add_argument(
        "--output", type=Path, metavar="FILE", help="write the table to this file too"
    )
    options = parser.parse_args(arguments)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that servers are stopped
    facts = report.machine() | {"trials": str(options.trials)}
    lines: list[Line] = []
    for name, measured in known.items():
        if options.only is None or name in options.only:
            found = measured(options.trials)
            lines.append(found)
            figures = ", ".join(f"{name} {value:.0f}" for name, value in found.figures.items())
            print(f"{found.name}: {figures} ms, n = {options.trials}", file=sys.stderr, flush=True)
    note = "Milliseconds to the first acknowledged write: median and 95 % of all trials"
    shared = "Rows with the same fault and timeout share one measurement of Redis."
    done = Table(title, lines, f"{note}, {options.trials} each. {shared}")
    print(done.render())
    if options.output:
        report.write(options.output, datetime.now(), facts, [done])
    return 0


def main(arguments: list[str] | None = None) -> int:
    """Run the command-line interface and return the exit status."""
    known: dict[object, list[float]] = {}
    cases = [(case.key, partial(measure, case, known)) for case in CASES]
    return run("Failover by Sentinel", "python -m bench.failover", __doc__, cases, arguments)


if __name__ == "__main__":
    sys.exit(main())
