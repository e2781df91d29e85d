"""Measures the peak memory of a full cache with the settings of `deploy/`, during AOF rewrites.

    python -m bench.container                      the worst case for the deployed maxmemory
    python -m bench.container --value-bytes 1000   other values
    python -m bench.container --maxmemory 384mb    another limit for the data

A primary and its replica run with `deploy/conf/node.conf`. The primary gets new strings with a TTL,
so once it is full, it evicts a key for each write. The program fails if a node needs more than nine
tenths of its container's memory limit. It needs Linux, and takes ten minutes or more.

A container's limit applies to the server and its child together, and counts a shared page once. So
the figure is the server's resident memory, plus the pages that only the child has, plus the page
tables of both. The page cache is left out, since the kernel reclaims it at the limit.

The peak depends on CPython's dicts. Under churn, a dict fills up with deleted entries, and is then
rebuilt with at least three slots for each key. The number of slots is a power of two, so it doubles
between 699,050 and 699,051 keys. The default values are the largest of which the deployed cache
holds that many. The worst moment comes when the server rebuilds its full dicts while a child still
has the old ones. So around that moment, both nodes rewrite their AOF again and again.
"""

import argparse
import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from bench.cpu.load import Clients
from bench.report import Line, Table, machine
from bench.sections.pauses import BATCH, numbered
from bench.servers import Server, Target, cores, parse_status
from pyredis.local import wait_until
from pyredis.protocol.client.blocking import ResponseError

NODE_CONF: Final = Path(__file__).parents[1] / "deploy/conf/node.conf"
LIMIT_MIB: Final = 1024  # the memory limit of a node in deploy/
ALLOWED_MIB: Final = 0.9 * LIMIT_MIB
_KIB_PER_MIB: Final = 1024
_READY_S: Final = 60.0
_WRITES_PER_REPORT: Final = 100_000
_MARGIN_WRITES: Final = 50_000  # the rewrites go on for this long before and after the rebuild


@dataclass
class Node:
    """A server, and the most memory that it has used so far."""

    name: str
    server: Server
    server_peak_kb: int = 0  # without the child
    container_peak_kb: int = 0
    children_kb: int = 0  # at the last sample

    def children(self) -> list[int]:
        """Return the process IDs of the server's children."""
        pid = self.server.pid
        return [int(word) for word in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]

    def sample(self) -> None:
        """Update the peaks with the memory that was used since the last call."""
        children_kb = sum(map(unshared_kb, self.children()))
        page_tables_kb = self.server.memory_kb("VmPTE")
        now_kb = self.server.memory_kb("VmRSS") + page_tables_kb
        # VmHWM is the highest resident memory since its reset, so no short peak is missed.
        highest_kb = self.server.memory_kb("VmHWM") + page_tables_kb
        Path(f"/proc/{self.server.pid}/clear_refs").write_text("5")  # resets VmHWM
        # What the server has freed since that peak may now belong to the child alone. So the peak
        # is added to the child's previous figure, or those pages would count twice.
        at_highest_kb = highest_kb + self.children_kb
        self.server_peak_kb = max(self.server_peak_kb, highest_kb)
        self.container_peak_kb = max(self.container_peak_kb, at_highest_kb, now_kb + children_kb)
        self.children_kb = children_kb

    def keep_rewriting(self) -> None:
        """Start an AOF rewrite, unless the server has a child."""
        if not self.children():
            # The server refuses if it has just begun a rewrite by itself.
            with suppress(ResponseError):
                self.server.call("BGREWRITEAOF")

    def line(self) -> Line:
        """Return the node's row of the table."""
        maxmemory_kb = int(self.server.info("memory")["maxmemory"]) // 1024
        figures = {
            "keys": self.server.call("DBSIZE"),
            "rewrites": int(self.server.info("persistence")["aof_rewrites"]),
            "server MiB": self.server_peak_kb / _KIB_PER_MIB,
            "with child MiB": self.container_peak_kb / _KIB_PER_MIB,
            "times maxmemory": self.container_peak_kb / maxmemory_kb,
        }
        return Line(self.name, figures)


def unshared_kb(pid: int) -> int:
    """Return the KiB that a child does not share with its parent, or 0 if it has exited."""
    try:
        pages = Path(f"/proc/{pid}/smaps_rollup").read_text()
        status = Path(f"/proc/{pid}/status").read_text()
        return parse_status(pages, "Private_Dirty") + parse_status(status, "VmPTE")
    except FileNotFoundError, ProcessLookupError, KeyError:
        return 0


