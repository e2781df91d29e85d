"""The INFO command: server information in sections of ``field:value`` lines.

Field names and their order are those of Redis 8.8, so that monitoring tools work. Each node holds
its own set of sections, and a component may add one. A field for an unsupported feature has the
value that it has in a server that does not use the feature.

Fields specific to a C implementation get the closest meaning:

    gcc_version            the compiler that built the Python interpreter
    atomicvar_api          "gil": only the interpreter's one thread runs
    used_memory            memory allocated since startup, see memory/meter.py
    allocator_*            allocated and active equal used_memory, since CPython reports nothing
                           more; resident is the growth of the process since startup
    rss_overhead_*         the rest of used_memory_rss: the interpreter and the program
    mem_allocator          "pymalloc", the interpreter's allocator
    active_defrag_*        always 0: objects cannot be moved
    io_threaded_*          always 0: there are no I/O threads
    io_thread_0            the only thread
    *_shared, *_unshared   always 0: a reply is a copy, and never refers to a stored value
    *full_sync_buffer*     always 0: during a full sync the primary buffers the stream
    avg_pipeline_length    the mean number of requests in a read
    allocator_muzzy        always 0: the allocator does not report released pages
    mem_overhead_db_hashtable_rehashing   always 0: a dict is resized in one step
    reply_buffer_*         always 0: output is a list of chunks and is never resized
    eventloop_cycles       event loop iterations that had client I/O or ran the cron
    eventloop_cmd_per_cycle_max   the highest mean over 100 ms, rounded up

Percentiles (latencystats) come from a histogram with power-of-two buckets, and are interpolated
geometrically within a bucket.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache, lru_cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.base.version import VERSION
from pyredis.data.keyspace.field_expiry import count_volatile
from pyredis.node.key_sizes import key_sizes
from pyredis.node.overview import Overview, percent
from pyredis.replication.downstream.memory import backlog_bytes, buffer_bytes

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.node.node import DataNode, Node
    from pyredis.protocol.specs.registry import Entry
    from pyredis.protocol.specs.releases import Release
    from pyredis.replication.replica import Replica
    from pyredis.scripting.manager import Scripting

Text = Iterable[str]
"""The lines of a section, in pieces. One f-string for many fields is the cheapest way to format."""

_LRU_CLOCK_MAX: Final = (1 << 24) - 1
_ACTIVE_MS: Final = 512  # A client counts as active for this time after its last input.
_BIT: Final = ("0", "1")  # the texts for False and True
_UNITS: Final = "KMGTP"
_UNSAFE: Final = str.maketrans("#:\n\r", "____")


@lru_cache(maxsize=64)
def human_bytes(size: int) -> str:
    """Format a number of bytes with a unit, as in ``used_memory_human``."""
    if size < 1024:
        return f"{size}B"
    exponent = (size.bit_length() - 1) // 10
    if exponent > len(_UNITS):
        return f"{size}B"
    return f"{size / (1 << 10 * exponent):.2f}{_UNITS[exponent - 1]}"


def _decimal(part: float, whole: float = 1) -> str:
    """Format ``part / whole`` with two decimals. Most are zero, and formatting a float is slow."""
    return f"{part / whole:.2f}" if part and whole > 0 else "0.00"


def _plain(number: float) -> str:
    return f"{number:f}".rstrip("0").rstrip(".")


def _server(node: Node) -> Text:
    engine = node.engine
    config = engine.config
    host = engine.host
    now_us = engine.clock.now_us()
    uptime_s = (engine.monotonic_ms - engine.started_ms) // 1000
    yield f"redis_version:{engine.release.redis_version}\r\n"
    if engine.release.product == "valkey":
        yield f"server_name:valkey\r\nvalkey_version:{engine.release.version}\r\n"
    yield (
        "redis_git_sha1:00000000\r\n"
        "redis_git_dirty:0\r\n"
        "redis_build_id:0\r\n"
        f"pyredis_version:{VERSION}\r\n"
        f"redis_mode:{engine.mode}\r\n"
        f"os:{host.os}\r\n"
        f"arch_bits:{host.arch_bits}\r\n"
        f"monotonic_clock:{host.clock_name}\r\n"
        f"multiplexing_api:{host.multiplexing_api}\r\n"
        "atomicvar_api:gil\r\n"
        f"gcc_version:{host.compiler}\r\n"
        f"process_id:{host.process_id}\r\n"
        f"process_supervised:{host.supervised}\r\n"
        f"run_id:{engine.run_id}\r\n"
        f"tcp_port:{config.port or config.tls_port}\r\n"
        f"server_time_usec:{now_us}\r\n"
        f"uptime_in_seconds:{uptime_s}\r\n"
        f"uptime_in_days:{uptime_s // 86400}\r\n"
        f"hz:{config.hz}\r\n"
        f"configured_hz:{config.hz}\r\n"
        f"lru_clock:{engine.ks.lru_clock & _LRU_CLOCK_MAX}\r\n"
        f"executable:{host.executable}\r\n"
        f"config_file:{engine.config_path or ''}\r\n"
        "io_threads_active:0\r\n"
    )
    if config.availability_zone:
        yield f"availability_zone:{config.availability_zone.translate(_UNSAFE)}\r\n"
    if node.shutdown.end_ms is not None:
        yield f"shutdown_in_milliseconds:{max(0, node.shutdown.end_ms - engine.monotonic_ms)}\r\n"
    binds = "".join([f",bind={address}" for address in config.bind])
    if config.port:
        yield f"listener0:name=tcp{binds},port={config.port}\r\n"
    if config.unixsocket:
        yield f"listener1:name=unix,bind={config.unixsocket}\r\n"
    if config.tls_port:
        yield f"listener2:name=tls{binds},port={config.tls_port}\r\n"


def _clients(node: Node) -> Text:
    engine = node.engine
    kinds = []  # the types of the clients that may be replicas or subscribers
    input_max = output_max = active = 0
    running = engine.running
    recent_ms = engine.monotonic_ms - _ACTIVE_MS
    for session in engine.sessions.values():
        if session.last_ms > recent_ms and session.inputs:
            active += 1
        if session.names_bytes or session.replica is not None:
            kinds.append(session.kind)
        if session.has_input or session is running:
            input_max = max(input_max, session.reader.held_bytes)
        if session.out or session.unsent_bytes:
            output = session.output_bytes() + session.unsent_bytes
            if output > output_max:
                output_max = output
    waiters = engine.waiters
    with_timeout = 0
    on_removal: set[tuple[int, bytes]] = set()
    for session in waiters.blocked:
        if (state := session.blocked) is not None:
            if state.block.deadline_ms:
                with_timeout += 1
            if state.block.on_removal:
                on_removal.update((state.db.index, key) for key in state.block.keys)
    watched = sum([len(db.watched) for db in engine.ks.dbs]) if engine.watches.sessions else 0
    yield (
        f"connected_clients:{len(engine.sessions) - kinds.count('replica')}\r\n"
        f"cluster_connections:{len(node.bus_buffers())}\r\n"
        f"maxclients:{engine.config.maxclients}\r\n"
        f"client_recent_max_input_buffer:{input_max}\r\n"
        f"client_recent_max_output_buffer:{output_max}\r\n"
        f"blocked_clients:{len(waiters.blocked)}\r\n"
        f"tracking_clients:{len(engine.tracking.clients)}\r\n"
        f"pubsub_clients:{kinds.count('pubsub')}\r\n"
        f"watching_clients:{len(engine.watches.sessions)}\r\n"
        f"clients_in_timeout_table:{with_timeout}\r\n"
        f"active_clients:{active}\r\n"
        f"total_watched_keys:{watched}\r\n"
        f"total_blocking_keys:{waiters.key_count if waiters.blocked else 0}\r\n"
        f"total_blocking_keys_on_nokey:{len(on_removal)}\r\n"
    )


def _memory(node: DataNode) -> Text:
    engine = node.engine
    view = Overview(node)
    config = engine.config
    primary = node.replication.primary
    migration_output, migration_input, migration_peak = node.migration_buffers()
    return (
        _memory_used(view, node.memory.peak_time_s, engine.host.memory_total_bytes),
        _memory_of_scripts(view, node.scripting),
        f"maxmemory:{config.maxmemory}\r\n"
        f"maxmemory_human:{human_bytes(config.maxmemory)}\r\n"
        f"maxmemory_policy:{config.maxmemory_policy}\r\n"
        f"allocator_frag_ratio:{'1.00' if view.used else '0.00'}\r\n"
        "allocator_frag_bytes:0\r\n"
        f"allocator_rss_ratio:{_decimal(view.held, view.used)}\r\n"
        f"allocator_rss_bytes:{view.held - view.used}\r\n"
        f"rss_overhead_ratio:{_decimal(view.resident, view.held)}\r\n"
        f"rss_overhead_bytes:{view.resident - view.held}\r\n"
        f"mem_fragmentation_ratio:{_decimal(view.resident, view.used)}\r\n"
        f"mem_fragmentation_bytes:{view.resident - view.used}\r\n"
        f"mem_not_counted_for_evict:{view.not_counted}\r\n"
        f"mem_replication_backlog:{view.backlog}\r\n"
        f"mem_total_replication_buffers:{backlog_bytes(primary) + buffer_bytes(primary)}\r\n"
        "mem_replica_full_sync_buffer:0\r\n"
        f"mem_clients_slaves:{view.replicas}\r\n"
        f"mem_clients_normal:{view.clients}\r\n"
        "mem_clients_normal_shared:0\r\n"
        "mem_clients_normal_unshared:0\r\n"
        f"mem_cluster_slot_migration_output_buffer:{migration_output}\r\n"
        f"mem_cluster_slot_migration_input_buffer:{migration_input}\r\n"
        f"mem_cluster_slot_migration_input_buffer_peak:{migration_peak}\r\n"
        f"mem_cluster_links:{sum(node.bus_buffers())}\r\n"
        f"mem_aof_buffer:{view.aof_buffer}\r\n"
        "mem_allocator:pymalloc\r\n"
        "mem_overhead_db_hashtable_rehashing:0\r\n"
        "active_defrag_running:0\r\n"
        f"lazyfree_pending_objects:{engine.lazyfree.pending}\r\n"
        f"lazyfreed_objects:{engine.lazyfree.freed}\r\n",
    )


def _memory_used(view: Overview, peak_time_s: int, total: int) -> str:
    used = str(view.used)
    return (
        f"used_memory:{used}\r\n"
        f"used_memory_human:{human_bytes(view.used)}\r\n"
        f"used_memory_rss:{view.resident}\r\n"
        f"used_memory_rss_human:{human_bytes(view.resident)}\r\n"
        f"used_memory_peak:{view.peak}\r\n"
        f"used_memory_peak_human:{human_bytes(view.peak)}\r\n"
        f"used_memory_peak_time:{peak_time_s}\r\n"
        f"used_memory_peak_perc:{_decimal(100 * view.used, view.peak)}%\r\n"
        f"used_memory_overhead:{view.overhead}\r\n"
        f"used_memory_startup:{view.startup}\r\n"
        f"used_memory_dataset:{view.dataset}\r\n"
        f"used_memory_dataset_perc:{_decimal(view.dataset_percent)}%\r\n"
        f"allocator_allocated:{used}\r\n"
        f"allocator_active:{used}\r\n"
        f"allocator_resident:{view.held}\r\n"
        "allocator_muzzy:0\r\n"
        f"total_system_memory:{total}\r\n"
        f"total_system_memory_human:{human_bytes(total)}\r\n"
    )


def _memory_of_scripts(view: Overview, scripting: Scripting) -> str:
    vm_total = view.eval_vm + view.function_vm
    scripts = view.eval_scripts + view.functions
    return (
        f"used_memory_lua:{view.eval_vm}\r\n"
        f"used_memory_vm_eval:{view.eval_vm}\r\n"
        f"used_memory_lua_human:{human_bytes(view.eval_vm)}\r\n"
        f"used_memory_scripts_eval:{view.eval_scripts}\r\n"
        f"number_of_cached_scripts:{scripting.number_of_cached_scripts}\r\n"
        f"number_of_functions:{scripting.number_of_functions}\r\n"
        f"number_of_libraries:{scripting.number_of_libraries}\r\n"
        f"used_memory_vm_functions:{view.function_vm}\r\n"
        f"used_memory_vm_total:{vm_total}\r\n"
        f"used_memory_vm_total_human:{human_bytes(vm_total)}\r\n"
        f"used_memory_functions:{view.functions}\r\n"
        f"used_memory_scripts:{scripts}\r\n"
        f"used_memory_scripts_human:{human_bytes(scripts)}\r\n"
    )


def _persistence(node: DataNode) -> Text:
    saver = node.saver
    loader = node.loader
    async_loading = node.replication.receiver.async_loading
    report = node.child.report
    loading = loader.loading or async_loading
    last_load = loading or loader
    aof = node.aof
    rewriter = node.aof.rewriter
    keys_total = node.child.keys if node.child.purpose else 0
    yield (
        f"loading:{_BIT[loader.loading is not None or node.replication.guard.withholds_data]}\r\n"
        f"async_loading:{_BIT[async_loading is not None]}\r\n"
        f"current_cow_peak:{report.cow_peak_bytes}\r\n"
        f"current_cow_size:{report.cow_bytes}\r\n"
        f"current_cow_size_age:{node.child.report_age_s}\r\n"
        f"current_fork_perc:{_decimal(100 * report.keys, keys_total)}\r\n"
        f"current_save_keys_processed:{report.keys}\r\n"
        f"current_save_keys_total:{keys_total}\r\n"
        f"rdb_changes_since_last_save:{saver.changes}\r\n"
        f"rdb_bgsave_in_progress:{_BIT[saver.in_progress]}\r\n"
        f"rdb_last_save_time:{saver.last_save_s}\r\n"
        f"rdb_last_bgsave_status:{'ok' if saver.last_ok else 'err'}\r\n"
        f"rdb_last_bgsave_time_sec:{saver.last_duration_s}\r\n"
        f"rdb_current_bgsave_time_sec:{node.child.duration_s if saver.in_progress else -1}\r\n"
        f"rdb_saves:{saver.saves}\r\n"
        f"rdb_saves_consecutive_failures:{saver.failures}\r\n"
        f"rdb_last_cow_size:{saver.last_cow_bytes}\r\n"
        f"rdb_last_load_keys_expired:{last_load.keys_expired}\r\n"
        f"rdb_last_load_keys_loaded:{last_load.keys_loaded}\r\n"
        f"aof_enabled:{_BIT[aof.state != 'off']}\r\n"
        f"aof_rewrite_in_progress:{_BIT[aof.rewriting]}\r\n"
        f"aof_rewrite_scheduled:{_BIT[rewriter.scheduled]}\r\n"
        f"aof_last_rewrite_time_sec:{rewriter.last_duration_s}\r\n"
        f"aof_current_rewrite_time_sec:{node.child.duration_s if aof.rewriting else -1}\r\n"
        f"aof_last_bgrewrite_status:{'ok' if rewriter.last_ok else 'err'}\r\n"
        f"aof_rewrites:{rewriter.count}\r\n"
        f"aof_rewrites_consecutive_failures:{rewriter.failures}\r\n"
        f"aof_last_write_status:{'err' if aof.write_error else 'ok'}\r\n"
        f"aof_last_cow_size:{rewriter.last_cow_bytes}\r\n"
        "module_fork_in_progress:0\r\n"
        "module_fork_last_cow_size:0\r\n"
    )
    if node.engine.config.notes_positions:
        yield from _data_files(node)
    if aof.state != "off":
        yield (
            f"aof_current_size:{aof.current_bytes}\r\n"
            f"aof_base_size:{aof.base_bytes}\r\n"
            "aof_pending_rewrite:0\r\n"  # as in Redis since version 4
            f"aof_buffer_length:{aof.feed.buffered_bytes}\r\n"
            f"aof_pending_bio_fsync:{_BIT[aof.feed.syncing]}\r\n"
            "aof_delayed_fsync:0\r\n"
        )
    if loading is not None:
        yield (
            f"loading_start_time:{loading.start_s}\r\n"
            f"loading_total_bytes:{loading.total_bytes}\r\n"
            f"loading_rdb_used_mem:{loading.used_memory}\r\n"
            f"loading_loaded_bytes:{loading.loaded_bytes}\r\n"
            f"loading_loaded_perc:{loading.percent:.2f}\r\n"
            f"loading_eta_seconds:{loading.eta_s}\r\n"
        )


def _data_files(node: DataNode) -> Text:
    """Differs from Redis, which has none of these fields: see docs/reference/startup.md."""
    yield (
        f"journal_status:{node.loader.files.journal.status}\r\n"
        f"loaded_from:{'+'.join(node.loader.sources) or 'nothing'}\r\n"
        f"taken_back_from:{node.replication.guard.take_back.taken_from}\r\n"
        f"kept_copies:{len(node.saver.kept.copies())}\r\n"
    )


def _threads(node: Node) -> Text:
    clients = len(node.engine.sessions)
    stats = node.engine.stats
    yield f"io_thread_0:clients={clients},reads={stats.reads},writes={stats.writes}\r\n"


def _stats(node: Node) -> Text:
    engine = node.engine
    stats = engine.stats
    pubsub = engine.pubsub
    counters = defaultdict(int, node.info_counters())  # 0 if the node lacks the component
    calls = commands_ns = 0
    slow_calls = slow_sum_us = slow_max_us = 0
    for entry in engine.table.counted():
        calls += sum(entry.latency)
        commands_ns += entry.duration_ns
        if entry.slow.calls:
            slow_calls += entry.slow.calls
            slow_sum_us += entry.slow.sum_us
            slow_max_us = max(slow_max_us, entry.slow.max_us)
    yield from (
        _traffic(node, counters, calls),
        f"sync_full:{counters['sync_full']}\r\n"
        f"sync_partial_ok:{counters['sync_partial_ok']}\r\n"
        f"sync_partial_err:{counters['sync_partial_err']}\r\n",
        _removals(engine, counters),
        f"keyspace_hits:{engine.ks.hits}\r\n"
        f"keyspace_misses:{engine.ks.misses}\r\n"
        f"pubsub_channels:{len(pubsub.channels)}\r\n"
        f"pubsub_patterns:{len(pubsub.patterns)}\r\n"
        f"pubsubshard_channels:{len(pubsub.shard_channels)}\r\n"
        f"latest_fork_usec:{counters['latest_fork_usec']}\r\n"
        f"total_forks:{counters['total_forks']}\r\n"
        "migrate_cached_sockets:0\r\n"
        f"slave_expires_tracked_keys:{counters['slave_expires_tracked_keys']}\r\n"
        "active_defrag_hits:0\r\n"
        "active_defrag_misses:0\r\n"
        "active_defrag_key_hits:0\r\n"
        "active_defrag_key_misses:0\r\n"
        "total_active_defrag_time:0\r\n"
        "current_active_defrag_time:0\r\n"
        f"tracking_total_keys:{len(engine.tracking.keys)}\r\n"
        f"tracking_total_items:{engine.tracking.item_count}\r\n"
        f"tracking_total_prefixes:{len(engine.tracking.prefixes)}\r\n"
        f"unexpected_error_replies:{stats.unexpected_errors}\r\n"
        f"total_error_replies:{stats.total_errors}\r\n"
        "dump_payload_sanitizations:0\r\n"
        f"total_reads_processed:{stats.reads}\r\n"
        f"total_writes_processed:{stats.writes}\r\n"
        "io_threaded_reads_processed:0\r\n"
        "io_threaded_writes_processed:0\r\n"
        "io_threaded_total_prefetch_batches:0\r\n"
        "io_threaded_total_prefetch_entries:0\r\n"
        f"client_query_buffer_limit_disconnections:{stats.query_limit_disconnections}\r\n"
        f"client_output_buffer_limit_disconnections:{stats.output_limit_disconnections}\r\n"
        "reply_buffer_shrinks:0\r\n"
        "reply_buffer_expands:0\r\n",
        _event_loop(node, commands_ns),
        f"slowlog_commands_count:{slow_calls}\r\n"
        f"slowlog_commands_time_ms_max:{_decimal(slow_max_us, 1000)}\r\n"
        f"slowlog_commands_time_ms_sum:{_decimal(slow_sum_us, 1000)}\r\n"
        f"acl_access_denied_auth:{stats.denied['auth']}\r\n"
        f"acl_access_denied_cmd:{stats.denied['command']}\r\n"
        f"acl_access_denied_key:{stats.denied['key']}\r\n"
        f"acl_access_denied_channel:{stats.denied['channel']}\r\n"
        f"acl_access_denied_tls_cert:{stats.denied['tls-cert']}\r\n"
        f"acl_access_denied_db:{stats.denied['database']}\r\n",
    )
    if engine.config.cluster_compatibility_sample_ratio and not engine.config.cluster_enabled:
        yield f"cluster_incompatible_ops:{stats.cluster_incompatible_ops}\r\n"


def _traffic(node: Node, counters: Mapping[str, int], calls: int) -> str:
    stats = node.engine.stats
    metrics = node.metrics
    return (
        f"total_connections_received:{stats.connections}\r\n"
        f"total_commands_processed:{calls}\r\n"
        f"instantaneous_ops_per_sec:{int(metrics.commands.per_second)}\r\n"
        f"total_net_input_bytes:{stats.input_bytes + counters['total_net_repl_input_bytes']}\r\n"
        f"total_net_output_bytes:{stats.output_bytes}\r\n"
        f"total_net_repl_input_bytes:{counters['total_net_repl_input_bytes']}\r\n"
        f"total_net_repl_output_bytes:{counters['total_net_repl_output_bytes']}\r\n"
        f"instantaneous_input_kbps:{_decimal(metrics.input_bytes.per_second, 1024)}\r\n"
        f"instantaneous_output_kbps:{_decimal(metrics.output_bytes.per_second, 1024)}\r\n"
        f"instantaneous_input_repl_kbps:{_decimal(metrics.input_stream.per_second, 1024)}\r\n"
        f"instantaneous_output_repl_kbps:{_decimal(metrics.output_stream.per_second, 1024)}\r\n"
        f"rejected_connections:{stats.rejected_connections}\r\n"
    )


def _removals(engine: Engine, counters: Mapping[str, int]) -> str:
    """Return the INFO stats fields about expiry and eviction."""
    stats = engine.stats
    return (
        f"expired_subkeys:{engine.ks.expired_fields}\r\n"
        f"expired_subkeys_active:{engine.expire.expired_fields}\r\n"
        f"expired_keys:{engine.ks.expired}\r\n"
        f"expired_keys_active:{engine.expire.expired_keys}\r\n"
        f"expired_stale_perc:{_decimal(engine.expire.stale_percent)}\r\n"
        f"expired_time_cap_reached_count:{engine.expire.time_cap_reached}\r\n"
        f"expire_cycle_cpu_milliseconds:{engine.expire.spent_ns // 1000000}\r\n"
        f"evicted_keys:{counters['evicted_keys']}\r\n"
        f"evicted_clients:{stats.evicted_clients}\r\n"
        f"evicted_scripts:{counters['evicted_scripts']}\r\n"
        f"total_eviction_exceeded_time:{counters['total_eviction_exceeded_time']}\r\n"
        f"current_eviction_exceeded_time:{counters['current_eviction_exceeded_time']}\r\n"
    )


def _event_loop(node: Node, commands_ns: int) -> str:
    stats = node.engine.stats
    metrics = node.metrics
    cycle_us = metrics.cycle_ns.per_second / 1000 / (metrics.cycles.per_second or 1)
    return (
        f"eventloop_cycles:{stats.cycles}\r\n"
        f"eventloop_duration_sum:{stats.cycles_ns // 1000}\r\n"
        f"eventloop_duration_cmd_sum:{commands_ns // 1000}\r\n"
        f"instantaneous_eventloop_cycles_per_sec:{int(metrics.cycles.per_second)}\r\n"
        f"instantaneous_eventloop_duration_usec:{int(cycle_us)}\r\n"
        f"eventloop_cycles_with_clients_processing:{stats.cycles_with_input}\r\n"
        f"total_client_processing_events:{stats.inputs}\r\n"
        f"avg_pipeline_length_sum:{stats.requests}\r\n"
        f"avg_pipeline_length_cnt:{stats.inputs}\r\n"
        f"avg_pipeline_length:{_decimal(stats.requests, stats.inputs)}\r\n"
    )


def _replication(node: DataNode) -> Text:
    engine = node.engine
    role = node.replication
    primary = role.primary
    replica = role.replica
    history = role.history
    monotonic_ms = engine.monotonic_ms
    yield f"role:{'slave' if role.address is not None else 'master'}\r\n"
    if role.address is not None:
        host, port = role.address
        silent_s = (monotonic_ms - replica.last_io_ms) // 1000
        # A replica that loads a snapshot cannot be promoted. Like Redis, it then reports the lowest
        # offset, so that Sentinel prefers any other replica.
        offset = 1 if engine.loading and replica.syncing else history.offset
        yield (
            f"master_host:{host}\r\n"
            f"master_port:{port}\r\n"
            f"master_link_status:{'up' if role.link_up else 'down'}\r\n"
            f"master_last_io_seconds_ago:{silent_s if role.link_up else -1}\r\n"
            f"master_sync_in_progress:{_BIT[replica.syncing]}\r\n"
            f"slave_read_repl_offset:{offset + role.stream.unapplied_bytes}\r\n"
            f"slave_repl_offset:{offset}\r\n"
            "replica_full_sync_buffer_size:0\r\n"
            "replica_full_sync_buffer_peak:0\r\n"
            f"master_current_sync_attempts:{replica.attempts}\r\n"
            f"master_total_sync_attempts:{replica.attempts_total}\r\n"
        )
        if replica.syncing:
            transfer = replica.transfer
            total = max(0, transfer.size)
            read = transfer.received_bytes
            yield (
                f"master_sync_total_bytes:{total}\r\n"
                f"master_sync_read_bytes:{read}\r\n"
                f"master_sync_left_bytes:{total - read}\r\n"
                f"master_sync_perc:{percent(read, total):.2f}\r\n"
                f"master_sync_last_io_seconds_ago:{silent_s}\r\n"
            )
        yield from _link_times(replica, role.link_up, monotonic_ms)
        if role.divergence.is_detected:
            yield "replica_diverged:1\r\n"  # Differs from Redis: see replication/divergence.py
        if position := node.saver.position():  # Differs from Redis: see persistence/position.py
            yield f"data_position:{position}\r\n"
        yield (
            f"slave_priority:{engine.config.replica_priority}\r\n"
            f"slave_read_only:{_BIT[engine.config.replica_read_only]}\r\n"
            f"replica_announced:{_BIT[engine.config.replica_announced]}\r\n"
        )
    elif state := role.guard.state:
        yield f"startup_guard:{state}\r\n"  # Differs from Redis: see replication/guard/
    if node.aof.on and (position := node.saver.position()):
        yield f"aof_position:{position}\r\n"  # Differs from Redis: see persistence/position.py
    yield f"connected_slaves:{len(primary.replicas)}\r\n"
    if engine.config.min_replicas_to_write and engine.config.min_replicas_max_lag:
        yield f"min_slaves_good_slaves:{primary.acks.good_replicas}\r\n"
    for number, attached in enumerate(primary.replicas.values()):
        if attached.host:
            yield (
                f"slave{number}:ip={attached.host},port={attached.port},state={attached.phase.info_name},"
                f"offset={attached.acked_offset},"
                f"lag={attached.lag_s(monotonic_ms) if attached.online else 0}\r\n"
            )
    backlog = primary.backlog
    yield (
        f"master_failover_state:{role.failover.state.value}\r\n"
        f"master_replid:{history.replid}\r\n"
        f"master_replid2:{history.replid2}\r\n"
        f"master_repl_offset:{history.offset}\r\n"
        f"second_repl_offset:{history.second_offset}\r\n"
        f"repl_backlog_active:{_BIT[backlog is not None]}\r\n"
        f"repl_backlog_size:{engine.config.repl_backlog_size}\r\n"
        f"repl_backlog_first_byte_offset:{backlog.first if backlog is not None else 0}\r\n"
        f"repl_backlog_histlen:{backlog.length if backlog is not None else 0}\r\n"
    )


def _link_times(replica: Replica, is_up: bool, now_ms: int) -> Text:
    """Yield for how long a replica's link has been up or down, and down in all."""
    down_ms = 0
    if is_up:
        yield f"master_link_up_since_seconds:{(now_ms - replica.up_since_ms) // 1000}\r\n"
        yield "master_client_io_thread:0\r\n"
    elif replica.down_since_ms is None:
        yield "master_link_down_since_seconds:-1\r\n"
    else:
        down_ms = now_ms - replica.down_since_ms
        yield f"master_link_down_since_seconds:{down_ms // 1000}\r\n"
    yield f"total_disconnect_time_sec:{(replica.down_total_ms + down_ms) // 1000}\r\n"


