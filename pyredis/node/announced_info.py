"""INFO in the terms of the announced release (``announced-version``).

``info.py`` writes the fields of Redis. Valkey has renamed some fields since its version 8.0,
has added others, and lacks those that Redis added after the fork. An older Redis keeps all fields,
except in the lines of databases, whose form some clients rely on.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from pyredis.protocol.specs.releases import NEWEST, Release

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine

_VALKEY_NAMES: Final = {
    "redis_mode": "server_mode",
    "expired_subkeys": "expired_fields",
    "mem_replica_full_sync_buffer": "mem_replicas_repl_buffer",
    "mem_cluster_slot_migration_input_buffer": "mem_cluster_slot_import",
    "mem_cluster_slot_migration_output_buffer": "mem_cluster_slot_export",
    "replica_full_sync_buffer_size": "replicas_repl_buffer_size",
    "replica_full_sync_buffer_peak": "replicas_repl_buffer_peak",
}
_NOT_IN_VALKEY: Final = tuple(
    """
    active_clients atomicvar_api avg_pipeline_length
    eventloop_cycles_with_clients_processing expired_keys_active expired_subkeys_active io_thread_0
    master_client_io_thread master_current_sync_attempts master_link_up_since_seconds
    master_total_sync_attempts mem_clients_normal_ mem_cluster_slot_migration_input_buffer_peak
    rdb_saves_consecutive_failures slowlog_commands_ total_client_processing_events
    total_disconnect_time_sec used_memory_peak_time
    """.split()
)
"""The beginnings of the fields that only Redis has."""

_UNUSED_IN_VALKEY: Final = {
    "# Persistence": "slot_migration_fork_in_progress",
    "# Stats": "total_net_cluster_slot_import_bytes total_net_cluster_slot_export_bytes "
    "io_threaded_freed_objects io_threaded_accept_processed io_threaded_poll_processed",
    "# Replication": "replicas_waiting_psync",
    "# Debug": "io_threaded_reads_pending io_threaded_writes_pending",
}
"""By section, Valkey's fields for features that pyredis lacks. They are always 0."""

_PAUSE_REASONS: Final = {"client": "client_pause", "shutdown": "shutdown_in_progress"}


def as_announced(text: str, engine: Engine) -> str:
    """Return the text of INFO with the fields of the release that the engine announces."""
    release = engine.release
    if release is NEWEST:
        return text
    is_valkey = release.is_valkey("8.0")
    sections = []
    for section in text.removesuffix("\r\n").split("\r\n\r\n"):
        title, *lines = section.split("\r\n")
        if title == "# Keyspace":
            lines = [_database_line(line, release) for line in lines]
        if is_valkey:
            lines = [_valkey_line(line) for line in lines if not line.startswith(_NOT_IN_VALKEY)]
            lines += _valkey_fields(title, engine)
        if title and not (is_valkey and title in ("# Threads", "# Hotkeys", "# Keysizes")):
            sections.append("".join(f"{line}\r\n" for line in (title, *lines)))
    return "\r\n".join(sections)


def _database_line(line: str, release: Release) -> str:
    """Rename or omit the number of hashes that have a field with a TTL."""
    if not (release.has("7.4") or release.is_valkey("9.0")):
        return line.partition(",subexpiry=")[0]
    if release.product == "valkey":
        return line.replace("subexpiry", "keys_with_volatile_items")
    return line


def _valkey_line(line: str) -> str:
    name, _, value = line.partition(":")
    if name.removeprefix("slave").isdigit():
        value += ",type=replica"
    if name.startswith("cmdstat_"):
        value = value.partition(",slowlog_count=")[0]
    return f"{_VALKEY_NAMES.get(name, name)}:{value}"


def _pause_fields(engine: Engine) -> Iterator[str]:
    """Yield the lines that describe the strictest pause. The longest pause wins a tie."""
    pauses = engine.pause.reasons
    name = actions = "none"
    left_ms = 0
    if pauses:
        reason = max(pauses, key=lambda why: (pauses[why].all_commands, pauses[why].until_ms, why))
        name = _PAUSE_REASONS.get(reason, "failover_in_progress")
        actions = "all" if pauses[reason].all_commands else "write"
        left_ms = max(0, pauses[reason].until_ms - engine.monotonic_ms)
    yield f"paused_reason:{name}"
    yield f"paused_actions:{actions}"
    yield f"paused_timeout_milliseconds:{left_ms}"


def _valkey_fields(title: str, engine: Engine) -> Iterator[str]:
    """Yield the lines that only Valkey has in a section."""
    if title == "# Server":
        yield "valkey_release_stage:ga"
        yield f"clients_hz:{engine.config.hz}"
        if not engine.config.availability_zone:  # otherwise the section has the field already
            yield "availability_zone:"
    elif title == "# Clients":
        yield from _pause_fields(engine)
    elif title == "# CPU":
        yield f"used_active_time_main_thread:{engine.stats.cycles_ns / 1e9:.6f}"
    yield from (f"{name}:0" for name in _UNUSED_IN_VALKEY.get(title, "").split())
