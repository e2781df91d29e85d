"""The configuration files of a simulated host, on a disk whose syncs take time."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from pyredis.lab.world.storage import NodeDisk
from pyredis.server.inmemory.files import MemoryFiles

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Rng


class SimFiles(MemoryFiles):
    """In-memory configuration files that report each disk operation to their host."""

    def __init__(self) -> None:
        self.on_action: Callable[[str], None] = lambda action: None  # called before each change
        super().__init__(NodeDisk(lambda action: self.on_action(action)))

    def power_cut(self, rng: Rng) -> None:
        """Simulate a power cut: lose a random part of the changes that were not synced."""
        self.disk.power_cut(rng)
