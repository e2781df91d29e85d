"""Samples from the fields of INFO, with the names, labels and units of redis_exporter 1.45.

Dashboards and alert rules that were written for the exporter therefore work without it.
"""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final

from pyredis.node.info import info
from pyredis.protocol.client.info import parse_info
from pyredis.server.metrics.samples import Sample

if TYPE_CHECKING:
    from pyredis.node.node import Node

# INFO fields whose metric has the same name, after the prefix "redis_".
_UNCHANGED: Final = """
    active_defrag_running allocator_frag_bytes allocator_frag_ratio allocator_rss_bytes
    allocator_rss_ratio aof_buffer_length aof_delayed_fsync aof_enabled aof_last_bgrewrite_status
    aof_last_write_status aof_pending_bio_fsync aof_pending_rewrite aof_rewrite_in_progress
    aof_rewrite_scheduled blocked_clients clients_in_timeout_table cluster_connections
    cluster_enabled connected_clients connected_slaves dump_payload_sanitizations
    io_threaded_reads_processed io_threaded_writes_processed io_threads_active
    lazyfree_pending_objects master_repl_offset mem_clients_normal mem_clients_slaves
    mem_fragmentation_bytes mem_fragmentation_ratio module_fork_in_progress
    module_fork_last_cow_size number_of_cached_scripts process_id pubsub_channels pubsub_patterns
    rdb_bgsave_in_progress rdb_changes_since_last_save rdb_last_bgsave_status
    repl_backlog_first_byte_offset second_repl_offset sentinel_masters sentinel_running_scripts
    sentinel_scripts_queue_length sentinel_simulate_failure_flags sentinel_tilt
    slave_expires_tracked_keys slave_priority total_error_replies total_reads_processed
    total_writes_processed tracking_clients tracking_total_items tracking_total_keys
    tracking_total_prefixes unexpected_error_replies uptime_in_seconds
""".split()

_METRIC_NAMES: Final = {field: field for field in _UNCHANGED} | {
    "active_defrag_hits": "defrag_hits",
    "active_defrag_key_hits": "defrag_key_hits",
    "active_defrag_key_misses": "defrag_key_misses",
    "active_defrag_misses": "defrag_misses",
    "allocator_active": "allocator_active_bytes",
    "allocator_allocated": "allocator_allocated_bytes",
    "allocator_resident": "allocator_resident_bytes",
    "aof_base_size": "aof_base_size_bytes",
    "aof_current_rewrite_time_sec": "aof_current_rewrite_duration_sec",
    "aof_current_size": "aof_current_size_bytes",
    "aof_last_cow_size": "aof_last_cow_size_bytes",
    "aof_last_rewrite_time_sec": "aof_last_rewrite_duration_sec",
    "client_recent_max_input_buffer": "client_recent_max_input_buffer_bytes",
    "client_recent_max_output_buffer": "client_recent_max_output_buffer_bytes",
    "evicted_keys": "evicted_keys_total",
    "expired_keys": "expired_keys_total",
    "expired_stale_perc": "expired_stale_percentage",
    "expired_time_cap_reached_count": "expired_time_cap_reached_total",
    "keyspace_hits": "keyspace_hits_total",
    "keyspace_misses": "keyspace_misses_total",
    "loading": "loading_dump_file",
    "maxclients": "config_maxclients",
    "maxmemory": "memory_max_bytes",
    "mem_not_counted_for_evict": "mem_not_counted_for_eviction_bytes",
    "migrate_cached_sockets": "migrate_cached_sockets_total",
    "rdb_current_bgsave_time_sec": "rdb_current_bgsave_duration_sec",
    "rdb_last_bgsave_time_sec": "rdb_last_bgsave_duration_sec",
    "rdb_last_cow_size": "rdb_last_cow_size_bytes",
    "rdb_last_save_time": "rdb_last_save_timestamp_seconds",
    "rejected_connections": "rejected_connections_total",
    "repl_backlog_active": "repl_backlog_is_active",
    "repl_backlog_histlen": "repl_backlog_history_bytes",
    "repl_backlog_size": "replication_backlog_bytes",
    "sync_full": "replica_resyncs_full",
    "sync_partial_err": "replica_partial_resync_denied",
    "sync_partial_ok": "replica_partial_resync_accepted",
    "total_commands_processed": "commands_processed_total",
    "total_connections_received": "connections_received_total",
    "total_net_input_bytes": "net_input_bytes_total",
    "total_net_output_bytes": "net_output_bytes_total",
    "total_system_memory": "total_system_memory_bytes",
    "used_cpu_sys": "cpu_sys_seconds_total",
    "used_cpu_sys_children": "cpu_sys_children_seconds_total",
    "used_cpu_sys_main_thread": "cpu_sys_main_thread_seconds_total",
    "used_cpu_user": "cpu_user_seconds_total",
    "used_cpu_user_children": "cpu_user_children_seconds_total",
    "used_cpu_user_main_thread": "cpu_user_main_thread_seconds_total",
    "used_memory": "memory_used_bytes",
    "used_memory_dataset": "memory_used_dataset_bytes",
    "used_memory_lua": "memory_used_lua_bytes",
    "used_memory_overhead": "memory_used_overhead_bytes",
    "used_memory_peak": "memory_used_peak_bytes",
    "used_memory_rss": "memory_used_rss_bytes",
    "used_memory_scripts": "memory_used_scripts_bytes",
    "used_memory_startup": "memory_used_startup_bytes",
}

