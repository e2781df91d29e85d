"""The table of all configuration directives.

The table is written as the body of the `Settings` class, with one attribute per directive. Each
declaration gives the name, static type, default, range and mutability, so `config.maxmemory` needs
no second declaration. A directive's name is its attribute name with hyphens for underscores. At
import time the rows are moved from the class into `TABLE`, leaving only the annotations. The values
are stored in instances of `pyredis.config.config.Config`.

Names, defaults and ranges follow Redis 8.12; `compat/omissions.py` lists the directives that are
missing. A directive only stores a value; the component that reads it defines its effect. If the
effect differs from Redis, or there is none, the directive's `note` says so.
"""

from collections.abc import Mapping
from enum import Enum
from itertools import starmap
from types import MappingProxyType
from typing import Any, Literal, NamedTuple, TypedDict, Unpack, get_args

from pyredis.base.log_levels import LogThreshold
from pyredis.config import checks as check
from pyredis.config.ha_extensions import ALL as ALL_EXTENSIONS
from pyredis.config.ha_extensions import ExtensionName, Extensions
from pyredis.config.kinds import (
    INT_MAX,
    INT_MIN,
    LONG_MAX,
    UINT_MAX,
    ULONG_MAX,
    Addresses,
    BufferLimit,
    BufferLimits,
    Choice,
    Directory,
    Integer,
    KeyEvents,
    Kind,
    LeftOut,
    Members,
    Memory,
    MemoryOrPercent,
    Octal,
    OomScores,
    OutputBufferLimits,
    Percentiles,
    PowerOfTwo,
    PrimaryAddress,
    ReplicaOf,
    SavePoint,
    SavePoints,
    ShutdownFlags,
    SlotMetrics,
    Text,
    YesNo,
)
from pyredis.protocol.specs import left_out
from pyredis.protocol.specs.releases import NEWEST, RELEASES

Supervision = Literal["upstart", "systemd", "auto", "no"]

Permission = Literal["no", "yes", "local"]

LogFormat = Literal["legacy", "logfmt", "json"]

TimestampFormat = Literal["legacy", "iso8601", "milliseconds"]

SyslogFacility = Literal[
    "user", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7"
]

EvictionPolicy = Literal[
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
    "volatile-lrm",
    "allkeys-lru",
    "allkeys-lfu",
    "allkeys-random",
    "allkeys-lrm",
    "noeviction",
]

Scorer = Literal[
    "BM25STD",
    "BM25STD.NORM",
    "BM25STD.TANH",
    "BM25",
    "TFIDF",
    "TFIDF.DOCNORM",
    "DISMAX",
    "DOCSCORE",
    "HAMMING",
]

ClientAuthentication = Literal["no", "yes", "optional"]


class Mutability(Enum):
    """When a directive may change."""

    ANY_TIME = "any time"
    AT_START = "at start"
    PROTECTED = "any time, if enable-protected-configs allows it"


class DirectiveOptions(TypedDict, total=False):
    """The optional keyword arguments of a directive declaration; see `Directive`."""

    name: str
    aliases: tuple[str, ...]
    change: Mutability
    hidden: bool
    debug: bool
    sensitive: bool
    not_loading: bool
    always_applied: bool
    note: str


class Directive(NamedTuple):
    """The definition of one configuration directive: value type, default, names and flags."""

    kind: Kind[Any]
    default: Any
    attribute: str = ""
    name: str = ""
    aliases: tuple[str, ...] = ()
    change: Mutability = Mutability.ANY_TIME
    hidden: bool = False  # CONFIG GET returns it only by exact name, not by glob
    debug: bool = False  # relevant to a crash report
    sensitive: bool = False  # its value must not appear in the log, SLOWLOG or MONITOR
    not_loading: bool = False  # CONFIG SET is refused while the data set is being loaded
    always_applied: bool = False  # reapplied even if unchanged, e.g. to reload a certificate
    note: str = ""  # for the manual: how it differs from Redis, or what it is if Redis lacks it


AT_START = Mutability.AT_START
PROTECTED = Mutability.PROTECTED