def _hot_keys(node: Node) -> Text:
    if (hot_keys := node.engine.hot_keys) is not None:
        hot_keys.update()
        yield f"hotkeys-tracking-active:{_BIT[hot_keys.is_active]}\r\n"
        yield f"hotkeys-cmd-cpu-time:{hot_keys.own_ns // 1_000_000}\r\n"


def _cpu(node: Node) -> Text:
    engine = node.engine
    use = engine.host.cpu()
    yield (
        f"used_cpu_sys:{use.system_s:.6f}\r\n"
        f"used_cpu_user:{use.user_s:.6f}\r\n"
        f"used_cpu_sys_children:{use.system_children_s:.6f}\r\n"
        f"used_cpu_user_children:{use.user_children_s:.6f}\r\n"
        f"used_cpu_sys_main_thread:{use.system_main_thread_s:.6f}\r\n"
        f"used_cpu_user_main_thread:{use.user_main_thread_s:.6f}\r\n"
    )


def _commandstats(node: Node) -> Text:
    engine = node.engine
    for entry in engine.table.created():
        calls = entry.calls
        if not (calls or entry.rejected or entry.failed):
            continue
        spent_us = entry.duration_ns // 1000
        yield (
            f"cmdstat_{entry.name}:calls={calls},usec={spent_us},"
            f"usec_per_call={_decimal(spent_us, calls)},rejected_calls={entry.rejected},"
            f"failed_calls={entry.failed}"
        )
        count, sum_us, max_us = entry.slow
        if count:
            yield (
                f",slowlog_count={count},slowlog_time_ms_sum={_decimal(sum_us, 1000)},"
                f"slowlog_time_ms_max={_decimal(max_us, 1000)}"
            )
        yield "\r\n"


