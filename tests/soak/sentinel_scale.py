"""Measure three Sentinel processes that monitor many groups.

    python -m tests.soak sentinel-scale healthy [--groups 200] [--seconds 30]
    python -m tests.soak sentinel-scale killed [--groups 30] [--runs 10]

``healthy`` starts the Sentinels on healthy groups. It passes if they all meet, none reports SDOWN
or TILT, and each INFO is answered within 100 ms, from the first answer of a Sentinel on. The hello
messages of all groups are due together, and with few cores that burst delays some answers. So 1 %
of them may take longer, but only if redis-sentinel, measured next, has a still slower one.

``killed`` kills all primaries at once. A run passes if, after down-after and the time of two split
votes, every Sentinel names the former replica of every group and that server is a primary.

The data nodes are redis-server processes, since hundreds are needed. ``--sentinel redis`` runs
redis-sentinel for comparison. The exit status is 1 if a limit is missed. The latencies mean
something on an idle machine only; the CPU times also on a busy one.
"""

import argparse
import contextlib
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from pyredis.local import HOST, WaitTimeoutError, free_port
from tests.sentinel.groups import DATA, OURS, REDIS, SENTINELS, Process, new_process, until

INFO_LIMIT_MS: Final = 100
FAILOVER_TIMEOUT_MS: Final = 3000
SPLIT_VOTE_MS: Final = 2 * FAILOVER_TIMEOUT_MS + 1000
FAILOVER_MARGIN_MS: Final = 2 * SPLIT_VOTE_MS + 3000
PATIENCE_S: Final = 40
_DATA_LINES: Final = ('save ""', "repl-diskless-sync-delay 0", "hz 1")


class Fleet(NamedTuple):
    """The servers and Sentinels of one measurement.

    Group ``gN`` has the primary ``primaries[N]``.
    """

    primaries: list[Process]
    replicas: list[Process]
    sentinels: list[Process]

    def has_met(self, info: dict[str, str]) -> bool:
        """Return whether a Sentinel's INFO shows all replicas and Sentinels of all groups."""
        whole = f"slaves={len(self.replicas) // len(self.primaries)},sentinels=3"
        return all(info[f"master{n}"].endswith(whole) for n in range(len(self.primaries)))

    def count(self, event: str) -> list[int]:
        """Return how often each Sentinel has logged an event."""
        return [each.read_log().count(f" {event} ") for each in self.sentinels]

    def cpu_s(self) -> list[float]:
        """Return the CPU time of each Sentinel."""
        infos = [each.info("cpu") for each in self.sentinels]
        return [float(each["used_cpu_sys"]) + float(each["used_cpu_user"]) for each in infos]


