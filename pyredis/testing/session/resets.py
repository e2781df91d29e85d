"""What has been undone after earlier tests, for the report of a failure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from pyredis.testing.recorder import Command

_SHOWN_RESETS: Final = 3
_SHOWN_CHANGES: Final = 8
_ADVICE: Final = """\
A reset also undoes what a running worker has done meanwhile, and what the program has set up
at first use. If this test depends on that, set pyredis_reset = false."""
_OF_STREAMS: Final = """\
The clock was set back, too. New stream IDs are lower than those of that test, so a reader that
remembers its last ID misses new entries."""


class Reset(NamedTuple):
    """What was undone after one test."""

    test_id: str
    changes: list[str]  # such as "LPOP jobs"
    keys: set[bytes]
    has_moved_time: bool

    def __str__(self) -> str:
        text = f"after {self.test_id}: {', '.join(self.changes[:_SHOWN_CHANGES])}"
        if len(self.changes) > _SHOWN_CHANGES:
            text += ", and more"
        if self.has_moved_time and any(each.upper().startswith("XADD") for each in self.changes):
            text += f"\n{_OF_STREAMS}"
        return text


class ResetLog:
    """The resets of a session that have undone something, oldest first."""

    def __init__(self) -> None:
        self._by_test: dict[str, Reset] = {}

    def add(self, reset: Reset) -> None:
        """Remember a reset. Of a test that is repeated, the first run counts."""
        if reset.changes:
            self._by_test.setdefault(reset.test_id, reset)

    def explain(self, test_id: str, commands: Iterable[Command]) -> str:
        """Describe the resets that may have made a test fail, or return "" if there was none.

        These are the latest ones, and the first one that has changed a key of ``commands``.
        """
        resets = [each for each in self._by_test.values() if each.test_id != test_id]
        if not resets:
            return ""
        words = {word for command in commands for word in command.args}
        related = [each for each in resets[:-_SHOWN_RESETS] if each.keys & words]
        shown = related[:1] + resets[-_SHOWN_RESETS:]
        return "\n".join([*map(str, shown), _ADVICE])