# A replica's fields about its primary, whose address becomes the labels.
_LINK_METRIC_NAMES: Final = {
    "master_link_status": "master_link_up",
    "master_last_io_seconds_ago": "master_last_io_seconds_ago",
    "master_sync_in_progress": "master_sync_in_progress",
    "slave_repl_offset": "slave_repl_offset",
}

_INSTANCE_LABELS: Final = (
    "maxmemory_policy os process_id redis_build_id redis_mode redis_version role run_id tcp_port"
).split()
_STATUS_VALUES: Final = {"ok": 1.0, "up": 1.0, "err": 0.0, "down": 0.0, "fail": 0.0}


def field_samples(
    fields: Mapping[str, str], names: Mapping[str, str], **labels: str
) -> Iterator[Sample]:
    """Yield a sample for each field that is present. ``names`` maps fields to metric names.

    A status such as ``ok`` or ``down`` becomes 1 or 0.
    """
    for field, name in names.items():
        if text := fields.get(field):
            value = _STATUS_VALUES[text] if text in _STATUS_VALUES else float(text)
            yield Sample(f"redis_{name}", f"The field {field} of INFO.", value, labels)


def node_samples(node: Node) -> Iterator[Sample]:
    """Yield the samples that every kind of server has."""
    fields = parse_info(info(node, ["all"]))
    engine = node.engine
    yield Sample("redis_up", "1 whenever the server answers a scrape.", 1)
    identity = {name: fields.get(name, "") for name in _INSTANCE_LABELS}
    yield Sample("redis_instance_info", "The server's version and role, as labels.", 1, identity)
    start_s = (engine.now_ms - (engine.monotonic_ms - engine.started_ms)) // 1000
    yield Sample("redis_start_time_seconds", "When the server started, as Unix time.", start_s)
    yield from field_samples(fields, _METRIC_NAMES)
    fork_s = float(fields["latest_fork_usec"]) / 1e6
    yield Sample("redis_latest_fork_seconds", "The duration of the last fork.", fork_s)
    if "role" in fields:  # a Sentinel has no data
        yield from _data_samples(node, fields)
        yield from _replication_samples(fields)
    for field, text in fields.items():
        kind, _, name = field.partition("_")
        if kind == "cmdstat":
            yield from _command_samples(name, fields)
        elif kind == "errorstat":
            count = float(_parse_record(text)["count"])
            yield Sample("redis_errors_total", "Error replies, by code.", count, {"err": name})


