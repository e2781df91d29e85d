"""The best copy: which server a failover should promote, and whether to wait for a better one.

Promoting a server replaces the data of all the others with its own. Redis promotes the replica that
answers and has the best priority or offset, even if it has just restarted empty. When the old
primary returns a moment later, with all its data on disk, it is emptied too.

Sentinel's extension ``best-copy`` applies one rule instead:

1. Rank the replicas that Redis could promote by their proven freshness (``rank``).
2. If the best is empty, foreign or from before a restart, and a server that is known to have the
   data may come back, wait for that server, but no longer than ``ha-data-wait`` (``wait_for``).
3. Promote the best.

No replica that Redis excludes is admitted: promoting it would erase writes that Redis keeps by
staying down. An ordinary failover never waits, because its best copy has followed the primary. An
operator's command skips step 2. Times are monotonic, in milliseconds.
"""

from collections.abc import Iterable, Mapping
from enum import IntEnum
from typing import Final, NamedTuple

DEFAULT_WAIT_FACTOR: Final = 10  # By default, the wait lasts so many failure timeouts.
DEFAULT_WAIT_MAX_MS: Final = 60_000


class Freshness(IntEnum):
    """How fresh a server's data provably is; smaller is better."""

    CURRENT = 0  # the group's replication history, up to its offset
    OLD_DATA = 1  # keys of an earlier or unknown history: from an AOF, for example
    EMPTY = 2  # The server has no keys, and has not synchronized since it started.
    FOREIGN = 3  # a copy of a server outside the group


class Copy(NamedTuple):
    """What is known about the data of a server that could be promoted."""

    name: str
    freshness: Freshness
    offset: int  # the offset in the group's history; it counts only with ``Freshness.CURRENT``
    was_in_sync: bool = True  # The server received the stream until the primary failed.
    # The server has restarted and has not synchronized since, so its files may lack writes.
    has_restarted: bool = False

    @property
    def reason_to_wait(self) -> str:
        """Why a failover should wait for a better copy, or "" if this is an ordinary replica."""
        if self.freshness is Freshness.EMPTY:
            return "is empty"
        if self.freshness is Freshness.FOREIGN:
            return "has the data of another group"
        is_old = self.freshness is Freshness.OLD_DATA or self.has_restarted
        return "has data from before a restart" if is_old else ""


class Wait(NamedTuple):
    """The decision to postpone a failover."""

    best: Copy
    holder: str  # the name of the server that may come back
    until_ms: int


def rank(copies: Iterable[Copy]) -> list[Copy]:
    """Return the copies, the best first. They are given in the order in which Redis prefers them.

    That order stands among replicas that were in sync, so the operator's priority counts. It does
    not favor a replica that had stopped earlier, for any cause, if another has more of the stream.
    """
    copies = list(copies)
    most = max((copy.offset for copy in copies if copy.freshness is Freshness.CURRENT), default=0)

    def key(copy: Copy) -> tuple[Freshness, int]:
        has_stopped = copy.freshness is Freshness.CURRENT and not copy.was_in_sync
        missed_bytes = most - copy.offset if has_stopped else 0
        return copy.freshness, missed_bytes

    return sorted(copies, key=key)


def wait_limit_ms(ha_data_wait: int, failure_timeout_ms: int) -> int:
    """Return the longest wait, given the value of the directive, where -1 selects the default."""
    default_ms = min(DEFAULT_WAIT_FACTOR * failure_timeout_ms, DEFAULT_WAIT_MAX_MS)
    return default_ms if ha_data_wait < 0 else ha_data_wait


def wait_for(
    best: Copy, holders: Mapping[str, int], failed_ms: int, limit_ms: int, now_ms: int
) -> Wait | None:
    """Return the wait that must pass before ``best`` is promoted, or None to promote it now.

    ``holders`` has the servers, the primary included, that are known to have had the data and
    cannot be promoted now, each with the time since when. A refused connection does not exclude
    one: it proves that the process is dead, not that the disk is. ``failed_ms`` is the time at
    which the primary failed.
    """
    if not best.reason_to_wait or not holders:
        return None
    holder = max(holders, key=holders.__getitem__)
    # A server that comes and goes must not prolong the wait.
    until_ms = min(holders[holder], failed_ms) + limit_ms
    return Wait(best, holder, until_ms) if now_ms < until_ms else None
