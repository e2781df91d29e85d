"""Starts the deployments of one program, and watches them under a load."""

import re
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from bench.servers import parse_status
from compat.sustained import verdict
from compat.sustained.bystander import Bystander
from compat.sustained.load import Load, Traffic
from compat.sustained.verdict import MB, Figure, Figures, Sample
from pyredis import local

HOLD_S: Final = 20
TIMEOUT_MS: Final = 2000  # of Sentinel and the cluster, as in `pyredis up`
_SAMPLE_S: Final = 0.23  # no multiple of the 100 ms between two expire cycles


class Side:
    """One of the two programs, during one case.

    Attributes:
        rates: The pipelines a second that it has answered, by the description of their load.
    """

    def __init__(
        self, server: local.Program, sentinel: local.Program, pace: Mapping[str, float]
    ) -> None:
        """``pace`` has the ``rates`` of the other side, if this one is to get the same."""
        self.server = server
        self.sentinel = sentinel
        self.rates: dict[str, float] = {}
        self._pace = pace

    def sentinel_group(self) -> local.LocalSentinelGroup:
        """Return a primary, a replica and three Sentinels, not started yet."""
        return local.LocalSentinelGroup(
            [self.server] * 2, [self.sentinel] * 3, down_after_ms=TIMEOUT_MS
        )

    def cluster(self, *directives: str, timeout_ms: int = TIMEOUT_MS) -> local.LocalCluster:
        """Return three shards, of which the first has a replica, not started yet."""
        shards = [[self.server] * 2, [self.server], [self.server]]
        return local.LocalCluster(shards, node_timeout_ms=timeout_ms, directives=directives)

    @contextmanager
    def traffic(self, server: local.Process, load: Load) -> Iterator[Traffic]:
        """Hold a load during a block. Raises RuntimeError if nothing is answered."""
        paced = load._replace(rate=self._pace.get(load.description, load.rate))
        with Traffic(server.target, paced) as traffic:
            yield traffic
        if not traffic.answered:
            raise RuntimeError(f"{server.name} has answered no pipeline of {load.description}")
        self.rates[load.description] = traffic.rate


def ticks(duration_s: float) -> Iterator[float]:
    """Yield the elapsed seconds at intervals, and often enough even if the caller is slow."""
    started_s = time.monotonic()
    count = 0
    while time.monotonic() < started_s + duration_s or count < verdict.MIN_SAMPLES:
        time.sleep(_SAMPLE_S)
        count += 1
        yield time.monotonic() - started_s


def _resident_mb(server: local.Process) -> float:
    status = Path(f"/proc/{server.popen.pid}/status").read_text()
    return parse_status(status, "VmRSS") * 1024 / MB


def _sample(time_s: float, primary: local.Process, replica: local.Process | None) -> Sample:
    fields = primary.info("stats", "replication", "keyspace")
    volatile = re.search(r"expires=(\d+)", fields.get("db0", ""))
    memory_mb = tuple(_resident_mb(each) for each in (primary, replica) if each is not None)
    sample = Sample(time_s, memory_mb, int(volatile[1]) if volatile else 0)
    if replica is None:
        return sample
    # The replica is asked second, so that the time between the two requests is not taken for lag.
    replica_fields = replica.info("replication")
    return sample._replace(
        full_syncs=int(fields["sync_full"]),
        offset=int(fields["master_repl_offset"]),
        replica_offset=int(replica_fields["master_repl_offset"]),
        is_linked=replica_fields.get("master_link_status") == "up",
        is_promoted=replica_fields["role"] == "master",
    )


def traffic_figures(traffic: Traffic) -> Figures:
    """Return the rate of a running load, under a name that describes it, and its lost clients."""
    load = traffic.load
    name = f"{load.description}, -c {load.clients} -P {len(load.pipeline)}, commands/s"
    return {
        name: Figure(traffic.rate * len(load.pipeline)),
        "clients that gave up": Figure(traffic.given_up, 0),
    }


def watch(
    traffic: Traffic,
    primary: local.Process,
    replica: local.Process | None = None,
    *,
    attaches: bool = False,
    duration_s: float = HOLD_S,
) -> Figures:
    """Sample servers under a running load, beside a bystander. Return all figures that apply.

    The watch ends early if a process exceeds the ceiling for memory.
    """
    samples = []
    with Bystander(primary.target) as bystander:
        primary.call("CONFIG", "RESETSTAT")
        if replica is not None and attaches:
            replica.call("REPLICAOF", *primary.address)
        for time_s in ticks(duration_s):
            samples.append(_sample(time_s, primary, replica))
            if max(samples[-1].memory_mb) > verdict.MEMORY_CEILING_MB:
                break
        waits = bystander.finish()
    load = traffic.load
    buffers_mb = (load.clients + traffic.rate * verdict.LAG_S) * traffic.pipeline_bytes / MB
    figures = traffic_figures(traffic) | verdict.memory_figures(samples, buffers_mb)
    figures |= verdict.wait_figures(waits, traffic.turn_s)
    if expiring := sum("PX" in command for command in load.pipeline):
        figures |= verdict.expiry_figures(samples, traffic.rate * expiring)
    if replica is not None:
        figures |= verdict.replica_figures(samples, attaches=attaches)
    return figures