def _row(kind: Kind[Any], default: object, options: DirectiveOptions) -> Any:
    return Directive(kind, default, **options)


def yes_no(*, default: bool, **options: Unpack[DirectiveOptions]) -> Any:
    return _row(YesNo(), default, options)


def number(
    default: int,
    low: int = 0,
    high: int = INT_MAX,
    clamp: tuple[int, int] | None = None,
    **options: Unpack[DirectiveOptions],
) -> Any:
    return _row(Integer(low, high, clamp), default, options)


def tcp_port(default: int = 0, **options: Unpack[DirectiveOptions]) -> Any:
    return _row(Integer(0, 65535), default, options)


def size(
    default: int,
    low: int = 0,
    high: int = LONG_MAX,
    clamp: tuple[int, int] | None = None,
    **options: Unpack[DirectiveOptions],
) -> Any:
    return _row(Memory(low, high, clamp), default, options)


def choice(
    default: str, synonyms: dict[str, str] | None = None, **options: Unpack[DirectiveOptions]
) -> Any:
    """Declare a directive whose values are those of its annotation, which is a `Literal`."""
    return _row(Choice((), synonyms), default, options)


def text(default: str, **options: Unpack[DirectiveOptions]) -> Any:
    return _row(Text(), default, options)


def optional(**options: Unpack[DirectiveOptions]) -> Any:
    """Declare a string directive that is empty by default and not rewritten while empty."""
    return _row(Text(unset_by_empty=True), "", options)


def _check_group_name(name: str) -> str | None:
    # In an announcement of a new leader, a space ends the name.
    is_word = name and name.isprintable() and " " not in name
    return None if is_word else "the name must be one word of printable characters"


def special(kind: Kind[Any], default: object, **options: Unpack[DirectiveOptions]) -> Any:
    return _row(kind, default, options)


def tls_file(**options: Unpack[DirectiveOptions]) -> Any:
    return _row(Text(unset_by_empty=True), "", {"always_applied": True, **options})


_KB = 1 << 10
_MB = 1 << 20
_GB = 1 << 30
_PINNED = "No effect: processes are not pinned to CPU cores."
_OPENSSL_CACHE = "No effect: Python's ssl module leaves this to OpenSSL."
_MEASURES = "Off by default, unlike in Valkey: measuring sizes slows down every command."
_NO_DEFRAG = "No effect: Python's allocator cannot move objects."