@contextlib.contextmanager
def running(options: argparse.Namespace, replicas: int) -> Iterator[Fleet]:
    """Start the data nodes, then the Sentinels; stop them all at the end."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="pyredis-scale-")))

        def launch(command: tuple[str, ...], *lines: str) -> Process:
            port = free_port()
            process = new_process(command, folder / str(port), HOST, port, lines)
            stack.callback(process.close)
            process.launch()
            return process

        primaries = [launch(DATA[REDIS], *_DATA_LINES) for _ in range(options.groups)]
        for each in primaries:
            each.wait_until_ready()
        followers = [
            launch(DATA[REDIS], *_DATA_LINES, f"replicaof {HOST} {each.port}")
            for each in primaries * replicas
        ]
        for each in followers:
            each.wait_until_ready()
        until(lambda: all(each("ROLE")[3] == b"connected" for each in followers), 120, "sync")
        lines = []
        for number, each in enumerate(primaries):
            lines.append(f"sentinel monitor g{number} {HOST} {each.port} 2")
            lines.append(f"sentinel down-after-milliseconds g{number} {options.down_after}")
            lines.append(f"sentinel failover-timeout g{number} {FAILOVER_TIMEOUT_MS}")
        sentinels = [launch(SENTINELS[options.sentinel], *lines) for _ in range(3)]
        for each in sentinels:
            each.wait_until_ready()
        yield Fleet(primaries, followers, sentinels)


class Observation(NamedTuple):
    """How the Sentinels of healthy groups have behaved. The times are latencies of INFO."""

    is_calm: bool  # all have met, and none has reported SDOWN or TILT
    p99_ms: float
    longest_ms: float


def healthy(options: argparse.Namespace) -> bool:
    """Print the figures of Sentinels with healthy groups, and return whether they pass."""
    seen = observe(options)
    if not seen.is_calm or seen.p99_ms > INFO_LIMIT_MS:
        return False
    if seen.longest_ms <= INFO_LIMIT_MS:
        return True
    reference = observe(argparse.Namespace(**vars(options) | {"sentinel": REDIS}))
    return seen.longest_ms < reference.longest_ms


def observe(options: argparse.Namespace) -> Observation:
    """Watch the Sentinels start and settle, and print the figures."""
    with running(options, options.replicas) as fleet:
        start_s = time.monotonic()
        met_s: float | None = None
        latencies_ms: list[float] = []

        def sample_until(end_s: float) -> None:
            nonlocal met_s
            while time.monotonic() - start_s < end_s:
                infos = []
                for each in fleet.sentinels:
                    asked_s = time.monotonic()
                    infos.append(each.info("sentinel"))
                    latencies_ms.append((time.monotonic() - asked_s) * 1000)
                if met_s is None and all(map(fleet.has_met, infos)):
                    met_s = time.monotonic() - start_s
                time.sleep(0.05)

        sample_until(options.seconds / 2)
        before = fleet.cpu_s()
        sample_until(options.seconds)
        after = fleet.cpu_s()
        sdowns, tilts = fleet.count("+sdown"), fleet.count("+tilt")
        saves = fleet.count("configuration saved on")
    latencies_ms.sort()
    shares = [(b - a) / (options.seconds / 2) for a, b in zip(before, after, strict=True)]
    print("not all have met" if met_s is None else f"all have met after {met_s:.1f} s")
    print(f"+sdown {sdowns}, +tilt {tilts}, saves {saves} ({options.sentinel})")
    median, p99 = (latencies_ms[len(latencies_ms) * share // 100] for share in (50, 99))
    print(
        f"INFO: median {median:.1f} ms, 99 % {p99:.1f} ms, longest {latencies_ms[-1]:.1f} ms "
        f"({options.sentinel})"
    )
    print("CPU, first half:", ", ".join(f"{each:.2f} s" for each in before))
    print("CPU, second half:", ", ".join(f"{each:.1%} of a core" for each in shares))
    return Observation(met_s is not None and not any(sdowns + tilts), p99, latencies_ms[-1])


def explain(fleet: Fleet) -> None:
    """Print what each Sentinel has logged about the first group that is not served."""
    print(f"+tilt {fleet.count('+tilt')}")
    for number, replica in enumerate(fleet.replicas):
        name = f"g{number}"
        named = [each("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name) for each in fleet.sentinels]
        if any(int(port) != replica.port for _, port in named):
            for each in fleet.sentinels:
                lines = [line for line in each.read_log().splitlines() if f" {name} " in line]
                print(each, each("SENTINEL", "WHY", name), *lines[-12:], sep="\n")
            return


def killed(options: argparse.Namespace) -> bool:
    """Kill all primaries at once; print the figures and return whether the run passes."""
    with running(options, 1) as fleet:

        def is_ready() -> bool:
            return all(fleet.has_met(each.info("sentinel")) for each in fleet.sentinels)

        def is_served() -> bool:
            infos = (each.info("sentinel") for each in fleet.sentinels)
            return all(
                f"address={HOST}:{replica.port}," in info[f"master{number}"]
                for info in infos
                for number, replica in enumerate(fleet.replicas)
            ) and all(each("ROLE")[0] == b"master" for each in fleet.replicas)

        until(is_ready, 120)
        time.sleep(2)  # one hello period: links to the members found last are open
        before = fleet.cpu_s()
        start_s = time.monotonic()
        for each in fleet.primaries:
            each.popen.kill()
        try:
            until(is_served, options.down_after / 1000 + PATIENCE_S)
        except WaitTimeoutError:
            print(f"not all are served {PATIENCE_S} s after down-after")
            explain(fleet)
            return False
        late_ms = (time.monotonic() - start_s) * 1000 - options.down_after
        cpu_s = max(b - a for a, b in zip(before, fleet.cpu_s(), strict=True))
        print(
            f"all served after down-after + {late_ms:.0f} ms; "
            f"{sum(fleet.count('+try-failover'))} attempts; CPU at most {cpu_s:.2f} s a Sentinel"
        )
    return late_ms <= FAILOVER_MARGIN_MS


def main() -> int:
    """Run the chosen measurement."""
    parser = argparse.ArgumentParser(
        "python -m tests.soak sentinel-scale",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("what", choices=("healthy", "killed"))
    parser.add_argument("--groups", type=int, help="default: 200 (healthy), 30 (killed)")
    parser.add_argument("--runs", type=int, help="default: 1 (healthy), 10 (killed)")
    parser.add_argument("--replicas", type=int, default=0, help="for each healthy group")
    parser.add_argument("--seconds", type=float, default=30, help="to watch healthy groups for")
    parser.add_argument("--down-after", type=int, default=5000, help="in milliseconds")
    parser.add_argument("--sentinel", choices=(OURS, REDIS), default=OURS)
    options = parser.parse_args()
    if not all(map(shutil.which, (DATA[REDIS][0], SENTINELS[options.sentinel][0]))):
        parser.error("redis-server and redis-sentinel must be on PATH")
    measure, groups, runs = (healthy, 200, 1) if options.what == "healthy" else (killed, 30, 10)
    options.groups, runs = options.groups or groups, options.runs or runs
    passed = sum(measure(options) for _ in range(runs))
    print(f"{passed} of {runs} runs passed; load average {os.getloadavg()[0]:.1f}")
    return int(passed < runs)


if __name__ == "__main__":
    sys.exit(main())
