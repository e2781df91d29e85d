"""The replies that describe Sentinel's state: SENTINEL MASTER, REPLICAS, SENTINELS and INFO.

Client libraries parse these, so field names, order and format are those of Redis. All values of a
member are strings, and its timestamps are given as the milliseconds since the event.
"""

from collections.abc import Iterator
from typing import Literal

from pyredis.config.config import encode
from pyredis.sentinel.machine import Sentinel
from pyredis.sentinel.model.failover import Mode
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.info import Report
from pyredis.sentinel.model.instances import Instance, MonitoredNode, Peer, Reconf
from pyredis.sentinel.rules.detection import confirms_sdown, has_answered

Fields = dict[bytes, bytes]


def fields(group: Group, now_ms: int, instance: Instance) -> Fields:
    """Return the fields that SENTINEL MASTER, REPLICAS or SENTINELS shows for one member."""
    pairs = [*_common(group, now_ms, instance)]
    if isinstance(instance, MonitoredNode):
        report = group.current_report(instance)
        pairs += _node(now_ms, instance, report)
        pairs += _primary(group) if instance is group.primary else _replica(report)
    elif isinstance(instance, Peer):
        pairs += _peer(group, now_ms, instance)
    return {name.encode(): encode(str(value)) for name, value in pairs}


def flags(group: Group, now_ms: int, instance: Instance) -> Iterator[str]:
    """Yield the words of a member's ``flags`` field, such as ``s_down`` and ``master``."""
    is_primary = instance is group.primary
    if instance.is_down:
        yield "s_down"
    if is_primary and group.odown_since_ms is not None:
        yield "o_down"
    yield group.as_member(instance).role.value
    if instance.link.is_disconnected:
        yield "disconnected"
    if isinstance(instance, Peer) and confirms_sdown(group, now_ms, instance):
        yield "master_down"
    if isinstance(instance, MonitoredNode):
        yield from _failover_flags(group, instance)
        if instance.is_killing_script:
            yield "script_kill_sent"
        if instance.is_rebooting:
            yield "master_reboot"


def _failover_flags(group: Group, node: MonitoredNode) -> Iterator[str]:
    failover = group.failover
    if node is not group.primary:
        if node is failover.target:
            yield "promoted"
        if node.reconf is not Reconf.NONE:
            yield node.reconf.value
    elif failover.is_active:
        yield "failover_in_progress"
        if failover.mode is Mode.FORCED:
            yield "force_failover"
        elif failover.mode is Mode.COORDINATED:
            yield "coordinated_failover"


Pairs = Iterator[tuple[str, object]]


def _common(group: Group, now_ms: int, instance: Instance) -> Pairs:
    link = instance.link
    yield "name", group.name if instance is group.primary else instance.name
    yield "ip", group.host_of(instance)
    yield "port", instance.port
    yield "runid", instance.shown_run_id if isinstance(instance, MonitoredNode) else instance.run_id
    yield "flags", ",".join(flags(group, now_ms, instance))
    yield "link-pending-commands", len(link.commands.pending)
    yield "link-refcount", len(link.users)
    if instance is group.primary and group.failover.is_active:
        yield "failover-state", group.failover.state.value
    yield "last-ping-sent", link.silence_ms(now_ms)
    yield "last-ok-ping-reply", now_ms - link.valid_reply_ms
    yield "last-ping-reply", now_ms - link.ping_reply_ms
    if instance.down_since_ms is not None:
        yield "s-down-time", now_ms - instance.down_since_ms
    if instance is group.primary and group.odown_since_ms is not None:
        yield "o-down-time", now_ms - group.odown_since_ms
    yield "down-after-milliseconds", group.settings.down_after_ms


def _node(now_ms: int, node: MonitoredNode, report: Report) -> Pairs:
    yield "info-refresh", 0 if node.info_ms is None else now_ms - node.info_ms
    yield "role-reported", "master" if report.is_primary else "slave"
    yield "role-reported-time", now_ms - node.role_since_ms


