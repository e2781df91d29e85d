"""The ACL log: recent permission denials and authentication failures, as shown by ACL LOG.

An event with the same user, reason, object and context as one of the 10 newest entries is merged
into that entry, if the entry is at most a minute old. A script that fails in a loop therefore does
not push out all other entries.

Source: redis.io, "ACL LOG". Adding an entry is O(1).
"""

from collections import deque
from dataclasses import dataclass
from itertools import islice
from typing import Final, Literal

DenialReason = Literal["command", "key", "channel", "database", "auth", "tls-cert"]
DenialContext = Literal["toplevel", "multi", "lua"]

_GROUPING_WINDOW: Final = 10
_GROUPED_MS: Final = 60_000


@dataclass(slots=True, eq=False, repr=False)
class AclLogEntry:
    """One entry of ACL LOG: a denied command or a failed authentication."""

    number: int
    reason: DenialReason
    context: DenialContext
    object: bytes
    user: bytes
    client: bytes  # as CLIENT LIST shows it
    created_ms: int
    updated_ms: int
    monotonic_ms: int  # time of the last update, on the monotonic clock
    count: int = 1

    def repeats(self, other: AclLogEntry) -> bool:
        """Return whether this event duplicates ``other`` and is recent enough to merge into it."""
        return (
            self.reason == other.reason
            and self.context == other.context
            and self.object == other.object
            and self.user == other.user
            and self.monotonic_ms - other.monotonic_ms <= _GROUPED_MS
        )


class AclLog:
    """The entries of the ACL log, newest first."""

    __slots__ = ("entries", "next")

    def __init__(self) -> None:
        self.entries: deque[AclLogEntry] = deque()
        self.next = 0

    def add(
        self,
        now_ms: int,
        monotonic_ms: int,
        reason: DenialReason,
        context: DenialContext,
        what: bytes,
        user: bytes,
        client: bytes,
        entries_max: int,
    ) -> None:
        """Record a denial, then drop the oldest entries beyond ``entries_max``.

        ``now_ms`` is wall-clock time, ``monotonic_ms`` monotonic time. ``what`` is the denied
        command, key or channel.
        """
        new = AclLogEntry(
            self.next, reason, context, what, user, client, now_ms, now_ms, monotonic_ms
        )
        for old in islice(self.entries, _GROUPING_WINDOW):
            if new.repeats(old):
                self.entries.remove(old)
                old.count += 1
                old.updated_ms = now_ms
                old.monotonic_ms = monotonic_ms
                old.client = client
                new = old
                break
        else:
            self.next += 1
        self.entries.appendleft(new)
        while len(self.entries) > entries_max:
            self.entries.pop()

    def clear(self) -> None:
        """Remove all entries (ACL LOG RESET)."""
        self.entries.clear()