def _errorstats(node: Node) -> Text:
    engine = node.engine
    for code, count in sorted(engine.stats.errors.items()):
        yield f"errorstat_{code.translate(_UNSAFE)}:count={count}\r\n"


def _latencystats(node: Node) -> Text:
    engine = node.engine
    config = engine.config
    if not config.latency_tracking:
        return
    for entry in engine.table.created():
        if any(entry.latency):
            values = ",".join(
                f"p{_plain(percentile)}={percentile_us(entry, percentile):.3f}"
                for percentile in config.latency_tracking_info_percentiles
            )
            yield f"latency_percentiles_usec_{entry.name}:{values}\r\n"


def percentile_us(entry: Entry, wanted: float) -> float:
    """Return the ``wanted`` percentile (0 to 100) of a command's latency, in microseconds.

    The command must have been called. The result is accurate to within a factor of two (one
    bucket), and exact for a single call.
    """
    if sum(map(bool, entry.latency)) == 1:
        return entry.duration_ns / 1000 / entry.calls  # the mean is in that bucket, too
    rank = entry.calls * min(wanted, 100.0) / 100
    below = 0
    highest = 0
    for bits, count in enumerate(entry.latency):
        if not count:
            continue
        highest = bits
        if below + count >= rank:
            share = max(0.0, rank - below) / count
            return float(2.0 ** (bits - 1 + share)) / 1000
        below += count
    return float(2.0**highest) / 1000


