"""Start the whole shop, put it under load, kill the Redis primary, and show what happens.

The exit status is 1 if a request failed or got a wrong answer.
"""

import argparse
import itertools
import json
import os
import secrets
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import trustme
from load import PRODUCTS, Load, request

from pyredis import local
from pyredis.protocol.client.blocking import Target
from pyredis.tools.console import exit_on_signals

HERE = Path(__file__).resolve().parent
HEADER = "time  requests  failed  slowest  hit rate         DB reads"


def redis_group(folder, settings, down_after_ms, metrics_ports):
    """Describe a primary, two replicas and three Sentinels, with TLS and passwords.

    The metrics port of each is appended to ``metrics_ports``.
    """
    authority = trustme.CA()
    authority.cert_pem.write_to_path(settings["REDIS_CA"])
    certificate = folder / "server.pem"
    authority.issue_cert(local.HOST).private_key_and_cert_chain_pem.write_to_path(certificate)

    def node(program, password):
        port = local.free_port()
        metrics_ports.append(local.free_port())
        login = Target(password=password, tls=True, ca_file=settings["REDIS_CA"])
        directives = (
            "port 0",
            f"tls-port {port}",
            f"tls-cert-file '{certificate}'",
            f"tls-key-file '{certificate}'",
            f"tls-ca-cert-file '{settings['REDIS_CA']}'",
            "tls-auth-clients no",
            "tls-replication yes",
            f"requirepass {password}",
            f"metrics-port {metrics_ports[-1]}",
        )
        return local.Node(program, port, directives=directives, login=login)

    password = settings["REDIS_PASSWORD"]
    return local.SentinelGroup(
        [node(local.PYREDIS, password) for _ in range(3)],
        [node(local.PYREDIS_SENTINEL, settings["SENTINEL_PASSWORD"]) for _ in range(3)],
        down_after_ms=down_after_ms,
        failover_timeout_ms=10_000,
        directives=(
            f"masterauth {password}",
            "appendonly yes",
            "maxmemory 100mb",
            "maxmemory-policy volatile-lru",  # allkeys-lru could evict the leaderboard
            "min-replicas-to-write 1",
        ),
        options=[f"auth-pass {local.GROUP_NAME} {password}"],
        folder=folder,
    )


def write_prometheus_config(folder, metrics_ports):
    """Write a configuration that scrapes the group, with the alert rules of deploy/monitoring."""
    targets = [f"{local.HOST}:{port}" for port in metrics_ports]
    config = {
        "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
        "rule_files": [str(HERE.parents[1] / "deploy" / "monitoring" / "alerts.yml")],
        "scrape_configs": [{"job_name": "shop", "static_configs": [{"targets": targets}]}],
    }
    path = folder / "prometheus.yml"
    path.write_text(json.dumps(config, indent=2))  # JSON is valid YAML
    return path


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
    old = group.primary()
    old.kill()
    yield f"{old.name} is killed"
    while group.primary() is old:
        yield ""
    yield f"{group.primary().name} is primary"
    yield from [""] * (period_s // 2)
    old.launch()
    yield f"{old.name} restarts"
    while not (old.is_ready() and old.info("replication").get("master_link_status") == "up"):
        yield ""
    yield f"{old.name} is a replica"


def watch(load, remarks):
    """Print a line for each second. Return the number of requests."""
    print(HEADER)
    before, failures, total = Counter(), 0, 0
    for second in itertools.count(1):
        time.sleep(1)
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
        "REDIS_CA": str(folder / "ca.pem"),
        "REDIS_PASSWORD": secrets.token_hex(16),
        "SENTINEL_PASSWORD": secrets.token_hex(16),
        "DATABASE": str(folder / "shop.db"),
        "CATALOG_PORT": str(catalog),
        "CHECKOUT_PORT": str(checkout),
    }
    print("Starting three Redis nodes, three Sentinels and two services...", flush=True)
    create_database(settings["DATABASE"])
    metrics_ports = []
    group = redis_group(folder, settings, 1000 * options.down_after, metrics_ports)
    stack.enter_context(group)
    settings["SENTINEL_PORTS"] = ",".join(str(each.port) for each in group.sentinels)
    for command, port, path in (
        ([sys.executable, "catalog.py"], catalog, "/products/1"),
        (["node", "checkout.js"], checkout, "/bestsellers"),
    ):
        start_service(stack, command, settings, folder / f"{command[1]}.log", port, path)
        print(f"  {command[1]:12} http://127.0.0.1:{port}{path}")
    config = write_prometheus_config(folder, metrics_ports)
    print(f"  {'metrics':12} cd {folder} && prometheus --config.file={config.name}")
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
        sys.exit("The checkout service needs Node.js 20 or newer, with npm.")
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
