"""The tests that redis-server passes and pyredis does not, each with its reason.

Any other failure fails the run. A row is justified only if the test checks an internal detail of
Redis, behavior that changed between the reference and the version that pyredis announces, or a
documented difference.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True)
class Known:
    """One or more tests of a file that are expected to fail."""

    file: str
    """The name of the file, such as ``unit/wait``."""
    test: str
    """The name of the test, in which ``*`` stands for any text."""
    reason: str
    skip: bool = False
    """Do not run the test on pyredis, because its failure would break the tests after it."""


KNOWN: Final[tuple[Known, ...]] = (
    Known(
        "sentinel/tests/00-base",
        "Sentinel commands sanity check",
        "expects exactly the 72 commands of 7.0; Redis 7.4 has 73, and pyredis adds SENTINEL WHY "
        "and the PRIMARY aliases",
    ),
    Known(
        "cluster/tests/27-endpoints",
        "Verify the nodes configured with prefer hostname only show hostname for new nodes",
        "expects a host name in a node's first PONG; Redis 8 sends it only to a node that is known "
        "to support extensions, and its version of this test waits for it",
        skip=True,
    ),
    Known(
        "integration/replication",
        "replica can handle EINTR if use diskless load",
        "waits for the log line of Redis' software watchdog, a debugging aid that pyredis lacks",
    ),
)
