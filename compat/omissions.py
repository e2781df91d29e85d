"""What Redis and Valkey have and pyredis lacks, each with its reason.

``python -m compat.omissions PROGRAM`` starts any redis-server or valkey-server, and lists what it
has that pyredis neither implements nor lists here or in ``pyredis/protocol/specs/left_out.py``.
The exit status is 1 if there is something. Run it on each new release.

A test compares COMMAND LIST, the option tokens and arities of the commands, visible and hidden
directives, the options in ``--help``, and the classes of keyspace events. It fails if something
is missing that is not listed here, and if something listed here is not missing. Some commands of
pyredis exist only in cluster mode, so the test includes a cluster node's commands.
``tests/compat/behavior/`` checks the lists of fields, DEBUG subcommands and Lua globals.

``tests/protocol/specs/test_left_out.py`` needs no real server, and fails if a command or directive
is both implemented and listed.

What is missing is refused. Before you add an entry, find out whether a well-known tool ignores that
refusal and goes on, as ``redis-cli --ldb`` would after an error to SCRIPT DEBUG.
"""

import argparse
import re
import shutil
import string
import subprocess
import sys
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from compat.environments import conda_environment, redis_server
from compat.servers import Follower, Wire
from compat.specs import plain
from pyredis.cluster.server.commands import command_table
from pyredis.config.config import Config, ConfigError
from pyredis.config.table import BY_NAME
from pyredis.protocol.specs import left_out
from pyredis.protocol.specs.synopsis import Argument, arguments
from pyredis.server.launch import USAGE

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
        "lookahead, prefetch-batch-max-size, active-defrag-cycle-us, hash-seed, "
        "io-threads-always-active, min-io-threads-avoid-copy-reply, "
        "min-string-size-avoid-copy-reply, min-string-size-avoid-copy-reply-threaded"
    ),
    "The server always behaves as Redis does by default.": (
        "lazyexpire-nested-arbitrary-keys, cluster-message-gossip-perc"
    ),
    "It is Valkey's new name for lua-enable-deprecated-api.": "lua-enable-insecure-api",
    "It labels a server in the tests of Valkey.": "debug-context",
    "They test the machine's memory and kernel, not the server.": "--test-memory, --check-system",
    "There is no such transport.": (
        "mptcp, repl-mptcp, rdma-bind, rdma-completion-vector, rdma-port, rdma-rx-size"
    ),
    "announced-version selects what the server reports.": "extended-redis-compatibility",
    "They need Valkey's extensions of the cluster bus. The bus here is that of Redis.": (
        "cluster-announce-client-ipv4, cluster-announce-client-ipv6, "
        "cluster-announce-client-port, cluster-announce-client-tls-port"
    ),
}
"""For each reason: commands, ``command TOKEN`` or ``command *`` for their options, directives, and
options of the server's command line."""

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
    "Redis 8.12": "tls-groups",
    "Redis 8.12 or Valkey 9.2": " ".join(left_out.DIRECTIVES),
    "Older releases, or test builds": "io-threads-do-reads enable-debug-assert",
    "Redis' search module": """
        search-default-dialect search-default-scorer search-max-prefix-expansions
        search-max-search-results search-min-prefix search-on-timeout search-timeout
    """,
    "Hosted services": "close-on-replica-write close-on-slave-write repl-diskless-sync-period",
    "Valkey": """
        availability-zone cluster-blacklist-ttl cluster-config-save-behavior
        cluster-databases cluster-manual-failover-timeout commandlog-execution-slower-than
        commandlog-large-reply-max-len commandlog-large-request-max-len commandlog-reply-larger-than
        commandlog-request-larger-than commandlog-slow-execution-max-len
        dual-channel-replication-enabled import-mode log-format log-timestamp-format primaryauth
        primaryuser rdb-version-check tls-auto-reload-interval unixsocketgroup
    """,
    "pyredis": """
        announced-version auto-failover-on-shutdown cluster-secret ha-data-wait
        ha-extensions metrics-bind metrics-port raft-election-timeout raft-ignore-errors-until
        raft-group-name raft-log-max-size raft-nodes
        rdb-version journal protect-files startup-guard
    """,
}
"""The directives that Redis 8.8 does not have, by where they come from."""


