"""Which of Redis' test files belong to which suite.

A file is named by its path below ``tests/`` without the extension, such as ``unit/wait``.
"""

from pathlib import Path
from typing import Final

SUITES: Final = {
    "commands": ("unit/type/*", "unit/*"),
    "persistence": (
        "integration/aof*",
        "integration/rdb",
        "integration/convert-*",
        "integration/corrupt-dump*",
        "integration/dismiss-mem",
        "unit/aofrw",
    ),
    "sentinel": ("sentinel/tests/*",),
    "cluster": ("cluster/tests/*", "unit/cluster*", "unit/cluster/*"),
    "replication": (
        "integration/replication*",
        "integration/psync2*",
        "integration/block-repl",
        "integration/failover",
        "integration/shutdown",
        "unit/wait",
    ),
}
"""The glob patterns of each suite."""

RECENT: Final = ("commands", "persistence")
"""The suites that come from Redis 8.0, and are compared with the reference.

Those of Redis 7.0 check encodings that have changed since, and lack the expiry of hash fields.
"""

NOT_COMMANDS: Final = (
    "unit/aofrw",  # in the suite of persistence
    "unit/wait",  # in the suite of replication
    "unit/memefficiency",  # tests the allocator jemalloc and its defragmentation
    "unit/printver",  # has no tests
    "unit/replybufsize",  # has one test, which Redis 8.8 fails
    "unit/tls",  # has tests only if the whole suite uses TLS
)
"""The files that match the patterns of the suite ``commands``, but are no part of it."""

QUICK: Final = (
    "sentinel/tests/00-base",
    "sentinel/tests/05-manual",
    "cluster/tests/02-failover",
    "cluster/tests/11-manual-takeover",
    "unit/cluster/misc",
    "integration/failover",
    "integration/psync2-master-restart",
    "unit/wait",
)
"""The subset of ``--quick``: short files that cover a failover of each kind."""

RANDOMIZED: Final = (
    "cluster/tests/03-failover-loop",
    "integration/psync2",
    "integration/psync2-reg",
)
"""Files that draw their steps at random, so the names and the number of their tests vary."""


def files_of(suite: str, tests: Path) -> list[str]:
    """Return the names of the files of a suite, given Redis' ``tests`` folder."""
    files = [
        path.relative_to(tests).as_posix().removesuffix(".tcl")
        for pattern in SUITES[suite]
        for path in sorted(tests.glob(f"{pattern}.tcl"))
    ]
    return [file for file in files if suite != "commands" or file not in NOT_COMMANDS]
