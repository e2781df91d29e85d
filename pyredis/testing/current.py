"""What the pytest plugin and the servers share about the running test.

The plugin imports this module in every run of pytest, so it imports nothing of the server.
"""

from __future__ import annotations

import os
from collections.abc import Callable

seed: int | None = None
"""The seed of the running test, or None if there is none."""

shuffled: list[object] = []
"""The orders that have used that seed. Each adds its index, so that two servers differ."""

cleanups: list[Callable[[], object]] = []
"""What undoes the faults and the moved time of the running test, whose servers may outlive it."""


def at_end(cleanup: Callable[[], object]) -> None:
    """Call ``cleanup`` when the running test or fixture has ended, if there is one."""
    if seed is not None:
        cleanups.append(cleanup)


def random_seed() -> int:
    """Return a new seed. Tests may have seeded the module ``random``, so it is not used."""
    return int.from_bytes(os.urandom(3))