def missing_commands() -> list[str]:
    """Return the commands that are listed here or in ``left_out``, named as in their specs."""
    names = {name.decode() for name in left_out.BY_COMMAND if not name.startswith(b"@")}
    names |= {name for name in LISTED if "|" in name and " " not in name}
    return sorted(name.upper().replace("|", " ") for name in names)


def references() -> list[str]:
    """Return the paths of both servers, installing them if necessary."""
    valkey = conda_environment("valkey-server-9.1.0", ["valkey-server=9.1.0"])
    return [redis_server(), str(valkey / "bin" / "valkey-server")]


def missing(program: str, wire: Wire) -> set[str]:
    """Return the commands, options and directives that a server has and pyredis lacks.

    ``wire`` is a connection to a process of ``program``.
    """

    def client(*words: str) -> Any:
        return plain(wire.ask(*map(str.encode, words)))

    client("HELLO", "3")
    entries = command_table().all(with_families=True)
    ours = {entry.name.lower(): set(own_tokens(arguments(entry.spec))) for entry in entries}
    found = {name.decode().lower() for name in client("COMMAND", "LIST")} - ours.keys()
    # CONFIG GET returns a hidden directive only if it is asked for the exact name.
    found |= client("CONFIG", "GET", "*", *_possible_names(program)).keys() - BY_NAME.keys()
    usage = subprocess.run([program, "--help"], capture_output=True, text=True, check=False)
    for option in _options(usage.stdout + usage.stderr) - _options(USAGE):
        if option.removeprefix("--") not in BY_NAME:
            found.add(option)
    for entry in entries:
        (info,) = client("COMMAND", "INFO", entry.name)
        if info and info[1] < 0 < entry.spec.arity:  # A negative arity allows more arguments.
            found.add(f"{entry.name} with more arguments")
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


def _possible_names(program: str) -> set[str]:
    """Return the strings in an executable file that could be the name of a directive."""
    texts = re.findall(r"[a-z0-9_-]{2,64}(?=\0)", Path(program).read_text("latin-1"))
    # A linker may store a string as the end of a longer one.
    return {text[start:] for text in texts for start in range(len(text))}


def _options(usage: str) -> set[str]:
    """Return the options, such as ``-v`` and ``--version``, in the output of ``--help``."""
    return set(re.findall(r"(?<=\s)--?[a-z][a-z-]*", usage))


def own_tokens(tree: Iterable[Argument]) -> Iterator[str]:
    """Yield the token of each argument in one of our synopses, or "" if it has none."""
    for argument in tree:
        yield argument.token or ""
        yield from own_tokens(argument.children)


def _tokens(tree: Iterable[dict[str, Any]]) -> Iterator[str]:
    for argument in tree:
        yield argument.get("token", b"").decode().upper()
        yield from _tokens(argument.get("arguments", ()))


def all_missing(programs: Iterable[str] = ()) -> set[str]:
    """Start the servers, by default both references. Return what they have and pyredis lacks."""
    found: set[str] = set()
    for program in programs or references():
        server = Follower.reference(program)
        try:
            found |= missing(program, server.control)
        finally:
            server.close()
    return found - {name.decode() for name in left_out.BY_COMMAND}


def main(words: Sequence[str] | None = None) -> int:
    """Print what a server has and pyredis has not decided on, and return the exit status."""
    parser = argparse.ArgumentParser("python -m compat.omissions", description=__doc__)
    parser.add_argument("program", help="the path or name of a redis-server or valkey-server")
    name = parser.parse_args(words).program
    program = shutil.which(name) or parser.error(f"{name} is not a program")
    undecided = sorted(all_missing([program]) - LISTED)
    print("\n".join(undecided) or "Everything is implemented or listed.")
    return 1 if undecided else 0


if __name__ == "__main__":
    sys.exit(main())
