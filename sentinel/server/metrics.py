"""Sentinel's Prometheus metrics: the state of each group, and its failovers."""

from collections import defaultdict
from collections.abc import Iterator

from pyredis.base.interfaces.machine import Decision
from pyredis.protocol.resp import Error
from pyredis.sentinel.model.events import (
    ClearedSdown,
    ElectionStarted,
    FailoverAborted,
    GroupReset,
    MarkedSdown,
    Member,
    MonitoringStarted,
    PrimarySwitched,
    Role,
    SwitchReason,
)
from pyredis.sentinel.model.failover import Mode
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.server.admin import check_quorum
from pyredis.sentinel.server.service import Service
from pyredis.sentinel.server.status import primary_status
from pyredis.server.metrics.failovers import FailoverStats, Onset
from pyredis.server.metrics.samples import Sample


class SentinelMetrics:
    """Observes a Sentinel's decisions. Every Sentinel counts each failover, not only the leader."""

    def __init__(self, service: Service) -> None:
        self._service = service
        self._stats: defaultdict[str, FailoverStats] = defaultdict(FailoverStats)  # by group
        self._onsets: dict[str, Onset] = {}
        service.observers.append(self._observe)

    def _observe(self, event: Decision) -> None:
        engine = self._service.engine
        now_ms = engine.monotonic_ms
        match event:
            case MonitoringStarted():  # a removed group may have had the same name
                self._stats.pop(event.group, None)
                self._onsets.pop(event.group, None)
            case GroupReset():  # this ends SDOWN without a ClearedSdown
                self._onsets.pop(event.group, None)
            case MarkedSdown(member=Member(role=Role.PRIMARY)):
                onset = Onset(now_ms - event.silence_ms, event.reason.name.lower())
                self._onsets[event.group] = onset
            case ClearedSdown(member=Member(role=Role.PRIMARY)):
                group = self._service.machine.groups.get(event.group)
                if group is None or not group.failover.is_active:  # else it may still complete
                    self._onsets.pop(event.group, None)
            case ElectionStarted() if event.mode is not Mode.AUTOMATIC:
                self._onsets.setdefault(event.group, Onset(now_ms, event.mode.value))
            case FailoverAborted():
                self._stats[event.group].aborts[event.reason.name.lower()] += 1
                group = self._service.machine.groups.get(event.group)
                # After a switch, which follows this event, the new primary is not down either.
                if group is None or (not group.primary.is_down and group.switched_ms != now_ms):
                    self._onsets.pop(event.group, None)
            case PrimarySwitched():
                seen = self._onsets.pop(event.group, None)
                if event.reason is not SwitchReason.PRIMARY_MOVED:
                    old, new = event.old.name, event.new.name
                    self._stats[event.group].add(old, new, seen, now_ms, engine.now_ms)

    def samples(self) -> Iterator[Sample]:
        """Yield the samples of all monitored groups."""
        for name, group in self._service.machine.groups.items():
            yield from self._group_samples(group)
            yield from self._stats[name].samples(master_name=name)

    def _group_samples(self, group: Group) -> Iterator[Sample]:
        """Yield the samples that redis_exporter has for a group."""
        address = f"{group.host_of(group.primary)}:{group.primary.port}"
        labels = {"master_name": group.name, "master_address": address}
        peers = group.peers.values()
        replicas = group.replicas.values()
        for name, text, value in (
            ("sentinels", "Known Sentinels, including this one.", 1 + len(peers)),
            ("ok_sentinels", "Those that are not SDOWN.", 1 + sum(not s.is_down for s in peers)),
            ("slaves", "Known replicas.", len(replicas)),
            ("ok_slaves", "Those that are not SDOWN.", sum(not r.is_down for r in replicas)),
        ):
            yield Sample(f"redis_sentinel_master_{name}", text, value, labels)
        status = primary_status(group)
        yield Sample(
            "redis_sentinel_master_status",
            "1 if the primary is neither SDOWN nor ODOWN.",
            status == "ok",
            labels | {"master_status": status},
        )
        try:
            has_quorum = True
            message = check_quorum(self._service.machine, group.name)
        except Error as error:
            has_quorum = False
            message = error.text.decode()
        yield Sample(
            "redis_sentinel_master_ckquorum_status",
            "1 if enough Sentinels are reachable for a failover.",
            has_quorum,
            {"master_name": group.name, "message": message},
        )