def _search(node: DataNode) -> Text:
    return lines_of(node.search.statistics().items())


def _modules(node: DataNode) -> Text:
    return _modules_of(node.engine.release)


@cache
def _modules_of(release: Release) -> Text:
    details = "api=1,filters=0,usedby=[],using=[],options=[]"
    return [f"module:name={name},ver={ver},{details}\r\n" for name, ver in release.modules.items()]


def _cluster(node: DataNode) -> Text:
    engine = node.engine
    yield f"cluster_enabled:{_BIT[engine.config.cluster_enabled]}\r\n"


def _keyspace(node: DataNode) -> Text:
    engine = node.engine
    for db in engine.ks.dbs:
        if count := len(db.data):
            yield (
                f"db{db.index}:keys={count},expires={len(db.expires)},"
                f"avg_ttl={int(db.ttl_mean_ms)},subexpiry={count_volatile(db)}\r\n"
            )


def _debug(node: DataNode) -> Text:
    engine = node.engine
    yield (
        f"eventloop_duration_aof_sum:{node.aof.feed.stats.spent_ns // 1000}\r\n"
        f"eventloop_duration_cron_sum:{engine.stats.cron_ns // 1000}\r\n"
        f"eventloop_duration_max:{engine.stats.cycle_max_ns // 1000}\r\n"
        f"eventloop_cmd_per_cycle_max:{node.metrics.commands_per_cycle_max}\r\n"
    )


