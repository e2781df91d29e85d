"""A position says which writes a copy of the data has. Every copy notes its own.

The writes of a server form a *history*, which has an ID, and in which each write has an offset. The
first write after a start or a promotion *forks* the history: it continues under a new ID. A
position is the ID and the offset of the last write, and the points at which earlier IDs ended:

    a ----100----160        the old primary, at 160:a
           \\
            b ----130       its successor, at 130:b:a@100

Both contain a copy at 90:a. Neither contains the other, so whichever is replaced has to be kept.
"""

import re
from typing import Final, NamedTuple

# A position has only so many characters of each replication ID, because Redis reads at most 1024
# bytes of an AOF's annotation.
ID_CHARS: Final = 8
FORKS_MAX: Final = 16
_NO_ID: Final = "0" * ID_CHARS
# Earlier releases end with the previous ID alone, which says nothing about the data.
_TEXT: Final = re.compile(r"(\d{1,19}):(\w{8})((?::\w{8}@\d{1,19}){0,16})(?::\w{8})?", re.ASCII)


class Position(NamedTuple):
    """The last write of a copy, and the history before it."""

    history: str = _NO_ID
    offset: int = 0
    forks: tuple[tuple[str, int], ...] = ()  # earlier IDs with their last offsets, latest first

    def __str__(self) -> str:
        forks = "".join(f":{history}@{offset}" for history, offset in self.forks)
        return f"{self.offset}:{self.history}{forks}"

    def contains(self, other: Position) -> bool:
        """Return whether ``other`` is this state of the data, or an earlier one."""
        ends = ((self.history, self.offset), *self.forks)
        return other == UNWRITTEN or any(
            history == other.history and offset >= other.offset for history, offset in ends
        )

    def is_ahead_of(self, other: Position) -> bool:
        """Return whether this copy has all writes of ``other``, and more."""
        return self.contains(other) and not other.contains(self)

    def after_write(self, replid: str, offset: int) -> Position:
        """Return the position after a further write, by a server with this replication ID."""
        history = replid[:ID_CHARS]
        if history == self.history or self == UNWRITTEN:
            return Position(history, offset, self.forks)
        return Position(history, offset, ((self.history, self.offset), *self.forks)[:FORKS_MAX])

    def earlier(self, other: Position) -> Position:
        """Return ``other``, which this position must contain, with the forks that led to it."""
        histories = [self.history, *(history for history, _ in self.forks)]
        return other._replace(forks=self.forks[histories.index(other.history) :])


UNWRITTEN: Final = Position()
"""The position of a new server, which has never had a write."""


def parse(text: str) -> Position | None:
    """Return the position that ``str`` has turned into this text; None for any other text."""
    if (found := _TEXT.fullmatch(text)) is None:
        return None
    forks = (part.partition("@") for part in found[3].split(":")[1:])
    return Position(found[2], int(found[1]), tuple((name, int(end)) for name, _, end in forks))