class Settings:
    """All configuration directives, declared as typed attributes."""

    # -- process and files
    daemonize: bool = yes_no(default=False, change=AT_START)
    supervised: Supervision = choice("no", change=AT_START)
    pidfile: str = optional(change=AT_START)
    # The same path may lead to a new folder, after the old one was deleted.
    dir: str = special(Directory(), "/", change=PROTECTED, not_loading=True, always_applied=True)
    databases: int = number(16, 1, 1_000_000, change=AT_START)
    always_show_logo: bool = yes_no(default=False, change=AT_START)
    set_proc_title: bool = yes_no(default=True, change=AT_START)
    proc_title_template: str = special(
        Text(check=check.title_template), "{title} {listen-addr} {server-mode}"
    )
    locale_collate: str = text("", note="Strings are compared byte by byte, as in the C locale.")
    ignore_warnings: str = text("", note="No effect: the server has none of these warnings.")
    announced_version: str = special(
        Choice(list(RELEASES)),
        NEWEST.name,
        change=AT_START,
        note="The release to report. Clients see only the commands that it has.",
    )
    availability_zone: str = optional(
        note="Shown by INFO and HELLO, not by CLUSTER SLOTS or SHARDS."
    )
    hz: int = number(10, clamp=(1, 500))
    dynamic_hz: bool = yes_no(
        default=True, note="No effect: each cron run checks only some clients."
    )
    activerehashing: bool = yes_no(
        default=True, note="No effect: Python rehashes its dictionaries itself."
    )
    io_threads: int = number(
        1, 1, 128, change=AT_START, debug=True, note="No effect: one thread serves all clients."
    )
    io_threads_do_reads: bool = yes_no(
        default=False, change=AT_START, debug=True, note="No effect: there are no I/O threads."
    )
    server_cpulist: str = optional(aliases=("server_cpulist",), change=AT_START, note=_PINNED)
    bio_cpulist: str = optional(aliases=("bio_cpulist",), change=AT_START, note=_PINNED)
    aof_rewrite_cpulist: str = optional(
        aliases=("aof_rewrite_cpulist",), change=AT_START, note=_PINNED
    )
    bgsave_cpulist: str = optional(aliases=("bgsave_cpulist",), change=AT_START, note=_PINNED)
    disable_thp: bool = yes_no(default=True, change=AT_START)
    oom_score_adj: Literal["no", "yes", "relative", "absolute"] = choice(
        "no", synonyms={"relative": "yes"}
    )
    oom_score_adj_values: tuple[int, ...] = special(OomScores(), (0, 200, 800))
    shutdown_timeout: int = number(10)
    shutdown_on_sigint: frozenset[str] = special(ShutdownFlags(), frozenset())
    shutdown_on_sigterm: frozenset[str] = special(ShutdownFlags(), frozenset())
    crash_log_enabled: bool = yes_no(default=True)
    crash_memcheck_enabled: bool = yes_no(
        default=True, note="No effect: crash reports include no memory test."
    )
    use_exit_on_panic: bool = yes_no(default=False, hidden=True)
    watchdog_period: int = number(0, hidden=True, note="No effect: there is no watchdog.")
    enable_protected_configs: Permission = choice("no", change=AT_START)
    enable_debug_command: Permission = choice("no", change=AT_START)
    enable_module_command: Permission = choice("no", change=AT_START)
    enable_debug_assert: bool = yes_no(
        default=False,
        change=AT_START,
        hidden=True,
        note="No effect: there are no debug assertions.",
    )

    # -- log
    loglevel: LogThreshold = choice("notice")
    logfile: str = text("", change=AT_START)
    log_format: LogFormat = choice("legacy")  # from Valkey, like the next
    log_timestamp_format: TimestampFormat = choice("legacy")
    hide_user_data_from_log: bool = yes_no(default=False)
    syslog_enabled: bool = yes_no(default=False, change=AT_START)
    syslog_ident: str = text("redis", change=AT_START)
    syslog_facility: SyslogFacility = choice("local0", change=AT_START)

    # -- network and clients
    bind: tuple[str, ...] = special(Addresses(), ("*", "-::*"), always_applied=True)
    bind_source_addr: str = optional()
    port: int = tcp_port(6379)
    unixsocket: str = optional(change=AT_START)
    unixsocketperm: int = special(Octal(0, 0o777), 0, change=AT_START)
    unixsocketgroup: str = optional(change=AT_START)  # from Valkey
    tcp_backlog: int = number(511, change=AT_START)
    tcp_keepalive: int = number(300)
    socket_mark_id: int = number(0, 0, UINT_MAX, change=AT_START)
    timeout: int = number(0)
    metrics_port: int = tcp_port(change=AT_START, note="The HTTP port of the Prometheus metrics.")
    metrics_bind: tuple[str, ...] = special(
        Addresses(),
        (),
        change=AT_START,
        note="The addresses of metrics-port; if none, those of bind.",
    )
    maxclients: int = number(10000, 1, UINT_MAX)
    max_new_connections_per_cycle: int = number(10, 1, 1000)
    max_new_tls_connections_per_cycle: int = number(1, 1, 1000)
    protected_mode: bool = yes_no(default=True)
    client_output_buffer_limit: BufferLimits = special(
        OutputBufferLimits(),
        BufferLimits(
            normal=BufferLimit(0, 0, 0),
            replica=BufferLimit(256 * _MB, 64 * _MB, 60),
            pubsub=BufferLimit(32 * _MB, 8 * _MB, 60),
        ),
    )
    client_query_buffer_limit: int = size(_GB, _MB, debug=True)
    proto_max_bulk_len: int = size(512 * _MB, _MB, debug=True)
    maxmemory_clients: int = special(MemoryOrPercent(-100, LONG_MAX), 0)
    tracking_table_max_keys: int = number(1000000, 0, LONG_MAX)
    notify_keyspace_events: frozenset[str] = special(KeyEvents(), frozenset())

    # -- access
    requirepass: str = special(Text(unset_by_empty=True, binary=True), "", sensitive=True)
    aclfile: str = text("", change=AT_START)
    acl_pubsub_default: Literal["allchannels", "resetchannels"] = choice("resetchannels")
    acllog_max_len: int = number(128, 0, LONG_MAX)

    # -- memory
    maxmemory: int = size(0, 0, ULONG_MAX)
    maxmemory_policy: EvictionPolicy = choice("noeviction")
    maxmemory_samples: int = number(5, 1, 64)
    maxmemory_eviction_tenacity: int = number(10, 0, 100)
    lfu_log_factor: int = number(10)
    lfu_decay_time: int = number(1)
    active_expire_effort: int = number(1, 1, 10)
    lazyfree_lazy_eviction: bool = yes_no(default=False, debug=True)
    lazyfree_lazy_expire: bool = yes_no(default=False, debug=True)
    lazyfree_lazy_server_del: bool = yes_no(default=False, debug=True)
    lazyfree_lazy_user_del: bool = yes_no(default=False, debug=True)
    lazyfree_lazy_user_flush: bool = yes_no(default=False, debug=True)
    jemalloc_bg_thread: bool = yes_no(default=True, note="No effect: Python has its own allocator.")
    activedefrag: bool = yes_no(default=False, debug=True, note=_NO_DEFRAG)
    active_defrag_ignore_bytes: int = size(100 * _MB, 1, note=_NO_DEFRAG)
    active_defrag_threshold_lower: int = number(10, 0, 1000, note=_NO_DEFRAG)
    active_defrag_threshold_upper: int = number(100, 0, 1000, note=_NO_DEFRAG)
    active_defrag_cycle_min: int = number(1, 1, 99, note=_NO_DEFRAG)
    active_defrag_cycle_max: int = number(25, 1, 99, note=_NO_DEFRAG)
    active_defrag_max_scan_fields: int = number(1000, 1, LONG_MAX, note=_NO_DEFRAG)

    # -- encodings of values
    hash_max_listpack_entries: int = number(512, 0, LONG_MAX, aliases=("hash-max-ziplist-entries",))
    hash_max_listpack_value: int = size(64, aliases=("hash-max-ziplist-value",))
    list_max_listpack_size: int = number(-2, INT_MIN, aliases=("list-max-ziplist-size",))
    list_compress_depth: int = number(
        0, debug=True, note="No effect: lists are not compressed in memory."
    )
    set_max_intset_entries: int = number(512, 0, LONG_MAX)
    set_max_listpack_entries: int = number(128, 0, LONG_MAX)
    set_max_listpack_value: int = number(64, 0, LONG_MAX)
    zset_max_listpack_entries: int = number(128, 0, LONG_MAX, aliases=("zset-max-ziplist-entries",))
    zset_max_listpack_value: int = size(64, aliases=("zset-max-ziplist-value",))
    hll_sparse_max_bytes: int = size(3000)
    stream_node_max_bytes: int = size(4096)
    stream_node_max_entries: int = number(100, 0, LONG_MAX)
    array_slice_size: int = _row(PowerOfTwo("array-slice-size", 256, 65536), 4096, {})
    array_sparse_kmax: int = number(10, 0, 256, note="No effect: all slices have one layout.")
    array_sparse_kmin: int = number(5, 0, 256, note="No effect: all slices have one layout.")
    vset_force_single_threaded_execution: bool = yes_no(
        default=False, note="No effect: the commands of vector sets never use threads."
    )
    stream_idmp_duration: int = number(100, 1, 86_400)
    stream_idmp_maxsize: int = number(100, 1, 10_000)

    # -- monitoring
    slowlog_log_slower_than: int = number(
        10000, -1, LONG_MAX, aliases=("commandlog-execution-slower-than",)
    )
    slowlog_max_len: int = number(128, 0, LONG_MAX, aliases=("commandlog-slow-execution-max-len",))
    slowlog_entry_max_argc: int = number(32, 2)
    slowlog_entry_max_string_len: int = number(128, 1, LONG_MAX)
    commandlog_request_larger_than: int = size(-1, -1, LONG_MAX, note=_MEASURES)
    commandlog_reply_larger_than: int = size(-1, -1, LONG_MAX, note=_MEASURES)
    commandlog_large_request_max_len: int = number(128, 0, LONG_MAX)
    commandlog_large_reply_max_len: int = number(128, 0, LONG_MAX)
    key_memory_histograms: bool = yes_no(
        default=False, note="Can be enabled at any time, since INFO keysizes measures on request."
    )
    cluster_compatibility_sample_ratio: int = number(0, 0, 100)
    latency_monitor_threshold: int = number(0, 0, LONG_MAX)
    latency_tracking: bool = yes_no(default=True)
    latency_tracking_info_percentiles: tuple[float, ...] = special(
        Percentiles(), (50.0, 99.0, 99.9)
    )

    # -- scripts
    busy_reply_threshold: int = number(5000, 0, LONG_MAX, aliases=("lua-time-limit",))
    lua_enable_deprecated_api: bool = yes_no(default=False, change=AT_START, hidden=True)

    # -- search
    search_default_dialect: int = number(1, 1, 2, note="Dialects 3 and 4 are not supported.")
    search_default_scorer: Scorer = choice("BM25STD")
    search_max_prefix_expansions: int = number(
        INT_MAX, 1, note="Redis has 200, and omits the hits of all further terms."
    )
    search_max_search_results: int = number(1_000_000)
    search_min_prefix: int = number(2, 1)
    search_on_timeout: Literal["fail"] = choice(
        "fail", note="A query never returns a partial result."
    )
    search_timeout: int = number(1000, note="Redis has 500; queries take longer in Python.")

    # -- snapshots
    save: tuple[SavePoint, ...] = special(
        SavePoints(), (SavePoint(3600, 1), SavePoint(300, 100), SavePoint(60, 10000))
    )
    dbfilename: str = special(Text(check=check.dbfilename), "dump.rdb", change=PROTECTED)
    rdbcompression: bool = yes_no(
        default=True, note="Needs the extra `lzf`. Without it, strings are written uncompressed."
    )
    rdbchecksum: bool = yes_no(default=True, change=AT_START)
    rdb_version: int = number(10, 9, 12, note="The format version in which snapshots are written.")
    rdb_version_check: Literal["strict", "relaxed"] = choice(
        "relaxed",
        note="A format newer than this server is read if all its content is known. `strict`, the "
        "default of Valkey, refuses it. Redis' and Valkey's known formats are read in any case.",
    )
    rdb_save_incremental_fsync: bool = yes_no(default=True)
    rdb_del_sync_files: bool = yes_no(default=False)
    rdb_key_save_delay: int = number(0, INT_MIN, hidden=True)
    key_load_delay: int = number(0, INT_MIN, hidden=True)
    loading_process_events_interval_bytes: int = number(_MB // 2, 1024, hidden=True)
    stop_writes_on_bgsave_error: bool = yes_no(default=True)
    sanitize_dump_payload: Literal["no", "yes", "clients"] = choice("no", debug=True)

    # -- append-only file
    appendonly: bool = yes_no(default=False, not_loading=True)
    appendfilename: str = special(
        Text(check=check.appendfilename), "appendonly.aof", change=AT_START
    )
    appenddirname: str = special(Text(check=check.appenddirname), "appendonlydir", change=AT_START)
    appendfsync: Literal["everysec", "always", "no"] = choice("everysec")
    no_appendfsync_on_rewrite: bool = yes_no(default=False)
    auto_aof_rewrite_percentage: int = number(100)
    auto_aof_rewrite_min_size: int = size(64 * _MB)
    aof_rewrite_incremental_fsync: bool = yes_no(default=True)
    aof_load_truncated: bool = yes_no(default=True)
    aof_load_corrupt_tail_max_size: int = number(0, 0, LONG_MAX)
    aof_use_rdb_preamble: bool = yes_no(default=True)
    aof_timestamp_enabled: bool = yes_no(default=False)
    journal: bool = yes_no(  # see persistence/journal/
        default=True, note="The writes since the last snapshot survive a crash of the process."
    )
    protect_files: bool = yes_no(  # see persistence/kept.py and server/process/locks.py
        default=True,
        note="The data files are locked, data that is replaced goes to kept/, and a snapshot is "
        "loaded in place of a missing AOF.",
    )
    aof_disable_auto_gc: bool = yes_no(default=False, hidden=True)

    # -- replication
    replicaof: PrimaryAddress | None = special(
        ReplicaOf(), None, aliases=("slaveof",), change=AT_START
    )
    masteruser: str = optional(aliases=("primaryuser",), sensitive=True)
    masterauth: str = special(
        Text(unset_by_empty=True, binary=True), "", aliases=("primaryauth",), sensitive=True
    )
    replica_serve_stale_data: bool = yes_no(default=True, aliases=("slave-serve-stale-data",))
    replica_read_only: bool = yes_no(default=True, aliases=("slave-read-only",), debug=True)
    replica_lazy_flush: bool = yes_no(default=False, aliases=("slave-lazy-flush",))
    replica_ignore_maxmemory: bool = yes_no(default=True, aliases=("slave-ignore-maxmemory",))
    replica_ignore_disk_write_errors: bool = yes_no(default=False)
    replica_priority: int = number(100, aliases=("slave-priority",))
    replica_announced: bool = yes_no(default=True)
    replica_announce_ip: str = optional(aliases=("slave-announce-ip",))
    replica_announce_port: int = tcp_port(aliases=("slave-announce-port",))
    replica_full_sync_buffer_limit: int = size(
        0, note="Limits only the buffer of a slot import. A full sync uses one connection."
    )
    repl_diskless_sync: bool = yes_no(default=True, debug=True)
    repl_diskless_sync_delay: int = number(5)
    repl_diskless_sync_max_replicas: int = number(0)
    repl_diskless_sync_period: int = number(
        0,
        hidden=True,
        note="The minimum interval in seconds between the starts of two diskless snapshots.",
    )
    repl_diskless_load: Literal["disabled", "on-empty-db", "swapdb", "flushdb"] = choice(
        "disabled", debug=True, not_loading=True
    )
    dual_channel_replication_enabled: Literal["no"] = choice(
        "no", note="A full sync uses one connection."
    )
    repl_rdb_channel: Literal["no"] = choice(
        "no", hidden=True, note="Redis' default is yes. Here a full sync uses one connection."
    )
    repl_ping_replica_period: int = number(10, 1, aliases=("repl-ping-slave-period",))
    repl_timeout: int = number(60, 1)
    repl_disable_tcp_nodelay: bool = yes_no(default=False)
    repl_backlog_size: int = size(_MB, 1, clamp=(16 * _KB, LONG_MAX))
    repl_backlog_ttl: int = number(3600, 0, LONG_MAX)
    ha_extensions: frozenset[ExtensionName] = special(
        Extensions(),
        ALL_EXTENSIONS,
        note="Changes to Redis' failover algorithms: none, all, or names with commas.",
    )
    ha_data_wait: int = number(  # see replication/copies.py
        -1,
        -1,
        note="How many milliseconds `best-copy` waits for a server with better data; "
        "-1 is ten times down-after-milliseconds, but at most a minute.",
    )
    startup_guard: bool = yes_no(  # see replication/guard/
        default=True, note="A primary that has lost data in a restart takes it back from a replica."
    )

    # Raft (pyredis only: see docs/reference/raft.md)
    raft_nodes: tuple[str, ...] = special(
        Members(),
        (),
        change=AT_START,
        note="Makes this server a member of a Raft group. Lists all members, as HOST:PORT.",
    )
    raft_group_name: str = special(
        Text(check=_check_group_name),
        "mymaster",
        change=AT_START,
        note="The name under which clients ask the members of a Raft group for the leader, as they "
        "would ask Sentinels for a primary.",
    )
    raft_election_timeout: int = number(
        1000,
        50,
        3_600_000,
        change=AT_START,
        note="A Raft follower that hears no leader waits between once and twice this many "
        "milliseconds before it stands for election.",
    )
    raft_ignore_errors_until: int = number(
        0,
        change=AT_START,
        note="Up to the entry with this index, commands in Raft's log are skipped if they fail. It "
        "is for the case that a bug has stopped all members.",
    )
    raft_log_max_size: int = size(
        32 * _MB,
        _KB,
        note="Beyond this size, or that of its last snapshot if that is larger, a Raft member "
        "takes a snapshot, and drops the log before it.",
    )
    auto_failover_on_shutdown: bool = yes_no(  # see cluster/server/shutdown_failover.py
        default=False,
        note="Only in a cluster: a primary hands over to a replica before it exits; if it has "
        "save or appendonly, only to one whose AOF has all data.",
    )
    import_mode: bool = yes_no(default=False)  # from Valkey: see CLIENT IMPORT-SOURCE
    min_replicas_to_write: int = number(0, aliases=("min-slaves-to-write",))
    min_replicas_max_lag: int = number(10, aliases=("min-slaves-max-lag",))
    propagation_error_behavior: Literal["ignore", "panic", "panic-on-replicas"] = choice(
        "ignore",
        note="With ignore, a replica still stops at the command, and requests a full sync.",
    )
    close_on_replica_write: bool = yes_no(
        default=False,
        aliases=("close-on-slave-write",),
        hidden=True,
        note="A read-only replica closes the connection of a client that writes.",
    )

    # -- cluster
    cluster_enabled: bool = yes_no(default=False, change=AT_START)
    cluster_config_file: str = text("nodes.conf", change=AT_START)
    cluster_node_timeout: int = number(15000, 0, LONG_MAX)
    cluster_ping_interval: int = number(0, 0, LONG_MAX, hidden=True)  # 0: half the node timeout
    cluster_manual_failover_timeout: int = number(5000, 1)  # from Valkey, like the next
    cluster_blacklist_ttl: int = number(60, 0, UINT_MAX)
    cluster_databases: int = number(  # valkey-cli reads it before it moves a slot
        1, 1, 1, change=AT_START, note="A cluster has one database, as in Redis."
    )
    cluster_config_save_behavior: Literal["sync", "best-effort"] = choice(
        "best-effort",
        note="Valkey's default is sync: to exit if nodes.conf cannot be written. "
        "Without the extension `full-disk` the node always exits.",
    )
    cluster_port: int = tcp_port(change=AT_START)
    cluster_secret: str = special(  # pyredis only: see cluster/server/secret.py
        Text(unset_by_empty=True, check=check.cluster_secret),
        "",
        sensitive=True,
        note="What the cluster bus asks its peers for, in place of the password. The same on all "
        "nodes, so none can be Redis.",
    )
    cluster_bus_port_protected_mode: bool = yes_no(
        default=True,
        note="The cluster bus obeys the password and protected mode, as the client port does. "
        "With a password and without tls-cluster, Redis nodes can join only if this is no.",
    )
    cluster_replica_validity_factor: int = number(10, aliases=("cluster-slave-validity-factor",))
    cluster_replica_no_failover: bool = yes_no(
        default=False, aliases=("cluster-slave-no-failover",)
    )
    cluster_migration_barrier: int = number(1)
    cluster_allow_replica_migration: bool = yes_no(default=True)
    cluster_require_full_coverage: bool = yes_no(default=True)
    cluster_allow_reads_when_down: bool = yes_no(default=False)
    cluster_allow_pubsubshard_when_down: bool = yes_no(default=True)
    cluster_slot_stats_enabled: frozenset[str] = special(
        SlotMetrics(),
        frozenset(),
        note="Measures `cpu`, `net` or both, which slows down every command; not memory.",
    )
    cluster_slot_migration_handoff_max_lag_bytes: int = size(1 << 20)
    cluster_slot_migration_write_pause_timeout: int = number(
        10_000,
        0,
        LONG_MAX,
        note="Counts from the target's last progress. In Redis, it limits the whole pause.",
    )
    cluster_slot_migration_sync_buffer_drain_timeout: int = number(60_000, 0, LONG_MAX, hidden=True)
    cluster_slot_migration_max_archived_tasks: int = number(32, 1, hidden=True)
    cluster_link_sendbuf_limit: int = size(0, 0, ULONG_MAX)
    cluster_announce_ip: str = special(Text(unset_by_empty=True, check=check.announced_ip), "")
    cluster_announce_hostname: str = special(Text(unset_by_empty=True, check=check.hostname), "")
    cluster_announce_human_nodename: str = special(
        Text(unset_by_empty=True, check=check.nodename), ""
    )
    cluster_announce_port: int = tcp_port()
    cluster_announce_tls_port: int = tcp_port()
    cluster_announce_bus_port: int = tcp_port()
    cluster_preferred_endpoint_type: Literal["ip", "hostname", "unknown-endpoint"] = choice("ip")

    # -- TLS
    tls_port: int = tcp_port()
    tls_cert_file: str = tls_file()
    tls_key_file: str = tls_file()
    tls_key_file_pass: str = tls_file(sensitive=True)
    tls_client_cert_file: str = tls_file()
    tls_client_key_file: str = tls_file()
    tls_client_key_file_pass: str = tls_file(sensitive=True)
    tls_dh_params_file: str = tls_file()
    tls_ca_cert_file: str = tls_file()
    tls_ca_cert_dir: str = tls_file()
    tls_auth_clients: ClientAuthentication = choice("yes")
    tls_auth_clients_user: Literal["CN", "URI", "off"] = choice("off")
    tls_auto_reload_interval: int = number(0)  # from Valkey
    tls_replication: bool = yes_no(default=False)
    tls_cluster: bool = yes_no(default=False)
    tls_protocols: str = optional()
    tls_ciphers: str = optional()
    tls_ciphersuites: str = optional(
        note="Needs Python 3.15 or later; before that, it is an error if tls-port is set."
    )
    tls_groups: str = optional(
        note="Needs Python 3.15 or later; before that, it is an error if tls-port is set."
    )
    tls_prefer_server_ciphers: bool = yes_no(default=False)
    tls_session_caching: bool = yes_no(default=True)
    tls_session_cache_size: int = number(20 * _KB, note=_OPENSSL_CACHE)
    tls_session_cache_timeout: int = number(300, note=_OPENSSL_CACHE)


def _rows() -> tuple[Directive, ...]:
    """Remove the declarations from `Settings` and return them with their names and choices."""
    rows = []
    for attribute, row in list(vars(Settings).items()):
        if isinstance(row, Directive):
            name = row.name or attribute.replace("_", "-")
            kind = row.kind
            if isinstance(kind, Choice) and not kind.names:
                kind = Choice(get_args(Settings.__annotations__[attribute]), kind.synonyms)
            rows.append(row._replace(attribute=attribute, name=name, kind=kind))
            delattr(Settings, attribute)
    return tuple(rows)


def _left_out_row(name: str, feature: left_out.Feature) -> Directive:
    """Return the row for a directive of a feature that pyredis lacks."""
    allowed = feature.switches.get(name)
    default = feature.tuning[name] if allowed is None else allowed[0]
    effect = "No effect" if allowed is None else "Accepted only if it is off"
    kind, note = LeftOut(feature.refusal, allowed), f"{effect}: {feature.refusal}."
    return Directive(kind, default, name.replace("-", "_"), name, hidden=True, note=note)


TABLE: tuple[Directive, ...] = (*_rows(), *starmap(_left_out_row, left_out.DIRECTIVES.items()))
BY_NAME: Mapping[str, Directive] = MappingProxyType(
    {name: row for row in TABLE for name in (row.name, *row.aliases)}
)
