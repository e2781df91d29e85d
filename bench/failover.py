"""`python -m bench.failover`: Sentinel failover time, compared with Redis Sentinel.

    python -m bench.failover --trials 30                   everything, in a quarter of an hour
    python -m bench.failover --trials 5 --only kill-1000   one case

In each trial the primary is killed (SIGKILL) or frozen (SIGSTOP). A client polls the Sentinels for
the primary's address and writes to it as soon as it changes. The result is the time from the fault
to the first acknowledged write.

A group of three Sentinels and three nodes then needs several seconds to recover. The trials
therefore rotate over several Redis and pyredis groups, with only one failover at a time.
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
from bench.report import Bound, Line, Table
from tests.sentinel.groups import NAME, OURS, REDIS, Group, Process
from tests.support import WireClient

RESULTS = Path(__file__).parent / "results"
POLL_S = 0.002
TRIAL_S = 120.0
SIDE_BY_SIDE = {REDIS: 8, OURS: 4}  # groups: at down-after 200 those of Redis settle in 25 s
ALONE = (OURS, OURS, OURS)


@dataclass(frozen=True)
class Case:
    """A fault scenario, with pyredis' targets for the median and the 95th percentile, in ms."""

    key: str
    title: str
    down_after_ms: int
    median_ms: int | None = None  # None: no slower than Redis
    late_ms: int | None = None
    fault: Callable[[Process], None] = Process.kill
    sentinels: Sequence[str] = ALONE
    options: tuple[str, ...] = ()


CASES = (
    Case("kill-200", "SIGKILL, down-after 200", 200, 350, 700),
    Case("kill-1000", "SIGKILL, down-after 1000", 1000, 1150, 1500),
    Case("kill-5000", "SIGKILL, down-after 5000", 5000, 5150, 5500),
    Case(
        "fast", "SIGKILL, down-after 5000, fast-fail", 5000, 400, options=(f"fast-fail {NAME} yes",)
    ),
    Case("freeze", "SIGSTOP, down-after 1000", 1000, 1700, fault=Process.freeze),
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


def trial(group: Group, old: Process, fault: Callable[[Process], None]) -> float:
    """Return the milliseconds from the fault to the first acknowledged write elsewhere."""
    sentinels = [WireClient(each.port) for each in group.sentinels]
    try:
        started_s = time.perf_counter()
        fault(old)
        while time.perf_counter() < started_s + TRIAL_S:
            for sentinel in sentinels:
                host, port = sentinel("SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAME)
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
    with contextlib.suppress(OSError), contextlib.closing(WireClient(address[1], 1.0)) as client:
        return bool(client("SET", "key", "value") == b"OK")
    return False


def come_back(group: Group, old: Process) -> None:
    """Restart or resume the old primary and make it a replica, without waiting for the sync.

    REPLICAOF is sent directly, because Redis Sentinel takes ten seconds to send it.
    """
    if old.is_frozen:
        old.thaw()
    else:
        old.start()
    old("REPLICAOF", *group.primary().address)


def measure(case: Case, known: dict[object, list[float]], trials: int) -> Line:
    """Measure one case on Redis and pyredis, alternating their trials.

    ``known`` caches Redis' times, which cases that differ only in the pyredis group share.
    """
    condition = case.fault, case.down_after_ms
    kinds = {} if condition in known else {REDIS: partial(Group, [REDIS] * 3, [REDIS] * 3)}
    kinds[OURS] = partial(Group, [OURS] * 3, case.sentinels, options=case.options)
    spent: dict[str, list[float]] = {kind: [] for kind in kinds}
    with contextlib.ExitStack() as stack:
        groups = {
            kind: cycle(
                [
                    stack.enter_context(make(down_after_ms=case.down_after_ms))
                    for _ in range(min(trials, SIDE_BY_SIDE[kind]))
                ]
            )
            for kind, make in kinds.items()
        }
        for kind, turns in list(groups.items()) * trials:
            group = next(turns)
            group.wait_until_whole(60)
            old = group.primary()
            spent[kind].append(trial(group, old, case.fault))
            come_back(group, old)
    real = known.setdefault(condition, spent.get(REDIS, []))
    return line(case.title, real, spent[OURS], case.median_ms, case.late_ms)


def line(
    title: str,
    real: list[float],
    ours: list[float],
    median_ms: int | None = None,
    late_ms: int | None = None,
) -> Line:
    """Return a case's table row. The median is checked first, then the 95th percentile."""
    figures = {
        "Redis": median(real),
        "Redis 95 %": late(real),
        "ours": median(ours),
        "ours 95 %": late(ours),
        "ours max": max(ours),
    }
    judged = Bound("<=", round(median(real)) if median_ms is None else median_ms)
    if late_ms is not None and judged.holds(figures["ours"]) and figures["ours 95 %"] > late_ms:
        return Line(title, figures, Bound("<=", late_ms), "ours 95 %")
    return Line(title, figures, judged, "ours")


def late(spent: list[float]) -> float:
    """Return the 95th percentile, or the maximum if there are fewer than 20 trials."""
    return quantiles(spent, n=20)[-1] if len(spent) >= 20 else max(spent)


def run(
    title: str,
    program: str,
    description: str | None,
    cases: Iterable[tuple[str, Callable[[int], Line]]],
    arguments: list[str] | None,
) -> int:
    """Parse the command line, measure the selected cases, and print and save the table.

    ``cases`` holds (name, function that takes the number of trials). Return 0 even if a bound was
    missed; the summary lists those.
    """
    known = dict(cases)
    parser = argparse.ArgumentParser(program, description=description)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--trials", type=int, default=30, help="for each case and kind (30)")
    parser.add_argument("--only", choices=list(known), nargs="+")
    parser.add_argument("--results", type=Path, default=RESULTS, help="folder of the files")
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
    done = Table(title, lines, f"{note}, {options.trials} each.")
    path = report.write(options.results, datetime.now(), facts, [done])
    print(f"{done.render()}\n{report.summary([done])}\n{path}")
    return 0


def main(arguments: list[str] | None = None) -> int:
    """Run the command-line interface and return the exit status."""
    known: dict[object, list[float]] = {}
    cases = [(case.key, partial(measure, case, known)) for case in CASES]
    return run("Failover by Sentinel", "python -m bench.failover", __doc__, cases, arguments)


if __name__ == "__main__":
    sys.exit(main())
