"""Start the whole shop, put it under load, kill the Redis primary, and show what happens.

The exit status is 1 if a request failed or got a wrong answer.
"""

import argparse
import itertools
import os
import re
import shlex
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from load import PRODUCTS, Load, request

from pyredis import local
from pyredis.tools.console import exit_on_signals

HERE = Path(__file__).resolve().parent
HEADER = "time  requests  failed  slowest  hit rate         DB reads"
UP = [sys.executable, "-m", "pyredis", "up"]


class Group:
    """A primary, two replicas and three Sentinels, run by ``pyredis up sentinel --production``."""

    def __init__(self, stack, log_path, *options):
        """Start the group, and wait until it is ready. ``stack`` ends it."""
        self.port = local.free_group_port()
        self._stack, self._log_path = stack, log_path
        with log_path.open("w") as log:
            self._process = self.send("sentinel", "--production", *options, output=log)
        stack.callback(self._process.terminate)
        local.wait_until(lambda: self.find("Metrics:"), 120, "the group is ready", poll_s=0.1)

    def send(self, *words, output=subprocess.PIPE):
        """Start ``pyredis up`` with these arguments, and return its process."""
        command = [*UP, *words, "--port", str(self.port)]
        return self._stack.enter_context(
            subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT, text=True)
        )

    def variables(self):
        """Return the environment variables with which the services connect."""
        words = shlex.split(self.send("env").stdout.read())
        return dict(word.split("=", 1) for word in words if word != "export")

    def find(self, pattern):
        """Return all matches of a pattern in what ``pyredis up`` has printed so far."""
        text = self._log_path.read_text("utf-8", "replace")
        if self._process.poll() is not None:
            sys.exit(f"pyredis up has exited:\n{text}")
        return re.findall(pattern, text)


def create_database(path):
    origins = "Assam Ceylon Darjeeling Fujian Kenya Nepal Nilgiri Rwanda Uji Yunnan".split()
    kinds = "black blend chai green jasmine oolong smoked spring white yellow".split()
    names = [f"{origin} {kind}" for kind, origin in itertools.product(kinds, origins)]
    with closing(sqlite3.connect(path)) as database, database:
        database.executescript("""
            CREATE TABLE products (id INTEGER PRIMARY KEY, name TEXT, cents INTEGER DEFAULT 450);
            CREATE TABLE orders (id TEXT, product INTEGER, quantity INTEGER, UNIQUE (product, id));
        """)
        database.executemany("INSERT INTO products (name) VALUES (?)", zip(names[:PRODUCTS]))


def start_service(stack, command, settings, log_path, port, path):
    """Start a service, and wait until it answers a request for ``path``."""
    with log_path.open("w") as log:
        process = subprocess.Popen(
            command, cwd=HERE, env=os.environ | settings, stdout=log, stderr=log
        )
    stack.enter_context(process)
    stack.callback(process.kill)

    def answers():
        if process.poll() is not None:
            sys.exit(f"{command[-1]} has exited:\n{log_path.read_text()}")
        with suppress(OSError):
            return request("GET", port, path) is not None

    local.wait_until(answers, 60, f"{command[-1]} answers", poll_s=0.1)


def story(group, period_s):
    """Kill the primary and restart it later. Yield a remark, often empty, for each second."""
    yield "the cache is cold"
    yield from [""] * (period_s - 2)
    old = group.send("kill", "primary").stdout.read().split()[0]
    yield f"{old} is killed"
    while not (promoted := group.find(r"(?s)> kill .*?(\S+) +is a primary now")):
        yield ""
    yield f"{promoted[0]} is primary"
    yield from [""] * (period_s // 2)
    group.send("start", old)
    yield f"{old} restarts"
    while not group.find(rf"(?s)> start .*{old} +follows"):
        yield ""
    yield f"{old} is a replica"


def watch(load, remarks):
    """Print a line for each second. Return the number of requests."""
    print(HEADER)
    before, failures, total = Counter(), 0, 0
    started = time.monotonic()
    for second in itertools.count(1):
        time.sleep(max(0.5, started + second - time.monotonic()))
        now = Counter(request("GET", load.catalog, "/stats"))
        lookups, reads = (now[name] - before[name] for name in ("lookups", "database_reads"))
        durations = [load.durations.get() for _ in range(load.durations.qsize())]
        hit_rate = max(0, 1 - reads / lookups) if lookups else 0
        remark = next(remarks, None)
        print(
            f"{second:2} s  {len(durations):8}  {len(load.failures) - failures:6}  "
            f"{max(durations, default=0):5.2f} s  {hit_rate:4.0%} {'#' * round(10 * hit_rate):10}  "
            f"{reads:8}  {remark or ''}".rstrip(),
            flush=True,
        )
        before, failures, total = now, len(load.failures), total + len(durations)
        if remark is None:
            return total


def run(options, stack):
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="shop-")))
    catalog, checkout = local.free_port(), local.free_port()
    settings = {
        "DATABASE": str(folder / "shop.db"),
        "CATALOG_PORT": str(catalog),
        "CHECKOUT_PORT": str(checkout),
    }
    print("Starting three Redis nodes, three Sentinels and two services...", flush=True)
    create_database(settings["DATABASE"])
    timeouts = f"--down-after={options.down_after}s", "--failover-timeout=10s"
    group = Group(stack, folder / "up.log", *timeouts, f"--scrape={local.HOST}:{catalog}")
    settings |= group.variables()
    for command, port, path in (
        ([sys.executable, "catalog.py"], catalog, "/products/1"),
        (["node", "checkout.js"], checkout, "/bestsellers"),
    ):
        start_service(stack, command, settings, folder / f"{command[1]}.log", port, path)
        print(f"  {command[1]:12} http://127.0.0.1:{port}{path}")
    for line in group.find(r"(?m)^(?:Prometheus:|For Prometheus).*"):
        print(f"  {line}")
    print(f"  {'the group':12} pyredis up status --port {group.port}")
    print(f"  {'logs':12} {folder}\n")

    remarks = story(group, options.down_after + 3)
    if options.stay:
        remarks = itertools.chain(remarks, itertools.repeat(""))
    with Load(catalog, checkout) as load:
        total = watch(load, remarks)
    print(f"\n{total + load.durations.qsize()} requests, {len(load.failures)} failed")
    for message in load.failures[:5]:
        print(f"  {message}")
    return 1 if load.failures else 0


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--down-after",
        type=int,
        choices=range(1, 21),
        default=5,
        metavar="SECONDS",
        help="how long Sentinel waits for a silent primary, from 1 to 20 (default: 5)",
    )
    parser.add_argument("--stay", action="store_true", help="keep running until Ctrl-C")
    options = parser.parse_args()
    if not (shutil.which("node") and (npm := shutil.which("npm"))):
        sys.exit("The checkout service needs Node.js 26 or newer, with npm.")
    if not (HERE / "node_modules" / "ioredis").exists():
        install = [npm, "install", "--no-package-lock", "--no-audit", "--no-fund"]
        if subprocess.run(install, cwd=HERE).returncode:
            sys.exit("npm could not install ioredis.")
    exit_on_signals()  # servers ignore the closing of the terminal, so they must be stopped here
    try:
        with ExitStack() as stack:
            return run(options, stack)
    except KeyboardInterrupt:
        return 130


if __name__ == "__main__":
    sys.exit(main())
