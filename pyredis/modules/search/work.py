"""Work that can be interrupted, so that a large document does not hold up the server.

A function that returns ``Work`` is a generator, which does nothing until it is iterated. It yields
wherever it can pause, with the number of steps (``budget.py``) since the last such point. During a
pause, other documents may be added and removed, but no query runs.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, TypeAlias

Work: TypeAlias = Iterator[float]

ITEM_STEPS: Final = 4
"""The cost of handling one word, term or number."""
CHARACTERS_PER_STEP: Final = 20
_PIECE_STEPS: Final = 20_000


def do_piece(work: Work) -> bool:
    """Continue some work for about 10 ms at most. Return whether it is finished."""
    spent = 0.0
    for steps in work:
        spent += steps
        if spent >= _PIECE_STEPS:
            return False
    return True