class Section(NamedTuple):
    """An INFO section: its title, and a function that produces its lines from the node."""

    title: str
    lines: Callable[[Any], Text]


_ORDER: Final = (
    "server clients memory persistence threads stats replication cpu hotkeys modules commandstats "
    "errorstats latencystats cluster keyspace keysizes debug"
).split()
_GROUPS: Final = ("default", "all", "everything", "module_list")
_DEFAULT: Final = frozenset(("default",))
# These sections are printed only if a client asks for them.
_NON_DEFAULT: Final = frozenset(("commandstats", "latencystats"))


COMMON_SECTIONS: Final = {
    "server": Section("Server", _server),
    "clients": Section("Clients", _clients),
    "stats": Section("Stats", _stats),
    "cpu": Section("CPU", _cpu),
    "commandstats": Section("Commandstats", _commandstats),
    "errorstats": Section("Errorstats", _errorstats),
    "latencystats": Section("Latencystats", _latencystats),
}
"""The INFO sections that every kind of server has, by name."""

DATA_SECTIONS: Final = COMMON_SECTIONS | {
    "memory": Section("Memory", _memory),
    "persistence": Section("Persistence", _persistence),
    "threads": Section("Threads", _threads),
    "hotkeys": Section("Hotkeys", _hot_keys),
    "replication": Section("Replication", _replication),
    "modules": Section("Modules", _modules),
    "cluster": Section("Cluster", _cluster),
    "keyspace": Section("Keyspace", _keyspace),
    "keysizes": Section("Keysizes", key_sizes),
    "search": Section("Search", _search),
    "debug": Section("Debug", _debug),
}
"""The INFO sections of a data node, by name."""