def _primary(group: Group) -> Pairs:
    settings = group.settings
    yield "config-epoch", group.config_epoch
    yield "num-slaves", len(group.replicas)
    yield "num-other-sentinels", len(group.peers)
    yield "quorum", settings.quorum
    yield "failover-timeout", settings.failover_timeout_ms
    yield "parallel-syncs", settings.parallel_syncs
    if settings.notification_script:
        yield "notification-script", settings.notification_script
    if settings.client_reconfig_script:
        yield "client-reconfig-script", settings.client_reconfig_script


def _replica(report: Report) -> Pairs:
    host, port = report.primary
    yield "master-link-down-time", -1000 if report.has_never_synced else report.link_down_ms
    yield "master-link-status", "ok" if report.is_synced else "err"
    yield "master-host", host or "?"
    yield "master-port", port
    yield "slave-priority", report.priority
    yield "slave-repl-offset", report.replica_offset
    yield "replica-announced", int(report.is_announced)


def _peer(group: Group, now_ms: int, peer: Peer) -> Pairs:
    yield "last-hello-message", now_ms - peer.last_hello_ms
    leader = peer.reported_vote.leader if has_answered(group, now_ms, peer) else ""
    yield "voted-leader", leader or "?"
    yield "voted-leader-epoch", peer.reported_vote.epoch


def primary_status(group: Group) -> Literal["ok", "sdown", "odown"]:
    """Return the state of a group's primary: ``ok``, ``sdown`` or ``odown``."""
    if group.odown_since_ms is not None:
        return "odown"
    return "sdown" if group.primary.is_down else "ok"


def info(sentinel: Sentinel, now_ms: int) -> Iterator[tuple[str, object]]:
    """Yield ``(name, value)`` for each field in the ``Sentinel`` section of INFO."""
    shared, tilt = sentinel.shared, sentinel.tilt
    yield "sentinel_masters", len(sentinel.groups)
    yield "sentinel_tilt", int(shared.in_tilt)
    yield (
        "sentinel_tilt_since_seconds",
        (now_ms - tilt.since_ms) // 1000 if shared.in_tilt else -1,
    )
    yield "sentinel_total_tilt", tilt.count
    yield "sentinel_running_scripts", shared.scripts.running
    yield "sentinel_scripts_queue_length", len(shared.scripts.jobs)
    election_flag = 1 if shared.crash_after_election else 0
    promotion_flag = 2 if shared.crash_after_promotion else 0
    yield "sentinel_simulate_failure_flags", election_flag | promotion_flag
    for number, group in enumerate(sentinel.groups.values()):
        yield (
            f"master{number}",
            f"name={group.name},status={primary_status(group)},"
            f"address={group.host_of(group.primary)}:{group.primary.port},"
            f"slaves={len(group.replicas)},sentinels={len(group.peers) + 1}",
        )


def info_cache(group: Group, now_ms: int) -> list[list[object]]:
    """Return ``[age_ms, text]`` of each data node's last INFO, the primary first."""
    return [
        [0, None] if node.info_ms is None else [now_ms - node.info_ms, node.report.text]
        for node in group.nodes()
    ]


def pending_scripts(sentinel: Sentinel, now_ms: int) -> list[dict[bytes, object]]:
    """Return the reply to SENTINEL PENDING-SCRIPTS: one map for each running or queued script."""
    found: list[dict[bytes, object]] = []
    for job in sentinel.shared.scripts.jobs:
        time = b"run-time" if job.is_running else b"run-delay"
        time_ms = now_ms - job.start_ms if job.is_running else max(0, job.start_ms - now_ms)
        found.append(
            {
                b"argv": [encode(word) for word in job.argv],
                b"flags": b"running" if job.is_running else b"scheduled",
                b"pid": b"%d" % job.pid,
                time: b"%d" % time_ms,
                b"retry-num": b"%d" % job.attempts,
            }
        )
    return found