@contextmanager
def deployed_pair(maxmemory: str | None) -> Iterator[tuple[Node, Node]]:
    """Start a primary and its replica with the deployed settings, each on one core."""
    command = [sys.executable, "-m", "pyredis", str(NODE_CONF), "--port", "{port}"]
    command += ["--bind", "127.0.0.1", "--metrics-port", "0"]
    if maxmemory:
        command += ["--maxmemory", maxmemory]
    target = Target("ours", tuple(command))
    with ExitStack() as stack:
        primary, replica = (stack.enter_context(Server(target, core)) for core in cores())
        replica.call("REPLICAOF", *primary.address)
        wait_until(
            lambda: primary.info("replication").get("min_slaves_good_slaves") == "1",
            _READY_S,
            "the replica is online",
        )
        yield Node("primary", primary), Node("replica", replica)


def dict_capacity(slots: int) -> int:
    """Return how many entries, including deleted ones, fit into a dict with this many slots."""
    return slots * 2 // 3


def writes_until_rebuild(keys: int) -> int:
    """Return after how many new keys the dict of a cache of ``keys`` keys is full at its largest.

    That is the second rebuild after the cache has filled up. The first one enlarges the dict.
    """
    slots = 8
    while dict_capacity(slots) < keys:
        slots *= 2
    first_rebuild = dict_capacity(slots)
    while slots < 3 * keys:
        slots *= 2
    return first_rebuild + dict_capacity(slots) - keys


class Load:
    """Writes new keys to the primary, and samples the memory of both nodes after each pipeline."""

    def __init__(self, nodes: tuple[Node, Node], clients: Clients, value_bytes: int) -> None:
        self.written = 0
        self._nodes = nodes
        self._clients = clients
        self._command = f"SET key:0000# {'v' * value_bytes} EX 86400"

    def send_pipeline(self) -> None:
        """Send the next BATCH writes."""
        self._clients.run(list(numbered(self._command, self.written, BATCH)))
        self.written += BATCH
        for node in self._nodes:
            node.sample()
        if self.written % _WRITES_PER_REPORT == 0:
            print(f"{self.written:,} writes: {'; '.join(map(progress, self._nodes))}", flush=True)


def churn(nodes: tuple[Node, Node], value_bytes: int) -> int:
    """Fill the cache, and write to it until the worst moment is over. Return the writes."""
    primary = nodes[0].server
    with Clients(primary.target, 1) as clients:
        load = Load(nodes, clients, value_bytes)
        while primary.info("stats")["evicted_keys"] == "0":
            load.send_pipeline()
        rebuild = writes_until_rebuild(primary.call("DBSIZE"))
        print(f"The cache is full. Its dicts will be full after about {rebuild:,} writes.")
        while load.written < rebuild - _MARGIN_WRITES:
            load.send_pipeline()
        while load.written < rebuild + _MARGIN_WRITES:
            for node in nodes:
                node.keep_rewriting()
            load.send_pipeline()
    return load.written


def progress(node: Node) -> str:
    now_mib = node.server.memory_kb() // _KIB_PER_MIB
    peak_mib = node.container_peak_kb // _KIB_PER_MIB
    return f"{node.name} {now_mib} MiB, peak with child {peak_mib} MiB"


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.container", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--maxmemory", metavar="SIZE", help="default: that of node.conf")
    parser.add_argument("--value-bytes", type=int, default=31, help="default: 31")
    return parser.parse_args()


def main() -> int:
    """Run the measurement, and return the exit status."""
    options = arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that servers are stopped
    print(f"python: {machine()['python']}")
    with deployed_pair(options.maxmemory) as nodes:
        writes = churn(nodes, options.value_bytes)
        title = f"Peak memory under {writes:,} writes of {options.value_bytes} bytes"
        print(f"\n{Table(title, [node.line() for node in nodes]).render()}")
    peak_mib = max(node.container_peak_kb for node in nodes) / _KIB_PER_MIB
    print(f"The peak is {peak_mib:.1f} MiB. Of {LIMIT_MIB} MiB, {ALLOWED_MIB:.1f} are allowed.")
    return 0 if peak_mib <= ALLOWED_MIB else 1


if __name__ == "__main__":
    sys.exit(main())
