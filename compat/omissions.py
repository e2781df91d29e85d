"""What Redis 8.8.0 and Valkey 9.1.0 have and pyredis lacks, each with its reason.

    python -m compat.omissions        installs both with micromamba, and checks this list

The check compares COMMAND LIST, the option tokens in COMMAND DOCS, CONFIG GET *, and the classes of
keyspace events. It fails if something is missing that is not listed here, and if something listed
here is not missing. Some commands exist here only in cluster mode, so a cluster node's count.
"""

from __future__ import annotations

import string
import sys
from collections.abc import Iterable, Iterator
from typing import Any, Final

from compat.environments import conda_environment, redis_server
from compat.servers import Follower, Wire
from compat.specs import plain
from pyredis.cluster.server.commands import command_table
from pyredis.config.config import Config, ConfigError
from pyredis.config.table import BY_NAME
from pyredis.protocol.specs.synopsis import Argument, arguments
from pyredis.tools.console import exit_on_signals

REASONS: Final = {
    "There is no atomic slot migration. Slots move key by key: pyredis cluster reshard.": (
        "cluster|migration *, cluster|syncslots *, cluster-slot-migration-handoff-max-lag-bytes, "
        "cluster-slot-migration-write-pause-timeout, "
        "cluster|migrateslots, cluster|getslotmigrations, cluster|cancelslotmigrations, "
        "cluster-slot-migration-log-max-len, slot-migration-max-failover-repl-bytes"
    ),
    "Valkey waits until its replicas have the change; here they learn it from the bus.": (
        "cluster|setslot TIMEOUT"
    ),
    "Redis rejects these options, so they work only if a Valkey release is announced.": (
        "hsetex NX, hsetex XX"
    ),
    "The option works, but COMMAND DOCS shows the synopsis of Redis.": (
        "geosearch BYPOLYGON, geosearchstore BYPOLYGON, client|list *, client|kill *"
    ),
    "It tunes a mechanism of the C implementation that does not exist here.": (
        "lookahead, prefetch-batch-max-size, active-defrag-cycle-us, hash-seed"
    ),
    "There is no such transport.": (
        "mptcp, repl-mptcp, rdma-bind, rdma-completion-vector, rdma-port, rdma-rx-size"
    ),
    "A full sync uses one connection; the primary buffers the stream meanwhile.": (
        "replica-full-sync-buffer-limit, dual-channel-replication-enabled"
    ),
    "announced-version selects what the server reports.": "extended-redis-compatibility",
    "A cluster has one database, as in Redis.": "cluster-databases",
    "They need Valkey's extensions of the cluster bus. The bus here is that of Redis.": (
        "cluster-announce-client-ipv4, cluster-announce-client-ipv6, "
        "cluster-announce-client-port, cluster-announce-client-tls-port"
    ),
    "All published RDB versions are read. A later one is refused, since it could be misread.": (
        "rdb-version-check"
    ),
}
"""For each reason: commands, ``command TOKEN`` or ``command *`` for options, and directives."""

LISTED: Final = frozenset(name for names in REASONS.values() for name in names.split(", "))

MISSING_FIELDS: Final = frozenset(
    """
    omem-shared omem-unshared io-thread tot-net-in tot-net-out tot-cmds read-events
    avg-pipeline-len-sum avg-pipeline-len-cnt

    replica.fullsync.buffer clients.normal.shared clients.normal.unshared

    active_clients used_memory_peak_time mem_replica_full_sync_buffer mem_clients_normal_shared
    mem_clients_normal_unshared mem_cluster_slot_migration_output_buffer
    mem_cluster_slot_migration_input_buffer mem_cluster_slot_migration_input_buffer_peak
    rdb_saves_consecutive_failures expired_subkeys_active expired_keys_active
    io_threaded_total_prefetch_batches io_threaded_total_prefetch_entries
    eventloop_cycles_with_clients_processing total_client_processing_events avg_pipeline_length_sum
    avg_pipeline_length_cnt avg_pipeline_length slowlog_commands_count slowlog_commands_time_ms_max
    slowlog_commands_time_ms_sum Threads io_thread_0 Hotkeys Keysizes db0_distrib_strings_sizes
    """.split()
)
"""The statistics that Redis 8 added to CLIENT LIST, MEMORY STATS and INFO, and pyredis lacks."""

NOT_IN_REDIS: Final = {
    "Redis 8.10": "cluster-bus-port-protected-mode",
    "Older releases, or test builds": "io-threads-do-reads enable-debug-assert",
    "Hosted services": "close-on-replica-write close-on-slave-write repl-diskless-sync-period",
    "Valkey": """
        availability-zone cluster-blacklist-ttl cluster-config-save-behavior
        cluster-manual-failover-timeout commandlog-execution-slower-than
        commandlog-large-reply-max-len commandlog-large-request-max-len commandlog-reply-larger-than
        commandlog-request-larger-than commandlog-slow-execution-max-len import-mode log-format
        log-timestamp-format primaryauth primaryuser tls-auto-reload-interval unixsocketgroup
    """,
    "pyredis": """
        announced-version auto-failover-on-shutdown metrics-bind metrics-port rdb-version
        startup-guard
    """,
}
"""The directives that Redis 8.8 does not have, by where they come from."""


def references() -> list[str]:
    """Return the paths of both servers, installing them if necessary."""
    valkey = conda_environment("valkey-server-9.1.0", ["valkey-server=9.1.0"])
    return [redis_server(), str(valkey / "bin" / "valkey-server")]


def missing(wire: Wire) -> set[str]:
    """Return the commands, options and directives that a server has and pyredis lacks."""

    def client(*words: str) -> Any:
        return plain(wire.ask(*map(str.encode, words)))

    client("HELLO", "3")
    entries = command_table().all(with_families=True)
    ours = {entry.name.lower(): set(_own_tokens(arguments(entry.spec))) for entry in entries}
    found = {name.decode().lower() for name in client("COMMAND", "LIST")} - ours.keys()
    found |= client("CONFIG", "GET", "*").keys() - BY_NAME.keys()
    for command, docs in client("COMMAND", "DOCS").items():
        for name, each in {command.lower(): docs, **docs.get("subcommands", {})}.items():
            if name in ours and each.get("group") != b"module":
                for token in set(_tokens(each.get("arguments", ()))) - ours[name] - {""}:
                    found.add(f"{name} *" if f"{name} *" in LISTED else f"{name} {token}")
    for letter in string.ascii_letters:
        client("CONFIG", "SET", "notify-keyspace-events", letter)
        try:
            Config().set([("notify-keyspace-events", letter)])
        except ConfigError:
            if letter.encode() in client("CONFIG", "GET", "notify-keyspace-events").values():
                found.add(f"event class {letter}")
    return found


def _own_tokens(tree: Iterable[Argument]) -> Iterator[str]:
    for argument in tree:
        yield argument.token or ""
        yield from _own_tokens(argument.children)


def _tokens(tree: Iterable[dict[str, Any]]) -> Iterator[str]:
    for argument in tree:
        yield argument.get("token", b"").decode().upper()
        yield from _tokens(argument.get("arguments", ()))


def main() -> int:
    """Check the list against both servers, print what is wrong, and return the exit status."""
    found: set[str] = set()
    for program in references():
        server = Follower.reference(program)
        try:
            found |= missing(server.control)
        finally:
            server.close()
    print(f"missing, with a reason: {len(found & LISTED)}")
    for name in sorted(found ^ LISTED):
        print(f"{name}: {'missing without a reason' if name in found else 'listed, but present'}")
    return int(found != LISTED)


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
