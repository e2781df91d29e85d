"""What the pytest plugin and the servers share about the running test.

The plugin imports this module in every run of pytest, so it imports nothing of the server.
"""

from __future__ import annotations

from collections.abc import Callable
from os import urandom
from typing import TYPE_CHECKING, Any, Final
from weakref import WeakValueDictionary

from pyredis.testing.timeline import Timeline

if TYPE_CHECKING:
    from pyredis.testing.originals import Thread

seed: int | None = None
"""The seed of the running test, or None if there is none."""

SEED_SECTION: Final = "Seed of pyredis"
"""The key of the section of a pytest report that names the seed."""

shuffled: list[object] = []
"""The reply orders that use that seed. Each adds its index to it, so that two servers differ."""

cleanups: list[Callable[[], object]] = []
"""Functions that undo the running test's faults and clock changes; its servers may outlive it."""

timeline: Final = Timeline()
"""What the servers of this process have logged during the running test, and their faults."""

actions: Final[dict[Thread, object]] = {}
"""The threads that watch running actions of faults, with their runtimes. A thread ends when its
action ends or times out."""

actors: Final[list[int]] = []
"""The identifiers of the threads that are running an action of a fault."""

servers: Final[WeakValueDictionary[int | str, Any]] = WeakValueDictionary()
"""The running servers by port or path, for clients without a socket that get a URL."""

session: Any = None
"""The ``SessionServer`` of pytest, once it has been started; otherwise None."""


def at_end(cleanup: Callable[[], object]) -> None:
    """Call ``cleanup`` when the running test or fixture has ended, if there is one."""
    if seed is not None:
        cleanups.append(cleanup)


def clean_up() -> None:
    """Call the ``cleanups``, the last one first."""
    while cleanups:
        cleanups.pop()()


def random_seed() -> int:
    """Return a new seed. Tests may have seeded the module ``random``, so it is not used."""
    return int.from_bytes(urandom(3))