def info(node: Node, sections: Sequence[str] = ()) -> str:
    """Return the INFO text for the named sections, or the default sections if none is named.

    Sections appear in the standard order. Names are case-insensitive, and unknown ones are ignored.
    """
    available = node.sections
    known = _DEFAULT
    if sections:
        known = frozenset(map(str.lower, sections)).intersection((*available, *_GROUPS))
    pieces: list[str] = []
    for name in _select(tuple(available), known):
        title, lines = available[name]
        pieces.append(f"\r\n# {title}\r\n" if pieces else f"# {title}\r\n")
        pieces += lines(node)
    return "".join(pieces)


@lru_cache(maxsize=16)
def _select(available: tuple[str, ...], names: frozenset[str]) -> list[str]:
    """Return the selected sections: those of Redis in their order, then those of components."""
    every = frozenset(available) - {"keysizes", "search", "debug"}
    groups = {
        "default": every - _NON_DEFAULT,
        "all": every,
        "everything": every,
        "module_list": frozenset(("modules",)),
    }
    wanted = set[str]().union(*[groups.get(name, (name,)) for name in names])
    ordered = [name for name in _ORDER if name in available]
    ordered += [name for name in available if name not in _ORDER]
    return [name for name in ordered if name in wanted]


def lines_of(fields: Iterable[tuple[str, object]]) -> Text:
    """Return the lines of a section for (field, value) pairs."""
    return [f"{field}:{value}\r\n" for field, value in fields]
