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
"""What to call when the test has ended, for objects that have no end of their own."""


def random_seed() -> int:
    """Return a new seed. Tests may have seeded the module ``random``, so it is not used."""
    return int.from_bytes(os.urandom(3))
