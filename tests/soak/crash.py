"""Kill a server under load with SIGKILL, and check its append-only file.

    python -m tests.soak crash --runs 200 --policy always

Three clients each append numbers to their own list, in pipelines, while a fourth occasionally
requests an AOF rewrite. At a random moment the server is killed and restarted. Each list must then
hold consecutive numbers from 0, including all acknowledged ones, under every fsync policy.
"""

import argparse
import contextlib
import random
import shutil
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import NamedTuple

from tests.support import PyredisProcess, WireClient

WRITERS = 3
PIPELINE_MAX = 10
RUN_MAX_S = 0.4


class Writer(threading.Thread):
    """Appends to a list until the connection is lost."""

    def __init__(self, port: int, name: str) -> None:
        super().__init__(daemon=True)
        self.client = WireClient(port)
        self.name = name
        self.sent = 0  # an upper bound
        self.acknowledged: list[tuple[float, int]] = []  # (time, writes acknowledged by then)

    def run(self) -> None:
        rng = random.Random(self.name)
        client = self.client
        with contextlib.suppress(OSError):
            while True:
                count = rng.randint(1, PIPELINE_MAX)
                begin = self.sent
                self.sent += count
                for number in range(begin, self.sent):
                    client.send("RPUSH", self.name, number)
                for _ in range(count):
                    size = client.read()
                    self.acknowledged.append((time.monotonic(), size))

    def acknowledged_before(self, when_s: float) -> int:
        """Return how many writes had been acknowledged at the given time."""
        return max((size for at_s, size in self.acknowledged if at_s <= when_s), default=0)


def start(folder: Path, policy: str) -> PyredisProcess:
    """Start a server that keeps its files in ``folder``, and wait until it is ready."""
    return PyredisProcess(
        "--dir", str(folder), "--save", "", "--appendonly", "yes", "--appendfsync", policy
    )


class Figures(NamedTuple):
    """The numbers of writes that were acknowledged and lost."""

    acknowledged: int
    lost: int  # acknowledged but lost


def check(client: WireClient, writer: Writer, killed_s: float) -> Figures:
    """Check after a restart that a writer's list has all acknowledged writes."""
    found = [int(each) for each in client("LRANGE", writer.name, 0, -1)]
    assert found == list(range(len(found))), f"{writer.name} has gaps or doubles: {found[-20:]}"
    assert len(found) <= writer.sent, f"{writer.name} holds more than was sent"
    acknowledged = writer.acknowledged_before(killed_s)
    assert len(found) >= acknowledged, f"{writer.name}: {len(found)} left of {acknowledged}"
    return Figures(acknowledged, max(0, acknowledged - len(found)))


def run(runs: int, policy: str, seed: int = 0) -> Figures:
    """Kill the server the given number of times, and return the totals."""
    rng = random.Random(seed)
    folder = Path(tempfile.mkdtemp(prefix="pyredis-crash-"))
    found: list[Figures] = []
    least_s = 1.0 if policy == "everysec" else 0.0  # until the first background fsync
    node = start(folder, policy)
    try:
        for number in range(runs):
            writers = [Writer(node.port, f"list{number}:{at}") for at in range(WRITERS)]
            for writer in writers:
                writer.start()
            fourth = node.client()
            if rng.random() < 0.3:
                time.sleep(rng.random() * RUN_MAX_S / 2)
                fourth("BGREWRITEAOF")
            time.sleep(least_s + rng.random() * RUN_MAX_S)
            killed_s = time.monotonic()
            node.close()
            for writer in writers:
                writer.join()
            node = start(folder, policy)
            client = node.client()
            for writer in writers:
                found.append(check(client, writer, killed_s))
                client("DEL", writer.name)
            client.close()
    finally:
        node.close()
        shutil.rmtree(folder, ignore_errors=True)
    return Figures(*map(sum, zip(*found, strict=True)))


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.soak crash", description=__doc__)
    parser.add_argument("--runs", type=int, default=200, help="how many kills (200)")
    parser.add_argument("--policy", default="always", choices=("always", "everysec", "no"))
    parser.add_argument("--seed", type=int, default=0)
    options = parser.parse_args()
    acknowledged, lost = run(options.runs, options.policy, options.seed)
    print(
        f"{options.runs} kills with appendfsync {options.policy}: "
        f"{lost} of {acknowledged} acknowledged writes lost"
    )
    return 0


if __name__ == "__main__":
    sys.exit(main())