def _parse_record(text: str) -> dict[str, str]:
    """Parse a field of the form ``keys=3,expires=1``."""
    pairs = (pair.partition("=") for pair in text.split(","))
    return {name: value for name, _, value in pairs}


def _data_samples(node: Node, fields: Mapping[str, str]) -> Iterator[Sample]:
    config, slow_log = node.engine.config, node.engine.logs.slow.calls
    yield Sample("redis_config_maxmemory", "The directive maxmemory.", config.maxmemory)
    yield Sample("redis_config_io_threads", "The directive io-threads.", config.io_threads)
    last_id, last_us = (slow_log[0].number, slow_log[0].value) if slow_log else (0, 0)
    yield Sample("redis_slowlog_length", "Entries in the slow log.", len(slow_log))
    yield Sample("redis_slowlog_last_id", "The ID of the slow log's newest entry.", last_id)
    yield Sample(
        "redis_last_slow_execution_duration_seconds",
        "The duration of the slow log's newest entry.",
        last_us / 1e6,
    )
    for index in range(1 if config.cluster_enabled else config.databases):
        labels = {"db": f"db{index}"}
        counts = _parse_record(fields.get(labels["db"], "keys=0,expires=0"))
        yield Sample("redis_db_keys", "Keys.", float(counts["keys"]), labels)
        yield Sample("redis_db_keys_expiring", "Keys with a TTL.", float(counts["expires"]), labels)
        if "avg_ttl" in counts:
            ttl_s = float(counts["avg_ttl"]) / 1000
            yield Sample("redis_db_avg_ttl_seconds", "The estimated mean TTL.", ttl_s, labels)


def _replication_samples(fields: Mapping[str, str]) -> Iterator[Sample]:
    if "master_host" in fields:
        primary = {name: fields[name] for name in ("master_host", "master_port")}
        yield from field_samples(fields, _LINK_METRIC_NAMES, **primary)
        labels = primary | {"read_only": fields["slave_read_only"]}
        yield Sample("redis_slave_info", "This replica's primary, as labels.", 1, labels)
    for number in range(int(fields["connected_slaves"])):
        if text := fields.get(f"slave{number}"):
            replica = _parse_record(text)
            labels = {f"slave_{name}": replica[name] for name in ("ip", "port", "state")}
            for name, field, text in (
                ("offset_bytes", "offset", "The offset that a replica has acknowledged."),
                ("lag_seconds", "lag", "The time since a replica's last acknowledgment."),
            ):
                yield Sample(f"redis_connected_slave_{name}", text, float(replica[field]), labels)


def _command_samples(command: str, fields: Mapping[str, str]) -> Iterator[Sample]:
    stats = _parse_record(fields[f"cmdstat_{command}"])
    labels = {"cmd": command}
    for name, text, value in (
        ("total", "Calls.", float(stats["calls"])),
        ("duration_seconds_total", "Time spent in calls.", float(stats["usec"]) / 1e6),
        ("failed_calls_total", "Calls that ended in an error.", float(stats["failed_calls"])),
        ("rejected_calls_total", "Calls that were not executed.", float(stats["rejected_calls"])),
    ):
        yield Sample(f"redis_commands_{name}", text, value, labels)
    if percentiles := fields.get(f"latency_percentiles_usec_{command}"):
        name = "redis_latency_percentiles_usec"
        text = "The duration of calls, in microseconds."
        for percentile, duration in _parse_record(percentiles).items():
            yield Sample(name, text, float(duration), labels | {"quantile": percentile[1:]})
        yield Sample(f"{name}_sum", text, float(stats["usec"]), labels)
        yield Sample(f"{name}_count", "Calls.", float(stats["calls"]), labels)
