"""What Redis 8.8.0 and Valkey 9.1.0 have and pyredis lacks, each with its reason.

A test compares COMMAND LIST, the option tokens in COMMAND DOCS, CONFIG GET *, and the classes of
keyspace events. It fails if something is missing that is not listed here, and if something listed
here is not missing. Some commands of pyredis exist only in cluster mode, so the test includes a
cluster node's commands. ``tests/compat/behavior/`` checks the lists of fields, DEBUG subcommands
and Lua globals.
"""

from __future__ import annotations

import string
from collections.abc import Iterable, Iterator
from typing import Any, Final

from compat.environments import conda_environment, redis_server
from compat.servers import Follower, Wire
from compat.specs import plain
from pyredis.cluster.server.commands import command_table
from pyredis.config.config import Config, ConfigError
from pyredis.config.table import BY_NAME
from pyredis.protocol.specs.synopsis import Argument, arguments

REASONS: Final = {
    "Whole slots move with Redis' CLUSTER MIGRATION, not with Valkey's protocol.": (
        "cluster|migrateslots, cluster|getslotmigrations, cluster|cancelslotmigrations, "
        "cluster-slot-migration-log-max-len, slot-migration-max-failover-repl-bytes"
    ),
    "Valkey waits until its replicas have the change; pyredis, like Redis, does not.": (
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
    "announced-version selects what the server reports.": "extended-redis-compatibility",
    "A cluster has one database, as in Redis.": "cluster-databases",
    "They need Valkey's extensions of the cluster bus. The bus here is that of Redis.": (
        "cluster-announce-client-ipv4, cluster-announce-client-ipv6, "
        "cluster-announce-client-port, cluster-announce-client-tls-port"
    ),
}
"""For each reason: commands, ``command TOKEN`` or ``command *`` for options, and directives."""

LISTED: Final = frozenset(name for names in REASONS.values() for name in names.split(", "))

MISSING_FIELDS: Final = frozenset(
    """
    allocator_allocated_lua allocator_active_lua allocator_resident_lua allocator_frag_bytes_lua
    slave0:io-thread=
    """.split()
)
"""The fields of INFO that describe jemalloc's arena for Lua, and the I/O thread of a replica."""

MISSING_VALKEY_SECTIONS: Final = ("TLS", "Cluster Info", "Scripting Engines")
"""Sections of Valkey's INFO: its certificates, a copy of CLUSTER INFO, and Lua as a module."""

MISSING_VALKEY_FIELDS: Final = frozenset(("expired_keys_with_volatile_items_stale_perc",))
"""An estimate by Valkey's own algorithm for the expiry of hash fields."""

MISSING_DEBUG: Final = {
    "They concern jemalloc or a data structure of the C implementation.": (
        "LEAK MALLCTL MALLCTL-STR SDSLEN QUICKLIST CLIENT-EVICTION REPLY-COPY-AVOIDANCE"
    ),
    "CPython decides when a dict is resized.": "DICT-RESIZING",
    "They serve native modules.": "ENABLE-KEYMETA-RUNTIME-REGISTRATION MARK-INTERNAL-CLIENT",
    "They steer a slot migration in the tests of Redis.": "ASM-FAILPOINT ASM-TRIM-METHOD",
    "It stops the process at the steps of a full sync over two connections.": "REPL-PAUSE",
}
"""For each reason, the subcommands of DEBUG."""

MISSING_GLOBALS: Final = frozenset(
    "__redis__err__handler __server__err__handler cmsgpack._COPYRIGHT cmsgpack._DESCRIPTION".split()
)
"""In Lua: the server's own error handler, and two texts that describe a C library."""

NOT_IN_REDIS: Final = {
    "Redis 8.10": "cluster-bus-port-protected-mode",
    "Older releases, or test builds": "io-threads-do-reads enable-debug-assert",
    "Redis' search module": """
        search-default-dialect search-default-scorer search-max-prefix-expansions
        search-max-search-results search-min-prefix search-on-timeout search-timeout
    """,
    "Hosted services": "close-on-replica-write close-on-slave-write repl-diskless-sync-period",
    "Valkey": """
        availability-zone cluster-blacklist-ttl cluster-config-save-behavior
        cluster-manual-failover-timeout commandlog-execution-slower-than
        commandlog-large-reply-max-len commandlog-large-request-max-len commandlog-reply-larger-than
        commandlog-request-larger-than commandlog-slow-execution-max-len
        dual-channel-replication-enabled import-mode log-format log-timestamp-format primaryauth
        primaryuser rdb-version-check tls-auto-reload-interval unixsocketgroup
    """,
    "pyredis": """
        announced-version aof-position-enabled auto-failover-on-shutdown cluster-secret ha-data-wait
        ha-extensions metrics-bind metrics-port raft-election-timeout raft-ignore-errors-until
        raft-group-name raft-log-max-size raft-nodes
        rdb-version startup-guard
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
    ours = {entry.name.lower(): set(own_tokens(arguments(entry.spec))) for entry in entries}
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


def own_tokens(tree: Iterable[Argument]) -> Iterator[str]:
    """Yield the token of each argument in one of our synopses, or "" if it has none."""
    for argument in tree:
        yield argument.token or ""
        yield from own_tokens(argument.children)


def _tokens(tree: Iterable[dict[str, Any]]) -> Iterator[str]:
    for argument in tree:
        yield argument.get("token", b"").decode().upper()
        yield from _tokens(argument.get("arguments", ()))


def all_missing() -> set[str]:
    """Install and start both servers, and return what they have and pyredis lacks."""
    found: set[str] = set()
    for program in references():
        server = Follower.reference(program)
        try:
            found |= missing(server.control)
        finally:
            server.close()
    return found
