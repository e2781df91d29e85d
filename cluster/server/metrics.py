"""A cluster node's Prometheus metrics: CLUSTER INFO, and the failovers that promoted this node."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from pyredis.cluster.migration.commands import info_fields
from pyredis.cluster.model import events
from pyredis.cluster.server import explain, status
from pyredis.protocol.client.info import parse_info
from pyredis.server.metrics.failovers import FailoverStats, Onset
from pyredis.server.metrics.info import field_samples

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Decision
    from pyredis.cluster.server.service import Service
    from pyredis.server.metrics.samples import Sample

_FIELDS: Final = (
    "state slots_assigned slots_ok slots_pfail slots_fail known_nodes size current_epoch my_epoch"
).split()
_METRIC_NAMES: Final = {f"cluster_{name}": f"cluster_{name}" for name in _FIELDS} | {
    "cluster_stats_messages_received": "cluster_messages_received_total",
    "cluster_stats_messages_sent": "cluster_messages_sent_total",
}


class ClusterMetrics:
    """Observes a node's decisions. Only the promoted replica counts a failover."""

    def __init__(self, service: Service) -> None:
        self._service = service
        self._stats = FailoverStats()
        self._onset: Onset | None = None
        service.observers.append(self._observe)

    def _observe(self, event: Decision) -> None:
        now_ms = self._service.engine.monotonic_ms
        match event:
            case events.ManualFailoverStarted():
                mode = event.mode
                name = "manual" if mode is events.FailoverMode.DEFAULT else mode.name.lower()
                self._onset = Onset(now_ms, name)
                if mode is events.FailoverMode.TAKEOVER:  # no election follows
                    self._promoted(event.primary_id)
            case events.ElectionWon():
                self._promoted(event.primary_id)
            case events.ManualFailoverTimedOut() if self._onset is not None:
                self._stats.aborts["manual_timeout"] += 1
                self._onset = None
            case events.RoleChanged() if event.primary_id is not None:
                self._onset = None  # the request was about the previous primary

    def _promoted(self, primary_id: str) -> None:
        cluster, engine = self._service.cluster, self._service.engine
        old = cluster.nodes.get(primary_id)
        onset = self._onset
        if onset is None and old is not None and old.ping_pending_since_ms is not None:
            onset = Onset(old.ping_pending_since_ms, "no_valid_reply")
        port, _, _ = cluster.ports()
        own_name = f"{cluster.myself.host}:{port}"
        old_name = primary_id if old is None else explain.name(old)
        self._stats.add(old_name, own_name, onset, engine.monotonic_ms, engine.now_ms)
        self._onset = None

    def samples(self) -> Iterator[Sample]:
        """Yield the samples that a cluster node has in addition to those of a data node."""
        migration = info_fields(self._service.migrations)
        fields = parse_info(status.info(self._service.cluster, migration).text)
        same_names = {name: name for name in fields if name.startswith("cluster_slot_migration_")}
        yield from field_samples(fields, _METRIC_NAMES | same_names)
        yield from self._stats.samples()
